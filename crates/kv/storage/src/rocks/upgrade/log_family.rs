//! Reads the raft logs of a store of format 1, in a column family of RocksDB.
//!
//! ```text
//!   range ++ 01              hard state
//!   range ++ 02              index and term of the entry before the first
//!   range ++ 10 ++ index     entry: version, term, kind, data
//! ```
//!
//! Each value begins with a CRC-32 of its key and its content. Integers are big-endian.

use std::ops::Range;

use bytes::{Buf, Bytes};
use rocksdb::{ColumnFamily, DB, DBRawIterator, ErrorKind, ReadOptions};

use super::LOG_FAMILY;
use crate::log_store::{ReadBudget, missing_entry};
use crate::rocks::poison::disk_error;
use crate::{Error, LogEntry, LogState, LogStore, Result};

const HARD_STATE: u8 = 0x01;
const BEGIN: u8 = 0x02;
const ENTRY: u8 = 0x10;
const ENTRY_VERSION: u8 = 1;

pub struct LogFamily<'d>(pub &'d DB);

impl LogFamily<'_> {
    /// The ranges that have a log.
    pub fn ranges(&self) -> Result<Vec<u64>> {
        let (mut ranges, mut iter) = (Vec::new(), self.0.raw_iterator_cf(self.family()));
        iter.seek_to_first();
        while let Some(range) = iter.key().and_then(|key| key.first_chunk().copied()).map(u64::from_be_bytes) {
            ranges.push(range);
            iter.seek(state_key(range, 0xff));
        }
        iter.status().map_err(read_failed).map(|()| ranges)
    }

    fn family(&self) -> &ColumnFamily {
        self.0.cf_handle(LOG_FAMILY).expect("a store of format 1 has this family")
    }

    fn iter(&self, range: u64, indexes: Range<u64>) -> DBRawIterator<'_> {
        let mut options = ReadOptions::default();
        options.set_iterate_range(entry_key(range, indexes.start)..entry_key(range, indexes.end));
        self.0.raw_iterator_cf_opt(self.family(), options)
    }

    fn last_index(&self, range: u64) -> Result<u64> {
        let mut iter = self.iter(range, 0..u64::MAX);
        iter.seek_to_last();
        iter.status().map_err(read_failed)?;
        Ok(iter.key().and_then(|key| key.last_chunk().copied()).map_or(0, u64::from_be_bytes))
    }

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let value = self.0.get_pinned_cf(self.family(), key).map_err(read_failed)?;
        value.map(|value| checked(key, &value).map(Bytes::copy_from_slice)).transpose()
    }
}

impl LogStore for LogFamily<'_> {
    fn state(&self, range: u64) -> Result<LogState> {
        let key = state_key(range, BEGIN);
        let begin = match self.get(&key)? {
            Some(mut body) if body.len() == 16 => (body.get_u64(), body.get_u64()),
            Some(_) => return Err(damaged(&key)),
            None => (0, 0),
        };
        let last = self.last_index(range)?.max(begin.0);
        Ok(LogState { hard_state: self.get(&state_key(range, HARD_STATE))?, begin, last })
    }

    fn entries(&self, range: u64, indexes: Range<u64>, bytes_max: u64) -> Result<Vec<LogEntry>> {
        let (mut entries, mut budget) = (Vec::new(), ReadBudget::new(bytes_max));
        let mut iter = self.iter(range, indexes.clone());
        iter.seek_to_first();
        for index in indexes {
            iter.status().map_err(read_failed)?;
            let found = iter.item().filter(|(key, _)| *key == entry_key(range, index));
            let (key, value) = found.ok_or_else(|| missing_entry(range, index))?;
            let entry = decode_entry(index, checked(key, value)?).ok_or_else(|| damaged(key))?;
            if !budget.admits(entry.data.len()) {
                break;
            }
            entries.push(entry);
            iter.next();
        }
        Ok(entries)
    }
}

fn state_key(range: u64, kind: u8) -> Vec<u8> {
    [&range.to_be_bytes()[..], &[kind]].concat()
}

fn entry_key(range: u64, index: u64) -> Vec<u8> {
    [&range.to_be_bytes()[..], &[ENTRY], &index.to_be_bytes()].concat()
}

fn checksum(key: &[u8], body: &[u8]) -> [u8; 4] {
    let mut hasher = crc32fast::Hasher::new();
    hasher.update(key);
    hasher.update(body);
    hasher.finalize().to_be_bytes()
}

/// The value without its checksum.
fn checked<'v>(key: &[u8], value: &'v [u8]) -> Result<&'v [u8]> {
    match value.split_first_chunk::<4>() {
        Some((sum, body)) if *sum == checksum(key, body) => Ok(body),
        _ => Err(damaged(key)),
    }
}

fn decode_entry(index: u64, body: &[u8]) -> Option<LogEntry> {
    let (&[ENTRY_VERSION, term @ .., kind], data) = body.split_first_chunk::<10>()? else { return None };
    Some(LogEntry { index, term: u64::from_be_bytes(term), kind, data: Bytes::copy_from_slice(data) })
}

fn damaged(key: &[u8]) -> Error {
    Error::Corrupt(format!("the value under {} in the raft log is damaged", key.escape_ascii()))
}

fn read_failed(error: rocksdb::Error) -> Error {
    match error.kind() {
        ErrorKind::Corruption => Error::Corrupt(error.into_string()),
        _ => disk_error(error.as_ref()),
    }
}
