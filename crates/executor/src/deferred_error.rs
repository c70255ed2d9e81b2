//! An error in the middle of a batch waits until the rows before it have been consumed.
//!
//! PostgreSQL computes one row at a time, so a row beyond a LIMIT cannot make a query fail. Operators here work in
//! batches. They return the rows before the failing one, and raise the error only if they are asked for more.

use expr::Row;

use catalog::SqlError;
use catalog::SqlResult;

#[derive(Default)]
pub struct DeferredError(Option<SqlError>);

impl DeferredError {
    /// Called before an operator makes its next batch.
    pub fn raise(&self) -> SqlResult<()> {
        self.0.clone().map_or(Ok(()), Err)
    }

    /// What `Operator::next` returns, given the rows made so far and how making them ended.
    pub fn batch(&mut self, rows: Vec<Row>, outcome: SqlResult<()>) -> SqlResult<Option<Vec<Row>>> {
        match outcome {
            Err(error) if rows.is_empty() || !is_caused_by_row(&error) => return Err(error),
            outcome => self.0 = outcome.err(),
        }
        Ok(Some(rows).filter(|rows| !rows.is_empty()))
    }
}

/// A cardinality violation or a data exception.
fn is_caused_by_row(error: &SqlError) -> bool {
    error.state().starts_with("21") || error.state().starts_with("22")
}
