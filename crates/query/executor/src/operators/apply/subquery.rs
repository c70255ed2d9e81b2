//! Runs the inner plan of an `Apply` with the values of an outer row in its parameter slots.

use std::sync::Arc;

use env::FastPath;
use planner::plan::{Apply, Node};
use sqlstate::SqlResult;
use types::Datum;

use super::run::{Run, Tree};
use crate::expressions::Evaluator;
use crate::kept_tables::may_reuse;
use crate::plan_ref::node_part;
use crate::scope::{Opener, SharedCte};
use crate::{Context, Demand, HeldRows, PlanRef, Scope, collect};

/// The trees that a subquery keeps for the next execution of its statement.
const KEPT_TREES_MAX: usize = 16;

pub struct Subquery {
    pub node: PlanRef<Apply>,
    /// For the node's expressions over the outer row.
    pub evaluator: Evaluator,
    inner: PlanRef,
    pub scope: Scope,
    /// The run for the current outer row, if it has begun in a batch.
    pub started: Option<Run>,
    opener: Opener,
    /// The trees of finished runs.
    idle: Vec<Tree>,
    /// False if the node or its inner plan may borrow a [kept table](crate::kept_tables), which it returns only when it is dropped.
    is_reusable: bool,
    /// Has the slots of the current outer row.
    ctx: Option<Context>,
    /// The rows of an uncorrelated subquery.
    cached: Option<Arc<HeldRows>>,
}

impl Subquery {
    pub fn new(plan: &PlanRef, scope: &Scope, opener: Opener) -> Subquery {
        let node = node_part!(plan, Node::Apply(apply) => apply);
        Subquery {
            inner: node.map(|node| &*node.inner),
            scope: if node.bindings.is_empty() { scope.clone() } else { scope.repeating() },
            is_reusable: !plan.hashes_invariant && may_reuse(&node.inner),
            node,
            evaluator: Evaluator::for_node(&plan.node),
            idle: Vec::new(),
            opener,
            started: None,
            ctx: None,
            cached: None,
        }
    }

    /// See [`Operator::reset`](crate::Operator::reset).
    pub fn reset(&mut self) -> bool {
        (self.started, self.ctx, self.cached) = (None, None, None);
        self.idle.truncate(KEPT_TREES_MAX);
        self.is_reusable
    }

    pub fn is_correlated(&self) -> bool {
        !self.node.bindings.is_empty()
    }

    /// Begins the run for an outer row, whose consumer may need only `demand` rows. It must go on under [`Subquery::context`].
    pub async fn open(&mut self, ctx: &Context, outer: &[Datum], demand: Option<usize>) -> SqlResult<Run> {
        self.bind(ctx, outer).await?;
        self.open_bound(ctx, demand)
    }

    /// Fills the slots for an outer row.
    pub async fn bind(&mut self, ctx: &Context, outer: &[Datum]) -> SqlResult<()> {
        let inner_ctx = self.ctx.get_or_insert_with(|| ctx.clone());
        for (slot, expr) in &self.node.bindings {
            inner_ctx.bind(*slot, self.evaluator.value(ctx, expr, outer).await?);
        }
        Ok(())
    }

    pub fn bound_values(&self) -> impl Iterator<Item = &Datum> {
        self.node.bindings.iter().map(|(slot, _)| &self.context().params[*slot])
    }

    /// Like [`Subquery::open`], for the row that has been bound.
    pub fn open_bound(&mut self, ctx: &Context, demand: Option<usize>) -> SqlResult<Run> {
        self.started.take().map_or_else(|| self.tree(ctx, 1, demand).map(Run::new), Ok)
    }

    /// The operators for one of `width` runs that are open at once. They are opened only if no earlier run has left suitable ones.
    pub fn tree(&mut self, ctx: &Context, width: usize, demand: Option<usize>) -> SqlResult<Tree> {
        let runs = self.scope.runs.unwrap_or(1) * width;
        let suits = |tree: &Tree| tree.runs >= runs && tree.demand.is_always_all() == demand.is_none();
        if let Some(tree) =
            self.idle.pop().filter(|tree| suits(tree) && ctx.fast_paths().take(FastPath::ReusedSubquery))
        {
            tree.demand.set(demand.unwrap_or(usize::MAX));
            return Ok(tree);
        }
        let (mut scope, demand) = (self.scope.clone(), demand.map_or_else(Demand::default, Demand::at_most));
        scope.runs = Some(runs);
        let root = (self.opener)(&self.inner, &scope, &demand)?;
        Ok(Tree { root, demand, runs, is_reusable: self.is_reusable })
    }

    /// Ends a run that has not failed.
    pub fn finish(&mut self, run: Run) {
        self.idle.extend(run.finish());
    }

    /// The CTEs that the inner plan reads and does not define.
    pub fn outer_ctes(&self) -> Vec<SharedCte> {
        let ids = self.inner.nodes().filter_map(|node| if let Node::CteScan { id } = node { Some(*id) } else { None });
        ids.filter_map(|id| self.scope.find_cte(id)).collect()
    }

    pub fn context(&self) -> &Context {
        self.ctx.as_ref().expect("the subquery has been opened")
    }

    /// All rows of the inner plan for an outer row.
    pub async fn rows(&mut self, ctx: &Context, outer: &[Datum]) -> SqlResult<Arc<HeldRows>> {
        if let Some(rows) = &self.cached {
            return Ok(rows.clone());
        }
        let mut inner = self.open(ctx, outer, None).await?;
        let rows = Arc::new(collect(&mut inner, self.context()).await?);
        self.finish(inner);
        self.cached = (!self.is_correlated()).then(|| rows.clone());
        Ok(rows)
    }
}
