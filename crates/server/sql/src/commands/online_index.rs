//! CREATE INDEX CONCURRENTLY: builds an index in transactions of its own while others write (protocol.md, rule 36).
//!
//! 1. *Define*: the index enters the catalog as write-only, so writers maintain it and queries ignore it. This needs a
//!    moment at which no open transaction has written to the table. The statement waits for one in short turns, between
//!    which writers proceed. If none comes, transactions that wrote under the old definition fail their commit and retry.
//! 2. *Backfill*: existing rows get their entries, one batch per SERIALIZABLE transaction. A batch that conflicts with
//!    writers is made smaller, and finally locks its rows.
//! 3. *Publish*: queries may use the index.
//!
//! A failure drops the index again. If the node dies instead, an invalid index remains, which DROP INDEX removes.

use std::time::Duration;

use catalog::TableUse;
use ddl::as_build_error;
use executor::write::{BackfillBatch, backfill};
use keyspace::{Key, TableId};
use sqlstate::{Retry, SqlError, SqlResult};
use syntax::ast::{Ddl, IsolationLevel, ObjectName};
use txn::LockMode;
use types::Oid;

use super::schema_change::{self, Change, Changed};
use crate::services::Modes;
use crate::statement::retry::{Attempt, Unit, retry, sleep};
use crate::statement::{Command, StatementContext, commit, locks, snapshot, transaction};

const ROWS_MAX: u64 = 4096;

/// Consecutive conflicts after which a batch locks its rows.
const CONFLICTS_MAX: u32 = 3;

/// The first and the longest turn for which new writers are blocked while open ones are waited for.
const TURN: Duration = Duration::from_millis(50);
const TURN_MAX: Duration = Duration::from_secs(1);

/// After this time open writers are no longer waited for.
const WRITERS_TIMEOUT: Duration = Duration::from_secs(60);

/// Returns the command tag.
pub async fn create(cx: &StatementContext, statement: &Ddl, command: Command<'_>) -> SqlResult<String> {
    let Changed { tag, unfinished } = define(cx, statement, command).await?;
    let Some(index) = unfinished else { return Ok(tag) };
    let end = |succeeded| CatalogStep { change: Change::EndIndexBuild { index, succeeded }, command, turn: None };
    let mut built = fill(cx, index).await;
    if built.is_ok() {
        built = retry(cx, Unit::Transaction, &mut end(true)).await.map(drop);
    }
    let Err(mut error) = built else { return Ok(tag) };
    // The statement's own time may be over.
    let cleanup = StatementContext::top_level(cx.session(), cx.placement());
    if let Err(why) = retry(&cleanup, Unit::Transaction, &mut end(false)).await {
        tracing::warn!(index = index.0, error = why.0.message, "could not drop an index whose build has failed");
        error = error.with_hint("The index is left behind as invalid. DROP INDEX removes it.");
    }
    Err(error.retryable(Retry::No))
}

async fn define(cx: &StatementContext, statement: &Ddl, command: Command<'_>) -> SqlResult<Changed> {
    let deadline = cx.env().now() + WRITERS_TIMEOUT;
    let mut turn = TURN;
    loop {
        let limited = (cx.env().now() < deadline).then_some(turn);
        let mut step = CatalogStep { change: Change::Statement(statement), command, turn: limited };
        if let Some(changed) = retry(cx, Unit::Transaction, &mut step).await? {
            return Ok(changed);
        }
        // Writers get the longer turn, so that one long transaction does not stall all others.
        sleep(cx, turn * 4).await?;
        turn = (turn * 2).min(TURN_MAX);
    }
}

async fn fill(cx: &StatementContext, index: Oid) -> SqlResult<()> {
    let mut step = FillStep { index, next: None, rows: ROWS_MAX, conflicts: 0 };
    while let Some(next) = retry(cx, Unit::Transaction, &mut step).await? {
        step = FillStep { index, next: Some(next), rows: (step.rows * 2).min(ROWS_MAX), conflicts: 0 };
    }
    Ok(())
}

/// Runs `work` in a SERIALIZABLE transaction of its own.
async fn in_transaction<T>(cx: &StatementContext, work: impl Future<Output = SqlResult<T>>) -> SqlResult<T> {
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
    command: Command<'a>,
    /// How long to wait for open writers.
    turn: Option<Duration>,
}

impl Attempt for CatalogStep<'_> {
    /// `None` if open transactions have written to the table.
    type Output = Option<Changed>;

    async fn run(&mut self, cx: &StatementContext) -> SqlResult<Option<Changed>> {
        let work = async {
            if let (Some(turn), Change::Statement(Ddl::CreateIndex(create))) = (self.turn, self.change)
                && !block_writers(cx, &create.table, turn).await?
            {
                transaction::abort(cx.session()).await;
                return Ok(None);
            }
            Box::pin(schema_change::run(cx, self.change, Some(self.command), None)).await.map(Some)
        };
        in_transaction(cx, work).await
    }
}

/// Returns true if no open transaction has written to the table, and none can until this one ends.
async fn block_writers(cx: &StatementContext, name: &ObjectName, turn: Duration) -> SqlResult<bool> {
    let mut snapshot = snapshot::begin_statement(cx).await?;
    // The statement itself reports a wrong name, or a table of another owner.
    let Some(table) = cx.find_table(&snapshot.catalog, name).ok().filter(|table| table.stores_rows()) else {
        return Ok(true);
    };
    if !cx.principal(&snapshot.catalog).has_privileges_of(table.owner) {
        return Ok(true);
    }
    let lock = locks::lock_table(cx, &snapshot.open, &table, LockMode::TableShare, false);
    let Some(waited) = cx.env().timeout(turn, lock).await.transpose()? else { return Ok(false) };
    if waited {
        locks::after_wait(cx, &mut snapshot).await?;
    }
    Ok(true)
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
        let batch = BackfillBatch { from, rows: self.rows, locks: self.conflicts > CONFLICTS_MAX };
        let _as_table_owner = cx.restrict_to(table.owner);
        match cx.guard(backfill(&snapshot.executor(cx), table, index.id, &batch)).await {
            Ok(next) => Ok(table.storage().zip(next)),
            // The other entry may come from a row that has changed since the batch was read.
            Err(error) if error.state() == sqlstate::UNIQUE_VIOLATION => {
                snapshot.open.txn.check_reads().await?;
                Err(as_build_error(error, table))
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
        (self.rows, self.conflicts) = ((self.rows / 4).max(16), self.conflicts + 1);
        true
    }
}
