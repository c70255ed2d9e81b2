//! Errors of evaluation, with PostgreSQL's SQLSTATE and wording.

pub use sqlstate::{SqlError as EvalError, SqlResult as EvalResult, SqlState};

pub fn invalid_syntax(type_name: &str, text: &str) -> EvalError {
    EvalError::new(
        sqlstate::INVALID_TEXT_REPRESENTATION,
        format!("invalid input syntax for type {type_name}: \"{text}\""),
    )
}
