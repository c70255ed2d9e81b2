//! The global tables that this node's replicas have in their current state (protocol.md, rule 73).
//!
//! ```text
//!   writer:     announce to all nodes ─► fetch the commit timestamp ─► commit ─► withdraw
//!   each node:  the withdrawal arrives ─► fetch a timestamp ─► fence the table there ─► its replicas are current
//!   reader:     note what is current ─► read speculatively ─► is all that still current? If not, validate.
//! ```

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use catalog::{Catalog, Mark, Table};
use env::sync::Mutex;
use futures::future::join_all;
use keyspace::{TableId, table_span};
use session_locks::tables::TableLocks;
use txn::{TxnClient, TxnResult};
use types::Oid;

#[derive(Default)]
pub struct GlobalTables(Mutex<Fenced>);

/// The storages that were fenced, each with its table and that table's [version](TableLocks::version_of) just before.
#[derive(Clone, Default)]
pub struct Fenced(Option<Arc<BTreeMap<TableId, (Oid, u64)>>>);

impl Fenced {
    /// True if no commit has changed any of these storages since it was fenced.
    pub fn are_current(&self, storages: &BTreeSet<TableId>, locks: &TableLocks) -> bool {
        storages.iter().all(|storage| {
            let fenced = self.0.as_ref().and_then(|fenced| fenced.get(storage));
            fenced.is_some_and(|(table, version)| locks.version_of(*table) == Some(*version))
        })
    }

    fn version_of(&self, storage: TableId) -> Option<u64> {
        Some(self.0.as_ref()?.get(&storage)?.1)
    }
}

impl GlobalTables {
    pub fn fenced(&self) -> Fenced {
        self.0.lock().clone()
    }

    /// Fences the global tables of `catalog` that may have changed. One task calls it, whenever an announcement has ended.
    pub async fn catch_up(&self, catalog: &Catalog, locks: &TableLocks, txn: &TxnClient) -> TxnResult<()> {
        let settled = |table: &Table| Some((table.storage()?, (table.oid, locks.version_of(table.oid)?)));
        let before = self.fenced();
        let (mut current, changed): (BTreeMap<_, _>, BTreeMap<_, _>) = catalog
            .marked_relations(Mark::Global)
            .filter_map(settled)
            .partition(|(storage, (_, version))| before.version_of(*storage) == Some(*version));
        if !changed.is_empty() {
            let at = txn.timestamp().await?.at;
            let are_fenced = join_all(changed.keys().map(|storage| txn.fence_here(table_span(*storage), at))).await;
            current.extend(changed.into_iter().zip(are_fenced).filter_map(|(it, is_fenced)| is_fenced.then_some(it)));
        }
        *self.0.lock() = Fenced((!current.is_empty()).then(|| Arc::new(current)));
        Ok(())
    }
}
