//! One job for each subscription, for as long as that exists. The job runs the worker while the subscription is enabled,
//! and starts it again after an error or a change of the subscription.

use std::convert::Infallible;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use catalog::{Catalog, SubscriptionDescriptor};
use changes::subscribe::{JOB_KIND, Progress, Status, Worker, new_job};
use env::sync::Mutex;
use env::{Backoff, BoxFuture, Env};
use external::ExternalDir;
use gateway::Server;
use jobs::{Job, JobError, JobKind, JobUpdate, Jobs, is_transient};
use prost::Message;
use sql::session::JobSession;
use sqlstate::{SqlError, SqlResult};
use types::{Oid, quote_identifier};

use crate::stored_error::stored_error;

/// How often a node checks that each subscription has a job.
const CHECK_INTERVAL: Duration = Duration::from_secs(5);

/// How often a job looks for a change of its subscription, and stores its status.
const WATCH_INTERVAL: Duration = Duration::from_millis(250);

/// The pause after an error doubles up to PostgreSQL's `wal_retrieve_retry_interval`.
const FIRST_PAUSE: Duration = Duration::from_millis(250);
const LONGEST_PAUSE: Duration = Duration::from_secs(5);

/// The defaults of the owner and the database must not stop the worker, change its values, or let it find another user's functions.
const SETTINGS: &str = "SET session_replication_role = replica; SET search_path = ''; SET row_security = off; \
    SET client_encoding = 'UTF8'; SET default_transaction_read_only = off; SET lock_timeout = 0; \
    SET extra_float_digits = 1; SET array_nulls = on";

pub struct SubscriptionJobs {
    pub server: Arc<Server>,
    pub jobs: Jobs,
    pub external_dir: Option<ExternalDir>,
}

impl SubscriptionJobs {
    fn env(&self) -> &Env {
        &self.server.config.env
    }

    async fn catalog(&self) -> SqlResult<Arc<Catalog>> {
        Ok(self.server.catalogs.latest(None).await?)
    }

    /// The leader of the system range always has the newest catalog loaded.
    pub async fn maintain(&self) {
        loop {
            self.env().sleep(CHECK_INTERVAL).await;
            if self.server.catalogs.newest().is_some_and(|catalog| catalog.all_subscriptions().next().is_some())
                && let Err(error) = self.create_missing_jobs().await
            {
                tracing::debug!(%error, "could not check the jobs of subscriptions");
            }
        }
    }

    async fn create_missing_jobs(&self) -> SqlResult<()> {
        let ((jobs, _), catalog) = (self.jobs.active().await?, self.catalog().await?);
        for new in catalog.all_subscriptions().map(|subscription| new_job(&catalog, subscription)).collect::<Vec<_>>() {
            if !jobs.iter().any(|job| job.kind == JOB_KIND && job.subject == new.subject) {
                self.jobs.create(&new).await?;
            }
        }
        Ok(())
    }

    /// Stores the status whenever it changes. Returns when the subscription changes, and fails when the lease ends.
    async fn watch(&self, job: &Job, subscription: &SubscriptionDescriptor, status: &Mutex<Status>) -> SqlResult<()> {
        loop {
            self.env().sleep(WATCH_INTERVAL).await;
            let (stored, current) = (self.jobs.get(job.id).await?, status.lock().clone());
            if stored.epoch != job.epoch || Status::of(&stored) != current {
                let store = |update: &mut JobUpdate| {
                    (update.job.checkpoint, update.job.error) = (current.encode_to_vec().into(), current.error.clone());
                };
                self.jobs.update(job.lease(), store).await?;
            }
            if self.catalog().await?.subscription_by_oid(subscription.oid).map(|it| &**it) != Some(subscription) {
                return Ok(());
            }
        }
    }

    async fn work(&self, subscription: &SubscriptionDescriptor, status: &Mutex<Status>) -> SqlResult<()> {
        if !subscription.enabled {
            return std::future::pending().await;
        }
        let mut backoff = Backoff::new(FIRST_PAUSE, LONGEST_PAUSE);
        loop {
            let Err(mut error) = self.run_worker(subscription, status).await;
            // The worker's own context names only the table and the LSN.
            let position = error.0.context.take_if(|context| context.starts_with("processing remote data"));
            let mut error = stored_error(&self.server, subscription.database, error, "The publisher has the row.");
            error.0.context = position.or(error.0.context.take());
            let is_first = record_error(&mut status.lock(), &error);
            if is_first {
                backoff.reset();
                let (message, context) = (&error.0.message, error.0.context.as_deref());
                tracing::warn!(
                    subscription = subscription.name,
                    error = message,
                    context,
                    "a subscription has stopped"
                );
            }
            if subscription.disable_on_error && !is_transient(&error) {
                self.disable(subscription.oid).await?;
                return std::future::pending().await;
            }
            self.env().sleep(backoff.next_pause()).await;
        }
    }

    async fn disable(&self, oid: Oid) -> SqlResult<()> {
        let catalog = self.catalog().await?;
        let Some(subscription) = catalog.subscription_by_oid(oid) else { return Ok(()) };
        let mut session = self.session(&catalog, subscription).await?;
        session.pin_name(&catalog, oid);
        session.run(&format!("ALTER SUBSCRIPTION {} DISABLE", quote_identifier(&subscription.name))).await.map(drop)
    }

    async fn run_worker(&self, subscription: &SubscriptionDescriptor, status: &Mutex<Status>) -> SqlResult<Infallible> {
        let catalog = &*self.catalog().await?;
        let mut session = self.session(catalog, subscription).await?;
        session.run_code_as_owners();
        let (env, txn, external_dir) = (self.env(), &self.server.config.txn, self.external_dir.as_ref());
        let outcome = Worker { env, txn, external_dir, catalog, subscription, status }.run(&mut session).await;
        session.close().await;
        outcome
    }

    async fn session(&self, catalog: &Catalog, subscription: &SubscriptionDescriptor) -> SqlResult<JobSession> {
        let found = catalog.role_by_oid(subscription.owner).zip(catalog.database_by_oid(subscription.database));
        let missing = || SqlError::new(sqlstate::UNDEFINED_OBJECT, "a subscription has no owner or no database");
        let (owner, database) = found.ok_or_else(missing)?;
        let mut session = JobSession::open(&self.server, owner, database, &[]).await?;
        session.run(SETTINGS).await?;
        Ok(session)
    }

    async fn finish(&self, job: &Job, subscription: Oid) -> SqlResult<()> {
        let mut update = self.jobs.begin_update(job.lease()).await?;
        Progress::delete(&update.txn, subscription).await?;
        update.job.error = None;
        update.succeed("the subscription was dropped");
        update.commit().await.map(drop)
    }
}

impl JobKind for SubscriptionJobs {
    fn run<'a>(&'a self, job: &'a Job, _details: Bytes) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            let (oid, status) = (Oid(job.subject.unwrap_or(0) as u32), Mutex::new(Status::of(job)));
            while let Some(subscription) = self.catalog().await?.subscription_by_oid(oid).cloned() {
                status.lock().disconnect();
                tokio::select! {
                    biased;
                    changed = self.watch(job, &subscription, &status) => changed?,
                    failed = Box::pin(self.work(&subscription, &status)) => failed?,
                }
            }
            self.finish(job, oid).await
        })
    }
}

/// Returns false if the last attempt has ended in the same way.
fn record_error(status: &mut Status, error: &SqlError) -> bool {
    let count = if status.copying.is_some() { &mut status.sync_errors } else { &mut status.apply_errors };
    *count += 1;
    status.disconnect();
    let mut stored = JobError::from(error);
    // The context has the LSN that ALTER SUBSCRIPTION … SKIP takes.
    stored.hint = error.0.context.as_ref().map(|context| format!("({})", jobs::abridged(context))).or(stored.hint);
    status.error.replace(stored.clone()) != Some(stored)
}
