//! ORDER BY, and ORDER BY with a limit (top-n), which holds at most twice the limit.

use planner::plan::Node;
use sqlstate::SqlResult;

use super::limit::limit_count;
use super::reduction;
use crate::ordering::{SortKeys, Sorted, Sorter};
use crate::plan_ref::node_part;
use crate::{BoxOperator, Context, NextBatch, Operator, PlanRef, Scope};

pub struct Sort {
    plan: PlanRef,
    input: Option<BoxOperator>,
    scope: Scope,
    sorted: Option<Sorted>,
}

impl Sort {
    pub fn new(input: BoxOperator, plan: &PlanRef, scope: &Scope) -> Sort {
        Sort { plan: plan.clone(), input: Some(input), scope: scope.clone(), sorted: None }
    }

    async fn sort(&mut self, ctx: &Context) -> SqlResult<Sorted> {
        let Node::Sort { keys, limit, .. } = &self.plan.node else { unreachable!("the plan node is a sort") };
        let (limit, width) = (limit_count(ctx, limit).await?, self.plan.width());
        let mut sort_keys = SortKeys::new(node_part!(self.plan, Node::Sort { keys, .. } => keys.as_slice()), width);
        let mut sorter = Sorter::new(ctx, sort_keys.order(), &self.scope.meter(&self.plan)).with_limit(limit);
        if let Some(whole) = self.input.take().filter(|_| limit > 0) {
            let reduced = reduction::first_rows(ctx, &self.plan.input(0), keys, limit, &self.scope).await?;
            let mut input = reduced.unwrap_or(whole);
            while let Some(batch) = input.next(ctx).await? {
                sorter.push(ctx, sort_keys.extend(ctx, batch).await?).await?;
            }
        }
        sorter.finish(ctx, width).await
    }
}

impl Operator for Sort {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            match &mut self.sorted {
                Some(sorted) => sorted.next(ctx).await,
                None => {
                    let sorted = self.sort(ctx).await?;
                    self.sorted.insert(sorted).next(ctx).await
                }
            }
        })
    }
}
