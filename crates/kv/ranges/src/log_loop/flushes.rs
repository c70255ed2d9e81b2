//! Decides when the engine is flushed, and tracks the raft logs that a flush makes unnecessary.
//!
//! The raft log is the write-ahead log of the applied state. So a log is truncated, and the log of a removed replica is
//! erased, only after a flush that began later.

use std::collections::BTreeSet;

use env::{Env, buggify};
use keyspace::RangeId;

#[derive(Default)]
pub struct Flushes {
    /// Bytes applied since the last flush began.
    applied_bytes: u64,
    /// Removed replicas whose logs wait for the next flush.
    awaiting_flush: Vec<RangeId>,
    /// Those that the running flush covers. `None` if no flush is running.
    running: Option<Vec<RangeId>>,
    /// Those whose logs can be erased. `Some` also means that the other logs can be truncated.
    erasable: Option<Vec<RangeId>>,
    /// All of the above.
    obsolete_logs: BTreeSet<RangeId>,
}

impl Flushes {
    pub fn note_applied(&mut self, bytes: u64) {
        self.applied_bytes += bytes;
    }

    /// Schedules the log of a removed replica to be erased after the next flush.
    pub fn erase_after_flush(&mut self, range: RangeId) {
        self.awaiting_flush.push(range);
        self.obsolete_logs.insert(range);
    }

    /// Schedules a log to be erased in the next turn. The removal of its replica must be durable.
    pub fn erase_now(&mut self, range: RangeId) {
        self.erasable.get_or_insert_default().push(range);
        self.obsolete_logs.insert(range);
    }

    /// True if the log of a removed replica of the range is still on disk.
    pub fn has_obsolete_log(&self, range: RangeId) -> bool {
        self.obsolete_logs.contains(&range)
    }

    /// Returns true if the caller must start a flush now and call [`Flushes::finish`] when it ends.
    pub fn begin_if_due(&mut self, env: &Env) -> bool {
        let is_due = self.applied_bytes >= env.knobs().flush_bytes
            || !self.awaiting_flush.is_empty()
            || self.applied_bytes > 0 && buggify!(env, "flush_is_due", 0.001);
        if self.running.is_some() || !is_due {
            return false;
        }
        self.applied_bytes = 0;
        self.running = Some(std::mem::take(&mut self.awaiting_flush));
        true
    }

    pub fn finish(&mut self, succeeded: bool) {
        let covered = self.running.take().expect("a flush was running");
        if succeeded {
            self.erasable.get_or_insert_default().extend(covered);
        }
    }

    /// The logs that the caller must erase. `None` if no flush has finished since the last call.
    pub fn take_erasable(&mut self) -> Option<Vec<RangeId>> {
        let ranges = self.erasable.take()?;
        for range in &ranges {
            self.obsolete_logs.remove(range);
        }
        Some(ranges)
    }
}
