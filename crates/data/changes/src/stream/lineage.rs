//! Follows the rows of one transaction through its change notes.
//!
//! MVCC pairs the old and the new value of a key. The notes tell which of them belong to one row: a row's *origin* is the key
//! that it had first. Each value is filed under its origin, and the values with one origin are paired again. Any pairing gives
//! the same final rows, so missing notes cost only precision.
//!
//! A row that is inserted into a published table and deleted again is sent with its last values, in the order of the
//! inserting statements. It is not sent if it shares a unique value with an updated row, or if the transaction also
//! creates, truncates or rewrites its table.

use bytes::Bytes;
use catalog::Map;
use executor::change_notes::{DeletedRow, InterimRow, KeyChange};
use sqlstate::SqlResult;

use super::sorter::{Entry, Kind, Record, Sorted, Sorter};

/// The memory for keys, beyond which further rows are taken to have kept theirs.
const KEY_BYTES_MAX: usize = 64 << 20;

pub(super) struct Lineage {
    /// The origin of the row at each key that a row has left or moved to. It is empty for a row that is known to be new.
    origins: Map<Vec<u8>, Bytes>,
    key_bytes: usize,
    values: Sorter,
}

impl Lineage {
    pub fn new(values: Sorter) -> Lineage {
        Lineage { origins: Map::default(), key_bytes: 0, values }
    }

    /// True if no note has been added.
    pub fn is_empty(&self) -> bool {
        self.origins.is_empty() && self.values.count() == 0
    }

    pub fn note_key_changes(&mut self, rows: Vec<KeyChange>) {
        let origins: Vec<Bytes> = rows.iter().map(|row| self.vacate(&row.old_key)).collect();
        rows.into_iter().zip(origins).for_each(|(row, origin)| self.set(row.new_key, origin));
    }

    /// `order` is the sort key that the row gets if it turns out to be transient.
    pub fn note_deletion(&mut self, row: DeletedRow, order: Bytes) -> SqlResult<()> {
        let (group, new) = (self.vacate(&row.key), Some(Entry { key: row.key.into(), value: row.value.into() }));
        self.values.push(Record { group, rank: 1, key: order, new, ..Record::of(Kind::Transient) })
    }

    /// Of several versions of a row, the one with the highest `order` counts.
    pub fn note_interim(&mut self, row: InterimRow, order: Bytes) -> SqlResult<()> {
        let entry = Entry { key: row.key.into(), value: row.value.into() };
        self.values.push(Record {
            group: entry.key.clone(),
            rank: 2,
            key: order,
            new: Some(entry),
            ..Record::of(Kind::Interim)
        })
    }

    /// Adds the net effect on a key, after all notes.
    pub fn add(&mut self, Record { old, new, .. }: Record) -> SqlResult<()> {
        if let Some(old) = old {
            self.values.push(Record { group: old.key.clone(), ..Record::row(Some(old), None) })?;
        }
        let Some(new) = new else { return Ok(()) };
        self.values.push(Record { group: self.origin(&new.key), rank: 1, ..Record::row(None, Some(new)) })
    }

    pub fn finish(self) -> SqlResult<Rows> {
        self.values.finish().map(Rows)
    }

    fn origin(&self, key: &[u8]) -> Bytes {
        self.origins.get(key).cloned().unwrap_or_else(|| Bytes::copy_from_slice(key))
    }

    /// Returns the origin of the row that leaves the key.
    fn vacate(&mut self, key: &[u8]) -> Bytes {
        let origin = self.origin(key);
        self.set(key.to_vec(), Bytes::new());
        origin
    }

    fn set(&mut self, key: Vec<u8>, origin: Bytes) {
        if let Some(known) = self.origins.get_mut(&key) {
            *known = origin;
        } else if self.key_bytes < KEY_BYTES_MAX {
            self.key_bytes += size_of::<(Vec<u8>, Bytes)>() + key.len() + origin.len();
            self.origins.insert(key, origin);
        }
    }
}

/// The change of each row.
pub(super) struct Rows(Sorted);

impl Rows {
    pub fn pop(&mut self) -> SqlResult<Option<Record>> {
        while self.0.pop_if(|next| next.kind() == Kind::Interim)?.is_some() {}
        let Some(mut change) = self.0.pop()? else { return Ok(None) };
        if change.old.is_some() {
            // A deleted row that existed before the transaction is not transient.
            let last = self.0.pop_if(|next| next.group == change.group)?;
            change.new = last.filter(|last| last.kind() == Kind::Row).and_then(|last| last.new);
        }
        let keeps_key = change.old.as_ref().zip(change.new.as_ref()).is_some_and(|(old, new)| old.key == new.key);
        while keeps_key
            && let Some(interim) = self.0.pop_if(|next| next.kind() == Kind::Interim && next.group == change.group)?
        {
            change.interim = interim.new.map(Box::new);
        }
        Ok(Some(change))
    }
}
