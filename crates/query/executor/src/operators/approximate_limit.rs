//! A LIMIT whose count does not reach the vector searches below it. It holds its rows back until it knows that the
//! [approximation](crate::approximation) has not shortened the result.

use std::sync::Arc;

use planner::plan::{Node, Plan};
use sqlstate::SqlResult;

use super::limit::Limit;
use crate::approximation::Approximation;
use crate::scope::Opener;
use crate::spill::Spool;
use crate::{Context, Demand, NextBatch, Operator, PlanRef, Scope};

pub struct ApproximateLimit {
    plan: PlanRef,
    scope: Scope,
    opener: Opener,
    rows: Option<Spool>,
    position: usize,
}

impl ApproximateLimit {
    /// Whether the plan has such a search, and can run twice. Locking a row twice is harmless.
    pub fn suits(plan: &Plan) -> bool {
        plan.nodes().filter_map(Node::scan).any(|scan| scan.ranges.is_approximate() && scan.limit_hint.is_none())
            && !plan.nodes().any(|node| node.is_write() || node.is_volatile())
    }

    pub fn new(plan: &PlanRef, scope: &Scope, opener: Opener) -> ApproximateLimit {
        ApproximateLimit { plan: plan.clone(), scope: scope.clone(), opener, rows: None, position: 0 }
    }

    async fn run(&mut self, ctx: &Context, approximation: Option<Arc<Approximation>>) -> SqlResult<()> {
        self.scope.approximation = approximation;
        let mut limit = Limit::open(&self.plan, &self.scope, self.opener, &Demand::default())?;
        let rows = self.rows.insert(Spool::new(&self.scope.meter(&self.plan)));
        while let Some(batch) = limit.next(ctx).await? {
            rows.append(ctx, batch)?;
        }
        Ok(())
    }
}

impl Operator for ApproximateLimit {
    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            if self.rows.is_none() {
                let approximation = Arc::new(Approximation::new(self.plan.nodes().all(tolerates_disorder)));
                self.run(ctx, Some(approximation.clone())).await?;
                if approximation.is_incomplete() {
                    self.run(ctx, None).await?;
                }
            }
            self.rows.as_ref().expect("the input has run").batch_at(&mut self.position)
        })
    }
}

fn tolerates_disorder(node: &Node) -> bool {
    match node {
        Node::Sort { presorted, .. } => *presorted == 0,
        Node::Limit { with_ties, .. } => with_ties.is_none(),
        Node::Aggregate { ordered, .. } | Node::Window { ordered, .. } | Node::Distinct { ordered, .. } => !*ordered,
        Node::Append(append) => append.order.is_empty(),
        Node::Join(join) => !join.equal.iter().any(|key| key.is_sorted),
        Node::Values { .. }
        | Node::Scan(_)
        | Node::VirtualScan { .. }
        | Node::FunctionScan { .. }
        | Node::Filter { .. }
        | Node::Barrier { .. }
        | Node::Project { .. }
        | Node::ProjectSet { .. }
        | Node::LookupJoin { .. }
        | Node::Apply(_)
        | Node::Sample { .. }
        | Node::SetOperation { .. }
        | Node::Recursive { .. }
        | Node::WorkingTable { .. }
        | Node::With { .. }
        | Node::CteScan { .. }
        | Node::InitPlan { .. }
        | Node::LockRows { .. }
        | Node::Modify(_) => true,
    }
}
