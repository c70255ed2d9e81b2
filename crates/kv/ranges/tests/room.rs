//! Nearly full disks: writes need a majority with free space, and a full follower leaves the entries to the others.

use std::time::Duration;

use crate::cluster::{self, Client, Cluster};
use keyspace::{NodeId, ReplicaId};
use rpc::KvError;
use rpc::range::AdminRequest;

const PLENTY_MIB: u64 = 10_000;
/// Below the reserve of 256 MiB.
const LOW_MIB: u64 = 200;
const FULL_MIB: u64 = 100;

async fn three_nodes(seed: u64) -> (Cluster, Client) {
    let mut cluster = Cluster::new(seed, 3, |_| {});
    for node in 1..=3 {
        cluster.set_free_mib(node, PLENTY_MIB);
        // A store checks at its start whether its disk reports free space.
        cluster.restart(node).await;
    }
    let client = cluster.bootstrap(3).await;
    client.put("k", "before").await.unwrap();
    (cluster, client)
}

/// Fills or frees disks, and reports that to all nodes as the leader of the system range would.
async fn fill(cluster: &Cluster, nodes: &[u64], free_mib: u64) {
    nodes.iter().for_each(|node| cluster.set_free_mib(*node, free_mib));
    tokio::time::sleep(Duration::from_secs(2)).await;
    let low = || (1..=3).filter(|node| cluster.store(*node).low_disk().is_some()).map(NodeId);
    (1..=3).for_each(|node| cluster.store(node).learn_low_disks(low().collect()));
}

#[tokio::test(start_paused = true)]
async fn writes_are_refused_when_no_majority_has_free_space() {
    let (cluster, client) = three_nodes(1).await;
    let leader = cluster.leader("k").await;
    let others = [1 + leader % 3, 1 + (leader + 1) % 3];
    fill(&cluster, &[leader], LOW_MIB).await;
    client.put("k", "the others have room").await.unwrap();
    fill(&cluster, &others[..1], LOW_MIB).await;
    let refused = client.put("k", "only one has").await;
    assert!(matches!(refused, Err(KvError::DiskFull { .. })), "{refused:?}");
    let txn = cluster.world.txn();
    client.commit(txn, txn.start(), &[("k", None)]).await.unwrap();

    fill(&cluster, &[leader], PLENTY_MIB).await;
    client.put("k", "a majority again").await.unwrap();
    fill(&cluster, &[leader], FULL_MIB).await;
    fill(&cluster, &others, PLENTY_MIB).await;
    let refused = client.put("k", "the leader has to keep it, too").await;
    assert!(matches!(refused, Err(KvError::DiskFull { .. })), "{refused:?}");
}

#[tokio::test(start_paused = true)]
async fn a_full_follower_catches_up_when_it_has_space() {
    let (cluster, client) = three_nodes(2).await;
    let leader = cluster.leader("k").await;
    let [follower, other] = [1 + leader % 3, 1 + (leader + 1) % 3];
    fill(&cluster, &[follower], FULL_MIB).await;
    let applied = |node: u64| cluster.replica(node, 2).unwrap().1;
    let before = applied(follower);
    for n in 0..50 {
        client.put(&format!("k{n}"), "value").await.unwrap();
    }
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert_eq!(applied(follower), before);
    assert!(applied(other) >= before + 50);

    // Only deletions follow, which all replicas must accept.
    fill(&cluster, &[other], FULL_MIB).await;
    let txn = cluster.world.txn();
    client.commit(txn, txn.start(), &[("k0", None)]).await.unwrap();
    cluster.check_replicas_agree("k").await;
    fill(&cluster, &[follower, other], PLENTY_MIB).await;
    client.put("k", "after").await.unwrap();
    cluster.check_replicas_agree("k").await;
}

#[tokio::test(start_paused = true)]
async fn a_full_follower_appends_when_the_quorum_needs_it() {
    let (mut cluster, client) = three_nodes(3).await;
    let leader = cluster.leader("k").await;
    let [follower, other] = [1 + leader % 3, 1 + (leader + 1) % 3];
    fill(&cluster, &[follower], FULL_MIB).await;
    client.put("k", "without it").await.unwrap();
    cluster.crash(other);
    for node in [leader, follower] {
        cluster.store(node).learn_silent([NodeId(other)].into());
    }
    client.put("k", "with it").await.unwrap();
}

/// The leader is a majority of the new voters, but cannot end the joint configuration without one of the old ones.
#[tokio::test(start_paused = true)]
async fn full_followers_append_until_their_removal_is_complete() {
    let (cluster, client) = three_nodes(4).await;
    let leader = cluster.leader("k").await;
    let removed = [1 + leader % 3, 1 + (leader + 1) % 3];
    fill(&cluster, &removed, FULL_MIB).await;
    let remove = removed.map(|node| ReplicaId(200 + node)).to_vec();
    client.admin("k", AdminRequest::ChangeReplicas { add: Vec::new(), remove }).await.unwrap();
    cluster::until("the removal", || removed.iter().all(|node| cluster.replica(*node, 2).is_none())).await;
    client.put("k", "after").await.unwrap();
}
