//! The keys that a far node has just committed. Its replicas get them slightly after the response, and a
//! [speculative](crate::speculation) read waits for that, because its validation would otherwise fail.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use env::Mono;
use keyspace::{Key, Span, TxnId};

/// How long a commit is remembered, and how many keys at most.
const AGE_MAX: Duration = Duration::from_secs(1);
const KEYS_MAX: usize = 16 << 10;

#[derive(Default)]
pub(crate) struct OwnCommits {
    writers: BTreeMap<Key, TxnId>,
    /// Oldest first.
    history: VecDeque<(Mono, Key, TxnId)>,
}

impl OwnCommits {
    pub fn add(&mut self, txn: TxnId, keys: impl Iterator<Item = Key>, now: Mono) {
        for key in keys {
            self.writers.insert(key.clone(), txn);
            self.history.push_back((now, key, txn));
        }
        self.expire(now);
    }

    /// The keys in `spans`, each with its last writer.
    pub fn within(&mut self, spans: impl Iterator<Item = Span>, now: Mono) -> Vec<(Key, TxnId)> {
        self.expire(now);
        let found = spans.flat_map(|span| self.writers.range(span.start..span.end));
        found.map(|(key, txn)| (key.clone(), *txn)).collect()
    }

    fn expire(&mut self, now: Mono) {
        while self.history.len() > KEYS_MAX || self.history.front().is_some_and(|(at, ..)| now.since(*at) > AGE_MAX) {
            let Some((_, key, txn)) = self.history.pop_front() else { return };
            if self.writers.get(&key) == Some(&txn) {
                self.writers.remove(&key);
            }
        }
    }
}
