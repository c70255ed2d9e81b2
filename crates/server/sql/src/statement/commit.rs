//! Commits the session's transaction block, after its deferred checks and triggers.

use std::collections::BTreeSet;
use std::sync::Arc;

use catalog::TableUse;
use executor::change_notes;
use executor::write::Due;
use sqlstate::SqlResult;
use txn::{CommitReport, Conflict, Transaction, TxnError};
use types::Oid;

use super::block::Block;
use super::portal::Portal;
use super::retry::{Attempt, Unit, needs_own_retry, retry, retry_alone};
use super::spare::Spares;
use super::transaction::{abort, queue_notifications, read_portals, release_advisory_locks};
use super::{
    SessionContext, StatementContext, after_commit, error_context, latest_schema, locks, snapshot, validation,
};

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
    let (txn, tables) = block.take_open().map(|open| open.for_commit(&session.catalog.current())).unzip();
    let committed = match txn.transpose() {
        Ok(txn) => commit_transaction(session, txn, &block).await,
        Err(error) => Err(error),
    };
    // A change that may have been committed is logged too.
    if committed.as_ref().err().is_none_or(|error| error.state() == sqlstate::STATEMENT_COMPLETION_UNKNOWN) {
        block.audit.iter().for_each(|entry| entry.write(&session.server.monitor.events, &session.state));
    }
    release_advisory_locks(session).await;
    if committed.is_ok() {
        session.catalog.commit(!session.portals.is_empty());
        session.portals.keep_after_commit();
        session.state.settings(|settings| settings.end_transaction());
        let statistics = block.statistics.take();
        if !statistics.is_empty() {
            Box::pin(session.server.statistics.commit(statistics)).await;
        }
        if !block.after_commit.is_empty() {
            Box::pin(after_commit::run(cx, std::mem::take(&mut block.after_commit))).await;
        }
    } else {
        session.catalog.rollback();
        session.portals.close_in_block();
        session.state.settings(|settings| settings.restore(block.settings().clone()));
    }
    if let Some(tables) = tables {
        let spares = Spares::of(&session.state, tables);
        session.transaction().spares = spares;
    }
    session.transaction().recycle(block);
    committed
}

/// The steps of a commit that run SQL, and so may fail like a statement.
async fn prepare_commit(cx: &StatementContext) -> SqlResult<()> {
    check_deferred(cx, true).await?;
    // The query of a holdable cursor may write, and a deferred trigger may declare another such cursor.
    while cx.session.portals.may_have_running() && Box::pin(read_portals(cx, Portal::is_holdable)).await? {
        Box::pin(check_deferred(cx, true)).await?;
    }
    latest_schema::check_commit(cx)?;
    let has_actions = |catalog: &catalog::Catalog| catalog.version().is_none() && ddl::has_commit_actions(catalog);
    let may_have_written = |block: &Block| block.open().is_some() && !block.never_writes();
    if has_actions(&cx.catalog()) && cx.session.block_is(may_have_written) {
        cx.session.dispatch.end_temporary_tables(cx).await?;
    }
    complete_change_notes(cx).await?;
    queue_notifications(&cx.session)?;
    if cx.session.is_speculative() && Box::pin(validation::validate(cx)).await? {
        return Ok(());
    }
    await_placement(cx).await?;
    announce_global_writes(cx).await?;
    if cx.session.block_is(|block| block.open().is_some_and(|open| open.txn.may_need_announcement())) {
        Box::pin(announce_changes(cx)).await?;
    }
    Ok(())
}

/// Waits for the replicas of the constrained tables that the transaction has written. The commit would do this itself, but could not
/// be cancelled.
pub(super) async fn await_placement(cx: &StatementContext) -> SqlResult<()> {
    let may_wait = |block: &Block| block.open().is_some_and(|open| open.txn.may_need_placement());
    let Some(open) = cx.session.block_is(may_wait).then(|| cx.session.open()).flatten() else { return Ok(()) };
    Box::pin(cx.guard(open.txn.await_placement())).await
}

/// Makes all nodes stop trusting their replicas of the global tables that the transaction has written (protocol.md, rule 73).
pub(super) async fn announce_global_writes(cx: &StatementContext) -> SqlResult<()> {
    let has_some = |block: &Block| block.open().is_some_and(|open| open.used.may_write_global_table());
    let Some(open) = cx.session.block_is(has_some).then(|| cx.session.open()).flatten() else { return Ok(()) };
    let uses = open.used.uses().into_iter().filter(|(table, how)| *how >= TableUse::Write && table.is_global());
    let tables: BTreeSet<Oid> = uses.map(|(table, _)| table.oid).collect();
    if tables.is_empty() || open.txn.writes().count() == 0 {
        return Ok(());
    }
    Box::pin(locks::within_lock_timeout(cx, open.announcer.announce_writes(tables))).await?;
    if !env::sabotage("commit_before_the_announcement") {
        open.txn.require_later_commit();
    }
    Ok(())
}

/// The commit would do this itself, but could not be cancelled while it waits for a node.
async fn announce_changes(cx: &StatementContext) -> SqlResult<()> {
    let Some(open) = cx.session.open() else { return Ok(()) };
    locks::within_lock_timeout(cx, async { Ok(open.txn.announce_changes().await?) }).await
}

/// Call it after the block's last write. Only a transaction that has changed the catalog can have several phases.
pub async fn complete_change_notes(cx: &StatementContext) -> SqlResult<()> {
    if cx.catalog().has_own_changes()
        && let Some(open) = cx.session.open()
    {
        Box::pin(cx.guard(change_notes::note_repeated_writes(&open.txn, cx.state().database.oid))).await?;
    }
    Ok(())
}

async fn commit_transaction(session: &SessionContext, txn: Option<Transaction>, block: &Block) -> SqlResult<()> {
    let bytes = txn.as_ref().map_or(0, |txn| txn.writes().commit_bytes());
    let report = txn.as_ref().map(Transaction::commit_report);
    let committed = session.listener.commit(txn, &block.notifications).await;
    if let Some(footprint) = report.and_then(CommitReport::footprint) {
        session.transaction().count_commit(footprint);
    }
    if let Err(error) = &committed {
        let mut state = session.transaction();
        state.failed_commit_bytes += bytes;
        state.commit_blocker = match error {
            TxnError::Serialization { why: Conflict::GaveWay, other, .. } => *other,
            _ => None,
        };
    }
    let committed = committed.map_err(|error| error_context::commit_error(session, error));
    committed.map_err(|error| error_context::suggest_isolation(session, block.status().is_serializable, error))
}

/// Runs the deferred checks and triggers that are due; all of them if `at_commit`.
///
/// They form a statement of their own, so under READ COMMITTED they see what has been committed by now.
pub async fn check_deferred(cx: &StatementContext, at_commit: bool) -> SqlResult<()> {
    // A deferred trigger may queue further events.
    while cx.session.block_is(|block| block.deferred.has_had_events())
        && let Some(due) = cx.session.block(|block| block.deferred.take_due(at_commit)).filter(|due| !due.is_empty())
    {
        if !cx.is_nested() {
            cx.session.transaction().pass_restart_point();
            cx.state().begin_attempt();
        }
        // Boxed, because every statement's future contains a commit.
        if needs_own_retry(cx) {
            Box::pin(retry_alone(cx, DeferredChecks(due))).await?;
        } else {
            Box::pin(retry(cx, Unit::Step, &mut DeferredChecks(due))).await?;
        }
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
