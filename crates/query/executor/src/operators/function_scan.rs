//! Functions in FROM: `f(…)` and `ROWS FROM (f(…), g(…)) WITH ORDINALITY`.

use planner::plan::{Node, SetCall};
use types::Datum;

use super::set_rows::SetRows;
use crate::batch::BATCH_BYTES;
use crate::expressions::Evaluator;
use crate::plan_ref::node_part;
use crate::{Batch, Context, NextBatch, Operator, PlanRef};

pub struct FunctionScan {
    calls: PlanRef<Vec<SetCall>>,
    evaluator: Evaluator,
    /// The ordinality of the last row, if the query asks for it.
    ordinality: Option<i64>,
    /// `None` until the calls have started.
    sets: Option<SetRows>,
}

impl FunctionScan {
    pub fn new(plan: &PlanRef, with_ordinality: bool) -> FunctionScan {
        FunctionScan {
            calls: node_part!(plan, Node::FunctionScan { calls, .. } => calls),
            evaluator: Evaluator::for_node(&plan.node),
            ordinality: with_ordinality.then_some(0),
            sets: None,
        }
    }
}

impl Operator for FunctionScan {
    fn reset(&mut self) -> bool {
        (self.sets, self.ordinality) = (None, self.ordinality.map(|_| 0));
        true
    }

    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            ctx.yield_if_due().await?;
            let sets = match &mut self.sets {
                Some(sets) => sets,
                none => {
                    let calls: Vec<&SetCall> = self.calls.iter().collect();
                    none.insert(SetRows::start(ctx, self.evaluator, &calls, &[]).await?)
                }
            };
            let (mut batch, mut bytes) = (Batch::default(), 0);
            while !batch.is_full()
                && bytes < BATCH_BYTES
                && let Some(mut row) = sets.next(ctx)?
            {
                if let Some(ordinality) = &mut self.ordinality {
                    *ordinality += 1;
                    row.push(Datum::Int8(*ordinality));
                }
                bytes += row.iter().map(Datum::heap_bytes).sum::<usize>();
                batch.push(row);
            }
            Ok(batch.non_empty())
        })
    }
}
