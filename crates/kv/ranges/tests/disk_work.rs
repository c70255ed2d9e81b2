//! The disk work of a node with many ranges: what the log loop leaves to other threads, shared flushes, and the limits of the log
//! and the inbox.

use std::time::Duration;

use bytes::Bytes;
use futures::FutureExt;
use futures::future::join_all;
use keyspace::{Key, NodeId, RangeId, ReplicaId, Span};
use ranges::peer_message::PeerMessage;
use rpc::range::{AdminRequest, IngestRequest, RangeBody, ReplicaRole};
use tokio::time::sleep;

use crate::cluster::{Client, Cluster, replica, settle, split_at, until};

const FIRST: u64 = 10;

fn key(range: u64) -> String {
    format!("k{range}")
}

async fn bootstrap(cluster: &Cluster, replicas: u64, ranges: u64) -> Vec<u64> {
    let span = |range| Span::new(Key::from(&*key(range)), Key::from(&*key(range + 1)));
    let ranges = FIRST..FIRST + ranges;
    cluster.bootstrap_ranges(replicas, &ranges.clone().map(|range| (range, span(range))).collect::<Vec<_>>()).await;
    for range in ranges.clone() {
        cluster.client().put(&key(range), "value").await.unwrap();
    }
    ranges.collect()
}

async fn add_learner(cluster: &Cluster, range: u64, node: u64) {
    let add = vec![replica(node, 100 * range + node, ReplicaRole::Learner)];
    cluster.client().admin(&key(range), AdminRequest::ChangeReplicas { add, remove: vec![] }).await.unwrap();
    until("a snapshot", || cluster.replica(node, range).is_some_and(|(_, applied)| applied > 0)).await;
}

async fn ingest(client: &Client, key: &str) {
    let mut rows = keyspace::BlockBuilder::default();
    let write =
        keyspace::PackedWrite { value: Some(b"ingested"), changes_key: false, must_be_absent: false, is_locked: false };
    rows.push(key.as_bytes(), |out| write.encode(out));
    let request =
        IngestRequest { at: client.0.now(), run: rows.finish().unwrap().bytes().clone(), is_inherited: false };
    client.0.ask(&key.into(), RangeBody::Ingest(request)).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn the_log_loop_of_a_leader_never_waits_for_the_disk() {
    let mut cluster = Cluster::new(1, 3, |_| {});
    bootstrap(&cluster, 3, 1).await;
    let (client, leader) = (cluster.client(), cluster.leader(&key(FIRST)).await);
    let follower = leader % 3 + 1;
    let before = cluster.calls(leader).waits_in_place();

    // A range of which it is the sole voter, and one that it receives.
    for (range, node) in [(20, leader), (30, follower)] {
        let mut descriptor = cluster.store(leader).status(RangeId(FIRST)).unwrap().descriptor;
        (descriptor.id, descriptor.replicas) = (RangeId(range), vec![replica(node, range, ReplicaRole::Voter)]);
        descriptor.spans = Span::new(Key::from(&*key(range)), Key::from(&*key(range + 1))).into();
        cluster.store(node).bootstrap(vec![descriptor]).await.unwrap();
        client.put(&key(range), "value").await.unwrap();
    }
    add_learner(&cluster, 30, leader).await;

    cluster.crash(follower);
    sleep(Duration::from_secs(3)).await;
    ingest(&client, "k10a").await;
    let right_replicas = (51..=53).map(ReplicaId).collect();
    client.admin("k10", AdminRequest::Split { at: "k10m".into(), right: RangeId(5), right_replicas }).await.unwrap();
    cluster.start(follower);
    sleep(Duration::from_secs(3)).await;
    cluster.check_replicas_agree("k10").await;
    assert_eq!(client.get("k10a").await.unwrap().as_deref(), Some("ingested"));
    assert!(cluster.calls(leader).count("entries") > 0, "the follower has caught up from the leader's disk");
    assert_eq!(cluster.calls(leader).waits_in_place()[before.len()..], [""; 0]);
}

#[tokio::test(start_paused = true)]
async fn new_replicas_need_no_flush_and_survive_a_crash_before_the_next() {
    let mut cluster = Cluster::new(2, 2, |_| {});
    let ranges = bootstrap(&cluster, 1, 40).await;
    join_all(ranges.iter().map(|range| add_learner(&cluster, *range, 2))).await;
    for range in &ranges {
        cluster.client().put(&key(*range), "newer").await.unwrap();
    }
    assert_eq!(cluster.calls(2).count("flush"), 0);
    cluster.isolate(2, true);
    cluster.restart(2).await;
    assert!(ranges.iter().all(|range| cluster.replica(2, *range).is_some_and(|(_, applied)| applied > 0)));
    cluster.isolate(2, false);
    for range in ranges {
        cluster.check_replicas_agree(&key(range)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn removals_wait_for_one_flush_unless_a_replica_returns() {
    let cluster = Cluster::new(7, 2, |_| {});
    let ranges = bootstrap(&cluster, 1, 10).await;
    join_all(ranges.iter().map(|range| add_learner(&cluster, *range, 2))).await;
    let remove = async |range: u64| {
        let change = AdminRequest::ChangeReplicas { add: vec![], remove: vec![ReplicaId(100 * range + 2)] };
        cluster.client().admin(&key(range), change).await.unwrap();
        until("the removal", || cluster.replica(2, range).is_none()).await;
    };
    let before = cluster.calls(2).count("flush");
    let flushes = || cluster.calls(2).count("flush") - before;
    for range in &ranges[1..] {
        remove(*range).await;
    }
    assert_eq!(flushes(), 0);
    sleep(Duration::from_secs(31)).await;
    assert_eq!((flushes(), cluster.log_bytes(2, &ranges[1..])), (1, 0));

    remove(FIRST).await;
    let add = vec![replica(2, 5000, ReplicaRole::Learner)];
    cluster.client().admin(&key(FIRST), AdminRequest::ChangeReplicas { add, remove: vec![] }).await.unwrap();
    sleep(Duration::from_secs(10)).await;
    assert!(cluster.replica(2, FIRST).is_some_and(|(_, applied)| applied > 0));
}

#[tokio::test(start_paused = true)]
async fn a_restart_does_not_install_a_snapshot_from_the_chunks_of_a_later_one() {
    for seed in 0..4 {
        let mut cluster = Cluster::new(seed, 2, |_| {});
        bootstrap(&cluster, 1, 1).await;
        add_learner(&cluster, FIRST, 2).await;
        let chunk = PeerMessage::Chunk { id: 1, number: 0, data: Bytes::from_static(b"of another snapshot") };
        let envelope = chunk.envelope(RangeId(FIRST), (NodeId(1), ReplicaId(1001)), (NodeId(2), ReplicaId(1002)));
        cluster.store(2).raft(vec![envelope]);
        until("the chunk", || cluster.has_parts(2, FIRST)).await;
        cluster.sync(2);
        cluster.restart(2).await;
        cluster.check_replicas_agree("k10").await;
        assert_eq!(cluster.store(2).defects(), []);
        [1, 2].into_iter().for_each(|node| cluster.crash(node));
    }
}

/// A restart would bring the removed replica back, and repeat its removal over the keys of the new one.
#[tokio::test(start_paused = true)]
async fn a_removal_is_durable_before_a_snapshot_of_its_keys_is_accepted() {
    const RIGHT: u64 = 5;
    for seed in 0..4 {
        let mut cluster = Cluster::new(seed, 2, |_| {});
        bootstrap(&cluster, 1, 1).await;
        let client = cluster.client();
        add_learner(&cluster, FIRST, 2).await;
        cluster.store(2).reclaim_disk_space().await.unwrap();
        client.admin("k10", AdminRequest::ChangeReplicas { add: vec![], remove: vec![ReplicaId(1002)] }).await.unwrap();
        until("the removal", || cluster.replica(2, FIRST).is_none()).await;

        client.admin("k10", split_at("k10m", RIGHT, 1)).await.unwrap();
        client.put("k10x", "value").await.unwrap();
        let add = vec![replica(2, 502, ReplicaRole::Learner)];
        client.admin("k10x", AdminRequest::ChangeReplicas { add, remove: vec![] }).await.unwrap();
        until("the snapshot", || cluster.replica(2, RIGHT).is_some_and(|(_, applied)| applied > 0)).await;
        cluster.restart(2).await;
        assert_eq!(cluster.replica(2, FIRST), None, "seed {seed}");
        sleep(Duration::from_secs(3)).await;
        cluster.check_replicas_agree("k10x").await;
        [1, 2].into_iter().for_each(|node| cluster.crash(node));
    }
}

/// The power fails at each moment of a replica's creation, its first snapshot and a run that follows.
#[tokio::test(start_paused = true)]
async fn a_new_replica_survives_a_crash_at_any_step() {
    for step in 0..40 {
        let mut cluster = Cluster::new(step, 2, |_| {});
        bootstrap(&cluster, 1, 1).await;
        cluster.slow_down(2, Duration::from_millis(50));
        let (client, add) = (cluster.client(), vec![replica(2, 1002, ReplicaRole::Learner)]);
        client.admin("k10", AdminRequest::ChangeReplicas { add, remove: vec![] }).await.unwrap();
        until("its creation", || cluster.replica(2, FIRST).is_some()).await;
        for run in 0..step {
            tokio::join!(async { ingest(&client, &format!("k10-{run:02}")).await }, sleep(Duration::from_millis(25)));
        }
        cluster.restart(2).await;
        until("catching up", || cluster.store(2).applied(RangeId(FIRST)) == cluster.store(1).applied(RangeId(FIRST)))
            .await;
        cluster.check_replicas_agree("k10").await;
        assert_eq!(cluster.store(2).defects(), []);
        [1, 2].into_iter().for_each(|node| cluster.crash(node));
    }
}

#[tokio::test(start_paused = true)]
async fn a_run_that_is_measured_before_it_is_applied_counts_once() {
    let cluster = Cluster::new(6, 1, |_| {});
    bootstrap(&cluster, 1, 1).await;
    let (client, store) = (cluster.client(), cluster.store(1));
    cluster.slow_down(1, Duration::from_millis(400));
    let measure = async {
        // The run is encoded, and its ingestion has begun.
        sleep(Duration::from_millis(500)).await;
        cluster.always(1, &["writes_are_stalled"]);
        until("the ingestion", || cluster.calls(1).count("ingest") > 0).await;
        assert_eq!(store.status(RangeId(FIRST)).unwrap().keys, 1, "the run is not applied yet");
        cluster.always(1, &[]);
        store.measure(RangeId(FIRST)).await.unwrap()
    };
    let ((), measured) = tokio::join!(ingest(&client, "k10a"), measure);
    let status = store.status(RangeId(FIRST)).unwrap();
    assert_eq!((status.keys, status.size_bytes), (2, measured.bytes));
}

/// Node 2 has a backlog of runs before a split. For some length of it, the split is applied during the flush for a snapshot.
#[tokio::test(start_paused = true)]
async fn a_split_is_durable_before_a_later_snapshot_is_accepted() {
    const RIGHT: u64 = 5;
    let mut splits = 0;
    for runs in 0..12 {
        let mut cluster = Cluster::new(runs, 2, |_| {});
        bootstrap(&cluster, 1, 1).await;
        add_learner(&cluster, FIRST, 2).await;
        cluster.store(2).reclaim_disk_space().await.unwrap();
        cluster.lose_snapshots(RIGHT, true);
        cluster.slow_down(2, Duration::from_millis(900));
        let client = cluster.client();
        for run in 0..4 + runs {
            ingest(&client, &format!("k10-{run:02}")).await;
        }
        let right_replicas = vec![ReplicaId(51), ReplicaId(52)];
        let split = AdminRequest::Split { at: "k10m".into(), right: RangeId(RIGHT), right_replicas };
        client.admin("k10", split).await.unwrap();
        settle().await;
        cluster.isolate(2, true);
        client.put("k10", "newer").await.unwrap();
        sleep(Duration::from_secs(3)).await;
        cluster.store(1).reclaim_disk_space().await.unwrap();
        cluster.isolate(2, false);

        let has_split = |cluster: &Cluster| cluster.replica(2, RIGHT).is_some_and(|(_, applied)| applied > 0);
        until("the snapshot", || cluster.is_installing(2, FIRST)).await;
        let had_split = has_split(&cluster);
        cluster.isolate(2, true);
        cluster.restart(2).await;
        assert_eq!(has_split(&cluster), had_split, "after {runs} runs");
        splits += u32::from(had_split);
        [1, 2].into_iter().for_each(|node| cluster.crash(node));
    }
    assert!((1..12).contains(&splits), "the split must come first only with the shorter backlogs: {splits}");
}

/// Node 1 leads ten ranges, and writes 100 kB to each while their learners on node 2 are down.
async fn write_past_a_dead_node(cluster: &mut Cluster) -> Vec<u64> {
    cluster.set_free_mib(1, 10_000);
    let ranges = bootstrap(cluster, 1, 10).await;
    join_all(ranges.iter().map(|range| add_learner(cluster, *range, 2))).await;
    sleep(Duration::from_secs(1)).await;
    cluster.crash(2);
    sleep(Duration::from_secs(3)).await;
    for range in ranges.repeat(10) {
        cluster.client().put(&key(range), &"v".repeat(10_000)).await.unwrap();
    }
    settle().await;
    ranges
}

#[tokio::test(start_paused = true)]
async fn the_logs_of_a_node_have_a_total_limit() {
    let mut cluster = Cluster::new(3, 2, |knobs| (knobs.log_total_bytes, knobs.flush_bytes) = (600_000, 50_000));
    let ranges = write_past_a_dead_node(&mut cluster).await;
    let bytes = cluster.log_bytes(1, &ranges);
    assert!((1..=350_000).contains(&bytes), "{bytes} bytes");
    cluster.start(2);
    sleep(Duration::from_secs(3)).await;
    for range in ranges {
        cluster.check_replicas_agree(&key(range)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_frees_its_logs_on_request_and_on_a_low_disk() {
    for is_requested in [true, false] {
        let mut cluster = Cluster::new(4, 2, |_| {});
        let ranges = write_past_a_dead_node(&mut cluster).await;
        assert!(cluster.log_bytes(1, &ranges) > 1_000_000);
        if is_requested {
            cluster.store(1).reclaim_disk_space().await.unwrap();
        } else {
            cluster.set_free_mib(1, 200);
            sleep(Duration::from_secs(4)).await;
        }
        assert_eq!(cluster.log_bytes(1, &ranges), 0);
        cluster.restart(1).await;
        assert_eq!(cluster.client().get("k19").await.unwrap().unwrap().len(), 10_000);
    }
}

#[tokio::test(start_paused = true)]
async fn a_full_inbox_holds_up_data_but_no_heartbeat() {
    let store = Cluster::new(5, 1, |_| {}).store(1);
    let batch =
        |message: PeerMessage| vec![message.envelope(RangeId(2), (NodeId(2), ReplicaId(2)), (NodeId(1), ReplicaId(1)))];
    let chunk = batch(PeerMessage::Chunk { id: 1, number: 0, data: Bytes::from(vec![0; 1 << 20]) });
    // The log loop does not run until this task waits.
    let accepted =
        (0..100).take_while(|_| store.raft_capacity(&chunk).is_none()).inspect(|_| store.raft(chunk.clone()));
    assert_eq!(accepted.count(), 16);
    for (kind, waits) in
        [(raft::prelude::MessageType::MsgAppend, true), (raft::prelude::MessageType::MsgHeartbeat, false)]
    {
        let message = raft::prelude::Message { msg_type: kind as i32, ..Default::default() };
        assert_eq!(store.raft_capacity(&batch(PeerMessage::Raft(message))).is_some(), waits);
    }
    let mut capacity = store.raft_capacity(&chunk).unwrap();
    assert!(capacity.as_mut().now_or_never().is_none());
    settle().await;
    assert!(capacity.now_or_never().is_some());
}
