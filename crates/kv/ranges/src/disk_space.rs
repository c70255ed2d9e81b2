//! Free disk space, and what a node stops doing when it runs low.
//!
//! RocksDB fails on a full disk, and needs free space to compact. So a node accepts less data in stages:
//!
//! | free | the node is | |
//! | --- | --- | --- |
//! | less than the reserve | *low* | it transfers its leaders to nodes with free space, and accepts no new replicas or snapshots |
//! | less than half of it | *full* | its replicas reject entries, provided that the other voters are a majority |
//!
//! * **The reserve** is the knob `disk_reserve`, or a sixteenth of a small disk. A node stays low until 1.5 times the
//!   reserve is free, so that compactions do not move its leaders back and forth.
//! * **The working space** of the next flush and compaction is added to each limit (`store/watchdog.rs`).
//! * **Writes of rows are rejected** if no majority of the range's voters has space, or if the leader's node is full.
//!   Deletions are always accepted, because they are the way to free space.
//! * **The system range** is exempt. It is small, and the cluster cannot work without it.
//! * A replica in a **joint configuration** takes entries until that has ended.
//! * The leader of the system range reports which nodes are low or unresponsive (`membership/heartbeat.rs`). Without such a
//!   report no follower rejects entries.
//!
//! A full follower lags, and does not help if another node is lost. It is not stopped or moved, because other disks may
//! be just as full, and a move frees space only after a compaction. It rejects all entries, since a log cannot have
//! gaps.

use std::collections::BTreeSet;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use env::sync::RwLock;
use keyspace::{NodeId, SYSTEM_RANGE};
use rpc::range::{RangeDescriptor, ReplicaRole};

/// The disk status of this node and of its peers.
#[derive(Debug)]
pub struct DiskSpace {
    node: NodeId,
    /// The free bytes if this node is low, and otherwise zero.
    free: AtomicU64,
    is_full: AtomicBool,
    /// True if any other node is low. It spares the hot path the lock on `others`.
    are_others_low: AtomicBool,
    /// The nodes that are low. `None` before the first report.
    others: RwLock<Option<BTreeSet<NodeId>>>,
    /// The nodes that are unresponsive, and so cannot contribute to a majority.
    silent: RwLock<BTreeSet<NodeId>>,
}

/// The reserve of this disk, if that of the knob is `configured`.
pub fn reserve_on(disk: storage::FreeSpace, configured: u64) -> u64 {
    configured.min(disk.total_bytes / 16)
}

impl DiskSpace {
    pub fn new(node: NodeId) -> DiskSpace {
        DiskSpace {
            node,
            free: AtomicU64::new(0),
            is_full: AtomicBool::new(false),
            are_others_low: AtomicBool::new(false),
            others: RwLock::default(),
            silent: RwLock::default(),
        }
    }

    /// Records a measurement. Returns whether this node is low, if that has changed.
    pub fn note(&self, disk_space: storage::FreeSpace, reserve: u64, working_bytes: u64) -> Option<bool> {
        let reserve = reserve_on(disk_space, reserve);
        let was_low = self.low().is_some();
        let enough = if was_low { reserve + reserve / 2 } else { reserve };
        let spare = disk_space.free_bytes.saturating_sub(working_bytes);
        let is_low = spare < enough;
        self.free.store(if is_low { disk_space.free_bytes.max(1) } else { 0 }, Ordering::Relaxed);
        self.is_full.store(spare < reserve / 2, Ordering::Relaxed);
        (is_low != was_low).then_some(is_low)
    }

    /// Sets the nodes that are low, as reported by the leader of the system range.
    pub fn learn(&self, low: BTreeSet<NodeId>) {
        self.are_others_low.store(low.iter().any(|node| *node != self.node), Ordering::Relaxed);
        *self.others.write() = Some(low);
    }

    /// True if the leader of the system range reports the node as unresponsive.
    pub fn is_silent(&self, node: NodeId) -> bool {
        self.silent.read().contains(&node)
    }

    /// Sets the nodes that are unresponsive.
    pub fn learn_silent(&self, nodes: BTreeSet<NodeId>) {
        *self.silent.write() = nodes;
    }

    /// The free bytes, if this node is low.
    pub fn low(&self) -> Option<u64> {
        Some(self.free.load(Ordering::Relaxed)).filter(|free| *free > 0)
    }

    pub fn is_low(&self, node: NodeId) -> bool {
        match node == self.node {
            true => self.low().is_some(),
            false => self.others.read().as_ref().is_some_and(|low| low.contains(&node)),
        }
    }

    /// The reason why a range that is led here must reject writes of rows, if there is one.
    pub fn refusal(&self, range: &RangeDescriptor) -> Option<String> {
        let low = self.low();
        if low.is_none() && !self.are_others_low.load(Ordering::Relaxed) || range.id == SYSTEM_RANGE {
            return None;
        }
        if !self.is_full.load(Ordering::Relaxed) && most_voters(range, |node| !self.is_low(node)) {
            return None;
        }
        Some(match low {
            Some(free) => format!("{} has {} MiB left on its disk.", self.node, free >> 20),
            None => {
                let low = range.replicas.iter().map(|replica| replica.node).filter(|node| self.is_low(*node));
                let low: Vec<String> = low.map(|node| node.to_string()).collect();
                format!("Hardly any room is left on the disks of {}.", low.join(" and "))
            }
        })
    }

    /// True if the local replica should reject appends. It catches up when space is free again.
    pub fn holds_back(&self, range: &RangeDescriptor) -> bool {
        self.is_full.load(Ordering::Relaxed)
            && range.id != SYSTEM_RANGE
            && self.others.read().is_some()
            && most_voters(range, |node| !self.is_low(node) && !self.silent.read().contains(&node))
    }
}

fn most_voters(range: &RangeDescriptor, can: impl Fn(NodeId) -> bool) -> bool {
    let voters = || range.replicas.iter().filter(|replica| replica.role == ReplicaRole::Voter);
    2 * voters().filter(|voter| can(voter.node)).count() > voters().count()
}

#[cfg(test)]
mod tests {
    use super::*;
    use keyspace::{RangeId, ReplicaId, Span};
    use rpc::range::ReplicaDescriptor;

    const MIB: u64 = 1 << 20;

    fn range(id: u64, voters: &[u64]) -> RangeDescriptor {
        let voter =
            |node: &u64| ReplicaDescriptor { node: NodeId(*node), replica: ReplicaId(*node), role: ReplicaRole::Voter };
        let replicas = voters.iter().map(voter).collect();
        RangeDescriptor { id: RangeId(id), epoch: Default::default(), spans: Span::all().into(), replicas }
    }

    fn has(disks: &DiskSpace, free_mib: u64) -> Option<bool> {
        disks.note(storage::FreeSpace { free_bytes: free_mib * MIB, total_bytes: 100_000 * MIB }, 256 * MIB, 0)
    }

    fn low(nodes: &[u64]) -> BTreeSet<NodeId> {
        nodes.iter().copied().map(NodeId).collect()
    }

    #[test]
    fn the_working_space_does_not_count_as_free() {
        let (disks, space) =
            (DiskSpace::new(NodeId(1)), storage::FreeSpace { free_bytes: 70 * MIB, total_bytes: 160 * MIB });
        assert_eq!([55, 65].map(|working| disks.note(space, 256 * MIB, working * MIB)), [None, Some(true)]);
        assert_eq!(disks.note(space, 0, 80 * MIB), Some(false), "the check is disabled");
    }

    #[test]
    fn a_disk_stays_low_until_it_is_well_above_the_reserve() {
        let disks = DiskSpace::new(NodeId(1));
        assert_eq!((has(&disks, 300), disks.low()), (None, None));
        assert_eq!((has(&disks, 255), disks.low()), (Some(true), Some(255 * MIB)));
        assert_eq!((has(&disks, 300), disks.low()), (None, Some(300 * MIB)), "it is a compaction");
        assert_eq!((has(&disks, 400), disks.low()), (Some(false), None));
        // A sixteenth of a small disk.
        let small = |free_mib: u64| storage::FreeSpace { free_bytes: free_mib * MIB, total_bytes: 160 * MIB };
        assert_eq!(disks.note(small(11), 256 * MIB, 0), None);
        assert_eq!(disks.note(small(9), 256 * MIB, 0), Some(true));
        assert_eq!(disks.note(small(0), 0, 0), Some(false), "the check is disabled");
    }

    #[test]
    fn writes_need_a_majority_with_free_space() {
        let disks = DiskSpace::new(NodeId(1));
        let (three, alone) = (range(2, &[1, 2, 3]), range(3, &[1]));
        has(&disks, 200);
        assert_eq!(disks.refusal(&three), None, "until its leader has moved");
        assert_eq!(disks.refusal(&alone).unwrap(), "n1 has 200 MiB left on its disk.");
        assert_eq!(disks.refusal(&range(1, &[1])), None, "the system range goes on");
        disks.learn(low(&[1, 3]));
        assert_eq!(disks.refusal(&three).unwrap(), "n1 has 200 MiB left on its disk.");
        has(&disks, 1000);
        assert_eq!(disks.refusal(&three), None);
        disks.learn(low(&[2, 3]));
        assert_eq!(disks.refusal(&three).unwrap(), "Hardly any room is left on the disks of n2 and n3.");
        assert_eq!(disks.refusal(&alone), None);
        disks.learn(low(&[]));
        has(&disks, 100);
        assert_eq!(disks.refusal(&three).unwrap(), "n1 has 100 MiB left on its disk.", "it cannot take them itself");
    }

    #[test]
    fn a_full_follower_drops_appends_if_the_others_are_a_quorum() {
        let disks = DiskSpace::new(NodeId(1));
        let three = range(2, &[1, 2, 3]);
        has(&disks, 100);
        assert!(!disks.holds_back(&three), "the other disks are not reported yet");
        disks.learn(low(&[1]));
        assert!(disks.holds_back(&three) && !disks.holds_back(&range(1, &[1, 2, 3])));
        disks.learn(low(&[1, 2]));
        assert!(!disks.holds_back(&three), "only deletions come");
        disks.learn(low(&[1]));
        disks.learn_silent(low(&[3]));
        assert!(!disks.holds_back(&three), "nothing is committed without it");
        disks.learn_silent(low(&[]));
        assert!(disks.holds_back(&three));
        has(&disks, 200);
        assert!(!disks.holds_back(&three), "there is room for a while");
    }
}
