//! The ids under which a lock table grants its locks (protocol.md, rules 19 and 29).
//!
//! A transaction remembers the table's id with each lock, and counts the lock as lost if it meets another id for that key. So a
//! transaction that holds locks during a merge keeps the id of each side for that side's keys, until it ends. All others get a
//! new id. With the left id, a lock that was lost while its key was in the right range could seem to have been held all along.

use std::collections::{BTreeMap, BTreeSet};

use keyspace::{Key, Span, SpanSet, TxnId};
use rpc::range::LockTableId;

/// Disjoint sets of keys, each with the id that it had before a merge.
pub(super) type Inherited = Vec<(SpanSet, LockTableId)>;

#[derive(Clone, Debug)]
pub(super) struct TableIds {
    pub current: LockTableId,
    pub inherited: BTreeMap<TxnId, Inherited>,
}

/// The ids of one transaction.
pub struct TxnTableIds {
    pub current: LockTableId,
    inherited: Inherited,
}

impl TableIds {
    pub fn new(current: LockTableId) -> TableIds {
        TableIds { current, inherited: BTreeMap::new() }
    }

    pub fn of(&self, txn: TxnId) -> TxnTableIds {
        TxnTableIds { current: self.current, inherited: self.inherited.get(&txn).cloned().unwrap_or_default() }
    }

    /// [`TxnTableIds::at`] without a copy of the transaction's ids.
    pub fn at(&self, txn: TxnId, key: &Key) -> LockTableId {
        self.inherited.get(&txn).and_then(|inherited| id_among(inherited, key)).unwrap_or(self.current)
    }

    /// Keeps the ids that `owners` have for `spans` in one side of a merge.
    pub fn inherit(&mut self, side: &TableIds, spans: &SpanSet, owners: impl Iterator<Item = TxnId>) {
        for txn in owners.collect::<BTreeSet<_>>() {
            let (kept, mut rest) = (self.inherited.entry(txn).or_default(), spans.clone());
            for (keys, id) in side.inherited.get(&txn).into_iter().flatten() {
                kept.push((keys.intersection(spans), *id));
                rest = rest.difference(keys);
            }
            kept.push((rest, side.current));
            kept.retain(|(keys, _)| !keys.is_empty());
        }
    }

    /// Forgets the transactions other than `owners`.
    pub fn retain(&mut self, owners: impl Iterator<Item = TxnId>) {
        let owners: BTreeSet<TxnId> = owners.collect();
        self.inherited.retain(|txn, _| owners.contains(txn));
    }

    /// Gives the current id to keys that `txn` does not hold.
    pub fn renew(&mut self, txn: TxnId, keys: &SpanSet) {
        for (inherited, _) in self.inherited.get_mut(&txn).into_iter().flatten() {
            *inherited = inherited.difference(keys);
        }
    }
}

fn id_among(inherited: &Inherited, key: &Key) -> Option<LockTableId> {
    inherited.iter().find(|(keys, _)| keys.contains(key)).map(|(_, id)| *id)
}

impl TxnTableIds {
    pub fn at(&self, key: &Key) -> LockTableId {
        id_among(&self.inherited, key).unwrap_or(self.current)
    }

    /// Shortens a scan's span, from the end that the scan reaches last, until all its keys have one id.
    pub fn limit_span(&self, mut span: Span, reverse: bool) -> Span {
        let bounds = self.inherited.iter().flat_map(|(keys, _)| keys).flat_map(|part| [&part.start, &part.end]);
        for bound in bounds {
            if span.start < *bound && *bound < span.end {
                *(if reverse { &mut span.start } else { &mut span.end }) = bound.clone();
            }
        }
        span
    }
}
