//! The interface of operators.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{self, Poll};

use columnar::KeyFilter;
use env::BoxFuture;
use planner::plan::{Plan, deeper};
use sqlstate::{SqlError, SqlResult};
use types::Row;

use crate::batch::{Batch, Rows};
use crate::context::{Context, HeldRows};
use crate::deferred_error::is_caused_by_row;
use crate::spill::{Run, Spool};

pub trait Operator: Send {
    /// Returns at least one row, or `None` at the end and on every later call. The call itself may do the work, so its result
    /// must be awaited.
    ///
    /// This is not an `async_trait` method: the lifetime bounds that the macro adds keep rustc from caching its proofs
    /// that futures are `Send`, which makes checking this crate four times as slow.
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a>;

    /// Ends a run, finished or not, and leaves the operator and its inputs as they were opened. Returns false if that is not
    /// possible; the tree must then be dropped.
    ///
    /// The next run has the same catalog, the settings of its plan, and the same `session_replication_role` and fast paths.
    /// The operator keeps what it has derived from those, and small empty buffers. It releases everything else now, because the
    /// parameters and the transaction may change. An operator that has failed is not reset.
    #[must_use]
    fn reset(&mut self) -> bool {
        false
    }

    /// Announces that the consumer discards the rows whose value in `column` does not pass `filter`. The operator may
    /// leave any of them out. Only an operator that has no effects, and whose expressions cannot fail, is told.
    fn restrict(&mut self, _column: usize, _filter: &KeyFilter) {}

    /// Before the first `next`, passes over at most so many rows without producing them, and returns their number. `None` if
    /// the operator cannot, or if producing them could fail or have an effect.
    fn skip<'a>(&'a mut self, _ctx: &'a Context, _rows: usize) -> Option<BoxFuture<'a, SqlResult<usize>>> {
        None
    }

    /// Reads all that so many further rows need from the transaction, but leaves the expressions that depend on settings for
    /// `next`. No more rows may be requested afterwards. `None` if there are no such expressions, or the operator cannot.
    fn detach<'a>(&'a mut self, _ctx: &'a Context, _rows: usize) -> Option<BoxFuture<'a, SqlResult<()>>> {
        None
    }

    /// The number of rows changed so far, if this operator modifies a table.
    fn changed(&self) -> Option<u64> {
        None
    }
}

pub type BoxOperator = Box<dyn Operator>;

/// Whether the plan is small enough for [`Operator::reset`], which recurses without growing the stack.
pub fn may_reset(plan: &Plan) -> bool {
    const NODES_MAX: usize = 256;
    plan.nodes().nth(NODES_MAX).is_none()
}

/// The arguments of calls of [`Operator::restrict`].
pub type KeyFilters = Vec<(usize, KeyFilter)>;

/// The future of [`Operator::next`]. Polling it polls the operators below, so it grows the stack for deep plans.
#[must_use = "an operator does nothing until this is awaited"]
pub enum NextBatch<'a> {
    /// The operator had little to do and nothing to wait for, so it needs no allocated future.
    Ready(SqlResult<Option<Batch>>),
    Pending(BoxFuture<'a, SqlResult<Option<Batch>>>),
}

impl<'a> NextBatch<'a> {
    pub fn new(work: impl Future<Output = SqlResult<Option<Batch>>> + Send + 'a) -> NextBatch<'a> {
        NextBatch::Pending(Box::pin(work))
    }

    /// The end of the rows.
    pub fn end() -> NextBatch<'a> {
        NextBatch::Ready(Ok(None))
    }
}

impl Future for NextBatch<'_> {
    type Output = SqlResult<Option<Batch>>;

    fn poll(mut self: Pin<&mut Self>, cx: &mut task::Context<'_>) -> Poll<Self::Output> {
        match &mut *self {
            NextBatch::Ready(result) => Poll::Ready(std::mem::replace(result, Ok(None))),
            NextBatch::Pending(work) => deeper(|| work.as_mut().poll(cx)),
        }
    }
}

/// Calls an input outside a future. A chain of such calls grows the stack as polling does.
fn next_below<'a>(input: &'a mut BoxOperator, ctx: &'a Context) -> NextBatch<'a> {
    deeper(move || input.next(ctx))
}

/// Materialises the remaining rows of an operator and charges them to the statement's memory budget.
pub async fn collect(operator: &mut dyn Operator, ctx: &Context) -> SqlResult<HeldRows> {
    let mut held = HeldRows::new(ctx);
    while let Some(batch) = operator.next(ctx).await? {
        held.extend(batch.into_rows())?;
    }
    Ok(held)
}

/// Reads an operator in smaller units than its batches, or ahead of the consumer.
pub struct BufferedInput {
    operator: BoxOperator,
    /// The rest of the current batch, and the batches after it.
    buffered: Rows,
    ahead: VecDeque<Batch>,
}

impl BufferedInput {
    pub fn new(operator: BoxOperator) -> BufferedInput {
        BufferedInput { operator, buffered: Rows::default(), ahead: VecDeque::new() }
    }

    /// Whether the current batch has been consumed.
    pub fn is_drained(&self) -> bool {
        self.buffered.len() == 0
    }

    /// See [`Operator::reset`].
    pub fn reset(&mut self) -> bool {
        (self.buffered, self.ahead) = Default::default();
        self.operator.reset()
    }

    /// See [`Operator::restrict`].
    pub fn restrict(&mut self, column: usize, filter: &KeyFilter) {
        self.operator.restrict(column, filter);
    }

    /// See [`Operator::skip`].
    pub fn skip<'a>(&'a mut self, ctx: &'a Context, rows: usize) -> Option<BoxFuture<'a, SqlResult<usize>>> {
        self.operator.skip(ctx, rows)
    }

    /// See [`Operator::detach`].
    pub fn detach<'a>(&'a mut self, ctx: &'a Context, rows: usize) -> Option<BoxFuture<'a, SqlResult<()>>> {
        self.operator.detach(ctx, rows)
    }

    /// Detaches the operator, or else replaces it by its next `rows` rows. The error of a row waits until that row is read.
    pub async fn spool(&mut self, ctx: &Context, rows: usize) -> SqlResult<()> {
        if let Some(detaching) = self.operator.detach(ctx, rows) {
            return detaching.await;
        }
        let mut spooled = Spooled::default();
        match spooled.read(ctx, &mut *self.operator, rows.saturating_sub(self.buffered.len())).await {
            Err(error) if !is_caused_by_row(&error) => return Err(error),
            outcome => spooled.error = outcome.err(),
        }
        self.operator = Box::new(spooled);
        Ok(())
    }

    /// Between one and `rows_max` rows; `None` at the end.
    pub fn next<'a>(&'a mut self, ctx: &'a Context, rows_max: usize) -> NextBatch<'a> {
        let BufferedInput { operator, buffered, ahead } = self;
        if buffered.len() > 0 {
            return NextBatch::Ready(Ok(buffered.next_batch(rows_max)));
        }
        let mut first_rows = move |batch: Option<Batch>| match batch {
            Some(batch) if batch.len() > rows_max => {
                *buffered = batch.into_iter();
                buffered.next_batch(rows_max)
            }
            whole => whole,
        };
        let whole = match ahead.pop_front() {
            None => next_below(operator, ctx),
            read => NextBatch::Ready(Ok(read)),
        };
        match whole {
            NextBatch::Ready(batch) => NextBatch::Ready(batch.map(&mut first_rows)),
            pending if rows_max == usize::MAX => pending,
            pending => NextBatch::new(async move { pending.await.map(first_rows) }),
        }
    }

    /// Makes `rows` the next to be read. The current batch must have been consumed.
    pub fn put_back(&mut self, rows: Batch) {
        debug_assert!(self.is_drained());
        self.buffered = rows.into_iter();
    }

    /// Buffers one more batch, which later reads return; `None` at the end.
    pub async fn read_ahead(&mut self, ctx: &Context) -> SqlResult<Option<&Batch>> {
        let Some(batch) = self.operator.next(ctx).await? else { return Ok(None) };
        self.ahead.push_back(batch);
        Ok(self.ahead.back())
    }

    pub async fn next_row(&mut self, ctx: &Context) -> SqlResult<Option<Row>> {
        if self.is_drained() {
            let Some(batch) = self.next(ctx, usize::MAX).await? else { return Ok(None) };
            ctx.yield_if_due().await?;
            self.buffered = batch.into_iter();
        }
        Ok(self.buffered.next())
    }
}

/// The rows that an operator has returned ahead of its consumer.
#[derive(Default)]
struct Spooled {
    rows: Spool,
    position: usize,
    /// It follows the rows.
    error: Option<SqlError>,
}

impl Spooled {
    async fn read(&mut self, ctx: &Context, input: &mut dyn Operator, rows: usize) -> SqlResult<()> {
        while self.rows.len() < rows {
            let Some(batch) = input.next(ctx).await? else { break };
            self.rows.append(ctx, batch)?;
        }
        Ok(())
    }
}

impl Operator for Spooled {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            ctx.yield_if_due().await?;
            match self.rows.batch_at(&mut self.position)? {
                None => self.error.clone().map_or(Ok(None), Err),
                batch => Ok(batch),
            }
        })
    }
}

impl Operator for Run {
    fn next<'a>(&'a mut self, _ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::Ready(self.read())
    }
}
