//! Runs the queries of a circuit at one timestamp.

use std::sync::Arc;

use catalog::{Catalog, Table};
use keyspace::Timestamp;
use planner::optimise::incremental::{Circuit, Query};
use sqlstate::SqlResult;
use txn::{TxnClient, TxnOptions};
use types::{Datum, Row};

use crate::{BoxOperator, Context, PlanRef, Scope};

/// The weight of a row in a delta if only the old result has it, and if only the new one has.
pub(super) const SIGNS: [i64; 2] = [-1, 1];

/// The circuit of a view, with the catalog for which it was compiled.
pub struct ViewPlan {
    pub catalog: Arc<Catalog>,
    pub circuit: Circuit,
}

/// The sources of a view at one timestamp.
pub struct Reader<'a> {
    pub(super) ctx: Context,
    pub(super) circuit: &'a Circuit,
}

/// A running query.
pub(super) struct Cursor {
    ctx: Context,
    root: BoxOperator,
}

impl ViewPlan {
    pub fn new(ctx: &Context, catalog: Arc<Catalog>, view: &Table) -> SqlResult<ViewPlan> {
        let circuit = Circuit::of(&catalog, view, &|| ctx.shared.cancel.check())?;
        Ok(ViewPlan { catalog, circuit })
    }

    /// `at` must be a timestamp of the plan's catalog. The reader shares the memory and the cancellation of `ctx`.
    pub async fn reader_at(&self, ctx: &Context, client: &TxnClient, at: Timestamp) -> SqlResult<Reader<'_>> {
        let fast_paths = ctx.fast_paths().clone();
        let txn =
            client.begin(TxnOptions { as_of: Some(at), read_only: true, fast_paths, ..TxnOptions::default() }).await?;
        Ok(Reader { ctx: ctx.without_clock().reading_through(txn, self.catalog.clone()), circuit: &self.circuit })
    }
}

impl Cursor {
    pub fn open(ctx: &Context, query: Query) -> SqlResult<Cursor> {
        let shared = &ctx.shared;
        let session = ctx.session()?;
        let statistics_of = |table: &Table| session.statistics(table);
        let (plan, slots) = query.optimise(&shared.catalog, &statistics_of, &|| shared.cancel.check())?;
        let root = crate::operators::open(&PlanRef::new(plan), &Scope::default())?;
        Ok(Cursor { ctx: Context { shared: shared.clone(), params: vec![Datum::Null; slots], check_depth: 0 }, root })
    }

    pub async fn next_rows(&mut self) -> SqlResult<Option<Vec<Row>>> {
        self.ctx.yield_if_due().await?;
        Ok(self.root.next(&self.ctx).await?.map(|batch| batch.into_rows()))
    }
}
