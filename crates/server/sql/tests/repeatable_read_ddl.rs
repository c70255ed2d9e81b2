//! Schema changes in REPEATABLE READ transactions: they are decided by what holds now, while queries go on at the
//! snapshot.

use crate::support::{must, refused, run, two_sessions};
use sql::session::Session;

/// NULL is `-`.
async fn texts(session: &mut Session, text: &str) -> Vec<String> {
    let answer = must(session, text).await;
    let row = |row: Vec<Option<String>>| {
        row.into_iter().map(|value| value.unwrap_or_else(|| "-".to_owned())).collect::<Vec<_>>().join(" ")
    };
    answer.rows.into_iter().map(row).collect()
}

#[tokio::test(start_paused = true)]
async fn changes_since_the_snapshot_do_not_fail_ddl() {
    let (mut one, mut two) = two_sessions().await;
    run(&mut two, "CREATE TABLE t (a int PRIMARY KEY, b int); INSERT INTO t VALUES (1, 10), (2, 20)").await.unwrap();
    run(&mut one, "BEGIN ISOLATION LEVEL REPEATABLE READ").await.unwrap();
    assert_eq!(texts(&mut one, "SELECT * FROM t ORDER BY a").await, ["1 10", "2 20"]);
    for change in [
        "ALTER TABLE t ADD COLUMN c int DEFAULT 7",
        "CREATE INDEX t_c ON t (c)",
        "CREATE TABLE u (a int PRIMARY KEY)",
        "INSERT INTO u VALUES (1)",
        "UPDATE t SET b = 11 WHERE a = 1",
        "DELETE FROM t WHERE a = 2",
        "INSERT INTO t VALUES (3, 30)",
    ] {
        run(&mut two, change).await.unwrap();
    }
    run(&mut one, "CREATE TABLE v (a int REFERENCES u)").await.unwrap();
    run(&mut one, "INSERT INTO v VALUES (1)").await.unwrap();
    run(&mut one, "ALTER TABLE t ADD COLUMN d int").await.unwrap();
    run(&mut one, "CREATE UNIQUE INDEX t_b ON t (b)").await.unwrap();
    // The transaction's queries see the rows of its snapshot, and use no index that lacks them.
    assert_eq!(texts(&mut one, "SELECT * FROM t ORDER BY a").await, ["1 10 7 -", "2 20 7 -"]);
    assert_eq!(texts(&mut one, "SELECT a FROM t WHERE b = 20").await, ["2"]);
    assert_eq!(texts(&mut one, "SELECT a FROM t WHERE c = 7 ORDER BY a").await, ["1", "2"]);
    // The new index has a row that the snapshot does not show.
    run(&mut one, "SAVEPOINT s").await.unwrap();
    assert_eq!(refused(&mut one, "INSERT INTO t VALUES (4, 30) ON CONFLICT (b) DO NOTHING").await, "40001");
    run(&mut one, "ROLLBACK TO s").await.unwrap();
    run(&mut one, "CREATE TABLE kept AS SELECT a FROM t").await.unwrap();
    assert_eq!(texts(&mut one, "SELECT a FROM kept ORDER BY a").await, ["1", "2"]);
    run(&mut one, "COMMIT").await.unwrap();
    assert_eq!(texts(&mut two, "SELECT * FROM t ORDER BY a").await, ["1 11 7 -", "3 30 7 -"]);
    assert_eq!(texts(&mut two, "SELECT a FROM t WHERE b = 30").await, ["3"]);
    assert_eq!(refused(&mut two, "INSERT INTO t VALUES (5, 11)").await, "23505");
}

#[tokio::test(start_paused = true)]
async fn a_savepoint_takes_a_schema_change_back() {
    let (mut one, mut two) = two_sessions().await;
    run(&mut two, "CREATE TABLE t (a int PRIMARY KEY)").await.unwrap();
    run(&mut one, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT * FROM t").await.unwrap();
    run(&mut two, "ALTER TABLE t ADD COLUMN b int; CREATE TABLE taken (a int)").await.unwrap();
    run(&mut one, "SAVEPOINT s").await.unwrap();
    assert_eq!(refused(&mut one, "CREATE TABLE taken (a int)").await, "42P07", "it is there now");
    run(&mut one, "ROLLBACK TO s; ALTER TABLE t ADD COLUMN c int").await.unwrap();
    assert_eq!(texts(&mut one, "INSERT INTO t VALUES (1, 2, 3) RETURNING *").await, ["1 2 3"]);
    run(&mut one, "ROLLBACK TO s").await.unwrap();
    assert_eq!(refused(&mut one, "SELECT c FROM t").await, "42703");
    run(&mut one, "ROLLBACK TO s; COMMIT").await.unwrap();
    assert_eq!(refused(&mut two, "SELECT c FROM t").await, "42703");
}

/// A read at the snapshot would find such a table empty.
#[tokio::test(start_paused = true)]
async fn a_table_rewritten_since_the_snapshot_is_refused() {
    let (mut one, mut two) = two_sessions().await;
    run(&mut two, "CREATE TABLE t (a int PRIMARY KEY, b int); INSERT INTO t VALUES (1, 10)").await.unwrap();
    for rewrite in ["ALTER TABLE t ALTER COLUMN b TYPE text", "TRUNCATE t"] {
        run(&mut one, "BEGIN ISOLATION LEVEL REPEATABLE READ; SELECT * FROM t").await.unwrap();
        run(&mut two, rewrite).await.unwrap();
        assert_eq!(refused(&mut one, "ALTER TABLE t ADD COLUMN c int").await, "40001", "{rewrite}");
        run(&mut one, "ROLLBACK").await.unwrap();
    }
}
