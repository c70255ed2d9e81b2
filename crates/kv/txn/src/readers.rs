//! The timestamps at which this node may still read. Its heartbeats keep the GC threshold below them (protocol.md, rule 16).
//!
//! A timestamp is covered without a gap, so the retention may be arbitrarily short:
//!
//! | while | it is covered by |
//! | --- | --- |
//! | it is not requested yet | the *horizon*, an earlier timestamp that the node renews periodically |
//! | the request is in flight | a protection at the horizon |
//! | it has just arrived | the previous report, which each report includes |
//! | a transaction or a single read uses it | a protection at the timestamp |

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use env::sync::{CachePadded, Mutex, PerWorker};
use keyspace::Timestamp;

/// A shard allocates nothing for this many protections.
const SLOTS_MIN: usize = 16;

#[derive(Default)]
pub(crate) struct Readers {
    shards: PerWorker<Shard>,
    horizon: AtomicU64,
    reports: Mutex<Reports>,
}

/// Keeps the GC threshold below a timestamp until it is dropped.
#[must_use]
pub struct ReadProtection {
    shard: Shard,
    slot: usize,
}

type Shard = Arc<CachePadded<Mutex<Slots>>>;

/// A free slot holds [`Timestamp::MAX`].
struct Slots {
    timestamps: Vec<Timestamp>,
    free: Vec<usize>,
}

#[derive(Default)]
struct Reports {
    previous: Timestamp,
    /// An upper bound of all reports of this process. `None` until there is a horizon.
    highest: Option<Timestamp>,
}

impl Readers {
    pub fn protect(&self, at: Timestamp) -> ReadProtection {
        let shard = self.shards.local();
        let Slots { timestamps, free } = &mut *shard.0.lock();
        let slot = free.pop().unwrap_or_else(|| {
            timestamps.push(Timestamp::MAX);
            timestamps.len() - 1
        });
        debug_assert_eq!(timestamps[slot], Timestamp::MAX, "the slot is free");
        timestamps[slot] = at;
        ReadProtection { shard: shard.clone(), slot }
    }

    /// Protects every timestamp that is requested from now on.
    pub fn protect_future(&self) -> ReadProtection {
        self.protect(self.horizon())
    }

    /// `fresh` must come from the oracle.
    pub fn advance_horizon(&self, fresh: Timestamp) {
        self.reports.lock().highest.get_or_insert(fresh);
        self.horizon.fetch_max(fresh.0, Ordering::SeqCst);
    }

    /// The lowest timestamp that this node may read at, for the next heartbeat.
    pub fn report(&self) -> Timestamp {
        // The horizon is read first, so that it covers the protections that the scan misses.
        let horizon = self.horizon();
        let lowest = self.shards.iter().filter_map(|shard| shard.0.lock().timestamps.iter().copied().min());
        let (current, mut reports) = (lowest.fold(horizon, Timestamp::min), self.reports.lock());
        let report = current.min(std::mem::replace(&mut reports.previous, current));
        reports.highest = reports.highest.map(|highest| highest.max(report));
        report
    }

    /// True if every report has covered `at`. Its versions can then be gone only because this node was declared dead.
    pub fn has_covered(&self, at: Timestamp) -> bool {
        self.reports.lock().highest.is_some_and(|highest| highest <= at)
    }

    fn horizon(&self) -> Timestamp {
        Timestamp(self.horizon.load(Ordering::SeqCst))
    }
}

impl Default for Slots {
    fn default() -> Slots {
        Slots { timestamps: Vec::with_capacity(SLOTS_MIN), free: Vec::with_capacity(SLOTS_MIN) }
    }
}

impl Drop for ReadProtection {
    fn drop(&mut self) {
        let mut slots = self.shard.0.lock();
        slots.timestamps[self.slot] = Timestamp::MAX;
        slots.free.push(self.slot);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_timestamp_is_covered_from_its_request_to_its_last_use() {
        let readers = Readers::default();
        readers.advance_horizon(Timestamp(10));
        let request = readers.protect_future();
        readers.advance_horizon(Timestamp(30));
        assert_eq!([readers.report().0, readers.report().0], [0, 10]);
        drop(request);
        assert_eq!(readers.report().0, 10, "20 has arrived, and is not in use yet");
        let transaction = readers.protect(Timestamp(20));
        assert_eq!([readers.report().0, readers.report().0], [20, 20]);
        assert!(readers.has_covered(Timestamp(20)) && !readers.has_covered(Timestamp(19)));
        drop(transaction);
        assert_eq!([readers.report().0, readers.report().0], [20, 30]);
    }
}
