//! The errors of a transaction, classified by what the caller must do.

use bytes::Bytes;
use keyspace::{Key, RangeId, Timestamp, TxnId};
use rpc::KvError;
use rpc::range::{Newer, RangeReply};
use thiserror::Error;

pub type TxnResult<T> = Result<T, TxnError>;

#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum TxnError {
    /// Locks were granted on rows that have versions above the statement's timestamp. If no row has been sent to the
    /// client, call [`Transaction::restart_statement`](crate::Transaction::restart_statement) and retry. The locks are
    /// kept.
    #[error("a row was changed by a concurrent transaction")]
    StatementRestart { newer: Newer },
    /// 40001: the whole transaction must be retried under a new id. `key` is where the conflict occurred.
    #[error("could not serialize access: {why}")]
    Serialization { why: Conflict, key: Option<Key>, other: Option<TxnId> },
    /// The schema that the transaction used has changed at its new timestamp. The server retries if it has sent no
    /// result, and otherwise reports 40001.
    #[error("the schema changed: {what}")]
    SchemaChanged { what: String },
    /// 40001: the statement of an [undated](crate::TxnClient::begin_undated) or [speculative](crate::TxnClient::begin_speculative)
    /// transaction must be retried with a timestamp.
    #[error("the transaction needs a timestamp for this read")]
    NeedsTimestamp,
    /// 40P01: the transaction was chosen as a deadlock victim.
    #[error("deadlock detected")]
    Deadlock { cycle: Vec<TxnId> },
    /// 55P03: a lock was not available under NOWAIT, or within the lock timeout.
    #[error("could not obtain lock")]
    LockNotAvailable { key: Key, holder: TxnId, timed_out: bool },
    /// 40003: the commit was sent, but its outcome is unknown because a range is unreachable.
    #[error("the outcome of the transaction is unknown")]
    OutcomeUnknown { why: String },
    /// 57P03 / 53xxx: a range or the oracle does not respond. The request had no effect.
    #[error("{why}")]
    Unavailable { why: String, range: Option<RangeId> },
    /// A push-down program failed: `columnar`'s error, encoded.
    #[error("evaluation failed")]
    Evaluation { error: Bytes },
    /// A conditional write found the key.
    #[error("the key exists")]
    KeyExists { key: Key },
    /// The snapshot is below the GC threshold.
    #[error("the snapshot is too old")]
    SnapshotTooOld { at: Timestamp, floor: Timestamp },
    /// 25006: a read-only transaction tried to write or lock.
    #[error("the transaction is read-only")]
    ReadOnly,
    /// 53100: a disk is too full for the write.
    #[error("{why}")]
    DiskFull { why: String },
    /// A constrained storage has replicas on other nodes, so it takes no writes: 57P03 while they are moving, and 55000 if they
    /// cannot.
    #[error("{what}")]
    Misplaced { what: String, why: String, is_moving: bool },
    /// 53200: the write buffer or the lock set could not grow.
    #[error("out of memory: {why}")]
    OutOfMemory { why: String },
    /// 54000: a log entry, a request or a response exceeds its size limit.
    #[error("a row, key or message of {bytes} bytes is too large")]
    TooLarge { bytes: usize },
    #[error("corrupt data: {what}")]
    Corrupt { what: String },
    #[error("not supported: {what}")]
    NotSupported { what: String },
}

/// Why a transaction could not be serialized.
#[derive(Clone, Copy, Debug, Error, PartialEq, Eq)]
pub enum Conflict {
    #[error("A concurrent transaction changed data that this transaction had read.")]
    ReadChanged,
    #[error("A concurrent transaction read data that this transaction writes.")]
    WasRead,
    #[error("A row was changed by a concurrent transaction.")]
    Overwritten,
    #[error("A row lock was lost with the node that kept it, or a row was changed under it.")]
    LockLost,
    #[error("A concurrent transaction that began earlier was committing the same key.")]
    GaveWay,
    #[error("The transaction was aborted because its heartbeats had expired.")]
    Aborted,
    #[error("The transaction lost its locks when its node was declared dead.")]
    DeclaredDead,
    #[error("The transaction ran on this node's replicas, and its reads could not be validated.")]
    Outdated,
    #[error("An optimistic transaction cannot report its id. The session's next transactions are ordinary ones.")]
    SpareId,
}

impl TxnError {
    pub(crate) fn serialization(why: Conflict, key: Option<Key>, other: Option<TxnId>) -> TxnError {
        TxnError::Serialization { why, key, other }
    }

    /// For the failure of a request that belongs to no transaction, which therefore cannot be a conflict.
    pub fn unavailable(error: KvError) -> TxnError {
        match error {
            KvError::NotSupported { what } => TxnError::NotSupported { what },
            KvError::Corrupt { what } => TxnError::Corrupt { what },
            other => TxnError::Unavailable { why: other.to_string(), range: None },
        }
    }
}

impl From<env::PinnedMemoryExceeded> for TxnError {
    fn from(error: env::PinnedMemoryExceeded) -> TxnError {
        TxnError::OutOfMemory { why: error.to_string() }
    }
}

/// Converts a range's error for a transaction whose outcome is not in doubt.
impl From<KvError> for TxnError {
    fn from(error: KvError) -> TxnError {
        let conflict = TxnError::serialization;
        match error {
            KvError::Pushed { key, .. } => conflict(Conflict::WasRead, Some(key), None),
            KvError::WriteTooOld { key, by, .. } => conflict(Conflict::Overwritten, Some(key), Some(by)),
            KvError::ReadChanged { key, by, .. } => conflict(Conflict::ReadChanged, Some(key), Some(by)),
            KvError::LockLost { key, by } => conflict(Conflict::LockLost, Some(key), Some(by)),
            KvError::GaveWay { key, holder } => conflict(Conflict::GaveWay, Some(key), Some(holder)),
            KvError::TxnAborted => conflict(Conflict::Aborted, None, None),
            KvError::LockNotAvailable { key, holder, timed_out } => {
                TxnError::LockNotAvailable { key, holder, timed_out }
            }
            KvError::Deadlock { cycle } => TxnError::Deadlock { cycle },
            KvError::BelowGcThreshold { at, threshold } => TxnError::SnapshotTooOld { at, floor: threshold },
            KvError::KeyExists { key } => TxnError::KeyExists { key },
            KvError::Evaluation { error } => TxnError::Evaluation { error },
            KvError::Corrupt { what } => TxnError::Corrupt { what },
            KvError::DiskFull { why } => TxnError::DiskFull { why },
            KvError::NotSupported { what } | KvError::Refused { why: what } => TxnError::NotSupported { what },
            KvError::TooLarge { bytes } => TxnError::TooLarge { bytes },
            KvError::TxnCommitted { at } => {
                TxnError::Corrupt { what: format!("a request of a transaction that is committed at {at}") }
            }
            KvError::Unavailable { range, .. } => TxnError::Unavailable { why: error.to_string(), range: Some(range) },
            KvError::NotLeader { .. }
            | KvError::StaleEpoch { .. }
            | KvError::RangeNotFound { .. }
            | KvError::Ambiguous { .. }
            | KvError::OracleUnavailable
            | KvError::Stopping { .. } => TxnError::Unavailable { why: error.to_string(), range: None },
        }
    }
}

pub(crate) fn unexpected(reply: &RangeReply) -> TxnError {
    TxnError::Corrupt { what: format!("unexpected response: {reply:?}") }
}
