//! Set-returning functions in a select list. Each input row yields as many rows as its longest set has.

use planner::plan::{Node, SetCall, SetExpr};
use sqlstate::SqlResult;
use types::{Datum, Row};

use super::set_rows::SetRows;
use crate::batch::COMPUTED_BYTES;
use crate::deferred_error::DeferredError;
use crate::expressions::Evaluator;
use crate::operator::BufferedInput;
use crate::plan_ref::node_part;
use crate::stepping::Step;
use crate::{Batch, BoxOperator, Context, Demand, NextBatch, Operator, PlanRef};

pub struct ProjectSet {
    input: BufferedInput,
    exprs: PlanRef<Vec<SetExpr>>,
    evaluator: Evaluator,
    /// Calling the functions for surplus input rows could have a visible effect.
    is_volatile: bool,
    demand: Demand,
    step: Step,
    /// The input row that is being expanded, and its sets.
    current: Option<(Row, SetRows)>,
    error: DeferredError,
}

impl ProjectSet {
    pub fn new(input: BoxOperator, plan: &PlanRef, demand: &Demand, step: Step) -> ProjectSet {
        ProjectSet {
            input: BufferedInput::new(input),
            exprs: node_part!(plan, Node::ProjectSet { exprs, .. } => exprs),
            evaluator: Evaluator::for_node(&plan.node),
            is_volatile: plan.node.is_volatile(),
            demand: demand.clone(),
            step,
            current: None,
            error: DeferredError::default(),
        }
    }

    async fn fill(&mut self, ctx: &Context, output: &mut Batch) -> SqlResult<()> {
        let mut bytes = 0;
        while !output.is_full() && bytes < COMPUTED_BYTES && output.len() < self.step.rows() {
            ctx.step().await?;
            let is_batch_done = self.current.is_none() && self.input.is_drained();
            if is_batch_done && self.step.ends_with_batch && !output.is_empty() {
                break;
            }
            let may_stop = self.is_volatile || is_batch_done;
            if may_stop && output.len() >= self.demand.rows() {
                break;
            }
            let Some((input, sets)) = &mut self.current else {
                let Some(row) = self.input.next_row(ctx).await? else { break };
                let calls: Vec<&SetCall> = self.exprs.iter().filter_map(SetExpr::call).collect();
                let sets = SetRows::start(ctx, self.evaluator, &calls, &row).await?;
                self.current = Some((row, sets));
                continue;
            };
            let Some(from_sets) = sets.next(ctx)? else {
                self.current = None;
                continue;
            };
            let mut row = Row::with_capacity(self.exprs.len() + from_sets.len());
            let mut from_sets = from_sets.into_iter();
            for expr in self.exprs.iter() {
                match expr {
                    SetExpr::Scalar(expr) => row.push(self.evaluator.value(ctx, expr, input).await?),
                    SetExpr::Set(call) => row.extend(from_sets.by_ref().take(call.columns.len())),
                }
            }
            bytes += row.iter().map(Datum::shallow_bytes).sum::<usize>();
            output.push(row);
        }
        Ok(())
    }
}

impl Operator for ProjectSet {
    fn reset(&mut self) -> bool {
        // The error may be that of an input.
        if self.error.raise().is_err() {
            return false;
        }
        self.current = None;
        self.input.reset()
    }

    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            self.error.raise()?;
            let mut output = Batch::default();
            let outcome = self.fill(ctx, &mut output).await;
            self.error.batch(output, outcome)
        })
    }
}
