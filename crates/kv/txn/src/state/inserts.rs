//! A transaction's state for the locks on the keys that it inserts or frees (protocol.md, rule 50).

use std::collections::{BTreeMap, BTreeSet};
use std::ops::Bound;

use keyspace::{Key, Span, Timestamp, index_prefix};

use crate::lazy::Lazy;

/// What a transaction is about to do with keys that it locks implicitly.
#[derive(Clone, Copy, Debug)]
pub(crate) enum WriteKind {
    Insert,
    Delete,
}

#[derive(Debug, Default)]
pub(crate) struct Inserts {
    /// The count of absent keys that it has locked explicitly.
    pub locked: usize,
    /// The count of absent keys that it has locked implicitly.
    pub implicit: usize,
    /// The count of buffered inserts whose keys a read has found absent, and the lowest timestamp of such a read.
    pub checked: usize,
    pub checked_at: Option<Timestamp>,
    /// True if leaders can ask for its implicit locks.
    pub is_registered: bool,
    /// See [`BufferedWrites::prefer_runs`](crate::BufferedWrites::prefer_runs).
    pub prefers_runs: bool,
    /// The written keys about which a leader has asked.
    pub made_explicit: Lazy<BTreeSet<Key>>,
    /// The starts and ends of spans in which it has an intention and no other transaction holds a key, by [`WriteKind`].
    free: [Lazy<BTreeMap<Key, Key>>; 2],
    /// The prefixes of the indexes in which another transaction has claimed a key.
    contended: Lazy<BTreeSet<Key>>,
}

impl Inserts {
    /// The end of the free span that contains `key`.
    pub fn free_until(&self, kind: WriteKind, key: &[u8]) -> Option<&Key> {
        let (_, end) =
            self.free[kind as usize].range::<[u8], _>((Bound::Unbounded, Bound::Included(key))).next_back()?;
        (*key < **end).then_some(end)
    }

    /// Records that no other transaction holds a key of `span`. A contended index stays contended, because this response
    /// may be older than the leader's last inquiry.
    pub fn note_free(&mut self, kind: WriteKind, span: Span) {
        if index_prefix(&span.start).is_some_and(|index| !self.contended.contains(index)) {
            self.free[kind as usize].insert(span.start, span.end);
        }
    }

    pub fn note_contended(&mut self, key: &Key) {
        if let Some(index) = index_prefix(key).filter(|index| self.contended.insert(Key::from(*index))) {
            self.free.iter_mut().for_each(|free| free.retain(|start, _| !start.starts_with(index)));
        }
    }
}
