//! The in-memory index of a range's intents. It lets reads skip the engine's intents except at keys that have one.
//!
//! Every replica maintains it during apply. A new intent reaches the engine, then this index, and only then is its
//! in-flight write removed. A resolved intent leaves the engine first. So a reader that checks in-flight writes, the
//! index and the engine, in that order, misses none.

use std::collections::BTreeMap;
use std::ops::Bound;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use keyspace::{Key, Span, Timestamp, TxnId};
use parking_lot::RwLock;

/// An intent without its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IntentHead {
    pub txn: TxnId,
    pub at: Timestamp,
    pub anchor: Key,
    pub attempt: u32,
    /// It deletes the row or changes one of its keys (rule 20).
    pub changes_key: bool,
}

#[derive(Debug, Default)]
pub struct IntentIndex {
    count: AtomicUsize,
    is_cleaning: AtomicBool,
    intents: RwLock<BTreeMap<Key, IntentHead>>,
}

impl IntentIndex {
    pub fn is_empty(&self) -> bool {
        self.count.load(Ordering::SeqCst) == 0
    }

    pub fn get(&self, key: &[u8]) -> Option<IntentHead> {
        if self.is_empty() {
            return None;
        }
        self.intents.read().get(key).cloned()
    }

    /// The first intent in `span` at or below `at` that belongs neither to `reader` nor to one of `besides`.
    pub fn foreign_in(
        &self,
        span: &Span,
        at: Timestamp,
        reader: Option<TxnId>,
        besides: &[TxnId],
    ) -> Option<(Key, IntentHead)> {
        if self.is_empty() || span.is_empty() {
            return None;
        }
        let intents = self.intents.read();
        let mut within = intents.range::<Key, _>((Bound::Included(&span.start), Bound::Excluded(&span.end)));
        within
            .find(|(_, intent)| intent.at <= at && Some(intent.txn) != reader && !besides.contains(&intent.txn))
            .map(|(key, intent)| (key.clone(), intent.clone()))
    }

    /// Keys of `span` with an intent of `txn`, at most `keys_max`.
    pub fn of_txn(&self, span: &Span, txn: TxnId, keys_max: usize) -> Vec<Key> {
        if self.is_empty() || span.is_empty() {
            return Vec::new();
        }
        let intents = self.intents.read();
        let within = intents.range::<Key, _>((Bound::Included(&span.start), Bound::Excluded(&span.end)));
        within.filter(|(_, intent)| intent.txn == txn).map(|(key, _)| key.clone()).take(keys_max).collect()
    }

    /// Shortens a scan's span, from the end that the scan reaches last, until it holds at most `intents_max` intents.
    pub fn limit_span(&self, span: Span, reverse: bool, intents_max: usize) -> Span {
        if self.count.load(Ordering::SeqCst) <= intents_max || span.is_empty() {
            return span;
        }
        let intents = self.intents.read();
        let mut keys = intents.range::<Key, _>(&span.start..&span.end).map(|(key, _)| key);
        match if reverse { keys.nth_back(intents_max) } else { keys.nth(intents_max) } {
            None => span,
            Some(key) if reverse => Span::new(key.successor(), span.end),
            Some(key) => Span::new(span.start, key.clone()),
        }
    }

    /// Claims the replica's one background task for leftover intents. Returns false if it is running already.
    pub fn begin_cleanup(&self) -> bool {
        !self.is_cleaning.swap(true, Ordering::AcqRel)
    }

    pub fn end_cleanup(&self) {
        self.is_cleaning.store(false, Ordering::Release);
    }

    /// Copies the key: the caller's is a slice of a log entry, which would stay in memory with all its values.
    pub fn insert(&self, key: &[u8], intent: IntentHead) {
        let key = Key::from(key);
        let mut intents = self.intents.write();
        intents.insert(key, intent);
        self.count.store(intents.len(), Ordering::SeqCst);
    }

    pub fn remove(&self, key: &[u8]) {
        let mut intents = self.intents.write();
        intents.remove(key);
        self.count.store(intents.len(), Ordering::SeqCst);
    }

    pub fn replace(&self, all: BTreeMap<Key, IntentHead>) {
        let mut intents = self.intents.write();
        *intents = all;
        self.count.store(intents.len(), Ordering::SeqCst);
    }

    /// Adds the intents of a subsumed range.
    pub fn extend(&self, more: BTreeMap<Key, IntentHead>) {
        let mut intents = self.intents.write();
        intents.extend(more);
        self.count.store(intents.len(), Ordering::SeqCst);
    }

    /// The intents at and above `at`, for the right-hand side of a split.
    pub fn split_off(&self, at: &Key) -> BTreeMap<Key, IntentHead> {
        let mut intents = self.intents.write();
        let right = intents.split_off(at);
        self.count.store(intents.len(), Ordering::SeqCst);
        right
    }
}

impl From<&mvcc::Intent> for IntentHead {
    fn from(intent: &mvcc::Intent) -> IntentHead {
        IntentHead {
            txn: intent.txn,
            at: intent.at,
            anchor: intent.anchor.clone(),
            attempt: intent.attempt,
            changes_key: intent.changes_key,
        }
    }
}

/// Reads the index of a span from the engine.
pub fn load(snapshot: &dyn storage::Snapshot, span: &Span) -> storage::Result<BTreeMap<Key, IntentHead>> {
    let mut all = BTreeMap::new();
    let mut intents = mvcc::Intents::new(snapshot, span)?;
    while let Some((key, intent)) = intents.next()? {
        all.insert(key, IntentHead::from(&intent));
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    #[test]
    fn the_index_does_not_keep_the_log_entry_alive() {
        let entry = Bytes::from(vec![7; 4096]);
        let head = IntentHead { txn: TxnId(1), at: Timestamp(1), anchor: "a".into(), attempt: 1, changes_key: false };
        let index = IntentIndex::default();
        index.insert(&Key(entry.slice(..8)), head.clone());
        assert!(entry.is_unique());
        assert_eq!(index.get(&entry[..8]), Some(head));
    }
}
