//! Begins and ends the session's transaction block and its savepoints.

use std::sync::Arc;

use catalog::{Notice, SqlError, SqlResult};
use executor::write::Due;
use txn::Transaction;

use super::block::{Block, SessionMark};
use super::retry::{Attempt, Unit, retry};
use super::{SessionContext, StatementContext, after_commit, error_context, snapshot};
use crate::services::{Modes, Phase};

/// Opens an implicit block unless there is a block.
pub fn ensure_block(session: &SessionContext) {
    if !session.has_block() {
        begin(session, false, None);
    }
}

/// Opens a block, with the session's default modes unless others are given.
pub fn begin(session: &SessionContext, explicit: bool, modes: Option<Modes>) {
    let (settings, defaults) = session.state.settings(|settings| (settings.mark(), Modes::of(settings.active())));
    let state = &mut *session.transaction();
    let (modes, catalog) = (modes.unwrap_or(defaults), state.catalog.clone());
    state.block = Some(Block::new(explicit, modes, settings, catalog, session.server.now_micros()));
}

/// Commits the block, if there is one. The block is over after an error too.
pub async fn commit(cx: &StatementContext) -> SqlResult<()> {
    let session = &cx.session;
    if !session.has_block() {
        return Ok(());
    }
    if let Err(error) = prepare_commit(cx).await {
        abort(session).await;
        return Err(error);
    }
    session.portals.close_before_commit();
    let Some(mut block) = session.transaction().block.take() else { return Ok(()) };
    // The announcer withdraws the transaction's table locks when it is dropped, which must be after the commit.
    let (txn, _announcer) = block.take_open().map(|open| open.for_commit(session.catalog().as_deref())).unzip();
    let committed = match txn.transpose() {
        Ok(txn) => commit_transaction(session, txn, &block).await,
        Err(error) => Err(error),
    };
    // A change that may have been committed is logged too.
    if committed.as_ref().err().is_none_or(|error| error.state() == sqlstate::STATEMENT_COMPLETION_UNKNOWN) {
        block.audit.iter().for_each(|entry| entry.write(session));
    }
    release_advisory_locks(session).await;
    if committed.is_ok() {
        if let Some(private) = session.catalog().filter(|catalog| catalog.version().is_none()) {
            session.set_catalog(private.after_commit());
        }
        session.portals.keep_after_commit();
        session.state.settings(|settings| settings.end_transaction());
        if !block.after_commit.is_empty() {
            Box::pin(after_commit::run(&session.server, block.after_commit)).await;
        }
    } else {
        session.set_catalog(block.catalog());
        session.portals.close_in_block();
        session.state.settings(|settings| settings.restore(block.settings().clone()));
    }
    committed
}

/// The steps of a commit that run SQL, and so may fail like a statement.
async fn prepare_commit(cx: &StatementContext) -> SqlResult<()> {
    check_deferred(cx, true).await?;
    cx.session.portals.materialize(cx, true).await?;
    let has_actions =
        |catalog: &catalog::Catalog| catalog.version().is_none() && crate::ddl::has_commit_actions(catalog);
    let may_have_written = cx.session.block_is(|block| block.open().is_some() && !block.never_writes());
    if may_have_written && cx.session.transaction().catalog.as_deref().is_some_and(has_actions) {
        cx.session.dispatch.end_temporary_tables(cx).await?;
    }
    queue_notifications(&cx.session)
}

async fn commit_transaction(session: &SessionContext, txn: Option<Transaction>, block: &Block) -> SqlResult<()> {
    let committed = session.listener.commit(txn, &block.notifications).await;
    committed.map_err(|error| error_context::commit_error(session, error))
}

/// Rolls back and closes the block, if there is one.
pub async fn abort(session: &SessionContext) {
    let Some(mut block) = session.transaction().block.take() else { return };
    session.portals.close_in_block();
    session.state.take_notifies();
    session.state.settings(|settings| settings.restore(block.settings().clone()));
    session.set_catalog(block.catalog());
    if let Some(open) = block.take_open() {
        open.rollback().await;
    }
    release_advisory_locks(session).await;
}

/// The outcome of the transaction is already decided. A release that fails is repeated at the end of the next statement.
async fn release_advisory_locks(session: &SessionContext) {
    if let Err(error) = session.state.advisory.end_transaction(&session.server).await {
        tracing::warn!(%error, "could not release the advisory locks of a transaction");
    }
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
        // The client's ROLLBACK repeats what fails here.
        if let Err(error) = rollback_to(session, last).await {
            tracing::warn!(%error, "could not release the locks taken since a savepoint");
        }
    } else {
        session.portals.close_in_block();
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
    let mark = SessionMark { settings, advisory, catalog: session.catalog() };
    Ok(session.block(|block| block.savepoint(name, mark)).unwrap_or_default())
}

/// Forgets the savepoint at this position and all later ones.
pub fn release(session: &SessionContext, position: usize) {
    session.block(|block| block.release(position));
    session.portals.release(position);
}

/// Undoes everything since the savepoint at this position, which stays.
pub async fn rollback_to(session: &SessionContext, position: usize) -> SqlResult<()> {
    let Some((mark, undo)) = session.block(|block| block.rollback_to(position)).flatten() else { return Ok(()) };
    session.portals.close_after_savepoint(position);
    session.state.take_notifies();
    session.state.settings(|settings| settings.restore(mark.settings));
    session.set_catalog(mark.catalog);
    if let Some((txn, savepoint)) = undo {
        txn.rollback_to(savepoint).await?;
    }
    session.state.advisory.rollback_to(&session.server, &mark.advisory).await
}

/// Moves the `pg_notify` calls of the running statement to the transaction.
pub fn queue_notifications(session: &SessionContext) -> SqlResult<()> {
    session.state.take_notifies().iter().try_for_each(|(channel, payload)| notify(session, channel, payload))
}

pub fn notify(session: &SessionContext, channel: &str, payload: &str) -> SqlResult<()> {
    let notification = session.listener.notification(channel, payload)?;
    session.block(|block| block.notifications.notify(notification));
    Ok(())
}

/// Reads open portals to their end, before a top-level statement changes what they would see.
pub async fn materialize_portals(cx: &StatementContext) -> SqlResult<()> {
    if !cx.is_nested() && cx.session.portals.materialize(cx, false).await? {
        // Their side effects are not the running statement's, and remain if it restarts.
        queue_notifications(&cx.session)?;
        cx.state().advisory.end_statement(cx.server(), false).await?;
        resume_statement(&cx.session);
    }
    Ok(())
}

/// Call before a portal continues: while it waits, sessions that want this one's advisory locks wait for its transaction.
pub fn resume_statement(session: &SessionContext) {
    if let Some(id) = session.block(|block| block.open().map(|open| open.txn.id())).flatten() {
        session.state.advisory.begin_statement(&session.server, id);
    }
}

/// Runs the deferred checks and triggers that are due; all of them if `at_commit`.
///
/// They form a statement of their own, so under READ COMMITTED they see what has been committed by now.
pub async fn check_deferred(cx: &StatementContext, at_commit: bool) -> SqlResult<()> {
    // A deferred trigger may queue further events.
    while let Some(due) = cx.session.block(|block| block.deferred.take_due(at_commit)).filter(|due| !due.is_empty()) {
        if !cx.is_nested() {
            cx.session.transaction().retries.restart_point = None;
        }
        // Boxed, because every statement's future contains a commit.
        Box::pin(retry(cx, Unit::Step, &mut DeferredChecks(due))).await?;
    }
    Ok(())
}

struct DeferredChecks(Due);

impl Attempt for DeferredChecks {
    type Output = ();

    async fn run(&mut self, cx: &StatementContext) -> SqlResult<()> {
        let mut ctx = snapshot::begin_statement(cx).await?.executor(cx);
        if let Some(shared) = Arc::get_mut(&mut ctx.shared) {
            shared.autocommit = false;
        }
        cx.guard(self.0.check(&ctx)).await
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

/// Warns of such a statement, and returns whether there is a block.
pub fn warn_outside_block(cx: &StatementContext, what: &str) -> bool {
    require_block(cx, what).map_err(|error| cx.notice(Notice { severity: "WARNING", error })).is_ok()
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
        Err(crate::functions::read_only_error(what))
    } else {
        Ok(())
    }
}
