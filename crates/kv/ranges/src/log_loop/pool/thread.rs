//! One Raft thread: it claims work from the scheduler, does it, and releases it.

use std::sync::Arc;
use std::time::Duration;

use env::buggify;
use env::sync::Mutex;
use futures::FutureExt;

use super::scheduler::{Claim, Next, Scheduler};
use crate::inbox::PoolMode;
use crate::input::Input;
use crate::log_loop::apply;
use crate::log_loop::colocated::Colocated;
use crate::log_loop::replicas::Replicas;
use crate::log_loop::turn::Turn;
use crate::shared::Shared;

pub struct RaftThread {
    number: usize,
    scheduler: Arc<Mutex<Scheduler>>,
    held: Replicas,
    colocated: Colocated,
    claim: Claim,
    has_claim: bool,
}

impl RaftThread {
    pub fn new(number: usize, scheduler: Arc<Mutex<Scheduler>>, held: Replicas) -> RaftThread {
        RaftThread {
            number,
            scheduler,
            held,
            colocated: Colocated::default(),
            claim: Claim::default(),
            has_claim: false,
        }
    }

    pub async fn run(mut self) {
        if let Err(error) = self.drive().await {
            self.fail(error);
        }
    }

    async fn drive(&mut self) -> storage::Result<()> {
        let shared = self.held.shared.clone();
        loop {
            let synced = match self.next() {
                Next::End => return Ok(()),
                Next::Parked => {
                    let synced = tokio::select! {
                        biased;
                        synced = self.held.syncs.job_finished() => Some(synced),
                        () = shared.inbox.woken(self.number) => None,
                    };
                    shared.inbox.unpark(self.number);
                    synced
                }
                Next::Work { leaves_work } => {
                    if leaves_work {
                        shared.inbox.wake_thread();
                    }
                    self.work(&shared).await?;
                    // A task that never yields would not see its sync end.
                    tokio::task::coop::consume_budget().await;
                    self.held.syncs.job_finished().now_or_never()
                }
            };
            if synced.transpose()?.is_some() {
                self.turn().end_sync();
                if shared.inbox.mode() == PoolMode::Bypassed {
                    let _stopped = shared.send(Input::Wake);
                }
            }
        }
    }

    fn next(&mut self) -> Next {
        let mut scheduler = self.scheduler.lock();
        if std::mem::take(&mut self.has_claim) {
            scheduler.release(&mut self.held, &mut self.claim);
        }
        let next = scheduler.next(self.number, &mut self.held, &mut self.claim);
        self.has_claim = matches!(next, Next::Work { .. });
        next
    }

    async fn work(&mut self, shared: &Shared) -> storage::Result<()> {
        if !self.claim.jobs.is_empty() {
            preempt(shared).await;
            self.claim.finished_jobs.extend(self.claim.jobs.iter().map(|job| job.replica.range));
            apply::run_jobs(shared, std::mem::take(&mut self.claim.jobs))?;
            preempt(shared).await;
            return Ok(());
        }
        for range in self.claim.finished_jobs.drain(..) {
            apply::finish_job(&mut self.held, range);
        }
        let mut inputs = std::mem::take(&mut self.claim.inputs);
        self.turn().deliver_synced();
        inputs.drain(..).for_each(|input| self.turn().take(input));
        self.claim.inputs = inputs;
        let log = self.turn().poll_all()?;
        preempt(shared).await;
        self.turn().append(&log)?;
        preempt(shared).await;
        if self.claim.allows_jobs {
            self.claim.jobs = apply::detach(&mut self.held);
        }
        apply::apply_plain_writes(&mut self.held)?;
        // An inline sync would delay the jobs. The next turn begins it.
        if self.claim.jobs.is_empty() { self.turn().sync() } else { Ok(()) }
    }

    /// The pool runs neither during a write stall nor in a replay.
    fn turn(&mut self) -> Turn<'_> {
        Turn { replicas: &mut self.held, colocated: &mut self.colocated, is_stalled: false, is_replaying: false }
    }

    fn fail(&mut self, error: storage::Error) {
        let mut scheduler = self.scheduler.lock();
        scheduler.fail(error);
        if std::mem::take(&mut self.has_claim) {
            scheduler.release(&mut self.held, &mut self.claim);
        }
    }
}

impl Drop for RaftThread {
    fn drop(&mut self) {
        if std::thread::panicking() {
            self.fail(storage::Error::Unusable("a Raft thread met an impossible state".to_owned()));
        }
    }
}

/// In a simulation, lets the other threads run in the middle of this one's work.
async fn preempt(shared: &Shared) {
    if buggify!(&shared.env, "raft_thread_preempted", 0.1) {
        shared.env.sleep(Duration::from_millis(1)).await;
    }
}
