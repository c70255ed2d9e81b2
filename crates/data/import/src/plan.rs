//! The two passes over a file: the first decides how to read it, and the second converts its rows.

use encoding_rs::Encoding;

use crate::column::{Column, Kind, TableColumn};
use crate::doubts::Doubts;
use crate::error::shown;
use crate::layout::Layout;
use crate::profile::Profile;
use crate::records::{Format, Records};
use crate::spelling::{Spelling, assumed_zone, counted_days, named_offset};
use crate::targets::{Fields, Target};
use crate::totals::{Totals, TotalsFinder};
use crate::{
    BadRow, Contents, DateOrder, DecimalMark, Error, Options, Origin, Percent, Record, Source, Treatment, json_array,
};

/// How a file is read.
#[derive(Clone, Debug)]
pub struct Plan {
    pub columns: Vec<Column>,
    /// The generated columns for which the file has values. Those are not loaded, and must equal what the table computes.
    pub generated: Vec<Column>,
    /// What was assumed, or left out by a flag, for the user.
    pub notes: Vec<String>,
    source: Source,
    encoding: &'static Encoding,
    format: Format,
    options: Options,
    totals: Totals,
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
    /// In the order of [`Plan::generated`].
    pub generated: Vec<Option<String>>,
}

impl Plan {
    /// `table` has the columns of the table, if that exists.
    pub fn of(source: &Source, options: &Options, table: Option<&[TableColumn]>) -> Result<Plan, Error> {
        let (apparent, contents) = (source.apparent_encoding()?, source.contents().unwrap_or(Contents::Text));
        let (encoding, mut notes) = match options.encoding()? {
            Some(encoding) => (encoding, Vec::new()),
            None if matches!(contents, Contents::Parquet | Contents::Zip) => (apparent, Vec::new()),
            None => {
                let encoding = source.encoding()?;
                let note = || format!("the file is not UTF-8, and was read as {} (see --encoding)", encoding.name());
                (encoding, Vec::from_iter((encoding != apparent).then(note)))
            }
        };
        let format = Format::find(source, contents, encoding, options, table)?;
        if let Format::Parquet { notes: of_files, .. } = &format {
            notes.extend_from_slice(of_files);
        }
        let (columns, generated, totals) = Default::default();
        let mut plan = Plan {
            columns,
            generated,
            notes,
            source: source.clone(),
            encoding,
            format,
            options: options.clone(),
            totals,
        };
        let is_empty_array =
            matches!(plan.format, Format::JsonArray(_)) && json_array::opening(source.lines(encoding)?)? == b"[]";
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
        if targets.iter().all(|target| target.existing.is_some_and(TableColumn::is_generated)) {
            return Err(Error::Unreadable("it has no column to load".to_owned()));
        }
        plan.columns = targets.into_iter().map(|target| plan.column(target, &profiles)).collect();
        let spelling = Spelling::of_file(&plan.columns, &profiles, options, plan.layout());
        let values_decide = table.is_none() && !matches!(plan.format, Format::Parquet { .. });
        for column in &mut plan.columns {
            let profile = &profiles[column.position];
            plan.notes.extend(spelling.decide(column, profile, values_decide)?);
            plan.notes.extend(assumed_zone(column, profile));
            plan.notes.extend(named_offset(column, profile));
            plan.notes.extend(counted_days(column, profile));
            // The mark decides whether 1.250 is an integer.
            if values_decide && column.kind.is_number() {
                column.kind = profile.kind(column.mark).0;
                column.sql_type = column.kind.sql_type().to_owned();
            }
        }
        let is_generated =
            |column: &Column| table.into_iter().flatten().any(|it| it.name == column.name && it.is_generated());
        (plan.generated, plan.columns) = std::mem::take(&mut plan.columns).into_iter().partition(is_generated);
        Ok(plan)
    }

    fn layout(&self) -> Option<&Layout> {
        if let Format::Delimited(layout) | Format::Sheet(layout, _) = &self.format { Some(layout) } else { None }
    }

    /// The first pass. Totals, their footer, units and a repeated header say nothing about the types, unless they are loaded.
    fn profile(&mut self) -> Result<Vec<Profile>, Error> {
        let (mut records, mut profiles, mut doubts) = (self.records()?, Vec::new(), Doubts::default());
        let (mut finder, mut repeated_headers, mut rows) = (TotalsFinder::default(), 0, 0);
        let mut note = |record: Record| {
            if record.problem.is_none() {
                profiles.resize_with(profiles.len().max(record.cells.len()), Profile::default);
                profiles.iter_mut().zip(&record.cells).for_each(|(profile, cell)| profile.note(cell, record.line));
                rows += 1;
            }
        };
        while let Some(record) = records.next_record()? {
            if let (Format::Delimited(layout), None) = (&self.format, self.options.quoting) {
                doubts.check(&record, layout)?;
            }
            match self.layout().filter(|_| self.options.totals != Some(Treatment::Load)) {
                _ if self.is_repeated_header(&record) => repeated_headers += 1,
                _ if self.is_units(&record) => {}
                Some(layout) => finder.push(record, layout).for_each(&mut note),
                None => note(record),
            }
        }
        self.totals = finder.finish();
        self.notes.extend(records.finish(&mut self.format)?.into_iter().chain(doubts.into_notes()));
        self.note_skipped_rows(repeated_headers);
        profiles.resize_with(self.format.headings().len(), Profile::default);
        profiles.iter_mut().for_each(|profile| profile.finish(rows));
        Ok(profiles)
    }

    fn note_skipped_rows(&mut self, repeated_headers: u64) {
        if self.options.repeated_headers == Some(Treatment::Skip) && repeated_headers > 0 {
            self.notes.push(format!("repeated headers skipped: {repeated_headers}"));
        }
        if self.options.units == Some(Treatment::Skip)
            && let Some(lines) = self.layout().and_then(|layout| layout.units_lines.clone())
        {
            self.notes.push(match lines.into_inner() {
                (first, last) if first == last => format!("skipped the units on line {first}"),
                (first, last) => format!("skipped the units on lines {first} to {last}"),
            });
        }
        if self.options.totals == Some(Treatment::Skip) {
            let Totals { inner, last, has_footer } = &self.totals;
            let footer = if *has_footer { ", and the footer below them" } else { "" };
            let subtotals = |line| format!("subtotals skipped: {}, the first on line {line}", inner.len());
            self.notes.extend(inner.first().map(subtotals));
            self.notes.extend(last.map(|line| format!("skipped the totals on line {line}{footer}")));
        }
    }

    fn is_repeated_header(&self, record: &Record) -> bool {
        self.options.repeated_headers != Some(Treatment::Load)
            && self.layout().is_some_and(|layout| layout.repeats_header(record))
    }

    fn is_units(&self, record: &Record) -> bool {
        self.options.units != Some(Treatment::Load)
            && self.layout().and_then(|layout| layout.units_lines.as_ref()).is_some_and(|it| it.contains(&record.line))
    }

    /// Why a record seems to be no data, and what the user has decided for such records.
    fn clutter(&self, record: &Record) -> Option<(&'static str, Option<Treatment>)> {
        const HEADER: &str = "it repeats the header (choose with --repeated-headers skip or --repeated-headers load)";
        const TOTALS: &str = "it looks like a row of totals (choose with --totals skip or --totals load)";
        const UNITS: &str = "it looks like a row of units (choose with --units skip or --units load)";
        const FOOTER: &str = "it looks like a footer below the totals";
        let (Totals { inner, last, .. }, line) = (&self.totals, record.line);
        match () {
            () if self.is_repeated_header(record) => Some((HEADER, self.options.repeated_headers)),
            () if self.is_units(record) => Some((UNITS, self.options.units)),
            () if *last == Some(line) || inner.contains(&line) => Some((TOTALS, self.options.totals)),
            () => last.is_some_and(|last| last < line).then_some((FOOTER, self.options.totals)),
        }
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
            base: existing.map(|column| column.base.clone()).unwrap_or_default(),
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
        while let Some(mut record) = self.records.next_record()? {
            match self.plan.clutter(&record) {
                Some((_, Some(Treatment::Skip))) => continue,
                Some((problem, _)) => record.problem = Some(problem.to_owned()),
                None => {}
            }
            return Ok(Some(self.convert(record)));
        }
        Ok(None)
    }

    fn convert(&self, record: Record) -> Result<Row, BadRow> {
        let Record { line, raw, mut cells, problem } = record;
        if let Some(problem) = problem {
            return Err(BadRow { line, column: None, problem: format!("{problem}: {}", shown(&raw)), raw });
        }
        let (mut values, mut defaults) = (Vec::with_capacity(self.plan.columns.len()), Vec::new());
        for column in &self.plan.columns {
            let cell = cells.get_mut(column.position).map(std::mem::take).filter(|cell| cell.origin != Origin::Absent);
            defaults.extend((cell.is_none() && column.has_default).then_some(values.len()));
            match column.value(cell.unwrap_or_default(), &self.plan.options.accepted) {
                Ok(value) => values.push(value),
                Err(problem) => return Err(BadRow { line, column: Some(column.name.clone()), problem, raw }),
            }
        }
        let mut generated = Vec::new();
        for column in &self.plan.generated {
            let cell = cells.get_mut(column.position).map(std::mem::take).filter(|cell| !cell.is_blank());
            match column.convert(cell.unwrap_or_default()) {
                Ok(value) => generated.push(value),
                Err(problem) => return Err(BadRow { line, column: Some(column.name.clone()), problem, raw }),
            }
        }
        Ok(Row { line, raw, values, defaults, generated })
    }
}
