//! Nodes that were away find their cluster and clean up, and the health checks say what is safe. All run in virtual time.

use std::sync::Arc;
use std::time::Duration;

use keyspace::{NodeId, RangeId, SYSTEM_RANGE};
use node::{Cluster, ClusterOptions};
use rpc::Fate;
use rpc::cluster::{ClusterRequest, ManualMove, NodeMode, RangeSummary};
use rpc::range::ReplicaRole;
use tokio::time::sleep;

use crate::cluster::{ask, cluster_state, key, limited, options, read, set_mode, start_in_virtual_time, until, write};
use crate::host::TestHost;
use crate::sql_client::{connect, run};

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

async fn carry_out(cluster: &Cluster, range: RangeId, manual_move: ManualMove) {
    let has_moved = |now: &RangeSummary| match manual_move {
        ManualMove::Leader { on } => now.leader == Some(on),
        ManualMove::Replica { from, to } => votes(now, to) && !votes(now, from),
        ManualMove::Beside { .. } => unreachable!("only merges align ranges"),
    };
    eventually("a move", async || {
        let _may_be_too_early = ask(cluster, ClusterRequest::Move { range, manual_move }).await;
        cluster_state(cluster).ranges.iter().any(|now| now.descriptor.id == range && has_moved(now))
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_returning_node_finds_a_leader_that_joined_meanwhile() {
    let mut cluster = start_in_virtual_time(options(3)).await;
    cluster.stop(2).await;
    limited("growing", cluster.grow()).await.unwrap();
    carry_out(&cluster, SYSTEM_RANGE, ManualMove::Replica { from: NodeId(3), to: NodeId(4) }).await;
    carry_out(&cluster, SYSTEM_RANGE, ManualMove::Leader { on: NodeId(4) }).await;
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
        carry_out(&cluster, SYSTEM_RANGE, ManualMove::Leader { on: NodeId(3) }).await;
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

async fn until_healthy(cluster: &Cluster, index: usize) {
    eventually("becoming healthy", async || cluster.node(index).health().await.is_ok()).await;
}

#[tokio::test(start_paused = true)]
async fn a_rolling_restart_after_a_lost_disk_keeps_every_quorum() {
    let mut cluster = start_in_virtual_time(options(3)).await;
    cluster.stop(1).await;
    cluster.wipe(1);
    limited("joining", cluster.launch(1)).await.unwrap();
    assert_eq!(cluster.node(2).may_stop().await.unwrap_err(), "stopping n3 would leave r1, r2 without a quorum");
    until_healthy(&cluster, 1).await;
    for index in [2, 0] {
        cluster.stop(index).await;
        limited("writing", write(&cluster, 1, "a", "1")).await;
        assert!(cluster.node(1).may_stop().await.is_err());
        limited("restarting", cluster.restart(index)).await.unwrap();
        until_healthy(&cluster, index).await;
    }
    eventually("having a node to spare", async || cluster.node(1).may_stop().await.is_ok()).await;
    until("forgetting the lost node", || cluster_state(&cluster).nodes.len() == 3).await;
}

#[tokio::test(start_paused = true)]
async fn a_member_that_returns_at_the_address_of_a_dead_one_becomes_ready() {
    let mut cluster = start_in_virtual_time(options(3)).await;
    cluster.stop(2).await;
    cluster.stop(1).await;
    cluster.set_address(1, "node3");
    limited("returning", cluster.restart(1)).await.unwrap();
    until_healthy(&cluster, 1).await;
    assert!(cluster.node(0).may_stop().await.is_err());
}

#[tokio::test(start_paused = true)]
async fn a_drained_node_counts_for_no_quorum() {
    let cluster = start_in_virtual_time(options(3)).await;
    set_mode(&cluster, 3, NodeMode::Draining { life: Default::default() }).await;
    sleep(Duration::from_secs(5)).await;
    assert_eq!(cluster.node(1).may_stop().await.unwrap_err(), "stopping n2 would leave r1, r2 without a quorum");
    assert_eq!(cluster.node(2).may_stop().await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn a_node_that_responds_but_does_not_replicate_counts_for_no_quorum() {
    let cluster = start_in_virtual_time(options(3)).await;
    carry_out(&cluster, USER_RANGE, ManualMove::Leader { on: NodeId(1) }).await;
    eventually("having a node to spare", async || cluster.node(1).may_stop().await.is_ok()).await;
    cluster.network().set_message_filter(|passage| {
        if passage.is_raft && passage.to == "node3" { Fate::Drop } else { Fate::Deliver }
    });
    write(&cluster, 0, "a", "1").await;
    sleep(Duration::from_secs(2)).await;
    assert_eq!(cluster.node(1).may_stop().await.unwrap_err(), "stopping n2 would leave r1, r2 without a quorum");
    assert_eq!(cluster.node(2).may_stop().await, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn the_status_names_drained_nodes_and_a_node_that_may_be_cut_off() {
    let cluster = start_in_virtual_time(options(3)).await;
    set_mode(&cluster, 2, NodeMode::Draining { life: Default::default() }).await;
    let status = cluster.node(0).status().await;
    assert_eq!(status["summary"], "Working. Can lose 1 more node without losing data or availability. n2 is draining.");
    assert_eq!(status["nodes"][1]["state"], "draining");
    eventually("draining", async || cluster.node(0).status().await["nodes"][1]["state"] == "drained").await;
    cluster.network().isolate(&[cluster.address(2)]);
    limited("noticing", cluster.node(2).sql().gate.until_quorum_is_lost()).await;
    assert!(cluster.node(2).status().await["summary"].to_string().contains("n3 is cut off"));
}

#[tokio::test(start_paused = true)]
async fn a_distant_gateway_writes_a_row_that_is_read_constantly() {
    let cluster = start_in_virtual_time(ClusterOptions { knobs: Default::default(), ..options(3) }).await;
    for range in [SYSTEM_RANGE, USER_RANGE] {
        carry_out(&cluster, range, ManualMove::Leader { on: NodeId(1) }).await;
    }
    cluster.network().set_message_filter(|_| Fate::Delay(Duration::from_millis(60)));
    let reading = async {
        while read(&cluster, 0, "a").await.is_none() {
            sleep(Duration::from_millis(10)).await;
        }
    };
    tokio::join!(reading, write(&cluster, 1, "a", "1"));
}

#[tokio::test(start_paused = true)]
async fn a_drain_does_not_undo_a_decommission() {
    let mut cluster = start_in_virtual_time(options(3)).await;
    let (client, state) = (connect(cluster.node(0)).await, "SELECT state FROM cairn.nodes WHERE node_id = 3");
    set_mode(&cluster, 3, NodeMode::Decommissioning).await;
    assert_eq!(run(&client, "CALL cairn.force_drain_node(3)").await, "55000");
    limited("growing", cluster.grow()).await.unwrap();
    eventually("leaving", async || run(&client, state).await == "decommissioned").await;
    client.batch_execute("CALL cairn.drain_node(3)").await.unwrap();
    assert_eq!(run(&client, state).await, "decommissioned");
}

#[tokio::test(start_paused = true)]
async fn a_gateway_that_has_missed_a_merge_splits_again() {
    let cluster = start_in_virtual_time(options(3)).await;
    cluster.node(0).txn().split_at(key("m")).await.unwrap();
    eventually("merging", async || cluster.node(1).merge(&key("a")).await.is_ok()).await;
    cluster.node(0).txn().split_at(key("m")).await.unwrap();
    assert_eq!(*cluster.node(1).txn().describe(&key("m")).await.unwrap().spans.start(), key("m"));
}
