//! Takes a statement's table locks. [`crate::services::table_locks`] explains the protocol.

use catalog::Table;
use catalog_store::rows::table_lock_key;
use sqlstate::{Retry, SCHEMA_CHANGED, SqlError, SqlResult, TRY_AGAIN};
use txn::{Keep, LockMode, LockWait};
use types::Oid;

use super::block::{Block, Open};
use super::snapshot::{self, StatementSnapshot};
use super::{Planned, StatementContext};
use crate::services::table_locks::modes_of;

/// Weak modes do not conflict with each other. Queries and DML take only these.
pub fn is_weak(mode: LockMode) -> bool {
    mode <= LockMode::RowExclusive
}

/// Records the plan's tables and takes their weak locks. Returns false if `snapshot` has moved, so that the statement must
/// be planned again.
pub async fn lock_for_plan(
    cx: &StatementContext,
    planned: &Planned,
    snapshot: &mut StatementSnapshot,
) -> SqlResult<bool> {
    let (open, table_locks) = (&snapshot.open, &cx.server().table_locks);
    let recorded = open.used.record_all(&snapshot.catalog, &planned.tables);
    if !open.txn.is_historic() {
        let mut is_behind = false;
        if table_locks.are_announced() {
            let wanted: Vec<_> = planned.tables.iter().flat_map(|(table, how)| modes_of(table, *how)).collect();
            is_behind = Box::pin(take_weak(cx, open, &wanted, false)).await?;
        }
        let ends = table_locks.ends();
        if is_behind || !cx.is_read_only && cx.session.block_is(|block| block.may_advance() && block.ends_seen != ends)
        {
            // The recorded definitions may be outdated, and would then abort the transaction at its commit.
            open.used.take_back(recorded);
            Box::pin(catch_up(cx, snapshot, is_behind)).await?;
            return Ok(false);
        }
    }
    cx.session.block(|block| block.has_queried = true);
    Ok(true)
}

/// Locks one table. Returns true if it had to wait, in which case the caller must call [`after_wait`].
pub async fn lock_table(
    cx: &StatementContext,
    open: &Open,
    table: &Table,
    mode: LockMode,
    nowait: bool,
) -> SqlResult<bool> {
    let name_table = |mut error: SqlError| {
        if nowait && error.state() == sqlstate::LOCK_NOT_AVAILABLE {
            error.0.message = format!("could not obtain lock on relation \"{}\"", table.name);
            error.0.key = None;
        }
        error
    };
    let held = open.used.lock_held(table.oid);
    let mode = held.map_or(mode, |held| held.with(mode));
    if is_weak(mode) {
        open.used.record_mode(table.oid, mode);
        if !cx.server().table_locks.are_announced() {
            return Ok(false);
        }
        return take_weak(cx, open, &[(table.oid, mode)], nowait).await.map_err(name_table);
    }
    if held == Some(mode) {
        return Ok(false);
    }
    let announce = open.announcer.announce(table.oid, mode);
    let announced = async {
        let Some(timeout) = cx.state().active().lock_timeout else { return announce.await };
        let timed_out = || SqlError::new(sqlstate::LOCK_NOT_AVAILABLE, "canceling statement due to lock timeout");
        cx.env().timeout(timeout, announce).await.unwrap_or_else(|| Err(timed_out()))
    };
    cx.guard(announced).await?;
    take(cx, open, table.oid, mode, nowait, Keep::Validated).await.map_err(name_table)
}

/// Takes the weak locks that conflict with an announced one. Returns true if the statement had to wait, or may have just
/// missed the commit of a lock holder.
async fn take_weak(cx: &StatementContext, open: &Open, wanted: &[(Oid, LockMode)], nowait: bool) -> SqlResult<bool> {
    let server = cx.server();
    if let Some(cluster) = &server.views().cluster {
        server.table_locks.forget(|it| cluster.is_session_over(it.node, it.owner.start()));
    }
    let may_advance = cx.session.block_is(Block::may_advance);
    let mut is_behind = false;
    for (table, mode) in wanted {
        let is_held = open.used.lock_held(*table).is_some_and(|held| held.includes(*mode));
        if !is_held && server.table_locks.is_against(*table, *mode, open.txn.id()) {
            is_behind |= take(cx, open, *table, *mode, nowait, Keep::ToTheEnd).await? || may_advance;
        }
    }
    Ok(is_behind)
}

async fn take(
    cx: &StatementContext,
    open: &Open,
    table: Oid,
    mode: LockMode,
    nowait: bool,
    keep: Keep,
) -> SqlResult<bool> {
    let wait = if nowait { LockWait::NoWait } else { LockWait::Block { timeout: None } };
    let waited = cx.guard(open.txn.hold(&table_lock_key(table), mode, wait, keep)).await?;
    open.used.hold_lock(table, mode);
    Ok(waited)
}

/// Moves `snapshot` past the transactions that the statement has waited for, as far as the isolation level allows.
pub async fn after_wait(cx: &StatementContext, snapshot: &mut StatementSnapshot) -> SqlResult<()> {
    catch_up(cx, snapshot, true).await
}

async fn catch_up(cx: &StatementContext, snapshot: &mut StatementSnapshot, has_waited: bool) -> SqlResult<()> {
    let ends = cx.server().table_locks.ends();
    cx.session.block(|block| block.ends_seen = ends);
    let txn = &snapshot.open.txn;
    if !cx.session.block_is(|block| block.has_queried) {
        cx.guard(txn.renew()).await?;
    } else if txn.keeps_snapshot() {
        // Changes that the snapshot does not show become conflicts when they are met.
    } else if !cx.is_nested() {
        cx.guard(txn.restart_statement()).await?;
    } else if has_waited && (cx.is_read_only || txn.isolation() != txn::Isolation::ReadCommitted) {
        // Only the outermost statement can move to a later timestamp. It keeps the lock when it restarts.
        let error = SqlError::new(sqlstate::SERIALIZATION_FAILURE, SCHEMA_CHANGED).with_hint(TRY_AGAIN);
        return Err(error.retryable(Retry::Statement));
    }
    snapshot::reload(cx, snapshot).await
}
