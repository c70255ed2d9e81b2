//! The planner under a primary region.

use super::*;

/// Nodes 1 to 3 are in `us`, and 4 to 6 in `eu`, which is the primary region.
fn two_regions() -> Cluster {
    let mut cluster = Cluster::empty(0);
    cluster.grow_at("region=us", 3);
    cluster.grow_at("region=eu", 3);
    (0..6).for_each(|_| cluster.add_range(&[1], 0));
    cluster.settle();
    cluster.primary_region = Some("eu");
    cluster
}

fn nodes_of(range: &Range, role: ReplicaRole) -> Vec<u64> {
    let replicas = range.descriptor.replicas.iter().filter(|replica| replica.role == role);
    Vec::from_iter(BTreeSet::from_iter(replicas.map(|replica| replica.node.0)))
}

#[track_caller]
fn check(cluster: &mut Cluster, voters: &[u64], non_voters: &[u64]) {
    cluster.settle();
    for range in &cluster.ranges {
        assert_eq!([ReplicaRole::Voter, ReplicaRole::Learner].map(|role| nodes_of(range, role)), [voters, non_voters]);
        assert_eq!(Some(&*cluster.localities[&range.leader].tiers[0].1), cluster.primary_region);
    }
    assert_eq!(violations(&cluster.situation()), []);
    assert_eq!(lacking_voters(&cluster.situation()), []);
}

#[test]
fn the_voters_follow_the_primary_region() {
    let mut cluster = two_regions();
    check(&mut cluster, &[4, 5, 6], &[1, 2, 3]);
    cluster.primary_region = Some("us");
    let copied = cluster.settle().into_iter().filter(|it| it.contains("add a learner") && !it.contains("non-voting"));
    assert_eq!(Vec::from_iter(copied), [""; 0], "the non-voters take over with the data that they have");
    check(&mut cluster, &[1, 2, 3], &[4, 5, 6]);
    cluster.primary_region = None;
    cluster.settle();
    assert!(cluster.ranges.iter().all(|range| nodes_of(range, ReplicaRole::Learner).is_empty()));
}

#[test]
fn a_non_voter_replaces_a_lost_voter_until_the_region_has_another_node() {
    let mut cluster = two_regions();
    cluster.settle();
    cluster.silence(6, REPAIR);
    check(&mut cluster, &[1, 4, 5], &[2, 3]);
    cluster.grow_at("region=eu", 1);
    check(&mut cluster, &[4, 5, 7], &[1, 2, 3]);
    cluster.silence(2, REPAIR);
    cluster.modes.insert(NodeId(3), NodeMode::Decommissioning);
    check(&mut cluster, &[4, 5, 7], &[1]);
}

#[test]
fn a_table_with_constraints_has_no_copy_elsewhere() {
    let mut cluster = two_regions();
    cluster.settle();
    cluster.govern(2, None, "region=eu", "");
    cluster.govern(3, None, "region=us", "");
    cluster.settle();
    assert_eq!([cluster.tier(2, "region"), cluster.tier(3, "region")], [["eu"; 3], ["us"; 3]]);
}

#[test]
fn a_node_elsewhere_votes_only_if_that_adds_voters() {
    let mut cluster = two_regions();
    cluster.settle();
    cluster.silence(2, REPAIR);
    cluster.silence(3, REPAIR);
    cluster.govern(2, Some(5), "", "");
    cluster.settle();
    assert_eq!(nodes_of(&cluster.ranges[1], ReplicaRole::Voter), [4, 5, 6]);
    cluster.grow_at("region=us", 1);
    cluster.settle();
    assert_eq!(nodes_of(&cluster.ranges[1], ReplicaRole::Voter), [1, 4, 5, 6, 7]);
}
