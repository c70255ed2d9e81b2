//! A slot that has passed over quiet history does not pretend that other publications had no changes in it.

use std::time::Duration;

use env::Knobs;
use tokio::time::sleep;

use crate::sql_client::{connect, execute, run, start_cluster};

#[tokio::test(start_paused = true)]
async fn a_slot_refuses_other_publications_for_the_history_that_it_has_skipped() {
    let cluster = start_cluster(1, Knobs::default()).await;
    let client = connect(cluster.node(0)).await;
    let tables = "CREATE TABLE quiet (n int); CREATE TABLE busy (n int);
        CREATE PUBLICATION quiet FOR TABLE quiet; CREATE PUBLICATION busy FOR TABLE busy";
    let slot = "SELECT pg_create_logical_replication_slot('s', 'pgoutput')";
    execute(&client, &[tables, slot, "ALTER SYSTEM SET cairn.change_stream_retention = '1min'"]).await;
    let peek = |version: u32, publication: &str| {
        let options = format!("'proto_version', '{version}', 'publication_names', '{publication}'");
        format!("SELECT count(*) FROM pg_logical_slot_peek_binary_changes('s', NULL, NULL, {options})")
    };
    assert_eq!(run(&client, &peek(1, "quiet")).await, "0");
    execute(&client, &["INSERT INTO busy VALUES (1)"]).await;
    sleep(Duration::from_secs(50)).await;
    assert_eq!(run(&client, &peek(2, "quiet")).await, "0");
    assert_eq!(run(&client, &peek(1, "busy")).await, "55000");
    execute(&client, &["SELECT pg_replication_slot_advance('s', pg_current_wal_lsn())", "INSERT INTO busy VALUES (2)"])
        .await;
    assert_eq!(run(&client, &peek(1, "busy")).await, "4");
}
