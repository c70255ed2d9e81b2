//! Joins the two halves of a row that has changed its tenant (docs/internals/decisions/0153-tenants.md).
//!
//! Such a row keeps its primary key, but is stored under another key. So the history has a delete and an insert.

use bytes::Bytes;
use sqlstate::SqlResult;

use super::sorter::{Record, Sorted, Sorter};
use super::source::TableSource;

/// The records that may be halves, by their primary key.
pub(super) struct Halves(Sorter);

impl Halves {
    pub fn new(sorter: Sorter) -> Halves {
        Halves(sorter)
    }

    /// Returns the change of a row if it cannot be a half.
    pub fn take(&mut self, source: &TableSource, record: Record) -> SqlResult<Option<Record>> {
        let is_candidate = source.table.has_home_storage();
        let (entry, key) = match (&record.old, &record.new, source.table.row_key()) {
            (Some(entry), None, Some(key)) | (None, Some(entry), Some(key)) if is_candidate => (entry, key),
            _ => return Ok(Some(record)),
        };
        let index = source.format()?.index(key.id).expect("a format has all indexes of its table");
        let group = Bytes::copy_from_slice(&index.key_of(&source.decode(&entry.key, &entry.value)?)?);
        self.0.push(Record { at: 0, group, rank: u64::from(record.new.is_some()), ..record }).map(|()| None)
    }

    pub fn finish(self) -> SqlResult<Joined> {
        self.0.finish().map(Joined)
    }
}

pub(super) struct Joined(Sorted);

impl Joined {
    pub fn pop(&mut self) -> SqlResult<Option<Record>> {
        let Some(record) = self.0.pop()? else { return Ok(None) };
        let is_other_half =
            |next: &Record| next.group == record.group && next.rank > record.rank && next.row_key() != record.row_key();
        Ok(Some(match self.0.pop_if(is_other_half)? {
            Some(insert) => Record { old: record.old, key: record.key, ..insert },
            None => record,
        }))
    }
}
