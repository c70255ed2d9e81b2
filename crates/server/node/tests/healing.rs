//! Nodes that were away find their cluster and clean up, and the health checks say what is safe. All run in virtual time.

use std::sync::Arc;
use std::time::Duration;

use keyspace::{NodeId, RangeId, SYSTEM_RANGE};
use node::Cluster;
use rpc::cluster::{ClusterRequest, NodeMode, RangeSummary, Wish};
use rpc::range::ReplicaRole;
use tokio::time::sleep;

use crate::cluster::{ask, cluster_state, key, limited, options, read, set_mode, start_in_virtual_time, until, write};
use crate::host::TestHost;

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

const DAY_MS: u64 = 24 * 3_600_000;

async fn launch_with_clock(cluster: &mut Cluster, index: usize, unix_ms: u64) {
    let mut host = TestHost::new(index as u64 + 2);
    host.start_ms = unix_ms;
    cluster.set_host(Arc::new(host));
    cluster.launch(index).await.unwrap();
}

/// How far a fresh timestamp is from the wall clock of the first node.
async fn oracle_error_ms(cluster: &Cluster) -> u64 {
    let fresh = cluster.node(0).placement().timestamps().fresh().await.unwrap().first;
    fresh.unix_ms().abs_diff(cluster.node(0).env().wall_ms())
}

#[tokio::test(start_paused = true)]
async fn an_oracle_with_a_wrong_wall_clock_keeps_the_time_of_the_majority() {
    for days in [30, -30] {
        let mut cluster = start_in_virtual_time(options(3)).await;
        cluster.stop(2).await;
        let wrong_ms = cluster.node(0).env().wall_ms().saturating_add_signed(days * DAY_MS.cast_signed());
        launch_with_clock(&mut cluster, 2, wrong_ms).await;
        carry_out(&cluster, SYSTEM_RANGE, Wish::Leader { on: NodeId(3) }).await;
        sleep(Duration::from_secs(15)).await;
        assert!(oracle_error_ms(&cluster).await < 100, "{days} days");
        assert!(cluster.node(2).placement().clock_offset() > Duration::from_millis(29 * DAY_MS));
        cluster.shut_down().await;
    }
}

#[tokio::test(start_paused = true)]
async fn timestamps_skip_a_downtime_once_a_majority_of_clocks_shows_it() {
    let mut cluster = start_in_virtual_time(options(3)).await;
    let later_ms = cluster.node(0).env().wall_ms() + 7 * DAY_MS;
    for index in 0..3 {
        cluster.stop(index).await;
    }
    launch_with_clock(&mut cluster, 0, later_ms).await;
    launch_with_clock(&mut cluster, 1, 0).await;
    assert!(oracle_error_ms(&cluster).await > 6 * DAY_MS, "either clock may be the wrong one");
    let now_ms = cluster.node(0).env().wall_ms();
    launch_with_clock(&mut cluster, 2, now_ms).await;
    eventually("catching up", async || oracle_error_ms(&cluster).await < 100).await;
}
