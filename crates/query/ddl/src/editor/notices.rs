//! The notices and warnings of a statement, including those by which IF [NOT] EXISTS replaces an error.

use sqlstate::{Notice, SqlError, SqlResult};

use super::lookup::is_missing;
use crate::services::Client;

#[derive(Clone, Copy)]
pub struct Notices<'a>(pub(super) &'a dyn Client);

impl Notices<'_> {
    pub fn notice(self, state: &'static str, message: impl Into<String>) {
        self.notice_error(SqlError::new(state, message));
    }

    pub fn notice_error(self, error: SqlError) {
        self.0.notice(Notice { severity: "NOTICE", error });
    }

    pub fn warning(self, state: &'static str, message: impl Into<String>) {
        self.0.notice(Notice { severity: "WARNING", error: SqlError::new(state, message) });
    }

    /// Fails with an error about a missing or duplicate object, unless IF [NOT] EXISTS turns it into a notice.
    pub fn skip_or_fail(self, may_skip: bool, error: SqlError) -> SqlResult<()> {
        if !may_skip {
            return Err(error);
        }
        let mut notice = SqlError::new(sqlstate::SUCCESSFUL_COMPLETION, format!("{}, skipping", error.0.message));
        if !is_missing(&error) && error.state() != sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE {
            notice.0.state = error.0.state;
        }
        self.notice_error(notice);
        Ok(())
    }
}
