//! Runs the plans below a `Modify` node. The caller supplies the means, so that writes do not depend on operators.

use std::sync::Arc;

use planner::plan::write::RowQuery;
use sqlstate::SqlResult;
use types::Row;

use crate::scope::Opener;
use crate::{Batch, BoxOperator, Context, Demand, PlanRef, Scope, Spool};

#[derive(Clone)]
pub struct Subplans {
    pub(super) scope: Scope,
    opener: Opener,
}

impl Subplans {
    pub fn new(scope: &Scope, opener: Opener) -> Subplans {
        Subplans { scope: scope.clone(), opener }
    }

    pub(super) fn open(&self, plan: &PlanRef, demand: &Demand) -> SqlResult<BoxOperator> {
        (self.opener)(plan, &self.scope, demand)
    }

    /// The result of `query` for these rows.
    pub(super) async fn run(&self, ctx: &Context, query: &PlanRef<RowQuery>, rows: &[Row]) -> SqlResult<Vec<Row>> {
        let mut input = Batch::default();
        rows.iter().for_each(|row| input.push_parts(&[row]));
        let scope = self.scope.with_rows(query.id, Arc::new(Spool::in_memory(input)));
        let mut operator = (self.opener)(&query.map(|query| &*query.plan), &scope, &Demand::default())?;
        let mut result = Vec::new();
        while let Some(batch) = operator.next(ctx).await? {
            result.extend(batch);
        }
        Ok(result)
    }
}
