//! Times of day across restarts, and when all wall clocks step at once, while the cluster runs or while it is off. All tests run in virtual time.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use env::Knobs;
use external::{ExternalDir, Store};
use node::{Cluster, ClusterOptions};
use tokio::time::sleep;

use crate::cluster::{limited, options};
use crate::host::TestHost;
use crate::sql_client::{check, connect, execute, run};

const HOUR_MS: i64 = 3_600_000;

/// All nodes share the clock of the host.
async fn start(nodes: usize) -> (Cluster, Arc<TestHost>) {
    let (host, options) = (Arc::new(TestHost::new(1)), ClusterOptions { knobs: Knobs::default(), ..options(nodes) });
    (limited("starting", Cluster::start_on(host.clone(), options)).await.unwrap(), host)
}

fn step(host: &TestHost, by_ms: i64) {
    host.step_ms.fetch_add(by_ms, Ordering::SeqCst);
}

async fn seconds(count: u64) {
    sleep(Duration::from_secs(count)).await;
}

#[tokio::test(start_paused = true)]
async fn a_time_of_day_means_the_same_before_and_after_a_step_forward() {
    let (cluster, host) = start(3).await;
    let client = connect(cluster.node(1)).await;
    execute(&client, &["ALTER SYSTEM SET cairn.history_retention = '30s'"]).await;
    execute(&client, &["CREATE TABLE t (n int PRIMARY KEY)", "INSERT INTO t VALUES (1)"]).await;
    seconds(10).await;
    let before = run(&client, "SELECT now()").await;
    seconds(1).await;
    execute(&client, &["UPDATE t SET n = 2"]).await;
    step(&host, HOUR_MS);
    seconds(2).await;
    let after = run(&client, "SELECT now()").await;
    seconds(1).await;
    execute(&client, &["UPDATE t SET n = 3"]).await;
    let read = async |time: &str| run(&client, &format!("SELECT n FROM t AS OF SYSTEM TIME '{time}'")).await;
    seconds(10).await;
    assert_eq!([read(&before).await, read(&after).await], ["1", "2"]);
    seconds(45).await;
    assert_eq!([read(&before).await, read(&after).await], ["72000", "72000"]);
}

#[tokio::test(start_paused = true)]
async fn a_read_or_restore_just_after_a_restart_has_the_earlier_commits() {
    let (mut cluster, _host) = start(1).await;
    cluster.set_external_dir(ExternalDir::in_memory());
    execute(&connect(cluster.node(0)).await, &["CREATE TABLE t (n int PRIMARY KEY)", "INSERT INTO t VALUES (0)"]).await;
    for round in 1..=3 {
        cluster.stop(0).await;
        cluster.restart(0).await.unwrap();
        let client = connect(cluster.node(0)).await;
        execute(&client, &["BACKUP TO 'file:b'", "UPDATE t SET n = n + 1"]).await;
        sleep(Duration::from_millis(50)).await;
        let time = run(&client, "SELECT now()").await;
        sleep(Duration::from_millis(50)).await;
        let restore = format!("RESTORE TABLE t AS t{round} FROM 'file:b' AS OF SYSTEM TIME '{time}'");
        execute(&client, &["UPDATE t SET n = n + 1", "BACKUP TO 'file:b'", restore.as_str()]).await;
        for query in [format!("SELECT n FROM t AS OF SYSTEM TIME '{time}'"), format!("SELECT n FROM t{round}")] {
            assert_eq!(run(&client, &query).await, (2 * round - 1).to_string(), "{query}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn health_reports_timestamps_that_are_ahead_of_the_clocks() {
    let (cluster, host) = start(1).await;
    let summary = async || cluster.node(0).status().await["summary"].as_str().unwrap().to_owned();
    step(&host, HOUR_MS);
    seconds(15).await;
    assert!(summary().await.starts_with("Healthy."), "{}", summary().await);
    step(&host, -HOUR_MS / 2);
    seconds(15).await;
    assert!(summary().await.contains("Timestamps are 29 min ahead of the clocks."), "{}", summary().await);
}

#[tokio::test(start_paused = true)]
async fn a_feed_crosses_a_step_of_a_year_in_one_round() {
    let ((mut cluster, host), files) = (start(1).await, ExternalDir::in_memory());
    cluster.set_external_dir(files.clone());
    cluster.stop(0).await;
    cluster.restart(0).await.unwrap();
    let client = connect(cluster.node(0)).await;
    execute(&client, &["CREATE TABLE t (n int PRIMARY KEY)", "CREATE CHANGEFEED FOR TABLE t INTO 'file:f'"]).await;
    seconds(10).await;
    // Each round takes a timestamp.
    let timestamps = || cluster.node(0).env().metrics().counted("txn_timestamps");
    let before = timestamps();
    step(&host, 365 * 24 * HOUR_MS);
    seconds(5).await;
    execute(&client, &["INSERT INTO t VALUES (1)"]).await;
    seconds(10).await;
    assert_eq!(Store::of_url("file:", Some(&files), false).unwrap().files("f").await.unwrap().len(), 1);
    assert!((1..1000).contains(&(timestamps() - before)), "{before}, then {}", timestamps());
}

#[tokio::test(start_paused = true)]
async fn streams_expire_only_while_the_cluster_runs() {
    let (mut cluster, host) = start(1).await;
    cluster.set_external_dir(ExternalDir::in_memory());
    cluster.stop(0).await;
    cluster.restart(0).await.unwrap();
    let set_up = [
        "ALTER SYSTEM SET cairn.history_retention = '5s'",
        "ALTER SYSTEM SET cairn.change_stream_retention = '2min'",
        "CREATE TABLE t (n int PRIMARY KEY)",
        "CREATE CHANGEFEED FOR TABLE t INTO 'file:f'",
        "PAUSE JOB 1",
        "BACKUP TO 'file:b' WITH (hold = '2min')",
        "SELECT pg_create_logical_replication_slot('s', 'test_decoding')",
        "INSERT INTO t VALUES (1)",
    ];
    execute(&connect(cluster.node(0)).await, &set_up).await;
    // The second downtime is added to the first, which no write of the protections has recorded.
    for _ in 0..2 {
        cluster.stop(0).await;
        step(&host, 60 * HOUR_MS);
        cluster.restart(0).await.unwrap();
        seconds(25).await;
    }
    let client = connect(cluster.node(0)).await;
    let (holds, is_lost) =
        ("SELECT count(protected_until) FROM cairn.jobs", "SELECT wal_status = 'lost' FROM pg_replication_slots");
    let changes = "SELECT count(*) FROM pg_logical_slot_peek_changes('s', NULL, NULL) WHERE data LIKE '%INSERT%'";
    check(&client, &[(holds, "2"), (is_lost, "f"), (changes, "1")]).await;
    seconds(100).await;
    check(&client, &[(holds, "0"), (is_lost, "t")]).await;
}
