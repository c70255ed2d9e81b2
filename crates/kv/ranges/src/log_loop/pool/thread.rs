//! One Raft thread: it claims work from the scheduler, does it, and releases it. Between its turns it syncs the log.

use std::sync::Arc;
use std::time::Duration;

use env::buggify;
use env::sync::Mutex;
use storage::Batch;

use super::scheduler::{Claim, Next, Scheduler};
use crate::inbox::PoolMode;
use crate::input::Input;
use crate::log_loop::apply;
use crate::log_loop::colocated::Colocated;
use crate::log_loop::replicas::Replicas;
use crate::log_loop::sync_pipeline::sync_log;
use crate::log_loop::turn::Turn;
use crate::shared::Shared;

pub struct RaftThread {
    number: usize,
    scheduler: Arc<Mutex<Scheduler>>,
    held: Replicas,
    colocated: Colocated,
    claim: Claim,
    has_claim: bool,
    /// Empty between turns, which reuse its buffers.
    log: Batch,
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
            log: Batch::new(),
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
            let next = self.next();
            if matches!(next, Next::Work { leaves_work: true } | Next::Sync { leaves_work: true }) {
                shared.inbox.wake_thread();
            }
            match next {
                Next::End => return Ok(()),
                Next::Parked => shared.inbox.woken(self.number).await,
                Next::Sync { .. } => self.sync(&shared).await?,
                Next::Work { .. } => {
                    self.work(&shared).await?;
                    // In a simulation, a task that never yields would stop all others.
                    tokio::task::coop::consume_budget().await;
                }
            }
        }
    }

    async fn sync(&mut self, shared: &Shared) -> storage::Result<()> {
        let engine = shared.engine.clone();
        shared.env.blocking_in_place(move || sync_log(&*engine)).await?;
        // In this order, because another thread may begin the next sync as soon as this one has ended.
        shared.inbox.end_sync();
        self.held.syncs.end(shared);
        if shared.inbox.mode() == PoolMode::Bypassed {
            let _stopped = shared.send(Input::Wake);
        }
        Ok(())
    }

    fn next(&mut self) -> Next {
        let mut scheduler = self.scheduler.lock();
        let has_worked = std::mem::take(&mut self.has_claim);
        if has_worked {
            scheduler.release(&mut self.held, &mut self.claim);
        }
        let next = scheduler.next(self.number, has_worked, &mut self.held, &mut self.claim);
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
        self.advance(shared).await?;
        // An inline sync may have committed entries, which are not worth another claim.
        if !self.held.dirty.is_empty() && self.claim.jobs.is_empty() {
            self.advance(shared).await?;
        }
        Ok(())
    }

    /// Polls the dirty replicas, writes their logs and applies their entries.
    async fn advance(&mut self, shared: &Shared) -> storage::Result<()> {
        let mut log = std::mem::take(&mut self.log);
        self.turn().poll_all(&mut log)?;
        preempt(shared).await;
        self.turn().append(&log)?;
        log.clear();
        self.log = log;
        let is_apply_large = apply::is_worth_a_thread(&self.held);
        if is_apply_large && self.held.syncs.is_due() {
            // That thread syncs meanwhile.
            shared.inbox.wake_thread();
        }
        preempt(shared).await;
        if is_apply_large && self.claim.allows_jobs {
            self.claim.jobs = apply::detach(&mut self.held);
        }
        apply::apply_plain_writes(&mut self.held)?;
        // An inline sync would delay the jobs.
        if self.claim.jobs.is_empty() {
            self.turn().sync_inline()?;
        }
        self.turn().settle();
        Ok(())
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
