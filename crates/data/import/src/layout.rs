//! Finds the separator and the header of a delimited file or a sheet, from its first records.
//!
//! Titles above the header are skipped if they fill at most half of the columns. The import stops if they may be rows:
//! more than ten lines in all, more than four directly above the header, or two there that fill the same fields and are
//! not phrases. Comments and labels do not count.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::RangeInclusive;

use encoding_rs::Encoding;

use crate::column::{TableColumn, identifier};
use crate::delimited::RowEnd;
use crate::error::shown;
use crate::formula::looks_like_formula;
use crate::quoting::{self, SEPARATORS};
use crate::sheet::Sheet;
use crate::text::Lines;
use crate::{
    Cell, Error, Header, NO_SEPARATOR, Options, Origin, Quoting, Record, Source, date, delimited, number, units,
};

const SAMPLE_RECORDS: usize = 200;

/// The most lines that count as titles and not as a table: directly above the header, and above an empty line.
const ADJOINING_TITLES_MAX: usize = 4;
const SEPARATE_TITLES_MAX: usize = 10;

#[derive(Clone, Debug, Default)]
pub(crate) struct Layout {
    pub separator: char,
    /// Empty for a column without a name.
    pub names: Vec<String>,
    /// The records up to this line are titles or the header.
    pub last_skipped_line: u64,
    /// The text of each record above the header.
    pub titles: Vec<String>,
    pub quoting: Quoting,
    pub row_end: RowEnd,
    /// The file's writer quotes all text, so quotes say nothing about a value.
    pub quotes_everything: bool,
    pub keeps_empty_rows: bool,
    /// The file has a byte order mark, like an export for spreadsheets.
    is_for_spreadsheet: bool,
    /// All names are quoted, so a row that spells them with quotes is a header too.
    has_quoted_header: bool,
    pub is_sheet: bool,
    /// The lines below the header that seem to have the units of the columns.
    pub units_lines: Option<RangeInclusive<u64>>,
    /// The rows of a sheet whose formulas add up other rows.
    total_rows: BTreeSet<u64>,
}

impl Layout {
    pub fn find(
        source: &Source,
        encoding: &'static Encoding,
        options: &Options,
        table: Option<&[TableColumn]>,
    ) -> Result<Layout, Error> {
        let (declared, quoting) = (declared_separator(source, encoding)?, options.quoting.unwrap_or_default());
        let first_line = match options.header {
            Header::OnLine(line) => line,
            Header::Find | Header::Absent => 1 + u64::from(declared.is_some()),
        };
        let row_end = if quoting == Quoting::Backslash { RowEnd::find(source.lines(encoding)?)? } else { RowEnd::Any };
        let sample = |separator| sample(source, encoding, separator, quoting, row_end, first_line);
        let known = options.separator.or(declared).or_else(|| separator_of_header(sample, options.header, table));
        let separator = known.map_or_else(|| likeliest_separator(sample), Ok)?;
        let records = sample(separator)?;
        let keeps_empty_rows = options.keeps_empty_rows || quoting == Quoting::Backslash;
        let is_for_spreadsheet = quoting == Quoting::Csv && source.has_utf8_mark()?;
        let layout = Layout { separator, quoting, row_end, keeps_empty_rows, is_for_spreadsheet, ..Layout::default() };
        layout.with_header(&records, first_line, options, table, known.is_some())
    }

    /// The strings of a sheet have no customary decimal mark, like those of a file with semicolons.
    pub fn of_sheet(sheet: &Sheet, options: &Options, table: Option<&[TableColumn]>) -> Result<Layout, Error> {
        let first_line = if let Header::OnLine(line) = options.header { line } else { 1 };
        let records = sample_of(sheet.lines()?, first_line, |lines| sheet.next_record(lines))?;
        let (keeps_empty_rows, total_rows) = (options.keeps_empty_rows, sheet.total_rows.clone());
        let layout = Layout { separator: ';', keeps_empty_rows, is_sheet: true, total_rows, ..Layout::default() };
        layout.with_header(&records, first_line, options, table, true)
    }

    /// `records` is a sample that begins on `first_line`.
    fn with_header(
        mut self,
        records: &[Record],
        first_line: u64,
        options: &Options,
        table: Option<&[TableColumn]>,
        is_separator_known: bool,
    ) -> Result<Layout, Error> {
        let Some(first) = records.first() else { return Err(Error::Unreadable("it has no rows".to_owned())) };
        let header = match (options.header, table) {
            (Header::Absent, _) => {
                let names = positional_names(first.cells.len(), table);
                let quotes_everything = first.cells.len() > 1 && first.raw.contains('"');
                return Ok(Layout { names, last_skipped_line: first_line - 1, quotes_everything, ..self });
            }
            (Header::OnLine(_), _) => 0,
            (Header::Find, Some(table)) => header_for_table(records, table)?,
            (Header::Find, None) => header_for_new_table(records)?,
        };
        if !is_separator_known && records[header].cells.len() == 1 {
            self.separator = NO_SEPARATOR;
        } else if !is_separator_known && table.is_none() {
            check_titles(records, header)?;
        }
        check_no_rows_above(records, header)?;
        self.titles = records[..header].iter().map(|title| title.raw.clone()).collect();
        self.read_header(&records[header]);
        // The types of an existing table decide whether units are bad rows.
        if table.is_none() || options.units.is_some() {
            self.units_lines = units::lines(&records[header + 1..], options, |cell| self.is_deliberate(cell));
        }
        Ok(self)
    }

    fn read_header(&mut self, header: &Record) {
        let quoted: Vec<_> = header.cells.iter().map(|it| (it.text.as_str(), it.origin == Origin::Quoted)).collect();
        self.quotes_everything = quoting::quotes_everything(&quoted);
        self.has_quoted_header = is_all_quoted(header) && !quoting::marks_null_rows(&quoted);
        self.keeps_empty_rows |= quoting::marks_null_rows(&quoted);
        let name = |cell: &Cell| match cell.is_blank() {
            true => String::new(),
            false => cell.text[usize::from(self.is_protected(cell))..].to_owned(),
        };
        self.names = header.cells.iter().map(name).collect();
        self.last_skipped_line = header.line;
    }

    /// True if the value begins with the apostrophe that an export for spreadsheets adds.
    pub fn is_protected(&self, cell: &Cell) -> bool {
        self.is_for_spreadsheet
            && cell.origin == Origin::Quoted
            && cell.text.strip_prefix('\'').is_some_and(looks_like_formula)
    }

    /// True if the value's quotes show that it is meant as data.
    pub fn is_deliberate(&self, cell: &Cell) -> bool {
        cell.origin == Origin::Quoted && !self.quotes_everything
    }

    pub fn looks_like_totals(&self, record: &Record) -> bool {
        let mut cells = record.cells.iter().filter(|cell| !cell.is_blank());
        let is_label = |cell: &Cell| !self.is_deliberate(cell) && quoting::is_label_of_totals(&cell.text);
        self.total_rows.contains(&record.line) || record.cells.len() > 1 && cells.next().is_some_and(is_label)
    }

    /// A row whose values happen to be the names has quotes that the header lacks.
    pub fn repeats_header(&self, record: &Record) -> bool {
        quoting::spells_header(&self.names, record.cells.iter().map(|cell| cell.text.as_str()))
            && (self.has_quoted_header || !is_all_quoted(record))
    }
}

fn is_all_quoted(record: &Record) -> bool {
    record.cells.iter().all(|cell| cell.origin == Origin::Quoted || cell.text.is_empty())
}

/// Excel's first line `sep=;`.
fn declared_separator(source: &Source, encoding: &'static Encoding) -> Result<Option<char>, Error> {
    let mut lines = source.lines(encoding)?;
    let first = lines.next()?.unwrap_or_default().trim_end_matches(['\r', '\n']);
    Ok(first.strip_prefix("sep=").and_then(|separator| separator.parse().ok()))
}

fn sample(
    source: &Source,
    encoding: &'static Encoding,
    separator: char,
    quoting: Quoting,
    row_end: RowEnd,
    first_line: u64,
) -> Result<Vec<Record>, Error> {
    sample_of(source.lines(encoding)?, first_line, |lines| delimited::next_record(lines, separator, quoting, row_end))
}

fn sample_of(
    mut lines: Lines,
    first_line: u64,
    next_record: impl Fn(&mut Lines) -> Result<Option<Record>, Error>,
) -> Result<Vec<Record>, Error> {
    while lines.number + 1 < first_line && lines.next()?.is_some() {}
    let records = std::iter::from_fn(|| next_record(&mut lines).transpose());
    records.filter(|record| !record.as_ref().is_ok_and(delimited::is_empty)).take(SAMPLE_RECORDS).collect()
}

/// The separator, if the first line settles it: that line lists the table's columns, or is a header without a separator.
fn separator_of_header(
    sample: impl Fn(char) -> Result<Vec<Record>, Error>,
    header: Header,
    table: Option<&[TableColumn]>,
) -> Option<char> {
    let first = |separator| sample(separator).ok()?.into_iter().next();
    if matches!(header, Header::OnLine(_)) && first(NO_SEPARATOR).is_some_and(|it| !it.raw.contains(SEPARATORS)) {
        return Some(NO_SEPARATOR);
    }
    let table = table?;
    let lists_columns = |record: Record| record.cells.iter().map(|it| &it.text).eq(table.iter().map(|it| &it.name));
    [NO_SEPARATOR].into_iter().chain(SEPARATORS).find(|separator| first(*separator).is_some_and(lists_columns))
}

/// The separator under which the most records have the same number of fields. A file may also have only one column.
fn likeliest_separator(sample: impl Fn(char) -> Result<Vec<Record>, Error>) -> Result<char, Error> {
    let (mut fits, mut failure) = (Vec::new(), None);
    for separator in SEPARATORS {
        match sample(separator) {
            Ok(records) => {
                let (width, count) = commonest_width(&records);
                fits.extend((width > 1).then_some((count, width, separator)));
            }
            Err(error @ Error::Unreadable(_)) => failure = failure.or(Some(error)),
            Err(error) => return Err(error),
        }
    }
    fits.sort_unstable_by(|a, b| b.cmp(a));
    match fits[..] {
        [(count, _, first), (second_count, _, second), ..] if count == second_count => Err(Error::Unreadable(format!(
            "both {first:?} and {second:?} could separate its fields; choose with --separator"
        ))),
        [(.., separator), ..] => Ok(separator),
        [] => failure.map_or(Ok(NO_SEPARATOR), Err),
    }
}

/// The commonest number of fields, and how many well-formed records have it.
fn commonest_width(records: &[Record]) -> (usize, usize) {
    let mut counts: BTreeMap<usize, usize> = BTreeMap::new();
    for record in records.iter().filter(|record| record.problem.is_none()) {
        *counts.entry(record.cells.len()).or_default() += 1;
    }
    counts.into_iter().max_by_key(|(_, count)| *count).unwrap_or_default()
}

fn positional_names(count: usize, table: Option<&[TableColumn]>) -> Vec<String> {
    // COPY and MySQL leave out the generated columns, while a query has them.
    let is_given = |column: &&TableColumn| !column.is_generated() || table.is_some_and(|all| count >= all.len());
    let name = |position: usize| match table {
        Some(table) => {
            table.iter().filter(is_given).nth(position).map(|column| column.name.clone()).unwrap_or_default()
        }
        None => format!("column{}", position + 1),
    };
    (0..count).map(name).collect()
}

const CHOOSE_HEADER: &str = "name the line of the column names with --header, or use --no-header";

/// The first of the records that name the most columns of the table. Fails unless only titles are above it.
fn header_for_table(records: &[Record], table: &[TableColumn]) -> Result<usize, Error> {
    let columns: Vec<String> = table.iter().map(|column| identifier(&column.name)).collect();
    let is_name = |cell: &Cell| columns.contains(&identifier(&cell.text));
    let matches = |record: &Record| record.cells.iter().filter(|cell| is_name(cell)).count();
    let best = records.iter().map(matches).enumerate().rev().max_by_key(|(_, count)| *count);
    let Some((position, 1..)) = best else {
        return Err(Error::Unreadable(format!("no line at its top names the table's columns; {CHOOSE_HEADER}")));
    };
    let (above, header) = (&records[..position], &records[position]);
    let may_be_row = |record: &&Record| filled(record) * 2 > filled(header) || is_data(record, records);
    // A label such as `Date:` is no heading, and a header directly above this one would have no rows.
    let may_be_header = |record: &&Record| record.cells.iter().any(|cell| is_name(cell) && !cell.text.ends_with(':'));
    match above.iter().find(may_be_row).or_else(|| above.iter().rev().skip(1).rfind(may_be_header)) {
        Some(record) => Err(Error::Unreadable(format!(
            "line {} names the table's columns, but line {} may be a row or another header; {CHOOSE_HEADER}",
            header.line, record.line
        ))),
        None => Ok(position),
    }
}

/// The first record that fills most columns. Titles and group names above it fill fewer.
fn header_for_new_table(records: &[Record]) -> Result<usize, Error> {
    let position = records.iter().position(|record| fills_most_columns(record, records)).unwrap_or(0);
    let header = &records[position];
    let unclear = |why: String| {
        Error::Unreadable(format!("line {} may not be the header, as {why}; {CHOOSE_HEADER}", header.line))
    };
    if let Some(cell) = header.cells.iter().find(|cell| is_typed(cell)) {
        return Err(unclear(format!("it has the value {}", shown(&cell.text))));
    }
    // Data frames are saved with an unnamed first column of row numbers.
    let unnamed = (1..header.cells.len()).find(|column| header.cells[*column].is_blank() && is_used(*column, records));
    unnamed.map_or(Ok(position), |column| Err(unclear(format!("field {} is empty", column + 1))))
}

/// Fails if the first title could be the header of one column, whose values contain the separator.
fn check_titles(records: &[Record], header: usize) -> Result<(), Error> {
    let (titles, rows) = (&records[..header], &records[header + 1..]);
    let (first, line) = (records[0].line, records[header].line);
    let are_set_apart =
        line - first > header as u64 || titles.iter().any(|it| it.cells.len() > 1 || it.raw.starts_with('#'));
    let has_typed_values = |column: usize| {
        let values = rows.iter().filter_map(|row| row.cells.get(column)).filter(|cell| !cell.is_blank());
        values.clone().filter(|cell| is_typed(cell)).count() * 2 > values.count()
    };
    if titles.is_empty() || are_set_apart || (0..records[header].cells.len()).any(has_typed_values) {
        return Ok(());
    }
    Err(Error::Unreadable(format!(
        "line {first} may be a title, or the header of a single column; choose with --header {line} or --header {first}"
    )))
}

/// Fails if the records above the header may be narrow or sparse rows. Titles are few. Directly above the header, they are
/// phrases, or else fill different fields, as a title and the names of groups do.
fn check_no_rows_above(records: &[Record], header: usize) -> Result<(), Error> {
    let line = records[header].line;
    let is_next = |above: &Record, below: &Record| above.line + above.raw.lines().count() as u64 == below.line;
    for block in records[..=header].chunk_by(is_next) {
        let plain: Vec<&Record> = block.iter().filter(|it| it.line < line && !is_comment_or_label(it)).collect();
        let shapes: Vec<Vec<usize>> = plain.iter().filter(|it| !is_phrase(it)).map(|it| filled_fields(it)).collect();
        let may_be_rows = match block.iter().any(|record| record.line == line) {
            true => plain.len() > ADJOINING_TITLES_MAX || shapes.iter().collect::<BTreeSet<_>>().len() < shapes.len(),
            false => plain.len() > SEPARATE_TITLES_MAX,
        };
        if may_be_rows {
            return Err(Error::Unreadable(format!(
                "line {line} looks like the header, but the lines from {} on may be rows; {CHOOSE_HEADER}",
                plain[0].line
            )));
        }
    }
    Ok(())
}

/// True for `# Guests`, `Exported: today` and `Exported:,today`.
fn is_comment_or_label(record: &Record) -> bool {
    let first = record.cells.iter().find(|cell| !cell.is_blank());
    first.is_some_and(|cell| cell.text.starts_with('#') || cell.text.ends_with(':') || cell.text.contains(": "))
}

fn is_phrase(record: &Record) -> bool {
    filled(record) == 1 && record.cells.iter().any(|cell| cell.text.trim().contains(' '))
}

fn filled_fields(record: &Record) -> Vec<usize> {
    (0..record.cells.len()).filter(|field| !record.cells[*field].is_blank()).collect()
}

fn is_data(record: &Record, records: &[Record]) -> bool {
    record.cells.len() > 2 && fills_most_columns(record, records) && record.cells.iter().any(is_typed)
}

fn fills_most_columns(record: &Record, records: &[Record]) -> bool {
    let used = (0..commonest_width(records).0).filter(|column| is_used(*column, records)).count();
    filled(record) * 2 > used
}

fn filled(record: &Record) -> usize {
    record.cells.iter().filter(|cell| !cell.is_blank()).count()
}

fn is_used(column: usize, records: &[Record]) -> bool {
    records.iter().any(|record| record.cells.get(column).is_some_and(|cell| !cell.is_blank()))
}

fn is_typed(cell: &Cell) -> bool {
    number::readings(cell.text.trim()).iter().any(Option::is_some) || date::precision(cell.text.trim()).is_some()
}
