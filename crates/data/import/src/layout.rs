//! Finds the separator and the header of a delimited file, from its first records.

use std::collections::BTreeMap;

use encoding_rs::Encoding;

use crate::column::{TableColumn, identifier};
use crate::error::shown;
use crate::{Cell, Error, Record, Source, date, delimited, number};

const SEPARATORS: [char; 4] = [',', ';', '\t', '|'];
const SAMPLE_RECORDS: usize = 200;

/// Where the column names are.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Header {
    #[default]
    Find,
    OnLine(u64),
    Absent,
}

#[derive(Clone, Debug)]
pub(crate) struct Layout {
    pub separator: char,
    /// Empty for a column without a name.
    pub names: Vec<String>,
    /// The records up to this line are titles or the header.
    pub last_skipped_line: u64,
    pub titles: usize,
}

impl Layout {
    pub fn find(
        source: &Source,
        encoding: &'static Encoding,
        separator: Option<char>,
        header: Header,
        table: Option<&[TableColumn]>,
    ) -> Result<Layout, Error> {
        let declared = declared_separator(source, encoding)?;
        let first_line = match header {
            Header::OnLine(line) => line,
            Header::Find | Header::Absent => 1 + u64::from(declared.is_some()),
        };
        let sample = |separator| sample(source, encoding, separator, first_line);
        let separator = separator.or(declared).map_or_else(|| likeliest_separator(sample), Ok)?;
        let records = sample(separator)?;
        let Some(first) = records.first() else { return Err(Error::Unreadable("it has no rows".to_owned())) };
        let titles = match (header, table) {
            (Header::Absent, _) => {
                let names = positional_names(first.cells.len(), table);
                return Ok(Layout { separator, names, last_skipped_line: first_line - 1, titles: 0 });
            }
            (Header::OnLine(_), _) => 0,
            (Header::Find, Some(table)) => header_for_table(&records, table)?,
            (Header::Find, None) => header_for_new_table(&records)?,
        };
        let names = records[titles].cells.iter().map(|cell| cell.text.trim().to_owned()).collect();
        Ok(Layout { separator, names, last_skipped_line: records[titles].line, titles })
    }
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
    first_line: u64,
) -> Result<Vec<Record>, Error> {
    let mut lines = source.lines(encoding)?;
    while lines.number + 1 < first_line && lines.next()?.is_some() {}
    std::iter::from_fn(|| delimited::next_record(&mut lines, separator).transpose()).take(SAMPLE_RECORDS).collect()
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
        // No value can hold this character.
        [] => failure.map_or(Ok('\0'), Err),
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
    let name = |position: usize| match table {
        Some(table) => table.get(position).map(|column| column.name.clone()).unwrap_or_default(),
        None => format!("column{}", position + 1),
    };
    (0..count).map(name).collect()
}

const CHOOSE_HEADER: &str = "name the line of the column names with --header, or use --no-header";

/// The first of the records that name the most columns of the table.
fn header_for_table(records: &[Record], table: &[TableColumn]) -> Result<usize, Error> {
    let columns: Vec<String> = table.iter().map(|column| identifier(&column.name)).collect();
    let matches =
        |record: &Record| record.cells.iter().filter(|cell| columns.contains(&identifier(&cell.text))).count();
    let best = records.iter().map(matches).enumerate().rev().max_by_key(|(_, count)| *count);
    match best.filter(|(position, count)| *count > 0 && !records[..*position].iter().any(|it| is_data(it, records))) {
        Some((position, _)) => Ok(position),
        None => Err(Error::Unreadable(format!("no line at its top names the table's columns; {CHOOSE_HEADER}"))),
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

fn is_data(record: &Record, records: &[Record]) -> bool {
    record.cells.len() > 2 && fills_most_columns(record, records) && record.cells.iter().any(is_typed)
}

fn fills_most_columns(record: &Record, records: &[Record]) -> bool {
    let used = (0..commonest_width(records).0).filter(|column| is_used(*column, records)).count();
    record.cells.iter().filter(|cell| !cell.is_blank()).count() * 2 > used
}

fn is_used(column: usize, records: &[Record]) -> bool {
    records.iter().any(|record| record.cells.get(column).is_some_and(|cell| !cell.is_blank()))
}

fn is_typed(cell: &Cell) -> bool {
    number::readings(cell.text.trim()).iter().any(Option::is_some) || date::parse(cell.text.trim()).is_some()
}
