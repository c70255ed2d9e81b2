//! The snapshot that a node's [reads of bounded staleness](crate::staleness) share.

use std::collections::BTreeMap;
use std::time::Duration;

use env::Mono;
use keyspace::Key;

use crate::CatalogTimestamp;

/// How long after their last use the snapshot and its ranges are kept current.
const IN_USE: Duration = Duration::from_secs(60);

#[derive(Default)]
pub(crate) struct RecentSnapshot {
    /// A timestamp, and a moment before it was requested. It sees all commits that were acknowledged by then.
    current: Option<(CatalogTimestamp, Mono)>,
    /// The tightest bound of the readers, and the time of the last read. It is set while a task renews the snapshot.
    demand: Option<(Duration, Mono)>,
    /// The first keys of the ranges that were read at local followers, each with the time of the last read.
    ranges: BTreeMap<Key, Mono>,
    /// Counts the transactions.
    pub readers: u64,
}

impl RecentSnapshot {
    pub fn within(&self, bound: Duration, now: Mono) -> Option<CatalogTimestamp> {
        self.current.filter(|(_, requested)| now.since(*requested) < bound).map(|(timestamp, _)| timestamp)
    }

    /// An unsettled timestamp is not kept, because each reader would have to ask for the catalog version.
    pub fn advance(&mut self, timestamp: CatalogTimestamp, requested: Mono) {
        if !timestamp.unsettled && self.current.is_none_or(|(current, _)| current.at < timestamp.at) {
            self.current = Some((timestamp, requested));
        }
    }

    /// Returns true if the caller must start the task that renews the snapshot.
    pub fn note_demand(&mut self, bound: Duration, now: Mono) -> bool {
        let tightest = self.demand.map_or(bound, |(tightest, _)| tightest.min(bound));
        self.demand.replace((tightest, now)).is_none()
    }

    /// After `None` the task must end.
    pub fn tightest_bound(&mut self, now: Mono) -> Option<Duration> {
        self.demand = self.demand.filter(|(_, used)| now.since(*used) < IN_USE);
        self.demand.map(|(bound, _)| bound)
    }

    pub fn note_range(&mut self, start: &Key, now: Mono) {
        if self.demand.is_some() {
            self.ranges.insert(start.clone(), now);
        }
    }

    pub fn ranges_in_use(&mut self, now: Mono) -> Vec<Key> {
        self.ranges.retain(|_, used| now.since(*used) < IN_USE);
        self.ranges.keys().cloned().collect()
    }
}
