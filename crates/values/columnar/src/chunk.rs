//! The unit in which rows pass between vectorised operators.

use std::ops::Range;
use std::sync::Arc;

use smallvec::SmallVec;
use types::stored::Malformed;
use types::{Datum, Row};

use crate::block::Block;
use crate::codec::{Unencodable, put_number, take_list, take_number};
use crate::selection::{RowIndex, Selection, gather};
use crate::vector::Vector;

/// An operator copies or computes about this much at once. A chunk that would exceed it is divided.
pub(crate) const EXPANDED_BYTES_MAX: usize = 8 << 20;

/// Rows as one vector for each column. It is cheap to clone.
#[derive(Clone, Default)]
pub struct Chunk {
    pub len: usize,
    pub columns: Vec<Vector>,
}

impl From<Block> for Chunk {
    fn from(Block { len, columns }: Block) -> Chunk {
        Chunk { len, columns: columns.into_iter().map(|column| Vector::Stored { column, rows: None }).collect() }
    }
}

impl Chunk {
    /// Of `len` rows whose values follow each other.
    pub fn of_values(mut values: Vec<Datum>, len: usize) -> Chunk {
        let width = values.len() / len;
        let mut column = |at: usize| Vec::from_iter(values[at..].iter_mut().step_by(width).map(std::mem::take)).into();
        Chunk { len, columns: (0..width).map(&mut column).collect() }
    }

    /// The values of all rows, one row after the other.
    pub fn to_values(&self) -> Result<Vec<Datum>, Malformed> {
        let (width, mut values) = (self.columns.len(), Vec::new());
        values.resize_with(self.len * width, Datum::default);
        for (at, column) in self.columns.iter().enumerate() {
            for (index, value) in values.iter_mut().skip(at).step_by(width).enumerate() {
                *value = column.get(index)?;
            }
        }
        Ok(values)
    }

    pub(crate) fn row(&self, index: usize) -> Result<Row, Malformed> {
        self.columns.iter().map(|column| column.get(index)).collect()
    }

    /// The rows at these positions. No value is copied.
    #[must_use]
    pub fn select(&self, rows: &Selection) -> Chunk {
        if rows.len() == self.len && (0..).zip(rows.iter()).fold(true, |all, (at, row)| all & (at == *row)) {
            return self.clone();
        }
        let mut composed: SmallVec<[(&Selection, Selection); 8]> = SmallVec::new();
        let mut columns = Vec::with_capacity(self.columns.len());
        for vector in &self.columns {
            let Vector::Stored { column, rows: own } = vector else {
                columns.push(vector.clone());
                continue;
            };
            let rows = match own {
                None => rows.clone(),
                Some(own) => match composed.iter().find(|(known, _)| Arc::ptr_eq(known, own)) {
                    Some((_, rows)) => rows.clone(),
                    None => {
                        let rows = Arc::new(gather(own, rows));
                        composed.push((own, rows.clone()));
                        rows
                    }
                },
            };
            columns.push(Vector::Stored { column: column.clone(), rows: Some(rows) });
        }
        Chunk { len: rows.len(), columns }
    }

    #[must_use]
    pub fn slice(&self, rows: Range<usize>) -> Chunk {
        match rows.len() == self.len {
            true => self.clone(),
            false => self.select(&Arc::new((rows.start as RowIndex..rows.end as RowIndex).collect())),
        }
    }

    /// Some of the columns.
    #[must_use]
    pub fn project(&self, columns: Range<usize>) -> Chunk {
        Chunk { len: self.len, columns: self.columns[columns].to_vec() }
    }

    /// Replaces the columns that are not wanted by NULL.
    pub fn keep_only(&mut self, is_wanted: &[bool]) {
        let unwanted = self.columns.iter_mut().zip(is_wanted).filter(|(_, is_wanted)| !**is_wanted);
        unwanted.for_each(|(column, _)| *column = Vector::NULL);
    }

    /// The same rows in a chunk that is fit to be held, because it keeps no other rows alive.
    #[must_use]
    pub fn compact(&self) -> Chunk {
        Chunk { len: self.len, columns: self.columns.iter().map(Vector::compact).collect() }
    }

    /// One chunk of [compact](Chunk::compact) parts of this width.
    pub fn concat(width: usize, parts: &[Chunk]) -> Result<Chunk, Malformed> {
        let columns = (0..width).map(|column| Chunk::concat_column(parts, column)).collect::<Result<_, _>>()?;
        Ok(Chunk { len: parts.iter().map(|part| part.len).sum(), columns })
    }

    /// One column of [`Chunk::concat`].
    pub fn concat_column(parts: &[Chunk], column: usize) -> Result<Vector, Malformed> {
        let parts = parts.iter().filter(|part| part.len > 0);
        Vector::concat(&Vec::from_iter(parts.map(|part| (&part.columns[column], part.len))))
    }

    /// Appends the binary form of a [compact](Chunk::compact) chunk.
    pub(crate) fn put_all(&self, out: &mut Vec<u8>) -> Result<(), Unencodable> {
        put_number(out, self.len);
        put_number(out, self.columns.len());
        self.columns.iter().try_for_each(|column| column.put_all(out))
    }

    pub(crate) fn take_all(input: &mut &[u8]) -> Result<Chunk, Malformed> {
        let len = take_number(input)?;
        Ok(Chunk { len, columns: take_list(input, |input| Vector::take_all(input, len))? })
    }

    /// The memory that it keeps alive.
    pub fn bytes(&self) -> usize {
        size_of_val(&self.columns[..]) + self.columns.iter().map(Vector::bytes).sum::<usize>()
    }

    /// The heap memory that its rows would take as separate values.
    pub(crate) fn expanded_bytes(&self) -> usize {
        self.columns.iter().map(|column| column.expanded_bytes(self.len, 0)).sum()
    }

    /// Whether it must be divided before its values are copied. A join can repeat one large value in every row.
    pub(crate) fn is_oversized(&self) -> bool {
        let share = EXPANDED_BYTES_MAX / self.columns.len().max(1);
        let bytes = self.columns.iter().map(|column| column.expanded_bytes(self.len, share));
        self.len > 1 && bytes.sum::<usize>() + self.len * self.columns.len() * size_of::<Datum>() > EXPANDED_BYTES_MAX
    }
}
