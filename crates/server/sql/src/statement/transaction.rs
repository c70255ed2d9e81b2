//! Begins and rolls back the session's transaction block and its savepoints.

use gateway::Phase;
use settings::Modes;
use sqlstate::{Notice, SqlError, SqlResult};
use syntax::ast::TransactionMode;

use super::block::{Block, Open, SessionMark};
use super::execution::without_restart;
use super::portal::{Portal, Progress};
use super::{SessionContext, StatementContext};

/// Opens an implicit block unless there is a block.
pub fn ensure_block(session: &SessionContext) {
    if !session.has_block() {
        begin(session, false, None);
    }
}

/// Opens a block, with the session's default modes unless others are given.
pub fn begin(session: &SessionContext, explicit: bool, modes: Option<Modes>) {
    let (settings, defaults, timeout) =
        session.state.settings(|it| (it.mark(), Modes::of(it.active()), it.active().transaction_timeout));
    session.catalog.begin();
    let state = &mut *session.transaction();
    state.speculation.has_unvalidated_output = false;
    let began_at = state.next_block_time.take().unwrap_or_else(|| session.server.now_micros());
    let modes = modes.unwrap_or(defaults);
    let block = state.block.insert(match state.spare_block.take() {
        Some(mut spare) => {
            spare.renew(explicit, modes, settings, began_at);
            spare
        }
        None => Box::new(Block::new(explicit, modes, settings, began_at, session.ctids.clone())),
    });
    block.timer =
        timeout.map(|timeout| session.state.cancel.start_transaction_timer(timeout, &session.server.config.env));
}

/// SET TRANSACTION. It applies to an implicit block too, because that of a pipeline lasts until Sync.
pub fn set_modes(session: &SessionContext, modes: &[TransactionMode]) -> SqlResult<()> {
    ensure_block(session);
    session.block(|block| block.set_modes(modes)).transpose()?;
    publish_modes(session);
    Ok(())
}

/// Lets `current_setting` see a change of the block's modes within the running statement.
pub(super) fn publish_modes(session: &SessionContext) {
    if let Some(modes) = session.block(|block| block.modes) {
        session.state.set_modes(modes);
    }
}

/// Follows a change of `transaction_timeout` within a block. As in PostgreSQL, a running timer is stopped but never moved.
pub fn update_timer(session: &SessionContext) {
    let timeout = session.state.active().transaction_timeout;
    session.block(|block| match timeout {
        Some(timeout) if block.timer.is_none() && !block.failed => {
            block.timer = Some(session.state.cancel.start_transaction_timer(timeout, &session.server.config.env));
        }
        Some(_) => {}
        None => block.timer = None,
    });
}

/// Rolls back and closes the block, if there is one.
pub async fn abort(session: &SessionContext) {
    let Some(mut block) = session.transaction().block.take() else { return };
    session.portals.close_in_block();
    session.state.take_notifies();
    session.state.settings(|settings| settings.restore(block.settings().clone()));
    session.catalog.rollback();
    if let Some(open) = block.take_open() {
        open.rollback().await;
    }
    release_advisory_locks(session).await;
    session.transaction().recycle(block);
}

/// Takes the transaction out of the block, so that another one can begin in it. The caller rolls it back.
pub(super) fn reopen(session: &SessionContext) -> Option<Open> {
    let open = session.block(Block::reopen).flatten()?;
    session.catalog.restart();
    Some(open)
}

pub(super) async fn release_advisory_locks(session: &SessionContext) {
    session.state.advisory.end_transaction(&session.server.locks, &session.state.cancel).await;
}

/// Handles a failed top-level statement.
///
/// An implicit block is aborted. An explicit one is marked as failed, and releases at once the locks that it has taken
/// since its last savepoint, or all of them if it has none.
pub async fn fail(session: &SessionContext) {
    let Some((explicit, depth, began_at)) = session.block(|block| (block.explicit, block.depth(), block.began_at))
    else {
        return;
    };
    if !explicit {
        abort(session).await;
    } else if let Some(last) = depth.checked_sub(1) {
        // A failure is only logged, because the client's ROLLBACK repeats this step.
        if let Err(error) = rollback_to(session, last).await {
            tracing::warn!(%error, "could not release the locks taken since a savepoint");
        }
    } else {
        session.portals.close_in_block();
        session.block(|block| block.timer = None);
        if let Some(open) = session.block(Block::take_open).flatten() {
            open.rollback().await;
        }
        release_advisory_locks(session).await;
    }
    session.block(|block| block.failed = true);
    let phase = if explicit { Phase::InFailedTransaction } else { Phase::Idle };
    session.state.set_phase(phase, (depth > 0).then_some(began_at), session.server.now_micros());
}

/// Sets a savepoint, and returns its position among the block's savepoints. A subtransaction's has no name.
pub async fn savepoint(cx: &StatementContext, name: Option<&str>) -> SqlResult<usize> {
    let session = &cx.session;
    ensure_block(session);
    queue_notifications(session)?;
    let advisory = session.state.advisory.at_savepoint().await;
    let settings = session.state.settings(|settings| settings.mark());
    let mark = SessionMark { settings, advisory, catalog: session.catalog.mark() };
    session.block(|block| block.savepoint(name, mark, &session.state.memory)).unwrap_or(Ok(0))
}

/// Forgets the savepoint at this position and all later ones.
pub fn release(session: &SessionContext, position: usize) {
    session.block(|block| block.release(position));
    publish_modes(session);
    session.portals.release(position);
}

/// Undoes everything since the savepoint at this position, which stays.
pub async fn rollback_to(session: &SessionContext, position: usize) -> SqlResult<()> {
    let Some((mark, undo)) = session.block(|block| block.rollback_to(position)).flatten() else { return Ok(()) };
    publish_modes(session);
    session.portals.close_after_savepoint(position);
    session.state.take_notifies();
    session.state.settings(|settings| settings.restore(mark.settings));
    session.catalog.restore(mark.catalog);
    if let Some((open, savepoint)) = undo {
        open.txn.rollback_keeping(savepoint, open.announcer.weak_locks(&open.used)).await?;
    }
    session.state.advisory.rollback_to(&session.server.locks, &session.state.cancel, &mark.advisory).await
}

/// Moves the `pg_notify` calls of the running statement to the transaction.
pub fn queue_notifications(session: &SessionContext) -> SqlResult<()> {
    if !session.state.has_notifies() {
        return Ok(());
    }
    session.state.take_notifies().iter().try_for_each(|(channel, payload)| notify(session, channel, payload))
}

pub fn notify(session: &SessionContext, channel: &str, payload: &str) -> SqlResult<()> {
    let notification = session.listener.notification(channel, payload)?;
    let charge = session.state.memory.charge(channel.len() + payload.len(), "notification")?;
    session.block(|block| block.notifications.notify(notification, charge));
    Ok(())
}

/// Reads the open portals that are not lazy to their end, before a top-level statement changes what they would see.
pub async fn materialize_portals(cx: &StatementContext) -> SqlResult<()> {
    if cx.is_nested() || !cx.session.portals.may_have_running() {
        return Ok(());
    }
    Box::pin(detach_or_read_portals(cx)).await
}

async fn detach_or_read_portals(cx: &StatementContext) -> SqlResult<()> {
    let is_wanted = |portal: &Portal| portal.is_reading() && !portal.is_lazy();
    let mut has_detached = false;
    for name in &cx.session.portals.running(is_wanted) {
        let Some(mut portal) = cx.session.portals.borrow(name) else { continue };
        let Progress::Running(execution) = &mut portal.progress else { continue };
        has_detached |= cx.guard(execution.detach()).await.map_err(without_restart)?;
    }
    if read_portals(cx, is_wanted).await? || has_detached {
        // Their side effects are not the running statement's, and remain if it restarts.
        keep_side_effects(cx).await?;
    }
    Ok(())
}

/// Makes the notifications, advisory locks and generated values so far outlast a restart of the running statement.
pub(super) async fn keep_side_effects(cx: &StatementContext) -> SqlResult<()> {
    queue_notifications(&cx.session)?;
    cx.state().keep_generated_values();
    cx.state().advisory.end_statement(&cx.server().locks, &cx.state().cancel, false).await;
    resume_statement(&cx.session);
    Ok(())
}

/// Reads running portals to their end. Returns true if there was one.
pub(super) async fn read_portals(cx: &StatementContext, is_wanted: fn(&Portal) -> bool) -> SqlResult<bool> {
    let mut has_read = false;
    for name in &cx.session.portals.running(is_wanted) {
        let Some(mut portal) = cx.session.portals.borrow(name) else { continue };
        let (may_write, may_defer_errors) = (portal.may_write(), portal.may_defer_errors());
        let Progress::Running(execution) = &mut portal.progress else { continue };
        // A portal cannot restart, so the statements of its functions restart by themselves.
        let may_retry = may_write.then(|| cx.state().replace_may_retry(false));
        let outcome = if may_defer_errors {
            Box::pin(cx.guard(execution.read_ahead())).await
        } else {
            Box::pin(cx.guard(execution.materialize())).await
        };
        outcome.map_err(without_restart)?;
        has_read = true;
        if let Some(may_retry) = may_retry {
            cx.state().replace_may_retry(may_retry);
            keep_writes(&cx.session);
        }
    }
    Ok(has_read)
}

/// Makes the writes and deferred events so far outlast a restart of the running statement.
pub(super) fn keep_writes(session: &SessionContext) {
    session.transaction().retries.restart_point = None;
    session.block(|block| {
        block.deferred.begin_statement();
        block.large_objects.begin_statement();
        if let Some(open) = block.open() {
            open.txn.set_restart_point();
        }
    });
}

/// Call before a portal continues: while it waits, sessions that want this one's advisory locks wait for its transaction.
pub fn resume_statement(session: &SessionContext) {
    if let Some(id) = session.block(|block| block.open().map(|open| open.txn.id())).flatten() {
        session.state.advisory.begin_statement(&session.server.locks, id);
    }
}

/// True in an explicit block, a multi-statement message or a routine.
pub fn is_in_block(cx: &StatementContext) -> bool {
    cx.placement.in_message || cx.session.block_is(|block| block.explicit)
}

/// Fails for a statement that is meaningless outside a transaction block.
pub fn require_block(cx: &StatementContext, what: &str) -> SqlResult<()> {
    if is_in_block(cx) { Ok(()) } else { Err(outside_block(what)) }
}

/// Warns of such a statement.
pub fn warn_outside_block(cx: &StatementContext, what: &str) {
    if let Err(error) = require_block(cx, what) {
        cx.notice(Notice { severity: "WARNING", error });
    }
}

pub fn outside_block(what: &str) -> SqlError {
    SqlError::new(sqlstate::NO_ACTIVE_SQL_TRANSACTION, format!("{what} can only be used in transaction blocks"))
}

/// Fails for a statement that must be the only one of its transaction.
pub fn forbid_block(cx: &StatementContext, what: &str) -> SqlResult<()> {
    let message = if cx.is_nested() {
        format!("{what} cannot be executed from a function")
    } else if cx.placement.in_message || cx.session.has_block() {
        format!("{what} cannot run inside a transaction block")
    } else {
        return Ok(());
    };
    Err(SqlError::new(sqlstate::ACTIVE_SQL_TRANSACTION, message))
}

/// Fails in a read-only transaction.
pub fn require_read_write(cx: &StatementContext, what: &str) -> SqlResult<()> {
    if cx.session.block_is(|block| block.modes.read_only) {
        Err(session_functions::read_only_error(what))
    } else {
        Ok(())
    }
}
