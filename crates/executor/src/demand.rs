//! How many rows are wanted of an operator.
//!
//! Operators work in batches, and a batch is more than a LIMIT or a cursor may take. That matters where making a row
//! leaves something behind: a lock, a number drawn from a sequence. What does so asks its [`Demand`] and makes no more
//! rows than it says. All others work as ever, and hand the demand on to the input whose rows they pass on.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};

use expr::{Expr, Row};

use super::{BoxOperator, Context};
use catalog::SqlResult;
use planner::plan::expression::is_volatile;

/// By default all rows are wanted.
#[derive(Clone, Default)]
pub struct Demand(Option<Arc<AtomicUsize>>);

impl Demand {
    /// Of somebody who says before each batch how many rows it may have.
    pub fn stated() -> Demand {
        Demand(Some(Arc::new(AtomicUsize::new(usize::MAX))))
    }

    pub fn state(&self, rows: usize) {
        if let Some(stated) = &self.0 {
            stated.store(rows, Ordering::Relaxed);
        }
    }

    /// Rows that are wanted now, at least one.
    pub fn rows(&self) -> usize {
        self.0.as_ref().map_or(usize::MAX, |stated| stated.load(Ordering::Relaxed).max(1))
    }

    /// Could evaluating the expression for rows that are not wanted do harm?
    pub fn concerns(&self, expr: &Expr) -> bool {
        self.0.is_some() && is_volatile(expr)
    }

    /// What these expressions have to heed of it.
    pub fn on(&self, exprs: &[Expr]) -> Demand {
        if exprs.iter().any(|expr| self.concerns(expr)) { self.clone() } else { Demand::default() }
    }
}

/// An input whose batches are taken in pieces.
pub struct Pieces<'p> {
    input: BoxOperator<'p>,
    /// Read, and not wanted so far.
    waiting: std::vec::IntoIter<Row>,
}

impl<'p> Pieces<'p> {
    pub fn new(input: BoxOperator<'p>) -> Pieces<'p> {
        Pieces { input, waiting: Vec::new().into_iter() }
    }

    /// The next rows, at least one and at most `most`; `None` at the end.
    pub async fn next(&mut self, ctx: &Context, most: usize) -> SqlResult<Option<Vec<Row>>> {
        if self.waiting.as_slice().is_empty() {
            let Some(rows) = self.input.next(ctx).await? else { return Ok(None) };
            if rows.len() <= most {
                return Ok(Some(rows));
            }
            self.waiting = rows.into_iter();
        }
        Ok(Some(self.waiting.by_ref().take(most).collect()))
    }
}
