//! Atomic batches of writes.

use std::cell::RefCell;
use std::collections::BTreeMap;

use bytes::{Bytes, BytesMut};

use crate::{Family, LogChange};

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Operation {
    Put {
        family: Family,
        key: Bytes,
        value: Bytes,
    },
    Delete {
        family: Family,
        key: Bytes,
    },
    /// Every key in `start..end`. It slows reads down until it is compacted, so it is only for large spans that are unreachable.
    DeleteRange {
        family: Family,
        start: Bytes,
        end: Bytes,
    },
}

impl Operation {
    pub fn family(&self) -> Family {
        match self {
            Operation::Put { family, .. }
            | Operation::Delete { family, .. }
            | Operation::DeleteRange { family, .. } => *family,
        }
    }

    /// Applies the operation to the `entries` of its column family.
    pub fn apply(&self, entries: &mut BTreeMap<Bytes, Bytes>) {
        match self {
            Operation::Put { key, value, .. } => {
                entries.insert(key.clone(), value.clone());
            }
            Operation::Delete { key, .. } => {
                entries.remove(key);
            }
            Operation::DeleteRange { start, end, .. } if start < end => {
                entries.extract_if(start.clone()..end.clone(), |_, _| true).for_each(drop);
            }
            Operation::DeleteRange { .. } => {}
        }
    }
}

/// Writes that are applied atomically and in order, so a later operation on a key wins.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Batch {
    operations: Vec<Operation>,
    /// The changes to raft logs, each with its range.
    log_changes: Vec<(u64, LogChange)>,
    bytes: usize,
}

impl Batch {
    pub fn new() -> Batch {
        Batch::default()
    }

    pub fn with_capacity(operations: usize) -> Batch {
        Batch { operations: Vec::with_capacity(operations), ..Batch::default() }
    }

    #[inline]
    pub fn put(&mut self, family: Family, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        let (key, value) = (key.into(), value.into());
        self.bytes += key.len() + value.len();
        self.operations.push(Operation::Put { family, key, value });
    }

    /// Like [`Batch::put`] for a key and a value that are given in parts. Small ones share a chunk of memory with the others of
    /// this thread, so they are meant to be dropped soon.
    pub fn put_parts(&mut self, family: Family, key: &[&[u8]], value: &[&[u8]]) {
        const CHUNK_BYTES: usize = 4 << 10;
        thread_local! {
            static CHUNK: RefCell<BytesMut> = RefCell::default();
        }
        let [key_len, value_len] = [key, value].map(|parts| parts.iter().map(|part| part.len()).sum::<usize>());
        let len = key_len + value_len;
        if len > CHUNK_BYTES / 8 {
            return self.put(family, key.concat(), value.concat());
        }
        CHUNK.with_borrow_mut(|chunk| {
            if chunk.capacity() < len && !chunk.try_reclaim(len) {
                *chunk = BytesMut::with_capacity(CHUNK_BYTES);
            }
            key.iter().chain(value).for_each(|part| chunk.extend_from_slice(part));
            self.put(family, chunk.split_to(key_len).freeze(), chunk.split().freeze());
        });
    }

    pub fn delete(&mut self, family: Family, key: impl Into<Bytes>) {
        let key = key.into();
        self.bytes += key.len();
        self.operations.push(Operation::Delete { family, key });
    }

    pub fn delete_range(&mut self, family: Family, start: impl Into<Bytes>, end: impl Into<Bytes>) {
        let (start, end) = (start.into(), end.into());
        self.bytes += start.len() + end.len();
        self.operations.push(Operation::DeleteRange { family, start, end });
    }

    /// Changes the raft log of `range`. The batch must be written as [`Logged`](crate::Durability::Logged).
    pub fn change_log(&mut self, range: u64, change: LogChange) {
        self.log_changes.push((range, change));
    }

    pub fn log_changes(&self) -> &[(u64, LogChange)] {
        &self.log_changes
    }

    /// The writes to the column families.
    pub fn operations(&self) -> &[Operation] {
        &self.operations
    }

    pub fn is_empty(&self) -> bool {
        self.operations.is_empty() && self.log_changes.is_empty()
    }

    /// Bytes of the keys and values of all operations.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn append(&mut self, mut other: Batch) {
        self.bytes += other.bytes;
        self.operations.append(&mut other.operations);
        self.log_changes.append(&mut other.log_changes);
    }

    /// Empties the batch for reuse. It keeps only the memory that a small batch needs.
    pub fn clear(&mut self) {
        const CAPACITY_KEPT: usize = 256;
        self.operations.clear();
        self.operations.shrink_to(CAPACITY_KEPT);
        self.log_changes.clear();
        self.log_changes.shrink_to(CAPACITY_KEPT);
        self.bytes = 0;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn parts_are_joined_whatever_their_size() {
        let (mut joined, mut expected) = (Batch::new(), Batch::new());
        for len in 0..600 {
            let part = vec![len as u8; len];
            joined.put_parts(Family::Data, &[b"key", &part], &[&part]);
            expected.put(Family::Data, [&b"key"[..], &part].concat(), part);
        }
        assert_eq!(joined, expected);
    }
}
