//! The in-memory index of a range's intents. It lets reads skip the engine's intents except at keys that have one.
//!
//! Every replica maintains it during apply. A new intent reaches the engine, then this index, and only then is its
//! in-flight write removed. A resolved intent leaves the engine first. So a reader that checks in-flight writes, the
//! index and the engine, in that order, misses none.
//!
//! The intent of a run counts for every key from its first to its last, until it is expanded (protocol.md, rule 49).
//! Durable locks are listed apart, because they concern only writers and lockers (rule 57).

use std::collections::{BTreeMap, btree_map};
use std::ops::Bound;
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};

use env::PinnedCharge;
use env::sync::{Mutex, RwLock};
use keyspace::{Key, LockMode, Span, SpanSet, Timestamp, TxnId};
use mvcc::DurableLock;

/// An intent without its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IntentHead {
    pub txn: TxnId,
    pub at: Timestamp,
    pub anchor: Key,
    pub attempt: u32,
    /// It deletes the row or changes one of its keys (rule 20).
    pub changes_key: bool,
    /// The last key, if the intent holds a run.
    pub run_last: Option<Key>,
    /// Set if it only stores this lock.
    pub lock: Option<Box<DurableLock>>,
}

/// Identifies the intent of a run.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RunIntent {
    pub txn: TxnId,
    pub first: Key,
    pub last: Key,
}

#[derive(Debug, Default)]
pub struct IntentIndex {
    count: AtomicUsize,
    has_locks: AtomicBool,
    is_cleaning: AtomicBool,
    intents: RwLock<Intents>,
    memory: Option<Mutex<PinnedCharge>>,
}

#[derive(Debug, Default)]
struct Intents {
    single: BTreeMap<Key, IntentHead>,
    /// By their first keys. Their spans are disjoint.
    runs: BTreeMap<Key, IntentHead>,
    /// Durable locks of single keys, by the keys of their intents, which have the same order.
    key_locks: BTreeMap<Key, IntentHead>,
    /// The other durable locks. They may overlap, so a search visits all.
    span_locks: BTreeMap<Key, IntentHead>,
    /// Prepared transactions, each with a timestamp at or below which it will not commit.
    passable: BTreeMap<TxnId, Timestamp>,
}

/// The most runs in the span of one page of a scan, which may have to resolve them first.
const PAGE_RUNS_MAX: usize = 2;

/// An estimate for an entry with a short key, in a tree whose nodes are half full.
const INTENT_BYTES: usize = 2 * size_of::<(Key, IntentHead)>() + 32;

impl Intents {
    fn len(&self) -> usize {
        self.single.len() + self.runs.len() + self.key_locks.len() + self.span_locks.len()
    }

    fn maps(&mut self) -> [&mut BTreeMap<Key, IntentHead>; 4] {
        [&mut self.single, &mut self.runs, &mut self.key_locks, &mut self.span_locks]
    }

    fn insert(&mut self, key: Key, intent: IntentHead) {
        if let Some(lock) = &intent.lock {
            let locks = if lock.span.as_point().is_some() { &mut self.key_locks } else { &mut self.span_locks };
            locks.insert(key, intent);
            return;
        }
        let (own, other) = if intent.run_last.is_some() {
            (&mut self.runs, &mut self.single)
        } else {
            (&mut self.single, &mut self.runs)
        };
        other.remove(&key);
        own.insert(key, intent);
    }

    fn run_at(&self, key: &[u8]) -> Option<(&Key, &IntentHead)> {
        let before = self.runs.range::<[u8], _>((Bound::Unbounded, Bound::Included(key))).next_back();
        before.filter(|(_, run)| run.run_last.as_ref().is_some_and(|last| *key <= **last))
    }

    /// The runs that overlap `span`, which is not empty.
    fn runs_in(&self, span: &Span) -> btree_map::Range<'_, Key, IntentHead> {
        let start = self.run_at(&span.start).map_or(&span.start, |(first, _)| first);
        self.runs.range::<Key, _>(start..&span.end)
    }
}

impl RunIntent {
    fn of((first, intent): (&Key, &IntentHead)) -> Option<RunIntent> {
        Some(RunIntent { txn: intent.txn, first: first.clone(), last: intent.run_last.clone()? })
    }
}

impl IntentIndex {
    pub fn charged_to(memory: PinnedCharge) -> IntentIndex {
        IntentIndex { memory: Some(Mutex::new(memory)), ..IntentIndex::default() }
    }

    pub fn is_empty(&self) -> bool {
        self.count.load(Ordering::SeqCst) == 0
    }

    /// The intent of `key`, or of a run that may have the key.
    pub fn get(&self, key: &[u8]) -> Option<IntentHead> {
        if self.is_empty() {
            return None;
        }
        let intents = self.intents.read();
        intents.single.get(key).or_else(|| Some(intents.run_at(key)?.1)).cloned()
    }

    /// An intent in `span` at or below `at` that belongs neither to `reader` nor to one of `besides`, with a key of `span`
    /// for which it counts.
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
        let mut within = intents.single.range::<Key, _>(&span.start..&span.end).chain(intents.runs_in(span));
        within
            .find(|(_, intent)| {
                intent.at <= at
                    && Some(intent.txn) != reader
                    && !besides.contains(&intent.txn)
                    && intents.passable.get(&intent.txn).is_none_or(|passable| *passable < at)
            })
            .map(|(key, intent)| (key.max(&span.start).clone(), intent.clone()))
    }

    /// Lets reads at or below `at` ignore the intents of a prepared transaction (rule 58).
    pub fn let_pass(&self, txn: TxnId, at: Timestamp) {
        let passable = &mut self.intents.write().passable;
        let known = passable.entry(txn).or_insert(at);
        *known = at.max(*known);
    }

    /// Forgets [`IntentIndex::let_pass`] for a decided transaction.
    pub fn end_passing(&self, txn: TxnId) {
        if !self.is_empty() && self.intents.read().passable.contains_key(&txn) {
            self.intents.write().passable.remove(&txn);
        }
    }

    pub fn has_locks(&self) -> bool {
        self.has_locks.load(Ordering::SeqCst)
    }

    /// Another transaction's durable lock on `key` that conflicts with `mode`.
    pub fn foreign_lock(&self, key: &Key, txn: TxnId, mode: LockMode) -> Option<IntentHead> {
        if self.has_locks() { self.foreign_lock_in(&Span::point(key.clone()), txn, mode) } else { None }
    }

    /// Like [`IntentIndex::foreign_lock`], for any key of `span`.
    pub fn foreign_lock_in(&self, span: &Span, txn: TxnId, mode: LockMode) -> Option<IntentHead> {
        if !self.has_locks() {
            return None;
        }
        let intents = self.intents.read();
        let of_keys = intents.key_locks.range::<Key, _>(&span.start..).map(|(_, intent)| intent);
        let of_keys = of_keys.take_while(|intent| intent.lock.as_ref().is_some_and(|lock| lock.span.start < span.end));
        let conflicts = |lock: &DurableLock| lock.span.overlaps(span) && !lock.mode.is_compatible_with(mode);
        let mut near = of_keys.chain(intents.span_locks.values());
        near.find(|intent| intent.txn != txn && intent.lock.as_deref().is_some_and(conflicts)).cloned()
    }

    /// At most `count_max` durable locks that pass a test, each with its transaction.
    pub fn locks(&self, count_max: usize, test: impl Fn(TxnId, &DurableLock) -> bool) -> Vec<(TxnId, DurableLock)> {
        let intents = self.intents.read();
        let all = intents.key_locks.values().chain(intents.span_locks.values());
        let found =
            all.filter_map(|intent| Some((intent.txn, intent.lock.as_deref().filter(|lock| test(intent.txn, lock))?)));
        found.take(count_max).map(|(txn, lock)| (txn, lock.clone())).collect()
    }

    /// True if an intent or a durable lock that was found for `key` is still there.
    pub fn still_has(&self, key: &Key, found: &IntentHead) -> bool {
        let Some(lock) = &found.lock else { return self.get(key).is_some_and(|now| now.txn == found.txn) };
        let (intents, key) = (self.intents.read(), lock.key(found.txn));
        intents.key_locks.contains_key(&key) || intents.span_locks.contains_key(&key)
    }

    /// Keys of `span` with an intent of `txn` other than a run, at most `keys_max`.
    pub fn of_txn(&self, span: &Span, txn: TxnId, keys_max: usize) -> Vec<Key> {
        if self.is_empty() || span.is_empty() {
            return Vec::new();
        }
        let intents = self.intents.read();
        let within = intents.single.range::<Key, _>(&span.start..&span.end);
        within.filter(|(_, intent)| intent.txn == txn).map(|(key, _)| key.clone()).take(keys_max).collect()
    }

    /// The run whose span contains `key`.
    pub fn run_at(&self, key: &[u8]) -> Option<RunIntent> {
        self.intents.read().run_at(key).and_then(RunIntent::of)
    }

    /// The first run of `txn` that overlaps `span`.
    pub fn run_of_txn(&self, span: &Span, txn: TxnId) -> Option<RunIntent> {
        if self.is_empty() || span.is_empty() {
            return None;
        }
        self.intents.read().runs_in(span).find(|(_, run)| run.txn == txn).and_then(RunIntent::of)
    }

    pub fn has_runs(&self) -> bool {
        !self.is_empty() && !self.intents.read().runs.is_empty()
    }

    /// The runs that overlap `span`, in key order.
    pub fn runs_in(&self, span: &Span) -> Vec<(RunIntent, IntentHead)> {
        if self.is_empty() || span.is_empty() {
            return Vec::new();
        }
        self.intents.read().runs_in(span).filter_map(|run| Some((RunIntent::of(run)?, run.1.clone()))).collect()
    }

    /// Shortens a scan's span, from the end that the scan reaches last, until it holds at most `intents_max` intents and
    /// few runs.
    pub fn limit_span(&self, span: Span, reverse: bool, intents_max: usize) -> Span {
        if self.count.load(Ordering::SeqCst) <= intents_max.min(PAGE_RUNS_MAX) || span.is_empty() {
            return span;
        }
        let intents = self.intents.read();
        let (mut single, mut runs) = (intents.single.range::<Key, _>(&span.start..&span.end), intents.runs_in(&span));
        let are_many = intents.single.len() > intents_max;
        if reverse {
            let single = are_many.then(|| single.nth_back(intents_max)).flatten().map(|(key, _)| key);
            let run = runs.nth_back(PAGE_RUNS_MAX).and_then(|(_, run)| run.run_last.as_ref());
            Span::new(single.max(run).map_or(span.start, Key::successor), span.end)
        } else {
            let single = are_many.then(|| single.nth(intents_max)).flatten();
            let end = single.into_iter().chain(runs.nth(PAGE_RUNS_MAX)).map(|(key, _)| key).min();
            Span::new(span.start, end.cloned().unwrap_or(span.end))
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
        self.change(|intents| intents.insert(key.into(), intent));
    }

    pub fn remove(&self, key: &[u8]) {
        self.change(|intents| intents.maps().into_iter().find_map(|map| map.remove(key)));
    }

    pub fn replace(&self, all: BTreeMap<Key, IntentHead>) {
        let mut new = Intents::default();
        all.into_iter().for_each(|(key, intent)| new.insert(key, intent));
        self.change(|intents| *intents = new);
    }

    /// Adds the intents of a subsumed range.
    pub fn extend(&self, more: BTreeMap<Key, IntentHead>) {
        self.change(|intents| more.into_iter().for_each(|(key, intent)| intents.insert(key, intent)));
    }

    /// Takes the intents in `spans`, for the right-hand side of a split. No run or lock extends over a bound of those.
    pub fn split_off(&self, spans: &SpanSet) -> BTreeMap<Key, IntentHead> {
        let mut taken = BTreeMap::new();
        self.change(|intents| {
            for map in intents.maps() {
                taken.extend(map.extract_if(.., |key, _| spans.contains(key)));
            }
        });
        taken
    }

    fn change<T>(&self, change: impl FnOnce(&mut Intents) -> T) -> T {
        let mut intents = self.intents.write();
        let result = change(&mut intents);
        self.count.store(intents.len(), Ordering::SeqCst);
        let has_locks = !intents.key_locks.is_empty() || !intents.span_locks.is_empty();
        if has_locks != self.has_locks() {
            self.has_locks.store(has_locks, Ordering::SeqCst);
        }
        if self.is_empty() {
            intents.passable.clear();
        }
        if let Some(memory) = &self.memory {
            memory.lock().set(intents.len() * INTENT_BYTES);
        }
        result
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
            run_last: intent.run_last.clone(),
            lock: intent.lock.clone(),
        }
    }
}

/// Reads the index of a range from the engine.
pub fn load(snapshot: &dyn storage::Snapshot, spans: &SpanSet) -> storage::Result<BTreeMap<Key, IntentHead>> {
    let mut all = BTreeMap::new();
    for span in spans {
        let mut intents = mvcc::Intents::new(snapshot, span)?;
        while let Some((key, intent)) = intents.next()? {
            all.insert(key, IntentHead::from(&intent));
        }
    }
    Ok(all)
}

#[cfg(test)]
mod tests {
    use bytes::Bytes;

    use super::*;

    fn any_head() -> IntentHead {
        IntentHead {
            txn: TxnId(1),
            at: Timestamp(1),
            anchor: "a".into(),
            attempt: 1,
            changes_key: false,
            run_last: None,
            lock: None,
        }
    }

    #[test]
    fn intents_count_as_lock_memory() {
        let memory = env::PinnedMemory::default();
        let index = IntentIndex::charged_to(memory.charge());
        let head = any_head();
        (0..1000_u32).for_each(|key| index.insert(&key.to_be_bytes(), head.clone()));
        assert!(memory.used_bytes() > 100_000);
        index.replace(BTreeMap::new());
        assert_eq!(memory.used_bytes(), 0);
    }

    #[test]
    fn the_index_does_not_keep_the_log_entry_alive() {
        let entry = Bytes::from(vec![7; 4096]);
        let head = any_head();
        let index = IntentIndex::default();
        index.insert(&Key::new(entry.slice(..8)), head.clone());
        assert!(entry.is_unique());
        assert_eq!(index.get(&entry[..8]), Some(head));
    }
}
