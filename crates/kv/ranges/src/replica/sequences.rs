//! The counters of the sequences that a leader has served lately (protocol.md, rule 37).

use std::collections::BTreeMap;
use std::sync::Arc;

use env::sync::Mutex;
use keyspace::{Key, Timestamp};
use rpc::range::{Allocation, SequenceOptions, SequenceState};
use tokio::sync::OwnedMutexGuard;

/// Requests that a counter serves before it reserves values ahead. Until then every value is stored before it is returned,
/// so a sequence that is used now and then has no gap after a crash. This is a count and not a rate: without a reservation
/// the rate cannot exceed one request per commit, however high the demand is.
const UNRESERVED_REQUESTS: u64 = 8;

/// The fewest values that are reserved ahead, as in PostgreSQL.
const RESERVED_MIN: u64 = 32;

/// The most values that are reserved ahead, which is the largest gap that a crash leaves.
const RESERVED_MAX: u64 = 256;

#[derive(Debug, Default)]
pub struct Sequences {
    counters: Mutex<BTreeMap<Key, SharedCounter>>,
}

/// The lock is held while a new bound is stored; concurrent requests then share that write.
pub type SharedCounter = Arc<tokio::sync::Mutex<Counter>>;

#[derive(Debug, Default)]
pub struct Counter {
    pub reservation: Option<Reservation>,
    /// Since the counter was last written back.
    requests: u64,
    is_used_in_period: bool,
}

/// Values between the exact state of a sequence and the bound that is stored.
#[derive(Clone, Copy, Debug)]
pub struct Reservation {
    /// The timestamp of the version that holds the bound. The reservation is void once the key has a newer one.
    pub version: Timestamp,
    pub options: SequenceOptions,
    pub state: SequenceState,
    pub left: u64,
}

impl Sequences {
    pub fn get(&self, key: &Key) -> Option<SharedCounter> {
        self.counters.lock().get(key).cloned()
    }

    /// The counter of `key`, and whether this call has created it.
    pub fn get_or_create(&self, key: &Key) -> (SharedCounter, bool) {
        let mut counters = self.counters.lock();
        if let Some(counter) = counters.get(key) {
            return (counter.clone(), false);
        }
        let counter = SharedCounter::default();
        counters.insert(Key::from(&key[..]), counter.clone());
        (counter, true)
    }

    pub fn remove(&self, key: &Key) {
        self.counters.lock().remove(key);
    }

    pub fn all(&self) -> Vec<(Key, SharedCounter)> {
        self.counters.lock().iter().map(|(key, counter)| (key.clone(), counter.clone())).collect()
    }
}

impl Counter {
    pub fn note_request(&mut self) {
        self.requests += 1;
        self.is_used_in_period = true;
    }

    /// Starts the next period. Returns true if there was no request in the last one.
    pub fn end_period(&mut self) -> bool {
        !std::mem::take(&mut self.is_used_in_period)
    }

    /// Values to reserve beyond the `count` that are needed now, while so many other requests are `waiting`. It is as much again as
    /// all requests so far, if they are alike. A rate would be held down by the reservation itself when commits are slow.
    pub fn lookahead(&self, count: u64, waiting: u64) -> u64 {
        match self.requests + waiting {
            ..=UNRESERVED_REQUESTS => 0,
            requests => requests.saturating_mul(count).clamp(RESERVED_MIN, RESERVED_MAX),
        }
    }
}

/// The requests that wait for a locked counter. Each has a reference, as do the map, the task that frees it, and the guard.
pub fn waiting_for(counter: &OwnedMutexGuard<Counter>) -> u64 {
    Arc::strong_count(OwnedMutexGuard::mutex(counter)).saturating_sub(3) as u64
}

impl Reservation {
    /// `None` if the reserved values are too few, or were computed with other options.
    pub fn allocate(&mut self, options: &SequenceOptions, count: u64) -> Option<Allocation> {
        if self.options != *options || self.left < count {
            return None;
        }
        let allocation = self.state.allocate(options, count);
        (self.state, self.left) = (allocation.state, self.left - count);
        Some(allocation)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_counter_that_is_held_back_by_slow_commits_starts_to_reserve() {
        let mut counter = Counter::default();
        for _ in 0..UNRESERVED_REQUESTS {
            counter.note_request();
            assert_eq!(counter.lookahead(1, 0), 0);
            assert!(!counter.end_period());
        }
        counter.note_request();
        assert_eq!(counter.lookahead(1, 0), RESERVED_MIN);
        (0..1_000).for_each(|_| counter.note_request());
        assert_eq!(counter.lookahead(1, 0), RESERVED_MAX);
    }

    #[test]
    fn a_burst_reserves_at_once_for_all_who_wait() {
        assert_eq!(Counter::default().lookahead(2, 70), 140);
    }
}
