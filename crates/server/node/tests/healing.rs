//! Nodes that were away find their cluster and clean up, and the health checks say what is safe. All run in virtual time.

use std::time::Duration;

use keyspace::{NodeId, RangeId, SYSTEM_RANGE};
use node::Cluster;
use rpc::cluster::{ClusterRequest, NodeMode, RangeSummary, Wish};
use rpc::range::ReplicaRole;
use tokio::time::sleep;

use crate::cluster::{ask, cluster_state, key, limited, options, read, set_mode, start_in_virtual_time, until, write};

const USER_RANGE: RangeId = RangeId(2);

async fn eventually(what: &str, is_done: impl AsyncFn() -> bool) {
    limited(what, async {
        while !is_done().await {
            sleep(Duration::from_millis(50)).await;
        }
    })
    .await;
}

fn votes(range: &RangeSummary, node: NodeId) -> bool {
    range.descriptor.replicas.iter().any(|replica| replica.node == node && replica.role == ReplicaRole::Voter)
}

async fn carry_out(cluster: &Cluster, range: RangeId, wish: Wish) {
    let has_moved = |now: &RangeSummary| match wish {
        Wish::Leader { on } => now.leader == Some(on),
        Wish::Replica { from, to } => votes(now, to) && !votes(now, from),
    };
    eventually("a move", async || {
        let _may_be_too_early = ask(cluster, ClusterRequest::Move { range, wish }).await;
        cluster_state(cluster).ranges.iter().any(|now| now.descriptor.id == range && has_moved(now))
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_returning_node_finds_a_leader_that_joined_meanwhile() {
    let mut cluster = start_in_virtual_time(options(3)).await;
    cluster.stop(2).await;
    limited("growing", cluster.grow()).await.unwrap();
    carry_out(&cluster, SYSTEM_RANGE, Wish::Replica { from: NodeId(3), to: NodeId(4) }).await;
    carry_out(&cluster, SYSTEM_RANGE, Wish::Leader { on: NodeId(4) }).await;
    write(&cluster, 0, "a", "1").await;
    limited("returning", cluster.restart(2)).await.unwrap();
    assert_eq!(read(&cluster, 2, "a").await.as_deref(), Some("1"));
}

#[tokio::test(start_paused = true)]
async fn a_node_with_a_new_address_restores_the_quorum() {
    let mut cluster = start_in_virtual_time(options(3)).await;
    write(&cluster, 0, "a", "1").await;
    cluster.stop(1).await;
    cluster.stop(2).await;
    sleep(Duration::from_secs(2)).await;
    cluster.set_address(1, "elsewhere");
    limited("returning", cluster.restart(1)).await.unwrap();
    assert_eq!(read(&cluster, 1, "a").await.as_deref(), Some("1"));
}

#[tokio::test(start_paused = true)]
async fn a_returning_node_drops_the_replicas_of_ranges_that_have_moved_and_merged() {
    let mut cluster = start_in_virtual_time(options(3)).await;
    cluster.node(0).txn().split_at(key("m")).await.unwrap();
    write(&cluster, 0, "z", "1").await;
    until("splitting", || cluster.node(2).store().statuses().len() == 3).await;
    cluster.stop(2).await;
    for old in [3, 2, 1] {
        limited("growing", cluster.grow()).await.unwrap();
        set_mode(&cluster, old, NodeMode::Decommissioning).await;
    }
    until("moving", || {
        let ranges = cluster_state(&cluster).ranges;
        ranges.iter().filter(|range| range.descriptor.replicas.iter().all(|replica| replica.node.0 > 3)).count() == 3
    })
    .await;
    eventually("merging", async || cluster.node(3).merge(&key("a")).await.is_ok()).await;
    // The leaders stop repeating their notices.
    sleep(Duration::from_secs(8)).await;
    limited("returning", cluster.restart(2)).await.unwrap();
    until("dropping the replicas", || cluster.node(2).store().is_empty()).await;
    assert_eq!(read(&cluster, 2, "z").await.as_deref(), Some("1"));
}
