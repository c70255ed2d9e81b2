//! A primary region of three nodes, and one node in another region.

use std::time::Duration;

use env::Knobs;
use node::{Cluster, ClusterOptions, Disk};
use rpc::Fate;
use tokio::time::{Instant, sleep};
use tokio_postgres::Client;

use crate::cluster::{key, limited, start_in_virtual_time};
use crate::sql_client::{connect, requests, run};

/// The founder, which is in no region.
pub const REMOTE: usize = 0;
pub const ROUND_TRIP: Duration = Duration::from_millis(80);
const STALE: &str = "SELECT n FROM t AS OF SYSTEM TIME with_max_staleness('4s') WHERE id = 1";

/// Returns a client in the primary region, and one outside it.
pub async fn start() -> (Cluster, Client, Client) {
    let mut cluster =
        start_in_virtual_time(ClusterOptions { nodes: 1, disk: Disk::Memory, knobs: Knobs::default() }).await;
    cluster.set_locality("region=eu".parse().unwrap());
    for _ in 0..3 {
        cluster.grow().await.unwrap();
    }
    let (near, far) = (connect(cluster.node(1)).await, connect(cluster.node(REMOTE)).await);
    let schema = "CREATE TABLE t (id int PRIMARY KEY, n int); INSERT INTO t VALUES (1, 0); CREATE ROLE app; GRANT ALL ON t TO app";
    near.batch_execute(schema).await.unwrap();
    assert_eq!(run(&near, "ALTER SYSTEM SET cairn.primary_region = 'mars'").await, "22023");
    near.batch_execute("ALTER SYSTEM SET cairn.primary_region = 'eu'").await.unwrap();
    until_placed(&near, "voters <@ '{2,3,4}' AND cardinality(voters) = 3 AND cardinality(replicas) = 4").await;
    // The other nodes read the setting.
    sleep(Duration::from_secs(10)).await;
    (cluster, near, far)
}

/// Puts the remote node at a distance from the others.
pub fn move_apart(cluster: &Cluster) {
    lag_behind(cluster, Duration::ZERO);
}

/// Like [`move_apart`], and the log reaches the remote node `lag` later than other messages.
pub fn lag_behind(cluster: &Cluster, lag: Duration) {
    let remote = cluster.address(REMOTE).to_owned();
    cluster.network().set_message_filter(move |passage| match (passage.from == remote, passage.to == remote) {
        (false, true) if passage.is_raft => Fate::Delay(ROUND_TRIP / 2 + lag),
        (true, false) | (false, true) => Fate::Delay(ROUND_TRIP / 2),
        _ => Fate::Deliver,
    });
}

/// The result of `work`, and the round trips between the regions that it has waited for.
pub async fn round_trips<T>(work: impl Future<Output = T>) -> (T, u32) {
    let began = Instant::now();
    let output = work.await;
    (output, began.elapsed().div_duration_f64(ROUND_TRIP).round() as u32)
}

pub async fn until_placed(client: &Client, condition: &str) {
    limited(condition, async {
        while run(client, &format!("SELECT bool_and({condition}) FROM cairn.ranges")).await != "t" {
            sleep(Duration::from_millis(500)).await;
        }
    })
    .await;
    sleep(Duration::from_secs(2)).await;
}

#[tokio::test(start_paused = true)]
async fn a_stale_read_sends_no_request_and_keeps_its_bound() {
    let (cluster, near, far) = start().await;
    far.batch_execute("SET ROLE app").await.unwrap();
    assert_eq!(run(&far, STALE).await, "0");
    for second in 1..=8 {
        near.batch_execute("UPDATE t SET n = n + 1 WHERE id = 1").await.unwrap();
        sleep(Duration::from_millis(1_003)).await;
        let (row, sent) = requests(&cluster, REMOTE, far.query_one(STALE, &[])).await;
        assert_eq!(sent, [""; 0]);
        assert!(row.unwrap().get::<_, i32>(0) >= second - 3);
    }
    assert_eq!(run(&far, &STALE.replace("4s", "1ms")).await, "8");
    for bound in ["'-1s'", "'0s'", "NULL"] {
        assert_eq!(run(&far, &STALE.replace("'4s'", bound)).await, "22023");
    }
    assert_eq!(run(&far, "BEGIN AS OF SYSTEM TIME with_max_staleness('4s'); DELETE FROM t").await, "25006");
    far.batch_execute("ROLLBACK; SET statement_timeout = '1s'").await.unwrap();

    // Neither side needs the other, until the bound has passed.
    sleep(Duration::from_secs(2)).await;
    cluster.node(REMOTE).txn().advance_read_horizon().await.unwrap();
    cluster.network().isolate(&[cluster.address(REMOTE)]);
    assert_eq!([run(&near, "UPDATE t SET n = 9 WHERE id = 1").await, run(&far, STALE).await], ["1 rows", "8"]);
    sleep(Duration::from_secs(4)).await;
    assert_eq!([run(&far, STALE).await, run(&far, &STALE.replace("4s", "1min")).await], ["57014", "8"]);
    // By now the node has tried several heartbeats, which must have kept the snapshot protected.
    sleep(Duration::from_secs(30)).await;
    assert_eq!(run(&far, &STALE.replace("4s", "1min")).await, "8");

    cluster.network().heal();
    near.batch_execute("REVOKE ALL ON t FROM app").await.unwrap();
    sleep(Duration::from_secs(4)).await;
    assert_eq!(run(&far, STALE).await, "42501");
}

#[tokio::test(start_paused = true)]
async fn ranges_with_non_voters_merge_and_another_region_takes_over() {
    let (mut cluster, near, far) = start().await;
    drop(far);
    cluster.node(1).txn().split_at(key("m")).await.unwrap();
    cluster.node(1).merge(&key("a")).await.unwrap();

    cluster.stop(REMOTE).await;
    cluster.set_locality("region=us".parse().unwrap());
    cluster.restart(REMOTE).await.unwrap();
    sleep(Duration::from_secs(1)).await;
    near.batch_execute("ALTER SYSTEM SET cairn.primary_region = 'us'").await.unwrap();
    until_placed(&near, "leader = 1 AND cardinality(voters) = 3 AND cardinality(replicas) = 4").await;
    assert_eq!(run(&near, "UPDATE t SET n = n + 1 WHERE id = 1 RETURNING n").await, "1");
}

#[tokio::test(start_paused = true)]
async fn a_silent_node_keeps_its_replicas_and_shows_its_lag() {
    let (cluster, near, _far) = start().await;
    sleep(Duration::from_secs(5)).await;
    assert_eq!(run(&near, "SELECT node_id FROM cairn.nodes WHERE lag_ms < 3000").await, "1");

    let remote = cluster.address(REMOTE).to_owned();
    let is_lost = move |passage: rpc::Passage<'_>| passage.is_raft && passage.to == remote;
    cluster.network().set_message_filter(move |passage| if is_lost(passage) { Fate::Drop } else { Fate::Deliver });
    near.batch_execute("UPDATE t SET n = 1").await.unwrap();
    sleep(Duration::from_secs(90)).await;
    assert_eq!(run(&near, "SELECT node_id FROM cairn.nodes WHERE lag_ms > 80000").await, "1");
    let summary = cluster.node(1).status().await["summary"].as_str().unwrap().to_owned();
    assert!(summary.contains("The replicas of node n1 are"), "{summary}");

    cluster.network().isolate(&[cluster.address(REMOTE)]);
    sleep(Knobs::default().repair_after + Duration::from_secs(20)).await;
    assert_eq!(run(&near, "SELECT bool_and(1 = ANY (replicas)) FROM cairn.ranges").await, "t");
}

#[tokio::test(start_paused = true)]
async fn the_recovery_point_does_not_push_a_short_transaction() {
    let (cluster, near, _far) = start().await;
    near.batch_execute("BEGIN; SELECT n FROM t WHERE id = 1").await.unwrap();
    connect(cluster.node(2)).await.batch_execute("UPDATE t SET n = 1 WHERE id = 1").await.unwrap();
    sleep(Duration::from_millis(2_500)).await;
    assert_eq!(run(&near, "INSERT INTO t VALUES (2, 0); COMMIT").await, "0 rows");
}

#[tokio::test(start_paused = true)]
async fn the_recovery_point_passes_an_idle_transaction() {
    let (cluster, near, _far) = start().await;
    let other = connect(cluster.node(2)).await;
    // The push makes it refresh its read, which fails only if that has changed.
    for (changed, id, outcome) in [(1, 2, "40001"), (0, 3, "0 rows")] {
        let begin = format!("BEGIN; SELECT n FROM t WHERE id = 1; INSERT INTO t VALUES ({id}, 0)");
        near.batch_execute(&begin).await.unwrap();
        other.batch_execute(&format!("UPDATE t SET n = n + 1 WHERE id = {changed}")).await.unwrap();
        sleep(Duration::from_secs(6)).await;
        assert_eq!(run(&other, "SELECT node_id FROM cairn.nodes WHERE lag_ms < 2000").await, "1");
        assert_eq!(run(&near, "COMMIT").await, outcome);
    }
}
