//! ALTER TABLE CONCURRENTLY (docs/internals/decisions/0120-online-rewrites.md).
//!
//! A client's session checks the statement, creates a job and waits for it. The job sends the same statement to a session of
//! its own, on any node, which does the work: [`RewriteStep::Begin`], one transaction for each batch of rows, and
//! [`RewriteStep::Finish`]. The last of these also ends the job.

use std::time::Duration;

use catalog::{Table, TableUse, VALUE_SETTINGS};
use ddl::{RewriteStep, as_build_error, is_rewrite_outdated, rewritten_tables};
use env::BoxFuture;
use executor::write::{CopiedBatch, CopyBatch, copy_batch};
use jobs::{Control, Job, JobUpdate, Lease, NewJob};
use keyspace::Key;
use prost::Message;
use sqlstate::{ErrorKind, Retry, SqlError, SqlResult};
use syntax::ast::Ddl;
use types::Oid;

use super::online_index::in_transaction;
use super::schema_change::{self, Change};
use super::variable;
use crate::proto::{RewriteCheckpoint, RewriteDetails, RewriteSetting};
use crate::statement::retry::{Attempt, Unit, retry};
use crate::statement::{Command, StatementContext, snapshot, transaction};

const TAG: &str = "ALTER TABLE";

/// The client's settings that apply to the job, but not to the writers that convert rows.
const STATEMENT_SETTINGS: [&str; 5] =
    ["lock_timeout", "event_triggers", "session_replication_role", "cairn.fast_paths", "cairn.disabled_fast_paths"];

/// The most rows of a batch. It usually ends earlier, by its duration or its size.
const ROWS_MAX: u64 = 32_768;

const CHECKPOINT_INTERVAL: Duration = Duration::from_secs(1);

/// How long an interrupted statement waits for the end of its job.
const CANCEL_TIMEOUT: Duration = Duration::from_secs(5);

/// Returns the command tag.
pub fn run<'a>(cx: &'a StatementContext, statement: &'a Ddl, command: Command<'a>) -> BoxFuture<'a, SqlResult<String>> {
    Box::pin(async move {
        match cx.state().ddl.rewrite_job.get() {
            Some(job) => perform(cx, statement, command, &job).await?,
            None => submit(cx, statement, Some(command), command.prepared.text()).await?,
        }
        Ok(TAG.to_owned())
    })
}

/// Undoes the catalog change of a job that has failed or was canceled.
pub async fn abandon_rewrite(cx: &StatementContext, job: u64) -> SqlResult<()> {
    CatalogStep { step: RewriteStep::Abandon { job }, command: None, lease: None }.commit(cx).await
}

/// Creates the job of a statement with this `text`, and waits for it. `command` is the client's, if that is the statement.
pub(super) async fn submit(
    cx: &StatementContext,
    statement: &Ddl,
    command: Option<Command<'_>>,
    text: &str,
) -> SqlResult<()> {
    CatalogStep { step: RewriteStep::Check(statement), command, lease: None }.commit(cx).await?;
    super::job::check_room(cx).await?;
    let (jobs, new) = (&cx.server().job_service()?.jobs, new_job(cx, text)?);
    let id = cx.settle(Box::pin(jobs.create(&new))).await?.id;
    let interruption = match cx.guard(jobs.wait(id)).await {
        Ok(job) => return job.failure().map_or(Ok(()), Err),
        Err(error) => error.retryable(Retry::No),
    };
    if interruption.state() == sqlstate::QUERY_CANCELED {
        let cancel = async {
            if let Err(error) = jobs.control(id, Control::Cancel).await {
                tracing::debug!(job = id, %error, "could not cancel a rewrite, which may have ended");
            }
            jobs.wait(id).await
        };
        if let Some(Ok(job)) = cx.env().timeout(CANCEL_TIMEOUT, cancel).await {
            return if job.failure().is_some() { Err(interruption) } else { Ok(()) };
        }
    }
    Err(interruption.with_hint(format!("Job {id} has not ended. The view cairn.jobs shows its state.")))
}

/// The session's search path, its [`VALUE_SETTINGS`], and all its custom ones.
fn conversion_settings(cx: &StatementContext) -> SqlResult<Vec<(String, String)>> {
    let mut values = cx.state().settings(|settings| settings.all_custom());
    for name in VALUE_SETTINGS.map(|(name, _)| name).into_iter().chain(["search_path"]) {
        values.push((name.to_owned(), variable::value_of(cx, name)?));
    }
    Ok(values)
}

fn settings_for_writers(cx: &StatementContext) -> SqlResult<Vec<(String, String)>> {
    let mut values = conversion_settings(cx)?;
    // A writer's temporary tables must not hide those that the owner's functions mean.
    if let Some((_, path)) = values.iter_mut().find(|(name, _)| name == "search_path") {
        let last = if path.trim().is_empty() { "pg_temp" } else { ", pg_temp" };
        path.push_str(last);
    }
    Ok(values)
}

fn new_job(cx: &StatementContext, text: &str) -> SqlResult<NewJob> {
    let mut values = conversion_settings(cx)?;
    for name in STATEMENT_SETTINGS {
        values.push((name.to_owned(), variable::value_of(cx, name)?));
    }
    let settings = values.into_iter().map(|(name, value)| RewriteSetting { name, value }).collect();
    let role = cx.state().role();
    let details =
        RewriteDetails { statement: text.to_owned(), database: cx.state().database.oid.0, role: role.oid.0, settings };
    Ok(NewJob {
        kind: jobs::TABLE_REWRITE,
        description: text.trim().to_owned(),
        user: role.name.to_string(),
        role: Some(role.oid.0),
        details: details.encode_to_vec().into(),
        ..NewJob::default()
    })
}

async fn perform(cx: &StatementContext, statement: &Ddl, command: Command<'_>, job: &Job) -> SqlResult<()> {
    let (command, lease) = (Some(command), Some(job.lease()));
    loop {
        if tables_of(cx, job).await?.is_empty() {
            let settings = settings_for_writers(cx)?;
            let step = RewriteStep::Begin { statement, job: job.id, settings: &settings, now: cx.started_at() };
            CatalogStep { step, command, lease }.commit(cx).await?;
        }
        copy_rows(cx, job).await?;
        let finish = CatalogStep { step: RewriteStep::Finish { statement, job: job.id }, command, lease };
        match finish.commit(cx).await {
            // A job that copies no table keeps no schema change out. One has come in between, and now rows need work.
            Err(error) if is_rewrite_outdated(&error) && tables_of(cx, job).await?.is_empty() => {}
            finished => return finished.map_err(keep_copy),
        }
    }
}

/// Makes a failure of the last step transient if time can remove its cause, so that the job is retried and keeps its copy.
fn keep_copy(error: SqlError) -> SqlError {
    let may_pass = matches!(error.kind(), ErrorKind::LockNotAvailable | ErrorKind::Resources)
        || error.state() == sqlstate::OBJECT_IN_USE;
    if !may_pass {
        return error;
    }
    let message = format!("the last step of the rewrite will be retried: {}", error.0.message);
    SqlError::new(sqlstate::SERIALIZATION_FAILURE, message)
}

async fn tables_of(cx: &StatementContext, job: &Job) -> SqlResult<Vec<Table>> {
    let catalog = cx.guard(cx.server().catalogs.latest(None)).await?;
    Ok(rewritten_tables(&catalog, cx.state().database.oid, job.id))
}

/// Continues from the job's checkpoint.
async fn copy_rows(cx: &StatementContext, job: &Job) -> SqlResult<()> {
    let mut position = RewriteCheckpoint::decode(job.checkpoint.clone())
        .map_err(|_| SqlError::new(sqlstate::DATA_CORRUPTED, "the checkpoint of a rewrite cannot be decoded"))?;
    let (tables, mut saved_at) = (tables_of(cx, job).await?, cx.env().now());
    for table in &tables {
        let mut rows_max = ROWS_MAX;
        while position.table <= table.oid.0 {
            let from = position.next_key.clone().filter(|_| position.table == table.oid.0).map(Key::from);
            let mut step = CopyStep { table: table.oid, job: job.id, batch: CopyBatch { from, rows_max } };
            let copied = Box::pin(retry(cx, Unit::Transaction, &mut step)).await;
            // Save the position, or the next run would wait for the writers of rows that are already copied.
            if copied.as_ref().is_err_and(jobs::is_transient) {
                save(cx, job, &position, fraction(cx, &tables, position.rows).await?).await?;
            }
            let CopiedBatch { rows, next } = copied?;
            rows_max = (rows * 2).clamp(1, ROWS_MAX);
            position = RewriteCheckpoint {
                table: table.oid.0 + u32::from(next.is_none()),
                next_key: next.map(|key| key.to_vec()),
                rows: position.rows + rows,
            };
            if cx.env().now().since(saved_at) >= CHECKPOINT_INTERVAL {
                save(cx, job, &position, fraction(cx, &tables, position.rows).await?).await?;
                saved_at = cx.env().now();
            }
        }
    }
    save(cx, job, &position, 1.0).await
}

/// The fraction of the tables' rows that has been copied, estimated from their statistics.
async fn fraction(cx: &StatementContext, tables: &[Table], copied: u64) -> SqlResult<f64> {
    let mut rows = 0.0;
    for table in tables {
        rows += cx.server().statistics.stored(table).await?.map_or(0.0, |statistics| statistics.rows);
    }
    Ok(if rows > 0.0 { copied as f64 / rows } else { 0.0 })
}

/// The key of a constrained table is left out, so the next run copies that table from its beginning.
async fn save(cx: &StatementContext, job: &Job, position: &RewriteCheckpoint, fraction: f64) -> SqlResult<()> {
    let mut position = position.clone();
    if cx.server().config.txn.is_constrained(position.next_key.as_deref().unwrap_or_default())? {
        position.next_key = None;
    }
    let record = |update: &mut JobUpdate| {
        update.job.checkpoint = position.encode_to_vec().into();
        // Only the last step completes the job.
        update.job.progress = fraction.min(0.99) as f32;
    };
    cx.server().job_service()?.jobs.update(job.lease(), record).await.map(drop)
}

struct CatalogStep<'a> {
    step: RewriteStep<'a>,
    command: Option<Command<'a>>,
    /// The step commits only under this lease, so a canceled job neither begins nor finishes.
    lease: Option<Lease>,
}

impl CatalogStep<'_> {
    async fn commit(mut self, cx: &StatementContext) -> SqlResult<()> {
        Box::pin(retry(cx, Unit::Transaction, &mut self)).await
    }

    async fn apply(&self, cx: &StatementContext) -> SqlResult<()> {
        transaction::require_read_write(cx, TAG)?;
        Box::pin(schema_change::run(cx, Change::RewriteStep(self.step), self.command, None)).await?;
        let Some(lease) = self.lease else { return Ok(()) };
        let (jobs, snapshot) = (&cx.server().job_service()?.jobs, snapshot::begin_statement(cx).await?);
        let txn = &snapshot.open.txn;
        txn.locks().set_timeout(None);
        match self.step {
            RewriteStep::Finish { .. } => jobs.succeed_in(txn, lease, "the table was altered").await,
            _ => jobs.lock_in(txn, lease).await.map(drop),
        }
    }
}

impl Attempt for CatalogStep<'_> {
    type Output = ();

    async fn run(&mut self, cx: &StatementContext) -> SqlResult<()> {
        in_transaction(cx, Box::pin(self.apply(cx))).await
    }
}

struct CopyStep {
    table: Oid,
    job: u64,
    batch: CopyBatch,
}

impl CopyStep {
    async fn apply(&self, cx: &StatementContext) -> SqlResult<CopiedBatch> {
        let snapshot = snapshot::begin_statement(cx).await?;
        // A partition may have been dropped or detached. The last step checks that every remaining table has its copy.
        let Some(table) = snapshot.catalog.table(self.table).filter(|table| table.is_rewritten_by(self.job)) else {
            return Ok(CopiedBatch { rows: 0, next: None });
        };
        let _as_table_owner = cx.restrict_to(table.owner);
        let ctx = snapshot.executor(cx);
        match cx.guard(copy_batch(&ctx, table, &self.batch)).await {
            Ok(copied) => {
                // The use is recorded last, so that a schema change restarts the batch instead of waiting for it.
                snapshot.open.used.record(table, TableUse::Write);
                Ok(copied)
            }
            Err(error) => {
                // The rows are read at the latest timestamp, and may have a label that the batch's catalog lacks.
                let is_outdated = cx.guard(cx.server().catalogs.latest(None)).await?.base() != snapshot.catalog.base();
                Err(if is_outdated { gave_way() } else { as_build_error(error, table) })
            }
        }
    }
}

fn gave_way() -> SqlError {
    let message = "a rewrite has given way to a concurrent transaction";
    SqlError::new(sqlstate::SERIALIZATION_FAILURE, message).retryable(Retry::Transaction)
}

impl Attempt for CopyStep {
    type Output = CopiedBatch;

    async fn run(&mut self, cx: &StatementContext) -> SqlResult<CopiedBatch> {
        match in_transaction(cx, self.apply(cx)).await {
            Err(error) if matches!(error.state(), sqlstate::LOCK_NOT_AVAILABLE | sqlstate::DEADLOCK_DETECTED) => {
                Err(gave_way())
            }
            // Smaller batches copy the rows before the one that has the conflict.
            Err(error) if error.state() == sqlstate::SERIALIZATION_FAILURE && self.batch.rows_max > 1 => {
                Err(gave_way())
            }
            result => result,
        }
    }

    fn rewind(&mut self, _error: &SqlError) -> bool {
        self.batch.rows_max = (self.batch.rows_max / 4).max(1);
        true
    }
}
