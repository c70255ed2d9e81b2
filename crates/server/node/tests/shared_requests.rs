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
async fn reads_in_place_find_the_rows_of_requests() {
    let cluster = start_cluster(1, Knobs::default()).await;
    let client = connect(cluster.node(0)).await;
    client.batch_execute(SCHEMA).await.unwrap();
    let further = "
        CREATE TABLE dated (day date, at timestamp, id bigint, tags int[], PRIMARY KEY (day, id));
        CREATE INDEX ON dated (at DESC, id DESC); CREATE INDEX ON dated USING gin (tags);
        INSERT INTO dated SELECT date '2000-01-01' - i % 3, timestamp '2000-01-01' + (i - 500) * interval '1 hour', i - 500, ARRAY[i % 40]
        FROM generate_series(1, 1000) i; ANALYZE";
    client.batch_execute(further).await.unwrap();
    let queries = [
        "SELECT n, id FROM child WHERE parent_id BETWEEN 10 AND 19 ORDER BY id",
        "SELECT n FROM child WHERE parent_id = 7 AND n > 1 ORDER BY id DESC",
        "SELECT n FROM child WHERE parent_id = 7.5 OR id > 2000",
        "SELECT n FROM child WHERE id IN (5, 2000, 3, 999) ORDER BY id DESC",
        "SELECT n FROM child ORDER BY parent_id, id OFFSET 700 LIMIT 9",
        "SELECT at::text, id FROM dated WHERE at < '2000-01-01 03:00' ORDER BY at DESC, id DESC LIMIT 7",
        "SELECT day::text, tags::text FROM dated WHERE id = -7",
        "SELECT day::text, id FROM dated WHERE tags @> ARRAY[3] ORDER BY id",
    ];
    for query in QUERIES.into_iter().chain(queries) {
        client.batch_execute("SET cairn.fast_paths = off").await.unwrap();
        client.batch_execute(query).await.expect(query);
        let expected = run(&client, query).await;
        client.batch_execute("SET cairn.fast_paths = on").await.unwrap();
        for _ in 0..3 {
            assert_eq!(run(&client, query).await, expected, "{query}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_cluster_sends_one_request_for_each_step_of_all_runs() {
    let (rows, requests) = measure(3).await;
    assert_eq!(requests, [3, 5]);
    let (local_rows, local_requests) = measure(1).await;
    assert_eq!(local_rows, rows);
    assert!(local_requests[0] > requests[0], "a single node runs one row after another");
}
