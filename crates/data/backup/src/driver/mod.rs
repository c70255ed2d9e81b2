//! Drivers move the files of one backup or restore. This file has what both kinds share: retries, progress reports and
//! pausing.

mod create;
mod phases;
mod restore;
#[cfg(test)]
mod tests;

use std::time::Duration;

use env::Env;
use env::sync::Mutex;
use jobs::{Job, JobState, Lease, is_transient};
use prost::Message;
use sqlstate::{SqlError, SqlResult};

use crate::archive::Archive;
use crate::protocol::{self, ActiveJobs, Call, Cluster, Request, Started};

const REPORT_INTERVAL: Duration = Duration::from_secs(1);
const RETRY_PAUSE: Duration = Duration::from_millis(500);

/// How long a request is retried while the cluster is unavailable.
const RETRY_TIMEOUT: Duration = Duration::from_secs(120);

pub struct Driver<'a> {
    env: &'a Env,
    cluster: &'a dyn Cluster,
    archive: &'a Archive,
    lease: Lease,
    progress: Mutex<f32>,
}

/// Creates the job of a driver that runs in a client.
pub async fn start(cluster: &dyn Cluster, is_restore: bool, description: String) -> SqlResult<Started> {
    let call = Call::Start(protocol::Start { is_restore, description });
    protocol::decode(cluster.call(&Request { lease: Lease::default(), call: Some(call) }).await?)
}

/// True if the store of the node that serves a client is encrypted.
pub async fn is_store_encrypted(cluster: &dyn Cluster) -> SqlResult<bool> {
    let request = Request { lease: Lease::default(), call: Some(Call::ListJobs(())) };
    Ok(protocol::decode::<ActiveJobs>(cluster.call(&request).await?)?.is_encrypted)
}

impl<'a> Driver<'a> {
    pub fn new(env: &'a Env, cluster: &'a dyn Cluster, archive: &'a Archive, lease: Lease) -> Driver<'a> {
        Driver { env, cluster, archive, lease, progress: Mutex::new(0.0) }
    }

    /// From 0 to 1.
    pub fn progress(&self) -> f32 {
        *self.progress.lock()
    }

    /// Fails the job of a client at once, so that the cluster need not wait for its lease to expire.
    pub async fn abort(&self, error: &SqlError) -> SqlResult<()> {
        self.cluster.call(&Request { lease: self.lease, call: Some(Call::Abort(error.into())) }).await.map(drop)
    }

    fn set_progress(&self, done: u64, total: u64) {
        *self.progress.lock() = done as f32 / total.max(1) as f32;
    }

    async fn call<M: Message + Default>(&self, call: Call) -> SqlResult<M> {
        let request = Request { lease: self.lease, call: Some(call) };
        // Counted from the first failure, because a request may be suspended for long while the job is paused.
        let mut deadline = None;
        loop {
            let response = self.cluster.call(&request).await;
            let now = self.env.now();
            if !response.as_ref().is_err_and(is_transient) || now >= *deadline.get_or_insert(now + RETRY_TIMEOUT) {
                return protocol::decode(response?);
            }
            self.env.sleep(RETRY_PAUSE).await;
        }
    }

    /// Runs `work` and reports its progress. The work is suspended while the job is paused.
    async fn supervise(&self, work: impl Future<Output = SqlResult<Job>>) -> SqlResult<Job> {
        let (mut work, mut is_paused) = (Box::pin(work), false);
        loop {
            let report = async {
                self.env.sleep(REPORT_INTERVAL).await;
                self.call::<Job>(Call::Report(self.progress())).await
            };
            tokio::select! {
                biased;
                outcome = &mut work, if !is_paused => return outcome,
                job = report => is_paused = job?.state() == JobState::Paused,
            }
        }
    }
}
