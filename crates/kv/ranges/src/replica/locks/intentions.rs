//! Insert intentions: the transactions that may hold implicit locks in each index (protocol.md, rule 50).
//!
//! An intention blocks no request. It tells the leader which gateways to ask before another transaction inserts a key.

use keyspace::{Key, NodeId, Span, SpanSet, TxnId, index_prefix};
use rpc::range::LockMode;

/// In a transferred lock table, an intention is a lock of this mode on the prefix of its index.
pub(super) const TRANSFER_MODE: LockMode = LockMode::RowExclusive;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct InsertIntention {
    /// The prefix of the index's keys.
    pub index: Key,
    pub txn: TxnId,
    pub node: NodeId,
}

impl InsertIntention {
    /// The intention that a transferred lock stands for, if any.
    pub(super) fn transferred_as(key: &Key, txn: TxnId, node: NodeId, mode: LockMode) -> Option<InsertIntention> {
        let is_intention = mode == TRANSFER_MODE && index_prefix(key) == Some(&key[..]);
        is_intention.then(|| InsertIntention { index: key.clone(), txn, node })
    }
}

/// Only large transactions have intentions, so the list is short.
#[derive(Debug, Default)]
pub(super) struct Intentions(Vec<InsertIntention>);

impl Intentions {
    pub fn list(&self) -> &[InsertIntention] {
        &self.0
    }

    pub fn add(&mut self, intention: InsertIntention) {
        if !self.0.contains(&intention) {
            self.0.push(intention);
        }
    }

    pub fn release(&mut self, txn: TxnId) {
        self.0.retain(|intention| intention.txn != txn);
    }

    /// The intentions of the indexes that reach into `spans`.
    pub fn within(&self, spans: &SpanSet) -> Intentions {
        Intentions(self.0.iter().filter(|it| spans.overlaps(&Span::prefix(it.index.clone()))).cloned().collect())
    }
}
