//! A LIMIT above vector searches whose rows may be discarded. It holds its rows back until it knows that the
//! [approximation](crate::approximation) has served, and otherwise returns those of its exact plan.

use std::sync::Arc;

use planner::plan::{KeyRanges, Node, Plan, Scan, deeper};
use sqlstate::SqlResult;

use super::limit::Limit;
use crate::approximation::Approximation;
use crate::scope::Opener;
use crate::spill::Spool;
use crate::{BoxOperator, Context, Demand, NextBatch, Operator, PlanRef, Scope};

/// The rows that an exact plan reads in sequence, and by their keys, in the time that a search takes to fetch and test one.
const SCANNED_PER_FETCH: f64 = 32.0;
const LOOKUPS_PER_FETCH: f64 = 2.0;

pub struct ApproximateLimit {
    plan: PlanRef,
    scope: Scope,
    opener: Opener,
    rows: Option<Spool>,
    position: usize,
}

impl ApproximateLimit {
    pub fn new(plan: &PlanRef, scope: &Scope, opener: Opener) -> ApproximateLimit {
        ApproximateLimit { plan: plan.clone(), scope: scope.clone(), opener, rows: None, position: 0 }
    }

    async fn run(&mut self, ctx: &Context) -> SqlResult<()> {
        let (exact, lacking, all) = (self.plan.input(1), Demand::adjustable(), Demand::default());
        let is_tolerant = tolerates_disorder(&self.plan.node) && self.plan.input(0).nodes().all(tolerates_disorder);
        let approximation = Arc::new(Approximation::new(is_tolerant, fetches_for(&exact), lacking.clone()));
        self.scope.approximation = Some(approximation.clone());
        let limit = Limit::open_with(&self.plan, &self.scope, self.opener, &all, lacking)?;
        self.collect(ctx, Box::new(limit)).await?;
        if approximation.is_incomplete() {
            self.scope.approximation = None;
            let exact = (self.opener)(&exact, &self.scope, &all)?;
            self.collect(ctx, exact).await?;
        }
        Ok(())
    }

    async fn collect(&mut self, ctx: &Context, mut input: BoxOperator) -> SqlResult<()> {
        let rows = self.rows.insert(Spool::new(&self.scope.meter(&self.plan)));
        while let Some(batch) = input.next(ctx).await? {
            rows.append(ctx, batch)?;
        }
        Ok(())
    }
}

impl Operator for ApproximateLimit {
    fn reset(&mut self) -> bool {
        (self.rows, self.position) = (None, 0);
        true
    }

    fn next<'a>(&'a mut self, ctx: &'a Context) -> NextBatch<'a> {
        NextBatch::new(async move {
            if self.rows.is_none() {
                self.run(ctx).await?;
            }
            self.rows.as_ref().expect("the input has run").batch_at(&mut self.position)
        })
    }
}

/// The rows that a search can fetch in the time that `plan` is expected to take.
fn fetches_for(plan: &Plan) -> f64 {
    let is_sequential = |scan: &Scan| scan.is_covered() || scan.table.primary().is_some_and(|it| it.id == scan.index);
    let own = match &plan.node {
        Node::Scan(scan) => match scan.ranges {
            KeyRanges::All | KeyRanges::Some(_) if is_sequential(scan) => scan.rows_read / SCANNED_PER_FETCH,
            KeyRanges::All | KeyRanges::Some(_) => scan.rows_read / LOOKUPS_PER_FETCH,
            _ => plan.rows / LOOKUPS_PER_FETCH,
        },
        Node::LookupJoin { input, .. } => input.rows.max(plan.rows) / LOOKUPS_PER_FETCH,
        Node::Apply(apply) if !apply.bindings.is_empty() => apply.outer.rows.max(plan.rows) / LOOKUPS_PER_FETCH,
        _ => 0.0,
    };
    own + plan.node.input_list().into_iter().map(|input| deeper(|| fetches_for(input))).sum::<f64>()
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
