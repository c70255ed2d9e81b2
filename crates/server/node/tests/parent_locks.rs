//! An insert through a node that does not lead its range locks its keys and its parents with one request.

use env::Knobs;
use tokio_postgres::Client;

use crate::sql_client::{check, connect, execute, requests, run, start_cluster};

const GATEWAY: usize = 2;
const SCHEMA: &str = "
    CREATE TABLE parent (id int PRIMARY KEY); INSERT INTO parent SELECT generate_series(1, 9);
    CREATE TABLE child (id int PRIMARY KEY, a int REFERENCES parent ON DELETE CASCADE, b int REFERENCES parent);
    INSERT INTO child VALUES (0, 9, 9)";

/// Runs a test with the fast path and without it, each with a session at the gateway and another one.
async fn on_both_paths(test: impl AsyncFn(&Client, &Client)) {
    for disabled in ["", "shared request"] {
        let cluster = start_cluster(3, Knobs::default()).await;
        let (client, other) = (connect(cluster.node(GATEWAY)).await, connect(cluster.node(0)).await);
        execute(&client, &[SCHEMA, &format!("SET cairn.disabled_fast_paths = '{disabled}'")]).await;
        test(&client, &other).await;
    }
}

#[tokio::test(start_paused = true)]
async fn each_insert_takes_one_request_for_its_checks() {
    let cluster = start_cluster(3, Knobs::default()).await;
    let client = connect(cluster.node(GATEWAY)).await;
    execute(&client, &[SCHEMA]).await;
    let mut counts = Vec::new();
    for disabled in ["", "shared request"] {
        let set = format!("SET cairn.disabled_fast_paths = '{disabled}'");
        execute(&client, &[&set, "BEGIN ISOLATION LEVEL REPEATABLE READ", "INSERT INTO child VALUES (1, 8, 8)"]).await;
        for insert in ["INSERT INTO child VALUES (2, 1, 2), (3, 3, NULL)", "INSERT INTO child VALUES (4, 1, 3)"] {
            let ((), sent) = requests(&cluster, GATEWAY, execute(&client, &[insert])).await;
            counts.push(sent.iter().filter(|name| **name != "timestamp").count());
        }
        execute(&client, &["ROLLBACK"]).await;
    }
    assert_eq!(counts, [1, 1, 3, 3]);
}

#[tokio::test(start_paused = true)]
async fn the_parents_are_locked_and_must_exist() {
    on_both_paths(async |client, other| {
        execute(client, &["BEGIN", "INSERT INTO child VALUES (1, 1, 2)"]).await;
        let lock =
            async |id: u32| run(other, &format!("SELECT id FROM parent WHERE id = {id} FOR UPDATE NOWAIT")).await;
        assert_eq!([lock(1).await, lock(2).await, lock(3).await], ["55P03", "55P03", "3"]);
        check(client, &[("INSERT INTO child VALUES (2, 3, 10)", "23503"), ("ROLLBACK", "0 rows")]).await;
        assert_eq!([lock(1).await, lock(3).await], ["1", "3"]);
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_duplicate_is_reported_first_and_waits_for_no_parent() {
    on_both_paths(async |client, other| {
        execute(other, &["BEGIN", "SELECT FROM parent WHERE id = 1 FOR UPDATE"]).await;
        for (row, error) in [("0, 10, 10", "23505"), ("0, 1, 1", "23505"), ("1, 1, 1", "55P03")] {
            execute(client, &["BEGIN", "SET LOCAL lock_timeout = '1s'"]).await;
            check(client, &[(&format!("INSERT INTO child VALUES ({row})"), error), ("ROLLBACK", "0 rows")]).await;
        }
    })
    .await;
}

#[tokio::test(start_paused = true)]
async fn a_parent_is_forgotten_when_it_is_deleted_or_unlocked() {
    on_both_paths(async |client, other| {
        execute(client, &["BEGIN", "INSERT INTO child VALUES (1, 1, NULL)", "DELETE FROM parent WHERE id = 1"]).await;
        check(client, &[("INSERT INTO child VALUES (2, 1, NULL)", "23503"), ("ROLLBACK", "0 rows")]).await;

        for (parent, level, error) in [(2, "READ COMMITTED", "23503"), (3, "SERIALIZABLE", "40001")] {
            let (begin, insert) =
                (format!("BEGIN ISOLATION LEVEL {level}"), format!("INSERT INTO child VALUES (1, {parent})"));
            execute(client, &[&begin, "SAVEPOINT s", &insert, "ROLLBACK TO s"]).await;
            execute(other, &[&format!("DELETE FROM parent WHERE id = {parent}")]).await;
            check(client, &[(&insert, error), ("ROLLBACK", "0 rows")]).await;
        }
    })
    .await;
}
