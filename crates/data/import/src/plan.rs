//! The two passes over a file: the first decides how to read it, and the second converts its rows.

use encoding_rs::{Encoding, UTF_8, WINDOWS_1252};

use crate::column::{Column, Kind, TableColumn};
use crate::doubts::Doubts;
use crate::error::shown;
use crate::layout::Layout;
use crate::profile::Profile;
use crate::records::{Format, Records};
use crate::spelling::{Spelling, assumed_zone, counted_days, named_offset, rounded_time};
use crate::targets::{Fields, Target};
use crate::totals::Tail;
use crate::{BadRow, DateOrder, DecimalMark, Error, Options, Origin, Percent, Record, Source, Totals, json_array};

/// How a file is read.
#[derive(Clone, Debug)]
pub struct Plan {
    pub columns: Vec<Column>,
    /// What was assumed or left out, for the user.
    pub notes: Vec<String>,
    source: Source,
    encoding: &'static Encoding,
    format: Format,
    options: Options,
    /// The line of a final row of totals. Whatever follows it is a footer.
    totals: Option<u64>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Row {
    pub line: u64,
    /// As the file has it.
    pub raw: String,
    /// In the order of [`Plan::columns`].
    pub values: Vec<Option<String>>,
    /// The positions of the values that the row lacks, and for which the column's default applies.
    pub defaults: Vec<usize>,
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
        let format = Format::find(source, encoding, options, table)?;
        let (columns, notes, totals) = Default::default();
        let mut plan =
            Plan { columns, notes, source: source.clone(), encoding, format, options: options.clone(), totals };
        let is_empty_array =
            matches!(plan.format, Format::JsonArray(_)) && json_array::opening(source.lines(encoding)?)? == "[]";
        if table.is_some() && (is_empty_array || source.is_empty_json_lines()) {
            return Ok(plan);
        }
        let profiles = match &plan.format {
            // The strings of a Parquet file are interpreted only for the columns of an existing table.
            Format::Parquet { names, .. } if table.is_none() => {
                names.iter().map(|_| Profile::of_typed_values()).collect()
            }
            _ => plan.profile()?,
        };
        let targets = Fields::new(plan.format.headings()).targets(&profiles, options, table, &mut plan.notes)?;
        if targets.is_empty() {
            return Err(Error::Unreadable("it has no column to load".to_owned()));
        }
        plan.columns = targets.into_iter().map(|target| plan.column(target, &profiles)).collect();
        let spelling = Spelling::of_file(&plan.columns, &profiles, options, plan.layout().map(|it| it.separator));
        let values_decide = table.is_none() && !matches!(plan.format, Format::Parquet { .. });
        for column in &mut plan.columns {
            let profile = &profiles[column.position];
            plan.notes.extend(spelling.decide(column, profile, values_decide)?);
            plan.notes.extend(assumed_zone(column, profile));
            plan.notes.extend(named_offset(column, profile));
            plan.notes.extend(counted_days(column, profile));
            plan.notes.extend(rounded_time(column, profile));
            // The mark decides whether 1.250 is an integer.
            if values_decide && column.kind.is_number() {
                column.kind = profile.kind(column.mark).0;
                column.sql_type = column.kind.sql_type().to_owned();
            }
        }
        Ok(plan)
    }

    fn layout(&self) -> Option<&Layout> {
        if let Format::Delimited(layout) | Format::Sheet(layout, _) = &self.format { Some(layout) } else { None }
    }

    /// The first pass. A final row of totals, its footer and a repeated header say nothing about the types.
    fn profile(&mut self) -> Result<Vec<Profile>, Error> {
        let (mut records, mut profiles, mut doubts) = (self.records()?, Vec::new(), Doubts::default());
        let (mut tail, mut repeated_header) = (Tail::default(), None::<u64>);
        let mut note = |record: Record| {
            if self.layout().is_some_and(|layout| layout.repeats_header(&record)) {
                repeated_header = repeated_header.or(Some(record.line));
            } else if record.problem.is_none() {
                profiles.resize_with(profiles.len().max(record.cells.len()), Profile::default);
                profiles.iter_mut().zip(&record.cells).for_each(|(profile, cell)| profile.note(cell, record.line));
            }
        };
        while let Some(record) = records.next_record()? {
            if let (Format::Delimited(layout), None) = (&self.format, self.options.quoting) {
                doubts.check(&record, layout)?;
            }
            match self.layout().filter(|_| self.options.totals != Some(Totals::Load)) {
                Some(layout) => tail.push(record, layout).for_each(&mut note),
                None => note(record),
            }
        }
        self.totals = tail.line();
        self.notes.extend(records.finish(&mut self.format).into_iter().chain(doubts.into_notes()));
        self.notes.extend(repeated_header.map(|line| format!("line {line} repeats the header, and counts as a row")));
        self.notes.extend(tail.inner_totals.map(|line| format!("line {line} looks like totals, but counts as a row")));
        let footer = if tail.has_footer() { ", and the footer below them" } else { "" };
        self.notes.extend(self.skipped_line().map(|line| format!("skipped the totals on line {line}{footer}")));
        profiles.resize_with(self.format.headings().len(), Profile::default);
        Ok(profiles)
    }

    fn skipped_line(&self) -> Option<u64> {
        self.totals.filter(|_| self.options.totals == Some(Totals::Skip))
    }

    /// The column before its spelling is decided.
    fn column(&mut self, target: Target<'_>, profiles: &[Profile]) -> Column {
        let Target { position, name, existing, is_literal } = target;
        let (kind, sql_type) = match (existing, &self.format) {
            _ if is_literal => (Kind::Text, None),
            (Some(column), Format::Sheet(..)) => (column.kind, None),
            (Some(column), _) => (if column.kind == Kind::Interval { Kind::Text } else { column.kind }, None),
            (None, Format::Parquet { types, .. }) => (types[position].0, Some(types[position].1.clone())),
            (None, Format::JsonArray(keys) | Format::JsonLines(keys)) if let Some(ty) = keys.spatial_type(position) => {
                (Kind::Text, Some(ty))
            }
            (None, _) => (self.kind_of_values(&name, &profiles[position]), None),
        };
        Column {
            name,
            sql_type: sql_type.unwrap_or_else(|| kind.sql_type().to_owned()),
            kind,
            shape: existing.filter(|_| !is_literal).map_or_else(|| kind.shape(), |column| column.shape.clone()),
            has_zone: !is_literal && !kind.is_date() && existing.is_some_and(|column| column.has_zone),
            scale: existing.and_then(|column| column.scale),
            has_default: existing.is_some_and(|column| column.has_default),
            position,
            mark: DecimalMark::Point,
            order: DateOrder::DayFirst,
            unit: None,
            percent: self.options.percent.unwrap_or(Percent::Fraction),
        }
    }

    fn kind_of_values(&mut self, name: &str, profile: &Profile) -> Kind {
        let (kind, others) = profile.kind(DecimalMark::Point);
        let Some((line, text)) = others.and_then(|it| it.first.as_ref()).filter(|_| !self.options.skips_bad_rows)
        else {
            return if kind.is_number() { Kind::Numeric } else { kind };
        };
        let text = shown(text);
        self.notes
            .push(format!("line {line}, column {name}: {text} makes the column text (see --null and --skip-bad-rows)"));
        Kind::Text
    }

    fn records(&self) -> Result<Records, Error> {
        Records::open(&self.source, self.encoding, &self.format, &self.options)
    }

    pub fn rows(&self) -> Result<Rows<'_>, Error> {
        Ok(Rows { plan: self, records: self.records()? })
    }
}

/// The second pass.
pub struct Rows<'a> {
    plan: &'a Plan,
    records: Records,
}

impl Rows<'_> {
    /// The outer error ends the file, and the inner one concerns only its row.
    pub fn next_row(&mut self) -> Result<Option<Result<Row, BadRow>>, Error> {
        let record =
            self.records.next_record()?.filter(|record| self.plan.skipped_line().is_none_or(|line| record.line < line));
        Ok(record.map(|record| self.convert(record)))
    }

    fn convert(&self, record: Record) -> Result<Row, BadRow> {
        const TOTALS: &str = "it looks like a row of totals (choose with --totals skip or --totals load)";
        const FOOTER: &str = "it looks like a footer below the totals";
        let Record { line, raw, mut cells, problem } = record;
        let tail = self.plan.totals.filter(|totals| *totals <= line);
        if let Some(problem) = tail.map(|totals| if totals == line { TOTALS } else { FOOTER }).or(problem.as_deref()) {
            return Err(BadRow { line, column: None, problem: format!("{problem}: {}", shown(&raw)), raw });
        }
        let (mut values, mut defaults) = (Vec::with_capacity(self.plan.columns.len()), Vec::new());
        for column in &self.plan.columns {
            let cell = cells.get_mut(column.position).map(std::mem::take).filter(|cell| cell.origin != Origin::Absent);
            defaults.extend((cell.is_none() && column.has_default).then_some(values.len()));
            match column.convert(cell.unwrap_or_default()) {
                Ok(value) => values.push(value),
                Err(problem) => return Err(BadRow { line, column: Some(column.name.clone()), problem, raw }),
            }
        }
        Ok(Row { line, raw, values, defaults })
    }
}
