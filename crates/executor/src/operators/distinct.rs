//! DISTINCT and DISTINCT ON: the first row of each key, in input order.

use catalog::SqlResult;
use expr::{Expr, SqlType};
use planner::plan::Plan;

use crate::expressions::Evaluator;
use crate::hash_key::KeySet;
use crate::{Batch, BoxOperator, Context, NextBatch, Operator, PlanRef};

pub struct Distinct {
    input: BoxOperator,
    /// The key; `None` for the whole row.
    on: Option<(PlanRef<Vec<Expr>>, Evaluator)>,
    key_types: Vec<SqlType>,
    seen: Option<KeySet>,
}

impl Distinct {
    pub fn new(input: BoxOperator, plan: &Plan, on: Option<PlanRef<Vec<Expr>>>) -> Distinct {
        let key_types = match &on {
            None => plan.types(),
            Some(on) => on.iter().map(Expr::ty).collect(),
        };
        Distinct { input, on: on.map(|on| (on, Evaluator::for_node(&plan.node))), key_types, seen: None }
    }

    async fn new_rows(&mut self, ctx: &Context, batch: Batch) -> SqlResult<Batch> {
        let seen = self.seen.get_or_insert_with(|| KeySet::new(ctx, self.key_types.iter().copied()));
        let Some((on, evaluator)) = &self.on else { return batch.try_filter(|row| seen.insert(row)) };
        let mut keys = evaluator.batch(ctx, on, &batch).await?.into_iter();
        batch.try_filter(|_| seen.insert(&keys.next().expect("each row has a key")))
    }
}

impl Operator for Distinct {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            while let Some(batch) = self.input.next(ctx).await? {
                ctx.yield_if_due().await?;
                if let Some(batch) = self.new_rows(ctx, batch).await?.non_empty() {
                    return Ok(Some(batch));
                }
            }
            Ok(None)
        })
    }
}
