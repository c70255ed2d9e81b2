//! The unit in which rows pass between operators.

use expr::{Datum, Row};

/// The number of rows at which an operator stops filling a batch.
pub const BATCH_ROWS: usize = 1024;

/// A sequence of rows of equal width. Its layout is private, so that it can become columnar.
#[derive(Clone, Debug, Default)]
pub struct Batch {
    rows: Vec<Row>,
}

impl Batch {
    pub fn with_capacity(rows: usize) -> Batch {
        Batch { rows: Vec::with_capacity(rows) }
    }

    pub fn len(&self) -> usize {
        self.rows.len()
    }

    pub fn is_empty(&self) -> bool {
        self.rows.is_empty()
    }

    pub fn is_full(&self) -> bool {
        self.rows.len() >= BATCH_ROWS
    }

    pub fn row(&self, index: usize) -> &[Datum] {
        &self.rows[index]
    }

    pub fn iter(&self) -> impl ExactSizeIterator<Item = &[Datum]> {
        self.rows.iter().map(Vec::as_slice)
    }

    pub fn push(&mut self, row: Row) {
        debug_assert!(self.rows.first().is_none_or(|first| first.len() == row.len()), "rows differ in width");
        self.rows.push(row);
    }

    /// Keeps the first `count` rows.
    pub fn truncate(&mut self, count: usize) {
        self.rows.truncate(count);
    }

    /// Removes the first `count` rows.
    pub fn skip(&mut self, count: usize) {
        self.rows.drain(..count);
    }

    /// The rows for which `keep` returns true.
    pub fn try_filter<E>(self, mut keep: impl FnMut(&[Datum]) -> Result<bool, E>) -> Result<Batch, E> {
        self.rows.into_iter().filter_map(|row| keep(&row).map(|kept| kept.then_some(row)).transpose()).collect()
    }

    /// `None` if there are no rows. Operators never return an empty batch.
    pub fn non_empty(self) -> Option<Batch> {
        (!self.is_empty()).then_some(self)
    }

    pub fn into_rows(self) -> Vec<Row> {
        self.rows
    }
}

impl From<Vec<Row>> for Batch {
    fn from(rows: Vec<Row>) -> Batch {
        Batch { rows }
    }
}

impl FromIterator<Row> for Batch {
    fn from_iter<I: IntoIterator<Item = Row>>(rows: I) -> Batch {
        Batch { rows: rows.into_iter().collect() }
    }
}

impl Extend<Row> for Batch {
    fn extend<I: IntoIterator<Item = Row>>(&mut self, rows: I) {
        self.rows.extend(rows);
    }
}

impl IntoIterator for Batch {
    type Item = Row;
    type IntoIter = Rows;

    fn into_iter(self) -> Rows {
        Rows(self.rows.into_iter())
    }
}

/// The rows of a [`Batch`] that have not been consumed yet.
#[derive(Default)]
pub struct Rows(std::vec::IntoIter<Row>);

impl Rows {
    /// Removes up to `rows_max` rows; `None` if none is left.
    pub fn next_batch(&mut self, rows_max: usize) -> Option<Batch> {
        self.0.by_ref().take(rows_max).collect::<Batch>().non_empty()
    }
}

impl Iterator for Rows {
    type Item = Row;

    fn next(&mut self) -> Option<Row> {
        self.0.next()
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        self.0.size_hint()
    }
}

impl ExactSizeIterator for Rows {}

/// Copies a batch out of materialised rows, starting at `position`, and advances `position` past it.
pub fn copy_batch(rows: &[Row], position: &mut usize) -> Option<Batch> {
    let batch: Batch = rows[*position..].iter().take(BATCH_ROWS).cloned().collect();
    *position += batch.len();
    batch.non_empty()
}
