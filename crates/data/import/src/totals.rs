//! Finds the row of totals at the end of a delimited file. A footer may follow it, such as the date of the export.

use crate::layout::Layout;
use crate::{Cell, Record, number};

const FOOTER_ROWS_MAX: usize = 20;

#[derive(Default)]
pub(crate) struct Tail {
    /// A row that looks like totals, and the possible footer below it.
    held: Vec<Record>,
    /// The first line that looks like totals, but has data below it.
    pub inner_totals: Option<u64>,
}

impl Tail {
    /// Takes the next record. Returns the records that have turned out to be data, and then this one unless it is held.
    pub fn push(&mut self, record: Record, layout: &Layout) -> impl Iterator<Item = Record> + use<> {
        let is_totals = layout.looks_like_totals(&record);
        let is_footer = !is_totals
            && self.held.len() <= FOOTER_ROWS_MAX
            && self.held.first().is_some_and(|totals| may_be_footer(&record, totals));
        let data = if is_footer { Vec::new() } else { std::mem::take(&mut self.held) };
        self.inner_totals = self.inner_totals.or(data.first().map(|totals| totals.line));
        let mut record = Some(record);
        self.held.extend(record.take_if(|_| is_totals || is_footer));
        data.into_iter().chain(record)
    }

    /// At the end of the file, the line of its totals.
    pub fn line(&self) -> Option<u64> {
        self.held.first().map(|totals| totals.line)
    }

    pub fn has_footer(&self) -> bool {
        self.held.len() > 1
    }
}

/// True if the record is mostly empty, or has none of the numbers that the totals would add up.
fn may_be_footer(record: &Record, totals: &Record) -> bool {
    let is_number = |cell: &Cell| number::readings(cell.text.trim()).iter().any(Option::is_some);
    let filled = record.cells.iter().filter(|cell| !cell.is_blank()).count();
    let mut pairs = totals.cells.iter().zip(&record.cells);
    filled * 2 <= totals.cells.len()
        || totals.cells.iter().any(is_number) && !pairs.any(|(sum, cell)| is_number(sum) && is_number(cell))
}
