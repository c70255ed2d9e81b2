//! The life of an incremental materialized view: its job, its failures, and what it refuses.

use std::sync::Arc;
use std::time::Duration;

use env::Knobs;
use node::{Cluster, ClusterOptions, Disk};
use tokio_postgres::Client;

use crate::host::TestHost;
use crate::sql_client::{connect, run};

const CREATE: &str = "CREATE MATERIALIZED VIEW v WITH (refresh = 'incremental') AS";
const REFRESH: &str = "REFRESH MATERIALIZED VIEW v";
const STATE: &str = "SELECT state FROM cairn.incremental_views WHERE name = 'v'";
const COMPUTED: &str = "SELECT computed_as_of FROM cairn.incremental_views WHERE name = 'v'";
const JOB: &str = "SELECT job_id FROM cairn.incremental_views WHERE name = 'v'";

async fn start(nodes: usize, query: &str) -> (Cluster, Client) {
    let options = ClusterOptions { nodes, disk: Disk::Memory, knobs: Knobs::default() };
    let cluster = Cluster::start_on(Arc::new(TestHost::new(1)), options).await.unwrap();
    let client = connect(cluster.node(0)).await;
    let table = "CREATE TABLE t (id int PRIMARY KEY, n int, s text); INSERT INTO t VALUES (1, 1, 'a'), (2, 2, 'b')";
    execute(&client, &[table, &format!("{CREATE} {query}")]).await;
    (cluster, client)
}

async fn execute(client: &Client, statements: &[&str]) {
    for statement in statements {
        client.batch_execute(statement).await.unwrap_or_else(|error| panic!("{statement}: {error:?}"));
    }
}

/// Waits in virtual time.
async fn wait_for(client: &Client, query: &str, expected: &str) {
    for _ in 0..300 {
        if run(client, query).await == expected {
            return;
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    assert_eq!(run(client, query).await, expected, "{query}");
}

#[tokio::test(start_paused = true)]
async fn another_node_continues_where_the_job_has_stopped() {
    let (mut cluster, client) = start(3, "SELECT sum(n) FROM t").await;
    wait_for(&client, STATE, "running").await;
    let computed = run(&client, COMPUTED).await;
    drop(client);
    for (stopped, sum) in ["5", "7", "9"].into_iter().enumerate() {
        cluster.stop(stopped).await;
        let client = connect(cluster.node((stopped + 1) % 3)).await;
        execute(&client, &["UPDATE t SET n = n + 1"]).await;
        wait_for(&client, "TABLE v", sum).await;
        assert_eq!(run(&client, COMPUTED).await, computed);
        cluster.restart(stopped).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_view_stalls_until_the_cause_is_removed() {
    let (_cluster, client) = start(1, "SELECT id, 6 / n AS share FROM t").await;
    let owner = "CREATE ROLE ann; GRANT SELECT ON t TO ann; ALTER MATERIALIZED VIEW v OWNER TO ann";
    execute(&client, &["CREATE UNIQUE INDEX ON v (share)", owner]).await;
    for (cause, state, cure) in [
        ("INSERT INTO t VALUES (3, 0)", "22012", "DELETE FROM t WHERE id = 3"),
        ("INSERT INTO t VALUES (3, 1)", "23505", "DELETE FROM t WHERE id = 3"),
        ("REVOKE SELECT ON t FROM ann", "42501", "GRANT SELECT ON t TO ann"),
        ("ALTER TABLE t ENABLE ROW LEVEL SECURITY", "0A000", "ALTER TABLE t DISABLE ROW LEVEL SECURITY"),
    ] {
        execute(&client, &[cause]).await;
        assert_eq!(run(&client, REFRESH).await, state, "{cause}");
        wait_for(&client, STATE, "stalled").await;
        assert_eq!(run(&client, "TABLE v ORDER BY id").await, "1 6 2 3");
        execute(&client, &[cure]).await;
        wait_for(&client, STATE, "running").await;
    }
    let computed = run(&client, COMPUTED).await;
    execute(&client, &["UPDATE t SET n = 3 - n", REFRESH, "CHECK TABLE v"]).await;
    assert_eq!(run(&client, "TABLE v ORDER BY id").await, "1 3 2 6");
    assert_eq!(run(&client, COMPUTED).await, computed, "rows may swap their unique keys");
}

#[tokio::test(start_paused = true)]
async fn the_job_can_be_paused_and_canceled() {
    let (_cluster, client) = start(1, "SELECT count(*) FROM t").await;
    wait_for(&client, STATE, "running").await;
    let job = run(&client, JOB).await;
    execute(&client, &[&format!("PAUSE JOB {job}")]).await;
    tokio::time::sleep(Duration::from_secs(10)).await;
    execute(&client, &["DELETE FROM t"]).await;
    tokio::time::sleep(Duration::from_secs(3)).await;
    assert_eq!([run(&client, STATE).await, run(&client, "TABLE v").await], ["paused", "2"]);
    execute(&client, &[REFRESH, &format!("CANCEL JOB {job}")]).await;
    wait_for(&client, STATE, "0 rows").await;
    assert_eq!(run(&client, "SELECT *, materialized_view_timestamp('v') FROM v").await, "0 NULL");
    execute(&client, &["INSERT INTO t VALUES (1)", "ALTER MATERIALIZED VIEW v SET (refresh = 'incremental')"]).await;
    wait_for(&client, "TABLE v", "1").await;
    execute(&client, &["DROP TABLE t CASCADE"]).await;
    wait_for(&client, "SELECT count(*) FROM cairn.jobs WHERE kind = 'incremental view' AND finished IS NULL", "0")
        .await;
}

#[tokio::test(start_paused = true)]
async fn refresh_in_a_block_shows_all_that_the_block_sees() {
    let (_cluster, client) = start(1, "SELECT count(*) FROM t").await;
    let computed = run(&client, COMPUTED).await;
    execute(&client, &["INSERT INTO t VALUES (3)", "BEGIN", REFRESH]).await;
    assert_eq!(run(&client, "TABLE v").await, "3");
    execute(&client, &["COMMIT"]).await;
    assert_eq!(run(&client, COMPUTED).await, computed);
    execute(&client, &["BEGIN", "INSERT INTO t VALUES (4)", REFRESH]).await;
    assert_eq!(run(&client, "SELECT *, materialized_view_timestamp('v') FROM v").await, "4 NULL");
    execute(&client, &["INSERT INTO t VALUES (5)", "COMMIT"]).await;
    wait_for(&client, "TABLE v", "5").await;
    execute(&client, &["CREATE ROLE bob", "SET ROLE bob"]).await;
    assert_eq!(run(&client, REFRESH).await, "42501");
}

#[tokio::test(start_paused = true)]
async fn large_values_and_spellings_come_and_go() {
    let query = "SELECT round(1, n) AS one, min(s), sum(round(id, n)) FROM t GROUP BY 1";
    let (_cluster, client) = start(1, query).await;
    let computed = run(&client, COMPUTED).await;
    let large = "INSERT INTO t SELECT id, 0, repeat('a', 50000) || id FROM generate_series(3, 9) id";
    execute(&client, &[large, REFRESH, "DELETE FROM t WHERE id < 3", REFRESH]).await;
    execute(&client, &["DELETE FROM t WHERE id = 3", REFRESH, "CHECK TABLE v"]).await;
    assert_eq!(run(&client, "SELECT one, right(min, 2), sum FROM v").await, "1 a4 39");
    assert_eq!(run(&client, COMPUTED).await, computed);
}

#[tokio::test(start_paused = true)]
async fn check_table_finds_a_view_that_differs_from_its_query() {
    let (_cluster, client) = start(1, "SELECT 1").await;
    let liar = "CREATE FUNCTION liar(int) RETURNS float8 IMMUTABLE LANGUAGE plpgsql AS 'BEGIN RETURN random(); END'";
    execute(&client, &["DROP MATERIALIZED VIEW v", liar, &format!("{CREATE} SELECT liar(n) FROM t")]).await;
    assert_eq!(run(&client, "CHECK TABLE v").await, "XX001");
}

#[tokio::test(start_paused = true)]
async fn a_refusal_names_its_reason() {
    let (_cluster, client) = start(1, "SELECT 1").await;
    execute(&client, &["DROP MATERIALIZED VIEW v"]).await;
    for (query, reason) in [
        ("SELECT n FROM t LIMIT 1", "LIMIT"),
        ("SELECT rank() OVER (ORDER BY n) FROM t", "window function"),
        ("SELECT n, now() FROM t", "now, which is not immutable"),
        ("SELECT string_agg(s, ',') FROM t", "string_agg"),
        ("SELECT n FROM t GROUP BY ROLLUP (n)", "ROLLUP"),
        ("SELECT n FROM t EXCEPT SELECT id FROM t", "EXCEPT"),
        ("SELECT DISTINCT ON (n) s FROM t", "DISTINCT ON"),
        ("SELECT xmin AS writer FROM t", "xmin"),
        ("SELECT relname FROM pg_class", "system view"),
        ("SELECT generate_series(1, n) FROM t", "set-returning"),
    ] {
        for data in ["WITH DATA", "WITH NO DATA"] {
            let error = client.batch_execute(&format!("{CREATE} {query} {data}")).await.unwrap_err();
            let error = error.as_db_error().unwrap();
            assert!(error.code().code() == "0A000" && error.message().contains(reason), "{query}: {error}");
        }
    }
    assert_eq!(run(&client, "ALTER TABLE t SET (refresh = 'incremental')").await, "22023");
    assert_eq!(run(&client, "CREATE MATERIALIZED VIEW v WITH (refresh = 'soon') AS SELECT 1").await, "22023");
}
