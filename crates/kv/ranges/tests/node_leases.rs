//! The leases of sleeping ranges, which the nodes' heartbeats renew (protocol.md, rule 79).

use std::time::Duration;

use keyspace::NodeId;
use keyspace::cluster_version::V10;
use rpc::range::AdminRequest;
use tokio::time::sleep;

use crate::cluster::{Client, Cluster, others};
use crate::leases::check_one_lease;

const RANGE: u64 = 2;

/// A range that is read all the time, with its leader. It has had time to fall asleep.
async fn read_only(seed: u64, version: u32) -> (Cluster, Client, u64) {
    let cluster = Cluster::new(seed, 3, |knobs| knobs.sleep_ticks = 20);
    (1..=3).for_each(|node| cluster.store(node).learn_cluster_version(version));
    let client = cluster.bootstrap(3).await;
    client.put("a", "1").await.unwrap();
    let leader = cluster.leader("a").await;
    client.get("a").await.unwrap();
    read_for(&cluster, leader, 6_000 + 30 * seed).await;
    (cluster, client, leader)
}

/// Returns the count of the messages that the range has sent meanwhile.
async fn read_for(cluster: &Cluster, leader: u64, ms: u64) -> u64 {
    let before = cluster.world.raft_messages();
    for _ in 0..ms / 30 {
        sleep(Duration::from_millis(30)).await;
        assert!(cluster.ask_node(leader, "a").await.is_some_and(|reply| reply.is_ok()), "no read waits for a quorum");
    }
    cluster.world.raft_messages() - before
}

/// Reads from the old leader until another one is elected.
async fn check_failover(cluster: &Cluster, old: u64) {
    for _ in 0..3_000 {
        let is_replaced = others(old).iter().any(|node| cluster.elected(*node, RANGE).is_some());
        check_one_lease(cluster, 1..=3);
        let has_served = cluster.ask_node(old, "a").await.is_some_and(|reply| reply.is_ok());
        if is_replaced {
            return assert!(!has_served, "a deposed leader has served a read");
        }
        sleep(Duration::from_millis(3)).await;
    }
    panic!("no other leader is elected");
}

#[tokio::test(start_paused = true)]
async fn a_range_without_writes_serves_reads_and_sends_nothing() {
    let (cluster, client, leader) = read_only(1, V10).await;
    assert_eq!(read_for(&cluster, leader, 90_000).await, 0);
    client.put("a", "2").await.unwrap();
    assert_eq!(client.get("a").await.unwrap().as_deref(), Some("2"));
    assert!(read_for(&cluster, leader, 6_000).await > 0);
    assert_eq!(read_for(&cluster, leader, 3_000).await, 0, "it sleeps again");
}

#[tokio::test(start_paused = true)]
async fn reads_keep_a_range_awake_until_all_nodes_can_pledge() {
    let (cluster, _, leader) = read_only(1, V10 - 1).await;
    assert!(read_for(&cluster, leader, 3_000).await > 0);
}

#[tokio::test(start_paused = true)]
async fn the_lease_of_an_isolated_sleeper_ends_before_an_election() {
    for seed in 0..5 {
        let (cluster, _, leader) = read_only(seed, V10).await;
        cluster.isolate(leader, true);
        check_failover(&cluster, leader).await;
    }
}

/// One follower misses the leader's node and campaigns. The other one still supports that node, which learns of neither.
#[tokio::test(start_paused = true)]
async fn a_follower_ends_its_support_before_it_votes() {
    for seed in 0..6 {
        let (cluster, _, leader) = read_only(seed, V10).await;
        cluster.cut_one_way(leader, others(leader)[seed as usize % 2]);
        cluster.lose_range_messages_of(leader);
        check_failover(&cluster, leader).await;
    }
}

/// The write ends the pledges, and the followers' nodes go on supporting the leader's.
#[tokio::test(start_paused = true)]
async fn a_leader_that_has_woken_does_not_rely_on_support() {
    for seed in 0..6 {
        let (cluster, client, leader) = read_only(seed, V10).await;
        client.put("a", "2").await.unwrap();
        sleep(Duration::from_millis(10)).await;
        cluster.lose_range_messages_of(leader);
        check_failover(&cluster, leader).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_restarted_follower_supports_no_earlier_pledge() {
    for seed in 0..4 {
        let (mut cluster, _, leader) = read_only(seed, V10).await;
        cluster.lose_range_messages_of(leader);
        others(leader).into_iter().for_each(|node| cluster.crash(node));
        others(leader).into_iter().for_each(|node| cluster.start(node));
        check_failover(&cluster, leader).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_sleeping_leader_is_transferred_at_once() {
    let (cluster, client, leader) = read_only(1, V10).await;
    let to = others(leader)[0];
    client.admin("a", AdminRequest::TransferLeader { to: NodeId(to) }).await.unwrap();
    for _ in 0..50 {
        check_one_lease(&cluster, 1..=3);
        sleep(Duration::from_millis(1)).await;
    }
    assert!(cluster.elected(to, RANGE).is_some() && cluster.leased(leader, RANGE).is_none());
}
