//! Measures how long this node's writes wait, for its heartbeats. The leader of the system range compares the nodes, and
//! says which are slow (protocol.md, rule 65).
//!
//! The figures are readable while the log loop itself waits for the disk, and a sync takes no lock for them.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU64};
use std::time::Duration;

use env::Mono;
use env::sync::RwLock;
use keyspace::NodeId;
use rpc::disks::{DiskSpeed, NOTICEABLE_WAIT};

pub struct SpeedMeter {
    node: NodeId,
    sync_began: OptionalNanos,
    last_sync: OptionalNanos,
    /// The longest sync that has ended since the last reading.
    longest_sync: OptionalNanos,
    stall_began: OptionalNanos,
    /// True if `slow_nodes` has this node. It spares the hot path the lock.
    is_slow: AtomicBool,
    slow_nodes: RwLock<BTreeSet<NodeId>>,
}

impl SpeedMeter {
    pub fn new(node: NodeId) -> SpeedMeter {
        SpeedMeter {
            node,
            sync_began: OptionalNanos::default(),
            last_sync: OptionalNanos::default(),
            longest_sync: OptionalNanos::default(),
            stall_began: OptionalNanos::default(),
            is_slow: AtomicBool::new(false),
            slow_nodes: RwLock::default(),
        }
    }

    pub fn begin_sync(&self, now: Mono) {
        self.sync_began.set(Some(now.0));
    }

    pub fn end_sync(&self, took: Duration) {
        let nanos = took.as_nanos() as u64;
        self.longest_sync.raise(nanos);
        self.last_sync.set(Some(nanos));
        self.sync_began.set(None);
    }

    /// Sets the time since which the engine has taken no writes.
    pub fn set_stall(&self, began: Option<Mono>) {
        self.stall_began.set(began.map(|began| began.0));
    }

    /// True if the last sync was so slow that no thread should hold replicas during the next.
    pub fn was_last_sync_slow(&self) -> bool {
        self.last_sync.get().is_some_and(|nanos| Duration::from_nanos(nanos) >= NOTICEABLE_WAIT)
    }

    /// The speed since the last call.
    pub fn take_reading(&self, now: Mono) -> DiskSpeed {
        let age = |began: &OptionalNanos| began.get().map(|began| now.since(Mono(began)));
        let (running, stall) = (age(&self.sync_began), age(&self.stall_began));
        let longest = self.longest_sync.take();
        let ended = longest.or(self.last_sync.get()).map(Duration::from_nanos);
        DiskSpeed {
            sync: ended.max(running).unwrap_or_default(),
            stall: stall.unwrap_or_default(),
            is_idle: longest.is_none() && running.is_none() && stall.is_none(),
        }
    }

    /// Sets the nodes that are slow, as reported by the leader of the system range.
    pub fn learn(&self, slow_nodes: BTreeSet<NodeId>) {
        self.is_slow.store(slow_nodes.contains(&self.node), Relaxed);
        *self.slow_nodes.write() = slow_nodes;
    }

    pub fn is_slow(&self, node: NodeId) -> bool {
        if node == self.node { self.is_slow.load(Relaxed) } else { self.slow_nodes.read().contains(&node) }
    }
}

/// An atomic `Option<u64>`, which stores a value as its successor.
#[derive(Default)]
struct OptionalNanos(AtomicU64);

impl OptionalNanos {
    fn get(&self) -> Option<u64> {
        self.0.load(Relaxed).checked_sub(1)
    }

    fn take(&self) -> Option<u64> {
        self.0.swap(0, Relaxed).checked_sub(1)
    }

    fn set(&self, nanos: Option<u64>) {
        self.0.store(nanos.map_or(0, |nanos| nanos + 1), Relaxed);
    }

    fn raise(&self, nanos: u64) {
        self.0.fetch_max(nanos + 1, Relaxed);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_reading_has_the_longest_sync_and_one_that_has_not_returned() {
        let (meter, ms) = (SpeedMeter::new(NodeId(1)), Duration::from_millis);
        let read = |at_ms| {
            let DiskSpeed { sync, is_idle, .. } = meter.take_reading(Mono(0) + ms(at_ms));
            (sync, is_idle)
        };
        meter.end_sync(ms(40));
        meter.end_sync(ms(2));
        assert_eq!([read(500), read(1000)], [(ms(40), false), (ms(2), true)]);
        meter.begin_sync(Mono(0) + ms(1100));
        assert_eq!([read(1500), read(2000)], [(ms(400), false), (ms(900), false)]);
    }
}
