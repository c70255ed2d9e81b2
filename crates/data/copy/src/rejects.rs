//! `ON_ERROR ignore`: counts and reports the lines that are skipped because a field is not a value of its column's type.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use sqlstate::{Notice, SqlError, SqlResult};
use syntax::ast::{CopyOptions, CopyVerbosity};

use crate::session::Session;

/// The statement shares it with the thread that parses.
pub(crate) struct Rejects {
    notify: Box<dyn Fn(Notice) + Send + Sync>,
    limit: Option<u64>,
    verbosity: CopyVerbosity,
    count: AtomicU64,
}

impl Rejects {
    /// `None` if an error ends the statement.
    pub fn of(options: &CopyOptions, session: &dyn Session) -> Option<Arc<Rejects>> {
        let (limit, verbosity) = (options.reject_limit, options.verbosity);
        options
            .skips_errors?
            .then(|| Arc::new(Rejects { notify: session.notifier(), limit, verbosity, count: AtomicU64::new(0) }))
    }

    pub fn skip(&self, line: u64, column: &str, input: &str) -> SqlResult<()> {
        if self.verbosity == CopyVerbosity::Verbose {
            self.notice(format!(
                "skipping row due to data type incompatibility at line {line} for column \"{column}\": {input}"
            ));
        }
        let earlier = self.count.fetch_add(1, Ordering::Relaxed);
        if self.limit == Some(earlier) {
            let message = format!("skipped more than REJECT_LIMIT ({earlier}) rows due to data type incompatibility");
            return Err(SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, message));
        }
        Ok(())
    }

    pub fn report_total(&self) {
        let count = self.count.load(Ordering::Relaxed);
        if count > 0 && self.verbosity != CopyVerbosity::Silent {
            let rows = if count == 1 { "row was" } else { "rows were" };
            self.notice(format!("{count} {rows} skipped due to data type incompatibility"));
        }
    }

    fn notice(&self, message: String) {
        (self.notify)(Notice { severity: "NOTICE", error: SqlError::new(sqlstate::SUCCESSFUL_COMPLETION, message) });
    }
}
