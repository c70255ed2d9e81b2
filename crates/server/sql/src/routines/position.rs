//! Places an error of a routine's body in the text that the client can see.

use sqlstate::SqlError;

/// Turns a position in a routine's body into an internal position, because the client did not send that text.
pub(super) fn in_body(body: &str, mut error: SqlError) -> SqlError {
    if let Some(position) = error.0.position.take() {
        (error.0.internal_query, error.0.internal_position) = (Some(body.to_owned()), Some(position));
    }
    error
}

/// Turns a position in a body into one in the statement that contains the body, if it does so verbatim.
pub(super) fn in_statement(statement: &str, body: &str, mut error: SqlError) -> SqlError {
    let (Some(position), Some(start)) = (error.0.position, statement.find(body)) else { return in_body(body, error) };
    error.0.position = Some(syntax::position(statement, start as u32) + position - 1);
    error
}
