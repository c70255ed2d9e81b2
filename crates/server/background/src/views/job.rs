//! The job of an incremental view. It exists for as long as the view is populated and incremental.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catalog::{Catalog, Mark, Table};
use env::BoxFuture;
use gateway::{JobService, Server};
use jobs::{Control, INCREMENTAL_VIEW, Job, JobError, JobKind, JobState, NewJob, ProtectionScope, protection_owner};
use keyspace::Timestamp;
use sqlstate::SqlResult;
use types::Oid;

use super::maintainer::{Maintainer, REFRESH_HINT, Round, is_temporary, open_session};
use crate::owner::login;
use crate::stored_error::stored_error;

/// How often a node checks whether the catalog has changed, and after how many checks it reconciles the jobs anyway.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);
const CHECKS_PER_RECONCILE: u32 = 10;

/// The age of a timestamp when it is read. By then the transactions below it have ended, or their sessions list them.
const SETTLE: Duration = Duration::from_millis(50);

/// The pauses after a round with changes, and after one without.
const BUSY_PAUSE: Duration = Duration::from_millis(100);
const IDLE_PAUSE: Duration = Duration::from_millis(400);

/// The bounds of [`ViewJobs::idle_lag`].
const IDLE_LAG_MIN: Duration = Duration::from_millis(1200);
const IDLE_LAG_MAX: Duration = Duration::from_secs(60);

/// A stalled view pauses at least this long, and this many times as long as its failed attempt took.
const STALLED_PAUSE: Duration = Duration::from_secs(1);
const STALLED_FACTOR: u32 = 10;

/// How far a view advances before its protected timestamp follows, and how long the protection lasts for a paused or
/// stalled view.
const PROTECTION_STEP_MS: u64 = 10_000;
const PROTECTION_TTL: Duration = Duration::from_secs(3600);

pub struct ViewJobs {
    pub server: Arc<Server>,
    pub service: Arc<JobService>,
}

impl ViewJobs {
    /// Keeps one job for each view. The leader of the system range always has the newest catalog loaded.
    pub async fn maintain(&self) {
        let (mut version, mut has_work, mut checks) = (None, false, 0);
        loop {
            self.server.config.env.sleep(CHECK_INTERVAL).await;
            let Some(catalog) = self.server.catalogs.newest() else { continue };
            let has_changed = version.replace(catalog.base()) != Some(catalog.base());
            has_work = has_work || has_changed && !maintained_views(&catalog).is_empty();
            checks = (checks + 1) % CHECKS_PER_RECONCILE;
            if has_work && (has_changed || checks == 0) {
                match self.reconcile().await {
                    Ok(has_views) => has_work = has_views,
                    Err(error) => tracing::debug!(%error, "could not check the jobs of incremental views"),
                }
            }
        }
    }

    /// Returns whether there are any views.
    async fn reconcile(&self) -> SqlResult<bool> {
        let store = &self.service.jobs;
        let (mut jobs, _) = store.active().await?;
        jobs.retain(|job| job.kind == INCREMENTAL_VIEW);
        let catalog = self.server.catalogs.latest(None).await?;
        let views = maintained_views(&catalog);
        self.service.idle_views.retain(|view| catalog.table(view).is_some_and(|view| view.is_maintained()));
        for job in &jobs {
            // A job must run to notice that its view is gone.
            if job.state() == JobState::Paused && !views.iter().any(|view| view.oid == view_of(job)) {
                store.control(job.id, Control::Resume).await?;
            }
        }
        for view in &views {
            if !jobs.iter().any(|job| view_of(job) == view.oid) {
                let ((user, database), subject) = (login(&catalog, view)?, Some(u64::from(view.oid.0)));
                let description = format!("of {database}.{}", catalog.qualified_name(view.schema, &view.name));
                store
                    .create(&NewJob { kind: INCREMENTAL_VIEW, description, user, subject, ..NewJob::default() })
                    .await?;
            }
        }
        Ok(!views.is_empty())
    }

    /// The age at which the timestamp of a view is stored although no source has changed. The view protects the history since the
    /// stored timestamp, so a lag beyond the retention would delay garbage collection.
    fn idle_lag(&self) -> Duration {
        self.server.settings.history_retention().clamp(IDLE_LAG_MIN, IDLE_LAG_MAX)
    }

    /// Runs one round, and returns the pause before the next. `None` means that the job is done.
    async fn step(
        &self,
        job: &Job,
        maintainer: &mut Maintainer,
        protected: &mut Timestamp,
    ) -> SqlResult<Option<Duration>> {
        let until = self.server.config.txn.timestamp().await?;
        self.server.config.env.sleep(SETTLE).await;
        let (progress, had_changes) = match maintainer.advance(until, self.idle_lag()).await? {
            Round::Done { progress, had_changes } => (progress, had_changes),
            Round::Recomputed => return Ok(Some(BUSY_PAUSE)),
            Round::Obsolete => return Ok(None),
        };
        let is_due =
            progress.at.unix_ms() >= protected.unix_ms() + PROTECTION_STEP_MS || progress.computed_at > *protected;
        if is_due && let Some(database) = maintainer.sources().first().map(|source| source.database) {
            let tables = maintainer.sources().iter().map(|source| source.oid).collect();
            let scope =
                ProtectionScope { database, tables, description: format!("the incremental view of job {}", job.id) };
            self.service
                .protections
                .protect_scope(&protection_owner(job.id), progress.at, PROTECTION_TTL, &scope)
                .await?;
            // Without a new checkpoint, the runner would blame this job for the failures of its nodes, and pause it.
            let checkpoint = Bytes::copy_from_slice(&until.at.0.to_be_bytes());
            self.service.jobs.update(job.lease(), |update| update.job.checkpoint.clone_from(&checkpoint)).await?;
            *protected = progress.at;
            maintainer.load_statistics().await?;
        }
        Ok(Some(if had_changes { BUSY_PAUSE } else { IDLE_PAUSE }))
    }
}

impl JobKind for ViewJobs {
    /// An error does not end the job, because a later change of the rows or the schema may remove its cause.
    fn run<'a>(&'a self, job: &'a Job, _details: Bytes) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            let (env, store) = (&self.server.config.env, &self.service.jobs);
            let mut maintainer = Maintainer::new(&self.server, view_of(job), None);
            maintainer.spares_writers = true;
            let (mut protected, mut reported) = (Timestamp::ZERO, job.error.clone());
            loop {
                let began = env.now();
                let (pause, failure) = match self.step(job, &mut maintainer, &mut protected).await {
                    Ok(None) => break,
                    Ok(Some(pause)) => (pause, None),
                    Err(error) if is_temporary(&error) => (BUSY_PAUSE, reported.clone()),
                    Err(error) => {
                        let catalog = self.server.catalogs.latest(None).await?;
                        let Some(view) = catalog.table(view_of(job)) else { continue };
                        let error = stored_error(&self.server, view.database, error, REFRESH_HINT);
                        (STALLED_PAUSE.max(env.now().since(began) * STALLED_FACTOR), Some(JobError::from(&error)))
                    }
                };
                if failure != reported {
                    store.update(job.lease(), |update| update.job.error.clone_from(&failure)).await?;
                    reported = failure;
                }
                env.sleep(pause).await;
            }
            self.service.protections.release(&protection_owner(job.id)).await?;
            let finish = |update: &mut jobs::JobUpdate| {
                update.job.error = None;
                update.succeed("the view needs no more maintenance");
            };
            store.update(job.lease(), finish).await.map(drop)
        })
    }

    /// Canceling the job leaves an ordinary materialized view. A job that has failed by itself is created again.
    fn revert<'a>(&'a self, job: &'a Job, _details: Bytes) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            let catalog = self.server.catalogs.latest(None).await?;
            if job.error.is_none()
                && let Some(view) = catalog.table(view_of(job)).filter(|view| view.is_maintained())
            {
                let name = catalog.qualified_name(view.schema, &view.name);
                let mut session = open_session(&self.server, &catalog, view).await?;
                session.pin_name(&catalog, view.oid);
                session.run(&format!("ALTER MATERIALIZED VIEW {name} RESET (refresh)")).await?;
            }
            self.service.protections.release(&protection_owner(job.id)).await
        })
    }
}

fn view_of(job: &Job) -> Oid {
    Oid(job.subject.unwrap_or_default() as u32)
}

fn maintained_views(catalog: &Catalog) -> Vec<Table> {
    catalog.marked_relations(Mark::Jobs).filter(|view| view.is_maintained()).cloned().collect()
}
