//! Decides whether an index is worth suggesting for a statement.
//!
//! An index is suggested if a statement reads at least 1,000 rows of an analysed table, and would read at most a tenth
//! of them with it. Expressions, `OR`, `LIKE`, `min`, `max`, statements within routines and the cost to writes are not
//! considered.

use planner::optimise::IndexCandidate;
use planner::statistics::TableStatistics;

use crate::proto::{IndexAdvice, Statement};

/// A smaller scan is fast enough.
const ROWS_READ_MIN: f64 = 1000.0;
/// The index must reduce the rows by this factor, since each then costs a lookup in the table.
const GAIN_MIN: f64 = 10.0;

pub(crate) fn judge(
    candidate: &IndexCandidate,
    statement: &Statement,
    statistics: &TableStatistics,
) -> Option<IndexAdvice> {
    let (rows_read, estimated) = candidate.estimate(statistics);
    // If calls have returned more rows on average than were estimated, use that count.
    let rows_needed = estimated.max(statement.rows as f64 / statement.calls.max(1) as f64).max(1.0);
    (rows_read >= ROWS_READ_MIN.max(GAIN_MIN * rows_needed)).then(|| IndexAdvice {
        columns: candidate.columns().map(|column| column.0).collect(),
        statement: statement.text.clone(),
        calls: statement.calls + statement.errors,
        total_micros: statement.total_micros,
        rows_read,
        rows_needed,
    })
}
