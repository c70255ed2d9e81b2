//! Built-in functions that may have to wait: for a sequence's range, a lock, another node, or the clock.

use std::time::Duration;

use env::BoxFuture;
use executor::Context;
use sqlstate::{Notice, SqlError, SqlResult};
use txn::SequenceState;
use types::{Datum, FunctionId, Oid, SqlType};

use super::catalog_info::size;
use super::{Functions, flag, integer, monitoring, oid, read_only_error, signal};
use crate::services::advisory::{LockName, Scope, Wanted};
use crate::services::shared_snapshot::{SharedSnapshot, SnapshotId};
use crate::services::{Effect, Signal, peers};

type Call<'a> = BoxFuture<'a, SqlResult<Datum>>;

/// Starts the call if the function is one of these and has no NULL argument. All are strict, except those that
/// import statistics. `is_read_only` reports the transaction's current mode, which may change while a cursor is open,
/// and `None` if there is no transaction block.
pub fn call<'a>(
    session: &'a Functions,
    ctx: &'a Context,
    function: FunctionId,
    args: &'a [Datum],
    is_read_only: impl Fn() -> Option<bool>,
) -> Option<Call<'a>> {
    if let Some(call) = super::statistics_import::call(session, ctx, function, args) {
        return Some(call);
    }
    let source = functions::by_id(function).filter(|_| !args.iter().any(Datum::is_null))?.source;
    Some(match source {
        "nextval_oid" | "setval_oid" | "setval3_oid" if is_read_only().unwrap_or(session.block.read_only) => {
            let what = if source == "nextval_oid" { "nextval()" } else { "setval()" };
            Box::pin(std::future::ready(Err(read_only_error(what))))
        }
        "nextval_oid" => Box::pin(nextval(session, ctx, function, args)),
        "setval_oid" | "setval3_oid" => Box::pin(setval(session, ctx, args)),
        "pg_sequence_last_value" => Box::pin(last_value(session, args)),
        "pg_sleep" | SLEEP_FOR | SLEEP_UNTIL => Box::pin(sleep(session, &args[0])),
        "materialized_view_timestamp" => Box::pin(view_timestamp(ctx, session.object_in(&args[0]))),
        "pg_export_snapshot" => Box::pin(async move { export_snapshot(session, ctx) }),
        "pg_blocking_pids" | "pg_isolation_test_session_is_blocked" => Box::pin(blockers(session, args)),
        "pg_available_extensions" => Box::pin(async move { session.server.available_extensions().await.map(records) }),
        "pg_available_extension_versions" => {
            Box::pin(async move { session.server.available_extension_versions().await.map(records) })
        }
        "pg_extension_update_paths" => {
            Box::pin(async move { session.server.extension_update_paths(super::text(&args[0])).await.map(records) })
        }
        "pg_cancel_backend" => Box::pin(send_signal(session, Signal::Cancel, args)),
        "pg_terminate_backend" => Box::pin(send_signal(session, Signal::Terminate, args)),
        _ if source.starts_with("pg_stat_get_") => return super::counters::call(ctx, source, args),
        _ if source.starts_with("pg_advisory_") || source.starts_with("pg_try_advisory_") => {
            Box::pin(advisory(session, source, args))
        }
        _ => {
            return monitoring::call(session, function, source, args)
                .or_else(|| size::call(session, ctx, source, args));
        }
    })
}

/// `pg_sleep_for` and `pg_sleep_until`, which PostgreSQL implements in SQL.
const SLEEP_FOR: &str = "sql3935";
const SLEEP_UNTIL: &str = "sql3936";

async fn nextval(session: &Functions, ctx: &Context, function: FunctionId, args: &[Datum]) -> SqlResult<Datum> {
    if function != catalog::StoredExpr::IDENTITY_NEXTVAL {
        session.authorize_nextval(Oid(oid(&args[0])))?;
    }
    // It has no `Effect`: a retry that repeats it only leaves a gap.
    session.nextval(ctx, Oid(oid(&args[0]))).await.map(Datum::Int8)
}

async fn setval(session: &Functions, ctx: &Context, args: &[Datum]) -> SqlResult<Datum> {
    let state = SequenceState { last_value: integer(&args[1]), is_called: flag(args.get(2).as_ref(), true) };
    session.state.note_effect(Effect::Irreversible);
    session.setval(ctx, Oid(oid(&args[0])), state).await?;
    Ok(Datum::Int8(state.last_value))
}

async fn last_value(session: &Functions, args: &[Datum]) -> SqlResult<Datum> {
    let state = session.sequence_state(Oid(oid(&args[0]))).await?;
    Ok(if state.is_called { Datum::Int8(state.last_value) } else { Datum::Null })
}

/// The timestamp that belongs to the rows which the statement sees. NULL for any relation but an incremental view.
async fn view_timestamp(ctx: &Context, relation: Oid) -> SqlResult<Datum> {
    let Some(view) = ctx.shared.catalog.table(relation).filter(|view| view.is_maintained()) else {
        return Ok(Datum::Null);
    };
    let progress = executor::incremental::Progress::read(ctx, view).await?;
    Ok(progress.map_or(Datum::Null, |progress| Datum::Int8(progress.at.0.cast_signed())))
}

async fn sleep(session: &Functions, time: &Datum) -> SqlResult<Datum> {
    let duration = match time {
        Datum::Float8(seconds) => Duration::try_from_secs_f64(seconds.clamp(0.0, 1e9)).ok(),
        Datum::Interval(interval) => u64::try_from(interval.comparison_micros()).ok().map(Duration::from_micros),
        Datum::TimestampTz(end) => {
            u64::try_from(end.saturating_sub(session.server.now_micros())).ok().map(Duration::from_micros)
        }
        _ => None,
    };
    session.server.config.env.sleep(duration.unwrap_or_default()).await;
    Ok(void())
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

/// The sessions that block one; with a second argument, whether one of them is in that array.
async fn blockers(session: &Functions, args: &[Datum]) -> SqlResult<Datum> {
    let blockers = peers::blockers(session.server.views(), oid(&args[0])).await?;
    Ok(match args.get(1) {
        Some(Datum::Array(others)) => Datum::Bool(others.elements.iter().any(|other| blockers.contains(&oid(other)))),
        _ => Datum::array(SqlType::INT4, blockers.into_iter().map(|id| Datum::Int4(id as i32)).collect()),
    })
}

async fn send_signal(session: &Functions, signal: Signal, args: &[Datum]) -> SqlResult<Datum> {
    let Ok(timeout) = u64::try_from(args.get(1).map_or(0, integer)) else {
        return Err(SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, "\"timeout\" must not be negative"));
    };
    session.state.note_effect(Effect::Irreversible);
    let timeout = (timeout > 0).then(|| Duration::from_millis(timeout));
    let sent = signal::send(session, integer(&args[0]) as i32, signal, timeout).await?;
    // The target may have been this session.
    session.state.cancel.check()?;
    Ok(Datum::Bool(sent))
}

/// `pg_[try_]advisory_[xact_]lock[_shared]` and `pg_advisory_unlock[_shared|_all]`, with one key or two.
async fn advisory(session: &Functions, source: &str, args: &[Datum]) -> SqlResult<Datum> {
    let Functions { server, state, .. } = session;
    let unlocks = source.starts_with("pg_advisory_unlock");
    state.note_effect(if unlocks { Effect::Irreversible } else { Effect::AdvisoryLock });
    let (is_pair, number) = match args {
        [] => {
            state.advisory.unlock_all(server, &state.cancel).await;
            return Ok(void());
        }
        [high, low] => (true, u64::from(integer(high) as u32) << 32 | u64::from(integer(low) as u32)),
        _ => (false, integer(&args[0]) as u64),
    };
    let name = LockName { database: state.database.oid, is_pair, number };
    let is_shared = source.contains("_shared_");
    if unlocks {
        let was_held = state.advisory.unlock(server, name, is_shared).await;
        if !was_held {
            let mode = if is_shared { "ShareLock" } else { "ExclusiveLock" };
            state.notice(Notice::warning(sqlstate::WARNING, format!("you don't own a lock of type {mode}")));
        }
        return Ok(Datum::Bool(was_held));
    }
    let scope = if source.contains("_xact_") { Scope::Transaction } else { Scope::Session };
    let wait = !source.starts_with("pg_try_");
    let wanted = Wanted { name, is_shared, scope, wait };
    let is_held = state.advisory.lock(server, wanted, state.active().lock_timeout, state.txn()).await?;
    Ok(if wait { void() } else { Datum::Bool(is_held) })
}

/// The result of a set-returning function.
fn records(rows: Vec<types::Row>) -> Datum {
    Datum::array(SqlType::RECORD, rows.into_iter().map(Datum::tuple).collect())
}

fn void() -> Datum {
    Datum::text("")
}
