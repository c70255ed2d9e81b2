//! Moves that are in progress, and the sets of nodes that they lead to.

use std::collections::BTreeSet;

use env::Mono;
use keyspace::{NodeId, RangeId, ReplicaId};
use rpc::cluster::ReplicaStatus;
use rpc::range::ReplicaRole;

use super::{Cluster, MIB, REPAIR, Range, settle_quietly};
use crate::replicas::{Action, Decision, Limits, Replaced, Situation, plan};

#[test]
fn a_new_leader_of_the_system_range_lets_a_repair_go_on() {
    let mut cluster = Cluster::new(3, 1);
    cluster.settle();
    cluster.grow(1);
    cluster.silence(2, REPAIR);
    cluster.carry_out(&cluster.plan()[0]);
    cluster.report_caught_up(RangeId(1), |replica| replica.node.0 == 3);
    // It counts all nodes as live at first.
    cluster.nodes[1].live = true;
    cluster.rates.insert(RangeId(1), super::load::updates(1_000.0, [2]));
    assert_eq!(plan(&Situation { may_balance: false, ..cluster.situation() }), []);
}

#[test]
fn a_copy_goes_on_without_its_record() {
    let mut cluster = Cluster::new(3, 12);
    cluster.settle();
    cluster.grow(1);
    let begun = cluster.plan().swap_remove(0);
    cluster.carry_out(&begun);
    cluster.report_caught_up(begun.range, |replica| replica.role == ReplicaRole::Voter);
    cluster.moves = Default::default();
    assert!(cluster.plan().iter().all(|decision| decision.range != begun.range), "{begun}");
}

#[test]
fn a_move_to_a_dead_non_voter_does_not_block_a_repair() {
    let mut cluster = Cluster::empty(5);
    cluster.add_range(&[1, 2, 3, 4, 5], 0);
    cluster.add_range(&[1, 2, 3], 0);
    cluster.govern(2, None, "", "");
    cluster.rules[0].1.is_global = true;
    let action =
        Action::AddLearner { node: NodeId(4), replaces: Some(Replaced { node: NodeId(3), takes_lead: false }) };
    cluster.carry_out(&Decision { range: RangeId(2), leader: NodeId(1), action, why: String::new() });
    [4, 2].into_iter().for_each(|node| cluster.silence(node, REPAIR));
    let done = cluster.settle();
    let voters = cluster.ranges[1].descriptor.replicas.iter().filter(|replica| replica.role == ReplicaRole::Voter);
    assert_eq!(BTreeSet::from_iter(voters.map(|voter| voter.node.0)), [1, 3, 5].into(), "{done:?}");
}

#[test]
fn a_move_under_way_is_not_made_again() {
    let mut cluster = Cluster::new(3, 40);
    cluster.settle();
    cluster.grow(1);
    cluster.limits.small_per_arrival = 1;
    let mut begun = 0;
    for _round in 0..20 {
        let decisions = cluster.plan();
        for decision in &decisions {
            cluster.carry_out(decision);
            begun += 1;
        }
        // Snapshots are slow, so no learner has caught up.
        for range in &cluster.ranges {
            let mut status = ReplicaStatus {
                descriptor: range.descriptor.clone(),
                replica: ReplicaId(0),
                is_leader: true,
                term: u64::MAX,
                applied: 0,
                size_bytes: 0,
                keys: 0,
                caught_up: range
                    .descriptor
                    .replicas
                    .iter()
                    .filter(|r| r.role == ReplicaRole::Voter)
                    .map(|r| r.replica)
                    .collect(),
            };
            status.descriptor.epoch = range.descriptor.epoch;
            cluster.directory.observe(range.leader, &status, Mono(0));
        }
    }
    assert!(
        begun <= Limits::default().arrivals,
        "{begun} moves to one node that takes {} at a time",
        Limits::default().arrivals
    );
}

#[test]
fn ranges_share_few_sets_of_nodes() {
    let copysets = |cluster: &Cluster| {
        let nodes = |range: &Range| BTreeSet::from_iter(range.descriptor.replicas.iter().map(|replica| replica.node));
        BTreeSet::from_iter(cluster.ranges[1..].iter().map(nodes)).len()
    };
    let mut cluster = Cluster::empty(3);
    (0..900).for_each(|number| cluster.add_range(&[1, 2, 3], (32 + number % 32) * MIB));
    cluster.grow(9);
    settle_quietly(&mut cluster);
    let (grown, unevenness) = (copysets(&cluster), cluster.unevenness(0..12));
    cluster.silence(4, REPAIR);
    settle_quietly(&mut cluster);
    // Twelve nodes have 220 sets of three.
    assert!(grown <= 60 && copysets(&cluster) <= 65 && unevenness[1] <= 10, "{grown}, {}", copysets(&cluster));
}
