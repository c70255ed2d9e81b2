//! What the formulas of a sheet reveal: results that were never computed, and rows of totals.

use std::collections::{BTreeMap, BTreeSet};

use calamine::DataRef;

use super::cell::{Position, cell_name, is_zero};
use crate::Error;

const AGGREGATES: [&str; 4] = ["SUM", "SUBTOTAL", "AVERAGE", "AGGREGATE"];

/// The header is expected within this many rows.
const HEADING_ROWS: u32 = 200;

#[derive(Default)]
pub struct Formulas {
    /// The numbers of the rows in which a formula adds up its own column.
    pub total_rows: BTreeSet<u64>,
    /// The first strings of each column, in brackets, as a formula names a column of an Excel table.
    headings: BTreeMap<u32, Vec<String>>,
    first_zero: Option<Position>,
    /// Some formula has a result other than 0.
    has_result: bool,
}

impl Formulas {
    pub fn add_heading(&mut self, (row, column): Position, value: &DataRef<'_>) {
        let heading = match value {
            DataRef::SharedString(text) if row < HEADING_ROWS => format!("[{text}]"),
            DataRef::String(text) if row < HEADING_ROWS => format!("[{text}]"),
            _ => return,
        };
        self.headings.entry(column).or_default().push(heading);
    }

    /// Fails for a formula without a result. Libraries write formulas without computing them, and store nothing or 0.
    pub fn add(&mut self, position: Position, formula: &str, result: &DataRef<'_>) -> Result<(), Error> {
        match result {
            DataRef::Empty => return Err(without_result(position)),
            DataRef::String(text) if text.is_empty() => {}
            _ if is_zero(result) => self.first_zero = self.first_zero.or(Some(position)),
            _ => self.has_result = true,
        }
        if self.uses_own_table_column(formula, position)
            || uses_range_above(formula, position)
            || adds_up_column(formula, position)
        {
            self.total_rows.insert(u64::from(position.0) + 1);
        }
        Ok(())
    }

    /// True for `SUM(Sales[qty])` below the heading `qty`. A formula that uses a cell of its own row computes data.
    fn uses_own_table_column(&self, formula: &str, position: Position) -> bool {
        let is_own = || self.headings.get(&position.1).into_iter().flatten().any(|heading| formula.contains(heading));
        formula.contains('[')
            && !formula.contains("#This Row")
            && (formula.starts_with("SUBTOTAL(") || is_own())
            && !words(formula).filter_map(reference).any(|(_, row)| row == position.0.saturating_add(1))
    }

    /// For a workbook that asks to be recalculated, the first 0 that may be a placeholder. Fails if all results are 0.
    pub fn placeholder(&self) -> Result<Option<Position>, Error> {
        match self.first_zero {
            Some(position) if !self.has_result => Err(without_result(position)),
            first => Ok(first),
        }
    }
}

fn without_result(position: Position) -> Error {
    let advice = "has a formula without a result; open the workbook in a spreadsheet, recalculate it, and save it";
    Error::Unreadable(format!("cell {} {advice}", cell_name(position)))
}

/// The names and references of a formula. A range is one word, and includes the name of its sheet.
fn words(formula: &str) -> impl Iterator<Item = &str> {
    formula.split(|letter: char| !letter.is_alphanumeric() && !"$:!_.".contains(letter))
}

/// The letters of the column and the number of the row in `B2` or `$B$2`.
fn reference(word: &str) -> Option<(&str, u32)> {
    let (column, row) = word.split_at(word.find(|letter: char| letter.is_ascii_digit())?);
    Some((column.trim_matches('$'), row.parse().ok()?))
        .filter(|(column, _)| !column.is_empty() && !column.contains('!'))
}

/// True if the formula has a range of its own column that ends above it. A range such as `B$1:B9` grows from row to row, and
/// numbers the rows in `MAX(B$1:B9)+1`. So it counts only in a plain sum or average.
fn uses_range_above(formula: &str, position: Position) -> bool {
    let name = cell_name(position);
    let column = name.trim_end_matches(|letter: char| letter.is_ascii_digit());
    let is_plain = AGGREGATES.iter().any(|name| formula.contains(name)) && !formula.contains(['+', '-']);
    let is_anchored = |cell: &str| cell.trim_start_matches('$').contains('$');
    words(formula).filter_map(|word| word.split_once(':')).any(|(first, last)| {
        let (Some(top), Some(bottom)) = (reference(first), reference(last)) else { return false };
        let grows = is_anchored(first) && !is_anchored(last);
        [top.0, bottom.0].contains(&column) && bottom.1 <= position.0 && (is_plain || !grows)
    })
}

/// True for `SUM(B2:B9)` and `B4+B8` anywhere in column B. A formula that also uses other columns, such as a running balance,
/// computes data.
fn adds_up_column(formula: &str, position: Position) -> bool {
    let (name, formula) = (cell_name(position), formula.replace('$', "").to_ascii_uppercase());
    let column = name.trim_end_matches(|letter: char| letter.is_ascii_digit());
    let (mut references, mut has_aggregate) = (0, false);
    for word in formula.split(|letter| "+-(),: ".contains(letter)).filter(|word| !word.is_empty()) {
        match word {
            _ if AGGREGATES.contains(&word) => has_aggregate = true,
            _ if word.strip_prefix(column).is_some_and(|row| row.parse::<u32>().is_ok()) => references += 1,
            _ if word == "ROUND" || word.parse::<u32>().is_ok() => {}
            _ => return false,
        }
    }
    references > 1 || references == 1 && has_aggregate && !formula.contains(['+', '-'])
}
