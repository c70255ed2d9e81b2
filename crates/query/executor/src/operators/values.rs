//! VALUES: rows of expressions.

use functions::Expr;
use planner::plan::Node;

use crate::expressions::Evaluator;
use crate::plan_ref::node_part;
use crate::{BATCH_ROWS, Batch, Context, NextBatch, Operator, PlanRef};

pub struct Values {
    rows: PlanRef<Vec<Vec<Expr>>>,
    evaluator: Evaluator,
    position: usize,
}

impl Values {
    pub fn new(plan: &PlanRef) -> Values {
        let rows = node_part!(plan, Node::Values { rows } => rows);
        Values { rows, evaluator: Evaluator::for_node(&plan.node), position: 0 }
    }
}

impl Operator for Values {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            let rows = &self.rows[self.position..self.rows.len().min(self.position + BATCH_ROWS)];
            self.position += rows.len();
            if self.evaluator == Evaluator::Asynchronous && rows.len() > 1 {
                ctx.shared.host.expect_evaluations(&mut rows.iter().flatten(), 1, &ctx.eval());
            }
            let mut batch = Batch::default();
            for exprs in rows {
                ctx.step().await?;
                batch.push(self.evaluator.row(ctx, exprs, &[]).await?);
            }
            Ok(batch.non_empty())
        })
    }
}
