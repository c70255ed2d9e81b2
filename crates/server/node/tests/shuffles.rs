//! A join that three nodes compute together, also while one of them is cut off.

use node::LocalCluster;
use tokio_postgres::{Client, NoTls};

const JOIN: &str = "SELECT sum(a.id * b.id) FROM t a JOIN t b ON a.k = b.id";

async fn lines(client: &Client, query: &str) -> String {
    client.query(query, &[]).await.unwrap().iter().map(|row| row.get::<_, String>(0) + "\n").collect()
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn each_node_takes_a_partition_and_a_lost_one_is_repeated() {
    let cluster = LocalCluster::start(3).await.unwrap();
    let (client, connection) = tokio_postgres::connect(&cluster.url(0), NoTls).await.unwrap();
    tokio::spawn(connection);
    let schema = "CREATE TABLE t (id int PRIMARY KEY, k int);
        INSERT INTO t SELECT n, 1001 - n FROM generate_series(1, 1000) n; ANALYZE t";
    client.batch_execute(schema).await.unwrap();
    let explain = format!("EXPLAIN (ANALYZE, DISTRIBUTED) {JOIN}");
    assert!(!lines(&client, &explain).await.to_lowercase().contains("shuffle"), "the join is too small");

    client.batch_execute("SET cairn.shuffle_rows = 1000").await.unwrap();
    assert!(!lines(&client, &explain).await.to_lowercase().contains("shuffle"), "the table fits into memory");

    client.batch_execute("SET statement_memory = '64kB'").await.unwrap();
    let plan = lines(&client, &explain).await;
    assert!(plan.contains("Shuffle Partitions: 3") && plan.contains("scan, shuffle for join"), "{plan}");
    let limited =
        lines(&client, "EXPLAIN (ANALYZE, DISTRIBUTED) SELECT * FROM t a JOIN t b ON a.k = b.k LIMIT 1").await;
    assert!(!limited.to_lowercase().contains("shuffle"), "{limited}");
    let expected: i64 = (1..=1000).map(|id| id * (1001 - id)).sum();
    assert_eq!(client.query_one(JOIN, &[]).await.unwrap().get::<_, i64>(0), expected);

    cluster.partition(&[2]);
    assert_eq!(client.query_one(JOIN, &[]).await.unwrap().get::<_, i64>(0), expected);
    cluster.shut_down().await;
}
