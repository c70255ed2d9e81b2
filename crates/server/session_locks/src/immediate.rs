//! Announces the catalog changes that apply to the next statement of open transactions, such as a REVOKE (protocol.md, rule 62).
//!
//! Such a change is announced like a table lock that no statement conflicts with, from before it fetches its commit timestamp until
//! its commit has ended. A node that has heard of none since it last asked the oracle need not ask again.

use std::sync::Arc;

use catalog_store::{CatalogCache, SchemaAnnouncements, has_immediate_changes};
use env::{BoxFuture, FastPath, FastPaths};
use keyspace::TxnId;
use keyspace::cluster_version::V9;
use txn::{Announced, BufferedWrites, ChangeAnnouncer, LockMode, TxnError, TxnResult};
use types::Oid;

use crate::Locks;
use crate::tables::Announcer;

/// The table under which the changes are announced. No relation has this OID.
const IMMEDIATE_CHANGES: Oid = Oid(1);

/// One per node.
pub struct ImmediateChanges {
    locks: Arc<Locks>,
    catalogs: Arc<CatalogCache>,
}

impl ImmediateChanges {
    /// Every commit of the node that changes the catalog consults the result from now on.
    pub fn register(locks: Arc<Locks>, catalogs: Arc<CatalogCache>) -> Arc<ImmediateChanges> {
        let changes = Arc::new(ImmediateChanges { locks, catalogs });
        changes.locks.node.txn.set_change_announcer(Arc::<ImmediateChanges>::downgrade(&changes));
        changes
    }

    /// What this node has heard, for [`CatalogCache::current`]. A change counts as pending whenever one could have been missed.
    pub fn announcements(&self, fast_paths: &FastPaths) -> SchemaAnnouncements {
        let tables = &self.locks.tables;
        let is_pending = !fast_paths.take(FastPath::AnnouncedChange)
            // Nodes of earlier versions announce nothing.
            || self.locks.node.txn.cluster_version() < V9
            || tables.were_announced() && tables.is_against(IMMEDIATE_CHANGES, LockMode::AccessExclusive, TxnId(0));
        // The counter is read last, so that an announcement is found either pending or ended.
        SchemaAnnouncements { is_pending, ended: tables.ends() }
    }
}

impl ChangeAnnouncer for ImmediateChanges {
    fn announce<'a>(
        &'a self,
        txn: TxnId,
        writes: &'a dyn BufferedWrites,
        commits_prepared: bool,
    ) -> BoxFuture<'a, TxnResult<Option<Announced>>> {
        Box::pin(async move {
            let is_immediate = commits_prepared || has_immediate_changes(writes, &self.catalogs).await?;
            if !is_immediate || env::sabotage("revoke_without_announcement") {
                return Ok(None);
            }
            let announcer = Announcer::new(self.locks.clone(), txn);
            let sent = announcer.announce(IMMEDIATE_CHANGES, LockMode::AccessShare).await;
            sent.map_err(|error| TxnError::Unavailable { why: error.0.message, range: None })?;
            let announced: Announced = announcer;
            Ok(Some(announced))
        })
    }
}
