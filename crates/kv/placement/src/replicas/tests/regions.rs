//! The planner with several regions.

use super::*;

/// Nodes 1 to 3 are in `us`, and 4 to 6 in `eu`, which is the primary region.
fn two_regions() -> Cluster {
    let mut cluster = Cluster::empty(0);
    cluster.grow_at("region=us", 3);
    cluster.grow_at("region=eu", 3);
    (0..6).for_each(|_| cluster.add_range(&[1], 0));
    cluster.settle();
    cluster.regions.primary = Some("eu".to_owned());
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
        assert_eq!(Some(&*cluster.localities[&range.leader].tiers[0].1), cluster.regions.primary.as_deref());
    }
    assert_eq!(violations(&cluster.situation()), []);
    assert_eq!(lacking_voters(&cluster.situation()), []);
}

#[test]
fn the_voters_follow_the_primary_region() {
    let mut cluster = two_regions();
    check(&mut cluster, &[4, 5, 6], &[1, 2, 3]);
    cluster.regions.primary = Some("us".to_owned());
    let copied = cluster.settle().into_iter().filter(|it| it.contains("add a learner") || it.contains("remove"));
    assert_eq!(Vec::from_iter(copied), [""; 0], "the replicas change their roles, and keep their data");
    check(&mut cluster, &[1, 2, 3], &[4, 5, 6]);
    cluster.regions.primary = None;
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
    check(&mut cluster, &[4, 5, 7], &[1, 2]);
    cluster.modes.insert(NodeId(2), NodeMode::Decommissioning);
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

/// Three nodes each in `eu`, which is the primary region, in `us`, which is nearest to it, and in `ap`.
fn three_regions() -> Cluster {
    let mut cluster = Cluster::empty(0);
    ["region=ap", "region=eu", "region=us"].into_iter().for_each(|region| cluster.grow_at(region, 3));
    (0..6).for_each(|_| cluster.add_range(&[1], 0));
    cluster.regions.primary = Some("eu".to_owned());
    cluster.settle();
    (cluster.regions.survives_region, cluster.regions.nearest) = (true, Some("us".to_owned()));
    cluster
}

/// Settles, and checks each range's count of voters in `ap`, `eu` and `us`, and its leader's region.
#[track_caller]
fn check_regions(cluster: &mut Cluster, voters: [usize; 3], leader: &str) -> Vec<String> {
    let decisions = cluster.settle();
    let region = |node: u64| cluster.localities[&NodeId(node)].region().unwrap();
    for range in &cluster.ranges {
        let count = |name| nodes_of(range, ReplicaRole::Voter).into_iter().filter(|it| region(*it) == name).count();
        assert_eq!((["ap", "eu", "us"].map(count), region(range.leader.0)), (voters, leader));
    }
    decisions
}

#[test]
fn no_region_has_a_majority_of_a_cluster_that_survives_one() {
    let mut cluster = three_regions();
    let decisions = check_regions(&mut cluster, [1, 2, 2], "eu");
    assert!(decisions.iter().all(|it| !it.contains("add a learner")), "{decisions:?}");
    let is_far = |replica: &&ReplicaDescriptor| !(4..=6).contains(&replica.node.0);
    assert!(cluster.ranges.iter().all(|range| range.descriptor.replicas.iter().filter(is_far).count() == 6));
    assert_eq!((violations(&cluster.situation()), lacking_voters(&cluster.situation())), (vec![], vec![]));
    cluster.regions.nearest = Some("ap".to_owned());
    check_regions(&mut cluster, [2, 2, 1], "eu");
    cluster.regions.survives_region = false;
    check_regions(&mut cluster, [0, 3, 0], "eu");
}

#[test]
fn the_voters_and_leaders_return_with_the_primary_region() {
    let mut cluster = three_regions();
    cluster.settle();
    (4..=6).for_each(|node| cluster.silence(node, REPAIR));
    for range in cluster.ranges.iter().map(|range| range.descriptor.id).collect::<Vec<_>>() {
        let elected = nodes_of(cluster.range(range), ReplicaRole::Voter)[0];
        cluster.ranges.iter_mut().filter(|it| it.descriptor.id == range).for_each(|it| it.leader = NodeId(elected));
        cluster.report(range);
    }
    check_regions(&mut cluster, [2, 0, 3], "us");
    (4..=6).for_each(|node| cluster.silence(node, Duration::ZERO));
    check_regions(&mut cluster, [1, 2, 2], "eu");
}

#[test]
fn a_range_has_fewer_voters_if_more_would_not_survive_a_region() {
    let mut cluster = three_regions();
    cluster.modes.extend([2, 3, 8, 9].map(|node| (NodeId(node), NodeMode::Decommissioning)));
    check_regions(&mut cluster, [1, 1, 1], "eu");
}

#[test]
fn every_node_has_a_replica_of_a_global_table() {
    let mut cluster = Cluster::empty(0);
    cluster.grow_at("", 5);
    (0..3).for_each(|_| cluster.add_range(&[1], 0));
    cluster.govern(2, None, "", "");
    cluster.rules[0].1.is_global = true;
    cluster.settle();
    let counts = |cluster: &Cluster, at: usize| {
        [ReplicaRole::Voter, ReplicaRole::Learner].map(|role| nodes_of(&cluster.ranges[at], role).len())
    };
    assert_eq!([counts(&cluster, 1), counts(&cluster, 2)], [[3, 2], [3, 0]]);
    cluster.rules.clear();
    cluster.settle();
    assert_eq!(counts(&cluster, 1), [3, 0]);
}
