//! Subscriptions to the publications of another server.
//!
//! The descriptor holds only what DDL sets. `changes::subscribe` stores how far the changes are applied.

use types::Oid;

#[derive(Clone, Debug, PartialEq)]
pub struct SubscriptionDescriptor {
    pub oid: Oid,
    pub database: Oid,
    pub name: String,
    pub owner: Oid,
    /// A libpq connection string, which may hold a password.
    pub connection: String,
    pub publications: Vec<String>,
    /// The replication slot on the publisher.
    pub slot: Option<String>,
    pub enabled: bool,
    pub disable_on_error: bool,
    /// Commits are durable at every level.
    pub synchronous_commit: String,
    /// The commit LSN of a transaction that is not to be applied.
    pub skip_lsn: Option<u64>,
    /// The local tables that receive changes, as of the last refresh. Some may have been dropped since.
    pub tables: Vec<SubscribedTable>,
    /// Counts the changes by `ALTER SUBSCRIPTION`, so that the worker also notices two that undo each other.
    pub revision: Option<u64>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SubscribedTable {
    pub table: Oid,
    /// The publisher's existing rows are copied before any change is applied.
    pub copy_data: bool,
}
