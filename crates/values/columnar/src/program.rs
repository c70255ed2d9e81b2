//! Push-down programs: the filter and projection that a range applies to a scan before it returns rows.
//!
//! A program is self-contained: it has the row layout, the filter, the output columns and the statement's parameters,
//! times and settings. The layers between `sql` and `ranges` treat it as opaque bytes that begin with a version.

use functions::{Expr, codec};
use sqlstate::SqlResult;
use types::keys::KeyColumn;
use types::rows::{self, Fields, Layout};
use types::stored::{self, Malformed, take_count, take_u8};
use types::{
    ByteaOutput, CastMethod, Collation, CompositeLayout, DateStyle, Datum, EvalContext, FunctionId, IntervalStyle, Oid,
    PushedDown, Row, Settings, SqlType, TimeZone, TypeCategory, Volatility, operators,
};

use crate::codec::{take_list, take_number};

/// The format of a program.
const VERSION: u8 = 4;
/// The flag of a key column with the linguistic collation of its database.
const COLLATION_FOLLOWS: u8 = 4;

/// Filters rows and sends some of their columns, as a tuple ([`rows::take_tuple`]).
#[derive(Clone, Debug)]
pub struct Program {
    pub layout: Layout,
    /// Over the layout's row.
    pub filter: Option<Expr>,
    /// The columns to return, by their position in the layout's row.
    pub output: Vec<usize>,
    pub params: Vec<Datum>,
    pub statement_time: i64,
    pub transaction_time: i64,
    pub settings: Settings,
}

/// A program and its row buffers.
pub struct Runner {
    program: Program,
    /// Decodes the columns that the filter reads, with the whole key if one of them is in it.
    filter_layout: Layout,
    row: Row,
    /// For each column, where it is in the current value, as counted from its end. `None` if `row` has the column.
    stored_at: Vec<Option<(usize, usize)>>,
}

/// Notes where stored columns are, so that they can be copied without being decoded.
struct Located<'r> {
    row: &'r mut Row,
    stored_at: &'r mut [Option<(usize, usize)>],
}

impl Fields for Located<'_> {
    #[inline]
    fn set(&mut self, position: usize, value: Datum) {
        (self.row[position], self.stored_at[position]) = (value, None);
    }

    #[inline]
    fn take(&mut self, position: usize, input: &mut &[u8]) -> Result<(), Malformed> {
        let before = input.len();
        stored::skip(input).map(|()| self.stored_at[position] = Some((before, input.len())))
    }
}

impl Runner {
    pub fn new(program: Program) -> Runner {
        let is_read = |position: usize| {
            let mut reads = |node: &Expr| matches!(node, Expr::Column { index, .. } if *index == position);
            program.filter.as_ref().is_some_and(|filter| filter.any(&mut reads))
        };
        let mut filter_layout = program.layout.clone();
        filter_layout.value.retain(|(_, position, _)| is_read(*position));
        if !filter_layout.key.iter().any(|(_, position)| position.is_some_and(is_read)) {
            filter_layout.key.clear();
        }
        let width = program.layout.width;
        Runner { filter_layout, program, row: vec![Datum::Null; width], stored_at: vec![None; width] }
    }

    /// Appends the tuple of a row that passes the filter. Returns false if it does not pass.
    pub fn run(&mut self, key: &[u8], value: &[u8], out: &mut Vec<u8>) -> SqlResult<bool> {
        let program = &self.program;
        self.filter_layout.read(key, value, &mut self.row[..])?;
        if let Some(filter) = &program.filter {
            let context = EvalContext::new(&program.settings, &PushedDown)
                .with_params(&program.params)
                .with_times(program.statement_time, program.transaction_time);
            if !filter.holds(&self.row, &context)? {
                return Ok(false);
            }
        }
        if types::references::has_references(value) {
            // The gateway reads the large values that it needs.
            out.push(rows::WHOLE_ROW);
            out.extend_from_slice(value);
            return Ok(true);
        }
        let mut located = Located { row: &mut self.row, stored_at: &mut self.stored_at };
        if self.filter_layout.key.is_empty() {
            program.layout.read(key, value, &mut located)?;
        } else if !program.layout.value.is_empty() {
            program.layout.read_value(value, &mut located)?;
        }
        for position in &program.output {
            match self.stored_at[*position] {
                Some((start, end)) => out.extend_from_slice(&value[value.len() - start..value.len() - end]),
                None => stored::put(out, &self.row[*position]),
            }
        }
        Ok(true)
    }
}

/// Whether a range can evaluate the expression: it must not need the catalog or the session.
pub fn can_push_down(expr: &Expr) -> bool {
    !expr.any(&mut |node| !is_self_contained(node))
}

fn is_self_contained(node: &Expr) -> bool {
    match node {
        // The previous release has no variants, and searches strings by their bytes under every collation.
        Expr::Call { function, .. } if types::procs::original_of(*function).is_some() => false,
        Expr::Call { function, .. } | Expr::AnyAll { operator: function, .. }
            if !is_comparison(*function)
                && node.children().iter().any(|arg| !arg.ty().collation.is_deterministic()) =>
        {
            false
        }
        Expr::Call { function, .. } if operators::by_function(*function).is_none() && !is_listed(*function) => false,
        Expr::Call { function, args, ty } if !is_comparison(*function) && has_catalog_type(args, *ty) => false,
        Expr::Cast { method: CastMethod::Relabel, .. } => true,
        // Programs do not carry array_nulls.
        Expr::Cast { method: CastMethod::InOut, ty, .. } if ty.element().is_some() => false,
        Expr::Cast { arg, ty, .. } => !ty.capabilities().needs_catalog && !arg.ty().capabilities().needs_catalog,
        Expr::Routine { .. } | Expr::CheckDomain { .. } | Expr::Let { .. } | Expr::SetField { .. } => false,
        // Values travel in their stored form, without the types that rows and ranges carry.
        Expr::Const { value, .. } => !value.needs_part_types(),
        Expr::Row { fields, ty } => !ty.is_composite() && fields.iter().all(|it| it.ty().as_part() == SqlType::UNKNOWN),
        // An array names the columns of its records by a number that only its own process knows.
        Expr::Array { ty, .. } if ty.base() == SqlType::RECORD_ARRAY => false,
        // Of the settings that stable operators read, programs carry those for dates and times.
        _ => {
            node.own_volatility() == Volatility::Immutable
                || node.children().iter().any(|arg| arg.ty().category() == TypeCategory::DateTime)
        }
    }
}

/// Comparisons read only the values. Any other function may look up the definition of a type that it takes or returns.
fn is_comparison(function: FunctionId) -> bool {
    operators::by_function(function)
        .is_some_and(|operator| matches!(operator.name, "=" | "<>" | "<" | "<=" | ">" | ">=" | "@>" | "<@" | "&&"))
}

fn has_catalog_type(args: &[Expr], result: SqlType) -> bool {
    args.iter().map(Expr::ty).chain([result]).any(|ty| ty.capabilities().needs_catalog)
}

/// The functions, other than operators, that a range evaluates. They are cheap, and read neither the catalog nor the
/// session. PostgreSQL's volatility does not tell that: `quote_ident` and `crypt` are immutable.
const FUNCTIONS: &str = "abs array_length btrim cardinality ceil ceiling char_length date date_part date_trunc extract \
    floor jsonb_array_length jsonb_extract_path_text jsonb_typeof left length lower ltrim mod position right round rtrim \
    split_part starts_with strpos substr substring to_char trunc upper";

fn is_listed(function: FunctionId) -> bool {
    let has_name = |entry: &functions::FunctionEntry| FUNCTIONS.split(' ').any(|name| name == entry.name);
    functions::native(function).is_some() && functions::by_id(function).is_some_and(has_name)
}

impl Program {
    pub fn encode(&self) -> Vec<u8> {
        let mut out = vec![VERSION];
        put_layout(&mut out, &self.layout);
        out.push(u8::from(self.filter.is_some()));
        if let Some(filter) = &self.filter {
            codec::put(&mut out, filter);
        }
        stored::put_uint(&mut out, self.output.len() as u64);
        self.output.iter().for_each(|position| stored::put_uint(&mut out, *position as u64));
        stored::put_uint(&mut out, self.params.len() as u64);
        rows::put_tuple(&mut out, &self.params);
        stored::put_int(&mut out, self.statement_time);
        stored::put_int(&mut out, self.transaction_time);
        put_settings(&mut out, &self.settings);
        out
    }

    /// `None` for a version that this build does not know; an error for malformed bytes.
    pub fn decode(bytes: &[u8]) -> Result<Option<Program>, Malformed> {
        let (version, mut input) = bytes.split_first().ok_or(Malformed)?;
        if *version != VERSION {
            return Ok(None);
        }
        let input = &mut input;
        let layout = take_layout(input)?;
        let filter = match take_u8(input)? {
            0 => None,
            _ => Some(codec::take(input)?),
        };
        let output = (0..take_count(input)?).map(|_| take_position(input, layout.width)).collect::<Result<_, _>>()?;
        let params = (0..take_count(input)?).map(|_| stored::take(input)).collect::<Result<Vec<Datum>, _>>()?;
        let (statement_time, transaction_time) = (stored::take_int(input)?, stored::take_int(input)?);
        let settings = take_settings(input)?;
        let mut is_out_of_range = |node: &Expr| match node {
            Expr::Column { index, .. } => *index >= layout.width,
            Expr::Param { index, .. } => *index >= params.len(),
            Expr::Let { .. } => true,
            _ => false,
        };
        if !input.is_empty() || filter.as_ref().is_some_and(|filter| filter.any(&mut is_out_of_range)) {
            return Err(Malformed);
        }
        Ok(Some(Program { layout, filter, output, params, statement_time, transaction_time, settings }))
    }
}

pub(crate) fn put_layout(out: &mut Vec<u8>, layout: &Layout) {
    stored::put_uint(out, layout.width as u64);
    stored::put_uint(out, layout.key.len() as u64);
    for (column, position) in &layout.key {
        // The sort key under a named collation is never decoded, and is skipped like a bytea.
        let collation = column.ty.collation;
        stored::put_type(out, if collation.is_named_linguistic() { SqlType::BYTEA } else { column.ty });
        let flags = u8::from(column.descending) | u8::from(column.nulls_first) << 1;
        if collation.is_linguistic_default() {
            out.push(flags | COLLATION_FOLLOWS);
            stored::put_uint(out, u64::from(collation.id().0));
        } else {
            out.push(flags);
        }
        stored::put_uint(out, position.map_or(0, |position| position as u64 + 1));
    }
    stored::put_uint(out, layout.value.len() as u64);
    for (id, position, missing) in &layout.value {
        stored::put_uint(out, u64::from(*id));
        stored::put_uint(out, *position as u64);
        stored::put(out, missing);
    }
    stored::put_uint(out, layout.composites.len() as u64);
    for (column, layout) in &layout.composites {
        stored::put_uint(out, u64::from(*column));
        layout.put(out);
    }
    stored::put_uint(out, layout.zoned.len() as u64);
    layout.zoned.iter().for_each(|column| stored::put_uint(out, u64::from(*column)));
}

pub(crate) fn take_layout(input: &mut &[u8]) -> Result<Layout, Malformed> {
    let width = usize::try_from(stored::take_uint(input)?).map_err(|_| Malformed)?;
    if width > 10_000 {
        return Err(Malformed);
    }
    let mut key = Vec::new();
    for _ in 0..take_count(input)? {
        let (mut ty, flags) = (stored::take_type(input)?, take_u8(input)?);
        if flags & COLLATION_FOLLOWS != 0 {
            let id = u32::try_from(stored::take_uint(input)?).map_err(|_| Malformed)?;
            ty.collation = Collation::from_oid(Oid(id));
        }
        let at = match usize::try_from(stored::take_uint(input)?).map_err(|_| Malformed)? {
            0 => None,
            at if at <= width => Some(at - 1),
            _ => return Err(Malformed),
        };
        key.push((KeyColumn { ty, descending: flags & 1 != 0, nulls_first: flags & 2 != 0 }, at));
    }
    let mut value = Vec::new();
    for _ in 0..take_count(input)? {
        let id = u32::try_from(stored::take_uint(input)?).map_err(|_| Malformed)?;
        value.push((id, take_position(input, width)?, stored::take(input)?));
    }
    let composites = take_list(input, |input| Ok((take_number(input)?, CompositeLayout::take(input, 0)?)))?;
    let zoned = take_list(input, take_number)?;
    Ok(Layout { key, value, width, composites, zoned, ..Layout::default() })
}

fn take_position(input: &mut &[u8], width: usize) -> Result<usize, Malformed> {
    match usize::try_from(stored::take_uint(input)?) {
        Ok(position) if position < width => Ok(position),
        _ => Err(Malformed),
    }
}

fn put_settings(out: &mut Vec<u8>, settings: &Settings) {
    stored::put_body(out, settings.time_zone.name().as_bytes());
    out.push(settings.date_style.format as u8);
    out.push(settings.date_style.order as u8);
    out.push(settings.interval_style as u8);
    out.push(u8::from(settings.bytea_output == ByteaOutput::Escape));
    stored::put_int(out, i64::from(settings.extra_float_digits));
}

fn take_settings(input: &mut &[u8]) -> Result<Settings, Malformed> {
    use types::{DateFormat, DateOrder};
    let zone = std::str::from_utf8(stored::take_body(input)?).map_err(|_| Malformed)?;
    let time_zone = TimeZone::named(zone).map_err(|_| Malformed)?;
    let one_of = |input: &mut &[u8], count: u8| {
        take_u8(input).and_then(|number| if number < count { Ok(usize::from(number)) } else { Err(Malformed) })
    };
    let format = [DateFormat::Iso, DateFormat::Sql, DateFormat::Postgres, DateFormat::German][one_of(input, 4)?];
    let order = [DateOrder::Mdy, DateOrder::Dmy, DateOrder::Ymd][one_of(input, 3)?];
    let styles =
        [IntervalStyle::Postgres, IntervalStyle::PostgresVerbose, IntervalStyle::SqlStandard, IntervalStyle::Iso8601];
    let interval_style = styles[one_of(input, 4)?];
    let bytea_output = [ByteaOutput::Hex, ByteaOutput::Escape][one_of(input, 2)?];
    let extra_float_digits = i32::try_from(stored::take_int(input)?).map_err(|_| Malformed)?;
    Ok(Settings {
        time_zone,
        date_style: DateStyle { format, order },
        interval_style,
        bytea_output,
        extra_float_digits,
        is_version_18: false,
        locales: types::Locales::default(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;
    use keyspace::encoding;
    use proptest::prelude::*;

    /// `id = 42 or name = 'x'`, sending the name.
    fn program() -> Program {
        let id = KeyColumn { ty: SqlType::INT4, descending: false, nulls_first: false };
        let layout =
            Layout { key: vec![(id, Some(0))], value: vec![(2, 1, Datum::Null)], width: 2, ..Layout::default() };
        let equal = |function, column, ty, value| Expr::Call {
            function: FunctionId(function),
            args: vec![Expr::Column { index: column, ty }, value],
            ty: SqlType::BOOL,
        };
        let filter = Expr::Or(vec![
            equal(65, 0, SqlType::INT4, Expr::Param { index: 0, ty: SqlType::INT4 }),
            equal(67, 1, SqlType::TEXT, Expr::Const { value: Datum::text("x"), ty: SqlType::TEXT }),
        ]);
        assert!(can_push_down(&filter));
        let settings = Settings { time_zone: TimeZone::named("Europe/Oslo").unwrap(), ..Settings::default() };
        Program {
            layout,
            filter: Some(filter),
            output: vec![1],
            params: vec![Datum::Int4(42)],
            statement_time: 5,
            transaction_time: -5,
            settings,
        }
    }

    fn run(id: i64, name: &str) -> Option<Vec<u8>> {
        let (mut key, mut value, mut out) = (Vec::new(), Vec::new(), Vec::new());
        encoding::put_uint(&mut key, 1000);
        encoding::put_uint(&mut key, 1);
        encoding::put_int(&mut key, id);
        rows::start(&mut value);
        rows::put_column(&mut value, 2, &Datum::text(name));
        let decoded = Program::decode(&program().encode()).unwrap().unwrap();
        Runner::new(decoded).run(&key, &value, &mut out).unwrap().then_some(out)
    }

    #[test]
    fn a_decoded_program_filters_and_projects() {
        let row = |out: Option<Vec<u8>>| out.map(|tuple| format!("{:?}", rows::take_tuple(&tuple, 1).unwrap()));
        assert_eq!(row(run(42, "y")).as_deref(), Some(r#"[Text("y")]"#));
        assert_eq!(row(run(1, "x")).as_deref(), Some(r#"[Text("x")]"#));
        assert_eq!(row(run(1, "y")), None);
    }

    #[test]
    fn another_version_is_not_an_error_but_no_program() {
        let mut bytes = program().encode();
        bytes[0] = 99;
        assert!(Program::decode(&bytes).unwrap().is_none());
        let bytes = program().encode();
        for cut in 0..bytes.len() {
            assert!(!matches!(Program::decode(&bytes[..cut]), Ok(Some(_))), "{cut}");
        }
    }

    proptest! {
        #[test]
        fn garbage_is_no_program(mut bytes: Vec<u8>) {
            bytes.insert(0, VERSION);
            let _ = Program::decode(&bytes);
        }
    }
}
