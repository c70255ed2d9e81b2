//! The request for the versions of a span, on which backups and change feeds build.

use bytes::Bytes;
use keyspace::{Key, Span, Timestamp};

/// Asks the range that holds `span.start` for one page of versions (protocol.md, rule 41). The span may extend beyond that
/// range. It is idempotent.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExportRequest {
    pub span: Span,
    /// `Some` exports all versions in `(after, at]`, deletions included. `None` exports the rows that are visible at `at`.
    pub after: Option<Timestamp>,
    /// A timestamp that the oracle has issued. Nothing commits into the exported keys at or below it afterwards.
    pub at: Timestamp,
    /// The versions of the key `span.start` above this timestamp were in an earlier page.
    pub first_key_at: Timestamp,
}

impl ExportRequest {
    /// The request for the first page.
    pub fn new(span: Span, after: Option<Timestamp>, at: Timestamp) -> ExportRequest {
        ExportRequest { span, after, at, first_key_at: at }
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExportReply {
    /// In key order, and newest first for each key. It may be empty although more pages follow.
    pub versions: Vec<ExportedVersion>,
    /// The request for the next page.
    pub resume: Option<ExportRequest>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ExportedVersion {
    pub key: Key,
    /// The commit timestamp.
    pub at: Timestamp,
    /// `None` for a deletion.
    pub value: Option<Bytes>,
}
