//! Row TTL: one recurring job for each table that has `ttl_column`. It runs ordinary DELETE statements as the table's
//! owner, so indexes, foreign keys and triggers behave as usual.

mod deletion;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catalog::{Catalog, Mark, Table};
use ddl::RowTtl;
use env::BoxFuture;
use gateway::Server;
use jobs::{Control, Job, JobKind, JobState, JobUpdate, Jobs, NewJob};
use sqlstate::SqlResult;
use types::Oid;

use self::deletion::{Outcome, delete_expired};
use crate::owner::login;
use crate::stored_error::stored_error;

pub const KIND: &str = jobs::ROW_TTL;

/// How often a node compares the jobs with the tables, if the catalog has changed or any table has a TTL.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

pub struct TtlJobs {
    pub server: Arc<Server>,
    pub jobs: Jobs,
}

impl TtlJobs {
    /// Keeps one job for each table with a TTL. The leader of the system range always has the newest catalog loaded.
    pub async fn maintain(&self) {
        let (mut version, mut tables) = (None, Vec::new());
        loop {
            self.server.config.env.sleep(CHECK_INTERVAL).await;
            let Some(catalog) = self.server.catalogs.newest() else { continue };
            let has_changed = version.replace(catalog.base()) != Some(catalog.base());
            if has_changed {
                tables = tables_with_ttl(&catalog);
            }
            if (has_changed || !tables.is_empty())
                && let Err(error) = self.reconcile().await
            {
                tracing::debug!(%error, "could not check the jobs of row TTL");
            }
        }
    }

    async fn reconcile(&self) -> SqlResult<()> {
        let ((jobs, now_ms), catalog) = (self.jobs.active().await?, self.catalog().await?);
        let jobs: Vec<Job> = jobs.into_iter().filter(|job| job.kind == KIND).collect();
        for job in &jobs {
            // A job must run to notice that its TTL was removed, or its interval shortened.
            let interval_ms = ttl_of(&catalog, job).map(|(_, ttl)| ttl.job_interval_ms);
            let is_due = match job.state() {
                JobState::Running => job.next_run_ms.is_some_and(|next| next > now_ms + interval_ms.unwrap_or(0)),
                JobState::Paused => interval_ms.is_none(),
                _ => false,
            };
            if is_due {
                self.jobs.control(job.id, Control::Resume).await?;
            }
        }
        for table in tables_with_ttl(&catalog) {
            let subject = Some(u64::from(table.oid.0));
            if !jobs.iter().any(|job| job.subject == subject) {
                let (user, database) = login(&catalog, &table)?;
                let description = format!("of {database}.{}", catalog.qualified_name(table.schema, &table.name));
                self.jobs.create(&NewJob { kind: KIND, description, user, subject, ..NewJob::default() }).await?;
            }
        }
        Ok(())
    }

    async fn catalog(&self) -> SqlResult<Arc<Catalog>> {
        Ok(self.server.catalogs.latest(None).await?)
    }

    /// True if a restore of the cluster has given the OID of this job's table to another one, which has its own job.
    async fn is_replaced(&self, job: &Job) -> SqlResult<bool> {
        let (jobs, _) = self.jobs.active().await?;
        Ok(jobs.iter().any(|other| other.kind == KIND && other.subject == job.subject && other.id > job.id))
    }
}

impl JobKind for TtlJobs {
    fn run<'a>(&'a self, job: &'a Job, _details: Bytes) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            let catalog = self.catalog().await?;
            let is_replaced = self.is_replaced(job).await?;
            let Some((table, ttl)) = ttl_of(&catalog, job).filter(|_| !is_replaced) else {
                return self
                    .jobs
                    .update(job.lease(), |update| update.succeed("the table has no TTL any more"))
                    .await
                    .map(drop);
            };
            let Outcome { deleted, failure } = delete_expired(&self.server, &catalog, table, &ttl).await?;
            let hint = "A DELETE of the expired rows shows them.";
            let failure = failure.map(|error| stored_error(&self.server, table.database, error, hint));
            let record = |update: &mut JobUpdate| {
                update.job.result = Some(format!("rows deleted by the last run: {deleted}"));
                update.job.error = failure.as_ref().map(Into::into);
                update.run_again_at(update.now_ms() + ttl.job_interval_ms);
            };
            self.jobs.update(job.lease(), record).await.map(drop)
        })
    }
}

fn tables_with_ttl(catalog: &Catalog) -> Vec<Table> {
    catalog.marked_relations(Mark::Jobs).filter(|table| matches!(RowTtl::of(table), Ok(Some(_)))).cloned().collect()
}

fn ttl_of<'c>(catalog: &'c Catalog, job: &Job) -> Option<(&'c Table, RowTtl<'c>)> {
    let table = catalog.table(Oid(job.subject?.try_into().ok()?))?;
    Some((table, RowTtl::of(table).ok()??))
}
