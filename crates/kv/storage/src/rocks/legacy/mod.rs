//! # The raft logs of a store of format 1, in a column family of RocksDB
//!
//! A store keeps this format while its cluster may still go back to a release that knows no other. `open.rs` migrates it.
//!
//! ```text
//!   range ++ 01              hard state
//!   range ++ 02              index and term of the entry before the first
//!   range ++ 10 ++ index     entry: version, term, kind, data
//! ```
//!
//! Each value begins with a CRC-32 of its key and its content. Integers are big-endian.

pub mod synced;
mod wal_file;

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::ops::Range;

use bytes::{Buf, Bytes};
use env::sync::Mutex;
use rocksdb::{ColumnFamily, DB, DBRawIterator, ReadOptions, WriteBatch, WriteOptions};

use super::options::LOG_FAMILY;
use super::poison::Poison;
use crate::log_store::{ReadBudget, missing_entry};
use crate::{Error, LogChange, LogEntry, LogState, LogStore, Result};
use synced::Synced;

const HARD_STATE: u8 = 0x01;
const BEGIN: u8 = 0x02;
const ENTRY: u8 = 0x10;
const ENTRY_VERSION: u8 = 1;

pub struct LegacyLog {
    pub synced: Synced,
    /// The highest index that each range has an entry for, or a higher one. It spares appends a range deletion.
    last: Mutex<BTreeMap<u64, u64>>,
}

/// The logs in a database.
pub struct LogFamily<'d> {
    pub db: &'d DB,
    pub poison: &'d Poison,
}

impl LegacyLog {
    pub fn new(synced: Synced) -> LegacyLog {
        LegacyLog { synced, last: Mutex::default() }
    }

    /// Writes `changes` together with `batch` through the WAL.
    pub fn write(&self, logs: &LogFamily<'_>, changes: &[(u64, LogChange)], mut batch: WriteBatch) -> Result<()> {
        self.translate(logs, changes, &mut batch)?;
        self.synced.write(logs.db, batch, &WriteOptions::default()).map_err(|error| logs.poison.write_failed(&error))
    }

    pub fn translate(&self, logs: &LogFamily<'_>, changes: &[(u64, LogChange)], batch: &mut WriteBatch) -> Result<()> {
        let mut known = self.last.lock();
        for (range, change) in changes {
            let last = match known.entry(*range) {
                Entry::Occupied(last) => last.into_mut(),
                // A damaged log must be erasable.
                Entry::Vacant(unknown) if *change == LogChange::Erase => unknown.insert(0),
                Entry::Vacant(unknown) => unknown.insert(logs.last_index(*range)?),
            };
            logs.translate(*range, change, last, batch);
        }
        Ok(())
    }
}

impl LogFamily<'_> {
    /// The ranges that have a log.
    pub fn ranges(&self) -> Result<Vec<u64>> {
        let (mut ranges, mut iter) = (Vec::new(), self.db.raw_iterator_cf(self.family()));
        iter.seek_to_first();
        while let Some(range) = iter.key().and_then(|key| key.first_chunk().copied()).map(u64::from_be_bytes) {
            ranges.push(range);
            iter.seek(state_key(range, 0xff));
        }
        self.check(&iter).map(|()| ranges)
    }

    fn family(&self) -> &ColumnFamily {
        self.db.cf_handle(LOG_FAMILY).expect("a store of format 1 has this family")
    }

    fn translate(&self, range: u64, change: &LogChange, last: &mut u64, batch: &mut WriteBatch) {
        let family = self.family();
        let mut delete = |indexes: Range<u64>| {
            if !indexes.is_empty() {
                batch.delete_range_cf(family, entry_key(range, indexes.start), entry_key(range, indexes.end));
            }
        };
        let (key, body) = match change {
            LogChange::Append(entry) => {
                delete(entry.index + 1..std::mem::replace(last, entry.index) + 1);
                let body = [&[ENTRY_VERSION][..], &entry.term.to_be_bytes(), &[entry.kind], &entry.data].concat();
                (entry_key(range, entry.index), body)
            }
            LogChange::HardState(state) => (state_key(range, HARD_STATE), state.to_vec()),
            LogChange::Truncate { index, term } | LogChange::Reset { index, term } => {
                let through = if matches!(change, LogChange::Reset { .. }) { std::mem::take(last) } else { *index };
                delete(1..through + 1);
                (state_key(range, BEGIN), [index.to_be_bytes(), term.to_be_bytes()].concat())
            }
            LogChange::Erase => {
                *last = 0;
                return batch.delete_range_cf(family, state_key(range, 0), state_key(range, 0xff));
            }
        };
        batch.put_cf(family, &key, [&checksum(&key, &body)[..], &body].concat());
    }

    fn iter(&self, range: u64, indexes: Range<u64>) -> DBRawIterator<'_> {
        let mut options = ReadOptions::default();
        options.set_iterate_range(entry_key(range, indexes.start)..entry_key(range, indexes.end));
        self.db.raw_iterator_cf_opt(self.family(), options)
    }

    fn check(&self, iter: &DBRawIterator<'_>) -> Result<()> {
        iter.status().map_err(|error| self.poison.read_failed(&error))
    }

    fn last_index(&self, range: u64) -> Result<u64> {
        let mut iter = self.iter(range, 0..u64::MAX);
        iter.seek_to_last();
        self.check(&iter)?;
        Ok(iter.key().and_then(|key| key.last_chunk().copied()).map_or(0, u64::from_be_bytes))
    }

    fn get(&self, key: &[u8]) -> Result<Option<Bytes>> {
        let value = self.db.get_pinned_cf(self.family(), key).map_err(|error| self.poison.read_failed(&error))?;
        value.map(|value| checked(key, &value).map(Bytes::copy_from_slice)).transpose()
    }

    /// Visits the entries until `visit` returns false.
    fn read(&self, range: u64, indexes: Range<u64>, mut visit: impl FnMut(LogEntry) -> bool) -> Result<()> {
        let mut iter = self.iter(range, indexes.clone());
        iter.seek_to_first();
        for index in indexes {
            self.check(&iter)?;
            let found = iter.item().filter(|(key, _)| *key == entry_key(range, index));
            let (key, value) = found.ok_or_else(|| missing_entry(range, index))?;
            if !visit(decode_entry(index, checked(key, value)?).ok_or_else(|| damaged(key))?) {
                break;
            }
            iter.next();
        }
        Ok(())
    }
}

impl LogStore for LogFamily<'_> {
    /// Reads and checks every entry.
    fn state(&self, range: u64) -> Result<LogState> {
        let key = state_key(range, BEGIN);
        let begin = match self.get(&key)? {
            Some(mut body) if body.len() == 16 => (body.get_u64(), body.get_u64()),
            Some(_) => return Err(damaged(&key)),
            None => (0, 0),
        };
        let last = self.last_index(range)?.max(begin.0);
        if last > begin.0 {
            self.read(range, begin.0 + 1..last + 1, |_| true)?;
        }
        Ok(LogState { hard_state: self.get(&state_key(range, HARD_STATE))?, begin, last })
    }

    fn entries(&self, range: u64, indexes: Range<u64>, bytes_max: u64) -> Result<Vec<LogEntry>> {
        let (mut entries, mut budget) = (Vec::new(), ReadBudget::new(bytes_max));
        self.read(range, indexes, |entry| budget.admits(entry.data.len()).then(|| entries.push(entry)).is_some())?;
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
