//! Writes to the column families that may wait for the disk. Another thread does them, in the order of their submission.
//!
//! These are ingested runs, the chunks and markers of snapshots, and the creation, quarantine and removal of replicas. The log
//! loop itself writes only the raft logs and the batches of applied entries, which therefore overtake this queue. That is safe
//! under two rules (protocol.md, rule 43):
//!
//! * While a write to the log or the data of a replica is queued, that replica is halted or unloaded, or waits for this write.
//! * A split, a merge or a creation reads the stored state of a range only if the queue [holds](StateWriter::holds) nothing of it.
//!
//! A crash loses the end of the queue. So anything that relies on a write, such as a response, belongs in its callback.

use std::collections::VecDeque;
use std::sync::Arc;

use env::{Env, Mono};
use keyspace::RangeId;
use storage::{Batch, Durability, Engine};

use super::job::Job;

/// Runs on the log loop after a write.
pub type Callback<C> = Box<dyn FnOnce(&mut C) + Send>;
/// The callbacks of a group of writes.
pub type Written<C> = storage::Result<Vec<Callback<C>>>;

enum Write<C> {
    Batch(Batch, Durability, Callback<C>),
    Task(Box<dyn FnOnce() -> storage::Result<Callback<C>> + Send>),
}

/// `C` is the argument of the callbacks.
pub struct StateWriter<C> {
    /// Each write with the ranges whose state it changes.
    queue: VecDeque<(Vec<RangeId>, Write<C>)>,
    running_ranges: Vec<RangeId>,
    job: Job<Written<C>>,
}

impl<C> Default for StateWriter<C> {
    fn default() -> StateWriter<C> {
        StateWriter { queue: VecDeque::new(), running_ranges: Vec::new(), job: Job::default() }
    }
}

impl<C: 'static> StateWriter<C> {
    /// Queues a batch. A logged one is durable when `then` is called.
    pub fn write(
        &mut self,
        ranges: Vec<RangeId>,
        batch: Batch,
        durability: Durability,
        then: impl FnOnce(&mut C) + Send + 'static,
    ) {
        self.queue.push_back((ranges, Write::Batch(batch, durability, Box::new(then))));
    }

    /// Queues work that writes by itself.
    pub fn run(&mut self, range: RangeId, task: impl FnOnce() -> storage::Result<Callback<C>> + Send + 'static) {
        self.queue.push_back((vec![range], Write::Task(Box::new(task))));
    }

    /// Calls `then` after the writes that are queued now.
    pub fn after_queued(&mut self, then: impl FnOnce(&mut C) + Send + 'static) {
        self.write(Vec::new(), Batch::new(), Durability::Logged, then);
    }

    /// Queues the writes of `other`, which never starts any itself.
    pub fn absorb(&mut self, other: &mut StateWriter<C>) {
        self.queue.append(&mut other.queue);
    }

    /// True if a write of the range is queued or running.
    pub fn holds(&self, range: RangeId) -> bool {
        self.running_ranges.contains(&range) || self.queue.iter().any(|(ranges, _)| ranges.contains(&range))
    }

    pub fn is_idle(&self) -> bool {
        self.queue.is_empty() && !self.job.is_running()
    }

    pub fn running_since(&self) -> Option<Mono> {
        self.job.running_since()
    }

    /// Starts the next group of writes, unless one is running. A task ends its group, because it takes long.
    pub fn start(&mut self, env: &Env, engine: &Arc<dyn Engine>) {
        if self.queue.is_empty() || self.job.is_running() {
            return;
        }
        let task = self.queue.iter().position(|(_, write)| matches!(write, Write::Task(_)));
        let count = task.map_or(self.queue.len(), |position| position + 1);
        let (ranges, writes): (Vec<_>, Vec<_>) = self.queue.drain(..count).unzip();
        self.running_ranges = ranges.concat();
        let engine = engine.clone();
        self.job.start(env, move || write_all(&*engine, writes));
    }

    /// Waits for the running group. The caller must call the callbacks before it does anything else.
    pub async fn finished(&mut self) -> Written<C> {
        let written = self.job.finished().await;
        self.running_ranges.clear();
        written
    }

    /// Does all writes on this thread, for a caller that never starts a group.
    pub fn write_inline(&mut self, engine: &dyn Engine) -> Written<C> {
        assert!(!self.job.is_running(), "writes keep their order");
        write_all(engine, self.queue.drain(..).map(|(_, write)| write).collect())
    }
}

/// Consecutive logged batches share a sync.
fn write_all<C>(engine: &dyn Engine, writes: Vec<Write<C>>) -> Written<C> {
    let (mut callbacks, mut logged) = (Vec::new(), Batch::new());
    for write in writes {
        callbacks.push(match write {
            Write::Batch(batch, Durability::Logged, then) => {
                logged.append(batch);
                then
            }
            Write::Batch(batch, Durability::Unlogged, then) => {
                write_durably(engine, &mut logged)?;
                engine.write(&batch, Durability::Unlogged)?;
                then
            }
            Write::Task(task) => {
                write_durably(engine, &mut logged)?;
                task()?
            }
        });
    }
    write_durably(engine, &mut logged)?;
    Ok(callbacks)
}

fn write_durably(engine: &dyn Engine, batch: &mut Batch) -> storage::Result<()> {
    if batch.is_empty() {
        return Ok(());
    }
    engine.write(&std::mem::take(batch), Durability::Logged)?;
    engine.sync()
}
