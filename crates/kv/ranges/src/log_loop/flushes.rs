//! Decides when the engine is flushed, and tracks what waits for a flush.
//!
//! The raft log is the write-ahead log of the applied state. So a log is truncated, and the log of a removed replica is
//! erased, only after a flush that began later. A flush writes a file for each column family, and every few flushes cause a
//! compaction. So the snapshots that need a flush share it, and cause at most two per second. What only frees space waits for a flush that has another
//! reason, up to [`DELAY_TICKS_MAX`].

use std::collections::BTreeSet;

use env::{Env, buggify};
use keyspace::{RangeId, SpanSet};
use tokio::sync::oneshot;

/// The minimum count of ticks between the start of a flush and that of a requested one.
const INTERVAL_TICKS: u64 = 5;
/// How long an expected flush may be put off: half a minute.
const DELAY_TICKS_MAX: u64 = 300;
/// On a disk that fills up, the unflushed writes stay below this fraction of the free space, down to [`BYTES_MIN`]. So their
/// flush fits, and their log does not take the rest.
const FREE_SPACE_DIVISOR: u64 = 4;
const BYTES_MIN: u64 = 1 << 20;

/// The work that waits for one flush.
#[derive(Default)]
pub struct AfterFlush {
    /// Removed replicas, whose logs are erased.
    pub erasable: Vec<RangeId>,
    /// Notified once the logs are truncated, and dropped if the flush fails.
    pub waiters: Vec<oneshot::Sender<()>>,
    /// True if the logs are truncated as on a low disk, and a waiter reclaims their space.
    pub frees_space: bool,
}

#[derive(Default)]
pub struct Flushes {
    /// Bytes applied since the last flush began.
    applied_bytes: u64,
    /// A limit on `applied_bytes` below the knob's, while disk space is short.
    bytes_max: Option<u64>,
    was_low: bool,
    not_before_tick: u64,
    /// The work of the next flush. No caller waits for it unless it `is_requested`.
    next: Option<AfterFlush>,
    is_requested: bool,
    /// The tick at which `next` was first seen.
    expected_since: Option<u64>,
    running: Option<AfterFlush>,
    finished: Option<AfterFlush>,
    /// The logs that `next`, `running` and `finished` will erase.
    obsolete_logs: BTreeSet<RangeId>,
    /// The keys that replicas have given up since the last flush began, and those that the running flush covers.
    vacated: Vec<SpanSet>,
    vacated_in_flush: Vec<SpanSet>,
}

impl Flushes {
    pub fn note_applied(&mut self, bytes: u64) {
        self.applied_bytes += bytes;
    }

    /// Counts what another thread has applied.
    pub fn absorb(&mut self, other: &mut Flushes) {
        self.applied_bytes += std::mem::take(&mut other.applied_bytes);
    }

    pub fn applied_bytes(&self) -> u64 {
        self.applied_bytes
    }

    /// How many more bytes may be applied before a flush must begin.
    pub fn bytes_until_due(&self, env: &Env) -> u64 {
        if self.running.is_some() { u64::MAX } else { self.limit(env).saturating_sub(self.applied_bytes) }
    }

    fn limit(&self, env: &Env) -> u64 {
        env.knobs().flush_bytes.min(self.bytes_max.unwrap_or(u64::MAX))
    }

    /// `free_bytes` is `None` if a flush might not fit. No flush is brought forward then.
    pub fn note_disk(&mut self, free_bytes: Option<u64>, is_low: bool) {
        self.bytes_max = free_bytes.map(|free| (free / FREE_SPACE_DIVISOR).max(BYTES_MIN));
        if !std::mem::replace(&mut self.was_low, is_low) && is_low {
            match free_bytes {
                Some(_) => self.request(),
                None => self.finished.get_or_insert_default(),
            };
        }
    }

    /// Requests a flush that begins after this call.
    pub fn request(&mut self) -> &mut AfterFlush {
        self.is_requested = true;
        self.expect()
    }

    /// Like [`Flushes::request`], but the flush may take [`DELAY_TICKS_MAX`] to begin, unless the disk is low.
    pub fn expect(&mut self) -> &mut AfterFlush {
        self.is_requested |= self.was_low;
        self.next.get_or_insert_default()
    }

    /// Schedules the log of a removed replica to be erased after the next flush. The removal must be written.
    pub fn erase_after_flush(&mut self, range: RangeId) {
        self.expect().erasable.push(range);
        self.obsolete_logs.insert(range);
    }

    /// Schedules a log to be erased in the next turn. The removal of its replica must be durable.
    pub fn erase_now(&mut self, range: RangeId) {
        self.finished.get_or_insert_default().erasable.push(range);
        self.obsolete_logs.insert(range);
    }

    /// True if the log of a removed replica of the range is still on disk.
    pub fn has_obsolete_log(&self, range: RangeId) -> bool {
        self.obsolete_logs.contains(&range)
    }

    /// Records that a replica has given up these keys by an unlogged write, which must be in the engine.
    pub fn note_vacated(&mut self, spans: SpanSet) {
        self.vacated.push(spans);
    }

    /// True if a crash could give some of these keys back to their former replica.
    pub fn are_vacated(&self, spans: &SpanSet) -> bool {
        self.vacated.iter().chain(&self.vacated_in_flush).any(|vacated| vacated.overlaps_set(spans))
            && !env::sabotage("snapshot_before_a_removal_is_flushed")
    }

    /// Returns true if the caller must start a flush now and call [`Flushes::finish`] when it ends.
    pub fn begin_if_due(&mut self, env: &Env, tick: u64) -> bool {
        let is_overdue = self.next.is_some() && tick >= *self.expected_since.get_or_insert(tick) + DELAY_TICKS_MAX;
        let is_due = self.applied_bytes >= self.limit(env)
            || (self.is_requested || is_overdue) && tick >= self.not_before_tick
            || self.applied_bytes > 0 && buggify!(env, "flush_is_due", 0.001);
        if self.running.is_some() || !is_due {
            return false;
        }
        (self.applied_bytes, self.not_before_tick) = (0, tick + INTERVAL_TICKS);
        (self.is_requested, self.expected_since) = (false, None);
        self.running = Some(self.next.take().unwrap_or_default());
        self.vacated_in_flush.append(&mut self.vacated);
        true
    }

    pub fn finish(&mut self, succeeded: bool) {
        let AfterFlush { erasable, waiters, frees_space } = self.running.take().expect("a flush was running");
        if succeeded {
            self.vacated_in_flush.clear();
            let finished = self.finished.get_or_insert_default();
            finished.erasable.extend(erasable);
            finished.waiters.extend(waiters);
            finished.frees_space |= frees_space;
        }
    }

    /// What the caller must do besides truncating the logs. `None` if no truncation is due.
    pub fn take_finished(&mut self) -> Option<AfterFlush> {
        let finished = self.finished.take()?;
        for range in &finished.erasable {
            self.obsolete_logs.remove(range);
        }
        Some(finished)
    }
}
