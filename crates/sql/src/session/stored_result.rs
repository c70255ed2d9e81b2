//! The result of a statement that runs to its end at the first Execute, but whose rows are fetched with a row limit:
//! `INSERT … RETURNING`, SHOW, FETCH and the like.

use std::collections::VecDeque;

use expr::{EvalContext, Row};

use super::Output;
use super::held::Held;
use super::run::Outcome;
use catalog::SqlResult;

pub(crate) struct StoredResult {
    outcome: Outcome,
    held: Held,
    /// Taken from `held` and not yet sent.
    ready: VecDeque<Row>,
}

impl StoredResult {
    pub fn new(outcome: Outcome, held: Held) -> StoredResult {
        StoredResult { outcome, held, ready: VecDeque::new() }
    }

    /// Sends up to `rows_max` rows, then PortalSuspended if that many were sent, else CommandComplete.
    pub async fn fetch(&mut self, rows_max: usize, eval: &EvalContext<'_>, out: &mut dyn Output) -> SqlResult<()> {
        let fields = self.outcome.columns.fields().unwrap_or_default();
        let mut sent = 0;
        while sent < rows_max {
            if self.ready.is_empty() {
                self.ready = self.held.pop()?.into();
            }
            let rows: Vec<Row> = self.ready.drain(..self.ready.len().min(rows_max - sent)).collect();
            if rows.is_empty() {
                return out.complete(&with_count(&self.outcome.tag, sent));
            }
            sent += rows.len();
            out.rows(fields, &rows, eval).await?;
        }
        out.suspended()
    }
}

/// As in PostgreSQL, a tag that ends in a count has that of the last Execute.
fn with_count(tag: &str, rows: usize) -> String {
    match tag.rsplit_once(' ') {
        Some((command, count)) if count.parse::<u64>().is_ok() => format!("{command} {rows}"),
        _ => tag.to_owned(),
    }
}
