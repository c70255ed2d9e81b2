//! The task on each node that adopts jobs and runs them.
//!
//! A job that kills its node would kill each node that adopts it. So a runner that takes over an expired lease counts a
//! crash, and pauses the job at [`CRASHES_MAX`]. The count restarts when a run proves harmless: it stores a checkpoint,
//! lasts for [`PROBATION`], or loses its lease on a node that stays up. A job that was paused so gets one more attempt
//! after [`FIRST_QUARANTINE`], and each further crash doubles that time.
//!
//! The other jobs of the node count the same crashes. So a node gives only one job at a time its last attempt.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use bytes::Bytes;
use env::sync::Mutex;
use env::{Backoff, BoxFuture};
use keyspace::NodeId;
use sqlstate::{SqlError, SqlResult};
use tokio::sync::watch;

use crate::job::{CRASHES_MAX, Job, JobState, Lease};
use crate::retry::{Retries, is_transient};
use crate::store::{JobUpdate, Jobs};

/// A lease is renewed this many times within its duration.
const RENEWALS: u32 = 5;

const PROBATION: Duration = Duration::from_secs(300);
const FIRST_QUARANTINE: Duration = Duration::from_secs(15);
const LONGEST_QUARANTINE: Duration = Duration::from_secs(6 * 3600);

/// The code of one kind of job. Both methods may be dropped at any `await`, and may run again on any node.
pub trait JobKind: Send + Sync {
    /// Continues from `job.checkpoint`, and records the end with [`JobUpdate::succeed`] or [`JobUpdate::run_again_at`].
    /// It is called again after a [transient](is_transient) error. Any other error fails the job.
    fn run<'a>(&'a self, job: &'a Job, details: Bytes) -> BoxFuture<'a, SqlResult<()>>;

    /// Undoes the effects of a job that has failed or was canceled.
    fn revert<'a>(&'a self, _job: &'a Job, _details: Bytes) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move { Ok(()) })
    }
}

pub struct Runner {
    jobs: Jobs,
    node: NodeId,
    /// Jobs of other kinds are left to nodes of a newer release.
    kinds: BTreeMap<&'static str, Arc<dyn JobKind>>,
    /// The job on this node that the next crash would pause.
    last_attempt: Mutex<Option<u64>>,
}

/// The task of a job. The node can adopt the job again once this is dropped, even by a panic.
struct Task {
    runner: Arc<Runner>,
    job: u64,
}

/// Where the previous attempt under a lease began, and the transient error that ended it.
#[derive(Default)]
struct LastAttempt {
    checkpoint: Bytes,
    error: Option<SqlError>,
}

/// Keeps a runner from taking leases that have expired only because the oracle's time has jumped.
#[derive(Default)]
struct LeaseGrace {
    polled_ms: Option<u64>,
    until_ms: u64,
}

impl LeaseGrace {
    /// True for one `lease` after a poll that came much later than the one before, so that the holders can renew.
    fn lasts(&mut self, now_ms: u64, lease: Duration) -> bool {
        let lease_ms = lease.as_millis() as u64;
        if self.polled_ms.replace(now_ms).is_some_and(|last_ms| now_ms > last_ms + 2 * lease_ms) {
            self.until_ms = now_ms + lease_ms;
        }
        now_ms < self.until_ms
    }
}

impl Drop for Task {
    fn drop(&mut self) {
        self.runner.end_last_attempt(self.job);
        self.runner.jobs.running.lock().remove(&self.job);
    }
}

impl Runner {
    pub fn new(jobs: Jobs, node: NodeId, kinds: impl IntoIterator<Item = (&'static str, Arc<dyn JobKind>)>) -> Runner {
        Runner { jobs, node, kinds: kinds.into_iter().collect(), last_attempt: Mutex::default() }
    }

    pub async fn run(self, mut stopping: watch::Receiver<bool>) {
        let (runner, for_tasks) = (Arc::new(self), stopping.clone());
        let env = &runner.jobs.env;
        let poll = async {
            let mut grace = LeaseGrace::default();
            loop {
                env.timeout(env.knobs().node_expiry / 2, runner.jobs.wake.notified()).await;
                if let Err(error) = runner.poll(&mut grace, &for_tasks).await {
                    tracing::debug!(%error, "could not read the jobs table");
                }
            }
        };
        until_stopped(&mut stopping, poll).await;
    }

    async fn poll(self: &Arc<Self>, grace: &mut LeaseGrace, stopping: &watch::Receiver<bool>) -> SqlResult<()> {
        let (mut jobs, now_ms) = self.jobs.active().await?;
        if grace.lasts(now_ms, self.jobs.env.knobs().node_expiry) {
            jobs.retain(|job| job.lease_expires_ms == 0);
        }
        for job in jobs.into_iter().filter(|job| job.is_adoptable(now_ms)) {
            let Some(kind) = self.kinds.get(job.kind.as_str()).cloned() else { continue };
            if !self.jobs.running.lock().insert(job.id) {
                continue;
            }
            let (task, mut stopping) = (Task { runner: self.clone(), job: job.id }, stopping.clone());
            self.jobs.env.spawn("job", async move {
                until_stopped(&mut stopping, task.runner.drive(&*kind, task.job)).await;
                drop(task);
            });
        }
        Ok(())
    }

    /// Runs a job for as long as this node can take its lease, which includes reverting it after a failure.
    async fn drive(&self, kind: &dyn JobKind, id: u64) {
        let mut has_run = false;
        while let Ok(Some(job)) = self.jobs.retry(move || self.adopt(id, has_run)).await {
            tokio::select! {
                biased;
                () = self.work(kind, job.lease()) => {}
                () = self.keep_lease(&job) => {}
            }
            has_run = true;
        }
    }

    /// `has_run` says that this node has just survived a run of the job.
    async fn adopt(&self, id: u64, has_run: bool) -> SqlResult<Option<Job>> {
        if self.jobs.is_closed.load(Ordering::Relaxed) {
            return Ok(None);
        }
        let Some(mut update) = self.jobs.lock(id).await? else { return Ok(None) };
        let is_cleared =
            has_run && update.job.state() != JobState::Paused && std::mem::take(&mut update.job.crashes) > 0;
        if !update.job.is_adoptable(update.now_ms()) {
            return if is_cleared { update.commit().await.map(|_| None) } else { Ok(None) };
        }
        let has_crashed = !has_run && update.job.node.is_some();
        update.job.crashes += u32::from(has_crashed);
        if has_crashed && update.job.crashes >= CRASHES_MAX {
            return quarantine(update).await.map(|()| None);
        }
        if update.job.is_quarantined() {
            update.job.set_state(JobState::Running);
            update.job.error = None;
        }
        if update.job.is_client_driven && update.job.state() != JobState::Reverting {
            let message = "the client that was running the job has disconnected";
            update.revert(Some(&SqlError::new(sqlstate::CONNECTION_EXCEPTION, message)));
        }
        if update.job.crashes + 1 >= CRASHES_MAX && *self.last_attempt.lock().get_or_insert(id) != id {
            return Ok(None);
        }
        update.job.revoke_lease();
        (update.job.node, update.job.next_run_ms) = (Some(self.node.0), None);
        self.renew(&mut update);
        let job = update.commit().await?;
        tracing::debug!(job = id, kind = job.kind, "adopted a job");
        Ok(Some(job))
    }

    fn end_last_attempt(&self, id: u64) {
        self.last_attempt.lock().take_if(|job| *job == id);
    }

    fn renew(&self, update: &mut JobUpdate) {
        update.extend_lease(self.jobs.env.knobs().node_expiry);
    }

    /// Returns when the lease is lost.
    async fn keep_lease(&self, adopted: &Job) {
        let (env, began) = (&self.jobs.env, self.jobs.env.now());
        let renew = |update: &mut JobUpdate| {
            self.renew(update);
            if update.job.checkpoint != adopted.checkpoint || env.now().since(began) >= PROBATION {
                update.job.crashes = 0;
            }
        };
        loop {
            self.pause().await;
            match self.jobs.update(adopted.lease(), renew).await {
                Ok(job) if job.crashes == 0 => self.end_last_attempt(job.id),
                Err(error) if !is_transient(&error) => return,
                Ok(_) | Err(_) => {}
            }
        }
    }

    async fn pause(&self) {
        self.jobs.env.sleep(self.jobs.env.knobs().node_expiry / RENEWALS).await;
    }

    async fn work(&self, kind: &dyn JobKind, lease: Lease) {
        let mut last = LastAttempt::default();
        while let Err(error) = self.attempt(kind, lease, &mut last).await {
            if !is_transient(&error) {
                return tracing::info!(job = lease.job, %error, "stopped running a job");
            }
            tracing::info!(job = lease.job, %error, "a job will be retried");
            last.error = Some(error);
            self.pause().await;
        }
    }

    async fn attempt(&self, kind: &dyn JobKind, lease: Lease, last: &mut LastAttempt) -> SqlResult<()> {
        let begin = |update: &mut JobUpdate| {
            self.renew(update);
            let error = last.error.as_ref().filter(|_| update.job.checkpoint == last.checkpoint);
            let retries = error.map(|error| Retries::after(update.job.retries.as_deref(), error, update.now_ms()));
            update.job.retries = retries.map(Box::new);
        };
        let job = self.jobs.update(lease, begin).await?;
        last.checkpoint = job.checkpoint.clone();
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

/// Pauses a job that has crashed too often, until its next attempt. One that was being reverted fails without its cleanup.
async fn quarantine(mut update: JobUpdate) -> SqlResult<()> {
    let message = format!("the node that ran the job has died {} times in a row", update.job.crashes);
    let mut error = SqlError::new(sqlstate::CRASH_SHUTDOWN, message);
    update.job.revoke_lease();
    if update.job.state() == JobState::Reverting {
        update.finish(JobState::Failed);
    } else {
        update.job.set_state(JobState::Paused);
        let pause = Backoff::new(FIRST_QUARANTINE, LONGEST_QUARANTINE).pause_after(update.job.crashes - CRASHES_MAX);
        update.job.next_run_ms = Some(update.now_ms() + pause.as_millis() as u64);
        let hint = format!("It is tried again at growing intervals. PAUSE JOB {} stops that.", update.job.id);
        error = error.with_hint(hint);
    }
    update.job.error = Some((&error).into());
    let job = update.commit().await?;
    tracing::error!(job = job.id, kind = job.kind, state = job.state_name(), %error, "a job keeps losing its node");
    Ok(())
}

/// Returns a transient error as `Err`, and a permanent one as `Ok(Some)`.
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
