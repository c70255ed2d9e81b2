//! Gives a statement its transaction, read snapshot and catalog, and moves them when the statement restarts.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use catalog::Catalog;
use gateway::carried::CarriedValues;
use sqlstate::{SqlError, SqlResult, TRY_AGAIN};
use txn::{Isolation, LockMode, Snapshot, TxnOptions};

use super::block::Open;
use super::portal::PortalChanges;
use super::session_context::{Beginning, RestartPoint};
use super::{StatementContext, latest_schema, speculation, transaction};

/// Everything that a statement sees.
#[derive(Clone)]
pub struct StatementSnapshot {
    pub open: Open,
    pub catalog: Arc<Catalog>,
    pub reads: Snapshot,
}

/// Begins a statement in the block's transaction, which begins too if it has not yet.
pub async fn begin_statement(cx: &StatementContext) -> SqlResult<StatementSnapshot> {
    let session = &cx.session;
    transaction::ensure_block(session);
    let is_outermost = !cx.is_nested() || !session.block_is(|block| block.open().is_some());
    if !is_outermost
        && cx.is_read_only
        && let Some(open) = session.open()
    {
        return Ok(current(cx, open));
    }
    let (is_restarted, follows_locks) = {
        let state = &mut *session.transaction();
        if let Some(block) = state.block.as_mut().filter(|block| block.may_advance() && !state.retries.is_restarted) {
            block.ends_seen =
                state.prefetched.as_ref().map_or_else(|| cx.server().locks.tables.ends(), |it| it.table_lock_ends);
        }
        (std::mem::take(&mut state.retries.is_restarted), state.block.as_ref().is_some_and(|it| it.has_only_locked))
    };
    let open = open_transaction(cx).await?;
    if !is_outermost {
        let reads = cx.guard(open.txn.nested_snapshot()).await?.get();
        let catalog = catalog_of(cx, &open).await?;
        return Ok(StatementSnapshot { open, catalog, reads });
    }
    if !is_restarted {
        cx.state().advisory.begin_statement(&cx.server().locks, open.txn.id());
        if let Some(modes) = session.block(|block| block.begin_statement()) {
            cx.state().set_modes(modes);
        }
        if open.txn.isolation() == Isolation::ReadCommitted {
            // Open portals must go on reading at the timestamp at which they began.
            transaction::materialize_portals(cx).await?;
        }
        cx.guard(open.txn.begin_statement()).await?;
        if open.txn.is_speculative() {
            session.transaction().retries.has_restart_point = true;
        }
        if follows_locks && !open.txn.is_historic() && !open.txn.is_fresh(open.txn.snapshot()) {
            Box::pin(cx.guard(open.txn.renew())).await?;
        }
    }
    let mut catalog = catalog_of(cx, &open).await?;
    let reads = open.txn.snapshot();
    if !open.txn.is_fresh(reads) {
        latest_schema::take_names(cx, &open).await?;
        let stale = session.transaction().stale;
        let announcements = || cx.server().catalog_changes.announcements(cx.fast_paths());
        cx.guard(session.catalog.take_privileges(&open.txn, cx.state().role_oid(), stale, announcements)).await?;
        catalog = cx.catalog();
    }
    Ok(StatementSnapshot { open, catalog, reads })
}

/// What the enclosing statement sees.
pub fn current(cx: &StatementContext, open: Open) -> StatementSnapshot {
    let reads = cx.caller.as_ref().map_or_else(|| open.txn.snapshot(), |caller| caller.snapshot);
    StatementSnapshot { open, catalog: cx.catalog(), reads }
}

/// The block's transaction, which begins now if it has not yet.
pub async fn open_transaction(cx: &StatementContext) -> SqlResult<Open> {
    let lock_timeout = cx.state().settings(|settings| settings.active().lock_timeout);
    let (options, is_explicit, mut prefetched, mut beginning, stale, mut spares) = {
        let state = &mut *cx.session.transaction();
        let block = state.block.as_mut().expect("a transaction is part of a block");
        (block.is_unused, block.has_only_locked) = (false, false);
        if let Some(open) = block.open() {
            open.txn.locks().set_timeout(lock_timeout);
            return Ok(open.clone());
        }
        let options = TxnOptions {
            isolation: block.modes.level(),
            read_only: block.never_writes(),
            as_of: block.modes.system_time,
            lock_timeout,
            fast_paths: cx.fast_paths().clone(),
            ..TxnOptions::default()
        };
        let stale = state.stale.filter(|stale| options.as_of == Some(stale.timestamp.at));
        (
            options,
            block.explicit,
            state.prefetched.take().and_then(|prefetched| prefetched.timestamp),
            state.beginning.take(),
            stale,
            std::mem::take(&mut state.spares),
        )
    };
    let server = cx.server();
    let (txn, used) = loop {
        let options = options.clone();
        let client = &server.config.txn;
        let is_listed = stale.is_some() || matches!(beginning, Some(Beginning::Validating(_)));
        let txn = match (stale, prefetched.take(), beginning.take()) {
            (_, _, Some(Beginning::Forwarded(ticket) | Beginning::Validating(ticket))) => {
                client.begin_forwarded(ticket, options)
            }
            // A proxy cannot begin again under a new id, because the gateway knows the transaction only by the present
            // one.
            _ if cx.state().is_proxy() => {
                return Err(SqlError::new(
                    sqlstate::SERIALIZATION_FAILURE,
                    "a forwarded transaction cannot begin again",
                ));
            }
            (Some(stale), ..) => client.begin_stale(stale, options),
            (_, prefetched, Some(Beginning::Speculative)) if options.as_of.is_none() => {
                Box::pin(speculation::begin(cx, prefetched, options)).await?
            }
            (_, Some(prefetched), _) => client.begin_at(prefetched, options)?,
            (_, _, Some(Beginning::WithLock(key))) => {
                Box::pin(cx.guard(client.begin_with_lock(key, LockMode::NoKeyUpdate, options))).await?
            }
            _ if is_explicit => cx.guard(client.begin_block(options)).await?,
            _ => cx.guard(client.begin(options)).await?,
        };
        let used = spares.used_tables(server, txn.isolation());
        cx.state().set_txn(&txn, &used);
        if is_listed || !server.running.has_missed(txn.id()) {
            break (txn, used);
        }
    };
    txn.set_schema_guard(used.clone());
    txn.locks().depend_on_lease(cx.state().advisory.held_since());
    cx.session.row_ids.store(0, Ordering::Relaxed);
    cx.session.last_tenant.forget();
    let open = Open { announcer: spares.announcer(server, txn.id()), txn: Arc::new(txn), used };
    let ends_seen = {
        let state = &mut *cx.session.transaction();
        state.speculation.has_unvalidated_output = open.txn.is_speculative();
        let block = state.block.as_mut().expect("a transaction is part of a block");
        block.set_open(open.clone());
        block.ends_seen
    };
    cx.session.catalog.note_snapshot(Some(ends_seen));
    Ok(open)
}

/// The catalog as the transaction sees it now. The session keeps it.
pub async fn catalog_of(cx: &StatementContext, open: &Open) -> SqlResult<Arc<Catalog>> {
    catalog_at(cx, open.txn.timestamp()).await
}

pub async fn catalog_at(cx: &StatementContext, timestamp: txn::CatalogTimestamp) -> SqlResult<Arc<Catalog>> {
    let mut catalog = cx.catalog();
    if timestamp.unsettled || timestamp.catalog != catalog.base() {
        catalog = Box::pin(cx.guard(cx.session.catalog.move_to(timestamp))).await?;
    }
    if cx.state().is_job {
        cx.state().pinned_names.lock().check(&catalog, cx.state().database.oid)?;
    }
    Ok(catalog)
}

/// Reloads `snapshot` after the transaction has moved to another timestamp.
pub async fn reload(cx: &StatementContext, snapshot: &mut StatementSnapshot) -> SqlResult<()> {
    snapshot.catalog = catalog_of(cx, &snapshot.open).await?;
    if !cx.is_nested() {
        snapshot.reads = snapshot.open.txn.snapshot();
    } else if !cx.is_read_only {
        snapshot.reads = cx.guard(snapshot.open.txn.nested_snapshot()).await?.get();
    }
    Ok(())
}

/// Called before a routine runs, so that [`restart_statement`] can undo what its statements change in the session.
pub fn keep_restart_point(cx: &StatementContext) {
    let state = &mut *cx.session.transaction();
    if state.retries.restart_point.is_none() {
        cx.state().keep_settings();
        state.retries.restart_point = Some(RestartPoint {
            catalog: cx.session.catalog.mark(),
            block: state.block.as_ref().map(|block| block.mark()),
            portals: cx.session.portals.mark(),
            portal_changes: PortalChanges::default(),
            statements: None,
        });
    }
}

/// Called before PREPARE and DEALLOCATE, so that [`restart_statement`] can undo those of a routine.
pub fn keep_prepared_statements(cx: &StatementContext) {
    if cx.is_nested()
        && let Some(point) = &mut cx.session.transaction().retries.restart_point
        && point.statements.is_none()
    {
        point.statements = Some(cx.session.statements.mark());
    }
}

/// Exempts all work so far from [`restart_statement`].
pub(super) async fn move_restart_point(cx: &StatementContext) -> SqlResult<()> {
    transaction::keep_side_effects(cx).await?;
    transaction::keep_writes(&cx.session);
    Ok(())
}

/// Undoes the work since the restart point, and moves the transaction to a fresh timestamp. Its locks are kept.
pub(super) async fn restart_statement(cx: &StatementContext, open: &Open) -> SqlResult<()> {
    env::probe!("statement_restarted");
    if !cx.state().may_retry_statement() {
        return Err(SqlError::new(
            sqlstate::SERIALIZATION_FAILURE,
            "could not serialize access due to concurrent update",
        )
        .with_detail("The statement is not retried, because it has had an effect that a rollback does not undo.")
        .with_hint(TRY_AGAIN));
    }
    cx.state().take_notifies();
    if open.txn.is_speculative() {
        cx.state().take_notices();
        cx.state().carried(CarriedValues::rewind);
    }
    cx.state().advisory.end_statement(&cx.server().locks, &cx.state().cancel, true).await;
    cx.state().advisory.begin_statement(&cx.server().locks, open.txn.id());
    undo_nested_statements(cx);
    cx.session.block(|block| {
        block.deferred.restart_statement();
        block.large_objects.restart_statement();
    });
    if cx.is_nested() {
        return cx.guard(open.txn.restart_nested_statement()).await;
    }
    let was_speculative = open.txn.is_speculative();
    cx.guard(open.txn.restart_statement()).await?;
    let state = &mut *cx.session.transaction();
    state.retries.is_restarted = true;
    state.speculation.has_unvalidated_output &= !was_speculative;
    Ok(())
}

fn undo_nested_statements(cx: &StatementContext) {
    // A failed commit has closed the block, and has restored the settings and the catalog from before it.
    cx.state().undo_attempt(cx.session.has_block());
    let Some(point) = cx.session.transaction().retries.restart_point.take() else { return };
    cx.state().take_notices();
    cx.session.catalog.restore(point.catalog.clone());
    return_to(cx, point);
}

/// Undoes what a rollback would leave in the session, so that the transaction can be retried.
pub(super) fn undo_transaction_attempt(cx: &StatementContext) {
    undo_nested_statements(cx);
    cx.state().undo_transaction_attempt();
    cx.state().carried(CarriedValues::rewind);
    let passed = std::mem::take(&mut cx.session.transaction().passed_points);
    passed.into_iter().rev().for_each(|point| return_to(cx, point));
}

fn return_to(cx: &StatementContext, point: RestartPoint) {
    cx.session.portals.close_since(point.portals);
    cx.session.portals.undo(point.portal_changes);
    if let Some(statements) = point.statements {
        cx.session.statements.restore(statements);
    }
    if let Some(mark) = point.block {
        cx.session.block(|block| block.rewind(mark));
    }
}
