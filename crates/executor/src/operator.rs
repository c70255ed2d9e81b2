//! The interface of operators.

use std::pin::Pin;
use std::task::{self, Poll};

use env::BoxFuture;
use expr::Row;

use super::Context;
use catalog::SqlResult;

pub trait Operator: Send {
    /// The next rows, at least one; `None` at the end, and again if asked again.
    ///
    /// This is not an `async_trait` method: the lifetime bounds that the macro adds keep rustc from caching its proofs
    /// that futures are `Send`, which makes checking this crate four times as slow.
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a>;

    /// How many rows it has changed, of an operator that changes rows.
    fn changed(&self) -> Option<u64> {
        None
    }
}

pub type BoxOperator<'p> = Box<dyn Operator + 'p>;

/// The future of [`Operator::next`]. Polling it polls the operators below, so it grows the stack for deep plans.
#[must_use = "an operator does nothing until this is awaited"]
pub struct NextBatch<'a>(BoxFuture<'a, SqlResult<Option<Vec<Row>>>>);

impl<'a> NextBatch<'a> {
    pub fn new(work: impl Future<Output = SqlResult<Option<Vec<Row>>>> + Send + 'a) -> NextBatch<'a> {
        NextBatch(Box::pin(work))
    }
}

impl Future for NextBatch<'_> {
    type Output = SqlResult<Option<Vec<Row>>>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut task::Context<'_>) -> Poll<Self::Output> {
        planner::plan::deeper(|| self.0.as_mut().poll(cx))
    }
}
