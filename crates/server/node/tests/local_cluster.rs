//! The cluster that other programs start in their tests, through its public interface alone.

use node::LocalCluster;
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Error, NoTls};

async fn connect(cluster: &LocalCluster, node: usize) -> Result<Client, Error> {
    let (client, connection) = tokio_postgres::connect(&cluster.url(node), NoTls).await?;
    tokio::spawn(connection);
    Ok(client)
}

async fn count(cluster: &LocalCluster, node: usize) -> i64 {
    connect(cluster, node).await.unwrap().query_one("SELECT count(*) FROM t", &[]).await.unwrap().get(0)
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn clients_see_nodes_stop_restart_join_and_part() {
    assert!(LocalCluster::start(0).await.is_err());
    let mut cluster = LocalCluster::start(3).await.unwrap();
    let client = connect(&cluster, 0).await.unwrap();
    client.batch_execute("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1)").await.unwrap();

    cluster.stop(0).await;
    assert!(client.batch_execute("SELECT 1").await.is_err());
    assert_eq!(connect(&cluster, 0).await.unwrap_err().code(), Some(&SqlState::CANNOT_CONNECT_NOW));
    assert_eq!(count(&cluster, 1).await, 1);

    cluster.partition(&[0]);
    cluster.restart(0).await.unwrap();
    connect(&cluster, 2).await.unwrap().batch_execute("INSERT INTO t VALUES (2)").await.unwrap();
    assert_eq!(connect(&cluster, 0).await.unwrap_err().code(), Some(&SqlState::CANNOT_CONNECT_NOW));
    cluster.heal();
    cluster.until_ready(0).await;
    assert_eq!(count(&cluster, 0).await, 2);

    let added = cluster.add().await.unwrap();
    assert_eq!(count(&cluster, added).await, 2);
    cluster.shut_down().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_drain_that_costs_the_quorum_and_a_login_without_one_are_refused() {
    let mut cluster = LocalCluster::start(3).await.unwrap();
    cluster.stop(2).await;
    let client = connect(&cluster, 0).await.unwrap();
    let refused = client.batch_execute("CALL cairn.drain_node(2)").await.unwrap_err();
    assert_eq!(refused.code(), Some(&SqlState::OBJECT_NOT_IN_PREREQUISITE_STATE));
    client.batch_execute("CALL cairn.force_drain_node(2)").await.unwrap();

    cluster.stop(1).await;
    // The last leader serves until its lease ends.
    let refused = loop {
        if let Err(error) = connect(&cluster, 0).await {
            break error;
        }
    };
    assert_eq!(refused.code(), Some(&SqlState::CANNOT_CONNECT_NOW));
    assert!(refused.as_db_error().unwrap().message().starts_with("no quorum"), "it has timed out: {refused:?}");
    cluster.shut_down().await;
}
