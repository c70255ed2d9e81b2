//! The snapshot that a node's [reads of bounded staleness](crate::read::staleness) share.

use std::collections::BTreeMap;
use std::time::Duration;

use env::{LeaseTime, Mono};
use keyspace::Key;

use crate::{CatalogTimestamp, ReadProtection};

/// How long after their last use the snapshot and its ranges are kept current.
const IDLE_TIMEOUT: Duration = Duration::from_secs(60);
/// Looser bounds are served like this one.
const BOUND_SECONDS_MAX: u64 = 12;

pub(crate) struct Fetched {
    pub timestamp: CatalogTimestamp,
    /// The timestamp sees all commits that were acknowledged by this moment.
    requested: LeaseTime,
    _protection: ReadProtection,
}

impl Fetched {
    pub fn new(timestamp: CatalogTimestamp, requested: LeaseTime, protection: ReadProtection) -> Fetched {
        Fetched { timestamp, requested, _protection: protection }
    }
}

#[derive(Default)]
pub(crate) struct RecentSnapshot {
    /// It exists only while there is demand, because it holds back garbage collection.
    current: Option<Fetched>,
    /// The readers' staleness bounds in whole seconds, each with its last use. A task renews the snapshot until this is
    /// empty.
    demand: BTreeMap<u64, Mono>,
    /// The first keys of the ranges that were read at local followers, each with the time of the last read.
    ranges: BTreeMap<Key, Mono>,
    /// The count of transactions that have used a snapshot.
    pub readers: u64,
}

impl RecentSnapshot {
    pub fn within(&self, bound: Duration, now: LeaseTime) -> Option<CatalogTimestamp> {
        self.current.as_ref().filter(|it| now.is_before(it.requested + bound)).map(|it| it.timestamp)
    }

    /// An unsettled timestamp is not kept, because each reader would have to ask for the catalog version.
    pub fn advance(&mut self, fetched: Fetched) {
        let is_newer = self.current.as_ref().is_none_or(|current| current.timestamp.at < fetched.timestamp.at);
        if is_newer && !fetched.timestamp.unsettled && !self.demand.is_empty() {
            self.current = Some(fetched);
        }
    }

    /// Returns true if the caller must start the task that renews the snapshot.
    pub fn note_demand(&mut self, bound: Duration, now: Mono) -> bool {
        let is_first = self.demand.is_empty();
        self.demand.insert(bound.as_secs().clamp(1, BOUND_SECONDS_MAX), now);
        is_first
    }

    /// The tightest bound that is still in use. After `None` the task must end.
    pub fn tightest_bound(&mut self, now: Mono) -> Option<Duration> {
        self.demand.retain(|_, used| now.since(*used) < IDLE_TIMEOUT);
        if self.demand.is_empty() {
            self.current = None;
        }
        self.demand.keys().next().copied().map(Duration::from_secs)
    }

    pub fn note_range(&mut self, start: &Key, now: Mono) {
        if !self.demand.is_empty() {
            self.ranges.insert(start.clone(), now);
        }
    }

    pub fn ranges_in_use(&mut self, now: Mono) -> Vec<Key> {
        self.ranges.retain(|_, used| now.since(*used) < IDLE_TIMEOUT);
        self.ranges.keys().cloned().collect()
    }
}

#[cfg(test)]
mod tests {
    use keyspace::Timestamp;

    use super::*;
    use crate::readers::Readers;

    #[test]
    fn a_snapshot_is_protected_and_renewed_for_the_readers_of_the_last_minute() {
        let (readers, mut recent) = (Readers::default(), RecentSnapshot::default());
        let after = |seconds: u64| Mono(0) + Duration::from_secs(seconds);
        let fetched = |at: Timestamp, unsettled: bool| {
            Fetched::new(
                CatalogTimestamp { at, catalog: Timestamp::ZERO, unsettled },
                LeaseTime::default(),
                readers.protect(at),
            )
        };
        // A report also covers the previous one.
        let oldest_read = || readers.report().max(readers.report());
        readers.advance_horizon(Timestamp(100));
        assert!(recent.note_demand(Duration::from_secs(1), after(0)));
        assert!(!recent.note_demand(Duration::MAX, after(30)));
        recent.advance(fetched(Timestamp(10), false));
        recent.advance(fetched(Timestamp(20), true));
        assert_eq!(oldest_read(), Timestamp(10));

        let bounds = [59, 60, 90].map(|now| recent.tightest_bound(after(now)).map(|bound| bound.as_secs()));
        assert_eq!(bounds, [Some(1), Some(BOUND_SECONDS_MAX), None]);
        recent.advance(fetched(Timestamp(30), false));
        assert!(recent.within(Duration::MAX, LeaseTime::default()).is_none());
        assert_eq!(oldest_read(), Timestamp(100));
    }
}
