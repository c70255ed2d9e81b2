//! Prepared transactions on several nodes: what they keep across restarts, splits and garbage collection.

use std::time::Duration;

use env::Knobs;
use keyspace::{IndexId, Key, TableId, index_span};
use node::Cluster;
use tokio::time::sleep;
use tokio_postgres::Client;

use crate::sql_client::{check, connect, run, start_cluster};

const SCHEMA: &str = "
    CREATE TABLE t (id int PRIMARY KEY, n int);
    CREATE TABLE child (id int PRIMARY KEY, parent int REFERENCES t);
    INSERT INTO t SELECT i, 0 FROM generate_series(1, 9) i";

async fn start() -> (Cluster, Client) {
    let knobs = Knobs { gc_ttl: Duration::from_secs(1), ..Knobs::default() };
    let cluster = start_cluster(3, knobs).await;
    let client = connect(cluster.node(0)).await;
    client.batch_execute(SCHEMA).await.unwrap();
    sleep(Duration::from_secs(2)).await;
    (cluster, client)
}

async fn prepare(client: &Client, work: &str) {
    client.batch_execute(&format!("BEGIN; {work}; PREPARE TRANSACTION 'x'")).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn locks_and_writes_outlive_restarts_splits_and_old_versions() {
    let (mut cluster, client) = start().await;
    let work = "UPDATE t SET n = 1 WHERE id = 1; INSERT INTO child VALUES (1, 2); SELECT pg_advisory_xact_lock(7);
        SELECT sum(n) FROM t WHERE id BETWEEN 4 AND 7; CREATE TABLE new AS SELECT 5 AS n";
    // The new table is then written ahead of the commit.
    client.batch_execute("SET cairn.fast_paths = eager").await.unwrap();
    prepare(&client, work).await;
    // At the row 6. `SPLIT AT` would wait for the table's lock.
    let row = Key::from([&index_span(TableId(1000), IndexId(1)).start[..], &[0x81, 6]].concat());
    cluster.node(0).txn().split_at(row).await.unwrap();
    drop(client);
    for index in 0..3 {
        cluster.stop(index).await;
        cluster.restart(index).await.unwrap();
    }
    sleep(Duration::from_secs(8)).await;
    let (one, other) = (connect(cluster.node(1)).await, connect(cluster.node(2)).await);
    let while_prepared = [
        ("SET lock_timeout = 50", "0 rows"),
        ("SELECT gid, owner, database FROM pg_prepared_xacts", "x root cairn"),
        ("SELECT sum(n) FROM t", "0"),
        ("SELECT * FROM new", "42P01"),
        ("UPDATE t SET n = 2 WHERE id = 1", "55P03"),
        ("DELETE FROM t WHERE id = 2", "55P03"),
        ("UPDATE t SET n = 2 WHERE id = 5", "55P03"),
        ("UPDATE t SET n = 2 WHERE id = 7", "55P03"),
        ("UPDATE t SET n = 2 WHERE id IN (2, 9)", "2 rows"),
        ("CREATE INDEX ON t (n)", "55P03"),
        ("SELECT pg_try_advisory_lock(7)", "f"),
    ];
    check(&one, &while_prepared).await;
    let mut outcomes: [String; 2] =
        tokio::join!(run(&one, "COMMIT PREPARED 'x'"), run(&other, "COMMIT PREPARED 'x'")).into();
    outcomes.sort();
    assert_eq!(outcomes, ["0 rows", "42704"]);
    let afterwards = [
        ("SELECT count(*) FROM pg_prepared_xacts", "0"),
        ("SELECT t.n, new.n, parent FROM t, new, child WHERE t.id = 1", "1 5 2"),
        ("UPDATE t SET n = 3", "9 rows"),
        ("SELECT pg_try_advisory_lock(7)", "t"),
    ];
    check(&one, &afterwards).await;
}

#[tokio::test(start_paused = true)]
async fn schema_changes_and_writers_wait_for_each_other() {
    let (cluster, client) = start().await;
    let other = connect(cluster.node(1)).await;
    for (prepared, waiting, expected) in [
        ("INSERT INTO t VALUES (10, 10)", "CREATE INDEX CONCURRENTLY ON t (n)", "0 rows"),
        ("INSERT INTO t VALUES (11, 11)", "ALTER TABLE t ADD CHECK (n < 11)", "23514"),
        ("INSERT INTO t VALUES (12, 12)", "INSERT INTO t VALUES (12, 0)", "23505"),
        ("CREATE INDEX ON t (n, id)", "INSERT INTO t VALUES (13, 13)", "1 rows"),
        ("ALTER TABLE t ADD CHECK (n < 20)", "UPDATE t SET n = 20 WHERE id = 1", "23514"),
    ] {
        prepare(&client, prepared).await;
        let commit = async {
            sleep(Duration::from_secs(1)).await;
            client.batch_execute("COMMIT PREPARED 'x'").await.unwrap();
        };
        assert_eq!(tokio::join!(run(&other, waiting), commit).0, expected, "{waiting}");
    }
    client.batch_execute("CHECK TABLE t").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_block_waits_for_a_prepared_schema_change_whose_node_has_restarted() {
    let (mut cluster, client) = start().await;
    prepare(&client, "ALTER TABLE t ALTER n SET DEFAULT 7").await;
    drop(client);
    cluster.stop(0).await;
    cluster.restart(0).await.unwrap();
    sleep(Duration::from_secs(8)).await;
    let insert = |client: Client, id: u32| async move {
        let insert = format!("INSERT INTO t VALUES ({id}) RETURNING n");
        check(
            &client,
            &[("BEGIN ISOLATION LEVEL READ COMMITTED", "0 rows"), (insert.as_str(), "7"), ("COMMIT", "0 rows")],
        )
        .await;
    };
    let (restarted, other) = (connect(cluster.node(0)).await, connect(cluster.node(1)).await);
    let commit = async {
        sleep(Duration::from_secs(1)).await;
        connect(cluster.node(2)).await.batch_execute("COMMIT PREPARED 'x'").await.unwrap();
    };
    tokio::join!(insert(restarted, 10), insert(other, 11), commit);
}

#[tokio::test(start_paused = true)]
async fn the_limit_counts_for_the_cluster() {
    let (cluster, client) = start().await;
    prepare(&client, "SELECT").await;
    let cases = [
        ("ALTER SYSTEM SET max_prepared_transactions = 1", "0 rows"),
        ("BEGIN; PREPARE TRANSACTION 'y'", "53200"),
        ("ALTER SYSTEM SET max_prepared_transactions = 0", "0 rows"),
        ("BEGIN; PREPARE TRANSACTION 'y'", "55000"),
        ("ROLLBACK PREPARED 'x'", "0 rows"),
    ];
    check(&connect(cluster.node(1)).await, &cases).await;
}

#[tokio::test(start_paused = true)]
async fn a_write_does_not_weaken_the_lock_on_its_row_or_descriptor() {
    let (_cluster, client) = start().await;
    client.batch_execute("SET lock_timeout = 50").await.unwrap();
    prepare(&client, "SELECT FROM t WHERE id = 1 FOR UPDATE; UPDATE t SET n = 1 WHERE id IN (1, 2)").await;
    let children = [("INSERT INTO child VALUES (1, 1)", "55P03"), ("INSERT INTO child VALUES (2, 2)", "1 rows")];
    check(&client, &children).await;
    client.batch_execute("COMMIT PREPARED 'x'").await.unwrap();

    prepare(&client, "ALTER TABLE t DROP n").await;
    let view = "CREATE VIEW v AS SELECT n FROM t";
    check(&client, &[(view, "55P03"), ("COMMIT PREPARED 'x'", "0 rows"), (view, "42703")]).await;
}

#[tokio::test(start_paused = true)]
async fn an_exclusive_table_lock_keeps_out_row_locks() {
    let (_cluster, client) = start().await;
    client.batch_execute("SET lock_timeout = 50").await.unwrap();
    for (mode, expected) in [("SHARE", "0"), ("EXCLUSIVE", "55P03")] {
        prepare(&client, &format!("LOCK t IN {mode} MODE")).await;
        let lock = "SELECT n FROM t WHERE id = 1 FOR KEY SHARE NOWAIT";
        check(&client, &[(lock, expected), ("SELECT sum(n) FROM t", "0"), ("ROLLBACK PREPARED 'x'", "0 rows")]).await;
    }
}

#[tokio::test(start_paused = true)]
async fn an_insert_that_locks_no_key_waits_within_lock_timeout() {
    let (cluster, client) = start().await;
    let other = connect(cluster.node(1)).await;
    client.batch_execute("CREATE TABLE keyless (n int)").await.unwrap();
    let insert = "INSERT INTO keyless VALUES (1)";
    for work in ["LOCK keyless", "UPDATE t SET n = (SELECT count(*) FROM keyless)"] {
        prepare(&client, work).await;
        check(&other, &[("SET lock_timeout = 50", "0 rows"), (insert, "55P03"), ("RESET lock_timeout", "0 rows")])
            .await;
        let decide = async {
            sleep(Duration::from_secs(3)).await;
            client.batch_execute("COMMIT PREPARED 'x'").await.unwrap();
        };
        assert_eq!(tokio::join!(run(&other, insert), decide).0, "1 rows");
    }
    check(&client, &[("SELECT count(*) FROM keyless", "2")]).await;
}

#[tokio::test(start_paused = true)]
async fn repeated_and_abandoned_requests_do_not_go_on_waiting() {
    let (cluster, client) = start().await;
    client.batch_execute("CALL cairn.move_leader(2, 1)").await.unwrap();
    prepare(&client, "UPDATE t SET n = 1 WHERE id = 1").await;
    let (other, update) = (connect(cluster.node(1)).await, "UPDATE t SET n = n + 1 WHERE id = 1 RETURNING n");
    let waits = || cluster.running().map(|node| node.store().wait_edges().len()).sum::<usize>();
    check(&other, &[("SET statement_timeout = 1000", "0 rows"), (update, "57014"), (update, "57014")]).await;
    sleep(Duration::from_secs(1)).await;
    assert_eq!(waits(), 0);

    other.batch_execute("RESET statement_timeout; SET lock_timeout = '1h'").await.unwrap();
    other.batch_execute("BEGIN ISOLATION LEVEL READ COMMITTED").await.unwrap();
    let commit = async {
        sleep(Duration::from_secs(21)).await;
        assert_eq!(waits(), 1);
        client.batch_execute("COMMIT PREPARED 'x'").await.unwrap();
    };
    assert_eq!(tokio::join!(run(&other, update), commit).0, "2");
    other.batch_execute("COMMIT").await.unwrap();
}
