//! The unique keys that a statement has buffered without checking them yet.

use std::sync::Arc;

use keyspace::Key;
use types::Row;

use super::plan::WritePlan;

pub(super) struct PendingClaims {
    /// The savepoints when the statement began. A further one belongs to a block that may catch a violation.
    pub savepoint_depth: usize,
    /// The checks that the statement has needed so far, postponed or not.
    pub checks: usize,
    /// In the order of the rows.
    pub claims: Vec<Claim>,
}

pub(super) struct Claim {
    pub key: Key,
    pub plan: Arc<WritePlan>,
    /// The position of the index in `plan`.
    pub index: usize,
    /// For the error. Columns outside the index are NULL.
    pub row: Row,
}
