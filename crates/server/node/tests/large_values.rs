//! What statements read and write of the values that are stored outside their rows.

use env::Knobs;
use keyspace::{FIRST_USER_TABLE, Key, Span, table_span};
use txn::{KeyValue, TxnClient, TxnOptions};

use crate::piped_client::{connect, run, single_node};

/// One row, with a value of three chunks.
const SCHEMA: &str = "
    CREATE TABLE upload (id int PRIMARY KEY, progress int, content text);
    INSERT INTO upload VALUES (1, 0, repeat('0123456789', 60000))";

/// Statements that have no use for the value.
const BESIDE: [&str; 6] = [
    "UPDATE upload SET progress = progress + 1 WHERE id = 1",
    "UPDATE upload SET progress = progress + 1 WHERE progress >= 0 RETURNING id",
    "UPDATE upload SET id = 2; UPDATE upload SET id = 1",
    "SELECT id, progress FROM upload WHERE id = 1",
    "SELECT * FROM upload WHERE progress < 0",
    "SET cairn.fast_paths = eager; SELECT * FROM upload WHERE progress < 0; RESET cairn.fast_paths",
];

/// The row, followed by the chunks.
async fn stored(client: &TxnClient) -> Vec<KeyValue> {
    let txn = client.begin(TxnOptions::default()).await.unwrap();
    txn.reads().scan_span(Span::new(table_span(FIRST_USER_TABLE).start, Key::MAX)).await.unwrap()
}

async fn overwrite(client: &TxnClient, key: Key, value: Option<bytes::Bytes>) {
    let txn = client.begin(TxnOptions::default()).await.unwrap();
    txn.writes().put(key, value, true).unwrap();
    txn.commit().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_value_is_compressed_and_written_once() {
    let cluster = single_node(Knobs::default()).await;
    let (session, client) = (connect(&cluster, 1).await.remove(0), cluster.node(0).txn().clone());
    run(&session, SCHEMA).await;
    let before = stored(&client).await;
    assert_eq!(before.len(), 4);
    assert!(before.iter().map(|entry| entry.value.len()).sum::<usize>() < 6000);
    let readers = [
        "UPDATE upload SET content = content",
        "UPDATE upload SET progress = n FROM generate_series(1, 2) n WHERE id = n",
        "INSERT INTO upload VALUES (1) ON CONFLICT (id) DO UPDATE SET progress = 7",
    ];
    let versions = |entries: &[KeyValue]| entries[1..].iter().map(|it| (it.key.clone(), it.at)).collect::<Vec<_>>();
    for statement in BESIDE.into_iter().chain(readers) {
        run(&session, statement).await;
        let after = stored(&client).await;
        assert!(after[0].value.len() < 40 && versions(&after) == versions(&before), "{statement}");
    }
    run(&session, "DELETE FROM upload").await;
    assert!(stored(&client).await.is_empty());
}

#[tokio::test(start_paused = true)]
async fn only_statements_that_need_a_damaged_value_fail() {
    let cluster = single_node(Knobs::default()).await;
    let (session, client) = (connect(&cluster, 1).await.remove(0), cluster.node(0).txn().clone());
    run(&session, SCHEMA).await;
    let chunk = stored(&client).await.swap_remove(2);
    for damage in [None, Some(chunk.value.slice(..20))] {
        overwrite(&client, chunk.key.clone(), damage).await;
        for statement in BESIDE {
            run(&session, statement).await;
        }
        for statement in ["TABLE upload", "SELECT id FROM upload WHERE content > ''", "CHECK TABLE upload"] {
            assert_eq!(session.batch_execute(statement).await.expect_err(statement).code().unwrap().code(), "XX001");
        }
    }
    run(&session, "DELETE FROM upload; CHECK TABLE upload").await;
    overwrite(&client, chunk.key, Some(chunk.value)).await;
    let error = session.batch_execute("CHECK TABLE upload").await.expect_err("the chunk has no row");
    assert_eq!(error.as_db_error().unwrap().detail(), Some("The rows refer to 0 chunks, and 1 are stored."));
}

#[tokio::test(start_paused = true)]
async fn a_large_value_within_an_old_row_moves_out_at_its_next_update() {
    let cluster = single_node(Knobs::default()).await;
    let (session, client) = (connect(&cluster, 1).await.remove(0), cluster.node(0).txn().clone());
    run(&session, &format!("{SCHEMA}; UPDATE upload SET content = NULL")).await;
    let mut row = Vec::new();
    types::rows::start(&mut row);
    types::rows::put_column(&mut row, 3, &types::Datum::text("x".repeat(20_000)));
    overwrite(&client, stored(&client).await.remove(0).key, Some(row.into())).await;
    for entries in [1, 2] {
        assert_eq!(stored(&client).await.len(), entries);
        let answer = run(&session, "UPDATE upload SET progress = 1 RETURNING length(content)").await;
        assert_eq!(answer, ["20000"]);
    }
}
