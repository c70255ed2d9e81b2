//! Injects each failure that no client would notice. Within a minute of virtual time it must show in the health
//! sentence, and in the metric that its alert tests. Then it is repaired, and must disappear.

use std::sync::Arc;
use std::time::Duration;

use background::health::Check;
use env::Knobs;
use external::{ExternalDir, MemoryFiles};
use node::{Cluster, ClusterOptions, Node};
use rpc::cluster::ClusterRequest;
use rpc::{Fate, Request};
use tokio::time::sleep;
use tokio_postgres::Client;

use crate::cluster::{options, start_in_virtual_time};
use crate::host::TestHost;
use crate::sql_client::{connect, execute, run};

const ALERTS: &str = include_str!("../../../../deploy/monitoring/alerts.yml");

fn series(check: Check) -> String {
    format!("cairn_health_problems{{check=\"{}\"}}", check.name())
}

#[test]
fn every_check_has_an_alert() {
    for check in Check::ALL {
        assert!(ALERTS.contains(&format!("expr: max by (job) ({}) > 0\n", series(check))), "{check:?}");
    }
}

#[test]
fn every_alert_links_to_its_section() {
    let page = include_str!("../../../../docs/operations/on-call.md").to_lowercase();
    for alert in ALERTS.split("- alert: ").skip(1) {
        let anchor = alert.lines().find_map(|line| line.trim().strip_prefix("runbook: docs/operations/on-call.md#"));
        assert!(anchor.is_some_and(|anchor| page.contains(&format!("\n## {}\n", anchor.replace('-', " ")))), "{alert}");
    }
}

async fn metric(node: &Node, series: &str) -> u64 {
    node.metrics().await.lines().find_map(|line| line.strip_prefix(series)).unwrap().trim().parse().unwrap()
}

/// It only scrapes while it waits, because asking for the status would run the checks.
async fn until_check(node: &Node, check: Check, fails: bool) -> String {
    for _ in 0..30 {
        if (metric(node, &series(check)).await > 0) == fails {
            return node.status().await["summary"].as_str().unwrap().to_owned();
        }
        sleep(Duration::from_secs(2)).await;
    }
    panic!("{check:?} has not changed within a minute: {}", node.status().await["summary"]);
}

async fn is_reported(node: &Node, check: Check, words: &str) {
    let summary = until_check(node, check, true).await;
    assert!(summary.starts_with("Working.") && summary.contains(words), "{summary}");
}

async fn is_mended(node: &Node, check: Check) {
    let summary = until_check(node, check, false).await;
    assert!(summary.starts_with("Healthy."), "{summary}");
}

/// With the timeouts of production.
async fn start(nodes: usize) -> Cluster {
    start_in_virtual_time(ClusterOptions { knobs: Knobs::default(), ..options(nodes) }).await
}

/// One node with an external directory and the table `t`.
async fn site() -> (Cluster, Client, Arc<MemoryFiles>) {
    let (mut cluster, files) = (start(1).await, Arc::new(MemoryFiles::default()));
    cluster.set_external_dir(ExternalDir::Memory(files.clone()));
    cluster.stop(0).await;
    cluster.restart(0).await.unwrap();
    let client = connect(cluster.node(0)).await;
    execute(&client, &["CREATE TABLE t (n int PRIMARY KEY)"]).await;
    (cluster, client, files)
}

#[tokio::test(start_paused = true)]
async fn backups_fail_and_become_overdue() {
    let (cluster, client, files) = site().await;
    let node = cluster.node(0);
    execute(&client, &["BACKUP TO 'file:b' WITH (every = '5s')"]).await;
    files.set_outage("b", true);
    tokio::join!(
        is_reported(node, Check::Backup, "backup job"),
        is_reported(node, Check::BackupAge, "has completed no backup for")
    );
    files.set_outage("b", false);
    is_mended(node, Check::BackupAge).await;
    assert!(metric(node, "cairn_backup_last_success_timestamp_seconds").await > 0);
}

#[tokio::test(start_paused = true)]
async fn a_failed_job_is_reported_unless_a_client_has_seen_it() {
    let (cluster, client, _) = site().await;
    let (node, restore) = (cluster.node(0), "RESTORE DATABASE cairn FROM 'file:b'");
    execute(&client, &["BACKUP TO 'file:b'"]).await;
    assert_eq!(run(&client, restore).await, "42P04");
    is_mended(node, Check::Job).await;
    execute(&client, &[format!("{restore} WITH (detached)").as_str()]).await;
    is_reported(node, Check::Job, "The restore job 3 has failed with error 42P04.").await;
    execute(&client, &["CANCEL JOB 3"]).await;
    is_mended(node, Check::Job).await;
}

#[tokio::test(start_paused = true)]
async fn a_feed_cannot_deliver() {
    let (cluster, client, files) = site().await;
    execute(&client, &["CREATE CHANGEFEED FOR TABLE t INTO 'file:f'"]).await;
    files.set_outage("f", true);
    execute(&client, &["INSERT INTO t VALUES (1)"]).await;
    is_reported(cluster.node(0), Check::Feed, "The changefeed job 1 is failing").await;
    files.set_outage("f", false);
    is_mended(cluster.node(0), Check::Feed).await;
}

#[tokio::test(start_paused = true)]
async fn a_slot_is_abandoned() {
    let (cluster, client, _) = site().await;
    let create = "SELECT pg_create_logical_replication_slot('s', 'test_decoding')";
    execute(&client, &["ALTER SYSTEM SET cairn.change_stream_retention = 60", create, "INSERT INTO t VALUES (1)"])
        .await;
    is_reported(cluster.node(0), Check::Slot, "Replication slot s is").await;
    execute(&client, &["SELECT pg_drop_replication_slot('s')"]).await;
    is_mended(cluster.node(0), Check::Slot).await;
}

#[tokio::test(start_paused = true)]
async fn a_subscription_cannot_connect() {
    let ((cluster, client, _), no_socket) = (site().await, tempfile::tempdir().unwrap());
    let publisher = format!("host={} user=u dbname=d", no_socket.path().display());
    let create = format!("CREATE SUBSCRIPTION s CONNECTION '{publisher}' PUBLICATION p WITH (connect = false)");
    execute(&client, &[create.as_str(), "ALTER SUBSCRIPTION s ENABLE"]).await;
    is_reported(cluster.node(0), Check::Subscription, "The subscription job 1 is failing").await;
    let detach = "ALTER SUBSCRIPTION s SET (slot_name = NONE)";
    execute(&client, &["ALTER SUBSCRIPTION s DISABLE", detach, "DROP SUBSCRIPTION s"]).await;
    is_mended(cluster.node(0), Check::Subscription).await;
}

#[tokio::test(start_paused = true)]
async fn a_view_cannot_advance() {
    let (cluster, client, _) = site().await;
    let create = "CREATE MATERIALIZED VIEW v WITH (refresh = 'incremental') AS SELECT 1 / n AS part FROM t";
    execute(&client, &[create, "INSERT INTO t VALUES (0)"]).await;
    is_reported(cluster.node(0), Check::View, "The incremental view job 1 is failing with error 22012.").await;
    assert_eq!(run(&client, "SELECT count(*) FROM cairn.statements WHERE query = 'BEGIN'").await, "0");
    execute(&client, &["DROP MATERIALIZED VIEW v"]).await;
    is_mended(cluster.node(0), Check::View).await;
}

#[tokio::test(start_paused = true)]
async fn a_prepared_transaction_is_forgotten() {
    let (cluster, client, _) = site().await;
    execute(&client, &["BEGIN", "INSERT INTO t VALUES (1)", "PREPARE TRANSACTION 'x'"]).await;
    is_mended(cluster.node(0), Check::Prepared).await;
    is_reported(cluster.node(0), Check::Prepared, "A prepared transaction has been undecided for").await;
    execute(&client, &["COMMIT PREPARED 'x'"]).await;
    is_mended(cluster.node(0), Check::Prepared).await;
}

#[tokio::test(start_paused = true)]
async fn a_transaction_holds_back_garbage_collection_but_a_backup_may() {
    let (cluster, client, _) = site().await;
    execute(&client, &["BACKUP TO 'file:b'", "ALTER SYSTEM SET cairn.history_retention = '5s'", "BEGIN", "TABLE t"])
        .await;
    is_reported(cluster.node(0), Check::History, "held by an open transaction on n1").await;
    assert!(metric(cluster.node(0), "cairn_gc_threshold_age_seconds").await >= 30);
    execute(&client, &["COMMIT"]).await;
    is_mended(cluster.node(0), Check::History).await;
}

#[tokio::test(start_paused = true)]
async fn the_disk_and_the_clock_of_another_node() {
    let mut cluster = start(3).await;
    assert_eq!(
        run(&connect(cluster.node(0)).await, "SELECT count(build), count(started) FROM cairn.nodes").await,
        "3 3"
    );
    cluster.set_free_bytes(1, 900 << 20);
    is_reported(cluster.node(0), Check::Disk, "The disk of n2 has only 900 MiB free.").await;
    cluster.set_free_bytes(1, 1 << 40);
    is_mended(cluster.node(0), Check::Disk).await;

    cluster.stop(2).await;
    let mut host = TestHost::new(2);
    host.start_ms = cluster.node(0).env().wall_ms() + 20_500;
    cluster.set_host(Arc::new(host));
    cluster.restart(2).await.unwrap();
    for index in [0, 2] {
        is_reported(cluster.node(index), Check::Clock, "The clock of n3 is 20 s ahead.").await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_node_that_gets_heartbeats_but_no_timestamps_is_not_ready() {
    let cluster = start(3).await;
    cluster.until_replicated().await;
    cluster.network().set_message_filter(|passage| match passage.request {
        Some(Request::Cluster(ClusterRequest::Timestamps { .. })) => Fate::Drop,
        _ => Fate::Deliver,
    });
    sleep(Duration::from_secs(10)).await;
    let node = cluster.running().find(|node| node.placement().cluster_state().is_none()).unwrap();
    assert!(node.health().await.unwrap_err().starts_with("the timestamp oracle has not responded"));
    let status = node.status().await;
    assert!(status["has_quorum"] == true && status["has_timestamps"] == false, "{status}");
    assert!(status["summary"].as_str().unwrap().contains("has had no timestamp"), "{status}");
    let error = sql::SqlError::from(node.txn().timestamp().await.unwrap_err());
    assert!(error.0.hint.as_deref().is_some_and(|hint| hint.contains("congested") && !hint.contains("Recovery")));

    cluster.network().heal();
    assert_eq!(node.health().await, Ok(()));
    assert_eq!(node.status().await["has_timestamps"], true);
}

#[tokio::test(start_paused = true)]
async fn a_dead_node_stays_dead_under_a_new_leader_of_the_system_range() {
    let mut cluster = start(5).await;
    cluster.until_replicated().await;
    let leads = |node: &Node| node.placement().cluster_state().is_some();
    let first = (0..5).find(|at| leads(cluster.node(*at))).unwrap();
    let system = cluster
        .node(first)
        .cluster_state()
        .ranges
        .into_iter()
        .find(|range| range.descriptor.id == keyspace::SYSTEM_RANGE)
        .unwrap();
    let is_voter = |at: &usize| system.descriptor.replicas.iter().any(|replica| replica.node == cluster.node(*at).id());
    let [next, dead] = (0..5).filter(|at| *at != first).filter(is_voter).take(2).collect::<Vec<_>>()[..] else {
        panic!("{system:?}")
    };
    let dead_id = cluster.node(dead).id();
    cluster.stop(dead).await;
    sleep(Duration::from_secs(30)).await;

    let client = connect(cluster.node(next)).await;
    execute(&client, &[&format!("CALL cairn.move_leader(1, {})", cluster.node(next).id().0)]).await;
    let mut scrapes = 0;
    for _ in 0..20 {
        if leads(cluster.node(next)) {
            assert_eq!(metric(cluster.node(next), "cairn_cluster_nodes{state=\"dead\"}").await, 1);
            assert!(metric(cluster.node(next), "cairn_cluster_ranges_under_replicated").await > 0);
            scrapes += 1;
        }
        sleep(Duration::from_millis(200)).await;
    }
    assert!(scrapes > 0, "{dead_id} is dead, and the leader has not moved");
}

#[tokio::test(start_paused = true)]
async fn the_charts_of_a_node_outlive_it_although_no_page_was_open() {
    let mut cluster = start(3).await;
    sleep(Duration::from_secs(60)).await;
    let (dead, end_ms) = (cluster.node(2).id(), cluster.node(0).env().wall_ms());
    cluster.stop(2).await;
    sleep(Duration::from_secs(600)).await;
    let last_ms = cluster.node(0).resource_samples(0)[&dead].last().unwrap().end_ms;
    assert!(last_ms + 20_000 >= end_ms, "the charts end {} ms before the node", end_ms - last_ms);
}
