//! An error in the middle of a batch waits until the rows before it have been consumed.
//!
//! PostgreSQL computes one row at a time, so a row beyond a LIMIT cannot make a query fail. Operators here work in
//! batches. They return the rows before the failing one, and raise the error only if they are asked for more.

use sqlstate::{SqlError, SqlResult};

use crate::batch::Batch;

#[derive(Default)]
pub struct DeferredError(Option<SqlError>);

impl DeferredError {
    /// Called before an operator makes its next batch.
    pub fn raise(&self) -> SqlResult<()> {
        self.0.clone().map_or(Ok(()), Err)
    }

    /// The result of `Operator::next`, given the rows produced so far and the outcome of producing them.
    pub fn batch(&mut self, rows: Batch, outcome: SqlResult<()>) -> SqlResult<Option<Batch>> {
        match outcome {
            Err(error) if rows.is_empty() || !is_caused_by_row(&error) => return Err(error),
            outcome => self.0 = outcome.err(),
        }
        Ok(rows.non_empty())
    }
}

/// Whether the error concerns only the values of one row, and has left no writes to undo.
pub fn is_caused_by_row(error: &SqlError) -> bool {
    use sqlstate::{
        CHECK_VIOLATION, INVALID_NAME, INVALID_SCHEMA_NAME, NOT_NULL_VIOLATION, UNDEFINED_FUNCTION, UNDEFINED_OBJECT,
        UNDEFINED_TABLE,
    };
    match error.state() {
        _ if error.0.needs_rollback => false,
        // A constraint of a domain.
        CHECK_VIOLATION | NOT_NULL_VIOLATION => error.0.table.is_none(),
        // A value that names an object, as in a cast to `regclass`.
        INVALID_NAME | INVALID_SCHEMA_NAME | UNDEFINED_FUNCTION | UNDEFINED_OBJECT | UNDEFINED_TABLE => true,
        _ => error.kind().is_caused_by_values(),
    }
}
