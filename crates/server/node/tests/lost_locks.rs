//! Which open transactions can commit after the leader that held their row locks is cut off (protocol.md, rule 19).

use std::sync::Arc;
use std::time::Duration;

use env::Knobs;
use node::{Cluster, ClusterOptions, Disk};
use tokio::time::sleep;

use crate::host::TestHost;
use crate::sql_client::{connect, run};

const SCHEMA: &str = "
    CREATE TABLE t (id int PRIMARY KEY, n int, code int UNIQUE);
    CREATE TABLE child (id int REFERENCES t);
    INSERT INTO t SELECT i, 0, i FROM generate_series(-9, 9) i";

const UPDATE: &str = "UPDATE t SET n = n + 1 WHERE id = @";

/// What a transaction does before the loss, what another one commits after it, and how the first one ends.
const CASES: [(&str, &str, &str); 8] = [
    (UPDATE, "", "0 rows"),
    (UPDATE, "SELECT FROM t WHERE id = @ FOR UPDATE", "0 rows"),
    (UPDATE, UPDATE, "40001"),
    // The row serves as a mutex for another row.
    (
        "UPDATE t SET n = 1 WHERE id = @; SELECT n FROM t WHERE id = -@",
        "SELECT FROM t WHERE id = @ FOR UPDATE; UPDATE t SET n = 1 WHERE id = -@",
        "40001",
    ),
    ("SET TRANSACTION ISOLATION LEVEL READ COMMITTED; UPDATE t SET n = 1 WHERE id = @", "", "40001"),
    ("SELECT FROM t WHERE id = @ FOR NO KEY UPDATE", "", "40001"),
    ("SELECT FROM t WHERE id = @ FOR UPDATE; UPDATE t SET n = 1 WHERE id = @", "", "40001"),
    ("UPDATE t SET code = 100 WHERE id = @", "", "40001"),
];

#[tokio::test(start_paused = true)]
async fn only_an_undisturbed_serializable_update_outlives_its_lock() {
    let options = ClusterOptions { nodes: 3, disk: Disk::Memory, knobs: Knobs::default() };
    let cluster = Cluster::start_on(Arc::new(TestHost::new(1)), options).await.unwrap();
    cluster.until_replicated().await;
    let other = connect(cluster.node(1)).await;
    other.batch_execute(SCHEMA).await.unwrap();
    for range in run(&other, "SELECT range_id FROM cairn.ranges").await.split(' ') {
        other.batch_execute(&format!("CALL cairn.move_leader({range}, 1)")).await.unwrap();
    }
    let of_row = |text: &str, id: usize| text.replace('@', &id.to_string());
    let mut holders = Vec::new();
    for (id, (before, ..)) in (1..).zip(CASES) {
        let holder = connect(cluster.node(1)).await;
        holder.batch_execute(&format!("BEGIN; {}", of_row(before, id))).await.unwrap();
        holders.push(holder);
    }
    cluster.network().isolate(&[cluster.address(0)]);
    sleep(Duration::from_secs(3)).await;
    for (id, (holder, (before, between, outcome))) in (1..).zip(holders.iter().zip(CASES)) {
        other.batch_execute(&of_row(between, id)).await.unwrap();
        // The foreign key locks the row again, at its new leader.
        let end = of_row("INSERT INTO child VALUES (@); COMMIT", id);
        assert_eq!(run(holder, &end).await, outcome, "{before}, then {between}");
    }
    assert_eq!(run(&other, "SELECT n FROM t WHERE id > 0 ORDER BY id").await, "1 1 1 0 0 0 0 0 0");
}
