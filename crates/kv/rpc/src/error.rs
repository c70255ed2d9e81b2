//! The errors of requests. Each kind tells the caller what to do. The layers above `txn` map them to SQLSTATEs.

use keyspace::{Key, NodeId, RangeId, Timestamp, TxnId};
use thiserror::Error;

use crate::range::RangeDescriptor;

pub type KvResult<T> = Result<T, KvError>;

/// The message may or may not have arrived.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum NetworkError {
    #[error("node {0} cannot be reached")]
    Unreachable(NodeId),
    #[error("node {0} did not answer in time")]
    Timeout(NodeId),
    /// The other side speaks another version, belongs to another cluster, or sent what cannot be decoded.
    #[error("node {node} was refused: {why}")]
    Refused { node: NodeId, why: String },
    /// The request exceeds the size limit of a message, and was not sent.
    #[error("a message of {bytes} bytes is too large")]
    TooLarge { bytes: usize },
}

/// A request to an address ([`Transport::ask`](crate::Transport::ask)) has failed.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum AskError {
    #[error("no response from {address}: {why}")]
    NoAnswer { address: String, why: String },
    /// The process at the address rejected us, or is not a Cairn node.
    #[error("{address} refused: {why}")]
    Refused { address: String, why: String },
    /// The node at the address runs a release that must not run beside this one.
    #[error("{address} runs an older release or cluster version, and {UPGRADE_ADVICE}")]
    OlderNode { address: String },
}

/// Why an older node is refused, and what its operator can do.
pub(crate) const UPGRADE_ADVICE: &str = "this release runs only beside release 0.2.0 at cluster version 9: upgrade to that release \
    and version first, or stop all nodes and start them with this one";

/// Why a request to a range has failed. It had no effect and never will, except for `Ambiguous`, `Unavailable` and
/// `Stopping`, where that is unknown.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum KvError {
    // --- routing errors: handled by txn's router, never seen by sql ---
    /// This replica is not the leader. The caller should try `leader`, or search again.
    #[error("node does not lead {range}")]
    NotLeader { range: RangeId, leader: Option<NodeId> },
    /// The request used a stale descriptor. `current` has the current ones.
    #[error("the range changed")]
    StaleEpoch { current: Vec<RangeDescriptor> },
    /// No replica of this range is here.
    #[error("{range} is not on this node")]
    RangeNotFound { range: RangeId },
    /// A write was proposed and the leadership was lost, so it may still commit. The caller repeats the request, which
    /// is idempotent.
    #[error("the outcome of a write to {range} is unknown")]
    Ambiguous { range: RangeId },

    // --- conflicts: handled by the transaction's retry rules ---
    /// The commit timestamp is permanently rejected, because of a read or commit at or above it. The next one must be
    /// above `above`.
    #[error("the commit timestamp was pushed above {above}")]
    Pushed { key: Key, above: Timestamp },
    /// A version newer than the transaction's snapshot exists: first committer wins.
    #[error("a newer version of {key} was committed at {newest}")]
    WriteTooOld { key: Key, newest: Timestamp, by: TxnId },
    /// A refresh found a version or intent in the interval.
    #[error("what was read at {key} has changed")]
    ReadChanged { key: Key, at: Timestamp, by: TxnId },
    /// A lock of the transaction was lost. `by` holds it now, or has written under it.
    #[error("the lock on {key} was lost")]
    LockLost { key: Key, by: TxnId },
    /// NOWAIT, or lock_timeout passed.
    #[error("could not lock {key}, held by {holder}")]
    LockNotAvailable { key: Key, holder: TxnId, timed_out: bool },
    /// This transaction was chosen to break a deadlock.
    #[error("deadlock: {cycle:?}")]
    Deadlock { cycle: Vec<TxnId> },
    /// In the commit phase, the younger of two conflicting transactions fails (rule 10).
    #[error("conflict with the older transaction {holder} on {key}")]
    GaveWay { key: Key, holder: TxnId },

    // --- the transaction's outcome ---
    /// Another transaction has aborted this one, because its heartbeats expired.
    #[error("the transaction was aborted")]
    TxnAborted,
    /// A repeated commit found that the first one succeeded.
    #[error("the transaction is committed at {at}")]
    TxnCommitted { at: Timestamp },
    /// The timestamp is at or below the GC threshold.
    #[error("{at} is older than the oldest version kept ({threshold})")]
    BelowGcThreshold { at: Timestamp, threshold: Timestamp },
    /// A conditional write required the key to be absent, but it exists.
    #[error("{key} exists")]
    KeyExists { key: Key },

    // --- unavailability and other failures ---
    /// No quorum responded in time. For a commit the outcome is unknown, unless the caller learns it later.
    #[error("{range} is unavailable: {why}")]
    Unavailable { range: RangeId, why: String },
    #[error("no answer from the timestamp oracle")]
    OracleUnavailable,
    /// The request is larger than the range accepts in one piece, or it or its response does not fit into a message. In
    /// the last case a read may have been granted its locks.
    #[error("a request of {bytes} bytes is too large")]
    TooLarge { bytes: usize },
    /// A push-down program failed on a row. The error is encoded by `columnar`, and opaque to the layers in between.
    #[error("evaluation failed")]
    Evaluation { error: bytes::Bytes },
    /// Data that was read back is not what was written.
    #[error("corrupt data: {what}")]
    Corrupt { what: String },
    /// The node's disk failed or it is shutting down.
    #[error("the node is stopping: {why}")]
    Stopping { why: String },
    /// The cluster's version, or this build, does not know the request.
    #[error("not supported: {what}")]
    NotSupported { what: String },
    /// Disk space is too low for this write. Deletions are still accepted.
    #[error("{why}")]
    DiskFull { why: String },
    /// An operator's request is impossible.
    #[error("{why}")]
    Refused { why: String },
}

impl KvError {
    /// True if the request should be sent again, to another replica or under another descriptor.
    pub fn is_routing(&self) -> bool {
        matches!(
            self,
            KvError::NotLeader { .. }
                | KvError::StaleEpoch { .. }
                | KvError::RangeNotFound { .. }
                | KvError::Ambiguous { .. }
        )
    }

    /// True if the request may succeed when it is sent again.
    pub fn is_retryable(&self) -> bool {
        self.is_routing() || matches!(self, KvError::Unavailable { .. } | KvError::Stopping { .. })
    }
}
