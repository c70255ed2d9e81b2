//! The check that a change fits what an incremental view has stored.

use sqlstate::{SqlError, SqlResult};

/// Fails unless a delta agrees with what is stored. A function that is wrongly declared immutable can break that.
pub(super) fn require_consistent(holds: bool) -> SqlResult<()> {
    if holds {
        return Ok(());
    }
    Err(SqlError::new(sqlstate::DATA_CORRUPTED, "a change does not match the contents of the materialized view"))
}
