//! The statements that open an archive. They check the destination and the passphrase before they create a job.

use backup::{Archive, BackupDetails, BackupSummary, RestoreDetails, Scope, SourceCluster};
use external::Store;
use gateway::JobService;
use jobs::NewJob;
use keyspace::Timestamp;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{Name, ObjectName, RestoreScope, Setting};
use types::datetime::from_unix_ms;
use types::{Datum, Row};

use super::options::{self, Options};
use crate::statement::StatementContext;

pub async fn back_up(
    cx: &StatementContext,
    service: &JobService,
    url: &str,
    as_of: Option<Timestamp>,
    options: &[Setting],
) -> SqlResult<Row> {
    let Options { passphrase, unencrypted, detached, backup: mut options, .. } =
        Options::check(options, options::OF_BACKUP)?;
    options.as_of = as_of.map(|at| at.0);
    options.check()?;
    let is_schedule = options.every_ms.is_some();
    if is_schedule && as_of.is_some() {
        return Err(SqlError::invalid_parameter("a schedule cannot have AS OF SYSTEM TIME"));
    }
    if is_schedule && options.take_over {
        return Err(SqlError::invalid_parameter("a schedule cannot take over a destination")
            .with_hint("Take it over with a single backup first."));
    }
    if passphrase.is_none() && !unencrypted && service.backup.is_encrypted {
        return Err(backup::passphrase_required());
    }
    let store = Store::of_url(url, service.backup.external_dir.as_ref(), true)?;
    let archive = cx.guard(Archive::create(cx.env(), store, passphrase.as_deref())).await?;
    if !options.take_over {
        cx.guard(service.backup.check_owner(&archive)).await?;
    }
    let details = BackupDetails { access: archive.access(url), options };
    run_job(cx, service, details.to_job(&archive, user(cx)), detached || is_schedule).await
}

pub async fn restore(
    cx: &StatementContext,
    service: &JobService,
    scope: &RestoreScope,
    url: &str,
    as_of: Option<Timestamp>,
    options: &[Setting],
) -> SqlResult<Row> {
    let options = Options::check(options, options::OF_RESTORE)?;
    let mut scope = match scope {
        RestoreScope::Cluster => Scope::cluster(),
        RestoreScope::Database { name, new_name } => {
            Scope::database(name.as_str(), new_name.as_ref().map(Name::as_str))?
        }
        RestoreScope::Table { name, new_name } => {
            Scope::table(&parts(name), &new_name.as_ref().map(parts).unwrap_or_default(), &cx.state().database.name)?
        }
    };
    scope.keeps_oids = options.keep_oids;
    scope.map_roles(&options.map_roles)?;
    scope.check()?;
    let archive = cx.guard(open(cx, service, url, &options)).await?;
    let source = SourceCluster::new(options.from_cluster.as_deref(), service.backup.cluster)?;
    let point = cx.guard(archive.restore_point(as_of, source)).await?;
    let details = RestoreDetails { access: archive.access(url), point, scope };
    run_job(cx, service, details.to_job(&archive, user(cx)), options.detached).await
}

pub async fn list(
    cx: &StatementContext,
    service: &JobService,
    url: &str,
    verify: bool,
    options: &[Setting],
) -> SqlResult<Vec<Row>> {
    let archive = open(cx, service, url, &Options::check(options, options::OF_LIST)?).await?;
    let backups = if verify { archive.verify().await? } else { archive.list().await? };
    Ok(backups.into_iter().map(summary_row).collect())
}

async fn open(cx: &StatementContext, service: &JobService, url: &str, options: &Options) -> SqlResult<Archive> {
    let store = Store::of_url(url, service.backup.external_dir.as_ref(), false)?;
    Archive::open(cx.env(), store, options.passphrase.as_deref()).await
}

async fn run_job(cx: &StatementContext, service: &JobService, new: NewJob, detached: bool) -> SqlResult<Row> {
    let id = cx.settle(Box::pin(service.jobs.create(&new))).await?.id;
    let mut result = None;
    if !detached {
        let hint = format!("Job {id} continues. CANCEL JOB {id} ends it.");
        let job = cx.guard(service.jobs.wait(id)).await.map_err(|error| error.with_hint(hint))?;
        result = job.failure().map_or(Ok(job.result), Err)?;
    }
    Ok(vec![Datum::Int8(id as i64), result.map_or(Datum::Null, Datum::text)])
}

fn user(cx: &StatementContext) -> String {
    cx.state().role().name.to_string()
}

fn parts(name: &ObjectName) -> Vec<&str> {
    name.database.iter().chain(&name.schema).chain([&name.name]).map(Name::as_str).collect()
}

fn summary_row(backup: BackupSummary) -> Row {
    let time = |at: Timestamp| Datum::TimestampTz(from_unix_ms(at.unix_ms()));
    let (from, to) = backup.covers.map_or((Datum::Null, Datum::Null), |(from, to)| (time(from), time(to)));
    let bytes = backup.bytes.map_or(Datum::Null, |bytes| Datum::Int8(bytes as i64));
    let problem = backup.problem.map_or(Datum::Null, Datum::text);
    let cluster = backup.cluster.map_or(Datum::Null, Datum::text);
    vec![Datum::text(backup.name), Datum::text(backup.kind), from, to, bytes, problem, cluster]
}
