//! The session's side of transactions that run on this node's replicas (protocol.md, rules 71 to 73).
//!
//! A far node [chooses](super::shortcut) that for a statement that is alone in its transaction, and for a transaction that arrives in one message. Their
//! output is withheld, so after a conflict they run again on the general path. It also does so for the blocks of a session that
//! has set `cairn.execution = 'optimistic'`. Every node does so for a query that reads only global tables.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use keyspace::Timestamp;
use settings::{SettingId, Value};
use sqlstate::SqlResult;
use statement_cache::Shortcut;
use syntax::ast::Utility;
use txn::{Isolation, Transaction, TxnError, TxnOptions, UnusedTimestamp};

use super::{Planned, Prepared, SessionContext, StatementContext};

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

/// True if the session's next block may show results that are not validated yet.
pub(super) fn is_optimistic(cx: &StatementContext) -> bool {
    let is_set = |value: &Value| matches!(value, Value::Text(text) if &**text == "optimistic");
    let modes = cx.session.block(|block| block.modes).unwrap_or_else(|| settings::Modes::of(&cx.state().active()));
    modes.level() == Isolation::Serializable
        && !cx.state().asks_for_ids.load(Ordering::Relaxed)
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
            _ if prepared.is_planned() && prepared.likely_needs().allow(Shortcut::Speculation) => {}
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
    let is_interactive = cx.session.transaction().speculation.is_interactive;
    cx.guard(cx.server().config.txn.begin_speculative(unused, latest_version(cx), is_interactive, options)).await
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
    let is_allowed = || planned.needs.allow(Shortcut::Speculation) && !is_portal && !only_locks();
    if !txn.is_speculative() || is_allowed() { Ok(()) } else { Err(TxnError::NeedsTimestamp.into()) }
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
async fn stop(cx: &StatementContext) -> SqlResult<()> {
    if let Some(open) = cx.session.open().filter(|open| open.txn.is_speculative()) {
        cx.guard(open.txn.stop_speculating()).await?;
        cx.session.transaction().speculation.has_unvalidated_output = false;
    }
    Ok(())
}
