//! Group commit: tracks the log writes that wait for an fsync, and the one fsync that may be running.
//!
//! Everything that is written while a sync runs shares the next one, whichever thread has written it. An output passes
//! through four queues:
//!
//! ```text
//!   polled ──► waiting ──► running ──► synced ──► the thread that holds its replica next
//!          ▲ the thread has written its batch to the log
//! ```

use std::sync::Arc;

use env::sync::Mutex;
use env::{Mono, buggify, moment};
use keyspace::{RangeId, ReplicaId, SmallMap};
use smallvec::SmallVec;
use storage::Engine;

use super::job::Job;
use super::range_set::drain;
use crate::consensus::{RaftMessage, Volume};
use crate::format::state::Installing;
use crate::inbox::SyncLength;
use crate::knobs;
use crate::shared::Shared;

/// A disk counts as quick until this many syncs in a row were not. Single ones also take longer if their thread waits for a core.
const SLOW_SYNCS_MAX: u8 = 8;

/// The output of one replica that must not take effect before its log writes are durable.
pub struct Unsynced {
    /// A later replica of the same range has another id, and ignores this.
    pub replica: ReplicaId,
    /// The number of the last output that is covered, or 0 for none.
    pub number: u64,
    pub after_sync: Vec<RaftMessage>,
    pub snapshot: Option<Box<Installing>>,
}

/// The writes that one sync covers.
type SyncGroup = SmallMap<RangeId, Unsynced>;

/// One thread's handle to the node's log syncs.
#[derive(Default)]
pub struct SyncPipeline {
    /// Each output with its entries.
    polled: Vec<(RangeId, Unsynced, Volume)>,
    queues: Arc<Mutex<Queues>>,
    /// The running sync, if the log loop has handed it to another.
    job: Job<storage::Result<()>>,
}

#[derive(Default)]
struct Queues {
    /// Written since the last sync began.
    waiting: SyncGroup,
    waiting_volume: Volume,
    /// True if a sync is due even if no output waits for it.
    is_requested: bool,
    running: SyncGroup,
    running_since: Option<Mono>,
    /// In the order of their syncs.
    synced: Vec<(RangeId, Unsynced)>,
    /// The slow syncs after which the disk no longer counts as quick.
    slow_syncs_left: u8,
}

impl SyncPipeline {
    /// A handle for another thread.
    pub fn sibling(&self) -> SyncPipeline {
        SyncPipeline { queues: self.queues.clone(), ..SyncPipeline::default() }
    }

    /// Queues a replica's output, which has `volume` of log entries, behind its earlier output.
    pub fn add(&mut self, range: RangeId, output: Unsynced, volume: Volume) {
        self.polled.push((range, output, volume));
    }

    /// Reports that the log has the writes of all added outputs, so that the next sync of any thread covers them.
    pub fn publish(&mut self) {
        if self.polled.is_empty() {
            return;
        }
        let mut queues = self.queues.lock();
        for (range, output, volume) in self.polled.drain(..) {
            queues.waiting_volume.entries += volume.entries;
            queues.waiting_volume.weight += volume.weight;
            let Some(earlier) = queues.waiting.get_mut(&range) else {
                queues.waiting.get_or_insert_with(range, || output);
                continue;
            };
            assert!(earlier.number <= output.number, "the numbers of outputs never decrease");
            earlier.number = output.number;
            earlier.after_sync.extend(output.after_sync);
            earlier.snapshot = earlier.snapshot.take().or(output.snapshot);
        }
    }

    /// Asks for a sync of what is written so far.
    pub fn request(&mut self) {
        self.queues.lock().is_requested = true;
    }

    /// True if a published output of the range has not taken effect yet.
    pub fn holds(&self, range: RangeId) -> bool {
        let Queues { waiting, running, synced, .. } = &*self.queues.lock();
        waiting.contains_key(&range) || running.contains_key(&range) || synced.iter().any(|(it, _)| *it == range)
    }

    /// When the running sync began, if there is one.
    pub fn running_since(&self) -> Option<Mono> {
        self.queues.lock().running_since
    }

    /// True if a sync should begin.
    pub fn is_due(&self) -> bool {
        self.queues.lock().is_due()
    }

    /// True if a sync should begin, or outputs are synced.
    pub fn has_work(&self) -> bool {
        let queues = self.queues.lock();
        queues.is_due() || !queues.synced.is_empty()
    }

    /// The weight of the entries of the sync that is due, and whether `test` holds for all its ranges.
    pub fn inspect_due(&self, test: impl Fn(&RangeId) -> bool) -> Option<(usize, bool)> {
        let queues = self.queues.lock();
        queues.is_due().then(|| (queues.waiting_volume.weight, queues.waiting.iter().all(|(range, _)| test(range))))
    }

    /// Returns `None` unless a sync is due. The caller must then call [`sync_log`] and [`SyncPipeline::end`].
    pub fn begin(&mut self, shared: &Shared) -> Option<SyncLength> {
        let queues = &mut *self.queues.lock();
        if !queues.is_due() {
            return None;
        }
        let now = shared.env.now();
        assert!(queues.running.is_empty(), "the last sync has passed its outputs on");
        std::mem::swap(&mut queues.running, &mut queues.waiting);
        queues.running_since = Some(now);
        shared.disk_speed.begin_sync(now);
        queues.is_requested = false;
        let Volume { entries, weight } = std::mem::take(&mut queues.waiting_volume);
        shared.metrics.entries_synced.inc_by(entries as u64);
        let is_quick = queues.slow_syncs_left > 0 || buggify!(&shared.env, "sync_is_expected_to_be_quick", 0.5);
        let is_small = weight.max(1) <= shared.env.knobs().inline_sync_entries;
        Some(if is_quick && is_small { SyncLength::Brief } else { SyncLength::Long })
    }

    /// Syncs the log on another thread, if that is due.
    pub fn start_job(&mut self, shared: &Shared) {
        if self.begin(shared).is_some() {
            let engine = shared.engine.clone();
            self.job.start(&shared.env, move || sync_log(&*engine));
        }
    }

    /// Waits for that sync. It is cancel-safe, and pending while there is none.
    pub async fn job_finished(&mut self) -> storage::Result<()> {
        self.job.finished().await
    }

    /// Reports that the running sync has succeeded.
    pub fn end(&mut self, shared: &Shared) {
        let took = {
            let queues = &mut *self.queues.lock();
            let took = shared.env.now().since(queues.running_since.take().expect("a sync was running"));
            shared.disk_speed.end_sync(took);
            queues.synced.extend(drain(&mut queues.running));
            queues.slow_syncs_left =
                if took <= knobs::QUICK_SYNC.get() { SLOW_SYNCS_MAX } else { queues.slow_syncs_left.saturating_sub(1) };
            took
        };
        shared.metrics.note_sync(took);
        moment!(&shared.env, "synced");
    }

    pub fn visit_synced(&self, visit: impl FnMut(RangeId)) {
        self.queues.lock().synced.iter().map(|(range, _)| *range).for_each(visit);
    }

    /// Takes the synced outputs of some ranges.
    pub fn take_synced(&mut self, is_wanted: impl Fn(RangeId) -> bool) -> SmallVec<[(RangeId, Unsynced); 1]> {
        self.queues.lock().synced.extract_if(.., |(range, _)| is_wanted(*range)).collect()
    }

    /// A replica has a new raft instance, which counts its outputs from 1. Queued messages are still sent.
    pub fn reset_numbers(&mut self, range: RangeId) {
        assert!(self.polled.is_empty(), "entries are applied after the log is written");
        let Queues { waiting, running, synced, .. } = &mut *self.queues.lock();
        let synced = synced.iter_mut().filter(|(it, _)| *it == range).map(|(_, output)| output);
        for output in synced.chain(waiting.get_mut(&range)).chain(running.get_mut(&range)) {
            output.number = 0;
        }
    }

    /// Discards the outputs of a replica that is no longer driven.
    pub fn remove(&mut self, range: RangeId) {
        self.polled.retain(|(it, ..)| *it != range);
        let mut queues = self.queues.lock();
        queues.waiting.remove(&range);
        queues.running.remove(&range);
        queues.synced.retain(|(it, _)| *it != range);
    }
}

pub fn sync_log(engine: &dyn Engine) -> storage::Result<()> {
    if env::sabotage("skip_sync") { Ok(()) } else { engine.sync() }
}

impl Queues {
    fn is_due(&self) -> bool {
        self.running_since.is_none() && (self.is_requested || !self.waiting.is_empty())
    }
}
