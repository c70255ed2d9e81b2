//! Starts the functions that may have to wait: for a sequence's range, a lock, another node, or the clock.

use std::sync::LazyLock;
use std::time::Duration;

use catalog::StoredExpr;
use env::BoxFuture;
use executor::Context;
use peers::{SharedSnapshot, SnapshotId};
use server_views::extensions;
use sqlstate::{SqlError, SqlResult};
use types::convert::TimestampTz;
use types::{Datum, FunctionId, Interval, Oid};

use crate::catalog_info::size;
use crate::table::{Entry, Table, Waiting, records, void};
use crate::{Functions, counters, locks, monitoring, read_only_error, sequence, signal, statistics_import, waiting};

static SEQUENCE_CHANGES: LazyLock<Table<Waiting<Functions>>> = LazyLock::new(|| Table::new(&[sequence::CHANGES]));

static FUNCTIONS: LazyLock<Table<Waiting<Functions>>> = LazyLock::new(|| {
    Table::new(&[
        WAITING,
        counters::WAITING,
        locks::WAITING,
        monitoring::WAITING,
        sequence::WAITING,
        signal::WAITING,
        size::WAITING,
        statistics_import::WAITING,
    ])
});

const WAITING: &[Entry<Waiting<Functions>>] = &[
    waiting!("pg_sleep", |call; seconds: f64| {
        sleep(call.session, Duration::try_from_secs_f64(seconds.clamp(0.0, 1e9)).ok()).await
    }),
    // `pg_sleep_for` and `pg_sleep_until`, which PostgreSQL implements in SQL.
    waiting!("sql3935", |call; time: &Interval| {
        sleep(call.session, u64::try_from(time.comparison_micros()).ok().map(Duration::from_micros)).await
    }),
    waiting!("sql3936", |call; end: TimestampTz| {
        let micros = end.0.saturating_sub(call.session.server.now_micros());
        sleep(call.session, u64::try_from(micros).ok().map(Duration::from_micros)).await
    }),
    waiting!("materialized_view_timestamp", |call; view: Oid| {
        view_timestamp(call.session, call.ctx, call.session.object_in(view)).await
    }),
    waiting!("pg_export_snapshot", |call| export_snapshot(call.session, call.ctx)),
    waiting!("pg_available_extensions", |call| records(extensions::available_extensions(&call.session.server).await?)),
    waiting!("pg_available_extension_versions", |call| {
        records(extensions::available_extension_versions(&call.session.server).await?)
    }),
    waiting!("pg_extension_update_paths", |call; name: &str| {
        records(extensions::extension_update_paths(&call.session.server, name).await?)
    }),
];

/// `None` if the function is not one of these, or is strict and has a NULL argument. `is_read_only` reports the transaction's
/// current mode, which may change while a cursor is open, and `None` if there is no transaction block.
pub fn call<'a>(
    session: &'a Functions,
    ctx: &'a Context,
    function: FunctionId,
    args: &'a [Datum],
    is_read_only: impl Fn() -> Option<bool>,
) -> Option<BoxFuture<'a, SqlResult<Datum>>> {
    let Some(change) = SEQUENCE_CHANGES.start(session, ctx, function, args) else {
        return FUNCTIONS.start(session, ctx, function, args);
    };
    if is_read_only().unwrap_or(session.block.read_only) {
        let what = if is_setval(function) { "setval()" } else { "nextval()" };
        return Some(Box::pin(std::future::ready(Err(read_only_error(what)))));
    }
    Some(change)
}

fn is_setval(function: FunctionId) -> bool {
    !StoredExpr::is_nextval(function) && function != StoredExpr::NEXTVAL_IN_BUCKET
}

/// `None` stands for a time in the past.
async fn sleep(session: &Functions, time: Option<Duration>) -> Datum {
    session.server.config.env.sleep(time.unwrap_or_default()).await;
    void(())
}

/// The timestamp that belongs to the rows which the statement sees. NULL for any relation but an incremental view.
async fn view_timestamp(session: &Functions, ctx: &Context, relation: Oid) -> SqlResult<Datum> {
    let Some(view) = ctx.shared.catalog.table(relation).filter(|view| view.is_maintained()) else {
        return Ok(Datum::Null);
    };
    let Some(progress) = executor::incremental::Progress::read(ctx, view).await? else { return Ok(Datum::Null) };
    let latest = gateway::requests::all_idle_views(session.server.views()).await.timestamp(view.oid, progress.at);
    Ok(Datum::Int8(latest.min(ctx.snapshot().timestamp).max(progress.at).0.cast_signed()))
}

fn export_snapshot(session: &Functions, ctx: &Context) -> SqlResult<Datum> {
    let (state, block) = (&session.state, session.block);
    if block.has_savepoints {
        return Err(SqlError::new(sqlstate::ACTIVE_SQL_TRANSACTION, "cannot export a snapshot from a subtransaction"));
    }
    let snapshot = SharedSnapshot {
        timestamp: ctx.txn().share_snapshot(),
        database: state.database.oid,
        is_serializable: block.is_serializable,
        read_only: block.read_only,
        is_historic: ctx.txn().is_historic(),
    };
    let outside = || SqlError::new(sqlstate::INTERNAL_ERROR, "a snapshot was exported outside a transaction");
    let number = state.share(snapshot).ok_or_else(outside)?;
    Ok(Datum::text(SnapshotId { session: state.id, txn: ctx.txn().id(), number }.to_string()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_nextval_and_setval_change_sequences() {
        for function in functions::all() {
            let is_change = SEQUENCE_CHANGES.get(function.id).is_some();
            assert_eq!(is_change, !is_setval(function.id) || function.name == "setval", "{}", function.name);
            assert!(!is_change || FUNCTIONS.get(function.id).is_none(), "{}", function.name);
        }
    }
}
