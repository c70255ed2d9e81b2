//! What `ALTER TABLE … SPLIT AT` costs, and which storage it splits.

use std::time::Duration;

use env::Knobs;
use node::Cluster;
use tokio::time::sleep;
use tokio_postgres::Client;

use crate::sql_client::{connect, requests, run, start_cluster};

async fn cluster_with_table() -> (Cluster, Client) {
    let cluster = start_cluster(3, Knobs::default()).await;
    cluster.until_replicated().await;
    let client = connect(cluster.node(1)).await;
    client.batch_execute("CREATE TABLE t (id int PRIMARY KEY, n int)").await.unwrap();
    (cluster, client)
}

#[tokio::test(start_paused = true)]
async fn a_split_does_not_visit_the_other_ranges_of_its_table() {
    const RANGES: usize = 100;
    let (cluster, client) = cluster_with_table().await;
    let values: Vec<String> = (1..=RANGES).map(|id| format!("({id})")).collect();
    client.batch_execute(&format!("ALTER TABLE t SPLIT AT VALUES {}", values.join(", "))).await.unwrap();
    // The leaders spread, so that two thirds of them are remote.
    sleep(Duration::from_secs(30)).await;

    let (outcome, sent) = requests(&cluster, 1, client.batch_execute("ALTER TABLE t SPLIT AT VALUES (1000)")).await;
    outcome.unwrap();
    assert!(sent.iter().filter(|name| **name == "range").count() < RANGES / 2, "{sent:?}");
}

#[tokio::test(start_paused = true)]
async fn a_split_beside_a_rewrite_divides_the_new_storage() {
    let (_cluster, client) = cluster_with_table().await;
    client.batch_execute("ALTER TABLE t ALTER n TYPE text, SPLIT AT VALUES (5)").await.unwrap();
    // The directory learns of the split from a heartbeat.
    sleep(Duration::from_secs(10)).await;
    assert_eq!(run(&client, "SELECT count(*) > 0 FROM cairn.ranges WHERE table_name = 't'").await, "t");
}
