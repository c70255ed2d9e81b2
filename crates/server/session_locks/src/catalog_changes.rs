//! Announces the changes of the catalog, so that statements need not ask for them (protocol.md, rule 62).
//!
//! A change is announced like a table lock that no statement conflicts with, from before it fetches its commit timestamp until
//! its commit has ended. A node that has heard of none since it last asked the oracle need not ask again.

use std::sync::Arc;

use catalog_store::SchemaAnnouncements;
use env::{BoxFuture, FastPath, FastPaths};
use keyspace::TxnId;
use txn::{Announced, ChangeAnnouncer, TxnError, TxnResult};

use crate::Locks;
use crate::tables::{Announcer, CATALOG_CHANGES, NOTICE_MODE};

/// One per node.
pub struct CatalogChanges {
    locks: Arc<Locks>,
}

impl CatalogChanges {
    /// Every commit of the node that changes the catalog consults the result from now on.
    pub fn register(locks: Arc<Locks>) -> Arc<CatalogChanges> {
        let changes = Arc::new(CatalogChanges { locks });
        changes.locks.node.txn.set_change_announcer(Arc::<CatalogChanges>::downgrade(&changes));
        changes
    }

    /// What this node has heard, for [`catalog_store::CatalogCache::current`]. A change counts as pending whenever one could have been missed.
    pub fn announcements(&self, fast_paths: &FastPaths) -> SchemaAnnouncements {
        let tables = &self.locks.tables;
        let is_pending = !fast_paths.take(FastPath::AnnouncedChange)
            || self.locks.node.txn.lease().is_off()
            || tables.were_announced() && tables.may_be_changing(CATALOG_CHANGES);
        // The counter is read last, so that an announcement is found either pending or ended.
        SchemaAnnouncements { is_pending, ended: tables.ends() }
    }
}

impl ChangeAnnouncer for CatalogChanges {
    fn announce(&self, txn: TxnId) -> BoxFuture<'_, TxnResult<Announced>> {
        Box::pin(async move {
            let announcer = Announcer::new(self.locks.clone(), txn);
            let sent = announcer.announce(CATALOG_CHANGES, NOTICE_MODE).await;
            sent.map_err(|error| TxnError::Unavailable { why: error.0.message, range: None })?;
            let announced: Announced = announcer;
            Ok(announced)
        })
    }
}
