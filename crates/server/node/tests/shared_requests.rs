//! The runs of a correlated subquery share their requests where requests cross the network.

use env::Knobs;

use crate::sql_client::{connect, run, start_cluster};

const SCHEMA: &str = "
    CREATE TABLE parent (id int PRIMARY KEY); INSERT INTO parent SELECT generate_series(0, 199);
    CREATE TABLE child (id int PRIMARY KEY, parent_id int, n int); CREATE INDEX ON child (parent_id);
    INSERT INTO child SELECT i, i / 4, i % 7 FROM generate_series(1, 1000) i";

const QUERIES: [&str; 2] = [
    "SELECT * FROM parent p, LATERAL (SELECT n FROM child WHERE parent_id = p.id ORDER BY id DESC LIMIT 2) c",
    "SELECT ARRAY(SELECT ARRAY(SELECT n FROM child WHERE parent_id = c.id + c.n)::text FROM child c WHERE parent_id = p.id)
     FROM parent p WHERE id < 20",
];

/// The rows and the requests of each query.
async fn measure(nodes: usize) -> (Vec<String>, Vec<u64>) {
    let cluster = start_cluster(nodes, Knobs::default()).await;
    let client = connect(cluster.node(nodes - 1)).await;
    client.batch_execute(SCHEMA).await.unwrap();
    let (mut rows, mut requests) = (Vec::new(), Vec::new());
    for query in QUERIES {
        rows.push(run(&client, query).await);
        let plan = run(&client, &format!("EXPLAIN ANALYZE {query}")).await;
        let (_, totals) = plan.split_once("Range Reads: requests=").unwrap();
        requests.push(totals.split_once(' ').unwrap().0.parse().unwrap());
    }
    (rows, requests)
}

#[tokio::test(start_paused = true)]
async fn a_cluster_sends_one_request_for_each_step_of_all_runs() {
    let (rows, requests) = measure(3).await;
    assert_eq!(requests, [3, 5]);
    let (local_rows, local_requests) = measure(1).await;
    assert_eq!(local_rows, rows);
    assert!(local_requests[0] > requests[0], "a single node runs one row after another");
}
