//! The ranges and nodes of a commit, as EXPLAIN ANALYZE and `cairn.statements` show them.

use std::time::Duration;

use tokio::time::sleep;
use tokio_postgres::Client;

use crate::forwarding::{forwarded, start};
use crate::sql_client::{execute, run};

/// The commits of the statements that begin with `prefix`, those in one range, and their mean ranges and nodes.
async fn commits(client: &Client, prefix: &str) -> String {
    let columns = "commits, one_range_commits, mean_commit_ranges, mean_commit_nodes";
    run(client, &format!("SELECT {columns} FROM cairn.statements WHERE starts_with(query, '{prefix}')")).await
}

/// The rest of the line `Commit` in the plan.
async fn expected(client: &Client, statement: &str) -> Option<String> {
    let plan = run(client, &format!("EXPLAIN (ANALYZE, SUMMARY off) {statement}")).await;
    let words: Vec<&str> = plan.split_once("Commit: ")?.1.split(' ').take(2).collect();
    Some(words.join(" "))
}

#[tokio::test(start_paused = true)]
async fn a_forwarded_write_counts_at_its_gateway() {
    let (_cluster, client) = start().await;
    let before = forwarded(&client).await;
    execute(&client, &["UPDATE plain SET n = 1 WHERE id = 1", "UPDATE plain SET n = 1 WHERE id = 2"]).await;
    assert_eq!(forwarded(&client).await, before + 2);
    assert_eq!(commits(&client, "UPDATE plain").await, "1 1 1 1", "the second one has written nothing");
    assert_eq!(commits(&client, "SELECT n FROM t").await, "0 0 NULL NULL");
}

#[tokio::test(start_paused = true)]
async fn explain_predicts_the_commit_of_a_block() {
    let (cluster, client) = start().await;
    cluster.until_replicated().await;
    let rows = "INSERT INTO plain VALUES (2, 0), (10, 0), (20, 0)";
    execute(&client, &[rows, "ALTER TABLE plain SPLIT AT VALUES (1), (10), (20), (30)"]).await;
    sleep(Duration::from_secs(10)).await;
    let ranges =
        run(&client, "SELECT range_id FROM cairn.ranges WHERE start_name LIKE 'plain%(id)=%' ORDER BY start_name")
            .await;
    for (range, node) in ranges.split(' ').zip([1, 1, 2]) {
        execute(&client, &[&format!("CALL cairn.move_leader({range}, {node})")]).await;
    }
    sleep(Duration::from_secs(1)).await;

    execute(&client, &["BEGIN"]).await;
    for (statement, footprint) in [
        ("SELECT * FROM plain", None),
        ("UPDATE plain SET n = 1 WHERE id <= 2", Some("ranges=1 nodes=1")),
        ("SELECT * FROM plain WHERE id = 10 FOR UPDATE", Some("ranges=2 nodes=1")),
        ("DELETE FROM plain WHERE id = 20", Some("ranges=3 nodes=2")),
    ] {
        assert_eq!(expected(&client, statement).await.as_deref(), footprint, "{statement}");
    }
    execute(&client, &["COMMIT"]).await;
    assert_eq!(commits(&client, "COMMIT").await, "1 0 3 2");

    let (narrow, wide) = ("UPDATE plain SET n = n + 1 WHERE id = 1", "UPDATE plain SET n = n - 1 WHERE id IN (1, 10)");
    for block in [[narrow, narrow, "COMMIT AND CHAIN"], [narrow, wide, "ROLLBACK AND CHAIN"], [wide, narrow, "COMMIT"]]
    {
        execute(&client, &["BEGIN", "SELECT * FROM plain"]).await;
        execute(&client, &block).await;
    }
    let kinds = "SELECT blocks, one_range_blocks, mean_block_ranges FROM cairn.statements WHERE query ~ '^UPDATE plain SET n = n ' ORDER BY 3";
    assert_eq!(run(&client, kinds).await, "1 1 1 1 0 2");
}
