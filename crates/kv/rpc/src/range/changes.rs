//! The request with which a change stream follows the rows of a range.

use bytes::Bytes;
use keyspace::{Key, Span, Timestamp};

/// Asks the range in which the first span starts for one page of the changes in `(after, at]` (protocol.md, rule 41). The spans
/// may extend beyond that range. It is idempotent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangesRequest {
    /// Sorted and disjoint.
    pub spans: Vec<Span>,
    pub after: Timestamp,
    /// A timestamp that the oracle has passed. Nothing commits into the spans at or below it afterwards.
    pub at: Timestamp,
    /// The changes of the first span's start key above this timestamp were in an earlier page.
    pub first_key_at: Timestamp,
    /// Identifies the stream. The leader remembers which keys were written above its `after`.
    pub stream: u64,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ChangesReply {
    /// In key order, and newest first for each key. It may be empty although more pages follow.
    pub changes: Vec<KeyChange>,
    /// The request for the next page.
    pub resume: Option<ChangesRequest>,
}

/// A committed write. `None` stands for an absent row, and at least one of the values is present.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyChange {
    pub key: Key,
    /// The commit timestamp.
    pub at: Timestamp,
    pub old: Option<Bytes>,
    pub new: Option<Bytes>,
}
