//! Tables that every node reads from its own replicas.

use std::time::Duration;

use futures::FutureExt;
use node::Cluster;
use tokio::time::sleep;
use tokio_postgres::Client;

use crate::regions::{self, REMOTE, lag_behind, move_apart, round_trips};
use crate::sql_client::{check, connect, execute, requests, run};

const READS: [&str; 2] = ["SELECT cents FROM price WHERE item = 1", "SELECT max(cents) FROM price WHERE item < 2"];

/// The primary region has a fourth node, which needs a replica without a vote.
async fn start() -> (Cluster, Client, Client) {
    let (mut cluster, near, far) = regions::start().await;
    cluster.grow().await.unwrap();
    let schema = "CREATE TABLE price (item int PRIMARY KEY, cents int); INSERT INTO price VALUES (1, 0), (2, 0);
        GRANT ALL ON price TO app; ALTER TABLE price SET (locality = 'global')";
    execute(&near, &[schema]).await;
    far.batch_execute("SET ROLE app").await.unwrap();
    sleep(Duration::from_secs(10)).await;
    (cluster, near, far)
}

#[tokio::test(start_paused = true)]
async fn every_node_reads_a_global_table_without_a_request() {
    let (cluster, near, _far) = start().await;
    assert_eq!(run(&near, "ALTER TABLE price SET (locality = 'mars')").await, "22023");
    near.batch_execute("UPDATE price SET cents = 7").await.unwrap();
    sleep(Duration::from_millis(103)).await;
    for node in 0..cluster.len() {
        let client = connect(cluster.node(node)).await;
        // A node keeps the plan of a text that it has seen before.
        for _ in 0..3 {
            execute(&client, &["SET ROLE app", READS[0], READS[1]]).await;
            client.query_one(READS[0], &[]).await.unwrap();
        }
        sleep(Duration::from_millis(103)).await;
        let prepared = async { client.query_one(READS[0], &[]).await.unwrap().get::<_, i32>(0).to_string() };
        let reads = [run(&client, READS[0]).boxed(), run(&client, READS[1]).boxed(), prepared.boxed()];
        for (nth, read) in reads.into_iter().enumerate() {
            assert_eq!(requests(&cluster, node, read).await, ("7".to_owned(), vec![]), "read {nth} on node {node}");
        }
    }
    near.batch_execute("ALTER TABLE price RESET (locality)").await.unwrap();
    sleep(Duration::from_secs(10)).await;
    assert_eq!(run(&near, "SELECT max(cardinality(replicas)) FROM cairn.ranges").await, "4");
}

#[tokio::test(start_paused = true)]
async fn a_write_takes_two_round_trips_from_afar_and_one_in_the_primary_region() {
    let (cluster, near, far) = start().await;
    move_apart(&cluster);
    for text in ["UPDATE price SET cents = cents + 1 WHERE item = 1", "UPDATE price SET cents = cents + 1"] {
        for (client, expected) in [(&far, 2), (&near, 1)] {
            execute(client, &[text]).await;
            sleep(Duration::from_secs(1)).await;
            assert_eq!(round_trips(execute(client, &[text])).await.1, expected, "{text}");
            sleep(Duration::from_secs(1)).await;
            assert_eq!(round_trips(execute(&far, &READS)).await.1, 0);
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_read_misses_no_acknowledged_write() {
    let (cluster, near, far) = start().await;
    let set = |cents| format!("UPDATE price SET cents = {cents} WHERE item = 1");
    check(&near, &[("BEGIN", "0 rows"), (&set(5), "1 rows"), ("PREPARE TRANSACTION 'p'", "0A000")]).await;
    lag_behind(&cluster, Duration::from_secs(3));
    assert_eq!(round_trips(execute(&far, &READS)).await.1, 0);
    execute(&near, &[&set(1)]).await;
    for _ in 0..20 {
        check(&far, &READS.map(|read| (read, "1"))).await;
        sleep(Duration::from_millis(400)).await;
    }

    // A writer goes on once the node is declared dead, and the node has stopped reading by then.
    cluster.network().isolate(&[cluster.address(REMOTE)]);
    execute(&near, &[&set(9)]).await;
    far.batch_execute("SET statement_timeout = '2s'").await.unwrap();
    assert_eq!(run(&far, READS[1]).await, "57014");
    cluster.network().heal();
    far.batch_execute("RESET statement_timeout").await.unwrap();
    assert_eq!(run(&far, READS[1]).await, "9");
}

#[tokio::test(start_paused = true)]
async fn a_write_is_ordered_after_the_reads_that_have_missed_it() {
    let (_cluster, near, far) = start().await;
    // The writer has read `t` before its change, and the far node then reads `price` before the write. That would be a cycle.
    execute(&near, &["BEGIN", "SELECT n FROM t", "UPDATE price SET cents = 1 WHERE item = 1"]).await;
    execute(&far, &["UPDATE t SET n = 1 WHERE id = 1"]).await;
    assert_eq!(run(&far, READS[1]).await, "0");
    assert_eq!(run(&near, "COMMIT").await, "40001");
}
