//! Computes a value once, and runs a plan that has it as a parameter. An error of the value is raised only if a row needs it.

use planner::plan::{Node, Plan};
use sqlstate::{Retry, Severity, SqlError, SqlResult};

use crate::deferred_error::is_caused_by_row;
use crate::scope::Opener;
use crate::{BoxOperator, Context, Demand, NextBatch, Operator, PlanRef, Scope};

pub struct InitPlan {
    plan: PlanRef,
    slot: usize,
    scope: Scope,
    open: Opener,
    demand: Demand,
    value: BoxOperator,
    body: BoxOperator,
    /// The context with the slot filled.
    body_ctx: Option<Context>,
    /// The error of `value`.
    failure: Option<SqlError>,
}

impl InitPlan {
    pub fn open(plan: &PlanRef, slot: usize, scope: &Scope, open: Opener, demand: &Demand) -> SqlResult<InitPlan> {
        Ok(InitPlan {
            plan: plan.clone(),
            slot,
            scope: scope.clone(),
            open,
            demand: demand.clone(),
            value: open(&plan.input(0), scope, &Demand::default())?,
            body: open(&plan.input(1), scope, demand)?,
            body_ctx: None,
            failure: None,
        })
    }

    /// Replaces the body by one that fails where it needs the value.
    fn defer(&mut self, error: SqlError) -> SqlResult<()> {
        let (value, body) = (self.plan.input(0), self.plan.input(1));
        // Nothing would undo the writes and locks that preceded the error, including those of a CTE's functions.
        let may_have_effects = !value.is_repeatable()
            || self.scope.runs_statements && value.nodes().any(|node| matches!(node, Node::CteScan { .. }));
        if may_have_effects || !is_confined_to_subquery(&error) || body.nodes().any(Node::is_write) {
            return Err(error);
        }
        let mut failing = Plan::clone(&body);
        failing.fail_at_slot(self.slot, value.fields[0].ty);
        self.body = (self.open)(&PlanRef::new(failing), &self.scope, &self.demand)?;
        self.failure = Some(error);
        Ok(())
    }
}

/// Whether the statement can go on as if the subquery had not run. A function can raise any SQLSTATE, so this excludes those
/// that concern the transaction, its writes and locks, or the node.
fn is_confined_to_subquery(error: &SqlError) -> bool {
    let must_stop = error.0.needs_rollback || error.0.retry != Retry::No || error.0.severity == Severity::Fatal;
    !must_stop && (is_caused_by_row(error) || !error.kind().concerns_transaction())
}

impl Operator for InitPlan {
    fn reset(&mut self) -> bool {
        self.body_ctx = None;
        self.failure.is_none() && self.value.reset() && self.body.reset()
    }

    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            if self.body_ctx.is_none() {
                let outcome = self.value.next(ctx).await;
                let mut body_ctx = ctx.clone();
                match outcome {
                    Ok(batch) => body_ctx.bind(self.slot, batch.expect("the plan returns one row").row(0)[0].clone()),
                    Err(error) => self.defer(error)?,
                }
                self.body_ctx = Some(body_ctx);
            }
            let outcome = self.body.next(self.body_ctx.as_ref().unwrap_or(ctx)).await;
            outcome.map_err(|error| self.failure.clone().filter(|_| is_caused_by_row(&error)).unwrap_or(error))
        })
    }
}
