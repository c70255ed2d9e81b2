//! How table locks relate to the snapshots of their own and of other transactions.

use std::time::Duration;

use env::Knobs;
use node::Cluster;
use tokio_postgres::Client;

use crate::sql_client::{connect, run, start_cluster};

async fn two_sessions() -> (Cluster, Client, Client) {
    let cluster = start_cluster(1, Knobs::default()).await;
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

#[tokio::test(start_paused = true)]
async fn a_schema_change_that_waits_for_a_new_dependent_does_not_block_its_writes() {
    let dependents = [
        "CREATE VIEW v AS SELECT n FROM t",
        "CREATE MATERIALIZED VIEW v AS SELECT n FROM t",
        "CREATE FUNCTION f() RETURNS int RETURN (SELECT max(n) FROM t)",
    ];
    let changes = [
        ("ALTER TABLE t ADD m int", "0 rows"),
        ("ALTER TABLE t ADD FOREIGN KEY (n) REFERENCES parent NOT VALID", "0 rows"),
        ("CREATE TABLE child (n int REFERENCES t (n))", "0 rows"),
        ("CREATE INDEX ON t (n)", "0 rows"),
        ("CREATE INDEX CONCURRENTLY ON t (n)", "0 rows"),
        ("ALTER TABLE CONCURRENTLY t ADD m float DEFAULT random()", "0 rows"),
        ("TRUNCATE t", "0 rows"),
        ("DROP TABLE t", "2BP01"),
    ];
    for (dependent, (change, outcome)) in dependents.into_iter().flat_map(|it| changes.map(|change| (it, change))) {
        let (_cluster, creator, changer) = two_sessions().await;
        creator.batch_execute("CREATE TABLE parent (n int PRIMARY KEY); CREATE UNIQUE INDEX ON t (n)").await.unwrap();
        creator.batch_execute(&format!("BEGIN; {dependent}")).await.unwrap();
        let write = async {
            tokio::time::sleep(Duration::from_millis(300)).await;
            run(&creator, "INSERT INTO t VALUES (1); COMMIT").await
        };
        let (changed, written) = tokio::join!(run(&changer, change), write);
        assert_eq!([changed, written], [outcome, "0 rows"], "{dependent}, beside {change}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_schema_change_holds_no_descriptor_that_it_does_not_change() {
    let (_cluster, changer, creator) = two_sessions().await;
    creator.batch_execute("SET lock_timeout = '1s'").await.unwrap();
    for change in [
        "CREATE INDEX IF NOT EXISTS t_n ON t (n)",
        "LOCK TABLE t IN EXCLUSIVE MODE",
        "DO $$ BEGIN ALTER TABLE t DROP missing; EXCEPTION WHEN undefined_column THEN END $$",
    ] {
        changer.batch_execute(&format!("BEGIN; {change}")).await.unwrap();
        assert_eq!(run(&creator, "BEGIN; CREATE VIEW v AS TABLE t; ROLLBACK").await, "0 rows", "{change}");
        changer.batch_execute("ROLLBACK").await.unwrap();
    }
}
