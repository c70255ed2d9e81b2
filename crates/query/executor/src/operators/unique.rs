//! DISTINCT and DISTINCT ON of an input in which rows with equal keys are adjacent: the first row of each key.

use columnar::KeyFilter;
use functions::Expr;
use planner::plan::Node;
use types::keys::put_grouping;
use types::{Datum, SqlType};

use crate::expressions::Evaluator;
use crate::plan_ref::node_part;
use crate::{BoxOperator, Context, NextBatch, Operator, PlanRef};

pub struct Unique {
    input: BoxOperator,
    /// The key; `None` for the whole row.
    on: Option<PlanRef<Vec<Expr>>>,
    evaluator: Evaluator,
    types: Vec<SqlType>,
    /// The encoded key of the previous row, and a buffer for the next.
    previous: Option<Vec<u8>>,
    current: Vec<u8>,
}

impl Unique {
    pub fn new(input: BoxOperator, plan: &PlanRef) -> Unique {
        let on = node_part!(plan, Node::Distinct { on, .. } => on).transpose();
        let types = on.as_ref().map_or_else(|| plan.types(), |on| on.iter().map(Expr::ty).collect());
        Unique { input, on, evaluator: Evaluator::for_node(&plan.node), types, previous: None, current: Vec::new() }
    }

    fn starts_group(&mut self, key: &[Datum]) -> bool {
        self.current.clear();
        key.iter().zip(&self.types).for_each(|(value, ty)| put_grouping(&mut self.current, value, *ty));
        let is_new = self.previous.as_ref() != Some(&self.current);
        std::mem::swap(self.previous.get_or_insert_default(), &mut self.current);
        is_new
    }
}

impl Operator for Unique {
    fn reset(&mut self) -> bool {
        (self.previous, self.current) = Default::default();
        self.input.reset()
    }

    fn restrict(&mut self, column: usize, filter: &KeyFilter) {
        if self.on.is_none() {
            self.input.restrict(column, filter);
        }
    }

    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            while let Some(mut batch) = self.input.next(ctx).await? {
                ctx.yield_if_due().await?;
                let keys = match &self.on {
                    Some(on) => Some(self.evaluator.batch(ctx, on, &batch).await?),
                    None => None,
                };
                let flags: Vec<bool> =
                    keys.as_ref().unwrap_or(&batch).iter().map(|key| self.starts_group(key)).collect();
                batch.retain(&flags);
                if !batch.is_empty() {
                    return Ok(Some(batch));
                }
            }
            Ok(None)
        })
    }
}
