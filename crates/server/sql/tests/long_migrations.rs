//! A schema change costs about the same whatever came before it: other partitions, or earlier steps of its transaction.

use sql::session::Session;

use crate::allocations::allocated_bytes;
use crate::support::{block_on, connect, last_value, must, new_session, refused, server, server_of};

const READING: &str = "CREATE TABLE reading (day int, id int, PRIMARY KEY (id, day)) PARTITION BY RANGE (day)";

fn partition(day: usize) -> String {
    format!("CREATE TABLE reading{day} PARTITION OF reading FOR VALUES FROM ({day}) TO ({})", day + 1)
}

/// Runs the statements, and returns the median of the bytes that each allocates.
async fn median_bytes(session: &mut Session, statements: impl Iterator<Item = String>) -> usize {
    let mut all = Vec::new();
    for statement in statements {
        let before = allocated_bytes();
        must(session, &statement).await;
        all.push(allocated_bytes() - before);
    }
    all.sort_unstable();
    all[all.len() / 2]
}

/// The bytes for adding a partition, for dropping one, and for each partition of a new index.
async fn work_on_partitions(count: usize) -> [usize; 3] {
    let session = &mut new_session().await;
    must(session, READING).await;
    median_bytes(session, (0..count).map(partition)).await;
    let add = median_bytes(session, (count..count + 5).map(partition)).await;
    let remove = median_bytes(session, (0..5).map(|day| format!("DROP TABLE reading{day}"))).await;
    must(session, &format!("INSERT INTO reading SELECT day, 1 FROM generate_series(5, {count}) day")).await;
    let index = median_bytes(session, std::iter::once("CREATE INDEX ON reading (day)".to_owned())).await;
    [add, remove, index / count]
}

#[test]
fn a_partition_costs_about_the_same_beside_60_and_600_others() {
    let [few, many] = [60, 600].map(|count| block_on(work_on_partitions(count)));
    assert!(few.iter().zip(many).all(|(few, many)| 2 * many <= 3 * few), "{many:?} bytes against {few:?}");
}

#[tokio::test(start_paused = true)]
async fn other_nodes_find_the_partitions_in_their_order() {
    let server = server(Vec::new()).await;
    let node = || server_of(kv_cluster::env(), server.catalogs().client().clone());
    let (mut writer, follower) = (connect(&server).await, node().await);
    must(&mut writer, &format!("CREATE TABLE older (day int NOT NULL, id int NOT NULL); {READING}")).await;
    must(&mut writer, &[3, 1, 2].map(partition).join(";")).await;
    let mut reader = connect(&follower).await;
    must(&mut reader, "TABLE reading").await;
    let attach = "ALTER TABLE reading ATTACH PARTITION older FOR VALUES FROM (1) TO (3)";
    must(&mut writer, &format!("DROP TABLE reading2; ALTER TABLE reading DETACH PARTITION reading1; {attach}")).await;
    must(&mut writer, &format!("{}; INSERT INTO reading VALUES (0, 0), (1, 1), (3, 3)", partition(0))).await;
    // One node applies the changes, and the other reads all rows.
    for mut session in [writer, reader, connect(&node().await).await] {
        let tree = "SELECT string_agg(relid::text, ' ') FROM pg_partition_tree('reading')";
        assert_eq!(last_value(&mut session, tree).await, "reading reading3 older reading0");
        assert_eq!(last_value(&mut session, "SELECT tableoid::regclass FROM reading WHERE day = 1").await, "older");
        assert_eq!(refused(&mut session, &partition(2)).await, "42P17");
    }
}

#[test]
fn a_late_step_of_a_migration_costs_about_as_much_as_an_early_one() {
    const TABLES: usize = 300;
    block_on(async {
        let session = &mut new_session().await;
        median_bytes(session, (0..TABLES).map(|n| format!("CREATE TABLE t{n} (id int PRIMARY KEY)"))).await;
        let step = |n| format!("ALTER TABLE t{n} ADD COLUMN a int; SELECT a FROM t{n} WHERE id = 1");
        for level in ["READ COMMITTED", "REPEATABLE READ"] {
            must(session, &format!("BEGIN ISOLATION LEVEL {level}")).await;
            let early = median_bytes(session, (0..60).map(step)).await;
            median_bytes(session, (60..TABLES - 20).map(step)).await;
            let late = median_bytes(session, (TABLES - 20..TABLES).map(step)).await;
            must(session, "ROLLBACK").await;
            assert!(late <= 2 * early, "{late} bytes against {early} under {level}");
        }
    });
}
