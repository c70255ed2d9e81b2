//! Finds the rows of units, such as `kg` and `EUR`, directly below the header.

use std::ops::RangeInclusive;

use crate::{Cell, Options, Record, date, number};

/// What people write for a missing value.
const MISSING: [&str; 10] = ["-", "–", "?", "n/a", "na", "nan", "none", "null", "unknown", "\\N"];

/// More rows of words than this are data.
const ROWS_MAX: usize = 5;

/// A row that looks like units.
struct Units {
    words: usize,
    /// It also fills a column of text.
    is_named: bool,
}

/// The lines of units with which `rows` begin. Each is compared with the rows below the last, because the words of the others
/// would hide that a column has numbers.
pub(crate) fn lines(
    rows: &[Record],
    options: &Options,
    is_deliberate: impl Fn(&Cell) -> bool,
) -> Option<RangeInclusive<u64>> {
    let units = (1..=ROWS_MAX.min(rows.len())).rev().find_map(|count| {
        let (top, below) = rows.split_at(count);
        let units: Vec<_> =
            top.iter().map(|row| as_units(row, below, options, &is_deliberate)).collect::<Option<_>>()?;
        // A column of sizes or floors may begin with several words.
        let is_plausible = count == 1 || units[0].words > 1 || !units[0].is_named && top[0].cells.len() > 1;
        is_plausible.then_some(units)
    })?;
    // Below units without a name, a row with a name and only one word is more likely data.
    let last = units.iter().rposition(|row| units[0].is_named || !row.is_named || row.words > 1)?;
    Some(rows[0].line..=rows[last].line)
}

/// `None` unless the record has mostly words in the columns whose values `below` it are numbers or dates. One word is enough if it
/// leaves all other columns empty.
fn as_units(
    record: &Record,
    below: &[Record],
    options: &Options,
    is_deliberate: impl Fn(&Cell) -> bool,
) -> Option<Units> {
    let is_null = |cell: &Cell| cell.is_blank() || options.nulls.contains(&cell.text);
    let is_missing = |cell: &Cell| is_null(cell) || MISSING.iter().any(|it| cell.text.trim().eq_ignore_ascii_case(it));
    let values =
        |column: usize| below.iter().filter_map(move |row| row.cells.get(column)).filter(|cell| !is_missing(cell));
    let has_measures = |column: usize| {
        let (measures, others): (Vec<&Cell>, Vec<&Cell>) = values(column).partition(|cell| is_measure(cell));
        measures.len() > 9 * others.len()
    };
    let cells = record.cells.iter().enumerate().filter(|(_, cell)| !is_null(cell));
    let (measured, texts): (Vec<_>, Vec<_>) = cells.partition(|(column, _)| has_measures(*column));
    let is_named = texts.iter().any(|(_, cell)| !is_missing(cell));
    let has_unit = |cell: &Cell| number::split_unit(cell.text.trim()).is_some();
    // Unless the row has a name, a dash stands for a number without a unit, and `1000 EUR` above plain numbers for their scale.
    let is_word = |&(column, cell): &(usize, &Cell)| match is_missing(cell) {
        true => !is_named && cell.text.trim() == "-",
        false if is_deliberate(cell) => false,
        false => !is_measure(cell) || !is_named && has_unit(cell) && !values(column).any(has_unit),
    };
    let (words, others): (Vec<_>, Vec<_>) = measured.into_iter().partition(is_word);
    let is_for_names = |column: usize| column == 0 && is_null(&record.cells[0]) || !has_measures(column);
    let lacks_name = !is_named && (0..record.cells.len()).any(|it| is_for_names(it) && values(it).next().is_some());
    let measures = others.iter().filter(|(_, cell)| !lacks_name && is_measure(cell)).count();
    (words.len() > measures).then_some(Units { words: words.len(), is_named })
}

fn is_measure(cell: &Cell) -> bool {
    let text = cell.text.trim();
    let amount = number::split_unit(text).map(|(_, amount)| amount);
    number::readings(amount.as_deref().unwrap_or(text)) != [None, None]
        || number::special(text).is_some()
        || date::precision(text).is_some()
}
