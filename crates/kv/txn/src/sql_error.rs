//! The SQLSTATE and the wording with which a client sees each error of a transaction.

use sqlstate::{NO_QUORUM, Retry, SCHEMA_CHANGED, SqlError, TRY_AGAIN};

use crate::error::{Conflict, TxnError};

impl From<TxnError> for SqlError {
    fn from(error: TxnError) -> SqlError {
        use TxnError as E;
        let serialization = "could not serialize access due to concurrent update";
        match error {
            E::StatementRestart { newer } => SqlError::new(sqlstate::SERIALIZATION_FAILURE, serialization)
                .conflict_at(Some(newer.key))
                .with_detail(format!("{} Other transaction: {}.", Conflict::Overwritten, newer.by.0))
                .with_hint(TRY_AGAIN)
                .retryable(Retry::Statement),
            E::Serialization { why, key, other } => {
                let message = match why {
                    Conflict::ReadChanged | Conflict::WasRead => {
                        "could not serialize access due to read/write dependencies among transactions"
                    }
                    _ => serialization,
                };
                let mut detail = why.to_string();
                if let Some(other) = other {
                    detail.push_str(&format!(" Other transaction: {}.", other.0));
                }
                SqlError::new(sqlstate::SERIALIZATION_FAILURE, message)
                    .conflict_at(key)
                    .with_detail(detail)
                    .with_hint(TRY_AGAIN)
                    .retryable(Retry::Transaction)
            }
            E::SchemaChanged { what } => SqlError::new(sqlstate::SERIALIZATION_FAILURE, SCHEMA_CHANGED)
                .with_detail(what)
                .with_hint(TRY_AGAIN)
                .retryable(Retry::Transaction),
            E::NeedsTimestamp => SqlError::new(sqlstate::SERIALIZATION_FAILURE, E::NeedsTimestamp.to_string())
                .with_hint(TRY_AGAIN)
                .retryable(Retry::Transaction),
            E::Deadlock { cycle } => SqlError::new(sqlstate::DEADLOCK_DETECTED, "deadlock detected")
                .with_detail(cycle.iter().map(ToString::to_string).collect::<Vec<_>>().join(" waits for "))
                .with_hint("See server log for query details."),
            E::LockNotAvailable { timed_out: true, .. } => {
                SqlError::new(sqlstate::LOCK_NOT_AVAILABLE, "canceling statement due to lock timeout")
            }
            E::LockNotAvailable { timed_out: false, key, holder } => {
                SqlError::new(sqlstate::LOCK_NOT_AVAILABLE, "could not obtain lock on row")
                    .conflict_at(Some(key))
                    .with_detail(format!("Transaction {holder} holds it."))
            }
            E::OutcomeUnknown { why } => SqlError::new(sqlstate::STATEMENT_COMPLETION_UNKNOWN, "the outcome of the transaction is unknown")
                .with_detail(why)
                .with_hint("It may have committed. Check its effects before you retry it."),
            E::Unavailable { why, range } => {
                let mut error = SqlError::new(sqlstate::CANNOT_CONNECT_NOW, why).with_hint(NO_QUORUM);
                error.0.range = range;
                error
            }
            E::Evaluation { error } => SqlError::decode(&error).unwrap_or_else(|| {
                SqlError::new(sqlstate::INTERNAL_ERROR, "a pushed-down expression failed with an unreadable error")
            }),
            E::KeyExists { .. } => SqlError::new(sqlstate::UNIQUE_VIOLATION, "duplicate key value violates unique constraint"),
            E::SnapshotTooOld { at, floor } => SqlError::new(sqlstate::SNAPSHOT_TOO_OLD, "snapshot too old")
                .with_detail(format!("Reading at {at}; versions are kept from {floor} on."))
                .with_hint("Versions that have been replaced are kept for cairn.history_retention."),
            E::ReadOnly => SqlError::new(sqlstate::READ_ONLY_SQL_TRANSACTION, "cannot execute a writing statement in a read-only transaction"),
            E::DiskFull { why } => SqlError::new(sqlstate::DISK_FULL, "a disk is nearly full")
                .with_detail(why)
                .with_hint("DELETE, DROP and TRUNCATE are still possible, and CALL cairn.collect_garbage() frees their space at once. You can also free disk space or add a node."),
            E::Misplaced { what, why, is_moving: true } => SqlError::new(sqlstate::CANNOT_CONNECT_NOW, what)
                .with_detail(why)
                .with_hint("Retry once cairn.ranges shows no violation for the table."),
            E::Misplaced { what, why, is_moving: false } => SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, what)
                .with_detail(why)
                .with_hint("Start more nodes with such a locality, or change the parameter \"replicas\" or \"constraints\" of the table."),
            E::OutOfMemory { why } => SqlError::new(sqlstate::OUT_OF_MEMORY, "out of memory").with_detail(why),
            too_large @ E::TooLarge { .. } => SqlError::new(sqlstate::PROGRAM_LIMIT_EXCEEDED, too_large.to_string()),
            E::Corrupt { what } => SqlError::new(sqlstate::DATA_CORRUPTED, what),
            E::NotSupported { what } => SqlError::not_supported(what),
        }
    }
}

/// The SQLSTATEs, or their classes, whose built-in messages and hints name only objects and resources.
const STATES_WITHOUT_VALUES: [&str; 12] = ["08", "0A", "23", "25", "28", "40", "42501", "53", "55", "57", "58", "72"];

/// Removes what may quote a row of a constrained table from an error that a job will store in the system range or log.
pub fn without_values(mut error: SqlError) -> SqlError {
    // An error with a context may have been raised by a function, with any text.
    let is_plain = error.0.context.is_none() && STATES_WITHOUT_VALUES.iter().any(|it| error.state().starts_with(it));
    if !is_plain {
        error.0.message = format!("an error with SQLSTATE {} occurred", error.state());
        (error.0.hint, error.0.context) = (None, None);
    } else if error.0.detail.is_none() {
        return error;
    }
    error.with_detail("The details are withheld, because they may have values of a table with constraints.")
}
