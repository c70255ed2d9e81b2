//! Computes an output row from each input row.

use planner::plan::Node;

use crate::deferred_error::DeferredError;
use crate::expressions::Projection;
use crate::operator::BufferedInput;
use crate::plan_ref::node_part;
use crate::{Batch, BoxOperator, Context, Demand, NextBatch, Operator, PlanRef};

pub struct Project {
    input: BufferedInput,
    projection: Projection,
    demand: Demand,
    error: DeferredError,
}

impl Project {
    pub fn new(input: BoxOperator, plan: &PlanRef, demand: &Demand) -> Project {
        let exprs = node_part!(plan, Node::Project { exprs, .. } => exprs.as_slice());
        Project {
            input: BufferedInput::new(input),
            demand: demand.for_exprs(&exprs),
            projection: Projection::new(exprs),
            error: DeferredError::default(),
        }
    }
}

impl Operator for Project {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            self.error.raise()?;
            let Some(input) = self.input.next(ctx, self.demand.rows()).await? else { return Ok(None) };
            ctx.step().await?;
            let mut output = Batch::default();
            let outcome = self.projection.apply(ctx, &input, &mut output).await;
            self.error.batch(output, outcome)
        })
    }
}
