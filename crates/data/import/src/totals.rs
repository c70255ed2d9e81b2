//! Finds the rows of totals in a delimited file or a sheet. A footer may follow the last, such as the date of the export.

use std::collections::BTreeSet;

use crate::layout::Layout;
use crate::{Cell, Record, number, quoting};

const FOOTER_ROWS_MAX: usize = 20;

/// Half a cent, for totals that were rounded.
const TOLERANCE: f64 = 0.005;

#[derive(Clone, Debug, Default)]
pub(crate) struct Totals {
    /// The lines of those that have data below them.
    pub inner: BTreeSet<u64>,
    /// The line of those at the end. Whatever follows it is a footer.
    pub last: Option<u64>,
    pub has_footer: bool,
}

#[derive(Default)]
pub(crate) struct TotalsFinder {
    /// A row that looks like totals, and the possible footer below it.
    held: Vec<Record>,
    inner: BTreeSet<u64>,
    /// Of all rows, and of those since the previous totals.
    overall: Sums,
    of_group: Sums,
}

impl TotalsFinder {
    /// Takes the next record. Returns the records that have turned out to be data, and then this one unless it is held.
    pub fn push(&mut self, record: Record, layout: &Layout) -> impl Iterator<Item = Record> + use<> {
        let is_totals = self.is_totals(&record, layout);
        let is_footer = !is_totals
            && self.held.len() <= FOOTER_ROWS_MAX
            && self.held.first().is_some_and(|totals| may_be_footer(&record, totals));
        let mut data = if is_footer { Vec::new() } else { std::mem::take(&mut self.held) }.into_iter();
        self.inner.extend(data.next().map(|totals| totals.line));
        let mut record = Some(record);
        self.held.extend(record.take_if(|_| is_totals || is_footer));
        data.chain(record)
    }

    pub fn finish(self) -> Totals {
        Totals { inner: self.inner, last: self.held.first().map(|totals| totals.line), has_footer: self.held.len() > 1 }
    }

    /// A label such as `North Total` may be a name, so it counts only if the numbers of its row are the sums of those above.
    fn is_totals(&mut self, record: &Record, layout: &Layout) -> bool {
        let amounts: Vec<Amount> = record.cells.iter().map(amount).collect();
        let is_label = |cell: &Cell| !layout.is_deliberate(cell) && quoting::mentions_totals(&cell.text);
        let is_totals = layout.looks_like_totals(record)
            || record.cells.iter().any(is_label) && (self.of_group.are(&amounts) || self.overall.are(&amounts));
        if is_totals {
            self.of_group = Sums::default();
        } else {
            self.of_group.add(&amounts);
            self.overall.add(&amounts);
        }
        is_totals
    }
}

/// A number under each decimal mark.
type Amount = [Option<f64>; 2];

fn amount(cell: &Cell) -> Amount {
    let text = cell.text.trim();
    match text.parse::<i64>() {
        Ok(integer) => [Some(integer as f64); 2],
        Err(_) => number::readings(text).map(|reading| reading?.parse().ok()),
    }
}

/// The sum of each column under each decimal mark.
#[derive(Default)]
struct Sums(Vec<[f64; 2]>);

impl Sums {
    fn add(&mut self, amounts: &[Amount]) {
        self.0.resize(self.0.len().max(amounts.len()), [0.0; 2]);
        for (sums, amount) in self.0.iter_mut().zip(amounts).filter(|(_, amount)| **amount != [None; 2]) {
            // The sum for a decimal separator becomes NaN if a number of the column is invalid with that separator.
            sums.iter_mut().zip(amount).for_each(|(sum, number)| *sum += number.unwrap_or(f64::NAN));
        }
    }

    /// True if the row has numbers, and each is the sum of its column.
    fn are(&self, amounts: &[Amount]) -> bool {
        let numbers = || self.0.iter().zip(amounts).filter(|(_, amount)| amount.iter().flatten().any(|it| *it != 0.0));
        let is_sum = |(sum, amount): (&f64, &Option<f64>)| amount.is_some_and(|it| (it - sum).abs() <= TOLERANCE);
        numbers().next().is_some() && numbers().all(|(sums, amount)| sums.iter().zip(amount).any(is_sum))
    }
}

/// True if the record is mostly empty, or has none of the numbers that the totals would add up.
fn may_be_footer(record: &Record, totals: &Record) -> bool {
    let is_number = |cell: &Cell| amount(cell) != [None; 2];
    let filled = record.cells.iter().filter(|cell| !cell.is_blank()).count();
    let mut pairs = totals.cells.iter().zip(&record.cells);
    filled * 2 <= totals.cells.len()
        || totals.cells.iter().any(is_number) && !pairs.any(|(sum, cell)| is_number(sum) && is_number(cell))
}
