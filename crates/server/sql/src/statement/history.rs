//! AS OF SYSTEM TIME: a statement or a transaction that reads at a past timestamp.
//!
//! The clause has CockroachDB's meaning. The statement reads rows and schema at that timestamp, writes nothing, and waits
//! only for transactions that may yet commit at or below it. The value may be
//!
//! * an interval, `'-10s'`, relative to now;
//! * `follower_read_timestamp()`: 4.2 seconds ago, so that a local replica can serve the read;
//! * `with_max_staleness('10s')`: a timestamp of at most that age, which this node can serve without any request;
//! * a point in time, `'2026-11-21 04:00'`, in the session's time zone unless it names one;
//! * an oracle timestamp, as errors, `cairn.transactions` and the log show them.
//!
//! "Now" comes from the oracle, not from this node's clock. A point in time means the first timestamp of its microsecond.

use std::time::Duration;

use catalog::Catalog;
use functions::Expr;
use keyspace::Timestamp;
use planner::bind;
use settings::system_time;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{ExprKind, SourceExpr};
use txn::CatalogTimestamp;
use types::datetime::from_unix_ms;
use types::{Datum, EvalContext, NoEnvironment, SqlType};

use super::snapshot::{self, StatementSnapshot};
use super::{Planned, Prefetched, Prepared, StatementContext, shortcut, speculation, transaction};

/// [`snapshot::begin_statement`] for a statement that may have the clause.
pub async fn begin_prepared(cx: &StatementContext, prepared: &Prepared) -> SqlResult<StatementSnapshot> {
    if let Some(clause) = clause_of(prepared).filter(|_| !cx.is_nested())
        && let Some(at) = timestamp_of(cx, Some(clause)).await?
    {
        transaction::ensure_block(&cx.session);
        read_at(cx, Some(at))?;
    }
    snapshot::begin_statement(cx).await
}

/// The timestamp at which a statement is planned while no transaction is open.
pub async fn planning_timestamp(
    cx: &StatementContext,
    prepared: &Prepared,
    prefetches: bool,
) -> SqlResult<CatalogTimestamp> {
    let of_statement = timestamp_of(cx, clause_of(prepared)).await?;
    if let Some(at) = of_statement.or_else(|| cx.session.block(|block| block.modes.system_time).flatten()) {
        let stale = cx.session.transaction().stale.map(|stale| stale.timestamp).filter(|stale| stale.at == at);
        return Ok(stale.unwrap_or(CatalogTimestamp { at, catalog: Timestamp::ZERO, unsettled: true }));
    }
    // The statement will probably begin its transaction without a timestamp.
    if (cx.server().config.txn.is_far() || shortcut::reads_only_global_tables(cx, prepared.likely_needs()))
        && let Some(version) = speculation::latest_version(cx)
    {
        return Ok(CatalogTimestamp { at: version, catalog: version, unsettled: false });
    }
    let table_lock_ends = cx.server().locks.tables.ends();
    let unused = cx.guard(cx.server().config.txn.unused_timestamp()).await?;
    let timestamp = unused.get();
    cx.session.transaction().prefetched = prefetches.then_some(Prefetched { timestamp: Some(unused), table_lock_ends });
    Ok(timestamp)
}

/// Fails with 42501 if the statement reads the past, where it could see rows that are hidden now. A read of bounded staleness cannot
/// choose its time, and may have stale privileges.
pub fn authorize(cx: &StatementContext, planned: &Planned, snapshot: &StatementSnapshot) -> SqlResult<()> {
    let txn = &snapshot.open.txn;
    if !txn.is_historic() || cx.session.transaction().stale.is_some_and(|it| it.timestamp.at == txn.timestamp().at) {
        return Ok(());
    }
    let caller = cx.state().outer_role().oid;
    snapshot.catalog.authorize_past(&cx.search_path(&snapshot.catalog), caller, &planned.relations)
}

/// Makes the block, if there is one, read at this timestamp.
pub fn read_at(cx: &StatementContext, at: Option<Timestamp>) -> SqlResult<()> {
    at.and_then(|at| cx.session.block(|block| block.read_at(at))).unwrap_or(Ok(()))
}

fn clause_of(prepared: &Prepared) -> Option<&SourceExpr> {
    prepared.statement.as_ref()?.system_time()
}

pub async fn timestamp_of(cx: &StatementContext, clause: Option<&SourceExpr>) -> SqlResult<Option<Timestamp>> {
    let Some(clause) = clause else { return Ok(None) };
    Box::pin(async move {
        cx.session.transaction().stale = None;
        if let Some(bound) = staleness_bound(cx, clause)? {
            let stale = cx.guard(cx.server().config.txn.stale_snapshot(bound)).await?;
            cx.session.transaction().stale = Some(stale);
            return Ok(Some(stale.timestamp.at));
        }
        let now = cx.guard(cx.server().config.txn.timestamp()).await?;
        let catalog = cx.guard(cx.server().catalogs.at(now, Some(&cx.catalog()))).await?;
        let (expr, ty) = bind_clause(cx, &catalog, clause)?;
        let (active, now_micros) = (cx.state().active(), from_unix_ms(now.at.unix_ms()));
        let eval = EvalContext::new(&active.eval, &NoEnvironment).with_times(now_micros, now_micros);
        system_time(expr.eval(&[], &eval)?, ty, now.at, &eval).map(Some)
    })
    .await
}

fn bind_clause(cx: &StatementContext, catalog: &Catalog, clause: &SourceExpr) -> SqlResult<(Expr, SqlType)> {
    let path = cx.search_path(catalog);
    interrupt::cancellable(&|| cx.state().cancel.check(), || bind::bind_alone(catalog, &path, &clause.text))
}

/// The argument of `with_max_staleness`, if the clause is such a call. The function returns the earliest time that it permits.
fn staleness_bound(cx: &StatementContext, clause: &SourceExpr) -> SqlResult<Option<Duration>> {
    let ExprKind::Call(call) = &clause.expr.kind else { return Ok(None) };
    if call.name.last().is_none_or(|name| name.as_str() != "with_max_staleness") {
        return Ok(None);
    }
    let (catalog, active) = (cx.catalog(), cx.state().active());
    let (expr, _) = bind_clause(cx, &catalog, clause)?;
    match expr.eval(&[], &EvalContext::new(&active.eval, &NoEnvironment).with_times(0, 0))? {
        Datum::TimestampTz(earliest @ ..0) => Ok(Some(Duration::from_micros(earliest.unsigned_abs()))),
        _ => Err(SqlError::invalid_parameter("AS OF SYSTEM TIME: the staleness must be a positive interval")),
    }
}
