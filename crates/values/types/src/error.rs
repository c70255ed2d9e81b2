//! Errors of evaluation, with PostgreSQL's SQLSTATE and wording.

use sqlstate::SqlError;

pub fn invalid_syntax(type_name: &str, text: &str) -> SqlError {
    SqlError::new(
        sqlstate::INVALID_TEXT_REPRESENTATION,
        format!("invalid input syntax for type {type_name}: \"{text}\""),
    )
}
