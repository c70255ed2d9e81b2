//! Group commit: tracks the log writes that wait for an fsync, and the one fsync that may be running.
//!
//! Everything that is written while a sync runs shares the next one.

use std::collections::BTreeMap;

use env::{BoxFuture, Mono};
use keyspace::{RangeId, ReplicaId};

use crate::consensus::RaftMessage;
use crate::format::state::Installing;

/// The output of one replica that must not take effect before its log writes are durable.
pub struct Unsynced {
    /// A later replica of the same range has another id, and ignores this.
    pub replica: ReplicaId,
    /// The number of raft's last `Ready` that is covered, or 0 for none.
    pub number: u64,
    pub after_sync: Vec<RaftMessage>,
    pub snapshot: Option<Box<Installing>>,
}

/// The writes that one sync covers.
pub type SyncGroup = BTreeMap<RangeId, Unsynced>;

#[derive(Default)]
pub struct SyncPipeline {
    /// Written since the last sync began.
    waiting: SyncGroup,
    waiting_entries: usize,
    /// True if a sync is due even if no output waits for it.
    is_requested: bool,
    running: Option<RunningSync>,
}

struct RunningSync {
    since: Mono,
    group: SyncGroup,
    done: BoxFuture<'static, storage::Result<()>>,
}

impl SyncPipeline {
    /// Queues a replica's output, which has `entries` log entries, behind its earlier output.
    pub fn add(&mut self, range: RangeId, output: Unsynced, entries: usize) {
        self.waiting_entries += entries;
        let Some(earlier) = self.waiting.get_mut(&range) else {
            self.waiting.insert(range, output);
            return;
        };
        assert!(earlier.number <= output.number, "raft's Ready numbers never decrease");
        earlier.number = output.number;
        earlier.after_sync.extend(output.after_sync);
        earlier.snapshot = earlier.snapshot.take().or(output.snapshot);
    }

    /// Asks for a sync of what is written so far.
    pub fn request(&mut self) {
        self.is_requested = true;
    }

    /// True if some output of the range waits for the running sync or for the next.
    pub fn holds(&self, range: RangeId) -> bool {
        self.waiting.contains_key(&range) || self.running.as_ref().is_some_and(|sync| sync.group.contains_key(&range))
    }

    pub fn waiting_ranges(&self) -> impl Iterator<Item = RangeId> {
        self.waiting.keys().copied()
    }

    pub fn waiting_entries(&self) -> usize {
        self.waiting_entries
    }

    /// When the running sync began, if there is one.
    pub fn running_since(&self) -> Option<Mono> {
        self.running.as_ref().map(|sync| sync.since)
    }

    /// Takes the writes for the next sync, with their count of entries. `None` if there are none or a sync is running.
    pub fn take_group(&mut self) -> Option<(SyncGroup, usize)> {
        let is_due = self.running.is_none() && (std::mem::take(&mut self.is_requested) || !self.waiting.is_empty());
        is_due.then(|| (std::mem::take(&mut self.waiting), std::mem::take(&mut self.waiting_entries)))
    }

    /// Records a sync that runs on another thread.
    pub fn start(&mut self, group: SyncGroup, since: Mono, done: BoxFuture<'static, storage::Result<()>>) {
        let previous = self.running.replace(RunningSync { since, group, done });
        assert!(previous.is_none(), "one sync runs at a time");
    }

    /// Waits for the running sync, and returns its start time and writes. It is cancel-safe, and pending while no sync runs.
    pub async fn finished(&mut self) -> storage::Result<(Mono, SyncGroup)> {
        let Some(running) = &mut self.running else { return std::future::pending().await };
        let outcome = (&mut running.done).await;
        let RunningSync { since, group, .. } = self.running.take().expect("the sync was running");
        outcome.map(|()| (since, group))
    }

    /// A replica has a new raft instance, which counts its `Ready`s from 1. Queued messages are still sent.
    pub fn reset_numbers(&mut self, range: RangeId) {
        let running = self.running.as_mut().and_then(|sync| sync.group.get_mut(&range));
        for output in self.waiting.get_mut(&range).into_iter().chain(running) {
            output.number = 0;
        }
    }

    /// Discards the waiting output of a replica that was removed.
    pub fn remove(&mut self, range: RangeId) {
        self.waiting.remove(&range);
    }
}
