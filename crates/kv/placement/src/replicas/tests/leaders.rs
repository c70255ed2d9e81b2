//! Where leaders move: away from busy nodes, and to the gateways that use them.

use std::time::Duration;

use env::Mono;
use keyspace::{NodeId, RangeId};
use rpc::cluster::Demand;

use super::Cluster;
use crate::MainGateway;
use crate::loads::Loads;

#[test]
fn busy_leaders_are_spread_and_idle_ones_even_out_the_counts() {
    let mut cluster = Cluster::new(3, 12);
    cluster.settle();
    cluster.heat(2, &[5_000; 3]);
    let done = cluster.settle();
    assert!(done[0].contains("because n2 is asked for 15000 keys a second"), "{done:?}");
    assert_eq!(cluster.asked(), [5_000; 3]);
    assert_eq!(cluster.unevenness(0..3)[0], 0);
}

#[test]
fn leaders_and_the_oracle_follow_their_main_gateway_and_stay_there() {
    let mut cluster = Cluster::new(3, 12);
    cluster.settle();
    let mut send_from_n3 = |percent| {
        cluster.rates = (2..=12).map(|range| (RangeId(range), 5_000)).collect();
        let gateway = MainGateway { node: NodeId(3), percent, keys_per_second: 50 * percent };
        cluster.gateways = (1..=12).map(|range| (RangeId(range), gateway)).collect();
        cluster.settle();
        cluster.ranges.iter().filter(|range| range.leader == NodeId(3)).count()
    };
    assert!(send_from_n3(60) < 6);
    assert_eq!([send_from_n3(90), send_from_n3(60)], [12, 12]);
}

#[test]
fn a_steady_load_moves_a_leader_to_its_gateway_once_or_never() {
    for keys in 1..=40 {
        let mut cluster = Cluster::new(3, 12);
        cluster.settle();
        let (mut loads, mut moves) = (Loads::default(), 0);
        let mut just_moved: Vec<RangeId> = Vec::new();
        for second in 1..=120 {
            let now = Mono::default() + Duration::from_secs(second);
            // A new leader does not report its first second.
            let reporting = (2..=12).map(RangeId).filter(|range| !just_moved.contains(range));
            let counted: Vec<Demand> = reporting.map(|range| Demand { range, gateway: NodeId(1), keys }).collect();
            loads.add_demand(&counted, now);
            cluster.gateways = loads.main_gateways(now);
            just_moved.clear();
            for decision in cluster.plan() {
                cluster.carry_out(&decision);
                just_moved.push(decision.range);
            }
            moves += just_moved.len();
        }
        assert_eq!(moves, if keys < 20 { 0 } else { 8 }, "at {keys} keys a second");
    }
}

#[test]
fn the_data_of_a_small_cluster_stays_beside_the_oracle() {
    let mut cluster = Cluster::new(3, 4);
    cluster.settle();
    assert!(cluster.ranges.iter().all(|range| range.leader == NodeId(1) && range.voters() == 3));
    cluster.ranges[1].leader = NodeId(2);
    cluster.report(RangeId(2));
    for (load, oracle) in [(50, 1), (5_000, 2)] {
        cluster.heat(2, &[load]);
        cluster.settle();
        assert_eq!((cluster.ranges[0].leader, cluster.ranges[1].leader), (NodeId(oracle), NodeId(2)));
    }
}

#[test]
fn no_leader_moves_for_a_small_load_or_a_single_hot_range() {
    for rates in [&[400, 400, 400][..], &[50_000]] {
        let mut cluster = Cluster::new(3, 12);
        cluster.settle();
        cluster.heat(2, rates);
        assert_eq!(cluster.settle(), [""; 0], "{rates:?}");
    }
}

#[test]
fn fluctuating_loads_do_not_keep_leaders_moving() {
    let mut cluster = Cluster::new(20, 600);
    cluster.settle();
    let zipf: Vec<u64> = (3..30).map(|rank| 30_000 / rank).collect();
    (1..=6).for_each(|node| cluster.heat(node, &zipf));
    let (busiest, steady) = (cluster.asked().into_iter().max().unwrap(), cluster.rates.clone());
    cluster.settle();
    assert!(cluster.asked().into_iter().all(|asked| asked < busiest * 2 / 3), "{:?}", cluster.asked());
    let mut waver = |round: u64| {
        let percent = |range: &RangeId| 95 + (range.0 * 7 + round * range.0 / 3) % 11;
        cluster.rates = steady.iter().map(|(range, rate)| (*range, rate * percent(range) / 100)).collect();
        cluster.settle().len()
    };
    let _at_first: usize = (0..100).map(&mut waver).sum();
    assert_eq!((100..200).map(waver).sum::<usize>(), 0);
}
