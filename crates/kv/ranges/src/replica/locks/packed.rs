//! The uncontended locks of transactions that hold many, in a compact form.
//!
//! Each has one holder and no waiter, because the lock table unpacks a key before another transaction gets or awaits it.

use std::collections::BTreeMap;

use keyspace::{Block, Key, NodeId, PackedMap, Span, SpanSet, TxnId};
use rpc::range::LockMode;

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct PackedLock {
    pub txn: TxnId,
    pub node: NodeId,
    pub mode: LockMode,
}

impl PackedLock {
    pub fn blocks(&self, txn: TxnId, mode: LockMode) -> bool {
        self.txn != txn && !self.mode.is_compatible_with(mode)
    }
}

#[derive(Debug, Default)]
pub(super) struct PackedLocks {
    by_key: PackedMap<PackedLock>,
    /// The transactions that may hold one. The release of any other need not search.
    owners: BTreeMap<TxnId, NodeId>,
}

impl PackedLocks {
    pub fn by_key(&self) -> &PackedMap<PackedLock> {
        &self.by_key
    }

    pub fn owners(&self) -> &BTreeMap<TxnId, NodeId> {
        &self.owners
    }

    pub fn insert(&mut self, key: &[u8], lock: PackedLock) {
        self.owners.insert(lock.txn, lock.node);
        self.by_key.insert(key, &lock);
    }

    /// Takes all keys, or none if that would replace another transaction's lock or weaken an own one.
    pub fn try_insert_all(&mut self, keys: &Block, lock: PackedLock) -> bool {
        let may_replace = |held: &PackedLock| held.txn == lock.txn && lock.mode.includes(held.mode);
        let is_free = self.by_key.within(&keys.span()).next().is_none() || {
            let mut held = self.by_key.ascending_lookup();
            keys.entries().iter().all(|(key, _)| held(key).is_none_or(may_replace))
        };
        if is_free {
            self.owners.insert(lock.txn, lock.node);
            self.by_key.insert_all(keys, &lock);
        }
        is_free
    }

    pub fn remove(&mut self, key: &[u8]) {
        self.by_key.remove(key);
    }

    pub fn release(&mut self, txn: TxnId) {
        if self.owners.remove(&txn).is_some() {
            self.by_key.retain_values(|lock| lock.txn != txn);
        }
    }

    /// Splits off the locks in `spans`.
    pub fn split_off(&mut self, spans: &SpanSet) -> PackedLocks {
        let mut right = PackedLocks { by_key: self.by_key.split_off(spans.start()), owners: self.owners.clone() };
        for gap in &SpanSet::from(Span::all()).difference(spans) {
            let kept: Vec<(Key, PackedLock)> =
                right.by_key.within(gap).map(|(key, lock)| (key.into(), *lock)).collect();
            for (key, lock) in kept {
                right.by_key.remove(&key);
                self.by_key.insert(&key, &lock);
            }
        }
        for PackedLocks { by_key, owners } in [self, &mut right] {
            owners.retain(|txn, _| by_key.with_values(|lock| lock.txn == *txn).next().is_some());
        }
        right
    }
}
