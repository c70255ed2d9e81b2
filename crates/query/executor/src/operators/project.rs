//! Computes an output row from each input row.

use columnar::KeyFilter;
use env::BoxFuture;
use functions::Expr;
use planner::plan::Node;
use planner::plan::failure::can_fail;
use sqlstate::SqlResult;

use crate::deferred_error::DeferredError;
use crate::eval::may_wait;
use crate::expressions::Projection;
use crate::operator::BufferedInput;
use crate::plan_ref::node_part;
use crate::stepping::Step;
use crate::{Batch, BoxOperator, Context, Demand, NextBatch, Operator, PlanRef};

pub struct Project {
    input: BufferedInput,
    demand: Demand,
    step: Step,
    output: Output,
}

/// The part of the operator that does not borrow its input.
struct Output {
    projection: Projection,
    /// The input rows whose results did not fit into the last batch.
    rest: Option<Batch>,
    error: DeferredError,
}

impl Project {
    pub fn new(input: BoxOperator, plan: &PlanRef, demand: &Demand) -> Project {
        let exprs = node_part!(plan, Node::Project { exprs, .. } => exprs.as_slice());
        Project {
            input: BufferedInput::new(input),
            demand: demand.for_exprs(&exprs),
            step: Step::default(),
            output: Output { projection: Projection::new(exprs), rest: None, error: DeferredError::default() },
        }
    }

    pub fn with_step(self, step: Step) -> Project {
        Project { step, ..self }
    }
}

impl Output {
    /// The input itself, rearranged if necessary, if the expressions compute nothing. Otherwise it is given back.
    fn moved(&self, input: Batch) -> Result<Batch, Batch> {
        let exprs = self.projection.exprs();
        if exprs.len() == input.width() && (0..exprs.len()).all(|at| input_column(exprs, at) == Some(at)) {
            return Ok(input);
        }
        match (input.len() > exprs.len()).then(|| moved_columns(exprs)).flatten() {
            Some(sources) => Ok(input.rearrange(&sources)),
            None => Err(input),
        }
    }

    fn compute_now(&mut self, ctx: &Context, input: Batch) -> SqlResult<Option<Batch>> {
        self.moved(input).map(Some).or_else(|input| {
            let mut output = Batch::default();
            let outcome = self.projection.apply_now(ctx, &input, &mut output);
            self.error.batch(output, outcome)
        })
    }

    async fn compute(&mut self, ctx: &Context, input: NextBatch<'_>) -> SqlResult<Option<Batch>> {
        let Some(input) = input.await? else { return Ok(None) };
        ctx.step().await?;
        let input = match self.moved(input) {
            Ok(moved) => return Ok(Some(moved)),
            Err(input) => input,
        };
        let mut output = Batch::default();
        let outcome = self.projection.apply(ctx, &input, &mut output).await;
        self.finish(input, output, outcome)
    }

    async fn resume(&mut self, ctx: &Context, rest: Batch) -> SqlResult<Option<Batch>> {
        ctx.yield_if_due().await?;
        let mut output = Batch::default();
        let outcome = self.projection.resume(ctx, &rest, &mut output).await;
        self.finish(rest, output, outcome)
    }

    fn finish(&mut self, mut input: Batch, output: Batch, outcome: SqlResult<()>) -> SqlResult<Option<Batch>> {
        self.rest = (output.len() < input.len()).then(|| input.split_off(output.len()));
        self.error.batch(output, outcome)
    }
}

/// The input column that the expression at `position` only repeats.
pub fn input_column(exprs: &[Expr], position: usize) -> Option<usize> {
    if let Some(Expr::Column { index, .. }) = exprs.get(position) { Some(*index) } else { None }
}

/// The argument of [`Batch::rearrange`], if the expressions are distinct columns and NULLs.
fn moved_columns(exprs: &[Expr]) -> Option<Vec<Option<usize>>> {
    let mut sources = Vec::new();
    for expr in exprs {
        sources.push(match expr {
            Expr::Column { index, .. } if !sources.contains(&Some(*index)) => Some(*index),
            Expr::Const { value, .. } if value.is_null() => None,
            _ => return None,
        });
    }
    Some(sources)
}

impl Operator for Project {
    fn reset(&mut self) -> bool {
        self.output.rest = None;
        self.output.projection.reset();
        self.output.error.raise().is_ok() && self.input.reset()
    }

    fn restrict(&mut self, column: usize, filter: &KeyFilter) {
        if let Some(column) = input_column(self.output.projection.exprs(), column) {
            self.input.restrict(column, filter);
        }
    }

    fn skip<'a>(&'a mut self, ctx: &'a Context, rows: usize) -> Option<BoxFuture<'a, SqlResult<usize>>> {
        let is_silent = self.output.projection.exprs().iter().all(|expr| !can_fail(expr) && !may_wait(expr));
        if is_silent { self.input.skip(ctx, rows) } else { None }
    }

    fn detach<'a>(&'a mut self, ctx: &'a Context, rows: usize) -> Option<BoxFuture<'a, SqlResult<()>>> {
        if self.output.projection.exprs().iter().any(may_wait) {
            return None;
        }
        if !self.step.is_limited() {
            return self.input.detach(ctx, rows);
        }
        Some(Box::pin(self.input.spool(ctx, rows)))
    }

    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        let output = &mut self.output;
        if let Err(error) = output.error.raise() {
            return NextBatch::Ready(Err(error));
        }
        if let Some(rest) = output.rest.take() {
            return NextBatch::new(output.resume(ctx, rest));
        }
        match self.input.next(ctx, self.demand.rows().min(self.step.rows())) {
            NextBatch::Ready(Ok(Some(input))) if output.projection.is_immediate(input.len()) && ctx.may_go_on() => {
                NextBatch::Ready(output.compute_now(ctx, input))
            }
            end @ NextBatch::Ready(Ok(None) | Err(_)) => end,
            input => NextBatch::new(output.compute(ctx, input)),
        }
    }
}
