//! BACKUP, RESTORE, change feeds and the control of jobs. They are not transactional. Except for change feeds, only
//! superusers may run them: a backup holds every row and password verifier, and makes the server open files and URLs.

mod archive;
mod changefeed;
mod feed_options;
mod options;

use backup::Caller;
use bytes::Bytes;
use gateway::{JobService, is_own_job};
use jobs::Control;
use planner::plan::Field;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{JobAction, JobStatement, SourceExpr};
use types::{Datum, SqlType};

use crate::statement::{Command, Execution, StatementContext, history, transaction};

pub async fn run(cx: &StatementContext, statement: &JobStatement, command: Command<'_>) -> SqlResult<Execution> {
    let tag = tag(statement);
    transaction::forbid_block(cx, tag)?;
    if !is_delegated(cx, statement).await {
        cx.require_superuser(tag).await.map_err(|error| match (statement, error.state()) {
            (JobStatement::Control { .. }, sqlstate::INSUFFICIENT_PRIVILEGE) => {
                error.with_hint("Other roles can control only their own jobs, such as their change feeds.")
            }
            _ => error,
        })?;
    }
    let service = cx.server().job_service()?;
    let rows = match statement {
        JobStatement::Backup { url, system_time, options } => {
            let as_of = history::timestamp_of(cx, system_time.as_ref()).await?;
            vec![Box::pin(archive::back_up(cx, service, url, as_of, options)).await?]
        }
        JobStatement::Restore { scope, url, system_time, options } => {
            let as_of = history::timestamp_of(cx, system_time.as_ref()).await?;
            transaction::ensure_block(cx.session());
            transaction::require_read_write(cx, tag)?;
            vec![Box::pin(archive::restore(cx, service, scope, url, as_of, options)).await?]
        }
        JobStatement::ListBackups { url, verify, options } => {
            cx.guard(Box::pin(archive::list(cx, service, url, *verify, options))).await?
        }
        JobStatement::BackupProtocol { system_time } => {
            vec![vec![Box::pin(serve_client(cx, service, command.params, system_time.as_ref())).await?]]
        }
        JobStatement::CreateChangefeed(feed) => {
            vec![vec![Datum::Int8(
                Box::pin(changefeed::create(cx, feed, &command.prepared.source)).await?.cast_signed(),
            )]]
        }
        JobStatement::AlterChangefeed(change) => {
            Box::pin(changefeed::alter(cx, change, &command.prepared.source)).await?;
            return Ok(Execution::done(tag));
        }
        JobStatement::Control { action, job } => {
            cx.guard(control(service, *action, *job)).await?;
            return Ok(Execution::done(tag));
        }
    };
    Ok(Execution::with_rows(tag, fields(statement).unwrap_or_default(), rows))
}

/// True for the statements of change feeds, which have their own checks, and for the control of the role's own jobs.
async fn is_delegated(cx: &StatementContext, statement: &JobStatement) -> bool {
    match (statement, cx.server().views().jobs.get()) {
        (JobStatement::CreateChangefeed(_) | JobStatement::AlterChangefeed(_), _) => true,
        (JobStatement::Control { job, .. }, Some(service)) => {
            let Ok(mut job) = cx.guard(service.jobs.get(job.cast_unsigned())).await else { return false };
            let Ok(catalog) = cx.latest_catalog().await else { return false };
            let is_identified = cx.guard(Box::pin(service.identify_creator(&mut job))).await.is_ok();
            is_identified && is_own_job(&job, &catalog, cx.state().role().oid)
        }
        _ => false,
    }
}

fn tag(statement: &JobStatement) -> &'static str {
    match statement {
        JobStatement::Backup { .. } | JobStatement::BackupProtocol { .. } => "BACKUP",
        JobStatement::Restore { .. } => "RESTORE",
        JobStatement::CreateChangefeed(_) => "CREATE CHANGEFEED",
        JobStatement::AlterChangefeed(_) => "ALTER CHANGEFEED",
        JobStatement::ListBackups { verify: false, .. } => "LIST BACKUPS",
        JobStatement::ListBackups { verify: true, .. } => "VERIFY BACKUPS",
        JobStatement::Control { action: JobAction::Pause, .. } => "PAUSE JOB",
        JobStatement::Control { action: JobAction::Resume, .. } => "RESUME JOB",
        JobStatement::Control { action: JobAction::Cancel, .. } => "CANCEL JOB",
    }
}

/// The result columns, if the statement returns rows.
pub fn fields(statement: &JobStatement) -> Option<Vec<Field>> {
    use SqlType as T;
    let columns: Vec<(&str, SqlType)> = match statement {
        JobStatement::Backup { .. } | JobStatement::Restore { .. } => vec![("job_id", T::INT8), ("result", T::TEXT)],
        JobStatement::ListBackups { .. } => {
            let types = [T::TEXT, T::TEXT, T::TIMESTAMPTZ, T::TIMESTAMPTZ, T::INT8, T::TEXT, T::TEXT];
            backup::BackupSummary::COLUMNS.into_iter().zip(types).collect()
        }
        JobStatement::BackupProtocol { .. } => vec![("response", T::BYTEA)],
        JobStatement::CreateChangefeed(_) => vec![("job_id", T::INT8)],
        JobStatement::AlterChangefeed(_) | JobStatement::Control { .. } => return None,
    };
    Some(columns.into_iter().map(|(name, ty)| Field { name: name.to_owned(), ty, origin: None }).collect())
}

async fn control(service: &JobService, action: JobAction, job: i64) -> SqlResult<()> {
    let control = match action {
        JobAction::Pause => Control::Pause,
        JobAction::Resume => Control::Resume,
        JobAction::Cancel => Control::Cancel,
    };
    let missing = |_| SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("job {job} does not exist"));
    service.control(u64::try_from(job).map_err(missing)?, control).await
}

async fn serve_client(
    cx: &StatementContext,
    service: &JobService,
    params: &[Datum],
    system_time: Option<&SourceExpr>,
) -> SqlResult<Datum> {
    let [Datum::Bytea(request)] = params else {
        return Err(SqlError::new(sqlstate::PROTOCOL_VIOLATION, "BACKUP PROTOCOL takes one parameter of type bytea"));
    };
    let as_of = history::timestamp_of(cx, system_time).await?;
    let caller =
        Caller { user: cx.state().role().name.to_string(), database: cx.state().database.name.to_string(), as_of };
    let response = cx.guard(service.backup.serve_client(Bytes::from_owner(request.clone()), caller)).await?;
    Ok(Datum::Bytea(response[..].into()))
}

/// Fails with 53200 if a role other than a superuser would start one job too many.
pub(super) async fn check_room(cx: &StatementContext) -> SqlResult<()> {
    if cx.latest_catalog().await?.is_superuser(cx.state().role().oid) {
        return Ok(());
    }
    let service = cx.server().job_service()?;
    let (jobs, _) = cx.guard(service.jobs.active()).await?;
    catalog::check_job_count(jobs.len() + 1)
}
