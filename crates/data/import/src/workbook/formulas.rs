//! What the formulas of a sheet reveal: results that were never computed, and rows of totals.

use std::collections::BTreeSet;

use calamine::DataRef;

use super::cell::{Position, cell_name, is_zero};
use crate::Error;

const AGGREGATES: [&str; 4] = ["SUM", "SUBTOTAL", "AVERAGE", "AGGREGATE"];

#[derive(Default)]
pub struct Formulas {
    /// The numbers of the rows in which a formula adds up its own column.
    pub total_rows: BTreeSet<u64>,
    first_zero: Option<Position>,
    /// Some formula has a result other than 0.
    has_result: bool,
}

impl Formulas {
    /// Fails for a formula without a result. Libraries write formulas without computing them, and store nothing or 0.
    pub fn add(&mut self, position: Position, formula: &str, result: &DataRef<'_>) -> Result<(), Error> {
        match result {
            DataRef::Empty => return Err(without_result(position)),
            DataRef::String(text) if text.is_empty() => {}
            _ if is_zero(result) => self.first_zero = self.first_zero.or(Some(position)),
            _ => self.has_result = true,
        }
        if adds_up_column(formula, position) {
            self.total_rows.insert(u64::from(position.0) + 1);
        }
        Ok(())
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

/// True for `SUM(B2:B9)` and `B4+B8` in column B, and for the row of totals of an Excel table. A formula that also uses other
/// columns, such as a running balance, computes data.
fn adds_up_column(formula: &str, position: Position) -> bool {
    if formula.contains('[') {
        return formula.starts_with("SUBTOTAL(") && !formula.contains("#This Row");
    }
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
