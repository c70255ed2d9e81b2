//! The keys and values that a batch of rows writes, encoded into one buffer.

use std::ops::Range;

use keyspace::PackedWrite;
use smallvec::SmallVec;
use sqlstate::SqlResult;
use types::Datum;

use super::index::Entry;
use crate::Batch;
use crate::large_values::{OldRow, ValueWriter};
use crate::row_format::IndexFormat;

/// Where a key or a value is in the buffer.
pub(super) type Extent = Range<usize>;

/// An [`Entry`] in the buffer.
pub(super) struct EncodedEntry {
    pub key: Extent,
    pub value: Extent,
    pub is_unique: bool,
}

/// The entries of one row in one index, sorted by key.
pub(super) type EncodedEntries = SmallVec<[EncodedEntry; 1]>;

/// The space that is reserved for each row at first.
const ROW_BYTES: usize = 192;

/// The largest buffer that a compiled statement keeps between its runs.
const KEPT_BYTES_MAX: usize = 2048;

/// Frees a buffer that is too large to keep for the next run of a compiled statement, and otherwise empties it.
#[inline]
pub(super) fn trim<T>(buffer: &mut Vec<T>) {
    if buffer.capacity() * size_of::<T>() > KEPT_BYTES_MAX { *buffer = Vec::new() } else { buffer.clear() }
}

#[derive(Default)]
pub(super) struct Encoded(Vec<u8>);

impl Encoded {
    pub fn for_rows(rows: usize) -> Encoded {
        Encoded(Vec::with_capacity(rows * ROW_BYTES))
    }

    /// Empties the buffer for another batch.
    #[inline]
    pub fn restart(&mut self, rows: usize) {
        self.0.clear();
        self.0.reserve(rows * ROW_BYTES);
    }

    pub fn size(&self) -> usize {
        self.0.len()
    }

    /// See [`trim`].
    pub fn trim(&mut self) {
        trim(&mut self.0);
    }

    #[inline]
    pub fn get(&self, extent: &Extent) -> &[u8] {
        &self.0[extent.clone()]
    }

    /// The key of an entry, and the write that adds it.
    #[inline]
    pub fn insertion(&self, entry: &EncodedEntry) -> (&[u8], PackedWrite<'_>) {
        (self.get(&entry.key), PackedWrite { value: Some(self.get(&entry.value)), ..PackedWrite::default() })
    }

    pub fn add(&mut self, bytes: &[u8]) -> Extent {
        self.0.extend_from_slice(bytes);
        self.0.len() - bytes.len()..self.0.len()
    }

    #[inline]
    pub fn add_key(&mut self, format: &IndexFormat, index_row: &[Datum]) -> SqlResult<Extent> {
        let start = self.0.len();
        format.put_key(&mut self.0, index_row)?;
        Ok(start..self.0.len())
    }

    /// Adds the key that a row has for one term of an inverted index.
    #[inline]
    pub fn add_term_key(&mut self, format: &IndexFormat, term: &[u8], row: &[Datum]) -> SqlResult<Extent> {
        let start = self.0.len();
        format.put_term_key(&mut self.0, term, row)?;
        Ok(start..self.0.len())
    }

    #[inline]
    pub fn add_value(&mut self, format: &IndexFormat, index_row: &[Datum]) -> Extent {
        let start = self.0.len();
        format.put_value(&mut self.0, index_row);
        start..self.0.len()
    }

    /// Adds the value of a row in the primary index. See [`ValueWriter::put_row`].
    #[inline]
    pub fn add_table_row(
        &mut self,
        values: &ValueWriter<'_>,
        primary: &IndexFormat,
        old: Option<OldRow<'_>>,
        new: &[Datum],
    ) -> SqlResult<Extent> {
        let start = self.0.len();
        values.put_row(&mut self.0, primary, old, new)?;
        Ok(start..self.0.len())
    }

    /// Adds the entry of an index row.
    #[inline]
    pub fn add_row(&mut self, format: &IndexFormat, index_row: &[Datum]) -> SqlResult<EncodedEntry> {
        let key = self.add_key(format, index_row)?;
        Ok(EncodedEntry { key, value: self.add_value(format, index_row), is_unique: format.identifies(index_row) })
    }

    /// Adds the entries of index rows, and appends them to `entries`.
    pub fn add_rows(&mut self, format: &IndexFormat, rows: &Batch, entries: &mut Vec<EncodedEntry>) -> SqlResult<()> {
        entries.reserve(rows.len());
        for row in rows.iter() {
            entries.push(self.add_row(format, row)?);
        }
        Ok(())
    }

    pub fn add_entry(&mut self, entry: &Entry) -> EncodedEntry {
        EncodedEntry { key: self.add(&entry.key), value: self.add(&entry.value), is_unique: entry.is_unique }
    }
}
