//! Finds the nodes whose disks or engines are much slower than their peers' (protocol.md, rule 65).
//!
//! A node has a *symptom* while its syncs or its write stall take [`FACTOR`] times as long as the median node's, and long enough to
//! be noticed. So a cluster that is slow everywhere has no slow node. A symptom that lasts makes the node slow, until
//! [`PENALTY`] after it was last seen: a node without leaders writes less, and may only seem to have recovered.
//!
//! Nothing is persisted. A new leader learns from the nodes' first reports what its predecessor has told them.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use env::{Mono, probe};
use keyspace::NodeId;
use rpc::disks::{DiskReport, DiskSpeed, NOTICEABLE_WAIT, SlowNode, Slowness};

const FACTOR: u32 = 5;
/// A symptom must last for this time and for these consecutive reports. A process that was paused makes only one or two.
const SYMPTOM_TIME_MIN: Duration = Duration::from_secs(3);
const SYMPTOM_REPORTS_MIN: u32 = 4;
/// If too many nodes are slow, one whose symptom was last seen this long ago gives way to the others.
const RECOVERED_AFTER: Duration = Duration::from_secs(10);
const PENALTY: Duration = Duration::from_secs(60);

#[derive(Debug, Default)]
pub struct SlowNodes {
    speeds: BTreeMap<NodeId, DiskSpeed>,
    symptoms: BTreeMap<NodeId, Symptom>,
    penalties: BTreeMap<NodeId, Penalty>,
}

#[derive(Debug)]
struct Symptom {
    since: Mono,
    reports: u32,
}

#[derive(Debug)]
struct Penalty {
    slowness: Slowness,
    since: Mono,
    until: Mono,
}

impl SlowNodes {
    /// Records a report, and compares it with those of the nodes that are `in_use`.
    pub fn note(&mut self, report: &DiskReport, in_use: &BTreeSet<NodeId>, now: Mono) {
        let DiskReport { node, speed, .. } = *report;
        self.penalties.retain(|_, penalty| now < penalty.until);
        if self.speeds.insert(node, speed).is_none() {
            for &SlowNode { node, slowness, remaining } in &report.slow {
                let until = now + remaining.min(PENALTY);
                let penalty = self.penalties.entry(node).or_insert(Penalty { slowness, since: now, until });
                penalty.until = penalty.until.max(until);
            }
        }
        if speed.is_idle {
            return;
        }
        let Some(slowness) = self.symptom_of(speed, in_use) else {
            self.symptoms.remove(&node);
            return;
        };
        let symptom = self.symptoms.entry(node).or_insert(Symptom { since: now, reports: 0 });
        symptom.reports = symptom.reports.saturating_add(1);
        if now.since(symptom.since) >= SYMPTOM_TIME_MIN && symptom.reports >= SYMPTOM_REPORTS_MIN {
            probe!("node_found_slow");
            let since = self.penalties.get(&node).map_or(now, |penalty| penalty.since);
            self.penalties.insert(node, Penalty { slowness, since, until: now + PENALTY });
        }
    }

    fn symptom_of(&self, own: DiskSpeed, in_use: &BTreeSet<NodeId>) -> Option<Slowness> {
        let stands_out = |wait: fn(&DiskSpeed) -> Duration| {
            wait(&own) >= NOTICEABLE_WAIT && {
                let mut all: Vec<Duration> = in_use.iter().filter_map(|node| self.speeds.get(node)).map(wait).collect();
                all.sort_unstable();
                all.get(all.len() / 2).is_some_and(|median| wait(&own) >= median.saturating_mul(FACTOR))
            }
        };
        match stands_out(|speed| speed.sync) {
            true => Some(Slowness::Syncs { took: own.sync }),
            false => stands_out(|speed| speed.stall).then_some(Slowness::WriteStall),
        }
    }

    /// The nodes that would be [listed](SlowNodes::list) if there were enough others.
    pub fn penalised(&self, now: Mono) -> BTreeSet<NodeId> {
        self.penalties.iter().filter(|(_, penalty)| now < penalty.until).map(|(node, _)| *node).collect()
    }

    /// The slow ones among the nodes that are `in_use`. The others in use are always a majority of the `members`.
    pub fn list(&self, in_use: &BTreeSet<NodeId>, members: usize, now: Mono) -> Vec<SlowNode> {
        let mut slow: Vec<(NodeId, &Penalty)> = self.penalties.iter().map(|(node, penalty)| (*node, penalty)).collect();
        slow.retain(|(node, penalty)| in_use.contains(node) && now < penalty.until);
        slow.sort_by_key(|(_, penalty)| (penalty.until.since(now) + RECOVERED_AFTER <= PENALTY, penalty.since));
        slow.truncate(in_use.len().saturating_sub(members / 2 + 1));
        slow.sort_by_key(|(node, _)| *node);
        slow.into_iter()
            .map(|(node, penalty)| SlowNode { node, slowness: penalty.slowness, remaining: penalty.until.since(now) })
            .collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const NONE: [u64; 0] = [];

    #[derive(Default)]
    struct Leader {
        nodes: SlowNodes,
        now: Mono,
        known: Vec<SlowNode>,
    }

    impl Leader {
        /// Three nodes report these sync times twice a second. Returns the slow ones.
        fn run(&mut self, seconds: u32, sync_ms: [u64; 3]) -> Vec<u64> {
            let all: BTreeSet<NodeId> = (1..=3).map(NodeId).collect();
            for _ in 0..2 * seconds {
                self.now = self.now + Duration::from_millis(500);
                for (node, ms) in all.iter().zip(sync_ms) {
                    let speed = DiskSpeed { sync: Duration::from_millis(ms), ..DiskSpeed::default() };
                    let report = DiskReport { node: *node, free_bytes: None, speed, slow: self.known.clone() };
                    self.nodes.note(&report, &all, self.now);
                }
                self.known = self.nodes.list(&all, 3, self.now);
            }
            self.known.iter().map(|slow| slow.node.0).collect()
        }
    }

    #[test]
    fn a_lasting_symptom_counts_for_a_minute_and_outlives_the_leader() {
        let mut leader = Leader::default();
        assert_eq!(leader.run(2, [1, 1, 900]), NONE);
        assert_eq!(leader.run(2, [1, 1, 900]), [3]);
        assert_eq!(leader.run(30, [1, 1, 1]), [3]);
        leader.nodes = SlowNodes::default();
        assert_eq!(leader.run(28, [1, 1, 1]), [3]);
        assert_eq!(leader.run(4, [1, 1, 1]), NONE);
    }

    #[test]
    fn a_new_leader_prefers_the_newer_of_two_lists() {
        let mut leader = Leader::default();
        leader.run(5, [1, 900, 1]);
        leader.run(9, [1, 1, 900]);
        let older = leader.known.clone();
        assert_eq!((older[0].node, leader.run(3, [1, 1, 900])), (NodeId(2), vec![3]));
        leader.nodes = SlowNodes::default();
        leader.known.extend(older);
        assert_eq!(leader.run(2, [1, 1, 900]), [3]);
    }

    #[test]
    fn no_node_is_slow_in_a_cluster_that_is_quick_enough_or_slow_everywhere() {
        for sync_ms in [[1, 1, 200], [400, 700, 1500], [1, 900, 900]] {
            assert_eq!(Leader::default().run(30, sync_ms), NONE, "{sync_ms:?}");
        }
    }

    #[test]
    fn only_a_minority_is_slow() {
        let mut leader = Leader::default();
        assert_eq!(leader.run(5, [1, 1, 900]), [3]);
        assert_eq!(leader.run(5, [1, 900, 1]), [3], "symptoms that take turns move no leaders");
        assert_eq!(leader.run(7, [1, 900, 1]), [2]);
        assert!(leader.nodes.list(&[2, 3].map(NodeId).into(), 3, leader.now).is_empty(), "the first node is dead");
    }
}
