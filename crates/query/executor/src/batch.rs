//! The unit in which rows pass between operators.

use std::ops::Range;
use std::sync::Arc;

use types::{Datum, Row};

/// The number of rows at which an operator stops filling a batch.
pub const BATCH_ROWS: usize = 1024;

/// The size at which an operator stops filling a batch with rows from a temporary file, which no budget covers.
pub const BATCH_BYTES: usize = 1 << 20;

/// The size at which an operator stops filling a batch with values that it computes or is about to encode.
pub const COMPUTED_BYTES: usize = 8 << 20;

/// A sequence of rows of equal width. All values are in one vector, row after row, so a row needs no allocation.
#[derive(Clone, Debug, Default)]
pub struct Batch {
    values: Vec<Datum>,
    /// Set by the first row.
    width: usize,
    len: usize,
}

impl Batch {
    pub fn with_capacity(rows: usize, width: usize) -> Batch {
        Batch { values: Vec::with_capacity(rows * width), width, len: 0 }
    }

    /// `len` rows, at least one, from their values in order.
    pub fn from_values(values: Vec<Datum>, len: usize) -> Batch {
        assert!(values.len().is_multiple_of(len), "rows differ in width");
        Batch { width: values.len() / len, values, len }
    }

    /// The inverse of [`Batch::from_values`].
    pub fn into_values(self) -> Vec<Datum> {
        self.values
    }

    pub fn len(&self) -> usize {
        self.len
    }

    pub fn width(&self) -> usize {
        self.width
    }

    pub fn is_empty(&self) -> bool {
        self.len == 0
    }

    pub fn is_full(&self) -> bool {
        self.len >= BATCH_ROWS
    }

    /// An estimate of the size in memory.
    pub fn bytes(&self) -> usize {
        self.bytes_from(0)
    }

    /// What the rows from `first` on add to the size. An array or document that consecutive rows share counts once.
    pub fn bytes_from(&self, first: usize) -> usize {
        let own_bytes = |at: usize| match at.checked_sub(self.width) {
            Some(above) if is_shared(&self.values[at], &self.values[above]) => size_of::<Datum>(),
            _ => datum_bytes(&self.values[at]),
        };
        (first * self.width..self.values.len()).map(own_bytes).sum()
    }

    #[inline]
    pub fn row(&self, index: usize) -> &[Datum] {
        &self.values[index * self.width..][..self.width]
    }

    pub fn iter(&self) -> impl ExactSizeIterator<Item = &[Datum]> + Send {
        (0..self.len).map(|index| self.row(index))
    }

    /// Moves each column to the position of `sources` that names it, which only one may. The other columns are NULL.
    pub fn rearrange(mut self, sources: &[Option<usize>]) -> Batch {
        let (width, mut values) = (sources.len(), Vec::new());
        values.resize_with(self.len * width, Datum::default);
        for (to, from) in sources.iter().enumerate().filter_map(|(to, from)| Some((to, (*from)?))) {
            for row in 0..self.len {
                std::mem::swap(&mut values[row * width + to], &mut self.values[row * self.width + from]);
            }
        }
        Batch { values, width, len: self.len }
    }

    /// Moves the values of a row out, and leaves NULLs.
    pub fn take_row(&mut self, index: usize) -> impl Iterator<Item = Datum> {
        self.values[index * self.width..][..self.width].iter_mut().map(std::mem::take)
    }

    #[inline]
    pub fn push(&mut self, row: impl IntoIterator<Item = Datum>) {
        self.values.extend(row);
        self.end_row();
    }

    /// Appends a copy of the concatenation of `parts`.
    #[inline]
    pub fn push_parts(&mut self, parts: &[&[Datum]]) {
        parts.iter().for_each(|part| self.values.extend_from_slice(part));
        self.end_row();
    }

    /// Appends a row, unless one of its values is an error.
    #[inline]
    pub fn try_push<E>(&mut self, row: impl IntoIterator<Item = Result<Datum, E>>) -> Result<(), E> {
        for value in row {
            match value {
                Ok(value) => self.values.push(value),
                Err(error) => {
                    self.values.truncate(self.len * self.width);
                    return Err(error);
                }
            }
        }
        self.end_row();
        Ok(())
    }

    #[inline]
    fn end_row(&mut self) {
        if self.len == 0 {
            self.width = self.values.len();
        }
        self.len += 1;
        assert!(self.values.len() == self.len * self.width, "rows differ in width");
    }

    pub fn append(&mut self, mut other: Batch) {
        if self.is_empty() {
            *self = other;
        } else if !other.is_empty() {
            assert!(self.width == other.width, "rows differ in width");
            self.values.append(&mut other.values);
            self.len += other.len;
        }
    }

    /// Each row followed by the row of `other` at the same position.
    pub fn zip(mut self, mut other: Batch) -> Batch {
        if other.width == 0 {
            return self;
        }
        let (width, mut values) = (self.width + other.width, Vec::new());
        values.resize_with(self.len * width, Datum::default);
        for (index, row) in values.chunks_exact_mut(width).enumerate() {
            let (left, right) = row.split_at_mut(self.width);
            left.swap_with_slice(&mut self.values[index * self.width..][..self.width]);
            right.swap_with_slice(&mut other.values[index * other.width..][..other.width]);
        }
        Batch { values, width, len: self.len }
    }

    /// A copy of some columns.
    pub fn columns(&self, columns: Range<usize>) -> Batch {
        let mut part = Batch::with_capacity(self.len, columns.len());
        self.iter().for_each(|row| part.push_parts(&[&row[columns.clone()]]));
        part
    }

    /// The row of a batch that has exactly one, without a copy. Any other batch is given back.
    pub fn into_only_row(self) -> Result<Row, Batch> {
        if self.len == 1 { Ok(self.values) } else { Err(self) }
    }

    /// Keeps the first `count` rows.
    pub fn truncate(&mut self, count: usize) {
        self.len = self.len.min(count);
        self.values.truncate(self.len * self.width);
    }

    /// Removes and returns the rows from `index` on.
    pub fn split_off(&mut self, index: usize) -> Batch {
        let len = std::mem::replace(&mut self.len, index) - index;
        Batch { values: self.values.split_off(index * self.width), width: self.width, len }
    }

    /// The number of leading rows for which `is_before` holds. It must hold for no row after those.
    pub fn partition_point(&self, is_before: impl Fn(&[Datum]) -> bool) -> usize {
        let (mut low, mut high) = (0, self.len);
        while low < high {
            let middle = low.midpoint(high);
            if is_before(self.row(middle)) { low = middle + 1 } else { high = middle }
        }
        low
    }

    /// Removes the first `count` rows.
    pub fn skip(&mut self, count: usize) {
        self.values.drain(..count * self.width);
        self.len -= count;
    }

    /// Keeps the rows whose flag is true. Rows beyond the flags are removed.
    pub fn retain(&mut self, flags: &[bool]) {
        let (width, mut kept) = (self.width, 0);
        for index in (0..flags.len()).filter(|index| flags[*index]) {
            if kept < index {
                let (front, back) = self.values.split_at_mut(index * width);
                front[kept * width..][..width].swap_with_slice(&mut back[..width]);
            }
            kept += 1;
        }
        self.truncate(kept);
    }

    /// The rows for which `keep` returns true.
    pub fn try_filter<E>(mut self, keep: impl FnMut(&[Datum]) -> Result<bool, E>) -> Result<Batch, E> {
        let flags = self.iter().map(keep).collect::<Result<Vec<bool>, E>>()?;
        self.retain(&flags);
        Ok(self)
    }

    /// `None` if there are no rows. Operators never return an empty batch.
    pub fn non_empty(self) -> Option<Batch> {
        (!self.is_empty()).then_some(self)
    }

    pub fn into_rows(self) -> Vec<Row> {
        let is_one_row = self.len == 1 && self.values.capacity() <= 2 * self.width.max(2);
        if is_one_row { vec![self.values] } else { self.into_iter().collect() }
    }
}

impl From<Vec<Row>> for Batch {
    fn from(rows: Vec<Row>) -> Batch {
        rows.into_iter().collect()
    }
}

impl FromIterator<Row> for Batch {
    fn from_iter<I: IntoIterator<Item = Row>>(rows: I) -> Batch {
        let mut batch = Batch::default();
        batch.extend(rows);
        batch
    }
}

impl Extend<Row> for Batch {
    fn extend<I: IntoIterator<Item = Row>>(&mut self, rows: I) {
        rows.into_iter().for_each(|row| self.push(row));
    }
}

impl IntoIterator for Batch {
    type Item = Row;
    type IntoIter = Rows;

    fn into_iter(self) -> Rows {
        Rows { values: self.values.into_iter(), width: self.width, len: self.len }
    }
}

/// The rows of a [`Batch`] that have not been consumed yet.
#[derive(Default)]
pub struct Rows {
    values: std::vec::IntoIter<Datum>,
    width: usize,
    len: usize,
}

impl Rows {
    /// How many of the next rows it takes to reach `bytes`, or all of them.
    pub fn count_reaching(&self, bytes: usize) -> usize {
        let mut sum = 0;
        let reaches = |value: &Datum| {
            sum += size_of::<Datum>() + value.heap_bytes();
            sum >= bytes
        };
        self.values.as_slice().iter().position(reaches).map_or(self.len, |index| index / self.width + 1)
    }

    /// Removes up to `rows_max` rows; `None` if none is left.
    pub fn next_batch(&mut self, rows_max: usize) -> Option<Batch> {
        let len = self.len.min(rows_max);
        self.len -= len;
        Batch { values: self.values.by_ref().take(len * self.width).collect(), width: self.width, len }.non_empty()
    }
}

impl Iterator for Rows {
    type Item = Row;

    fn next(&mut self) -> Option<Row> {
        self.len = self.len.checked_sub(1)?;
        Some(self.values.by_ref().take(self.width).collect())
    }

    fn size_hint(&self) -> (usize, Option<usize>) {
        (self.len, Some(self.len))
    }
}

impl ExactSizeIterator for Rows {}

/// Copies a batch out of materialised rows, starting at `position`, and advances `position` past it.
pub fn copy_batch(rows: &[Row], position: &mut usize) -> Option<Batch> {
    let mut batch = Batch::default();
    rows[*position..].iter().take(BATCH_ROWS).for_each(|row| batch.push_parts(&[row]));
    *position += batch.len();
    batch.non_empty()
}

/// Whether both values are the same array or document in memory. Measuring one takes time in proportion to its size.
pub fn is_shared(a: &Datum, b: &Datum) -> bool {
    match (a, b) {
        (Datum::Array(a), Datum::Array(b)) => Arc::ptr_eq(a, b),
        (Datum::Jsonb(a), Datum::Jsonb(b)) => Arc::ptr_eq(a, b),
        _ => false,
    }
}

/// An estimate of a row's size in memory.
pub fn row_bytes(row: &Row) -> usize {
    size_of::<Row>() + row.iter().map(datum_bytes).sum::<usize>()
}

pub fn datum_bytes(datum: &Datum) -> usize {
    size_of::<Datum>() + datum.heap_bytes()
}
