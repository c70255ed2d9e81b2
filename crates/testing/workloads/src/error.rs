//! The error of a workload.

use std::fmt;
use std::path::Path;

#[derive(Clone, Debug)]
pub enum Error {
    /// The database broke one of the workload's invariants.
    Violation(String),
    /// The workload could not run, or its check could not be completed.
    Failed(String),
}

impl Error {
    pub(crate) fn on_file(action: &str, path: &Path, error: &std::io::Error) -> Error {
        Error::Failed(format!("cannot {action} {}: {error}", path.display()))
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Error::Violation(what) => write!(f, "VIOLATION: {what}"),
            Error::Failed(why) => f.write_str(why),
        }
    }
}

impl std::error::Error for Error {}

impl From<tokio_postgres::Error> for Error {
    fn from(error: tokio_postgres::Error) -> Error {
        Error::Failed(describe(&error))
    }
}

/// The server's message with its SQLSTATE, or the root cause of a connection error.
pub(crate) fn describe(error: &tokio_postgres::Error) -> String {
    let causes = std::iter::successors(Some::<&dyn std::error::Error>(error), |error| (*error).source());
    match error.as_db_error() {
        Some(db) => format!("{} (SQLSTATE {})", db.message(), db.code().code()),
        None => causes.last().map(ToString::to_string).unwrap_or_default(),
    }
}
