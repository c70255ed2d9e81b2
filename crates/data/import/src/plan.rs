//! The two passes over a file: the first decides how to read it, and the second converts its rows.

use std::collections::BTreeSet;

use encoding_rs::{Encoding, UTF_8, WINDOWS_1252};

use crate::column::{Column, Evidence, Kind, Profile, TableColumn, identifier};
#[cfg(feature = "parquet")]
use crate::columnar::ParquetRecords;
use crate::error::shown;
use crate::json_lines::Keys;
use crate::layout::{Header, Layout};
#[cfg(not(feature = "parquet"))]
use crate::no_parquet::ParquetRecords;
use crate::source::Lines;
use crate::{BadRow, Cell, Contents, DateOrder, DecimalMark, Error, Origin, Record, Source, delimited};

const MARKS: [DecimalMark; 2] = [DecimalMark::Point, DecimalMark::Comma];
const ORDERS: [DateOrder; 2] = [DateOrder::DayFirst, DateOrder::MonthFirst];
const TOTALS: [&str; 6] = ["total", "totals", "grand_total", "sum", "summe", "gesamt"];

/// What the user has decided. The rest is found from the file.
#[derive(Clone, Debug, Default)]
pub struct Options {
    /// A label of the WHATWG Encoding Standard.
    pub encoding: Option<String>,
    pub separator: Option<char>,
    pub header: Header,
    pub decimal_mark: Option<DecimalMark>,
    pub date_order: Option<DateOrder>,
    /// Values that mean NULL, besides the empty one.
    pub nulls: Vec<String>,
    /// Columns whose values are loaded as they are written.
    pub text_columns: Vec<String>,
}

impl Options {
    pub(crate) fn encoding(&self) -> Result<Option<&'static Encoding>, Error> {
        let find = |label: &String| {
            let unknown = || Error::Unreadable(format!("encoding \"{label}\" is unknown"));
            Encoding::for_label_no_replacement(label.as_bytes()).ok_or_else(unknown)
        };
        self.encoding.as_ref().map(find).transpose()
    }
}

#[derive(Clone, Debug)]
enum Format {
    Delimited(Layout),
    JsonLines(Keys),
    /// The names of the columns, and the kind and the SQL type of each.
    Parquet(Vec<String>, Vec<(Kind, String)>),
}

/// How a file is read.
#[derive(Clone, Debug)]
pub struct Plan {
    pub columns: Vec<Column>,
    /// What was assumed or left out, for the user.
    pub notes: Vec<String>,
    source: Source,
    encoding: &'static Encoding,
    format: Format,
    nulls: Vec<String>,
    /// The line of a final row of totals.
    totals: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    pub line: u64,
    /// As the file has it.
    pub raw: String,
    /// In the order of [`Plan::columns`].
    pub values: Vec<Option<String>>,
}

impl Plan {
    /// `table` has the columns of the table, if that exists.
    pub fn of(source: &Source, options: &Options, table: Option<&[TableColumn]>) -> Result<Plan, Error> {
        let apparent = source.apparent_encoding()?;
        if let Some(encoding) = options.encoding()? {
            return Plan::in_encoding(source, encoding, options, table);
        }
        match Plan::in_encoding(source, apparent, options, table) {
            Err(Error::Encoding { .. }) if apparent == UTF_8 && source.looks_western()? => {
                let mut plan = Plan::in_encoding(source, WINDOWS_1252, options, table)?;
                plan.notes.push("the file is not UTF-8, and was read as Windows-1252 (see --encoding)".to_owned());
                Ok(plan)
            }
            plan => plan,
        }
    }

    fn in_encoding(
        source: &Source,
        encoding: &'static Encoding,
        options: &Options,
        table: Option<&[TableColumn]>,
    ) -> Result<Plan, Error> {
        let (format, nulls) = (find_format(source, encoding, options, table)?, options.nulls.clone());
        let (columns, notes) = Default::default();
        let mut plan = Plan { columns, notes, source: source.clone(), encoding, format, nulls, totals: None };
        let profiles = match &plan.format {
            // Its strings are interpreted only for the columns of an existing table.
            Format::Parquet(names, _) if table.is_none() => vec![Profile::default(); names.len()],
            _ => plan.profile()?,
        };
        let headings = match &plan.format {
            Format::Delimited(layout) => layout.names.clone(),
            Format::JsonLines(keys) => keys.in_order(),
            Format::Parquet(names, _) => names.clone(),
        };
        if let Format::Delimited(Layout { titles: 1.., last_skipped_line, .. }) = plan.format {
            plan.notes.push(format!("skipped the lines above the header on line {last_skipped_line} (see --header)"));
        }
        let targets = match table {
            Some(table) => {
                check_unnamed(&headings, &profiles, options.header, &mut plan.notes)?;
                match_columns(&headings, table, &mut plan.notes)?
            }
            None => new_columns(&headings, &profiles, &plan.format),
        };
        check_names(&targets, options, table.is_none())?;
        let uses_points = !matches!(plan.format, Format::Delimited(Layout { separator: ';' | '\t' | '|', .. }));
        let spelling = Spelling::of_file(&profiles, options, uses_points);
        plan.columns =
            targets.into_iter().map(|target| spelling.column(target, &profiles)).collect::<Result<_, _>>()?;
        Ok(plan)
    }

    /// The first pass.
    fn profile(&mut self) -> Result<Vec<Profile>, Error> {
        let (mut rows, mut profiles) = (self.rows()?, Vec::new());
        let mut totals = None;
        while let Some(record) = rows.next_record()? {
            totals = is_row_of_totals(&record).then_some(record.line);
            if record.problem.is_none() {
                profiles.resize(profiles.len().max(record.cells.len()), Profile::default());
                profiles.iter_mut().zip(&record.cells).for_each(|(profile, cell)| profile.note(cell, record.line));
            }
        }
        match rows.records {
            Records::JsonLines(keys, _) => self.format = Format::JsonLines(keys),
            Records::Parquet(records) => profiles.resize(records.names().len(), Profile::default()),
            Records::Delimited(layout, _) => {
                profiles.resize(layout.names.len(), Profile::default());
                self.totals = totals;
            }
        }
        Ok(profiles)
    }

    pub fn rows(&self) -> Result<Rows, Error> {
        let records = match &self.format {
            Format::Delimited(layout) => {
                let mut lines = self.source.lines(self.encoding)?;
                while lines.number + 1 < layout.last_skipped_line && lines.next()?.is_some() {}
                Records::Delimited(layout.clone(), lines)
            }
            Format::JsonLines(keys) => Records::JsonLines(keys.clone(), self.source.lines(self.encoding)?),
            Format::Parquet(..) => Records::Parquet(ParquetRecords::open(&self.source)?),
        };
        Ok(Rows { plan: self.clone(), records })
    }
}

fn find_format(
    source: &Source,
    encoding: &'static Encoding,
    options: &Options,
    table: Option<&[TableColumn]>,
) -> Result<Format, Error> {
    if matches!(source.contents(), Ok(Contents::Parquet)) {
        return ParquetRecords::open(source).map(|records| Format::Parquet(records.names(), records.types()));
    }
    let mut lines = source.lines(encoding)?;
    while let Some(line) = lines.next()?.map(str::trim).filter(|_| options.separator.is_none()) {
        if line.starts_with('{') && line != "{" {
            return Ok(Format::JsonLines(Keys::default()));
        } else if matches!(line, "{" | "[") || line.starts_with("[{") {
            let advice = "it is one JSON document; write one object on each line, as `jq -c '.[]'` does";
            return Err(Error::Unreadable(advice.to_owned()));
        } else if !line.is_empty() {
            break;
        }
    }
    Layout::find(source, encoding, options.separator, options.header, table).map(Format::Delimited)
}

fn is_row_of_totals(record: &Record) -> bool {
    let first = record.cells.iter().find(|cell| !cell.is_blank()).filter(|cell| cell.text.len() < 16);
    first.is_some_and(|cell| TOTALS.contains(&identifier(&cell.text).as_str())) && record.cells.len() > 1
}

/// Where the cells at one position go.
struct Target {
    position: usize,
    name: String,
    /// `None` if the values decide.
    kind: Option<Kind>,
    /// `None` if the kind decides.
    sql_type: Option<String>,
}

/// A column without a name is left out if it has no values either.
fn new_columns(headings: &[String], profiles: &[Profile], format: &Format) -> Vec<Target> {
    let target = |(position, heading): (usize, &String)| {
        let (kind, sql_type) = match format {
            Format::Parquet(_, types) => Some(types[position].clone()).unzip(),
            Format::Delimited(_) | Format::JsonLines(_) => (None, None),
        };
        let name = match identifier(heading) {
            name if !name.is_empty() => name,
            _ if profiles[position].values == 0 && kind.is_none() => return None,
            _ => format!("column{}", position + 1),
        };
        Some(Target { position, name, kind, sql_type })
    };
    headings.iter().enumerate().filter_map(target).collect()
}

/// Reports the fields that have values but no name, because no column of an existing table takes them.
fn check_unnamed(
    headings: &[String],
    profiles: &[Profile],
    header: Header,
    notes: &mut Vec<String>,
) -> Result<(), Error> {
    for (position, (heading, profile)) in headings.iter().zip(profiles).enumerate() {
        if !heading.is_empty() || profile.values == 0 {
            continue;
        }
        let field = position + 1;
        if header == Header::Absent {
            return Err(Error::Unreadable(format!("field {field} has values, but the table has fewer columns")));
        }
        notes.push(format!("left out field {field}, which has no name in the header"));
    }
    Ok(())
}

fn match_columns(headings: &[String], table: &[TableColumn], notes: &mut Vec<String>) -> Result<Vec<Target>, Error> {
    let (mut targets, mut unknown) = (Vec::new(), Vec::new());
    for (position, heading) in headings.iter().enumerate().filter(|(_, heading)| !heading.is_empty()) {
        let similar = || table.iter().find(|column| identifier(&column.name) == identifier(heading));
        match table.iter().find(|column| column.name == *heading).or_else(similar) {
            Some(column) if column.is_generated => notes.push(format!("left out the generated column {}", column.name)),
            Some(column) => {
                targets.push(Target { position, name: column.name.clone(), kind: Some(column.kind), sql_type: None })
            }
            None => unknown.push(shown(heading)),
        }
    }
    let is_unfilled = |column: &&TableColumn| !column.has_default && !targets.iter().any(|it| it.name == column.name);
    let unfilled: Vec<&str> = table.iter().filter(is_unfilled).map(|column| column.name.as_str()).collect();
    match (unknown.join(", "), unfilled.join(", ")) {
        (unknown, unfilled) if !unknown.is_empty() && !unfilled.is_empty() => Err(Error::Unreadable(format!(
            "the table has no column {unknown}, and the file has no column {unfilled}; make the names agree"
        ))),
        (unknown, unfilled) => {
            notes.extend((!unknown.is_empty()).then(|| format!("left out {unknown}, which the table does not have")));
            notes.extend((!unfilled.is_empty()).then(|| format!("the file has no values for {unfilled}")));
            Ok(targets)
        }
    }
}

fn check_names(targets: &[Target], options: &Options, are_new: bool) -> Result<(), Error> {
    let mut names = BTreeSet::new();
    let repeated = targets.iter().find(|target| !names.insert(identifier(&target.name)) && are_new);
    let problem = match (repeated, options.text_columns.iter().find(|name| !names.contains(&identifier(name)))) {
        _ if targets.is_empty() => "it has no column to load".to_owned(),
        (Some(target), _) => format!("it has two columns named {}", target.name),
        (_, Some(name)) => format!("it has no column {name}, which --text names"),
        (None, None) => return Ok(()),
    };
    Err(Error::Unreadable(problem))
}

/// What decides how numbers and dates are read where a column's own values do not.
struct Spelling<'a> {
    options: &'a Options,
    /// What all columns with evidence agree on.
    mark: Option<DecimalMark>,
    order: Option<DateOrder>,
    /// Programs that write decimal commas do not use this format.
    uses_points: bool,
}

impl<'a> Spelling<'a> {
    fn of_file(profiles: &[Profile], options: &'a Options, uses_points: bool) -> Spelling<'a> {
        let of_kind =
            |is_kind: fn(Kind) -> bool| profiles.iter().filter(move |it| is_kind(it.kind(DecimalMark::Point)));
        let mark = unanimous(of_kind(Kind::is_number).filter_map(|profile| profile.marks.choose(MARKS)));
        let order = unanimous(of_kind(Kind::is_date).filter_map(|profile| profile.orders.choose(ORDERS)));
        Spelling { options, mark, order, uses_points }
    }

    fn column(&self, target: Target, profiles: &[Profile]) -> Result<Column, Error> {
        let Target { position, name, kind, sql_type } = target;
        let profile = &profiles[position];
        let has_one_point = |(_, value): &(u64, String)| !value.contains(',') && value.matches('.').count() == 1;
        let is_ordinary = self.uses_points && profile.marks.ambiguous.as_ref().is_some_and(has_one_point);
        let mark = self.options.decimal_mark.or(profile.marks.choose(MARKS)).or(self.mark);
        let mark = mark.or(is_ordinary.then_some(DecimalMark::Point));
        let order = self.options.date_order.or(profile.orders.choose(ORDERS)).or(self.order);
        let is_text = self.options.text_columns.iter().any(|text| identifier(text) == identifier(&name));
        let kind = if is_text { Kind::Text } else { kind.unwrap_or(profile.kind(mark.unwrap_or(DecimalMark::Point))) };
        if kind.is_number() && mark.is_none() {
            refuse_ambiguity(&profile.marks, &name, "--decimal-mark point, --decimal-mark comma or --text")?;
        }
        if kind.is_date() && order.is_none() {
            refuse_ambiguity(&profile.orders, &name, "--date-order day-first or --date-order month-first")?;
        }
        let (mark, order) = (mark.unwrap_or(DecimalMark::Point), order.unwrap_or(DateOrder::DayFirst));
        let sql_type = sql_type.filter(|_| !is_text).unwrap_or_else(|| kind.sql_type().to_owned());
        Ok(Column { name, sql_type, kind, position, mark, order })
    }
}

fn unanimous<T: Copy + PartialEq>(mut votes: impl Iterator<Item = T>) -> Option<T> {
    let first = votes.next()?;
    votes.all(|vote| vote == first).then_some(first)
}

fn refuse_ambiguity(evidence: &Evidence, column: &str, flags: &str) -> Result<(), Error> {
    let Some((line, value)) = &evidence.ambiguous else { return Ok(()) };
    let value = shown(value);
    Err(Error::Unreadable(format!(
        "line {line}, column {column}: {value} can be read in two ways; choose with {flags}"
    )))
}

/// A pass over the rows of a file.
pub struct Rows {
    plan: Plan,
    records: Records,
}

enum Records {
    Delimited(Layout, Lines),
    JsonLines(Keys, Lines),
    Parquet(ParquetRecords),
}

impl Rows {
    /// The outer error ends the file, and the inner one concerns only its row.
    pub fn next_row(&mut self) -> Result<Option<Result<Row, BadRow>>, Error> {
        Ok(self.next_record()?.map(|record| self.convert(record)))
    }

    fn next_record(&mut self) -> Result<Option<Record>, Error> {
        let record = match &mut self.records {
            Records::Parquet(records) => records.next_record()?,
            Records::JsonLines(keys, lines) => keys.next_record(lines)?,
            Records::Delimited(layout, lines) => loop {
                match delimited::next_record(lines, layout.separator)? {
                    Some(record) if record.line <= layout.last_skipped_line => {}
                    record => break record.map(|record| with_width_checked(record, &layout.names)),
                }
            },
        };
        let Some(mut record) = record else { return Ok(None) };
        let is_null = |cell: &&mut Cell| cell.origin != Origin::Json && self.plan.nulls.contains(&cell.text);
        record.cells.iter_mut().filter(is_null).for_each(|cell| *cell = Cell::default());
        Ok(Some(record))
    }

    fn convert(&self, record: Record) -> Result<Row, BadRow> {
        let Record { line, raw, mut cells, problem } = record;
        let is_totals = (self.plan.totals == Some(line)).then(|| "it looks like a row of totals".to_owned());
        if let Some(problem) = problem.or(is_totals) {
            return Err(BadRow { line, column: None, problem: format!("{problem}: {}", shown(&raw)), raw });
        }
        let mut values = Vec::with_capacity(self.plan.columns.len());
        for column in &self.plan.columns {
            match column.convert(cells.get_mut(column.position).map(std::mem::take).unwrap_or_default()) {
                Ok(value) => values.push(value),
                Err(problem) => return Err(BadRow { line, column: Some(column.name.clone()), problem, raw }),
            }
        }
        Ok(Row { line, raw, values })
    }
}

/// Empty fields at the end of the header or of a row do not count.
fn with_width_checked(mut record: Record, names: &[String]) -> Record {
    let named = names.iter().rposition(|name| !name.is_empty()).map_or(0, |last| last + 1);
    let filled = record.cells.iter().rposition(|cell| !cell.is_blank()).map_or(0, |last| last + 1);
    if record.cells.len() < named || filled > names.len() {
        record.problem.get_or_insert_with(|| format!("expected {named} fields, found {}", record.cells.len()));
    }
    record.cells.truncate(names.len());
    record
}
