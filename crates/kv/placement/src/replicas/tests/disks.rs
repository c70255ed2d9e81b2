//! Nodes whose disks are nearly full or slow.

use keyspace::{NodeId, RangeId};
use rpc::disks::Slowness;
use rpc::range::ReplicaRole;

use super::{Cluster, REPAIR};
use crate::Action;

#[test]
fn a_node_with_a_full_disk_sheds_its_leaders_once() {
    let mut cluster = Cluster::new(4, 12);
    cluster.settle();
    let leaders = |cluster: &Cluster| cluster.loads().iter().map(|[leaders, ..]| *leaders).collect::<Vec<_>>();
    assert!(leaders(&cluster)[1] > 0);
    cluster.low_disks.insert(NodeId(2));
    let done = cluster.settle();
    assert!(done[0].ends_with("because the disk of n2 is nearly full"), "{done:?}");
    assert!(
        done.iter().all(|done| done.contains("move the leader to") && !done.contains("move the leader to n2")),
        "{done:?}"
    );
    assert_eq!(leaders(&cluster)[1], 0);

    cluster.low_disks = (1..=4).map(NodeId).collect();
    assert!(cluster.settle().is_empty(), "there is no better place");
    cluster.low_disks.clear();
    cluster.settle();
    assert!(leaders(&cluster).iter().all(|leaders| (2..=4).contains(leaders)), "{:?}", leaders(&cluster));
}

#[test]
fn a_slow_node_leads_nothing_and_keeps_its_replicas() {
    let mut cluster = Cluster::new(3, 12);
    cluster.settle();
    cluster.slow.insert(NodeId(1), Slowness::WriteStall);
    let done = cluster.settle();
    assert!(done[0].ends_with("because n1 is slow: its storage engine stalled writes"), "{done:?}");
    assert!(cluster.ranges.iter().all(|range| range.leader != NodeId(1)) && cluster.holds(1));
}

#[test]
fn a_slow_node_that_a_majority_needs_keeps_its_leaders_and_gets_no_more() {
    let mut cluster = Cluster::new(3, 12);
    cluster.settle();
    cluster.penalised.insert(NodeId(1));
    assert!(cluster.settle().is_empty());
    cluster.slow.insert(NodeId(1), Slowness::WriteStall);
    cluster.settle();
    cluster.slow.clear();
    assert!(cluster.settle().is_empty());
    cluster.penalised.clear();
    assert!(!cluster.settle().is_empty());
}

#[test]
fn a_node_with_a_full_disk_gets_no_replicas() {
    let mut cluster = Cluster::new(4, 2);
    cluster.low_disks.insert(NodeId(4));
    cluster.settle();
    assert!(!cluster.holds(4));
    cluster.silence(3, REPAIR);
    assert!(cluster.settle().is_empty(), "it is the only one left");
    cluster.low_disks.clear();
    let learner = Action::add_learner(NodeId(4));
    let decisions = cluster.plan();
    assert!(decisions.len() == 2 && decisions.iter().all(|decision| decision.action == learner), "{decisions:?}");
    decisions.iter().for_each(|decision| cluster.carry_out(decision));

    // Its disk fills up before the snapshots arrive.
    for id in [1, 2] {
        cluster.report_caught_up(RangeId(id), |replica| replica.role == ReplicaRole::Voter);
    }
    cluster.low_disks.insert(NodeId(4));
    assert!(cluster.plan().is_empty(), "it may have room again");
    cluster.grow(1);
    let done = cluster.settle();
    let moves =
        ["remove the replica on n4, because the disk of n4 is nearly full", "add a learner on n5, because n3 is gone"];
    assert!(moves.iter().all(|step| done.contains(&format!("r2: {step}"))), "{done:?}");
}
