//! CREATE INDEX, REINDEX and DROP INDEX with CONCURRENTLY. Each is a series of transactions (protocol.md, rule 36).
//!
//! ```text
//! CREATE    define as write-only ─► backfill ─► publish
//! REINDEX   define a write-only copy ─► backfill ─► swap the entries ─► wait for users ─► drop the copy
//! DROP      make write-only ─► wait for users ─► drop
//! ```
//!
//! Writers maintain a write-only index, and queries ignore it. The backfill takes one SERIALIZABLE transaction per batch. A
//! batch that conflicts with writers is made smaller, and finally is one locked row.
//!
//! A failed build drops its index again. A failure after it, or the node's death, leaves an invalid index for DROP INDEX.

use std::time::Duration;

use catalog::TableUse;
use ddl::{IndexStep, as_build_error};
use executor::write::{BackfillBatch, backfill};
use keyspace::{Key, TableId};
use settings::Modes;
use sqlstate::{Retry, SqlError, SqlResult};
use syntax::ast::{Ddl, IsolationLevel};
use txn::LockMode;
use types::Oid;

use super::schema_change::{self, Change, Changed};
use super::{schema_locks, vector_merge};
use crate::statement::retry::{Attempt, Unit, retry};
use crate::statement::{Command, StatementContext, commit, snapshot, transaction};

const ROWS_MAX: u64 = 4096;

/// Consecutive conflicts after which a batch waits for the lock of a single row.
const CONFLICTS_MAX: u32 = 3;

/// How long a larger batch waits for a unique key. It holds other keys meanwhile, and could deadlock with a writer.
const LOCK_TIMEOUT: Duration = Duration::from_millis(1);

/// CREATE INDEX. Like the other two, it returns the command tag.
pub async fn create(cx: &StatementContext, statement: &Ddl, command: Command<'_>) -> SqlResult<String> {
    let Changed { tag, unfinished, .. } = commit_change(cx, Change::Statement(statement), Some(command)).await?;
    for index in unfinished {
        build(cx, index, IndexStep::Publish(index)).await?;
    }
    Ok(tag)
}

/// REINDEX.
pub async fn rebuild(cx: &StatementContext, statement: &Ddl, command: Command<'_>) -> SqlResult<String> {
    let Changed { tag, unfinished, .. } = commit_change(cx, Change::Statement(statement), Some(command)).await?;
    // The remaining steps find the indexes by OID, so the names are unpinned. If a rename stopped these steps, they would
    // leave an invalid index behind.
    cx.state().pinned_names.lock().clear();
    for index in unfinished {
        for copy in commit_step(cx, IndexStep::Copy(index)).await? {
            build(cx, copy, IndexStep::Swap { index, copy }).await?;
            drop_when_unused(cx, copy).await.map_err(left_behind)?;
        }
    }
    Ok(tag)
}

/// DROP INDEX.
pub async fn remove(cx: &StatementContext, statement: &Ddl, command: Command<'_>) -> SqlResult<String> {
    let Changed { tag, unfinished, .. } = commit_change(cx, Change::Statement(statement), Some(command)).await?;
    for index in unfinished {
        drop_when_unused(cx, index).await.map_err(left_behind)?;
    }
    Ok(tag)
}

/// Backfills a write-only index, and ends with the step `last`.
async fn build(cx: &StatementContext, index: Oid, last: IndexStep) -> SqlResult<()> {
    let built = match fill(cx, index).await {
        Ok(()) => commit_step(cx, last).await,
        Err(error) => Err(error),
    };
    let Err(error) = built else { return Ok(()) };
    let cleanup = cx.for_cleanup();
    if let Err(why) = commit_step(&cleanup, IndexStep::Abandon(index)).await {
        tracing::warn!(index = index.0, error = why.0.message, "could not drop an index whose build has failed");
        return Err(left_behind(error));
    }
    Err(error.retryable(Retry::No))
}

/// Drops a write-only index once the transactions that may have read it have ended.
async fn drop_when_unused(cx: &StatementContext, index: Oid) -> SqlResult<()> {
    let wait = async {
        let snapshot = snapshot::begin_statement(cx).await?;
        let Some(table) = snapshot.catalog.index(index).map(|(table, _)| table.clone()) else { return Ok(()) };
        schema_locks::wait_for_users(cx, &snapshot.open, &[(table, LockMode::AccessExclusive)]).await
    };
    Box::pin(in_transaction(cx, wait)).await?;
    commit_step(cx, IndexStep::Drop(index)).await.map(drop)
}

fn left_behind(error: SqlError) -> SqlError {
    error.with_hint("An invalid index may be left behind. DROP INDEX removes it.").retryable(Retry::No)
}

/// Returns the indexes that the step has left unfinished.
async fn commit_step(cx: &StatementContext, step: IndexStep) -> SqlResult<Vec<Oid>> {
    Ok(commit_change(cx, Change::IndexStep(step), None).await?.unfinished)
}

async fn commit_change(cx: &StatementContext, change: Change<'_>, command: Option<Command<'_>>) -> SqlResult<Changed> {
    Box::pin(retry(cx, Unit::Transaction, &mut CatalogStep { change, command })).await
}

async fn fill(cx: &StatementContext, index: Oid) -> SqlResult<()> {
    let mut step = FillStep { index, next: None, rows: ROWS_MAX, conflicts: 0 };
    while let Some(next) = retry(cx, Unit::Transaction, &mut step).await? {
        step = FillStep { index, next: Some(next), rows: (step.rows * 2).min(ROWS_MAX), conflicts: 0 };
    }
    vector_merge::merge_all(cx, index).await
}

/// Runs `work` in a SERIALIZABLE transaction of its own.
pub(super) async fn in_transaction<T>(cx: &StatementContext, work: impl Future<Output = SqlResult<T>>) -> SqlResult<T> {
    let modes = Modes { isolation: IsolationLevel::Serializable, ..Modes::of(&cx.state().active()) };
    transaction::begin(cx.session(), false, Some(modes));
    let result = work.await;
    match result {
        Ok(_) => commit::commit(cx).await?,
        Err(_) => transaction::abort(cx.session()).await,
    }
    result
}

struct CatalogStep<'a> {
    change: Change<'a>,
    command: Option<Command<'a>>,
}

impl Attempt for CatalogStep<'_> {
    type Output = Changed;

    async fn run(&mut self, cx: &StatementContext) -> SqlResult<Changed> {
        in_transaction(cx, Box::pin(schema_change::run(cx, self.change, self.command, None))).await
    }
}

struct FillStep {
    index: Oid,
    /// The table's storage, and the key in it at which to continue.
    next: Option<(TableId, Key)>,
    rows: u64,
    conflicts: u32,
}

impl FillStep {
    async fn fill_batch(&self, cx: &StatementContext) -> SqlResult<Option<(TableId, Key)>> {
        let snapshot = snapshot::begin_statement(cx).await?;
        let Some((table, index)) = snapshot.catalog.index(self.index) else {
            return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, "the index was dropped while it was being built"));
        };
        snapshot.open.used.record(table, TableUse::Write);
        // After a rewrite of the table the backfill starts again from its first row.
        let from = self.next.clone().filter(|(storage, _)| table.storage() == Some(*storage)).map(|(_, key)| key);
        let locks = self.conflicts > CONFLICTS_MAX;
        let batch = BackfillBatch { from, rows: if locks { 1 } else { self.rows }, locks };
        if !locks {
            snapshot.open.txn.locks().set_timeout(Some(LOCK_TIMEOUT));
        }
        let _as_table_owner = cx.maintain_as(table.owner);
        match cx.guard(backfill(&snapshot.executor(cx), table, index.id, &batch)).await {
            Ok(next) => Ok(table.storage().zip(next)),
            // The other entry may come from a row that has changed since the batch was read.
            Err(error) if error.state() == sqlstate::UNIQUE_VIOLATION => {
                snapshot.open.txn.reads().check().await?;
                Err(as_build_error(error, table))
            }
            Err(error)
                if error.state() == sqlstate::DEADLOCK_DETECTED
                    || !locks && error.state() == sqlstate::LOCK_NOT_AVAILABLE =>
            {
                Err(error.retryable(Retry::Transaction))
            }
            Err(error) => Err(error),
        }
    }
}

impl Attempt for FillStep {
    type Output = Option<(TableId, Key)>;

    async fn run(&mut self, cx: &StatementContext) -> SqlResult<Self::Output> {
        in_transaction(cx, self.fill_batch(cx)).await
    }

    fn rewind(&mut self, _error: &SqlError) -> bool {
        (self.rows, self.conflicts) = ((self.rows / 4).max(1), self.conflicts + 1);
        true
    }
}
