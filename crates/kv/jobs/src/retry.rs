//! Decides which errors are worth a retry.

use sqlstate::SqlError;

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
