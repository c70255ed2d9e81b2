//! The task on each node that adopts jobs and runs them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use async_trait::async_trait;
use bytes::Bytes;
use keyspace::NodeId;
use parking_lot::Mutex;
use sqlstate::{SqlError, SqlResult};
use tokio::sync::watch;

use crate::job::{Job, JobState, Lease};
use crate::retry::is_transient;
use crate::store::{JobUpdate, Jobs};

/// A lease is renewed this many times within its duration.
const RENEWALS: u32 = 5;

/// The code of one kind of job. Both methods may be dropped at any `await`, and may run again on any node.
#[async_trait]
pub trait JobKind: Send + Sync {
    /// Continues from `job.checkpoint`, and records the end with [`JobUpdate::succeed`] or [`JobUpdate::run_again_at`].
    /// It is called again after a [transient](is_transient) error. Any other error fails the job.
    async fn run(&self, job: &Job, details: Bytes) -> SqlResult<()>;

    /// Undoes the effects of a job that has failed or was canceled.
    async fn revert(&self, _job: &Job, _details: Bytes) -> SqlResult<()> {
        Ok(())
    }
}

pub struct Runner {
    jobs: Jobs,
    node: NodeId,
    /// Jobs of other kinds are left to nodes of a newer release.
    kinds: BTreeMap<&'static str, Arc<dyn JobKind>>,
    /// The jobs that have a task on this node.
    running: Mutex<BTreeSet<u64>>,
}

impl Runner {
    pub fn new(jobs: Jobs, node: NodeId, kinds: impl IntoIterator<Item = (&'static str, Arc<dyn JobKind>)>) -> Runner {
        Runner { jobs, node, kinds: kinds.into_iter().collect(), running: Mutex::default() }
    }

    pub async fn run(self, mut stopping: watch::Receiver<bool>) {
        let (runner, for_tasks) = (Arc::new(self), stopping.clone());
        let env = &runner.jobs.env;
        let poll = async {
            loop {
                env.timeout(env.knobs().node_expiry / 2, runner.jobs.wake.notified()).await;
                if let Err(error) = runner.poll(&for_tasks).await {
                    tracing::debug!(%error, "could not read the jobs table");
                }
            }
        };
        until_stopped(&mut stopping, poll).await;
    }

    async fn poll(self: &Arc<Self>, stopping: &watch::Receiver<bool>) -> SqlResult<()> {
        let (jobs, now_ms) = self.jobs.active().await?;
        for job in jobs.into_iter().filter(|job| job.is_adoptable(now_ms)) {
            let Some(kind) = self.kinds.get(job.kind.as_str()).cloned() else { continue };
            if !self.running.lock().insert(job.id) {
                continue;
            }
            let (runner, mut stopping) = (self.clone(), stopping.clone());
            self.jobs.env.spawn("job", async move {
                until_stopped(&mut stopping, runner.drive(&*kind, job.id)).await;
                runner.running.lock().remove(&job.id);
            });
        }
        Ok(())
    }

    /// Runs a job for as long as this node can take its lease, which includes reverting it after a failure.
    async fn drive(&self, kind: &dyn JobKind, id: u64) {
        while let Ok(Some(lease)) = self.jobs.retry(|| self.adopt(id)).await {
            tokio::select! {
                biased;
                () = self.work(kind, lease) => {}
                () = self.keep_lease(lease) => {}
            }
        }
    }

    async fn adopt(&self, id: u64) -> SqlResult<Option<Lease>> {
        let update = self.jobs.lock(id).await?.filter(|update| update.job.is_adoptable(update.now_ms()));
        let Some(mut update) = update else { return Ok(None) };
        if update.job.is_client_driven && update.job.state() != JobState::Reverting {
            let message = "the client that was running the job has disconnected";
            update.revert(Some(&SqlError::new(sqlstate::CONNECTION_EXCEPTION, message)));
        }
        update.job.revoke_lease();
        (update.job.node, update.job.next_run_ms) = (Some(self.node.0), None);
        self.renew(&mut update);
        let job = update.commit().await?;
        tracing::debug!(job = id, kind = job.kind, "adopted a job");
        Ok(Some(job.lease()))
    }

    fn renew(&self, update: &mut JobUpdate) {
        update.extend_lease(self.jobs.env.knobs().node_expiry);
    }

    /// Returns when the lease is lost.
    async fn keep_lease(&self, lease: Lease) {
        loop {
            self.pause().await;
            if self.jobs.update(lease, |update| self.renew(update)).await.is_err_and(|error| !is_transient(&error)) {
                return;
            }
        }
    }

    async fn pause(&self) {
        self.jobs.env.sleep(self.jobs.env.knobs().node_expiry / RENEWALS).await;
    }

    async fn work(&self, kind: &dyn JobKind, lease: Lease) {
        while let Err(error) = self.attempt(kind, lease).await {
            if !is_transient(&error) {
                return tracing::info!(job = lease.job, %error, "stopped running a job");
            }
            tracing::info!(job = lease.job, %error, "a job will be retried");
            self.pause().await;
        }
    }

    async fn attempt(&self, kind: &dyn JobKind, lease: Lease) -> SqlResult<()> {
        let job = self.jobs.update(lease, |update| self.renew(update)).await?;
        let details = self.jobs.details(job.id).await?;
        if job.state() == JobState::Reverting {
            if let Some(error) = permanent_error(kind.revert(&job, details).await)? {
                tracing::warn!(job = job.id, %error, "could not clean up after a job");
            }
            let state = if job.error.is_some() { JobState::Failed } else { JobState::Canceled };
            self.jobs.update(lease, |update| update.finish(state)).await?;
        } else if let Some(error) = permanent_error(kind.run(&job, details).await)? {
            self.jobs.update(lease, |update| update.revert(Some(&error))).await?;
            tracing::warn!(job = job.id, kind = job.kind, %error, "a job has failed");
        }
        Ok(())
    }
}

/// Fails with a transient error, and returns any other.
fn permanent_error(outcome: SqlResult<()>) -> SqlResult<Option<SqlError>> {
    match outcome {
        Err(error) if is_transient(&error) => Err(error),
        outcome => Ok(outcome.err()),
    }
}

async fn until_stopped(stopping: &mut watch::Receiver<bool>, work: impl Future<Output = ()>) {
    tokio::select! {
        biased;
        _stopped = stopping.wait_for(|stopping| *stopping) => {}
        () = work => {}
    }
}
