//! Decides which errors are worth a retry, and when retries no longer help.

use sqlstate::SqlError;

/// A series of retries ends after this long without a retry. One that has lasted this long counts as persistent.
const SERIES_MS: u64 = 30_000;

/// A series of transient errors, between which a job stored no checkpoint.
#[derive(Clone, PartialEq, prost::Message)]
pub struct Retries {
    #[prost(uint64, tag = "1")]
    pub first_ms: u64,
    #[prost(uint64, tag = "2")]
    pub last_ms: u64,
    /// The SQLSTATE of the last error.
    #[prost(string, tag = "3")]
    pub sqlstate: String,
}

impl Retries {
    pub(crate) fn after(earlier: Option<&Retries>, error: &SqlError, now_ms: u64) -> Retries {
        let first_ms = earlier.filter(|earlier| earlier.lasts(now_ms)).map_or(now_ms, |earlier| earlier.first_ms);
        Retries { first_ms, last_ms: now_ms, sqlstate: error.state().to_owned() }
    }

    pub fn is_persistent(&self, now_ms: u64) -> bool {
        self.lasts(now_ms) && self.last_ms >= self.first_ms + SERIES_MS
    }

    fn lasts(&self, now_ms: u64) -> bool {
        now_ms < self.last_ms + SERIES_MS
    }
}

/// True for a conflict or an unavailable node or range, after which the same work may succeed.
pub fn is_transient(error: &SqlError) -> bool {
    use sqlstate::*;
    matches!(
        error.state(),
        SERIALIZATION_FAILURE
            | DEADLOCK_DETECTED
            | STATEMENT_COMPLETION_UNKNOWN
            | CANNOT_CONNECT_NOW
            | ADMIN_SHUTDOWN
            | CONNECTION_FAILURE
    )
}
