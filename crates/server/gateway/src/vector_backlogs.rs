//! The vector indexes in whose logs this node has written or seen entries.
//!
//! The counts are only hints. If a node dies with them, the next search on any node reports the log again.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use env::sync::Mutex;
use keyspace::TxnId;
use tokio::sync::Notify;
use txn::{Transaction, TxnClient};
use types::Oid;

/// A merge is due when so many entries have been written or read.
const DUE_ENTRIES: usize = 32;

#[derive(Default)]
pub struct VectorBacklogs {
    indexes: Mutex<BTreeMap<Oid, Backlog>>,
    due: Notify,
}

#[derive(Default)]
struct Backlog {
    entries: usize,
    /// The shares of the transactions that may still be open. A merge sees their writes only after the commit.
    open: BTreeMap<TxnId, (Weak<Transaction>, usize)>,
}

impl VectorBacklogs {
    pub fn add(&self, client: &TxnClient, index: Oid, entries: usize, txn: &Arc<Transaction>) {
        let mut indexes = self.indexes.lock();
        let backlog = indexes.entry(index).or_default();
        if !backlog.open.contains_key(&txn.id()) {
            backlog.forget_ended(client);
        }
        backlog.open.entry(txn.id()).or_insert_with(|| (Arc::downgrade(txn), 0)).1 += entries;
        backlog.entries += entries;
        if backlog.entries >= DUE_ENTRIES {
            self.due.notify_one();
        }
    }

    /// Returns when a merge is due, or will be once the open transactions have ended.
    pub async fn wait_until_due(&self) {
        self.due.notified().await;
    }

    /// The indexes to merge now.
    pub fn take_due(&self, client: &TxnClient) -> Vec<Oid> {
        let mut due = Vec::new();
        self.indexes.lock().retain(|index, backlog| {
            backlog.forget_ended(client);
            let open: usize = backlog.open.values().map(|(_, entries)| *entries).sum();
            if backlog.entries - open >= DUE_ENTRIES {
                due.push(*index);
                backlog.entries = open;
            }
            if backlog.entries >= DUE_ENTRIES {
                self.due.notify_one();
            }
            backlog.entries > 0
        });
        due
    }
}

impl Backlog {
    /// A transaction that is committing has no handle any more, but has locks.
    fn forget_ended(&mut self, client: &TxnClient) {
        self.open.retain(|id, (txn, _)| txn.strong_count() > 0 || client.may_hold_locks(*id));
    }
}
