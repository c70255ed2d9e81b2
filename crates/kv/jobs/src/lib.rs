//! Durable background jobs with leases and checkpoints.
//!
//! A job is a row in the system range. One node at a time holds its lease, runs it, and stores checkpoints in the row.
//! Another node adopts the job when the lease expires, and continues from the last checkpoint.
//!
//! ```text
//!   Paused ◄──► Running ──────────────► Succeeded
//!      │           │ error or cancel
//!      └───────────┴──► Reverting ────► Failed, Canceled
//! ```
//!
//! Lease times only decide when a job is adopted. Safety comes from the lease's epoch, which every write to the row checks.
//!
//! * [`Jobs`] creates, lists, controls and updates jobs.
//! * [`Runner`] adopts jobs and runs them through their [`JobKind`].
//! * [`ProtectedTimestamps`] keeps the history that a job still has to read.
//!
//! A job's effects can commit together with its row, and then happen exactly once. Work outside the database must
//! tolerate a job that runs on two nodes for a moment. Arguments may hold credentials, so they have a row of their own,
//! which no view reads and which is deleted when the job ends.
//!
//! Jobs run on any node, so that a change of the system range's leader does not interrupt them. They are not in a SQL
//! table, which would need privileges and migrations, and would be part of its own backups.

mod duration;
mod history;
mod job;
mod protection;
mod retry;
mod rows;
mod runner;
mod store;
#[cfg(test)]
mod tests;

pub use duration::parse_duration;
pub use history::{last_backups, open_failures};
pub use job::{Job, JobError, JobState, Lease, NewJob, abridged};
pub use protection::{
    ProtectedTimestamps, Protection, ProtectionScope, describe_protection_owner, is_lasting_protection,
    lasting_protection_owner, protection_owner,
};
pub use retry::{Retries, is_transient};
pub use runner::{JobKind, Runner};
pub use store::{Control, JobUpdate, Jobs};

/// The kind of the jobs that make one backup.
pub const BACKUP: &str = "backup";

/// The kind of the jobs that keep materialized views current. The subject is the OID of a view.
pub const INCREMENTAL_VIEW: &str = "incremental view";

/// The kind of the jobs of ALTER TABLE CONCURRENTLY.
pub const TABLE_REWRITE: &str = "table rewrite";

/// The kind of the jobs that merge changes into a vector index. The subject is the OID of the index.
pub const VECTOR_INDEX: &str = "vector index";

/// The kind of the jobs that delete expired rows, which restores create too. The subject is the OID of a table.
pub const ROW_TTL: &str = "row ttl";
