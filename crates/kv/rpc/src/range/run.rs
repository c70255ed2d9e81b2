//! The requests of large commits, which carry their writes as sorted runs (protocol.md, rules 48 and 49).
//!
//! A run is a [`keyspace::Block`] whose values are [`keyspace::PackedWrite`]s. All its keys are in one range.

use bytes::Bytes;
use keyspace::{Key, Timestamp, TxnId};

use super::LockTableId;

/// Writes a run as versions, into a span that no other transaction can reach yet. It is idempotent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct IngestRequest {
    /// The timestamp of the versions, which the oracle has issued for this run.
    pub at: Timestamp,
    pub run: Bytes,
    /// The rows are those that a branch inherits, and are written at [`keyspace::branch::INHERITED`]. Its link was attached at
    /// `at`.
    pub is_inherited: bool,
}

/// Prewrites a run as a single intent, for a commit in two rounds. It is idempotent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PrewriteRunRequest {
    pub txn: TxnId,
    pub at: Timestamp,
    pub attempt: u32,
    pub anchor: Key,
    /// No key of the run may have a version above this timestamp.
    pub unchanged_since: Timestamp,
    /// The table that has granted the locks of the locked keys.
    pub lock_table: LockTableId,
    pub run: Bytes,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum RunOutcome {
    Accepted,
    /// The intent exists, but a key may have been read at or above `at`. The transaction must commit at a timestamp that it
    /// fetches afterwards.
    Pushed,
    /// There may be a conflict. The coordinator must prewrite the keys one by one to find out.
    Declined,
}
