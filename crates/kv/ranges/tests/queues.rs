//! Sequences and job queues (protocol.md, rules 37 to 39).

use std::cell::Cell;
use std::time::Duration;

use futures::future::join_all;
use keyspace::{Span, TxnId};
use rpc::range::*;

use crate::cluster::{Client, Cluster, replicated, text, writes};

const WORKERS: u64 = 8;
const JOBS_PER_ROUND: u64 = 1_000;

/// Sleeps for a time that looks random, so that jobs commit and finish out of order.
async fn think(job: u64, salt: u64) {
    tokio::time::sleep(Duration::from_millis((job * salt).pow(2) % 13)).await;
}

async fn lock_first_job(client: &Client, txn: TxnId) -> Option<String> {
    let scan = ScanOp { span: Span::new("j".into(), "k".into()), reverse: false, rows_max: 1, program: None };
    let request = SkipLockedRequest {
        at: txn.start(),
        txn,
        mode: LockMode::Update,
        candidates: Candidates::Scan(scan),
        layer: None,
    };
    let Ok(RangeReply::Read(reply)) = client.0.ask(&"j".into(), RangeBody::SkipLocked(request)).await else {
        panic!("the scan failed")
    };
    reply.results[0].rows.first().map(|row| text(&row.key))
}

/// Inserts a job, and then deletes the first one that is available.
async fn produce_and_consume(client: &Client, job: u64) {
    think(job, 3).await;
    client.put(&format!("j{job:08}"), "work").await.unwrap();
    let txn = client.0.txn();
    let locked = lock_first_job(client, txn).await;
    think(job, 5).await;
    if let Some(key) = locked {
        client.commit(txn, txn.start(), &[(&key, None)]).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn the_work_per_job_does_not_grow() {
    // The checks read the spans that a scan jumps over.
    let cluster = Cluster::new(1, 1, |knobs| knobs.checks_invariants = false);
    cluster.bootstrap(1).await;
    let (client, next_job) = (cluster.client(), Cell::new(0));
    let mut reads = Vec::new();
    for round in 1..=6 {
        let before = cluster.disk_reads(1);
        let worker = async || {
            while next_job.get() < round * JOBS_PER_ROUND {
                produce_and_consume(&client, next_job.replace(next_job.get() + 1)).await;
            }
        };
        join_all((0..WORKERS).map(|_| worker())).await;
        reads.push((cluster.disk_reads(1) - before) / JOBS_PER_ROUND);
    }
    assert!(reads[5] * 4 <= reads[0] * 5, "disk reads per job in each round: {reads:?}");
}

async fn one_node() -> (Cluster, Client) {
    let (cluster, client) = replicated(1, 1).await;
    client.put("a", "ready").await.unwrap();
    (cluster, client)
}

#[tokio::test(start_paused = true)]
async fn a_job_is_found_before_its_intent_is_resolved() {
    let (_cluster, client) = one_node().await;
    let txn = client.0.txn();
    client.prewrite(writes(txn, txn.start(), &[("j1", Some("work"))]), "j1", None).await.unwrap();
    client.record(txn, "j1", RecordOp::Commit { at: txn.start(), attempt: 1 }).await.unwrap();
    assert_eq!(lock_first_job(&client, client.0.txn()).await.as_deref(), Some("j1"));
}

#[tokio::test(start_paused = true)]
async fn a_job_is_found_among_deleted_ones() {
    let (_cluster, client) = one_node().await;
    for job in 0..40 {
        client.commit(client.0.txn(), client.0.now(), &[(&format!("j{job:02}"), None)]).await.unwrap();
    }
    assert_eq!(lock_first_job(&client, client.0.txn()).await, None);
    client.put("j20", "work").await.unwrap();
    assert_eq!(lock_first_job(&client, client.0.txn()).await.as_deref(), Some("j20"));
}

async fn next_value(client: &Client) -> i64 {
    let options = SequenceOptions { start: 1, increment: 1, min: 1, max: i64::MAX, cycle: false };
    let request = SequenceRequest { key: "s".into(), options, count: 1 };
    match client.0.ask(&"s".into(), RangeBody::Sequence(request)).await {
        Ok(RangeReply::Allocated(allocation)) => allocation.state.last_value,
        other => panic!("{other:?}"),
    }
}

#[tokio::test(start_paused = true)]
async fn a_cancelled_request_loses_only_its_own_value_of_a_sequence() {
    let (_cluster, client) = one_node().await;
    for expected in 1..=8 {
        assert_eq!(next_value(&client).await, expected);
    }
    // The ninth request is the first to reserve values ahead.
    assert_eq!(futures::FutureExt::now_or_never(next_value(&client)), None);
    assert_eq!(next_value(&client).await, 10);
}

#[tokio::test(start_paused = true)]
async fn a_sequence_continues_from_a_state_that_another_writer_has_stored() {
    let (_cluster, client) = one_node().await;
    for expected in 1..=10 {
        assert_eq!(next_value(&client).await, expected);
    }
    let txn = client.0.txn();
    let mut set = writes(txn, txn.start(), &[("s", Some(""))]);
    set.mutations[0].value = Some(SequenceState { last_value: 1_000, is_called: true }.encode());
    client.0.ask(&"s".into(), RangeBody::CommitOneRange(CommitRequest { writes: set })).await.unwrap();
    assert_eq!(next_value(&client).await, 1_001);
}
