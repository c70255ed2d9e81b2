//! How table locks relate to the snapshots of their own and of other transactions.

use std::sync::Arc;
use std::time::Duration;

use env::Knobs;
use node::{Cluster, ClusterOptions, Disk};
use tokio_postgres::Client;

use crate::host::TestHost;
use crate::sql_client::{connect, run};

async fn two_sessions() -> (Cluster, Client, Client) {
    let options = ClusterOptions { nodes: 1, disk: Disk::Memory, knobs: Knobs::default() };
    let cluster = Cluster::start_on(Arc::new(TestHost::new(1)), options).await.unwrap();
    let (one, two) = (connect(cluster.node(0)).await, connect(cluster.node(0)).await);
    let schema = "CREATE TABLE t (n int); CREATE INDEX t_n ON t (n); CREATE TABLE u (); INSERT INTO t VALUES (0)";
    one.batch_execute(schema).await.unwrap();
    (cluster, one, two)
}

#[tokio::test(start_paused = true)]
async fn a_historic_reader_neither_blocks_nor_awaits_a_table_lock() {
    let (_cluster, reader, locker) = two_sessions().await;
    tokio::time::sleep(Duration::from_secs(3)).await;
    reader.batch_execute("BEGIN AS OF SYSTEM TIME '-1s'; TABLE t").await.unwrap();
    locker.batch_execute("DROP INDEX CONCURRENTLY t_n").await.unwrap();
    locker.batch_execute("BEGIN; LOCK TABLE t").await.unwrap();
    assert_eq!(run(&reader, "LOCK TABLE t IN ACCESS SHARE MODE; TABLE t").await, "0");
}

#[tokio::test(start_paused = true)]
async fn the_first_query_sees_all_commits_before_its_table_locks() {
    let (_cluster, locker, writer) = two_sessions().await;
    for level in ["REPEATABLE READ", "SERIALIZABLE"] {
        locker.batch_execute(&format!("BEGIN ISOLATION LEVEL {level}; LOCK TABLE u")).await.unwrap();
        let written = run(&writer, "UPDATE t SET n = n + 1 RETURNING n").await;
        assert_eq!(run(&locker, "LOCK TABLE t IN SHARE MODE; TABLE t; COMMIT").await, written, "{level}");
    }
}
