//! The locks that sessions hold across the cluster beside row locks: [`advisory`] locks, and locks on [`tables`].
//!
//! Both are built on the row locks of `txn`. They know the node's sessions only as [`LockHolders`]. The announcements of table locks
//! also carry [`CatalogChanges`].

pub mod advisory;
mod catalog_changes;
pub mod tables;

use std::sync::Arc;

use keyspace::Timestamp;
use peers::{Announcement, LocalNode};
use txn::{LockHandle, LockMode};

pub use self::catalog_changes::CatalogChanges;
pub use self::tables::TableLocks;

/// The sessions of a node.
pub trait LockHolders: Send + Sync {
    /// The open transactions whose use of the table conflicts with the announced lock, with their modes.
    fn users_of(&self, announcement: Announcement) -> Vec<(LockHandle, LockMode)>;

    /// Terminates the sessions that have held advisory locks since before `before`.
    fn terminate_advisory_holders(&self, before: Timestamp);
}

/// One per node.
pub struct Locks {
    pub tables: TableLocks,
    node: Arc<LocalNode>,
    sessions: Arc<dyn LockHolders>,
}

impl Locks {
    pub fn new(node: Arc<LocalNode>, sessions: Arc<dyn LockHolders>) -> Arc<Locks> {
        Arc::new(Locks { tables: TableLocks::new(node.txn.lease().clone()), node, sessions })
    }

    /// Call it when the cluster has released the locks that this node's sessions took before `before`.
    pub fn end_lost_sessions(&self, before: Timestamp) {
        self.node.txn.lease().end_sessions(before);
        self.sessions.terminate_advisory_holders(before);
    }
}
