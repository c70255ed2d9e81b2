//! The isolation level and the other options with which a transaction begins.

use std::time::Duration;

use env::FastPaths;
use keyspace::{Timestamp, TxnId};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Isolation {
    ReadCommitted,
    RepeatableRead,
    Serializable,
}

#[derive(Clone, Debug)]
pub struct TxnOptions {
    pub isolation: Isolation,
    pub read_only: bool,
    /// Read at this timestamp instead of a fresh one (`AS OF SYSTEM TIME`). Implies `read_only`.
    pub as_of: Option<Timestamp>,
    /// With `as_of`: a committing transaction on whose behalf the reads are made. They neither wait for its in-flight
    /// writes nor push it, and they see its intents.
    pub reads_for: Option<TxnId>,
    pub lock_timeout: Option<Duration>,
    pub fast_paths: FastPaths,
}

impl Default for TxnOptions {
    fn default() -> TxnOptions {
        TxnOptions {
            isolation: Isolation::Serializable,
            read_only: false,
            as_of: None,
            reads_for: None,
            lock_timeout: None,
            fast_paths: FastPaths::ALWAYS_ON,
        }
    }
}
