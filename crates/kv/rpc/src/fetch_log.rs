//! A node's recent requests to the oracle, by which it dates the reads that had no timestamp (protocol.md, rule 63).

use std::collections::VecDeque;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::{Relaxed, SeqCst};

use env::Mono;
use env::sync::RwLock;
use keyspace::Timestamp;

/// An older fetch gets the date of the oldest one that is kept.
const RESULTS_MAX: usize = 1024;

/// The number of a request for timestamps, in the order in which the requests began.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord)]
pub struct Fetch(u64);

#[derive(Debug, Default)]
pub struct FetchLog {
    begun: AtomicU64,
    /// The fetches below this number have a date.
    dated: AtomicU64,
    /// Sorted by fetch.
    results: RwLock<VecDeque<(Fetch, Timestamp)>>,
    last_response: AtomicU64,
}

impl FetchLog {
    /// The first fetch that begins after this call.
    pub fn next(&self) -> Fetch {
        Fetch(self.begun.load(SeqCst))
    }

    /// Call it before the request is sent.
    pub fn begin(&self) -> Fetch {
        Fetch(self.begun.fetch_add(1, SeqCst))
    }

    /// Records a timestamp that `fetch` has returned. It also dates the earlier fetches that have failed or are still in flight.
    pub fn finish(&self, fetch: Fetch, timestamp: Timestamp) {
        let mut results = self.results.write();
        if fetch >= self.first_undated() {
            if results.len() == RESULTS_MAX {
                results.pop_front();
            }
            results.push_back((fetch, timestamp));
            self.dated.store(fetch.0 + 1, SeqCst);
        }
    }

    pub fn first_undated(&self) -> Fetch {
        Fetch(self.dated.load(SeqCst))
    }

    /// A timestamp that was issued after `fetch` began.
    pub fn date(&self, fetch: Fetch) -> Option<Timestamp> {
        let results = self.results.read();
        results.get(results.partition_point(|(finished, _)| *finished < fetch)).map(|(_, timestamp)| *timestamp)
    }

    pub fn note_response(&self, now: Mono) {
        self.last_response.store(now.0, Relaxed);
    }

    /// When the oracle has last responded from another node.
    pub fn last_response(&self) -> Option<Mono> {
        Some(self.last_response.load(Relaxed)).filter(|nanos| *nanos > 0).map(Mono)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_fetch_that_began_later_gives_a_date() {
        let log = FetchLog::default();
        let earlier = log.begin();
        let read = log.next();
        let (overtaken, quick, last) = (log.begin(), log.begin(), log.begin());
        log.finish(earlier, Timestamp(10));
        assert_eq!(log.date(read), None);
        log.finish(quick, Timestamp(30));
        log.finish(overtaken, Timestamp(20));
        assert_eq!([read, last].map(|fetch| log.date(fetch)), [Some(Timestamp(30)), None]);
        (0..RESULTS_MAX as u64).for_each(|round| log.finish(log.begin(), Timestamp(40 + round)));
        assert_eq!(log.date(read), Some(Timestamp(40)));
    }
}
