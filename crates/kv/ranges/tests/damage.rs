//! Divergent and unreadable replicas are detected, quarantined and replaced.

use std::time::Duration;

use crate::cluster::{Client, Cluster, filled, replica, until};
use keyspace::{NodeId, RangeId, ReplicaId};
use rpc::range::*;

const RANGE: RangeId = RangeId(2);

/// Replaces the damaged replica, as placement would.
async fn rebuild(cluster: &Cluster, client: &Client, node: u64, number: u64) {
    let old = ReplicaId(200 + node);
    client.admin("k", AdminRequest::ChangeReplicas { add: vec![], remove: vec![old] }).await.unwrap();
    let learner = replica(node, number, ReplicaRole::Learner);
    client.admin("k", AdminRequest::ChangeReplicas { add: vec![learner], remove: vec![] }).await.unwrap();
    for _ in 0..100 {
        let voter = replica(node, number, ReplicaRole::Voter);
        if client.admin("k", AdminRequest::ChangeReplicas { add: vec![voter], remove: vec![] }).await.is_ok() {
            return cluster.check_replicas_agree("k").await;
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    panic!("the new replica does not catch up");
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_differs_is_found_and_replaced() {
    for seed in 0..4 {
        let (mut cluster, client) = filled(300 + seed, 3).await;
        let leader = cluster.leader("k").await;
        let ids = |nodes: &[u64]| nodes.iter().map(|node| ReplicaId(200 + node)).collect::<Vec<_>>();
        // Writes go on meanwhile: each replica takes its checksum at the same entry.
        let writing = async {
            for n in 0..200 {
                client.put("busy", &n.to_string()).await.unwrap();
            }
        };
        let store = cluster.store(leader);
        let (found, ()) = tokio::join!(store.compare_replicas(RANGE), writing);
        let found = found.unwrap();
        assert_eq!((found.agree, found.differ), (ids(&[1, 2, 3]), vec![]));

        let follower = 1 + leader % 3;
        cluster.falsify(follower, "k07");
        let found = cluster.store(leader).compare_replicas(RANGE).await.unwrap();
        assert_eq!(found.differ, ids(&[follower]));
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(cluster.store(follower).defects().len(), 1);
        client.put("k", "after").await.unwrap();
        // The quarantine is durable.
        tokio::time::sleep(Duration::from_secs(2)).await;
        cluster.restart(follower).await;
        tokio::time::sleep(Duration::from_secs(2)).await;
        assert_eq!(cluster.store(follower).defects().len(), 1);
        rebuild(&cluster, &client, follower, 900 + seed).await;
        assert!(cluster.store(follower).defects().is_empty());
    }
}

/// A branch may still read such a version.
#[tokio::test(start_paused = true)]
async fn versions_below_the_gc_threshold_are_compared() {
    let (cluster, client) = filled(305, 3).await;
    let leader = cluster.leader("k").await;
    let (store, follower) = (cluster.store(leader), 1 + leader % 3);
    store.raise_gc_threshold(RANGE, client.put("k07", "newer").await.unwrap()).await.unwrap();
    tokio::time::sleep(Duration::from_secs(1)).await;
    cluster.falsify_version(follower, "k07", 1);
    assert_eq!(store.compare_replicas(RANGE).await.unwrap().differ, [ReplicaId(200 + follower)]);
}

#[tokio::test(start_paused = true)]
async fn a_divergent_leader_steps_down() {
    let (cluster, client) = filled(310, 3).await;
    let leader = cluster.leader("k").await;
    cluster.falsify(leader, "k07");
    let found = cluster.store(leader).compare_replicas(RANGE).await.unwrap();
    assert_eq!(found.differ, [ReplicaId(200 + leader)]);
    assert_eq!(client.get("k07").await.unwrap().as_deref(), Some("7"), "another one answers");
    assert_ne!(cluster.leader("k").await, leader);
    rebuild(&cluster, &client, leader, 910).await;
}

/// A snapshot copies the leader's damage to a learner, which replaces a healthy voter during the consistency check.
#[tokio::test(start_paused = true)]
async fn removing_two_divergent_replicas_keeps_the_quorum() {
    let cluster = Cluster::new(311, 4, |_| {});
    let client = cluster.bootstrap(3).await;
    client.put("k", "right").await.unwrap();
    let leader = cluster.leader("k").await;
    let (leaves, stays) = (1 + leader % 3, 1 + (leader + 1) % 3);
    cluster.falsify(leader, "k");
    let add = vec![replica(4, 204, ReplicaRole::Learner)];
    client.admin("k", AdminRequest::ChangeReplicas { add, remove: vec![] }).await.unwrap();
    tokio::time::sleep(Duration::from_secs(5)).await;

    cluster.slow_down(stays, Duration::from_secs(2));
    let replace = async {
        tokio::time::sleep(Duration::from_millis(500)).await;
        cluster.slow_down(stays, Duration::ZERO);
        let (add, remove) = (vec![replica(4, 204, ReplicaRole::Voter)], vec![ReplicaId(200 + leaves)]);
        client.admin("k", AdminRequest::ChangeReplicas { add, remove }).await.unwrap();
    };
    let store = cluster.store(leader);
    let (found, ()) = tokio::join!(store.compare_replicas(RANGE), replace);
    assert_eq!(found.unwrap().differ, [ReplicaId(200 + leader), ReplicaId(204)]);
    until("removing both", || [leader, 4].iter().all(|node| cluster.store(*node).is_empty())).await;
    assert_eq!(client.get("k").await.unwrap().as_deref(), Some("right"));
    client.put("k", "after").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_failed_removal_of_divergent_replicas_is_an_error() {
    let cluster = Cluster::new(312, 5, |_| {});
    cluster.bootstrap(5).await;
    cluster.client().put("k", "right").await.unwrap();
    tokio::time::sleep(Duration::from_secs(2)).await;
    let leader = cluster.leader("k").await;
    let others: Vec<u64> = (1..=5).filter(|node| *node != leader).collect();
    cluster.falsify(others[0], "k");
    cluster.falsify(others[1], "k");

    // The quorum is lost while the last checksum is waited for.
    cluster.slow_down(others[0], Duration::from_secs(2));
    let lose_quorum = async {
        tokio::time::sleep(Duration::from_millis(500)).await;
        others[1..].iter().for_each(|node| cluster.isolate(*node, true));
    };
    let store = cluster.store(leader);
    let (found, ()) = tokio::join!(store.compare_replicas(RANGE), lose_quorum);
    assert!(matches!(&found, Err(rpc::KvError::Corrupt { what }) if what.contains("may still be in use")), "{found:?}");
}

#[tokio::test(start_paused = true)]
async fn a_leader_that_cannot_read_steps_down() {
    let (cluster, client) = filled(320, 3).await;
    let leader = cluster.leader("k").await;
    cluster.damage_next_read(leader);
    assert_eq!(client.get("k07").await.unwrap().as_deref(), Some("7"));
    assert_ne!(cluster.leader("k").await, leader);
    assert_eq!(cluster.store(leader).defects().len(), 1);
}

#[tokio::test(start_paused = true)]
async fn a_new_leader_that_cannot_read_steps_down() {
    let (cluster, client) = filled(321, 3).await;
    let next = 1 + cluster.leader("k").await % 3;
    client.admin("k", AdminRequest::TransferLeader { to: NodeId(next) }).await.unwrap();
    tokio::time::sleep(Duration::from_millis(100)).await;
    assert_eq!(cluster.leader("k").await, next);
    cluster.damage_next_read(next);
    assert_eq!(client.get("k07").await.unwrap().as_deref(), Some("7"));
    assert_eq!(cluster.store(next).defects().len(), 1);
}

/// A damaged replica that was replaced elsewhere is destroyed, although it hears nothing from its range.
#[tokio::test(start_paused = true)]
async fn a_damaged_replica_that_was_removed_is_destroyed() {
    let (cluster, client) = filled(330, 3).await;
    let leader = cluster.leader("k").await;
    let follower = 1 + leader % 3;
    cluster.falsify(follower, "k07");
    cluster.store(leader).compare_replicas(RANGE).await.unwrap();
    let remove = vec![ReplicaId(200 + follower)];
    client.admin("k", AdminRequest::ChangeReplicas { add: vec![], remove }).await.unwrap();
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert!(cluster.store(follower).is_empty(), "{:?}", cluster.store(follower).statuses());
    assert_eq!(cluster.store(leader).lookup(&"k".into()).unwrap().1, Some(NodeId(leader)));
}

#[tokio::test(start_paused = true)]
async fn a_node_stops_if_a_bad_block_prevents_a_new_replica() {
    let cluster = Cluster::new(340, 2, |_| {});
    cluster.bootstrap(1).await;
    *cluster.world.ended.lock() = Some(Vec::new());
    cluster.damage_next_read(2);
    let add = vec![replica(2, 202, ReplicaRole::Learner)];
    cluster.client().admin("k", AdminRequest::ChangeReplicas { add, remove: vec![] }).await.unwrap();
    tokio::time::sleep(Duration::from_secs(3)).await;
    let ended = cluster.world.ended.lock().take().unwrap().concat();
    assert!(ended.contains("no replica of r2 can be made"), "{ended:?}");
}

#[tokio::test(start_paused = true)]
async fn a_comparison_without_a_majority_does_not_mark_the_leader_as_damaged() {
    let (cluster, client) = filled(350, 3).await;
    let leader = cluster.leader("k").await;
    cluster.falsify(1 + leader % 3, "k07");
    cluster.falsify(1 + (leader + 1) % 3, "k08");
    client.admin("k", AdminRequest::Compare { id: 1 }).await.unwrap();
    tokio::time::sleep(Duration::from_secs(5)).await;
    let outcome = client.admin("k", AdminRequest::Compare { id: 1 }).await;
    tokio::time::sleep(Duration::from_secs(1)).await;
    assert_eq!(cluster.store(leader).defects(), []);
    assert!(matches!(outcome, Err(rpc::KvError::Corrupt { .. })), "{outcome:?}");
}
