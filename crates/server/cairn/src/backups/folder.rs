//! Backups in a folder on this machine. The driver runs in this process, so the passphrase never leaves it.

use std::path::Path;
use std::time::Duration;

use backup::driver::{self, Driver};
use backup::{Archive, BackupOptions, BackupSummary, Scope, SourceCluster, format_timestamp};
use env::Env;
use external::Store;
use jobs::Job;
use keyspace::Timestamp;
use sqlstate::{SqlError, SqlResult};

use super::{CreateArguments, Destination, RestoreArguments, progress_bar};
use crate::job::Cells;
use crate::transfer::name_parts;

const REDRAW: Duration = Duration::from_millis(200);

/// How long a failed command tries to clean up. The cluster and the next backup do the rest.
const CLEANUP_TIMEOUT: Duration = Duration::from_secs(10);

pub async fn create(arguments: &CreateArguments) -> SqlResult<()> {
    let (env, destination) = (Env::os(), &arguments.destination);
    let (remote, passphrase) = (destination.remote(arguments.as_of.as_deref())?, destination.passphrase()?);
    if passphrase.is_none() && !arguments.unencrypted && driver::is_store_encrypted(&remote).await? {
        return Err(backup::passphrase_required());
    }
    let store = Store::of_folder(Path::new(&destination.location), true)?;
    let archive = Archive::create(&env, store, passphrase.as_deref()).await?;
    let started = driver::start(&remote, false, format!("to the client's folder {}", archive.name())).await?;
    let driver = Driver::new(&env, &remote, &archive, started.job.lease());
    let options = BackupOptions { as_of: started.as_of, ..arguments.options() };
    let outcome = watch(&driver, driver.back_up(&options)).await;
    if outcome.is_err() {
        let _best_effort = tokio::time::timeout(CLEANUP_TIMEOUT, driver.discard_backup()).await;
    }
    outcome
}

pub async fn restore(arguments: &RestoreArguments) -> SqlResult<()> {
    let env = Env::os();
    let archive = open(&env, &arguments.source).await?;
    let remote = arguments.source.remote(arguments.as_of.as_deref())?;
    let started = driver::start(&remote, true, format!("from the client's folder {}", archive.name())).await?;
    let driver = Driver::new(&env, &remote, &archive, started.job.lease());
    let work = async {
        let source = SourceCluster::new(arguments.from_cluster.as_deref(), driver.cluster_id().await?)?;
        let point = archive.restore_point(started.as_of.map(Timestamp), source).await?;
        let mut scope = scope(arguments, &started.database)?;
        scope.keeps_oids = arguments.keep_oids;
        scope.map_roles(&arguments.map_role)?;
        driver.restore(&point, &scope).await
    };
    watch(&driver, work).await
}

pub async fn list(destination: &Destination, verify: bool) -> SqlResult<Vec<Cells>> {
    let archive = open(&Env::os(), destination).await?;
    let backups = if verify { archive.verify().await? } else { archive.list().await? };
    let cells = |backup: BackupSummary| {
        let (from, to) = backup.covers.map(|(from, to)| (format_timestamp(from), format_timestamp(to))).unzip();
        let bytes = backup.bytes.map(|bytes| bytes.to_string());
        vec![Some(backup.name), Some(backup.kind.to_owned()), from, to, bytes, backup.problem, backup.cluster]
    };
    Ok(backups.into_iter().map(cells).collect())
}

async fn open(env: &Env, destination: &Destination) -> SqlResult<Archive> {
    let store = Store::of_folder(Path::new(&destination.location), false)?;
    Archive::open(env, store, destination.passphrase()?.as_deref()).await
}

fn scope(arguments: &RestoreArguments, session_database: &str) -> SqlResult<Scope> {
    let new_name = arguments.new_name.as_deref();
    match (&arguments.database, &arguments.table) {
        (Some(database), _) => Scope::database(database, new_name),
        (_, Some(table)) => {
            let (table, new_name) = (name_parts(table), new_name.map(name_parts).unwrap_or_default());
            let [table, new_name] =
                [&table, &new_name].map(|parts| parts.iter().map(String::as_str).collect::<Vec<_>>());
            Scope::table(&table, &new_name, session_database)
        }
        (None, None) => Ok(Scope::cluster()),
    }
}

/// Shows the progress and prints the result. An error or Ctrl-C ends the job.
async fn watch(driver: &Driver<'_>, work: impl Future<Output = SqlResult<Job>>) -> SqlResult<()> {
    let redraw = async {
        let bar = progress_bar();
        loop {
            bar.set_position((driver.progress() * 100.0) as u64);
            tokio::time::sleep(REDRAW).await;
        }
    };
    let outcome = tokio::select! {
        outcome = work => outcome,
        never = redraw => never,
        Ok(()) = tokio::signal::ctrl_c() => Err(SqlError::new(sqlstate::QUERY_CANCELED, "interrupted")),
    };
    match &outcome {
        Ok(job) => println!("{}", job.result()),
        Err(error) => drop(tokio::time::timeout(CLEANUP_TIMEOUT, driver.abort(error)).await),
    }
    outcome.map(drop)
}
