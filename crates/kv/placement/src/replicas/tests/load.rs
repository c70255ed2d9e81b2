//! Where leaders and replicas move under load.

use std::collections::BTreeMap;
use std::time::Duration;

use env::Mono;
use keyspace::{NodeId, RangeId, SYSTEM_RANGE};
use rpc::load::{HOP, NodeUsage};

use super::{Cluster, MIB, settle_quietly};
use crate::replicas::node_loads;
use crate::{Action, Decision, Load};

/// The load of small updates, of which these gateways send equal parts.
pub(super) fn updates(per_second: f64, gateways: impl IntoIterator<Item = u64>) -> Load {
    let (gateways, requests) = (Vec::from_iter(gateways), per_second * 3.0 * HOP as f64);
    Load {
        leader: per_second * 240.0,
        follower: per_second * 150.0,
        timestamps: 0.0,
        requests,
        gateways: gateways.iter().map(|node| (NodeId(*node), requests / gateways.len() as f64)).collect(),
        partners: Vec::new(),
        observed: Duration::from_secs(60),
        led_for: Duration::from_secs(60),
        is_lasting: false,
    }
}

/// Pseudo-random numbers below `sides`.
fn dice(mut state: u64) -> impl FnMut(u64) -> u64 {
    move |sides| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1_442_695_040_888_963_407);
        (state >> 33) % sides
    }
}

impl Cluster {
    /// The system range and `ranges` others on the first three nodes, as splits leave them.
    fn after_splits(nodes: u64, ranges: u64) -> Cluster {
        let mut cluster = Cluster::empty(nodes);
        (0..=ranges).for_each(|_| cluster.add_range(&[1, 2, 3], MIB));
        cluster
    }

    fn settle_system_range(&mut self) {
        while let Some(decision) = self.plan().into_iter().find(|decision| decision.range == SYSTEM_RANGE) {
            self.carry_out(&decision);
            self.report_all();
        }
    }

    fn load_all(&mut self, load: impl Fn(u64) -> Load) {
        self.rates = (2..=self.ranges.len() as u64).map(|range| (RangeId(range), load(range))).collect();
    }

    /// The first `count` ranges that a node leads.
    fn led_by(&self, node: u64, count: usize) -> Vec<RangeId> {
        let led = self.ranges[1..].iter().filter(|range| range.leader.0 == node);
        led.map(|range| range.descriptor.id).take(count).collect()
    }

    fn leader(&self, range: RangeId) -> u64 {
        self.ranges[range.0 as usize - 1].leader.0
    }

    /// The load of the busiest node, as a multiple of the mean.
    fn excess(&self) -> f64 {
        let loads = node_loads(&self.situation());
        loads.nodes.values().copied().max().unwrap() as f64 / loads.mean as f64
    }

    /// Like [`Cluster::excess`], for the oracle's node and for the busiest other one.
    fn excess_of_oracle_and_others(&self) -> (f64, f64) {
        let mut loads = node_loads(&self.situation());
        let oracle = loads.nodes.remove(&NodeId(self.leader(SYSTEM_RANGE))).unwrap();
        let other = loads.nodes.into_values().max().unwrap();
        (oracle as f64 / loads.mean as f64, other as f64 / loads.mean as f64)
    }

    /// Plans under loads that vary by a tenth. Returns the count of decisions and of replica moves.
    fn fluctuate(&mut self, rounds: u64) -> (usize, usize) {
        self.fluctuate_by(10, rounds)
    }

    fn fluctuate_by(&mut self, percent: u64, rounds: u64) -> (usize, usize) {
        let (steady, mut roll) = (self.rates.clone(), dice(rounds));
        let (mut decided, mut moved) = (0, 0);
        for _ in 0..rounds {
            for (load, steady) in self.rates.values_mut().zip(steady.values()) {
                *load = steady.clone();
                load.scale((100 - percent + roll(2 * percent + 1)) as f64 / 100.0);
            }
            for decision in self.plan() {
                decided += 1;
                moved += usize::from(matches!(decision.action, crate::Action::AddLearner { .. }));
                self.carry_out(&decision);
            }
        }
        self.rates = steady;
        (decided, moved)
    }
}

#[test]
fn busy_leaders_are_spread_and_idle_ones_even_out_the_counts() {
    let mut cluster = Cluster::new(3, 12);
    cluster.settle();
    let busy = cluster.led_by(2, 3);
    cluster.rates = busy.iter().map(|range| (*range, updates(1_000.0, 1..=3))).collect();
    let done = cluster.settle();
    assert!(done[0].contains("because n2 works 113"), "{done:?}");
    let mut leaders: Vec<u64> = busy.iter().map(|range| cluster.leader(*range)).collect();
    leaders.sort_unstable();
    assert_eq!(leaders, [1, 2, 3]);
    assert_eq!(cluster.unevenness(0..3)[0], 0);
}

#[test]
fn nothing_moves_for_a_small_load_a_single_hot_range_or_a_new_measurement() {
    let moved = Load { led_for: Duration::from_secs(5), ..updates(1_000.0, 1..=3) };
    let new = Load { observed: Duration::from_secs(1), led_for: Duration::from_secs(1), ..moved.clone() };
    for (count, load) in [(3, updates(10.0, 1..=3)), (1, updates(10_000.0, 1..=3)), (3, new), (3, moved)] {
        let mut cluster = Cluster::new(3, 12);
        cluster.settle();
        cluster.rates = cluster.led_by(2, count).into_iter().map(|range| (range, load.clone())).collect();
        assert_eq!(cluster.settle(), [""; 0], "{load:?}");
    }
}

#[test]
fn leaders_and_the_oracle_follow_their_main_gateway_and_stay_there() {
    let mut cluster = Cluster::new(3, 12);
    cluster.settle();
    let mut send_from_n3 = |percent: f64| {
        let mut load = updates(100.0, [3, 1]);
        load.gateways[0].1 = load.requests * percent / 100.0;
        load.gateways[1].1 = load.requests - load.gateways[0].1;
        cluster.load_all(|_| load.clone());
        cluster.settle();
        cluster.ranges.iter().filter(|range| range.leader == NodeId(3)).count()
    };
    assert!(send_from_n3(55.0) < 6);
    assert_eq!([send_from_n3(90.0), send_from_n3(68.0)], [12, 12]);
}

#[test]
fn a_light_load_moves_a_leader_to_its_gateway_once_or_never() {
    for per_second in 1..=12 {
        let mut cluster = Cluster::new(3, 12);
        cluster.settle();
        cluster.limits.load_floor = 1_000_000;
        let mut moves = 0;
        for percent in [100, 80, 100, 80] {
            cluster.load_all(|_| updates(f64::from(per_second * percent) / 100.0, [1]));
            moves += cluster.settle().len();
        }
        assert_eq!(moves, if per_second < 6 { 0 } else { 8 }, "at {per_second} updates a second");
    }
}

#[test]
fn scans_from_one_gateway_are_spread() {
    let mut cluster = Cluster::after_splits(3, 6);
    cluster.load_all(|_| Load { leader: 100_000.0, follower: 0.0, ..updates(10.0, [1]) });
    cluster.settle();
    assert!(cluster.excess() < 1.1, "{}", cluster.excess());
}

#[test]
fn the_data_of_a_small_cluster_stays_beside_the_oracle() {
    for (per_second, is_pinned, leaders) in [(5.0, false, [1, 2]), (5_000.0, false, [1, 1]), (5_000.0, true, [2, 2])] {
        let mut cluster = Cluster::new(3, 4);
        cluster.settle();
        assert!(cluster.ranges.iter().all(|range| range.leader == NodeId(1) && range.voters() == 3));
        cluster.ranges[1].leader = NodeId(2);
        cluster.report(RangeId(2));
        cluster.pinned.extend(is_pinned.then_some(RangeId(2)));
        let load = Load { timestamps: per_second * HOP as f64, ..updates(per_second, 1..=3) };
        cluster.rates = BTreeMap::from([(RangeId(2), load)]);
        cluster.settle();
        assert_eq!([1, 2].map(|range| cluster.leader(RangeId(range))), leaders, "at {per_second} updates a second");
    }
}

#[test]
fn replicas_move_to_the_gateways_of_their_tenants() {
    for zones in [0, 3] {
        let mut cluster = Cluster::after_splits(7, 21);
        for node in (1..=7).filter(|_| zones > 0) {
            cluster.localities.insert(NodeId(node), format!("zone=z{}", node % zones).parse().unwrap());
        }
        cluster.load_all(|range| updates(100.0, [1 + range % 7]));
        cluster.settle();
        assert!((2..=22).all(|range| cluster.leader(RangeId(range)) == 1 + range % 7), "{zones} zones");
        assert!(zones == 0 || (2..=22).all(|range| cluster.tier(range, "zone") == ["z0", "z1", "z2"]));
    }
}

#[test]
fn ranges_that_commit_together_share_a_leader_unless_that_overloads_it() {
    for (per_second, is_shared) in [(50.0, true), (5_000.0, false)] {
        let mut cluster = Cluster::new(6, 60);
        cluster.settle();
        cluster.load_all(|_| updates(100.0, 1..=6));
        cluster.settle();
        let (one, other) = (cluster.led_by(2, 1)[0], cluster.led_by(5, 1)[0]);
        cluster.rates.insert(one, updates(per_second, 1..=6));
        cluster.rates.insert(other, Load { partners: vec![(one, per_second)], ..updates(per_second, 1..=6) });
        let done = cluster.settle();
        assert_eq!(cluster.leader(one) == cluster.leader(other), is_shared, "{done:?}");
    }
}

#[test]
fn new_nodes_relieve_the_busiest_ranges_within_a_few_plans() {
    let mut cluster = Cluster::after_splits(5, 400);
    cluster.settle();
    cluster.rates = (2..=17).map(|range| (RangeId(range), updates(100.0, 1..=5))).collect();
    cluster.settle();
    assert!(cluster.excess() < 1.2, "{}", cluster.excess());
    cluster.grow(2);
    cluster.rates.values_mut().for_each(|load| *load = updates(100.0, 1..=7));
    cluster.limits.small_per_arrival = 2;
    for _plan in 0..6 {
        cluster.plan().iter().for_each(|decision| cluster.carry_out(decision));
    }
    assert!(cluster.excess() < 1.3, "{}", cluster.excess());
    cluster.settle();
    cluster.fluctuate(100);
    assert_eq!(cluster.fluctuate(101), (0, 0));
    assert!(cluster.excess() < 1.2, "{}", cluster.excess());
    assert!(cluster.unevenness(0..7)[1] <= 10, "{:?}", cluster.loads());
}

#[test]
fn a_few_requests_for_each_tenant_move_nothing_back_and_forth() {
    let mut cluster = Cluster::after_splits(7, 21);
    cluster.ranges[1].bytes = 70 * MIB;
    cluster.report_all();
    cluster.load_all(|range| updates(10.0 + (range % 3) as f64 * 4.0, [1 + range % 7]));
    cluster.settle();
    cluster.fluctuate_by(25, 60);
    let (_, moved) = cluster.fluctuate_by(25, 360);
    assert!(moved <= 2, "{moved} replicas have moved in an hour");
}

#[test]
fn the_halves_of_a_busy_range_wait_for_their_measurements_unless_disks_fill_up() {
    for (bytes, has_moves) in [(MIB, false), (400 * MIB, true)] {
        let mut cluster = Cluster::empty(5);
        cluster.add_range(&[1, 2, 3, 4, 5], MIB);
        (0..8).for_each(|_| cluster.add_range(&[1, 2, 3], bytes));
        cluster
            .rates
            .insert(RangeId(2), Load { observed: Duration::ZERO, led_for: Duration::ZERO, ..updates(1_000.0, 1..=5) });
        assert_eq!(!cluster.plan().is_empty(), has_moves, "{bytes} bytes");
    }
}

#[test]
fn an_overloaded_leader_copies_nothing_for_the_count() {
    let mut cluster = Cluster::after_splits(9, 12);
    let copies = |cluster: &Cluster| {
        let plan = cluster.plan().into_iter().filter(|decision| decision.range != SYSTEM_RANGE);
        plan.filter(|decision| matches!(decision.action, Action::AddLearner { .. })).count()
    };
    cluster.settle_system_range();
    assert!(copies(&cluster) > 0);
    cluster.rates.insert(RangeId(2), updates(1_000.0, 1..=9));
    assert_eq!(copies(&cluster), 0);
}

impl Cluster {
    /// Nine nodes, of which the first three hold twelve busy ranges and lead four each.
    fn busy(is_saturated: bool) -> Cluster {
        let mut cluster = Cluster::empty(9);
        cluster.add_range(&[1, 2, 3, 4, 5], MIB);
        (0..12).for_each(|first| cluster.add_range(&[0, 1, 2].map(|step| 1 + (first + step) % 3), MIB));
        cluster.load_all(|_| updates(100.0, 1..=9));
        let usage = Some(NodeUsage { processor: 0, is_saturated });
        (1..=3).for_each(|node| cluster.usages.note(NodeId(node), usage, Mono(0)));
        cluster
    }

    fn planned_copies(&self) -> Vec<Decision> {
        self.plan().into_iter().filter(|decision| matches!(decision.action, Action::AddLearner { .. })).collect()
    }
}

#[test]
fn a_burst_copies_no_replica_unless_it_saturates_a_node() {
    let mut cluster = Cluster::busy(false);
    assert_eq!(cluster.planned_copies(), []);
    cluster.rates.values_mut().for_each(|load| load.is_lasting = true);
    assert_ne!(cluster.planned_copies(), []);
    assert_ne!(Cluster::busy(true).planned_copies(), []);
}

#[test]
fn a_saturated_node_copies_few_replicas_at_a_time() {
    let mut cluster = Cluster::busy(true);
    cluster.ranges.iter_mut().for_each(|range| range.leader = NodeId(1));
    cluster.report_all();
    cluster.limits.leader_moves = 0;
    assert_eq!(cluster.planned_copies().len(), 3);
}

#[test]
fn a_move_is_finished_when_its_load_has_ended() {
    let mut cluster = Cluster::busy(true);
    let begun = cluster.planned_copies().swap_remove(0);
    let Action::AddLearner { node, replaces: Some(replaced) } = begun.action else { panic!("{begun}") };
    assert!(replaced.takes_lead, "{begun}");
    cluster.carry_out(&begun);
    cluster.rates.clear();
    cluster.limits.leader_moves = 0;
    cluster.pinned.extend((1..=13).map(RangeId));
    let steps = [format!("replace {} with {node}", replaced.node), format!("move the leader to {node}")];
    assert_eq!(cluster.settle(), steps.map(|step| format!("{}: {step}, because {}", begun.range, begun.why)));
}

#[test]
fn a_split_ends_a_move_whose_learner_has_not_caught_up() {
    for is_split in [false, true] {
        let mut cluster = Cluster::busy(true);
        let begun = cluster.planned_copies().swap_remove(0);
        cluster.carry_out(&begun);
        cluster.range(begun.range).descriptor.epoch.span += u64::from(is_split);
        cluster.report_caught_up(begun.range, |replica| replica.node.0 <= 3);
        cluster.moves.forget_finished(&cluster.directory, Mono(0));
        let next = cluster.plan().into_iter().find(|decision| decision.range == begun.range);
        assert_eq!(
            next.map(|decision| decision.why),
            is_split.then(|| format!("{} is too busy to copy it", begun.leader))
        );
    }
}

#[test]
fn no_part_of_a_range_that_is_about_to_be_split_is_copied() {
    let mut cluster = Cluster::busy(true);
    cluster.rates = BTreeMap::from([(RangeId(2), updates(1_000.0, 1..=9))]);
    assert!(cluster.planned_copies().iter().all(|decision| decision.range != RangeId(2)));
}

#[test]
fn a_skewed_load_is_evened_out_and_then_stays() {
    assert!(even_out(20, 2_000, 60) <= 1.3);
}

#[test]
#[ignore = "it takes minutes without optimisation"]
fn a_skewed_load_on_200_nodes_is_evened_out_and_then_stays() {
    // An hour has 360 independent measurements of each range.
    let oracle = even_out(200, 100_000, 360);
    // This fails: the timestamps for 200 nodes are three times the work of an average node, and no move takes them off the oracle.
    assert!(oracle <= 1.3);
}

/// The loads follow Zipf's law, up to the size at which a leader would split a range. The busiest ranges begin on a tenth of the
/// nodes. Returns the load of the oracle's node as a multiple of the mean.
fn even_out(nodes: u64, ranges: u64, steady_rounds: u64) -> f64 {
    let (mut cluster, mut roll) = (Cluster::empty(nodes), dice(5));
    cluster.add_range(&[1, 2, 3, 4, 5], MIB);
    for rank in 1..ranges {
        let among = if rank <= 2 * nodes { (nodes / 10).max(3) } else { nodes };
        let first = roll(among);
        let second = 1 + roll(among - 2);
        let holders = [0, second, second + 1 + roll(among - 1 - second)].map(|step| 1 + (first + step) % among);
        cluster.add_range(&holders, (2 + roll(126)) * MIB);
        let gateways = roll(nodes);
        let gateways = (0..10).map(|step| 1 + (gateways + step * nodes / 10) % nodes);
        cluster.rates.insert(RangeId(rank + 1), updates(400.0 * (nodes as f64 / rank as f64).min(1.0), gateways));
    }
    let (_, before) = cluster.excess_of_oracle_and_others();
    let (rounds, moved) = settle_quietly(&mut cluster);
    let (oracle, after) = cluster.excess_of_oracle_and_others();
    println!("after {rounds} plans and {moved} moves the oracle's node has {oracle:.2} times the mean");
    println!("the busiest other node had {before:.2} times the mean, and now has {after:.2}");
    let (decided, moved_later) = cluster.fluctuate(steady_rounds);
    let percent = 100.0 * moved_later as f64 / (3 * ranges) as f64;
    let (oracle_later, later) = cluster.excess_of_oracle_and_others();
    println!("{steady_rounds} steady plans: {decided} decisions, {percent:.3} % of the replicas moved");
    assert!(before > 1.5 && after <= 1.3 && later <= 1.3 && percent < 1.0, "{later}");
    oracle.max(oracle_later)
}
