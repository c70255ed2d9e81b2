//! Planner tests on a model cluster, which executes the decisions until none is left.

mod disks;
mod load;
mod moves;
mod regions;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use env::Mono;
use keyspace::{Epoch, Key, Locality, NodeId, PlacementRules, RangeId, ReplicaId, Span};
use rpc::cluster::{NodeInfo, NodeMode, ReplicaStatus};
use rpc::disks::Slowness;
use rpc::range::{RangeDescriptor, ReplicaDescriptor, ReplicaRole};

use super::{
    Action, Decision, Limits, Moves, Regions, Situation, colocating_move, lacking_voters, plan, violations,
    why_it_stays,
};
use crate::usage::Usages;
use crate::{Directory, Load};

const REPAIR: Duration = Duration::from_secs(300);
const MIB: u64 = 1 << 20;

struct Cluster {
    nodes: Vec<NodeInfo>,
    modes: BTreeMap<NodeId, NodeMode>,
    localities: BTreeMap<NodeId, Locality>,
    unheard: BTreeSet<NodeId>,
    low_disks: BTreeSet<NodeId>,
    slow: BTreeMap<NodeId, Slowness>,
    penalised: BTreeSet<NodeId>,
    rules: Vec<(Span, PlacementRules)>,
    regions: Regions,
    manual_moves: BTreeMap<RangeId, (NodeId, NodeId)>,
    pinned: BTreeSet<RangeId>,
    limits: Limits,
    rates: BTreeMap<RangeId, Load>,
    usages: Usages,
    moves: Moves,
    /// In the order of their ids, from 1 on.
    ranges: Vec<Range>,
    directory: Directory,
    next_replica: u64,
    terms: u64,
}

struct Range {
    descriptor: RangeDescriptor,
    leader: NodeId,
    bytes: u64,
}

impl Cluster {
    /// All ranges on the first node.
    fn new(nodes: u64, ranges: u64) -> Cluster {
        let mut cluster = Cluster::empty(nodes);
        for _ in 0..ranges {
            cluster.add_range(&[1], 0);
        }
        cluster
    }

    fn empty(nodes: u64) -> Cluster {
        let mut cluster = Cluster {
            nodes: Vec::new(),
            modes: BTreeMap::new(),
            localities: BTreeMap::new(),
            unheard: BTreeSet::new(),
            low_disks: BTreeSet::new(),
            slow: BTreeMap::new(),
            penalised: BTreeSet::new(),
            rules: Vec::new(),
            regions: Regions::default(),
            manual_moves: BTreeMap::new(),
            pinned: BTreeSet::new(),
            limits: Limits::default(),
            rates: BTreeMap::new(),
            usages: Usages::default(),
            moves: Moves::default(),
            ranges: Vec::new(),
            directory: Directory::default(),
            next_replica: 1_000_000,
            terms: 1,
        };
        cluster.grow(nodes);
        cluster
    }

    /// The first of these nodes is the leader.
    fn add_range(&mut self, nodes: &[u64], bytes: u64) {
        let id = self.ranges.len() as u64 + 1;
        let replica = |node: &u64| {
            let replica = ReplicaId(id * 1000 + node);
            ReplicaDescriptor { node: NodeId(*node), replica, role: ReplicaRole::Voter }
        };
        let key = |id: u64| Key::from(&id.to_be_bytes()[..]);
        let descriptor = RangeDescriptor {
            id: RangeId(id),
            epoch: Epoch::default(),
            spans: Span::new(key(id), key(id + 1)).into(),
            replicas: nodes.iter().map(replica).collect(),
        };
        self.ranges.push(Range { descriptor, leader: NodeId(nodes[0]), bytes });
        self.report(RangeId(id));
    }

    fn grow(&mut self, count: u64) {
        for _ in 0..count {
            let node = NodeId(self.nodes.len() as u64 + 1);
            let address = String::new;
            self.nodes.push(NodeInfo {
                node,
                rpc_address: address(),
                sql_address: address(),
                http_address: address(),
                silent_ms: 0,
                live: true,
            });
        }
    }

    fn grow_at(&mut self, locality: &str, count: u64) {
        let known = self.nodes.len() as u64;
        self.grow(count);
        for node in known + 1..=known + count {
            self.localities.insert(NodeId(node), locality.parse().unwrap());
        }
    }

    /// Replaces the rules of a range.
    fn govern(&mut self, range: u64, replicas: Option<u32>, constraints: &str, leader_preference: &str) {
        let span = self.range(RangeId(range)).descriptor.spans.hull();
        let (constraints, leader_preference) = (constraints.parse().unwrap(), leader_preference.parse().unwrap());
        self.rules.retain(|(other, _)| *other != span);
        self.rules.push((span, PlacementRules { replicas, constraints, leader_preference, is_global: false }));
        self.rules.sort_by(|(one, _), (other, _)| one.start.cmp(&other.start));
    }

    /// The sorted values of this tier over the range's voters.
    fn tier(&self, range: u64, key: &str) -> Vec<String> {
        let replicas = &self.ranges[range as usize - 1].descriptor.replicas;
        let value = |node: NodeId| {
            let tiers = &self.localities[&node].tiers;
            tiers.iter().find(|(known, _)| known == key).map_or_else(String::new, |(_, value)| value.clone())
        };
        let mut values: Vec<String> = replicas.iter().map(|replica| value(replica.node)).collect();
        values.sort();
        values
    }

    fn silence(&mut self, node: u64, time: Duration) {
        let info = &mut self.nodes[node as usize - 1];
        info.live = time.is_zero();
        info.silent_ms = time.as_millis() as u64;
        let voter_elsewhere = |range: &Range| {
            range.descriptor.replicas.iter().find(|r| r.role == ReplicaRole::Voter && r.node.0 != node).map(|r| r.node)
        };
        for range in self.ranges.iter_mut().filter(|range| range.leader.0 == node) {
            range.leader = voter_elsewhere(range).unwrap_or(range.leader);
        }
        self.report_all();
    }

    fn range(&mut self, id: RangeId) -> &mut Range {
        &mut self.ranges[id.0 as usize - 1]
    }

    /// Reports a range's state, as its leader would.
    fn report(&mut self, id: RangeId) {
        self.report_caught_up(id, |_| true);
    }

    fn report_caught_up(&mut self, id: RangeId, is_caught_up: fn(&ReplicaDescriptor) -> bool) {
        self.terms += 1;
        let Range { descriptor, leader, bytes } = &self.ranges[id.0 as usize - 1];
        let status = ReplicaStatus {
            descriptor: descriptor.clone(),
            replica: ReplicaId(0),
            is_leader: true,
            term: self.terms,
            applied: 0,
            size_bytes: *bytes,
            keys: 0,
            caught_up: descriptor.replicas.iter().filter(|it| is_caught_up(it)).map(|it| it.replica).collect(),
        };
        self.directory.observe(*leader, &status, Mono(0));
    }

    fn report_all(&mut self) {
        for id in 1..=self.ranges.len() as u64 {
            self.report(RangeId(id));
        }
    }

    fn situation(&self) -> Situation<'_> {
        Situation {
            nodes: &self.nodes,
            modes: &self.modes,
            localities: &self.localities,
            unheard: &self.unheard,
            low_disks: &self.low_disks,
            slow: &self.slow,
            penalised: &self.penalised,
            rules: &self.rules,
            regions: &self.regions,
            directory: &self.directory,
            loads: &self.rates,
            usages: &self.usages,
            repair_after: REPAIR,
            moves: &self.moves,
            manual_moves: &self.manual_moves,
            pinned: &self.pinned,
            may_balance: true,
            limits: self.limits,
        }
    }

    fn plan(&self) -> Vec<Decision> {
        plan(&self.situation())
    }

    fn carry_out(&mut self, decision: &Decision) {
        self.moves.record([decision], &self.directory, Mono(0));
        self.next_replica += 1;
        let new = ReplicaId(self.next_replica);
        let range = self.range(decision.range);
        assert_eq!(range.leader, decision.leader, "the leader carries it out");
        let was_alone = range.voters() <= 2;
        let replicas = &mut range.descriptor.replicas;
        match &decision.action {
            Action::AddLearner { node, .. } => {
                assert!(!replicas.iter().any(|replica| replica.node == *node), "one replica on a node: {decision}");
                replicas.push(ReplicaDescriptor { node: *node, replica: new, role: ReplicaRole::Learner });
            }
            Action::Change { promote, demote, remove } => {
                for replica in replicas.iter_mut().filter(|replica| demote.contains(replica)) {
                    replica.role = ReplicaRole::Learner;
                }
                assert!(!remove.iter().chain(demote).any(|replica| replica.node == decision.leader), "{decision}");
                replicas.retain(|replica| !remove.contains(replica));
                for replica in replicas.iter_mut().filter(|replica| promote.contains(replica)) {
                    replica.role = ReplicaRole::Voter;
                }
            }
            Action::TransferLeader { to } => {
                assert!(replicas.iter().any(|replica| replica.node == *to && replica.role == ReplicaRole::Voter));
                range.leader = *to;
            }
        }
        range.descriptor.epoch.config += 1;
        let voters = self.range(decision.range).voters();
        let may_be_two = was_alone || decision.why.contains("damaged");
        assert!(voters % 2 == 1 || voters == 2 && may_be_two, "an odd number votes: {decision}");
        self.report(decision.range);
        self.moves.forget_finished(&self.directory, Mono(0));
    }

    /// Executes decisions until none is left, and returns them.
    fn settle(&mut self) -> Vec<String> {
        let mut done = Vec::new();
        for _round in 0..1000 {
            let decisions = self.plan();
            if decisions.is_empty() {
                return done;
            }
            for decision in decisions {
                self.carry_out(&decision);
                done.push(decision.to_string());
            }
        }
        panic!("it never comes to rest: {:?}", &done[done.len() - 20..]);
    }

    /// The leaders, replicas and mebibytes of each node.
    fn loads(&self) -> Vec<[u64; 3]> {
        let mut loads = vec![[0; 3]; self.nodes.len()];
        for range in &self.ranges {
            loads[range.leader.0 as usize - 1][0] += 1;
            for replica in &range.descriptor.replicas {
                let load = &mut loads[replica.node.0 as usize - 1];
                load[1] += 1;
                load[2] += range.bytes / MIB;
            }
        }
        loads
    }

    /// By how much the busiest of these nodes is above the mean, and the idlest below it, in percent.
    fn unevenness(&self, nodes: std::ops::Range<usize>) -> [u64; 3] {
        let loads = self.loads();
        let loads = &loads[nodes];
        [0, 1, 2].map(|what| {
            let values: Vec<f64> = loads.iter().map(|load| load[what] as f64).collect();
            let mean = values.iter().sum::<f64>() / values.len() as f64;
            let furthest = values.iter().map(|value| (value - mean).abs()).fold(0.0, f64::max);
            (furthest * 100.0 / mean) as u64
        })
    }

    fn holds(&self, node: u64) -> bool {
        self.loads()[node as usize - 1][1] > 0
    }
}

impl Range {
    fn voters(&self) -> usize {
        self.descriptor.replicas.iter().filter(|replica| replica.role == ReplicaRole::Voter).count()
    }
}

#[test]
fn one_node_needs_nothing() {
    assert!(Cluster::new(1, 2).settle().is_empty());
}

#[test]
fn two_nodes_keep_one_voter_and_a_copy() {
    assert_eq!(Cluster::new(2, 1).settle(), ["r1: add a learner on n2, because it has 1 of 3 replicas"]);
}

#[test]
fn three_nodes_get_three_voters_in_one_step() {
    let mut cluster = Cluster::new(3, 1);
    let expected = [
        "r1: add a learner on n2, because it has 1 of 3 replicas",
        "r1: add a learner on n3, because it has 2 of 3 replicas",
        "r1: promote n2 and n3, because it has 1 of 3 voters, and a learner has caught up",
    ];
    assert_eq!(cluster.settle(), expected);
    cluster.silence(3, Duration::from_secs(60));
    assert!(cluster.settle().is_empty(), "no replica is replaced early, and none can be");
}

#[test]
fn a_lost_node_is_replaced_in_one_change() {
    let mut cluster = Cluster::new(3, 1);
    cluster.settle();
    cluster.grow(1);
    assert!(cluster.settle().is_empty());
    cluster.silence(2, Duration::from_secs(200));
    assert!(cluster.settle().is_empty());
    cluster.silence(2, REPAIR);
    assert_eq!(
        cluster.settle(),
        ["r1: add a learner on n4, because n2 is gone", "r1: replace n2 with n4, because n2 is gone"]
    );
}

#[test]
fn a_damaged_replica_is_rebuilt_on_its_node() {
    let mut cluster = Cluster::new(3, 1);
    cluster.settle();
    let damaged = cluster.ranges[0].descriptor.replicas.iter().find(|replica| replica.node.0 == 3).unwrap().replica;
    assert!(cluster.directory.note_damaged(RangeId(1), damaged));
    assert!(!cluster.directory.note_damaged(RangeId(1), damaged));
    cluster.silence(2, Duration::from_secs(1));
    assert!(cluster.settle().is_empty(), "no voter is removed while another is down");
    cluster.nodes[1].live = true;
    assert_eq!(
        cluster.settle(),
        [
            "r1: remove the replica on n3, because its replica on n3 is damaged",
            "r1: add a learner on n3, because it has 2 of 3 replicas",
            "r1: promote n3, because it has 2 of 3 voters, and a learner has caught up",
        ]
    );
    assert!(cluster.ranges[0].descriptor.replicas.iter().all(|replica| replica.replica != damaged));
}

#[test]
fn several_damaged_replicas_are_rebuilt_if_they_are_a_minority() {
    let with_damaged = |nodes: &[u64]| {
        let mut cluster = Cluster::empty(5);
        cluster.add_range(&[1, 2, 3, 4, 5], 0);
        for node in nodes {
            assert!(cluster.directory.note_damaged(RangeId(1), ReplicaId(1000 + node)));
        }
        cluster
    };
    assert_eq!(with_damaged(&[3, 4, 5]).plan(), []);

    let mut cluster = with_damaged(&[4, 5]);
    cluster.silence(2, Duration::from_secs(1));
    assert_eq!(cluster.plan(), [], "no voter is removed while another is down");
    cluster.nodes[1].live = true;
    assert_eq!(
        cluster.settle(),
        [
            "r1: remove the replica on n4 and n5, because its replicas on n4 and n5 are damaged",
            "r1: add a learner on n4, because it has 3 of 5 replicas",
            "r1: add a learner on n5, because it has 4 of 5 replicas",
            "r1: promote n4 and n5, because it has 3 of 5 voters, and a learner has caught up",
        ]
    );
}

/// Range 2 has a voter on every node, and its table asks for `replicas`.
fn with_surplus_voters(nodes: &[u64], replicas: u32) -> Cluster {
    let mut cluster = Cluster::empty(nodes.len() as u64);
    cluster.add_range(&nodes[..5], 0);
    cluster.add_range(nodes, 0);
    cluster.govern(2, Some(replicas), "", "");
    cluster
}

/// The nodes from which the next plan removes replicas of range 2.
fn next_removed(cluster: &Cluster) -> BTreeSet<u64> {
    match cluster.plan().into_iter().find(|decision| decision.range == RangeId(2)).map(|decision| decision.action) {
        Some(Action::Change { remove, .. }) => remove.iter().map(|replica| replica.node.0).collect(),
        _ => BTreeSet::new(),
    }
}

#[test]
fn a_range_that_shrinks_keeps_a_healthy_majority() {
    let mut cluster = with_surplus_voters(&[1, 2, 3, 4, 5], 3);
    cluster.report_caught_up(RangeId(2), |replica| replica.node.0 != 2);
    assert!(cluster.directory.note_damaged(RangeId(2), ReplicaId(2003)));
    assert_eq!(next_removed(&cluster), BTreeSet::from([2, 3]));

    cluster.modes.extend([4, 5].map(|node| (NodeId(node), NodeMode::Decommissioning)));
    assert_eq!(next_removed(&cluster), BTreeSet::new(), "the leader would be the only healthy voter");
}

#[test]
fn voters_are_removed_two_at_a_time() {
    let mut cluster = with_surplus_voters(&[1, 2, 3, 4, 5, 6, 7], 1);
    assert_eq!(next_removed(&cluster).len(), 2);
    let done = cluster.settle();
    for voters in [7, 5, 3] {
        let why = format!("because {voters} vote and 1 are wanted");
        assert!(done.iter().any(|done| done.starts_with("r2: remove") && done.ends_with(&why)), "{done:?}");
    }
    assert_eq!(cluster.ranges[1].voters(), 1);
}

#[test]
fn a_range_lacks_voters_until_it_is_whole() {
    let lacking = |cluster: &Cluster| lacking_voters(&cluster.situation());
    let mut cluster = Cluster::new(2, 1);
    cluster.settle();
    assert_eq!(lacking(&cluster), [], "of two nodes one votes");
    cluster.grow(1);
    assert_eq!(lacking(&cluster), [(RangeId(1), 2)]);
    cluster.settle();
    assert_eq!(lacking(&cluster), []);

    let damaged = cluster.ranges[0].descriptor.replicas.iter().find(|replica| replica.node.0 == 3).unwrap().replica;
    cluster.directory.note_damaged(RangeId(1), damaged);
    assert_eq!(lacking(&cluster), [(RangeId(1), 1)]);
    cluster.modes.insert(NodeId(3), NodeMode::Decommissioning);
    cluster.settle();
    assert_eq!(lacking(&cluster), [(RangeId(1), 1)], "two are left, and no node for the third");
    cluster.grow(1);
    cluster.settle();
    assert_eq!(lacking(&cluster), []);

    cluster.add_range(&[1], 0);
    cluster.govern(2, Some(1), "", "");
    assert_eq!(lacking(&cluster), [], "its table wants no more");
}

#[test]
fn the_system_range_has_five_replicas_where_there_are_five_nodes() {
    let mut cluster = Cluster::new(4, 2);
    cluster.settle();
    assert_eq!(cluster.ranges.iter().map(Range::voters).collect::<Vec<_>>(), [3, 3]);
    cluster.grow(1);
    let done = cluster.settle();
    assert_eq!(cluster.ranges.iter().map(Range::voters).collect::<Vec<_>>(), [5, 3], "{done:?}");
    cluster.silence(5, REPAIR);
    assert!(
        !cluster.settle().iter().any(|done| done.starts_with("r1:")),
        "no other node can take it, and it may return"
    );
    // After decommissioning, the range goes back to three voters in one step.
    cluster.modes.insert(NodeId(5), NodeMode::Decommissioning);
    let done = cluster.settle();
    assert_eq!(cluster.ranges.iter().map(Range::voters).collect::<Vec<_>>(), [3, 3], "{done:?}");
    assert!(!cluster.holds(5));
}

#[test]
fn leaders_and_replicas_spread() {
    let mut cluster = Cluster::new(5, 30);
    cluster.settle();
    assert!(cluster.ranges[1..].iter().all(|range| range.voters() == 3));
    let loads = cluster.loads();
    assert!(loads.iter().all(|[leaders, ..]| (5..=7).contains(leaders)), "{loads:?}");
    assert_eq!(cluster.ranges[0].leader, NodeId(1), "the system range stays where it is");
    cluster.grow(1);
    cluster.silence(1, REPAIR);
    cluster.settle();
    assert!(!cluster.holds(1));
    assert!(cluster.ranges[1..].iter().all(|range| range.voters() == 3));
}

#[test]
fn a_node_that_joins_gets_its_share_and_one_that_leaves_gives_it_back() {
    let mut cluster = Cluster::new(3, 40);
    cluster.settle();
    cluster.grow(2);
    let moves = cluster.settle();
    let [leaders, replicas, _] = cluster.unevenness(0..5);
    assert!(leaders <= 15 && replicas <= 10, "{:?}", cluster.loads());
    // Each of the 40 · 3 replicas moves at most once: 48 moves, and two more for the system range.
    let learners = moves.iter().filter(|done| done.contains("add a learner on")).count();
    assert!(learners <= 52, "{learners}");

    cluster.modes.insert(NodeId(4), NodeMode::Decommissioning);
    cluster.settle();
    assert!(!cluster.holds(4));
    assert_eq!(why_it_stays(&cluster.situation(), NodeId(4)), None);
    cluster.modes.insert(NodeId(5), NodeMode::Decommissioning);
    cluster.settle();
    let loads = cluster.loads();
    assert_eq!((loads[3][1], loads[4][1]), (0, 0));
    assert!(
        loads[..3].iter().all(|[leaders, replicas, _]| *replicas == 40 && (12..=15).contains(leaders)),
        "{loads:?}"
    );

    cluster.modes.insert(NodeId(3), NodeMode::Decommissioning);
    cluster.settle();
    assert!(
        cluster.ranges.iter().all(|range| range.voters() == 3),
        "three replicas are kept while no node can take one"
    );
    let why = why_it_stays(&cluster.situation(), NodeId(3)).unwrap();
    assert_eq!(why, "no other live node can take a replica of r1: start one more");
}

#[test]
fn a_drained_node_leads_nothing_and_keeps_its_replicas() {
    let mut cluster = Cluster::new(3, 12);
    cluster.settle();
    cluster.modes.insert(NodeId(1), NodeMode::Draining { life: Default::default() });
    let done = cluster.settle();
    assert!(done.iter().all(|done| done.contains("move the leader to")), "{done:?}");
    assert!(done[0].ends_with("because n1 is being drained"), "{done:?}");
    let loads = cluster.loads();
    assert_eq!(loads.iter().map(|[leaders, ..]| *leaders).collect::<Vec<_>>(), [0, 6, 6]);
    assert!(loads.iter().all(|[_, replicas, _]| *replicas == 12));
    cluster.modes.clear();
    cluster.settle();
    let leaders: Vec<u64> = cluster.loads().iter().map(|[leaders, ..]| *leaders).collect();
    assert!(leaders.iter().all(|leaders| (3..=5).contains(leaders)), "{leaders:?}");
}

#[test]
fn a_manual_move_is_made_and_not_undone() {
    let mut cluster = Cluster::new(4, 2);
    cluster.settle();
    let range = cluster.ranges[1].descriptor.clone();
    let free = (1..=4).map(NodeId).find(|node| range.replicas.iter().all(|replica| replica.node != *node)).unwrap();
    let from = cluster.ranges[1].leader;
    cluster.manual_moves.insert(RangeId(2), (from, free));
    let mut done = cluster.settle();
    done.retain(|done| done.starts_with("r2: "));
    assert_eq!(done.len(), 3, "a learner, the leader elsewhere, the change: {done:?}");
    assert!(done.iter().all(|done| done.ends_with("an operator moves it")), "{done:?}");
    let nodes: Vec<NodeId> = cluster.ranges[1].descriptor.replicas.iter().map(|replica| replica.node).collect();
    assert!(nodes.contains(&free) && !nodes.contains(&from) && nodes.len() == 3);

    // A leftover learner is used or removed.
    cluster.manual_moves.clear();
    let learner = ReplicaDescriptor { node: from, replica: ReplicaId(77), role: ReplicaRole::Learner };
    let range = cluster.range(RangeId(2));
    range.descriptor.replicas.push(learner);
    range.descriptor.epoch.config += 1;
    cluster.report(RangeId(2));
    cluster.settle();
    assert_eq!((cluster.ranges[1].descriptor.replicas.len(), cluster.ranges[1].voters()), (3, 3));
}

/// It could be part of a bare majority.
#[test]
fn no_voter_is_replaced_for_balance_while_another_lags() {
    let mut replaced = 0;
    for id in (2..=12).map(RangeId) {
        let mut cluster = Cluster::new(3, 12);
        cluster.settle();
        cluster.grow(1);
        let learner = ReplicaDescriptor { node: NodeId(4), replica: ReplicaId(77), role: ReplicaRole::Learner };
        let range = cluster.range(id);
        range.descriptor.replicas.push(learner);
        range.descriptor.epoch.config += 1;
        let decided = |cluster: &Cluster| cluster.plan().into_iter().find(|decision| decision.range == id);
        cluster.report_caught_up(id, |replica| replica.role == ReplicaRole::Learner);
        assert!(decided(&cluster).is_none());
        cluster.report(id);
        let decision = decided(&cluster).expect("it is to move").action;
        replaced += u32::from(matches!(decision, Action::Change { .. }));
    }
    assert!(replaced > 0, "not only leaders leave, who hand over first");
}

#[test]
fn the_only_voter_leaves_when_another_has_its_log() {
    let mut cluster = Cluster::new(2, 1);
    cluster.settle();
    cluster.modes.insert(NodeId(1), NodeMode::Decommissioning);
    let done = cluster.settle();
    assert_eq!(
        cluster.loads().iter().map(|[leaders, replicas, _]| (*leaders, *replicas)).collect::<Vec<_>>(),
        [(0, 0), (1, 1)],
        "{done:?}"
    );
}

#[test]
fn all_holders_of_a_range_may_leave() {
    let mut cluster = Cluster::new(3, 4);
    cluster.settle();
    cluster.grow(3);
    for node in 1..=3 {
        cluster.modes.insert(NodeId(node), NodeMode::Decommissioning);
    }
    cluster.settle();
    assert!((1..=3).all(|node| !cluster.holds(node)), "{:?}", cluster.loads());
    assert!(cluster.ranges.iter().all(|range| range.voters() == 3));
}

#[test]
fn nothing_is_balanced_before_all_nodes_have_reported() {
    let mut cluster = Cluster::new(3, 12);
    cluster.settle();
    cluster.grow(1);
    let situation = Situation { may_balance: false, ..cluster.situation() };
    assert_eq!(plan(&situation), []);
    assert_ne!(cluster.plan(), []);
}

#[test]
fn sizes_count_too() {
    let mut cluster = Cluster::empty(4);
    cluster.add_range(&[1, 2, 3], MIB);
    // The replica counts are equal, but a few ranges hold most of the data.
    for number in 0..40 {
        let nodes = [[1, 2, 3], [2, 3, 4], [3, 4, 1], [4, 1, 2]][number % 4];
        cluster.add_range(&nodes, if number % 4 < 2 { 128 * MIB } else { MIB });
    }
    let [_, replicas, bytes] = cluster.unevenness(0..4);
    assert!(replicas <= 4 && bytes > 30, "{:?}", cluster.loads());
    cluster.settle();
    let [_, replicas, bytes] = cluster.unevenness(0..4);
    assert!(replicas <= 10 && bytes <= 10, "{:?}", cluster.loads());
}

#[test]
fn two_replicas_are_in_one_zone_only_where_there_is_no_other_choice() {
    let mut cluster = Cluster::empty(0);
    cluster.grow_at("zone=a", 2);
    cluster.grow_at("zone=b", 1);
    cluster.add_range(&[1], 0);
    cluster.settle();
    cluster.grow_at("zone=b", 1);
    assert!(cluster.settle().is_empty(), "it would be in two zones as before");
    cluster.grow_at("zone=c", 1);
    cluster.modes.insert(NodeId(4), NodeMode::Decommissioning);
    assert_eq!(
        cluster.settle(),
        [
            "r1: add a learner on n5, because n2 and n1 are both in zone=a",
            "r1: replace n2 with n5, because n2 and n1 are both in zone=a",
        ]
    );
    cluster.silence(5, REPAIR);
    assert_eq!(cluster.settle()[1], "r1: replace n5 with n2, because n5 is gone", "there is no other choice");
}

#[test]
fn zones_that_join_get_a_replica_of_each_range_and_nothing_moves_twice() {
    let mut cluster = Cluster::empty(0);
    cluster.grow_at("region=eu,zone=a", 3);
    for _ in 0..12 {
        cluster.add_range(&[1], 0);
    }
    cluster.settle();
    cluster.grow_at("region=eu,zone=b", 1);
    cluster.grow_at("region=eu,zone=c", 1);
    let learners = cluster.settle().iter().filter(|done| done.contains("add a learner on")).count();
    assert_eq!(learners, 24, "two of each range, and two more of the system range");
    assert!((2..=12).all(|range| cluster.tier(range, "zone") == ["a", "b", "c"]));
    let loads = cluster.loads();
    assert!(loads[..3].iter().all(|[_, replicas, _]| (4..=5).contains(replicas)), "{loads:?}");
    assert!(loads.iter().all(|[leaders, ..]| (2..=3).contains(leaders)), "{loads:?}");
}

#[test]
fn many_small_replicas_move_at_a_time_and_few_large_ones() {
    for (bytes, expected) in [(0, 128), (8 << 20, 32), (500 << 20, 4)] {
        let mut cluster = Cluster::empty(2);
        for _ in 0..200 {
            cluster.add_range(&[1], bytes);
        }
        assert_eq!(cluster.plan().len(), expected);
    }
}

#[test]
fn a_move_waits_for_a_better_node_that_is_busy() {
    let mut cluster = Cluster::empty(0);
    cluster.grow_at("zone=a", 3);
    cluster.grow_at("zone=b", 1);
    cluster.add_range(&[1], 0);
    cluster.add_range(&[1], 0);
    (cluster.limits.arrivals, cluster.limits.small_per_arrival) = (1, 1);
    let decided: Vec<String> = cluster.plan().iter().map(ToString::to_string).collect();
    assert_eq!(decided, ["r1: add a learner on n4, because it has 1 of 3 replicas"]);
    cluster.unheard.insert(NodeId(4));
    let decided: Vec<Action> = cluster.plan().into_iter().map(|decision| decision.action).collect();
    let learner_on = |node| Action::add_learner(NodeId(node));
    assert_eq!(decided, [learner_on(2), learner_on(3)], "the locality of n4 is still unknown");
}

#[test]
fn constrained_keys_are_not_copied_elsewhere_by_a_move_or_before_their_split() {
    let mut cluster = Cluster::empty(0);
    cluster.grow_at("region=eu", 3);
    cluster.grow_at("region=us", 1);
    (0..3).for_each(|_| cluster.add_range(&[1, 2, 3], 0));
    cluster.govern(2, None, "region=eu", "");
    cluster.govern(3, None, "region=eu", "");
    // The table has only a part of range 3.
    cluster.rules[1].0.end = cluster.rules[1].0.start.successor();
    cluster.manual_moves.insert(RangeId(2), (NodeId(3), NodeId(4)));
    cluster.settle();
    assert_eq!([2, 3].map(|range| cluster.tier(range, "region")), [["eu"; 3]; 2]);
}

#[test]
fn table_rules_are_met_or_reported_as_violated() {
    let mut cluster = Cluster::empty(0);
    for zone in ["region=us,zone=a", "region=us,zone=b", "region=eu,zone=a", "region=eu,zone=b"] {
        cluster.grow_at(zone, 1);
    }
    for _ in 0..4 {
        cluster.add_range(&[1], 0);
    }
    cluster.govern(2, None, "region=eu", "");
    cluster.govern(3, Some(1), "region=eu", "");
    cluster.govern(4, Some(5), "", "region=eu,zone=b");
    cluster.settle();
    assert_eq!(cluster.tier(2, "region"), ["eu", "eu", "us"], "the third stays where it is");
    assert_eq!(cluster.tier(3, "region"), ["eu"]);
    assert_eq!((cluster.ranges[3].leader, cluster.ranges[3].voters()), (NodeId(4), 3));
    let broken = |cluster: &Cluster| {
        let broken = violations(&cluster.situation()).into_iter();
        broken.map(|(range, why)| format!("{range}: {why}")).collect::<Vec<_>>()
    };
    assert_eq!(
        broken(&cluster),
        [
            "r2: only 2 live nodes match region=eu, and 3 replicas are wanted",
            "r4: only 4 live nodes, and 5 replicas are wanted",
        ]
    );
    cluster.modes.insert(NodeId(3), NodeMode::Decommissioning);
    cluster.settle();
    assert_eq!(
        why_it_stays(&cluster.situation(), NodeId(3)).unwrap(),
        "no other live node that matches region=eu can take a replica of r2: start one more"
    );
    cluster.modes.clear();

    cluster.grow_at("region=eu,zone=c", 1);
    cluster.settle();
    assert_eq!(cluster.tier(2, "zone"), ["a", "b", "c"]);
    assert_eq!(cluster.tier(2, "region"), ["eu", "eu", "eu"]);
    assert_eq!(cluster.ranges[3].voters(), 5);
    assert!(broken(&cluster).is_empty(), "{:?}", broken(&cluster));

    cluster.govern(2, None, "-region=eu", "");
    cluster.govern(4, Some(1), "region=us", "");
    cluster.settle();
    assert_eq!(cluster.tier(2, "region"), ["eu", "us", "us"]);
    assert_eq!(cluster.tier(4, "region"), ["us"]);
    cluster.rules.clear();
    cluster.settle();
    assert!(cluster.ranges[1..].iter().all(|range| range.voters() == 3), "without rules all are alike again");
}

/// 120 nodes in six zones of three regions, which hold ranges at random; a zone joins, a node is lost.
#[test]
fn a_large_cluster_settles_in_its_localities() {
    let mut dice = 11_u64;
    let mut roll = move |sides: u64| {
        dice = dice.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (dice >> 33) % sides
    };
    let mut cluster = Cluster::empty(0);
    cluster.limits = Limits { arrivals: 50, small_per_arrival: 1, leader_moves: 2_000, ..Limits::default() };
    for region in ["eu", "us", "ap"] {
        for zone in ["a", "b"] {
            cluster.grow_at(&format!("region={region},zone={zone}"), 20);
        }
    }
    for _ in 0..3_000 {
        let first = roll(120);
        let nodes = [first, (first + 1 + roll(39)) % 120, (first + 41 + roll(39)) % 120].map(|node| node + 1);
        cluster.add_range(&nodes, (2 + roll(126)) * MIB);
    }
    for range in 2..=100 {
        cluster.govern(range, None, "region=eu", "");
    }
    let lies_well = |cluster: &Cluster| {
        (2..=100).all(|range| cluster.tier(range, "region") == ["eu", "eu", "eu"])
            && (101..=3_000).all(|range| cluster.tier(range, "region") == ["ap", "eu", "us"])
    };
    let (rounds, _) = settle_quietly(&mut cluster);
    assert!(rounds < 100, "{rounds}");
    assert!(lies_well(&cluster));
    assert_eq!(settle_quietly(&mut cluster), (0, 0));

    // A third zone in a region of 3,200 replicas: a third of them move there, and hardly any other.
    cluster.grow_at("region=eu,zone=c", 20);
    let (_, moved) = settle_quietly(&mut cluster);
    assert!((800..2_000).contains(&moved), "{moved}");
    assert!(lies_well(&cluster));
    assert!((2..=100).all(|range| cluster.tier(range, "zone") == ["a", "b", "c"]));

    let held = cluster.loads()[6][1] as usize;
    cluster.silence(7, REPAIR);
    let (_, moved) = settle_quietly(&mut cluster);
    assert!(!cluster.holds(7) && moved < 2 * held + 20, "what was lost is copied, and little else: {moved} of {held}");
    assert!(lies_well(&cluster));
}

/// 200 nodes and 100,000 ranges of all sizes: nodes join, one is lost, sizes change all the time.
#[test]
fn a_large_cluster_converges_and_does_not_thrash() {
    converge(1);
}

#[test]
#[ignore = "it takes minutes without optimisation"]
fn a_cluster_of_100_000_ranges_converges_and_does_not_thrash() {
    converge(10);
}

/// Each unit of `scale` is 18 nodes and 10,000 ranges.
fn converge(scale: u64) {
    let (nodes, ranges, times) = (18 * scale, 10_000 * scale, scale as usize);
    let mut dice = 7_u64;
    let mut roll = move |sides: u64| {
        dice = dice.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (dice >> 33) % sides
    };
    let mut cluster = Cluster::empty(nodes);
    cluster.limits = Limits { arrivals: 50, small_per_arrival: 1, leader_moves: 2_000, ..Limits::default() };
    for _ in 0..ranges {
        let first = roll(nodes);
        let holders = [first, first + 1 + roll(6 * scale), first + 7 * scale + roll(6 * scale)];
        cluster.add_range(&holders.map(|node| node % nodes + 1), (2 + roll(126)) * MIB);
    }
    let (rounds, moved) = settle_quietly(&mut cluster);
    assert!(rounds < 40, "{rounds}");
    let unevenness = cluster.unevenness(0..18 * times);
    assert!(unevenness.iter().all(|percent| *percent <= 10), "{unevenness:?}");
    assert!(moved < 3_000 * times, "a random spread is nearly even: {moved}");

    // Sizes change by a few percent: nothing is worth a move.
    for id in 1..=ranges {
        let range = cluster.range(RangeId(id));
        range.bytes += range.bytes * roll(5) / 100;
        cluster.report(RangeId(id));
    }
    let (_, moved) = settle_quietly(&mut cluster);
    assert!(moved < 30 * times, "{moved}");

    // A tenth more nodes: a tenth of the replicas move, each once.
    cluster.grow(2 * scale);
    let (rounds, moved) = settle_quietly(&mut cluster);
    assert!(rounds < 120, "{rounds}");
    assert!((2_500 * times..3_600 * times).contains(&moved), "{moved}");
    let unevenness = cluster.unevenness(0..20 * times);
    assert!(unevenness.iter().all(|percent| *percent <= 10), "{unevenness:?}");

    cluster.silence(17, REPAIR);
    let (rounds, moved) = settle_quietly(&mut cluster);
    assert!(rounds < 40, "{rounds}");
    assert!(!cluster.holds(17));
    assert!((1_300..2_500).contains(&moved), "what was lost is copied once: {moved}");
    assert!(cluster.ranges.iter().all(|range| range.voters() == 3 || range.descriptor.id.0 == 1));
}

/// Returns the count of rounds until nothing is left to do, and of replica moves.
fn settle_quietly(cluster: &mut Cluster) -> (usize, usize) {
    let mut moved = 0;
    for round in 0..1000 {
        let decisions = cluster.plan();
        if decisions.is_empty() {
            return (round, moved);
        }
        moved += decisions.iter().filter(|decision| matches!(decision.action, Action::AddLearner { .. })).count();
        for decision in decisions {
            cluster.carry_out(&decision);
        }
    }
    panic!("it never comes to rest: {:?}", cluster.plan());
}

#[test]
fn a_move_for_a_merge_keeps_the_voters_in_different_zones() {
    let next_move = |left: &[u64], right: &[u64]| {
        let mut cluster = Cluster::empty(0);
        for zone in ["zone=a", "zone=b", "zone=c"] {
            cluster.grow_at(zone, 2);
        }
        cluster.add_range(left, 0);
        cluster.add_range(right, 0);
        let localities = Vec::from_iter(cluster.localities);
        let next = colocating_move(&cluster.ranges[0].descriptor, &cluster.ranges[1].descriptor, &localities);
        next.map(|(from, to)| (from.0, to.0))
    };
    assert_eq!(next_move(&[1, 3, 5], &[4, 6, 2]), Some((4, 3)));
    assert_eq!(next_move(&[1, 3, 5], &[3, 6, 2]), Some((6, 5)));
    assert_eq!(next_move(&[1, 3, 5], &[3, 5, 1]), None);
    assert_eq!(next_move(&[1, 2, 3], &[1, 3, 5]), None, "the left range has two voters in one zone");
    assert_eq!(next_move(&[1, 3, 5], &[1, 2, 3]), Some((2, 5)));
}
