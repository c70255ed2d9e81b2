//! The resolution of a run by its name, on replicas that got its intent in different ways (protocol.md, rule 49).

use std::time::Duration;

use keyspace::{BlockBuilder, Key, PackedWrite, ReplicaId, Span, Timestamp, TxnId};
use rpc::range::*;
use storage::{Batch, Durability, RaftLog};

use crate::cluster::{Client, Cluster, replica, replicated, split, until};
use crate::merges::Merge;

const ROWS: usize = 2_000;

/// Prewrites a run in the span from "n" to "o", and commits its record.
async fn commit_run(client: &Client) -> (TxnId, Timestamp) {
    let mut rows = BlockBuilder::default();
    for row in 0..ROWS {
        let write = PackedWrite { value: Some(&b"new"[..]), ..PackedWrite::default() };
        rows.push(format!("n{row:04}").as_bytes(), |out| write.encode(out));
    }
    let (txn, at, run) = (client.0.txn(), client.0.now(), rows.finish().unwrap().bytes().clone());
    let (anchor, lock_table) = (Key::from("a"), LockTableId::NONE);
    let prewrite = PrewriteRunRequest { txn, at, attempt: 1, anchor, unchanged_since: txn.start(), lock_table, run };
    let reply = client.0.ask(&Key::from("n"), RangeBody::PrewriteRun(prewrite)).await.unwrap();
    assert!(matches!(reply, RangeReply::RunPrewritten(RunOutcome::Accepted | RunOutcome::Pushed)));
    let at = client.0.now();
    client.record(txn, "a", RecordOp::Commit { at, attempt: 1 }).await.unwrap();
    (txn, at)
}

async fn resolve(client: &Client, (txn, at): (TxnId, Timestamp)) {
    let keys = ResolveKeys::Within(Span::new("n".into(), "o".into()));
    client.0.ask(&Key::from("n"), RangeBody::Resolve(ResolveRequest { txn, commit_at: Some(at), keys })).await.unwrap();
}

async fn check(cluster: &Cluster, client: &Client, nodes: u64) {
    for key in ["n0000", "n1999"] {
        assert_eq!(client.get(key).await.unwrap().as_deref(), Some("new"));
    }
    cluster.check_replicas_agree("n").await;
    (1..=nodes).for_each(|node| assert_eq!(cluster.store(node).defects(), []));
}

#[tokio::test(start_paused = true)]
async fn a_run_is_logged_once() {
    let (cluster, client) = replicated(1, 3).await;
    let committed = commit_run(&client).await;
    let leader = cluster.leader("n").await;
    let before = cluster.log_bytes(leader, &[2]);
    resolve(&client, committed).await;
    let logged = cluster.log_bytes(leader, &[2]) - before;
    assert!(logged < ROWS as u64, "{logged} bytes");
    check(&cluster, &client, 3).await;
}

#[tokio::test(start_paused = true)]
async fn a_named_run_is_replayed_after_a_power_loss() {
    for is_intent_flushed in [false, true] {
        let (mut cluster, client) = replicated(2, 3).await;
        let committed = commit_run(&client).await;
        if is_intent_flushed {
            tokio::time::sleep(Duration::from_secs(1)).await;
            (1..=3).for_each(|node| cluster.crash_after_background_flush(node));
            (1..=3).for_each(|node| cluster.start(node));
        }
        resolve(&client, committed).await;
        cluster.restart_all(3).await;
        check(&cluster, &client, 3).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_named_run_is_found_after_a_split_and_a_merge() {
    for merges in [false, true] {
        let (mut cluster, client) = replicated(3, 3).await;
        let committed = commit_run(&client).await;
        split(&client, "m", 3).await;
        if merges {
            Merge::of(&client, "a", "n").await.carry_out().await;
        }
        resolve(&client, committed).await;
        check(&cluster, &client, 3).await;
        cluster.restart_all(3).await;
        check(&cluster, &client, 3).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_brings_the_run_that_a_later_entry_names() {
    let cluster = Cluster::new(4, 2, |_| {});
    let client = cluster.bootstrap(1).await;
    let committed = commit_run(&client).await;
    let add = vec![replica(2, 202, ReplicaRole::Learner)];
    client.admin("n", AdminRequest::ChangeReplicas { add, remove: vec![] }).await.unwrap();
    until("installing the snapshot", || cluster.replica(2, 2).is_some_and(|(_, applied)| applied > 0)).await;
    resolve(&client, committed).await;
    check(&cluster, &client, 2).await;
}

/// Makes the vote in a stopped node's log of a range unreadable.
fn damage_log(cluster: &Cluster, node: u64, range: u64) {
    let ((_env, engine), mut batch) = (cluster.open_stopped(node), Batch::new());
    RaftLog::open(engine.clone(), range).unwrap().set_hard_state(vec![0xff; 3].into(), &mut batch);
    engine.write(&batch, Durability::Logged).unwrap();
    engine.sync().unwrap();
}

#[tokio::test(start_paused = true)]
async fn destroying_a_damaged_right_side_keeps_the_run_that_the_left_side_replays() {
    const PAUSE: Duration = Duration::from_secs(3);
    for seed in 0..8 {
        let (mut cluster, client) = replicated(10 + seed, 3).await;
        let (committed, node) = (commit_run(&client).await, 1 + cluster.leader("n").await % 3);
        tokio::time::sleep(PAUSE).await;
        cluster.sync(node);
        cluster.crash_after_background_flush(node);
        cluster.start(node);
        resolve(&client, committed).await;
        split(&client, "m", 3).await;
        until("applying the split", || cluster.replica(node, 3).is_some_and(|(_, applied)| applied > 0)).await;
        cluster.sync(node);
        cluster.crash(node);
        damage_log(&cluster, node, 3);
        cluster.start(node);
        until("finding the damage", || cluster.store(node).defects().len() == 1).await;
        tokio::time::sleep(PAUSE).await;
        let remove = vec![ReplicaId(300 + node)];
        client.admin("n", AdminRequest::ChangeReplicas { add: vec![], remove }).await.unwrap();
        until("destroying the replica", || cluster.store(node).defects().is_empty()).await;
        tokio::time::sleep(Duration::from_millis(seed)).await;
        cluster.restart(node).await;
        tokio::time::sleep(5 * PAUSE).await;
        assert_eq!(cluster.store(node).defects(), [], "seed {seed}");
        cluster.check_replicas_agree("a").await;
    }
}
