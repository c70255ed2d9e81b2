//! A job queue does the same work per job however many jobs it has finished (protocol.md, rules 38 and 39).

use std::cell::Cell;
use std::time::Duration;

use futures::future::join_all;
use keyspace::Span;
use rpc::range::{Candidates, LockMode, RangeBody, RangeReply, ScanOp, SkipLockedRequest};

use crate::cluster::{Client, Cluster, text};

const WORKERS: u64 = 8;
const JOBS_PER_ROUND: u64 = 1_000;

/// Sleeps for a time that looks random, so that jobs commit and finish out of order.
async fn think(job: u64, salt: u64) {
    tokio::time::sleep(Duration::from_millis((job * salt).pow(2) % 13)).await;
}

/// Inserts a job, and then deletes the first one that is available.
async fn produce_and_consume(client: &Client, job: u64) {
    think(job, 3).await;
    client.put(&format!("j{job:08}"), "work").await.unwrap();
    let txn = client.0.txn();
    let scan = ScanOp { span: Span::new("j".into(), "k".into()), reverse: false, rows_max: 1, program: None };
    let request =
        SkipLockedRequest { at: txn.start(), txn, mode: LockMode::Update, candidates: Candidates::Scan(scan) };
    let Ok(RangeReply::Read(reply)) = client.0.ask(&"j".into(), RangeBody::SkipLocked(request)).await else {
        panic!("the scan failed")
    };
    think(job, 5).await;
    for row in &reply.results[0].rows {
        client.commit(txn, txn.start(), &[(&text(&row.key), None)]).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn the_work_per_job_does_not_grow() {
    let cluster = Cluster::new(1, 1, |_| {});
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
