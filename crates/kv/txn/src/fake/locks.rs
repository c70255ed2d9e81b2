//! The fake's row locks: the holders and a FIFO queue for each key. Each new wait checks for a deadlock.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use keyspace::{Key, Span, SpanSet, TxnId};
use rpc::range::LockMode;

#[derive(Default)]
pub(super) struct LockTable {
    keys: BTreeMap<Key, Entry>,
    /// The transactions that have ended. A late request from one of them must not leave a lock behind.
    ended: BTreeSet<TxnId>,
}

#[derive(Default)]
struct Entry {
    holders: Vec<(TxnId, LockMode)>,
    queue: VecDeque<(TxnId, LockMode)>,
}

impl Entry {
    /// The holders and earlier waiters that block `txn`.
    fn in_the_way(&self, txn: TxnId, mode: LockMode) -> Option<TxnId> {
        let conflicts = |(other, held): &&(TxnId, LockMode)| *other != txn && !mode.is_compatible_with(*held);
        let holds = self.holders.iter().any(|(holder, _)| *holder == txn);
        let ahead = self.queue.iter().take_while(|(waiter, _)| *waiter != txn && !holds);
        self.holders.iter().find(conflicts).or_else(|| ahead.clone().find(conflicts)).map(|(other, _)| *other)
    }
}

impl Entry {
    /// Takes a transaction out of the holders and the queue. Returns whether the entry is still in use.
    fn remove(&mut self, txn: TxnId) -> bool {
        self.holders.retain(|(holder, _)| *holder != txn);
        self.queue.retain(|(waiter, _)| *waiter != txn);
        self.is_used()
    }

    fn is_used(&self) -> bool {
        !(self.holders.is_empty() && self.queue.is_empty())
    }
}

impl LockTable {
    /// The transactions that block `txn`.
    pub fn in_the_way(&self, key: &Key, txn: TxnId, mode: LockMode) -> Option<TxnId> {
        self.keys.get(key)?.in_the_way(txn, mode)
    }

    pub fn take(&mut self, key: &Key, txn: TxnId, mode: LockMode) {
        let entry = self.keys.entry(key.clone()).or_default();
        entry.queue.retain(|(waiter, _)| *waiter != txn);
        match entry.holders.iter_mut().find(|(holder, _)| *holder == txn) {
            Some((_, held)) => *held = mode.with(*held),
            None => entry.holders.push((txn, mode)),
        }
    }

    pub fn enqueue(&mut self, key: &Key, txn: TxnId, mode: LockMode) {
        let entry = self.keys.entry(key.clone()).or_default();
        if entry.queue.iter().all(|(waiter, _)| *waiter != txn) {
            entry.queue.push_back((txn, mode));
        }
    }

    pub fn leave_queue(&mut self, key: &Key, txn: TxnId) {
        let Some(entry) = self.keys.get_mut(key) else { return };
        entry.queue.retain(|(waiter, _)| *waiter != txn);
        if entry.holders.is_empty() && entry.queue.is_empty() {
            self.keys.remove(key);
        }
    }

    /// The cycle of waiting transactions that includes `txn`, if there is one.
    pub fn cycle(&self, txn: TxnId) -> Option<Vec<TxnId>> {
        let mut seen = BTreeSet::new();
        let mut path = vec![txn];
        self.search(txn, txn, &mut seen, &mut path).then_some(path)
    }

    fn search(&self, from: TxnId, target: TxnId, seen: &mut BTreeSet<TxnId>, path: &mut Vec<TxnId>) -> bool {
        for next in self.waits_for(from) {
            if next == target {
                return true;
            }
            if seen.insert(next) {
                path.push(next);
                if self.search(next, target, seen, path) {
                    return true;
                }
                path.pop();
            }
        }
        false
    }

    fn waits_for(&self, txn: TxnId) -> Vec<TxnId> {
        let of_entry = |entry: &Entry| {
            let mode = entry.queue.iter().find(|(waiter, _)| *waiter == txn)?.1;
            entry.in_the_way(txn, mode)
        };
        self.keys.values().filter_map(of_entry).collect()
    }

    pub fn release(&mut self, txn: TxnId, key: &Key) {
        if self.keys.get_mut(key).is_some_and(|entry| !entry.remove(txn)) {
            self.keys.remove(key);
        }
    }

    pub fn weaken(&mut self, txn: TxnId, key: &Key, mode: LockMode) {
        let holders = self.keys.get_mut(key).map(|entry| &mut entry.holders);
        if let Some((_, held)) = holders.and_then(|holders| holders.iter_mut().find(|(holder, _)| *holder == txn)) {
            *held = if held.includes(mode) { mode } else { *held };
        }
    }

    pub fn keep_only(&mut self, txn: TxnId, within: &[Span], kept: &[(Key, LockMode)]) {
        let is_kept = |held: &Key| kept.iter().any(|(key, _)| key == held);
        self.release_where(txn, |held| within.iter().any(|span| span.contains(held)) && !is_kept(held));
        kept.iter().for_each(|(key, mode)| self.weaken(txn, key, *mode));
    }

    /// Releases the locks of an ended transaction in `spans`.
    pub fn end(&mut self, txn: TxnId, spans: &SpanSet) {
        self.ended.insert(txn);
        self.release_where(txn, |held| spans.contains(held));
    }

    pub fn is_over(&self, txn: TxnId) -> bool {
        self.ended.contains(&txn)
    }

    fn release_where(&mut self, txn: TxnId, is_meant: impl Fn(&Key) -> bool) {
        self.keys.retain(|key, entry| if is_meant(key) { entry.remove(txn) } else { entry.is_used() });
    }

    /// Drops all locks and queues in `spans`, as the crash of a leader does.
    pub fn lose(&mut self, spans: &SpanSet) {
        self.keys.retain(|key, _| !spans.contains(key));
    }

    /// One line per key, with its holders and then its waiters.
    pub fn describe(&self) -> Vec<String> {
        let list = |txns: &mut dyn Iterator<Item = &(TxnId, LockMode)>| {
            txns.map(|(txn, mode)| format!("{txn}:{mode:?}")).collect::<Vec<_>>().join(" ")
        };
        let line = |(key, entry): (&Key, &Entry)| {
            let waiting = list(&mut entry.queue.iter());
            let waiting = if waiting.is_empty() { waiting } else { format!(", then {waiting}") };
            format!("{}: {}{waiting}", key.escape_ascii(), list(&mut entry.holders.iter()))
        };
        self.keys.iter().map(line).collect()
    }
}
