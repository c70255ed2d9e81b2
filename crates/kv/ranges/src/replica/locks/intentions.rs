//! Write intentions: the transactions that may hold implicit locks in each index (protocol.md, rule 50).
//!
//! An intention blocks no request. It tells the leader which gateways to ask before another transaction claims a key.

use keyspace::{Key, NodeId, Span, SpanSet, TxnId, index_prefix};
use rpc::range::LockMode;

/// In a transferred lock table, an intention is a lock of one of these modes on the prefix of its index.
const INSERTS: LockMode = LockMode::RowExclusive;
const DELETES: LockMode = LockMode::ShareRowExclusive;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct WriteIntention {
    /// The prefix of the index's keys.
    pub index: Key,
    pub txn: TxnId,
    pub node: NodeId,
    /// False if the transaction inserts. One that does both has two intentions.
    pub deletes: bool,
}

impl WriteIntention {
    /// The mode of its implicit locks.
    pub(super) fn key_mode(&self) -> LockMode {
        if self.deletes { LockMode::Update } else { LockMode::NoKeyUpdate }
    }

    pub(super) fn transfer_mode(&self) -> LockMode {
        if self.deletes { DELETES } else { INSERTS }
    }

    /// The intention that a transferred lock stands for, if any.
    pub(super) fn transferred_as(key: &Key, txn: TxnId, node: NodeId, mode: LockMode) -> Option<WriteIntention> {
        let is_intention = matches!(mode, INSERTS | DELETES) && index_prefix(key) == Some(&key[..]);
        is_intention.then(|| WriteIntention { index: key.clone(), txn, node, deletes: mode == DELETES })
    }
}

/// Only large transactions have intentions, so the list is short.
#[derive(Debug, Default)]
pub(super) struct Intentions(Vec<WriteIntention>);

impl Intentions {
    pub fn list(&self) -> &[WriteIntention] {
        &self.0
    }

    pub fn add(&mut self, intention: WriteIntention) {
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
