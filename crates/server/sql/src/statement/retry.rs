//! The one loop that runs a statement or a transaction again after a conflict.
//!
//! A statement that meets a newer row version under its locks restarts at a fresh timestamp and keeps its locks. A
//! transaction that cannot be serialized is aborted and retried if the client has seen nothing of it. Neither happens after
//! an effect that survives a rollback, such as `setval` (protocol.md, rule 21). The nested statements that follow such an
//! effect restart by themselves instead (rule 40).
//!
//! A procedure's COMMIT is such an effect too, as is moving an older cursor that is not materialized. The enclosing statements
//! then keep their snapshots under READ COMMITTED, and have their reads refreshed under SERIALIZABLE. EXCEPTION can catch a
//! conflict that remains.

use std::time::Duration;

use keyspace::TxnId;
use sqlstate::{Notice, Retry, SqlError, SqlResult};
use txn::TxnError;

use super::{StatementContext, latest_schema, prepared_wait, snapshot, transaction};

/// Retries of each kind before the client gets the error.
const RETRIES_MAX: u32 = 100;

/// A failed commit may have stored all its rows. No retry follows once the commits of earlier retries exceed this size.
const RETRIED_BYTES_MAX: usize = 16 << 20;

/// Work that [`retry`] can repeat.
pub trait Attempt: Send {
    type Output: Send;

    fn run(&mut self, cx: &StatementContext) -> impl Future<Output = SqlResult<Self::Output>> + Send;

    /// Discards the output of the attempt that failed with `error`. Returns false if that is too late.
    fn rewind(&mut self, _error: &SqlError) -> bool {
        true
    }
}

/// The unit of work that is retried.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Unit {
    /// A client's statement. Its transaction is retried too if the statement is all that the transaction has done.
    Statement,
    /// A step of a statement, which restarts within the same transaction.
    Step,
    /// A step or a nested statement within a [`RetryScope`].
    Scope,
    /// A whole transaction.
    Transaction,
}

/// The transaction before the first attempt. A failed COMMIT has closed its block, so this cannot be read afterwards.
#[derive(Clone, Copy)]
struct Origin {
    in_block: bool,
    may_abort: bool,
}

/// The transactions that were aborted for a retry.
#[derive(Default)]
struct Aborts {
    count: u32,
    /// The session's `failed_commit_bytes` after the first attempt.
    bytes_before: Option<usize>,
    /// The session's `commit_blocker` after the last attempt.
    blocker: Option<TxnId>,
}

impl Aborts {
    fn allow_another(&mut self, cx: &StatementContext) -> bool {
        let bytes = cx.session.transaction().failed_commit_bytes;
        self.count < RETRIES_MAX && bytes - *self.bytes_before.get_or_insert(bytes) <= RETRIED_BYTES_MAX
    }
}

pub async fn retry<A: Attempt>(cx: &StatementContext, unit: Unit, attempt: &mut A) -> SqlResult<A::Output> {
    let origin = Origin::of(cx, unit);
    if unit == Unit::Statement {
        cx.session.block(|block| block.outdated.has_written = false);
    }
    let (mut aborts, mut duplicate, mut recovered) = (Aborts::default(), None, Ok(()));
    loop {
        let may_abort = |may: bool| cx.session.transaction().retries.may_abort = may;
        may_abort(unit == Unit::Statement && origin.may_abort && aborts.count < RETRIES_MAX);
        let result = match recovered {
            Ok(()) => attempt.run(cx).await,
            Err(error) => Err(error),
        };
        may_abort(false);
        let error = match result {
            Err(error) if !cx.is_nested() || unit == Unit::Scope => distrust(cx, unit, error),
            result => return result,
        };
        // If the same violation occurs twice, the duplicate predates this attempt, so it is not treated as a conflict again.
        let is_new_duplicate = error.state() == sqlstate::UNIQUE_VIOLATION && duplicate.as_ref() != Some(&error);
        let error = if unit == Unit::Statement && is_new_duplicate {
            Box::pin(as_conflict(cx, duplicate.insert(error))).await
        } else if error.state() == sqlstate::INVALID_BINARY_REPRESENTATION
            && cx.session.open().is_some_and(|open| open.txn.is_writer())
        {
            Box::pin(latest_schema::restart_for_labels(cx, error)).await
        } else {
            error
        };
        let error = Box::pin(unless_lock_was_lost(cx, latest_schema::conflict_if_outdated(cx, error))).await;
        let open = cx.session.open().filter(|_| cx.session.transaction().retries.restarts < RETRIES_MAX);
        recovered = match (error.0.retry, open) {
            (Retry::No, _) => return Err(error),
            (Retry::Statement, Some(open)) if unit != Unit::Transaction && attempt.rewind(&error) => {
                cx.session.transaction().retries.restarts += 1;
                Box::pin(snapshot::restart_statement(cx, &open)).await
            }
            (Retry::Statement, _) if unit != Unit::Transaction => return Err(error),
            (_, open) if aborts.allow_another(cx) && origin.allows_abort(cx) && attempt.rewind(&error) => {
                drop(open);
                aborts.count += 1;
                Box::pin(restart_transaction(cx, origin, &mut aborts)).await
            }
            _ => return Err(error),
        };
    }
}

/// True if no enclosing statement can restart any more, so that the next one needs [`retry_alone`].
pub(super) fn needs_own_retry(cx: &StatementContext) -> bool {
    !cx.is_read_only && !cx.state().may_retry_statement()
}

/// Runs a part of a statement that has had an irreversible effect, and restarts only that part. A conflict that remains
/// is an ordinary error, which an exception handler can catch.
pub(super) async fn retry_alone<A: Attempt>(cx: &StatementContext, mut attempt: A) -> SqlResult<A::Output> {
    let _scope = RetryScope::begin(cx).await?;
    retry(cx, Unit::Scope, &mut attempt).await.map_err(|error| error.retryable(Retry::No))
}

/// Moves the session's restart point to the present. The earlier one is of no further use, so scopes need no stack.
struct RetryScope<'a> {
    cx: &'a StatementContext,
    earlier_notices: Vec<Notice>,
    earlier_restarts: u32,
}

impl<'a> RetryScope<'a> {
    async fn begin(cx: &'a StatementContext) -> SqlResult<RetryScope<'a>> {
        snapshot::move_restart_point(cx).await?;
        let earlier_restarts = std::mem::take(&mut cx.session.transaction().retries.restarts);
        Ok(RetryScope { cx, earlier_notices: cx.state().begin_retry_scope(), earlier_restarts })
    }
}

impl Drop for RetryScope<'_> {
    fn drop(&mut self) {
        self.cx.state().end_retry_scope(std::mem::take(&mut self.earlier_notices));
        let restarts = &mut self.cx.session.transaction().retries.restarts;
        *restarts = restarts.saturating_add(self.earlier_restarts);
    }
}

impl Origin {
    fn of(cx: &StatementContext, unit: Unit) -> Origin {
        let is_untouched = |block: &mut super::block::Block| !block.has_begun && !block.has_savepoints();
        match (unit, cx.session.block(|block| block.explicit.then(|| is_untouched(block))).flatten()) {
            (Unit::Statement, Some(is_untouched)) => Origin { in_block: true, may_abort: is_untouched },
            (Unit::Statement, None) => Origin { in_block: false, may_abort: cx.placement.is_alone },
            (unit, _) => Origin { in_block: false, may_abort: unit == Unit::Transaction },
        }
    }

    fn allows_abort(self, cx: &StatementContext) -> bool {
        self.may_abort && (!self.in_block || cx.session.has_block()) && cx.state().may_retry_statement()
    }
}

/// Turns the error of a speculative transaction into a retry, because outdated rows may have caused it (rule 72).
fn distrust(cx: &StatementContext, unit: Unit, error: SqlError) -> SqlError {
    let is_final = error.0.retry == Retry::No && error.kind().is_interruption();
    if !cx.session.is_speculative()
        || is_final
        || error.0.retry == Retry::No && env::sabotage("report_unvalidated_error")
    {
        return error;
    }
    let restart = SqlError::from(TxnError::NeedsTimestamp);
    let (is_interactive, has_restart_point) = {
        let state = cx.session.transaction();
        (state.speculation.is_interactive, state.retries.has_restart_point)
    };
    match unit {
        // Only a new transaction has a current id, and takes each lock as its statement asks.
        _ if !is_interactive => restart,
        Unit::Statement | Unit::Step if has_restart_point => restart.retryable(Retry::Statement),
        // The statement has read nothing.
        _ => error,
    }
}

/// A unique violation on a key that the transaction had found free is a conflict, not a mistake of the client.
async fn as_conflict(cx: &StatementContext, violation: &SqlError) -> SqlError {
    let Some(open) = cx.session.open() else { return violation.clone() };
    match open.txn.reads().check().await {
        Err(conflict @ TxnError::Serialization { .. }) => conflict.into(),
        _ => violation.clone(),
    }
}

/// Replaces an error that no client would retry by a serialization failure, if another transaction has written under a lock that
/// this one has lost (rule 19). That may have caused any error, even a mismatch of its own writes and an index.
pub async fn unless_lock_was_lost(cx: &StatementContext, error: SqlError) -> SqlError {
    // The errors of a proxy reach no client.
    let is_final = error.0.retry == Retry::No && !error.kind().is_interruption() && !cx.state().is_proxy();
    let Some(open) = cx.session.open().filter(|open| is_final && open.txn.is_writer()) else { return error };
    let mut checked = cx.guard(open.txn.locks().check_locked_rows()).await;
    // A large insert reports the duplicates that were there before its locks.
    if checked.is_ok() && error.state() != sqlstate::UNIQUE_VIOLATION {
        checked = cx.guard(open.txn.locks().check_implicit_inserts()).await;
    }
    checked.err().unwrap_or(error)
}

/// Aborts the transaction, keeps the client's block if it has one, and backs off.
async fn restart_transaction(cx: &StatementContext, origin: Origin, aborts: &mut Aborts) -> SqlResult<()> {
    env::probe!("transaction_restarted");
    let session = &cx.session;
    cx.state().take_notices();
    cx.state().take_notifies();
    cx.state().advisory.end_statement(&cx.server().locks, &cx.state().cancel, true).await;
    snapshot::undo_transaction_attempt(cx);
    let (waits, restarts) = session.open().map(|open| open.txn.waits()).unwrap_or_default();
    {
        let retries = &mut session.transaction().retries;
        retries.aborted.0 += waits;
        retries.aborted.1 += restarts + 1;
        (retries.restarts, retries.is_restarted, retries.baseline) = (0, false, None);
    }
    if !origin.in_block {
        transaction::abort(session).await;
    } else if let Some(open) = transaction::reopen(session) {
        open.rollback().await;
    }
    // A commit waits only briefly, because it cannot be cancelled. A holder that outlasts two attempts may stay for days.
    let blocker = session.transaction().commit_blocker.take();
    if std::mem::replace(&mut aborts.blocker, blocker) == blocker
        && let Some(holder) = blocker
    {
        prepared_wait::if_prepared(cx, holder).await?;
    }
    let backoff = Duration::from_micros(cx.env().random_below(100 << aborts.count.min(8)));
    sleep(cx, backoff).await
}

/// Sleeps unless the statement is cancelled.
pub async fn sleep(cx: &StatementContext, duration: Duration) -> SqlResult<()> {
    let pause = async {
        cx.env().sleep(duration).await;
        SqlResult::Ok(())
    };
    cx.guard(pause).await
}
