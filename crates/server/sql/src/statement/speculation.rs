//! Decides which transactions run on this node's replicas (protocol.md, rules 71 to 73).
//!
//! A far node does so for a statement that is alone in its transaction, and for a transaction that arrives in one message. Their
//! output is withheld, so after a conflict they run again on the general path. It also does so for the blocks of a session that
//! has set `cairn.execution = 'optimistic'`. Every node does so for a query that reads only global tables.

use std::sync::Arc;

use keyspace::Timestamp;
use settings::{SettingId, Value};
use sqlstate::SqlResult;
use syntax::ast::Utility;
use txn::{Isolation, Transaction, TxnError, TxnOptions, UnusedTimestamp};

use super::session_context::Beginning;
use super::{Planned, Prepared, Request, SessionContext, StatementContext};

impl SessionContext {
    pub fn is_speculative(&self) -> bool {
        self.block_is(|block| block.open().is_some_and(|open| open.txn.is_speculative()))
    }

    /// True if the last speculative transaction has used sequence values that were never allocated. They may be all that was
    /// wrong with it, so its retry speculates again, without them.
    pub fn has_mispredicted(&self) -> bool {
        self.state.sequences(|sequences| sequences.predictions.are_unconfirmed())
    }

    /// See [`Transaction::forbid_speculation`].
    pub fn forbid_speculation(&self) -> SqlResult<()> {
        if self.is_speculative() { Err(TxnError::NeedsTimestamp.into()) } else { Ok(()) }
    }
}

/// True if the statement probably needs no request at all.
pub fn reads_only_global_tables(cx: &StatementContext, prepared: &Prepared) -> bool {
    prepared.had_only_global_tables() && cx.server().config.txn.may_begin_elsewhere()
}

/// Precedes a client's statement, and makes the transaction that it begins a speculative one if that is likely to save requests.
pub fn choose(cx: &StatementContext, request: Request<'_>) {
    let is_far = cx.server().config.txn.is_far();
    if !is_far && !reads_only_global_tables(cx, request.prepared) || !request.prepared.is_planned() {
        return;
    }
    let is_alone = cx.placement.is_alone && !cx.session.block_is(|block| block.explicit);
    let (is_withheld, is_retry) = {
        let state = cx.session.transaction();
        (is_alone || state.speculation.is_withheld, state.retries.aborted.1 > 0)
    };
    let applies = (is_alone || is_far && (is_withheld || is_optimistic(cx)))
        && (!is_retry || cx.session.has_mispredicted())
        && !cx.session.block_is(|block| block.has_begun)
        && cx.fast_paths().are_enabled()
        && !cx.state().is_job
        // The proxy would commit even if this node had lost the session's advisory locks by then (rule 59).
        && !cx.state().advisory.holds_any()
        // A session with temporary objects has a catalog of its own, which the proxy lacks.
        && cx.catalog().version().is_some();
    if applies {
        let state = &mut *cx.session.transaction();
        (state.beginning, state.speculation.is_interactive) = (Some(Beginning::Speculative), !is_withheld);
    }
}

fn is_optimistic(cx: &StatementContext) -> bool {
    let is_set = |value: &Value| matches!(value, Value::Text(text) if &**text == "optimistic");
    let modes = cx.session.block(|block| block.modes).unwrap_or_else(|| settings::Modes::of(&cx.state().active()));
    modes.level() == Isolation::Serializable
        && cx.state().settings(|settings| is_set(settings.get(SettingId::of("cairn.execution"))))
}

/// True if the next transaction of a message ends in it, and can run again after its validation has failed.
pub fn may_withhold(cx: &StatementContext, statements: &[Arc<Prepared>]) -> bool {
    if !cx.server().config.txn.is_far() || cx.session.has_block() {
        return false;
    }
    let mut is_explicit = false;
    for prepared in statements {
        match prepared.utility() {
            Some(Utility::Commit { chain: false }) => return true,
            Some(Utility::Begin { .. }) => is_explicit = true,
            Some(Utility::SetTransaction { .. }) => {}
            _ if prepared.is_planned() => {}
            _ => return false,
        }
    }
    !is_explicit
}

/// The version of the catalog, if this node knows without a request that it is the latest one (rule 62).
pub(super) fn latest_version(cx: &StatementContext) -> Option<Timestamp> {
    let announcements = cx.server().catalog_changes.announcements(cx.fast_paths());
    Some(cx.server().catalogs.current_now(None, announcements)?.base())
}

pub(super) async fn begin(
    cx: &StatementContext,
    unused: Option<UnusedTimestamp>,
    options: TxnOptions,
) -> SqlResult<Transaction> {
    cx.state().sequences(|sequences| sequences.predictions.abandon());
    cx.session.transaction().speculation.fenced = cx.server().global_tables.fenced();
    cx.guard(cx.server().config.txn.begin_speculative(unused, latest_version(cx), options)).await
}

/// Fails if a speculative transaction cannot run the plan. A portal could not restart, and an interactive client expects
/// FOR UPDATE to block others.
pub(super) fn check_plan(
    cx: &StatementContext,
    txn: &Transaction,
    planned: &Planned,
    is_portal: bool,
) -> SqlResult<()> {
    let only_locks = || planned.locks && !planned.writes && cx.session.transaction().speculation.is_interactive;
    if txn.is_speculative() && (is_portal || only_locks()) { Err(TxnError::NeedsTimestamp.into()) } else { Ok(()) }
}

/// Precedes a statement without a plan. Only those that touch nothing but the session leave a transaction speculative.
pub(super) async fn before_command(cx: &StatementContext, prepared: &Prepared) -> SqlResult<()> {
    use Utility::{Begin, Commit, Release, Rollback, RollbackTo, Savepoint, Set, SetTransaction, Show};
    match prepared.utility() {
        Some(Begin { .. } | Commit { .. } | Rollback { .. } | SetTransaction { .. }) => Ok(()),
        Some(Savepoint(_) | Release(_) | RollbackTo(_) | Set { .. } | Show { .. }) => Ok(()),
        _ if cx.is_nested() => cx.session.forbid_speculation(),
        _ => stop(cx).await,
    }
}

/// Makes the session's transaction an ordinary one, between statements.
pub async fn stop(cx: &StatementContext) -> SqlResult<()> {
    if let Some(open) = cx.session.open().filter(|open| open.txn.is_speculative()) {
        cx.guard(open.txn.stop_speculating()).await?;
        cx.session.transaction().speculation.has_unvalidated_output = false;
    }
    Ok(())
}
