//! The jobs that merge the logs of vector indexes into their trees.
//!
//! An index has one recurring job from its first backlog until it is dropped. A node that notices a backlog starts the next run
//! early. The log is the only state, so the job needs no checkpoint.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catalog::{Catalog, IndexState, Persistence, Table};
use env::BoxFuture;
use executor::vector_index::MergeProgress;
use gateway::Server;
use jobs::{Job, JobError, JobKind, JobState, JobUpdate, Jobs, NewJob, VECTOR_INDEX};
use sqlstate::SqlResult;
use types::Oid;

use crate::owner::{login, session_of_owner};
use crate::stored_error::stored_error;

/// Lets the writes of many transactions share one merge.
const DELAY: Duration = Duration::from_millis(500);

/// The time until the next run if no node asks for one, and after an error.
const IDLE_INTERVAL_MS: u64 = 300_000;
const RETRY_INTERVAL_MS: u64 = 10_000;

pub struct VectorJobs {
    pub server: Arc<Server>,
    pub jobs: Jobs,
}

impl VectorJobs {
    /// Starts the jobs of the indexes in which this node has noticed a backlog.
    pub async fn maintain(&self) {
        let (server, mut waiting) = (&self.server, BTreeSet::<Oid>::new());
        loop {
            if waiting.is_empty() {
                server.vector_backlogs.wait_until_due().await;
            }
            server.config.env.sleep(DELAY).await;
            waiting.extend(server.vector_backlogs.take_due(&server.config.txn));
            for index in std::mem::take(&mut waiting) {
                let is_handled = Box::pin(self.start(index)).await.unwrap_or_else(|error| {
                    tracing::debug!(index = index.0, %error, "could not start the job of a vector index");
                    !jobs::is_transient(&error)
                });
                waiting.extend((!is_handled).then_some(index));
            }
        }
    }

    /// Returns false if a run is in progress, which may miss the newest entries.
    async fn start(&self, oid: Oid) -> SqlResult<bool> {
        let catalog = self.server.catalogs.latest(None).await?;
        let Some((table, index)) = catalog.index(oid) else { return Ok(true) };
        // A concurrent build merges its own index, and only its session sees a temporary table.
        if index.state == IndexState::WriteOnly || matches!(table.persistence, Persistence::Temporary(_)) {
            return Ok(true);
        }
        let ((user, database), subject) = (login(&catalog, table)?, Some(u64::from(oid.0)));
        let description = format!("of {database}.{}", catalog.qualified_name(table.schema, &index.name));
        let job =
            self.jobs.create(&NewJob { kind: VECTOR_INDEX, description, user, subject, ..NewJob::default() }).await?;
        if job.state() == JobState::Running && job.next_run_ms.is_some() && job.error.is_none() {
            self.jobs.run_now(job.id).await?;
        }
        Ok(job.node.is_none())
    }

    /// Returns the number of merged entries.
    async fn merge(&self, job: &Job, catalog: &Catalog, table: &Table, index: Oid) -> SqlResult<u64> {
        let mut session = session_of_owner(&self.server, catalog, table).await?;
        session.run("SET lock_timeout = 0").await?;
        let mut progress = MergeProgress::default();
        loop {
            progress = session.merge_vectors(index, progress).await?;
            if progress.is_done {
                session.close().await;
                return Ok(progress.merged);
            }
            let fraction = progress.fraction();
            self.jobs.update(job.lease(), |update| update.job.progress = fraction).await?;
        }
    }
}

impl JobKind for VectorJobs {
    fn run<'a>(&'a self, job: &'a Job, _details: Bytes) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            let catalog = self.server.catalogs.latest(None).await?;
            let oid = job.subject.and_then(|subject| u32::try_from(subject).ok()).map(Oid);
            let Some((table, index)) = oid.and_then(|oid| catalog.index(oid)) else {
                return self.jobs.update(job.lease(), |update| update.succeed("the index was dropped")).await.map(drop);
            };
            let outcome = match Box::pin(self.merge(job, &catalog, table, index.oid)).await {
                Err(error) if jobs::is_transient(&error) => return Err(error),
                outcome => outcome.map_err(|it| stored_error(&self.server, table.database, it, "VACUUM shows them.")),
            };
            let (owner, _) = login(&catalog, table)?;
            let end_run = |update: &mut JobUpdate| {
                update.job.user.clone_from(&owner);
                update.job.error = outcome.as_ref().err().map(JobError::from);
                if let Ok(merged) = &outcome {
                    (update.job.result, update.job.progress) = (Some(format!("merged {merged} changes")), 1.0);
                }
                let next_ms = update.now_ms() + if outcome.is_ok() { IDLE_INTERVAL_MS } else { RETRY_INTERVAL_MS };
                update.run_again_at(next_ms);
            };
            self.jobs.update(job.lease(), end_run).await.map(drop)
        })
    }
}
