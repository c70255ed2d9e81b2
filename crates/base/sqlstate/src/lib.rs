//! SQLSTATE codes, and [`SqlError`], the error type of everything that reports to a SQL client.

mod codes;
mod error;
mod kind;

pub use codes::*;
pub use error::{
    NO_QUORUM, Notice, Retry, SCHEMA_CHANGED, Severity, SqlError, SqlFailure, SqlResult, SqlState, TRY_AGAIN,
};
pub use kind::ErrorKind;
