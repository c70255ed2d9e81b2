//! REFRESH and CHECK TABLE for an incremental materialized view.
//!
//! REFRESH normally waits for the job. It runs the whole query itself in a function, in a transaction that has written
//! or locked something, and in one whose snapshot cannot move. Only then does it fire event triggers, and only then can
//! it be rolled back.

use std::time::Duration;

use catalog::{Catalog, Table};
use catalog_store::rows::table_lock_key;
use ddl::Locking;
use executor::Context;
use executor::incremental::{self, Progress, ViewPlan};
use keyspace::TxnId;
use peers::WaitRow;
use planner::optimise::incremental::Circuit;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{Ddl, Name, ObjectName};
use tokio::sync::oneshot;
use txn::LockMode;
use types::Oid;

use super::schema_change::{self, Change};
use super::schema_locks;
use crate::statement::{StatementContext, locks, snapshot, transaction};

/// Recomputations queue for a view in this mode, which no statement requests on a materialized view.
const RECOMPUTATION_LOCK: LockMode = LockMode::ShareRowExclusive;

const WATCH_INTERVAL: Duration = Duration::from_millis(100);

/// Lets the view catch up with all that has committed. Returns false if the statement has to run the query instead: the
/// view is not incremental or cannot be maintained, or the transaction would miss its own writes or not see the result.
pub async fn catch_up(cx: &StatementContext, name: &ObjectName) -> SqlResult<bool> {
    let is_writer = cx.session().open().map(|open| open.txn.is_writer());
    if cx.is_nested() || is_writer == Some(true) {
        return Ok(false);
    }
    let Some(catch_up_view) = cx.server().catch_up_view.get() else { return Ok(false) };
    let catalog = cx.latest_catalog().await?;
    let found = cx.find_table(&catalog, name).ok();
    let Some(view) = found.filter(|view| view.is_maintained() && cx.principal(&catalog).may_maintain(view)) else {
        return Ok(false);
    };
    if compile(cx, &catalog, &view).is_err_and(|error| error.state() == sqlstate::FEATURE_NOT_SUPPORTED) {
        return Ok(false);
    }
    transaction::ensure_block(cx.session());
    transaction::require_read_write(cx, "REFRESH MATERIALIZED VIEW")?;
    let lock_timeout = cx.state().active().lock_timeout;
    while let Err(error) = cx.guard(catch_up_view(cx.server(), &catalog, &view, lock_timeout)).await {
        if error.state() != sqlstate::LOCK_NOT_AVAILABLE || lock_timeout.is_some() {
            return Err(error);
        }
        // The work is done in other transactions, so a deadlock with this one would go unnoticed.
        if is_writer.is_some() {
            return Ok(false);
        }
    }
    let done = cx.guard(cx.server().config.txn.timestamp()).await?;
    let txn = snapshot::begin_statement(cx).await?.open.txn;
    Ok(txn.timestamp().at >= done.at || cx.guard(txn.try_advance()).await?)
}

/// Runs the view's query into new storage, in the open block. It fires no event triggers. Fails with 40001 if another
/// transaction has replaced the storage of `outdated`, so that the job and a REFRESH do not both do the work, and as soon as a
/// schema change waits for it.
pub async fn recompute_view(cx: &StatementContext, outdated: &Table) -> SqlResult<()> {
    let mut snapshot = snapshot::begin_statement(cx).await?;
    let needed = |_: &Catalog| vec![(outdated.clone(), RECOMPUTATION_LOCK)];
    Box::pin(schema_locks::acquire(cx, &mut snapshot, Locking::InOrder, true, needed)).await?;
    let catalog = cx.latest_catalog().await?;
    let Some(view) =
        catalog.table(outdated.oid).filter(|view| view.is_maintained() && view.storage() == outdated.storage())
    else {
        return Err(SqlError::new(sqlstate::SERIALIZATION_FAILURE, sqlstate::SCHEMA_CHANGED));
    };
    // The statement would accept a query that cannot be maintained, and the job would then repeat it without end.
    compile(cx, &catalog, view)?;
    let schema = Some(Name::new(catalog.schema_name(view.schema), 0));
    let name = ObjectName { database: None, schema, name: Name::new(view.name.as_str(), 0) };
    let statement = Ddl::RefreshMaterializedView { name, concurrently: false, with_data: true };
    let _watching = cancel_when_in_the_way(cx, snapshot.open.txn.id(), view.oid);
    match Box::pin(schema_change::run(cx, Change::Statement(&statement), None, None)).await {
        Err(error) if error.state() == sqlstate::QUERY_CANCELED => {
            let message = "the computation of the materialized view has given way to a schema change";
            Err(SqlError::new(sqlstate::SERIALIZATION_FAILURE, message))
        }
        outcome => outcome.map(drop),
    }
}

/// Cancels the statement if it blocks another transaction than a round or a recomputation of `view`, as PostgreSQL cancels
/// autovacuum. A task watches the locks until the result is dropped, because the query may not yield.
fn cancel_when_in_the_way(cx: &StatementContext, txn: TxnId, view: Oid) -> oneshot::Sender<()> {
    let (server, cancel, view_key) = (cx.server().clone(), cx.state().cancel.clone(), table_lock_key(view));
    // A wait names only its predecessor in the queue.
    let is_blocked = move |wait: &WaitRow| match wait.key == view_key {
        true => !locks::is_weak(wait.mode) && wait.mode != RECOMPUTATION_LOCK && wait.waiter != txn,
        false => wait.holder == txn,
    };
    let watch = async move {
        loop {
            server.config.env.sleep(WATCH_INTERVAL).await;
            if gateway::waits::all(server.views()).await.is_ok_and(|waits| waits.iter().any(&is_blocked)) {
                cancel.cancel();
            }
        }
    };
    let (watching, stopped) = oneshot::channel();
    cx.env().spawn("waits for a view", async move {
        tokio::select! {
            biased;
            _dropped = stopped => {}
            () = watch => {}
        }
    });
    watching
}

fn compile(cx: &StatementContext, catalog: &Catalog, view: &Table) -> SqlResult<Circuit> {
    Circuit::of(catalog, view, &|| cx.state().cancel.check())
}

/// Compares the view with its query, if that has one certain result at a timestamp which can still be read.
pub async fn check(cx: &StatementContext, ctx: &Context, view: &Table) -> SqlResult<()> {
    let _settings = cx.enter_view(view)?;
    let compare = async {
        let Some(progress) = Progress::read(ctx, view).await? else { return Ok(()) };
        let plan = ViewPlan::new(ctx, cx.server().catalog_as_of(progress.at).await?, view)?;
        // The stored rows are read with the present row types.
        let is_outdated = ViewPlan::new(ctx, ctx.shared.catalog.clone(), view)
            .is_ok_and(|present| present.circuit.row_types != plan.circuit.row_types);
        if is_outdated || plan.circuit.is_approximate || !plan.circuit.has_functions_of(&ctx.shared.catalog) {
            return Ok(());
        }
        let reader = plan.reader_at(ctx, &cx.server().config.txn, progress.at).await?;
        incremental::check(ctx, view, &reader).await
    };
    let outcome: SqlResult<()> = compare.await;
    match outcome {
        Err(error) if matches!(error.state(), sqlstate::SNAPSHOT_TOO_OLD | sqlstate::INSUFFICIENT_PRIVILEGE) => {
            let error = error.with_detail(format!("\"{}\" was not compared with its query.", view.name));
            cx.notice(sqlstate::Notice { severity: "WARNING", error });
            Ok(())
        }
        outcome => outcome,
    }
}
