//! Takes a statement's table locks. [`session_locks::tables`] explains the protocol.

use std::collections::BTreeSet;
use std::sync::Arc;

use catalog::{Catalog, Table, TableUse, TableUses};
use catalog_store::rows::table_lock_key;
use catalog_store::weak_mode;
use keyspace::{Span, TxnId, table_span};
use session_locks::tables::DEFINITIONS;
use sqlstate::{Retry, SqlError, SqlResult};
use txn::{Keep, LockMode, LockWait};
use types::Oid;

use super::block::{Block, Open};
use super::snapshot::{self, StatementSnapshot};
use super::{Planned, StatementContext, latest_schema};

/// Waits for as long as `lock_timeout` allows.
pub const BLOCK: LockWait = LockWait::Block { timeout: None };

/// Weak modes do not conflict with each other. Queries and DML take only these.
pub fn is_weak(mode: LockMode) -> bool {
    mode <= LockMode::RowExclusive
}

/// The rows whose writers this lock excludes, if other transactions know of them.
pub fn frozen_rows(open: &Open, table: &Table, mode: LockMode) -> Option<Span> {
    let rows = table_span(table.storage()?);
    (!mode.is_compatible_with(LockMode::RowExclusive) && !open.txn.writes().owns(&rows)).then_some(rows)
}

/// A statement that excludes a table's writers may discard its rows, and rely on an earlier copy (protocol.md, rule 53).
pub fn require_current_copies(open: &Open, table: &Table, mode: LockMode) {
    if let Some(rows) = frozen_rows(open, table, mode) {
        open.txn.reads().require_current_copies(&rows);
    }
}

/// Records the plan's certain tables and takes their weak locks. Returns false if the statement must be planned again, because
/// `snapshot` may have moved.
pub async fn lock_for_plan(
    cx: &StatementContext,
    planned: &Planned,
    snapshot: &mut StatementSnapshot,
) -> SqlResult<bool> {
    if snapshot.open.txn.is_historic() {
        drop(snapshot.open.used.record_all(&snapshot.catalog, &planned.tables));
        cx.session.block(|block| block.has_queried = true);
        return Ok(true);
    }
    let (open, table_locks) = (&snapshot.open, &cx.server().locks.tables);
    let wanted = || {
        let mut wanted = weak_locks_of(&planned.tables);
        wanted.extend(cx.session.transaction().retries.awaited_table);
        wanted
    };
    confirm_lease(cx, open).await?;
    // A statement that has to wait records nothing. The lock's holder would otherwise wait for it at its next table.
    if table_locks.were_announced() && !contested(cx, open, &wanted()).is_empty() {
        Box::pin(wait_for_plan(cx, &wanted(), snapshot)).await?;
        return Ok(false);
    }
    if planned.locks && !cx.session.block_is(Block::may_advance) {
        latest_schema::refresh(cx, false).await?;
        let latest = latest_schema::known(cx);
        if latest.is_some_and(|latest| latest_schema::is_behind(&planned.tables, &snapshot.catalog, &latest))
            && Box::pin(cx.guard(open.txn.try_advance())).await?
        {
            Box::pin(snapshot::reload(cx, snapshot)).await?;
            return Ok(false);
        }
    }
    let recorded = open.used.record_all(&snapshot.catalog, &planned.tables);
    let are_announced = table_locks.are_announced();
    if are_announced && !contested(cx, open, &wanted()).is_empty() {
        open.used.take_back(recorded);
        return Ok(false);
    }
    let (may_advance, ends_seen) = cx.session.block(|block| (block.may_advance(), block.ends_seen)).unwrap_or_default();
    if may_advance && !cx.is_read_only && ends_seen != table_locks.ends() {
        // The recorded definitions may be outdated, and would then abort the transaction at its commit.
        open.used.take_back(recorded);
        Box::pin(catch_up(cx, snapshot, false)).await?;
        return Ok(false);
    }
    if !may_advance && planned.locks {
        latest_schema::refresh(cx, false).await?;
    }
    if let Some(latest) = latest_schema::known(cx) {
        if latest_schema::misses_online_change(planned, &snapshot.catalog, &latest) {
            if !cx.is_nested() && !open.txn.keeps_snapshot() {
                open.used.take_back(recorded);
                Box::pin(catch_up(cx, snapshot, false)).await?;
                return Ok(false);
            }
            latest_schema::note_outdated_write(cx);
        }
        latest_schema::check_write(cx, &planned.tables, &snapshot.catalog, &latest);
        latest_schema::check_routines(cx, &planned.routines);
    }
    if are_announced && !recorded.is_empty() && !Box::pin(are_still_held(cx, open, &wanted())).await? {
        open.used.take_back(recorded);
        return Ok(false);
    }
    cx.session.block(|block| block.has_queried = true);
    Ok(true)
}

/// Records a table that a running statement has reached, and takes its weak lock. The statement was planned under `catalog`,
/// and must restart if the table has changed since.
pub async fn lock_reached(
    cx: &StatementContext,
    catalog: &Arc<Catalog>,
    table: &Table,
    how: TableUse,
) -> SqlResult<()> {
    let Some(open) = &cx.session.open().filter(|open| !open.txn.is_historic()) else { return Ok(()) };
    let (table_locks, mode) = (&cx.server().locks.tables, weak_mode(how));
    let wanted = &[(table.oid, mode)];
    let mut was_locked = false;
    loop {
        let ends = table_locks.ends();
        let is_announced = table_locks.were_announced() && table_locks.is_against(table.oid, mode, open.txn.id());
        if is_announced && !contested(cx, open, wanted).is_empty() {
            if gives_way(cx, table.oid, mode) {
                return Err(latest_schema::restart().retryable(Retry::Transaction));
            }
            take(cx, open, table.oid, mode, BLOCK).await?;
            was_locked = true;
        }
        latest_schema::refresh(cx, is_announced).await?;
        latest_schema::check_reached(cx, open, catalog, table, how, was_locked).await?;
        let recorded = open.used.record_reached(catalog, table, how);
        let is_contested = table_locks.are_announced()
            && (!contested(cx, open, wanted).is_empty() || !are_still_held(cx, open, wanted).await?);
        if is_contested || table_locks.ends() != ends {
            open.used.take_back(recorded);
            continue;
        }
        // A table that the transaction has defined gets no use.
        if recorded.is_empty() {
            open.used.record_mode(table.oid, mode);
        }
        return Ok(());
    }
}

/// Whether the transaction starts again, to wait for a table while it holds no other. A migration that goes on to one of those
/// would otherwise deadlock with it.
fn gives_way(cx: &StatementContext, table: Oid, mode: LockMode) -> bool {
    let may_repeat = !cx.is_nested() && cx.state().may_retry_statement();
    let retries = &mut cx.session.transaction().retries;
    let gives_way = may_repeat && retries.may_abort && retries.awaited_table != Some((table, mode));
    if gives_way {
        retries.awaited_table = Some((table, mode));
    }
    gives_way
}

/// Fails if the transaction has lost its locks with its node (protocol.md, rule 59), and waits while that is unknown.
async fn confirm_lease(cx: &StatementContext, open: &Open) -> SqlResult<()> {
    if open.txn.locks().has_lease() {
        return Ok(());
    }
    let confirmed = Box::pin(cx.guard(open.txn.locks().confirm_lease())).await;
    // A session that has lost an advisory lock is terminated.
    cx.state().cancel.check().and(confirmed)
}

/// Requests the weak locks again that were granted before their uses were recorded. If the queue was lost in between, an
/// announcement has found neither.
async fn are_still_held(cx: &StatementContext, open: &Open, wanted: &[(Oid, LockMode)]) -> SqlResult<bool> {
    for &(table, mode) in wanted {
        if open.used.lock_held(table).is_some_and(|held| is_weak(held) && held.includes(mode))
            && cx.server().locks.tables.is_against(table, mode, open.txn.id())
            && !is_granted(take(cx, open, table, mode, LockWait::NoWait).await)?
        {
            open.used.forget_lock(table);
            return Ok(false);
        }
    }
    Ok(true)
}

/// Like [`lock_for_plan`], for the query in a schema change, which can be planned again only by a restart.
pub async fn lock_for_query(cx: &StatementContext, catalog: &Arc<Catalog>, tables: &TableUses) -> SqlResult<()> {
    let open = snapshot::open_transaction(cx).await?;
    confirm_lease(cx, &open).await?;
    let recorded = open.used.record_all(catalog, tables);
    let mut has_waited = false;
    for (table, mode) in contested(cx, &open, &weak_locks_of(tables)) {
        has_waited |= take(cx, &open, table, mode, BLOCK).await?;
    }
    if has_waited && !open.txn.keeps_snapshot() {
        open.used.take_back(recorded);
        return Err(latest_schema::restart());
    }
    latest_schema::refresh(cx, has_waited).await?;
    if let Some(latest) = latest_schema::known(cx) {
        latest_schema::check_write(cx, tables, catalog, &latest);
    }
    Ok(())
}

fn weak_locks_of(tables: &TableUses) -> Vec<(Oid, LockMode)> {
    tables.certain().map(|(table, how)| (table.oid, weak_mode(*how))).collect()
}

/// Takes the weak locks that conflict with an announced one. While it waits for one, it holds none of the others.
async fn wait_for_plan(
    cx: &StatementContext,
    wanted: &[(Oid, LockMode)],
    snapshot: &mut StatementSnapshot,
) -> SqlResult<()> {
    let (open, mut has_waited) = (&snapshot.open, false);
    for (table, mode) in contested(cx, open, wanted) {
        let unused = unused_locks(open, wanted);
        if !unused.is_empty() && is_granted(take(cx, open, table, mode, LockWait::NoWait).await)? {
            continue;
        }
        for other in unused {
            open.used.forget_lock(other);
            cx.guard(open.txn.locks().release(&table_lock_key(other))).await?;
        }
        if take(cx, open, table, mode, BLOCK).await? {
            has_waited = true;
            break;
        }
    }
    // Even without a wait the statement may have just missed the commit of the lock's holder.
    let may_advance = cx.session.block_is(Block::may_advance);
    if !may_advance {
        latest_schema::refresh(cx, true).await?;
    }
    if may_advance || has_waited && cx.is_nested() {
        return after_wait(cx, snapshot).await;
    }
    // A transaction whose reads have changed may still commit at its snapshot.
    if has_waited && cx.guard(open.txn.try_advance()).await? {
        snapshot::reload(cx, snapshot).await?;
    }
    Ok(())
}

/// The tables among `wanted` on which the transaction holds a weak lock, although no statement has used them yet.
fn unused_locks(open: &Open, wanted: &[(Oid, LockMode)]) -> BTreeSet<Oid> {
    let tables = wanted.iter().map(|(table, _)| *table);
    let mut held: BTreeSet<Oid> = tables.filter(|table| open.used.lock_held(*table).is_some_and(is_weak)).collect();
    let used = open.used.weak_modes();
    held.retain(|table| !used.contains_key(table));
    held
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
    confirm_lease(cx, open).await?;
    let held = open.used.lock_held(table.oid);
    let mode = held.map_or(mode, |held| held.with(mode));
    let wait = if nowait { LockWait::NoWait } else { BLOCK };
    if is_weak(mode) {
        open.used.record_mode(table.oid, mode);
        if !cx.server().locks.tables.are_announced() || contested(cx, open, &[(table.oid, mode)]).is_empty() {
            return Ok(false);
        }
        let has_waited = take(cx, open, table.oid, mode, wait).await.map_err(name_table)?;
        return Ok(has_waited || cx.session.block_is(Block::may_advance));
    }
    require_current_copies(open, table, mode);
    if held == Some(mode) {
        return Ok(false);
    }
    announce(cx, open, table.oid, mode).await?;
    take(cx, open, table.oid, mode, wait).await.map_err(name_table)
}

/// Enqueues the conflicting users of a table, before a strong lock is [taken](take). That fails if the queue is lost in between.
pub async fn announce(cx: &StatementContext, open: &Open, table: Oid, mode: LockMode) -> SqlResult<()> {
    let announced = async {
        open.txn.locks().pin_lock_table(&table_lock_key(DEFINITIONS)).await?;
        open.announcer.announce(table, mode).await
    };
    within_lock_timeout(cx, announced).await
}

/// Applies `lock_timeout` to an announcement, which waits for every node.
pub async fn within_lock_timeout(
    cx: &StatementContext,
    announce: impl Future<Output = SqlResult<()>> + Send,
) -> SqlResult<()> {
    let announced = async {
        let Some(timeout) = cx.state().active().lock_timeout else { return announce.await };
        let timed_out = || SqlError::new(sqlstate::LOCK_NOT_AVAILABLE, "canceling statement due to lock timeout");
        cx.env().timeout(timeout, announce).await.unwrap_or_else(|| Err(timed_out()))
    };
    cx.guard(announced).await
}

/// True if a new transaction would probably have to request a lock on one of the plan's tables.
pub fn may_be_contested(cx: &StatementContext, planned: &Planned) -> bool {
    let locks = &cx.server().locks.tables;
    locks.were_announced()
        && planned.tables.iter().any(|(table, how)| locks.is_against(table.oid, weak_mode(*how), TxnId(0)))
}

/// The weak locks that the transaction lacks, and that conflict with an announced one.
fn contested(cx: &StatementContext, open: &Open, wanted: &[(Oid, LockMode)]) -> Vec<(Oid, LockMode)> {
    let server = cx.server();
    if let Some(cluster) = &server.views().cluster {
        server.locks.tables.forget_owners(|node, owner| cluster.is_session_over(node, owner.start()));
    }
    let is_contested = |&(table, mode): &(Oid, LockMode)| {
        let is_held = open.used.lock_held(table).is_some_and(|held| held.includes(mode));
        !is_held && server.locks.tables.is_against(table, mode, open.txn.id())
    };
    wanted.iter().copied().filter(is_contested).collect()
}

/// Turns the refusal of a request with a limited wait into false.
pub fn is_granted(taken: SqlResult<bool>) -> SqlResult<bool> {
    match taken {
        Err(error) if error.state() == sqlstate::LOCK_NOT_AVAILABLE => Ok(false),
        taken => taken.map(|_| true),
    }
}

/// Queues for a lock, which must have been announced if it is strong. Returns true if it had to wait.
pub async fn take(cx: &StatementContext, open: &Open, table: Oid, mode: LockMode, wait: LockWait) -> SqlResult<bool> {
    let keep = if is_weak(mode) { Keep::ToTheEnd } else { Keep::Validated };
    let waited = cx.guard(open.txn.locks().hold(&table_lock_key(table), mode, wait, keep)).await?;
    open.used.hold_lock(table, mode);
    Ok(waited)
}

/// Moves `snapshot` past the transactions that the statement has waited for, as far as the isolation level allows.
pub async fn after_wait(cx: &StatementContext, snapshot: &mut StatementSnapshot) -> SqlResult<()> {
    catch_up(cx, snapshot, true).await
}

async fn catch_up(cx: &StatementContext, snapshot: &mut StatementSnapshot, has_waited: bool) -> SqlResult<()> {
    let ends = cx.server().locks.tables.ends();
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
        return Err(latest_schema::restart());
    }
    snapshot::reload(cx, snapshot).await
}
