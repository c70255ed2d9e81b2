//! The isolation level and the other options with which a transaction begins.

use std::sync::atomic::{AtomicBool, AtomicU8, Ordering::Relaxed};
use std::time::Duration;

use env::FastPaths;
pub use keyspace::Isolation;
use keyspace::{Timestamp, TxnId};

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

/// The options that can change until the transaction's first read or write.
pub(crate) struct Modes {
    isolation: AtomicU8,
    is_read_only: AtomicBool,
}

impl Modes {
    pub fn new(isolation: Isolation, is_read_only: bool) -> Modes {
        Modes { isolation: AtomicU8::new(isolation as u8), is_read_only: AtomicBool::new(is_read_only) }
    }

    pub fn set(&self, isolation: Isolation, is_read_only: bool) {
        self.isolation.store(isolation as u8, Relaxed);
        self.is_read_only.store(is_read_only, Relaxed);
    }

    #[inline]
    pub fn isolation(&self) -> Isolation {
        const LEVELS: [Isolation; 3] = [Isolation::ReadCommitted, Isolation::RepeatableRead, Isolation::Serializable];
        LEVELS[usize::from(self.isolation.load(Relaxed))]
    }

    #[inline]
    pub fn is_read_only(&self) -> bool {
        self.is_read_only.load(Relaxed)
    }
}
