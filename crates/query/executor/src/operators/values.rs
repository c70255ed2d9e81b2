//! VALUES: rows of expressions.

use functions::Expr;
use planner::plan::Node;

use crate::expressions::{Evaluator, evaluate_pure};
use crate::plan_ref::node_part;
use crate::stepping::Step;
use crate::{BATCH_ROWS, Batch, Context, Demand, NextBatch, Operator, PlanRef};

pub struct Values {
    rows: PlanRef<Vec<Vec<Expr>>>,
    evaluator: Evaluator,
    demand: Demand,
    step: Step,
    position: usize,
}

impl Values {
    pub fn new(plan: &PlanRef, demand: &Demand, step: Step) -> Values {
        let rows = node_part!(plan, Node::Values { rows } => rows);
        let is_restricted = rows.len() > 1 && rows.iter().flatten().any(|expr| demand.restricts(expr));
        let demand = if is_restricted { demand.clone() } else { Demand::default() };
        Values { rows, evaluator: Evaluator::for_node(&plan.node), demand, step, position: 0 }
    }
}

impl Operator for Values {
    fn reset(&mut self) -> bool {
        self.position = 0;
        true
    }

    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        let end = self.rows.len().min(self.position + self.demand.rows().min(self.step.rows()).min(BATCH_ROWS));
        let (rows, evaluator) = (&self.rows[self.position..end], self.evaluator);
        self.position = end;
        match rows {
            [] => return NextBatch::end(),
            [exprs] if evaluator == Evaluator::Synchronous => {
                return NextBatch::Ready(evaluate_pure(ctx, exprs, &[]).map(|row| Some(Batch::from_values(row, 1))));
            }
            [exprs] => return only_row(ctx, exprs),
            _ => {}
        }
        NextBatch::new(async move {
            if evaluator == Evaluator::Asynchronous {
                ctx.expect_evaluations(&mut rows.iter().flatten(), 1);
            }
            let mut batch = Batch::default();
            for exprs in rows {
                ctx.step().await?;
                batch.append(Batch::from_values(evaluator.row(ctx, exprs, &[]).await?, 1));
            }
            Ok(batch.non_empty())
        })
    }
}

/// A row with expressions that may wait. It needs a future only from the first one that does.
fn only_row<'a>(ctx: &'a Context, exprs: &'a [Expr]) -> NextBatch<'a> {
    let mut row = Vec::with_capacity(exprs.len());
    let outcome = ctx.compute_now(exprs, &mut row);
    if outcome.is_err() || row.len() == exprs.len() {
        return NextBatch::Ready(outcome.map(|()| Some(Batch::from_values(row, 1))));
    }
    NextBatch::new(async move {
        while let Some(expr) = exprs.get(row.len()) {
            row.push(ctx.value(expr, &[]).await?);
        }
        Ok(Some(Batch::from_values(row, 1)))
    })
}
