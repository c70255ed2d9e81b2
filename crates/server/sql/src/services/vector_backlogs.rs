//! The vector indexes in whose logs this node has written or seen entries.
//!
//! The counts are only hints. If a node dies with them, the next search on any node reports the log again.

use std::collections::BTreeMap;

use env::sync::Mutex;
use keyspace::TxnId;
use tokio::sync::Notify;
use txn::TxnClient;
use types::Oid;

/// A merge is due when so many entries have been written or read.
const DUE_ENTRIES: usize = 32;

#[derive(Default)]
pub(crate) struct VectorBacklogs {
    /// The count of each index, and the transaction that has last added to it.
    counts: Mutex<BTreeMap<Oid, (usize, Option<TxnId>)>>,
    due: Notify,
}

impl VectorBacklogs {
    pub fn add(&self, index: Oid, entries: usize, txn: Option<TxnId>) {
        let mut counts = self.counts.lock();
        let count = counts.entry(index).or_default();
        *count = (count.0.saturating_add(entries), txn.or(count.1));
        if count.0 >= DUE_ENTRIES {
            self.due.notify_one();
        }
    }

    pub async fn wait_until_due(&self) {
        self.due.notified().await;
    }

    /// The indexes to merge. One stays due while its last writer is open, because the entries appear only at the commit.
    pub fn take_due(&self, client: &TxnClient) -> Vec<Oid> {
        let due: Vec<_> = self.counts.lock().extract_if(.., |_, count| count.0 >= DUE_ENTRIES).collect();
        for (index, (entries, txn)) in &due {
            if txn.is_some_and(|txn| client.may_hold_locks(txn)) {
                self.add(*index, *entries, *txn);
            }
        }
        due.into_iter().map(|(index, _)| index).collect()
    }
}
