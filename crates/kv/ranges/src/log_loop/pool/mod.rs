//! The Raft threads, which drive the replicas between the turns of the log loop
//! (docs/internals/decisions/0082-raft-threads.md).
//!
//! A replica is a value that has one owner at a time: the [`Scheduler`], a Raft thread, or the log loop.
//!
//! ```text
//!                  resume ──►              claim ──►   Raft thread 1: ranges 3 and 7    propose, step, append, apply
//!   log loop:                  Scheduler               Raft thread 2: range 4
//!   all replicas   ◄── pause               ◄── release Raft thread 3: an apply job of range 4
//! ```
//!
//! * A Raft thread does only what concerns the replicas that it has claimed. It queues anything else for the log loop.
//! * The log loop waits until all claims and apply jobs have ended. It then has every replica, and the engine has all that
//!   they have applied. So splits, merges, snapshots and flushes need no further synchronization.
//! * A thread writes a replica's entries to the log before it releases the replica, so they stay in order.
//! * A thread that finds a sync due after its turn does it itself, without any replica. The log loop does not wait for it, and
//!   a spare thread stands in for it unless the sync is expected to be brief.
//! * Locks are taken in this order: the scheduler, and then the inbox or the syncs. None is held during a turn.

mod scheduler;
mod thread;

use std::sync::Arc;

use env::sync::Mutex;
use keyspace::RangeId;
use tokio::sync::Notify;

use super::peer::Halt;
use super::replicas::Replicas;
use crate::inbox::{Inbox, PoolMode};
use crate::input::{Input, RaftInput};
use scheduler::Scheduler;
use thread::RaftThread;

/// The log loop's control of the Raft threads. They end when it is dropped.
pub struct Pool {
    scheduler: Arc<Mutex<Scheduler>>,
    /// Notified when the last thread has released its work after a pause.
    drained: Arc<Notify>,
    inbox: Arc<Inbox>,
    /// The mode that the log loop has set. A Raft thread may have paused the pool since.
    mode: PoolMode,
    /// Ranges whose entries the threads apply once they are resumed.
    pub to_apply: Vec<RangeId>,
}

impl Pool {
    pub fn new(replicas: &Replicas) -> Pool {
        let drained = Arc::new(Notify::new());
        let scheduler = Arc::new(Mutex::new(Scheduler::new(replicas.sibling(), drained.clone())));
        Pool {
            scheduler,
            drained,
            inbox: replicas.shared.inbox.clone(),
            mode: PoolMode::Bypassed,
            to_apply: Vec::new(),
        }
    }

    pub fn spawn_threads(&self, replicas: &Replicas) {
        let env = &replicas.shared.env;
        for number in 0..self.inbox.threads() {
            env.spawn_plain_thread("raft", RaftThread::new(number, self.scheduler.clone(), replicas.sibling()).run());
        }
    }

    pub fn is_running(&self) -> bool {
        self.mode == PoolMode::Running
    }

    /// Moves all replicas to `replicas`, and returns their queued inputs. Fails if a Raft thread has failed.
    pub async fn pause(&mut self, replicas: &mut Replicas) -> storage::Result<Vec<RaftInput>> {
        self.mode = PoolMode::Paused;
        self.scheduler.lock().pause();
        loop {
            let reclaimed = self.scheduler.lock().reclaim(replicas);
            match reclaimed {
                Some(inputs) => return inputs,
                None => self.drained.notified().await,
            }
        }
    }

    /// Lends all replicas to the Raft threads.
    pub fn resume(&mut self, replicas: &mut Replicas) {
        // No apply jobs run during the installation of a snapshot. It blocks writes while it ingests a file, and a job
        // cannot be postponed.
        let mut awake = replicas.awake.iter().filter_map(|range| replicas.peers.get(range));
        let is_installing = awake.any(|peer| matches!(peer.halted, Some(Halt::Installing)));
        let allows_jobs = replicas.shared.env.knobs().raft_threads > 1 && !is_installing;
        self.mode = PoolMode::Running;
        let has_work = self.scheduler.lock().resume(replicas, std::mem::take(&mut self.to_apply), allows_jobs);
        if has_work {
            self.inbox.wake_thread();
        }
    }

    /// Leaves the replicas with the log loop, and routes all inputs there. Returns those that were queued.
    #[must_use]
    pub fn bypass(&mut self) -> Vec<RaftInput> {
        assert!(!self.is_running(), "the log loop has the replicas");
        self.mode = PoolMode::Bypassed;
        let inputs = self.inbox.switch_to(PoolMode::Bypassed);
        if !inputs.is_empty() {
            let _stopped = self.inbox.send(Input::Wake);
        }
        inputs
    }

    /// Queues new inputs for the Raft threads again. Returns true if the log loop may still have earlier ones.
    pub fn end_bypass(&mut self) -> bool {
        let was_bypassed = std::mem::replace(&mut self.mode, PoolMode::Paused) == PoolMode::Bypassed;
        if was_bypassed {
            let queued = self.inbox.switch_to(PoolMode::Paused);
            assert!(queued.is_empty(), "the log loop has got all inputs");
        }
        was_bypassed
    }

    /// Reports that a sync of the log loop has ended while the pool is running.
    pub fn note_synced(&self) {
        // Taking the lock ensures that a thread which has missed the sync is parked, so the wake-up is not lost.
        drop(self.scheduler.lock());
        self.inbox.wake_thread();
    }
}

impl Drop for Pool {
    fn drop(&mut self) {
        let _fail_their_senders = self.inbox.switch_to(PoolMode::Ended);
    }
}
