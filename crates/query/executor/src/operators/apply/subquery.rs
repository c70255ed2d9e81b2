//! Runs the inner plan of an `Apply` with the values of an outer row in its parameter slots.

use std::sync::Arc;

use planner::plan::{Apply, Node};
use sqlstate::SqlResult;
use types::Datum;

use super::started::StartedRun;
use crate::expressions::Evaluator;
use crate::scope::{Opener, SharedCte};
use crate::{BoxOperator, Context, Demand, HeldRows, PlanRef, Scope, collect};

pub struct Subquery {
    pub node: PlanRef<Apply>,
    /// For the node's expressions over the outer row.
    pub evaluator: Evaluator,
    inner: PlanRef,
    pub scope: Scope,
    /// The run for the current outer row, if it has begun in a batch.
    pub started: Option<StartedRun>,
    opener: Opener,
    /// Has the slots of the current outer row.
    ctx: Option<Context>,
    /// The rows of an uncorrelated subquery.
    cached: Option<Arc<HeldRows>>,
}

impl Subquery {
    pub fn new(node: PlanRef<Apply>, evaluator: Evaluator, scope: &Scope, opener: Opener) -> Subquery {
        Subquery {
            inner: node.map(|node| &*node.inner),
            scope: if node.bindings.is_empty() { scope.clone() } else { scope.repeating() },
            node,
            evaluator,
            opener,
            started: None,
            ctx: None,
            cached: None,
        }
    }

    pub fn is_correlated(&self) -> bool {
        !self.node.bindings.is_empty()
    }

    /// Opens the inner plan for an outer row. The operator must run under [`Subquery::context`].
    pub async fn open(&mut self, ctx: &Context, outer: &[Datum], demand: &Demand) -> SqlResult<BoxOperator> {
        self.bind(ctx, outer).await?;
        self.open_bound(demand)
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
    pub fn open_bound(&mut self, demand: &Demand) -> SqlResult<BoxOperator> {
        match self.started.take() {
            Some(run) => Ok(Box::new(run)),
            None => self.open_in(&self.scope, demand),
        }
    }

    pub fn open_in(&self, scope: &Scope, demand: &Demand) -> SqlResult<BoxOperator> {
        (self.opener)(&self.inner, scope, demand)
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
        let mut inner = self.open(ctx, outer, &Demand::default()).await?;
        let rows = Arc::new(collect(&mut *inner, self.context()).await?);
        self.cached = (!self.is_correlated()).then(|| rows.clone());
        Ok(rows)
    }
}
