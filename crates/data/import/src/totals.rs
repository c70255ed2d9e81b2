//! Finds the rows of totals in a delimited file or a sheet. A footer may follow the last, such as the date of the export.

use std::collections::BTreeSet;

use crate::layout::Layout;
use crate::{Cell, Record, number, quoting};

const FOOTER_ROWS_MAX: usize = 20;

/// Half a cent, for totals that were rounded.
const TOLERANCE: f64 = 0.005;

/// A smaller number is often the sum of those above it by chance, as in 1, 2, 3.
const UNNAMED_SUM_MIN: f64 = 10.0;

const WORDS_FOR_MEANS: [&str; 8] =
    ["average", "avg", "mean", "durchschnitt", "mittelwert", "moyenne", "promedio", "media"];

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
    /// The line of the latest row and the sums of the rows above it, if only its amounts suggest totals or means. Such a row counts
    /// as totals only if it ends the file, or if one row of means follows it there.
    unnamed: Option<(u64, Sums)>,
    /// That row, and the row of means below it.
    suspects: Vec<Record>,
    /// The line and the amounts of the first row, if it has a label.
    first: Option<(u64, Vec<Amount>)>,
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
        let unnamed = self.unnamed.as_ref().map(|(line, _)| *line);
        let is_cleared = self.suspects.first().map(|first| first.line) != unnamed;
        let cleared = if is_cleared { std::mem::take(&mut self.suspects) } else { Vec::new() };
        self.suspects.extend(record.take_if(|_| unnamed.is_some()));
        cleared.into_iter().chain(data).chain(record)
    }

    pub fn finish(mut self) -> Totals {
        // The sums include the first row. If that row has the totals of the others, each sum is twice its amount.
        let doubled = |amounts: &[Amount]| Vec::from_iter(amounts.iter().map(|it| it.map(|it| Some(it? * 2.0))));
        let leading = self.first.filter(|(_, amounts)| is_large(amounts) && self.overall.are_all(&doubled(amounts), 4));
        self.inner.extend(leading.map(|(line, _)| line));
        let last = self.held.first().map(|totals| totals.line).or(self.unnamed.map(|(line, _)| line));
        Totals { inner: self.inner, last, has_footer: self.held.len() > 1 }
    }

    /// A label such as `North Total` may be a name, so it counts only if its row has a sum of the numbers above.
    fn is_totals(&mut self, record: &Record, layout: &Layout) -> bool {
        let amounts: Vec<Amount> = record.cells.iter().map(amount).collect();
        let is_label = |cell: &Cell| !layout.is_deliberate(cell) && quoting::mentions_totals(&cell.text);
        let has_sum = |sums: &Sums| sums.are_all(&amounts, 1) || sums.has_one(&amounts);
        let is_totals = layout.looks_like_totals(record)
            || record.cells.iter().any(is_label) && (has_sum(&self.of_group) || has_sum(&self.overall));
        if !self.unnamed.as_ref().is_some_and(|(_, above)| self.suspects.len() == 1 && above.are_means(&amounts)) {
            let names_means = |cell: &Cell| WORDS_FOR_MEANS.iter().any(|it| cell.text.trim().eq_ignore_ascii_case(it));
            let is_summary = self.is_unnamed_totals(record, &amounts, layout)
                || self.overall.are_means(&amounts) && record.cells.iter().any(names_means);
            self.unnamed = is_summary.then(|| (record.line, self.overall.clone()));
        }
        if self.overall.0.is_empty() && amounts.contains(&[None; 2]) {
            self.first = Some((record.line, amounts.clone()));
        }
        if is_totals {
            self.of_group = Sums::default();
        } else {
            self.of_group.add(&amounts);
            self.overall.add(&amounts);
        }
        is_totals
    }

    /// A row with a label that is no known word for totals needs more evidence than one with an empty field in its place.
    fn is_unnamed_totals(&self, record: &Record, amounts: &[Amount], layout: &Layout) -> bool {
        let texts = || record.cells.iter().zip(amounts).filter(|(_, amount)| **amount == [None; 2]).map(|it| it.0);
        is_large(amounts)
            && texts().next().is_some()
            && !texts().any(|cell| layout.is_deliberate(cell))
            && if texts().all(Cell::is_blank) {
                self.overall.has_one(amounts)
            } else {
                self.overall.are_all(amounts, 3)
            }
    }
}

/// A number under each decimal mark.
type Amount = [Option<f64>; 2];

fn amount(cell: &Cell) -> Amount {
    let text = cell.text.trim();
    match text.parse::<i64>() {
        Ok(integer) => [Some(integer as f64); 2],
        Err(_) => {
            let without_unit = number::split_unit(text).map(|(_, amount)| amount);
            number::readings(without_unit.as_deref().unwrap_or(text)).map(|reading| reading?.parse().ok())
        }
    }
}

/// For each column: its sum under each decimal mark, and how many of its numbers are not zero.
#[derive(Clone, Default)]
struct Sums(Vec<([f64; 2], u64)>);

impl Sums {
    fn add(&mut self, amounts: &[Amount]) {
        self.0.resize(self.0.len().max(amounts.len()), ([0.0; 2], 0));
        for ((sums, count), amount) in self.0.iter_mut().zip(amounts).filter(|(_, amount)| is_nonzero(amount)) {
            // The sum for a decimal separator becomes NaN if a number of the column is invalid with that separator.
            sums.iter_mut().zip(amount).for_each(|(sum, number)| *sum += number.unwrap_or(f64::NAN));
            *count += 1;
        }
    }

    /// For each number of the row other than zero: how many numbers of its column it is the sum of, or else 0.
    fn terms(&self, amounts: &[Amount]) -> impl Iterator<Item = u64> {
        let is_sum = |(sum, amount): (&f64, &Option<f64>)| amount.is_some_and(|it| (it - sum).abs() <= TOLERANCE);
        let numbers = self.0.iter().zip(amounts).filter(|(_, amount)| is_nonzero(amount));
        numbers.map(move |((sums, count), amount)| if sums.iter().zip(amount).any(is_sum) { *count } else { 0 })
    }

    /// True if the row has numbers, and each is the sum of at least `terms` numbers.
    fn are_all(&self, amounts: &[Amount], terms: u64) -> bool {
        self.terms(amounts).min().is_some_and(|fewest| fewest >= terms)
    }

    /// True if one number of the row is the sum of several. The others may be years or averages.
    fn has_one(&self, amounts: &[Amount]) -> bool {
        self.terms(amounts).any(|terms| terms > 1)
    }

    /// True if the row has numbers, and each is the mean of several, rounded to a tenth or finer.
    fn are_means(&self, amounts: &[Amount]) -> bool {
        let numbers = self.0.iter().zip(amounts).filter(|(_, amount)| is_nonzero(amount));
        let is_mean = |((sums, count), amount): (&([f64; 2], u64), &Amount)| {
            let fits = |(sum, it): (&f64, &Option<f64>)| it.is_some_and(|it| (it - sum / *count as f64).abs() <= 0.05);
            *count > 1 && sums.iter().zip(amount).any(fits)
        };
        numbers.map(is_mean).min().unwrap_or(false)
    }
}

fn is_large(amounts: &[Amount]) -> bool {
    amounts.iter().flatten().flatten().any(|amount| amount.abs() >= UNNAMED_SUM_MIN)
}

fn is_nonzero(amount: &Amount) -> bool {
    amount.iter().flatten().any(|number| *number != 0.0)
}

/// True if the record is mostly empty, or has none of the numbers that the totals would add up.
fn may_be_footer(record: &Record, totals: &Record) -> bool {
    let is_number = |cell: &Cell| amount(cell) != [None; 2];
    let filled = record.cells.iter().filter(|cell| !cell.is_blank()).count();
    let mut pairs = totals.cells.iter().zip(&record.cells);
    filled * 2 <= totals.cells.len()
        || totals.cells.iter().any(is_number) && !pairs.any(|(sum, cell)| is_number(sum) && is_number(cell))
}
