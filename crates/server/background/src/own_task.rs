//! Runs the work of a job in a task of its own.
//!
//! A job evaluates the expressions of users, and one function call can compute for days without yielding. The runner's
//! task must meanwhile renew the lease, or each node in turn would adopt the job. It must also be able to end the call.

use std::panic::{AssertUnwindSafe, resume_unwind};
use std::sync::Arc;
use std::task::Poll;

use bytes::Bytes;
use env::{BoxFuture, Env};
use futures::FutureExt;
use jobs::{Job, JobKind};
use sqlstate::{SqlError, SqlResult};
use tokio::sync::oneshot;

pub struct InOwnTask {
    pub env: Env,
    pub kind: Arc<dyn JobKind>,
}

impl JobKind for InOwnTask {
    /// Dropping this future ends the work at its next `await` or checkpoint.
    fn run<'a>(&'a self, job: &'a Job, details: Bytes) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            let (mut sender, receiver) = oneshot::channel::<std::thread::Result<SqlResult<()>>>();
            let (kind, job) = (self.kind.clone(), job.clone());
            self.env.spawn("job's work", async move {
                let mut work = AssertUnwindSafe(kind.run(&job, details)).catch_unwind();
                let outcome = std::future::poll_fn(|task| {
                    if sender.poll_closed(task).is_ready() || sender.is_closed() {
                        return Poll::Ready(None);
                    }
                    let cancellation = || if sender.is_closed() { Err(stopped()) } else { Ok(()) };
                    interrupt::cancellable(&cancellation, || work.poll_unpin(task)).map(Some)
                })
                .await;
                if let Some(outcome) = outcome {
                    let _runner_has_stopped = sender.send(outcome);
                }
            });
            receiver.await.map_err(|_| stopped())?.unwrap_or_else(|panic| resume_unwind(panic))
        })
    }

    fn revert<'a>(&'a self, job: &'a Job, details: Bytes) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(self.kind.revert(job, details))
    }
}

/// The error for work that was stopped on this node. It is transient, so the job does not fail.
fn stopped() -> SqlError {
    SqlError::new(sqlstate::ADMIN_SHUTDOWN, "the job has stopped running on this node")
}
