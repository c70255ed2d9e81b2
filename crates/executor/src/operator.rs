//! The interface of operators.

use std::pin::Pin;
use std::task::{self, Poll};

use catalog::SqlResult;
use env::BoxFuture;
use expr::Row;

use crate::batch::{Batch, Rows};
use crate::context::{Context, HeldRows};

pub trait Operator: Send {
    /// Returns at least one row, or `None` at the end and on every later call.
    ///
    /// This is not an `async_trait` method: the lifetime bounds that the macro adds keep rustc from caching its proofs
    /// that futures are `Send`, which makes checking this crate four times as slow.
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a>;

    /// The number of rows changed so far, if this operator modifies a table.
    fn changed(&self) -> Option<u64> {
        None
    }
}

pub type BoxOperator = Box<dyn Operator>;

/// The future of [`Operator::next`]. Polling it polls the operators below, so it grows the stack for deep plans.
#[must_use = "an operator does nothing until this is awaited"]
pub struct NextBatch<'a>(BoxFuture<'a, SqlResult<Option<Batch>>>);

impl<'a> NextBatch<'a> {
    pub fn new(work: impl Future<Output = SqlResult<Option<Batch>>> + Send + 'a) -> NextBatch<'a> {
        NextBatch(Box::pin(work))
    }
}

impl Future for NextBatch<'_> {
    type Output = SqlResult<Option<Batch>>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut task::Context<'_>) -> Poll<Self::Output> {
        planner::plan::deeper(|| self.0.as_mut().poll(cx))
    }
}

/// Materialises the remaining rows of an operator and charges them to the statement's memory budget.
pub async fn collect(operator: &mut dyn Operator, ctx: &Context) -> SqlResult<HeldRows> {
    let mut held = HeldRows::new(ctx);
    while let Some(batch) = operator.next(ctx).await? {
        held.extend(batch.into_rows())?;
    }
    Ok(held)
}

/// Reads an operator in smaller units than its batches.
pub struct BufferedInput {
    operator: BoxOperator,
    buffered: Rows,
}

impl BufferedInput {
    pub fn new(operator: BoxOperator) -> BufferedInput {
        BufferedInput { operator, buffered: Rows::default() }
    }

    /// Whether the next read has to ask the operator for another batch.
    pub fn is_drained(&self) -> bool {
        self.buffered.len() == 0
    }

    /// Between one and `rows_max` rows; `None` at the end.
    pub async fn next(&mut self, ctx: &Context, rows_max: usize) -> SqlResult<Option<Batch>> {
        if self.is_drained() {
            match self.operator.next(ctx).await? {
                Some(batch) if batch.len() > rows_max => self.buffered = batch.into_iter(),
                whole => return Ok(whole),
            }
        }
        Ok(self.buffered.next_batch(rows_max))
    }

    /// A copy of all remaining rows, if there are at most `rows_max`. They stay buffered either way.
    pub async fn peek_all(&mut self, ctx: &Context, rows_max: usize) -> SqlResult<Option<Batch>> {
        let mut rows = self.buffered.next_batch(usize::MAX).unwrap_or_default();
        while rows.len() <= rows_max
            && let Some(batch) = self.operator.next(ctx).await?
        {
            rows.append(batch);
        }
        let all = (rows.len() <= rows_max).then(|| rows.clone());
        self.buffered = rows.into_iter();
        Ok(all)
    }

    pub async fn next_row(&mut self, ctx: &Context) -> SqlResult<Option<Row>> {
        Ok(self.rows(ctx).await?.and_then(Iterator::next))
    }

    /// The buffered rows, at least one; `None` at the end.
    async fn rows(&mut self, ctx: &Context) -> SqlResult<Option<&mut Rows>> {
        if self.is_drained() {
            let Some(batch) = self.operator.next(ctx).await? else { return Ok(None) };
            ctx.yield_if_due().await?;
            self.buffered = batch.into_iter();
        }
        Ok(Some(&mut self.buffered))
    }
}
