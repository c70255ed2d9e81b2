//! Range merges under load, across crashes, and after the loss of their coordinator.

use std::time::Duration;

use crate::cluster::{self, Client, Cluster, split_at, until, writes};
use keyspace::{Epoch, NodeId, RangeId, ReplicaId};
use rpc::range::*;
use rpc::{KvError, KvResult};

const ATTEMPT: u64 = 7;

/// The steps of `maintenance/merges.rs`.
pub struct Merge {
    client: Client,
    left: RangeDescriptor,
    right: RangeDescriptor,
}

impl Merge {
    pub async fn of(client: &Client, left: &str, right: &str) -> Merge {
        let describe = async |key: &str| match client.admin(key, AdminRequest::Describe).await.unwrap() {
            AdminReply::Descriptors(mut found) => found.remove(0),
            other => panic!("{other:?}"),
        };
        Merge { client: client.clone(), left: describe(left).await, right: describe(right).await }
    }

    async fn ask(&self, range: &RangeDescriptor, step: MergeStep) -> KvResult<AdminReply> {
        let body = RangeBody::Admin(AdminRequest::Merge(step));
        match self.client.0.ask(range.spans.start(), body).await? {
            RangeReply::Admin(reply) => Ok(reply),
            other => panic!("{other:?}"),
        }
    }

    pub async fn begin(&self) -> KvResult<()> {
        let (right, right_epoch) = (self.right.spans.start().clone(), self.right.epoch);
        self.ask(&self.left, MergeStep::Begin { right, right_epoch, attempt: ATTEMPT }).await.map(drop)
    }

    /// The right range as it is frozen.
    pub async fn freeze(&self) -> KvResult<RangeDescriptor> {
        let RangeDescriptor { id: left, spans, .. } = &self.left;
        let freeze = MergeStep::Freeze {
            left: *left,
            left_start: spans.start().clone(),
            epoch: self.right.epoch,
            quiet: None,
            attempt: ATTEMPT,
        };
        match self.ask(&self.right, freeze).await? {
            AdminReply::Descriptors(mut frozen) => Ok(frozen.remove(0)),
            other => panic!("{other:?}"),
        }
    }

    pub async fn settle(&self, frozen: &RangeDescriptor) {
        for replica in &frozen.replicas {
            let body = RangeBody::Admin(AdminRequest::Merge(MergeStep::Settle { epoch: frozen.epoch }));
            let request = RangeRequest { range: frozen.id, epoch: frozen.epoch, body };
            let store = self.client.0.store(replica.node.0);
            while store.handle(cluster::CLIENT, request.clone()).await.is_err() {
                tokio::time::sleep(Duration::from_millis(10)).await;
            }
        }
    }

    pub async fn subsume(&self, frozen: RangeDescriptor) -> KvResult<()> {
        let low_water = self.client.0.now();
        let subsume = MergeStep::Subsume { right: frozen, low_water, attempt: ATTEMPT };
        self.ask(&self.left, subsume).await.map(drop)
    }

    pub async fn carry_out(&self) {
        self.begin().await.unwrap();
        let frozen = self.freeze().await.unwrap();
        self.settle(&frozen).await;
        self.subsume(frozen).await.unwrap();
    }

    /// Ends the attempt, as another node does when its coordinator is lost. True if it had not succeeded.
    async fn end(&self) -> bool {
        let canceled = self.ask(&self.left, MergeStep::Cancel { attempt: ATTEMPT }).await.unwrap();
        if matches!(canceled, AdminReply::Canceled { was_open: false }) {
            return false;
        }
        self.ask(&self.right, MergeStep::Thaw { epoch: self.right.epoch, attempt: ATTEMPT }).await.unwrap();
        self.ask(&self.left, MergeStep::Forget { attempt: ATTEMPT }).await.unwrap();
        true
    }
}

async fn two_ranges(seed: u64, nodes: u64) -> (Cluster, Client) {
    let cluster = Cluster::new(seed, nodes, |knobs| knobs.flush_bytes = 2_000);
    let client = cluster.bootstrap(nodes).await;
    for n in 0..20 {
        client.put(&format!("k{n:02}"), "0").await.unwrap();
    }
    client.admin("k", split_at("k10", 5, nodes)).await.unwrap();
    client.put("k15", "1").await.unwrap();
    (cluster, client)
}

pub async fn move_leader(cluster: &Cluster, key: &str, to: u64) {
    while cluster.leader(key).await != to {
        cluster.client().admin(key, AdminRequest::TransferLeader { to: NodeId(to) }).await.unwrap();
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
}

pub fn ranges(cluster: &Cluster, node: u64) -> Vec<u64> {
    cluster.store(node).local_descriptors().iter().map(|(descriptor, _)| descriptor.id.0).collect()
}

async fn until_one_range(cluster: &Cluster, nodes: &[u64]) {
    for _ in 0..600 {
        if nodes.iter().all(|node| ranges(cluster, *node) == [2]) {
            return;
        }
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    panic!("{:?}", nodes.iter().map(|node| ranges(cluster, *node)).collect::<Vec<_>>());
}

#[tokio::test(start_paused = true)]
async fn two_ranges_become_one_and_survive_crashes_of_all_nodes() {
    for seed in 0..6 {
        let (mut cluster, client) = two_ranges(seed, 3).await;
        Merge::of(&client, "k", "k10").await.carry_out().await;
        assert_eq!(client.scan("k", "l").await.unwrap().len(), 20);
        client.put("k16", "after").await.unwrap();
        for round in 0..3 {
            cluster.restart_all(3).await;
            let rows = client.scan("k", "l").await.unwrap();
            assert_eq!(rows.len(), 20, "seed {seed} round {round}");
            assert_eq!((rows[15].1.as_str(), rows[16].1.as_str()), ("1", "after"), "seed {seed} round {round}");
            // Enough for the logs to be truncated in between.
            for n in 0..40 {
                client.put("k01", &n.to_string()).await.unwrap();
            }
        }
        until_one_range(&cluster, &[1, 2, 3]).await;
        cluster.check_replicas_agree("k").await;
        // The range can be split at the same key again.
        let split = split_at("k10", 6, 3);
        client.admin("k", split).await.unwrap();
        assert_eq!(client.scan("k10", "l").await.unwrap().len(), 10);
    }
}

#[tokio::test(start_paused = true)]
async fn a_merge_keeps_the_reads_and_intents_of_the_right_range() {
    let (mut cluster, client) = two_ranges(20, 1).await;
    let writer = client.0.txn();
    let at = client.0.now();
    client.prewrite(writes(writer, at, &[("k12", Some("9"))]), "k01", None).await.unwrap();
    client.record(writer, "k01", RecordOp::Commit { at, attempt: 1 }).await.unwrap();
    // Its locks would keep the range from being frozen; they are in memory only.
    cluster.restart(1).await;
    // The left leader's own cache begins before what is read on the right.
    client.get("k01").await.unwrap();
    let late = client.0.txn();
    let read_at = client.0.now();
    client.get_at("k17", read_at).await.unwrap();

    Merge::of(&client, "k", "k10").await.carry_out().await;
    assert_eq!(client.get("k12").await.unwrap().as_deref(), Some("9"), "its intent is found");
    let under = client.commit_at(late, late.start(), &[("k17", Some("1"))]).await;
    assert!(matches!(under, Err(KvError::Pushed { above, .. }) if above >= read_at), "{under:?}");
}

#[tokio::test(start_paused = true)]
async fn a_range_with_locked_rows_and_another_leader_is_not_frozen() {
    let (cluster, client) = two_ranges(21, 3).await;
    move_leader(&cluster, "k10", cluster::others(cluster.leader("k").await)[0]).await;
    let merge = Merge::of(&client, "k", "k10").await;
    let holder = client.0.txn();
    client.lock(holder, "k13", LockMode::Update, LockWait::NoWait).await.unwrap();
    merge.begin().await.unwrap();
    assert_eq!(merge.freeze().await, Err(KvError::Refused { why: "rows of it are locked".into() }));
    client.put("k14", "it goes on").await.unwrap();
    client.release(holder, "k13").await.unwrap();
    assert!(merge.end().await);
    // A freeze that was in flight arrives too late.
    assert!(matches!(merge.freeze().await, Err(KvError::Refused { .. })));
    client.put("k14", "still").await.unwrap();
    // The left range is free for another try.
    Merge::of(&client, "k", "k10").await.carry_out().await;
}

#[tokio::test(start_paused = true)]
async fn ending_an_attempt_reports_whether_it_succeeded() {
    for seed in 30..34 {
        let (mut cluster, client) = two_ranges(seed, 3).await;
        let merge = Merge::of(&client, "k", "k10").await;
        merge.begin().await.unwrap();
        let frozen = merge.freeze().await.unwrap();
        merge.settle(&frozen).await;
        // The coordinator is gone, and so is a leader.
        cluster.restart(1 + seed % 3).await;
        assert!(merge.end().await);
        assert_eq!(client.get("k15").await.unwrap().as_deref(), Some("1"), "the right range goes on");
        let late = merge.subsume(frozen).await;
        assert!(matches!(late, Err(KvError::Refused { .. })), "{late:?}");
        client.put("k15", "2").await.unwrap();

        let merge = Merge::of(&client, "k", "k10").await;
        merge.carry_out().await;
        assert!(!merge.end().await, "it has succeeded");
        assert_eq!(client.get("k15").await.unwrap().as_deref(), Some("2"));
        until_one_range(&cluster, &[1, 2, 3]).await;
    }
}

/// The network replays the requests of an attempt that ended long ago.
#[tokio::test(start_paused = true)]
async fn delayed_requests_do_not_restart_an_attempt() {
    let (cluster, client) = two_ranges(40, 3).await;
    let merge = Merge::of(&client, "k", "k10").await;
    merge.begin().await.unwrap();
    let frozen = merge.freeze().await.unwrap();
    merge.settle(&frozen).await;
    assert!(merge.end().await);
    let (right, right_epoch) = (merge.right.spans.start().clone(), merge.right.epoch);
    let begin = MergeStep::Begin { right, right_epoch, attempt: ATTEMPT };
    let subsume = MergeStep::Subsume { right: frozen, low_water: client.0.now(), attempt: ATTEMPT };
    for step in [begin, subsume] {
        let body = RangeBody::Admin(AdminRequest::Merge(step));
        let request = RangeRequest { range: merge.left.id, epoch: merge.left.epoch, body };
        for node in 1..=3 {
            let answer = cluster.store(node).handle(cluster::CLIENT, request.clone()).await;
            assert!(answer.is_err(), "node {node}: {answer:?}");
        }
    }
    for node in 1..=3 {
        assert_eq!(cluster.store(node).defects(), []);
    }
    client.put("k15", "2").await.unwrap();
    Merge::of(&client, "k", "k10").await.carry_out().await;
    assert_eq!(client.get("k15").await.unwrap().as_deref(), Some("2"));
}

/// The sender has missed the split, after which both sides have the epoch that the thaw names.
#[tokio::test(start_paused = true)]
async fn a_thaw_that_reaches_the_other_side_of_a_split_is_rerouted() {
    let (cluster, client) = two_ranges(43, 1).await;
    let Merge { left, right, .. } = Merge::of(&client, "k", "k10").await;
    let body = RangeBody::Admin(AdminRequest::Merge(MergeStep::Thaw { epoch: right.epoch, attempt: ATTEMPT }));
    let request = RangeRequest { range: left.id, epoch: Epoch { span: left.epoch.span - 1, ..left.epoch }, body };
    let response = cluster.store(1).handle(cluster::CLIENT, request).await;
    assert!(matches!(response, Err(KvError::StaleEpoch { .. })), "{response:?}");
}

/// One replica has missed both the thaw of the right range and its own removal. Its data will never be subsumed.
#[tokio::test(start_paused = true)]
async fn a_frozen_replica_that_was_removed_is_destroyed() {
    let (cluster, client) = two_ranges(41, 3).await;
    let leaders = [cluster.leader("k").await, cluster.leader("k10").await];
    let away = (1..=3).find(|node| !leaders.contains(node)).unwrap();
    let merge = Merge::of(&client, "k", "k10").await;
    merge.begin().await.unwrap();
    let frozen = merge.freeze().await.unwrap();
    merge.settle(&frozen).await;
    cluster.isolate(away, true);
    assert!(merge.end().await);
    let remove = vec![ReplicaId(500 + away)];
    client.admin("k10", AdminRequest::ChangeReplicas { add: vec![], remove }).await.unwrap();
    cluster.isolate(away, false);
    until("leaving the right range", || cluster.replica(away, 5).is_none()).await;
    assert_eq!(client.get("k15").await.unwrap().as_deref(), Some("1"));
}

#[tokio::test(start_paused = true)]
async fn a_manual_split_is_sticky() {
    let (_cluster, client) = two_ranges(42, 1).await;
    let merge = Merge::of(&client, "k", "k10").await;
    let consider = || merge.ask(&merge.right, MergeStep::Consider { quiet: Duration::ZERO });
    let is_quiet = |answer: Result<AdminReply, KvError>| matches!(answer, Ok(AdminReply::Quiet { range, .. }) if range.id == RangeId(5));
    assert!(is_quiet(consider().await));
    client.admin("k10", AdminRequest::KeepApart).await.unwrap();
    assert!(matches!(consider().await, Err(KvError::Refused { .. })));
    client.admin("k10", AdminRequest::LetMerge).await.unwrap();
    assert!(is_quiet(consider().await), "what it was cut off for is gone");
}

/// A node loses power while its replica of the right range is frozen, and the merge completes without it.
pub async fn merged_without_one(keep: u64) -> (Cluster, Client, u64) {
    let mut cluster = Cluster::new(keep, 3, |knobs| {
        knobs.flush_bytes = 2_000;
        knobs.log_keep_bytes = keep;
    });
    let client = cluster.bootstrap(3).await;
    client.put("k15", "0").await.unwrap();
    client.admin("k", split_at("k10", 5, 3)).await.unwrap();
    let merge = Merge::of(&client, "k", "k10").await;
    merge.begin().await.unwrap();
    let frozen = merge.freeze().await.unwrap();
    merge.settle(&frozen).await;
    let away = if cluster.leader("k").await == 3 { 2 } else { 3 };
    cluster.crash(away);
    merge.subsume(frozen).await.unwrap();
    (cluster, client, away)
}

/// Its replica of the subsumed range must not block the new one.
#[tokio::test(start_paused = true)]
async fn a_node_that_misses_a_merge_and_a_split_gets_both_sides() {
    for keep in [1_u64 << 20, 500] {
        let (mut cluster, client, away) = merged_without_one(keep).await;
        client.admin("k", split_at("k10", 6, 3)).await.unwrap();
        for n in 0..100 {
            client.put(&format!("k{:02}", n % 20), &n.to_string()).await.unwrap();
        }
        cluster.start(away);
        until("having both sides", || ranges(&cluster, away) == [2, 6]).await;
        for key in ["k", "k10"] {
            cluster.check_replicas_agree(key).await;
        }
        assert_eq!(cluster.store(away).defects(), []);
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_misses_a_merge_learns_of_it_by_log_or_snapshot() {
    for keep in [1_u64 << 20, 500] {
        let (mut cluster, client, away) = merged_without_one(keep).await;
        for n in 0..100 {
            client.put(&format!("k{n:02}"), &n.to_string()).await.unwrap();
        }
        cluster.start(away);
        until_one_range(&cluster, &[away]).await;
        cluster.check_replicas_agree("k").await;
        client.admin("k", AdminRequest::TransferLeader { to: NodeId(away) }).await.unwrap();
        tokio::time::sleep(Duration::from_secs(1)).await;
        assert_eq!(client.scan("k", "l").await.unwrap().len(), 100);
    }
}

/// The applied index of the right range.
fn applied(cluster: &Cluster, node: u64) -> Option<u64> {
    cluster.store(node).applied(RangeId(5))
}

/// Node 2 has frozen the right range and is cut off, and these nodes have elected a leader since.
async fn freeze_and_leave_behind(cluster: &mut Cluster, merge: &Merge, electors: &[u64]) {
    merge.begin().await.unwrap();
    let frozen = merge.freeze().await.unwrap();
    until("freezing", || cluster.store(2).status(frozen.id).is_some_and(|it| it.descriptor == frozen)).await;
    cluster.isolate(2, true);
    for node in electors {
        cluster.restart(*node).await;
    }
    for node in electors {
        until("electing a leader", || applied(cluster, *node) > applied(cluster, 2)).await;
        cluster.store(*node).reclaim_disk_space().await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_frozen_range_thaws_with_a_majority_and_no_snapshot() {
    let (mut cluster, client) = two_ranges(44, 3).await;
    let merge = Merge::of(&client, "k", "k10").await;
    freeze_and_leave_behind(&mut cluster, &merge, &[1, 3]).await;
    cluster.lose_snapshots(5, true);
    cluster.crash(3);
    cluster.isolate(2, false);
    assert!(merge.end().await);
    client.put("k15", "2").await.unwrap();
}

/// The new leader has got the frozen range as a snapshot, so it lacks the entries that node 2 needs.
#[tokio::test(start_paused = true)]
async fn a_frozen_replica_accepts_a_snapshot_once_the_merge_is_canceled() {
    let (mut cluster, client) = two_ranges(45, 5).await;
    cluster.crash(1);
    client.put("k15", "2").await.unwrap();
    tokio::time::sleep(Duration::from_secs(2)).await;
    for node in 2..=5 {
        cluster.store(node).reclaim_disk_space().await.unwrap();
    }
    let merge = Merge::of(&client, "k", "k10").await;
    freeze_and_leave_behind(&mut cluster, &merge, &[3, 4, 5]).await;
    cluster.start(1);
    until("installing a snapshot", || applied(&cluster, 1) > applied(&cluster, 2)).await;
    for node in [3, 4, 5] {
        cluster.crash(node);
    }
    tokio::time::sleep(Duration::from_secs(1)).await;
    cluster.cut(1, 2, false);
    cluster.start(3);
    until("electing node 1", || cluster.elected(1, 5).is_some()).await;
    assert!(merge.end().await);
    client.put("k15", "3").await.unwrap();
}
