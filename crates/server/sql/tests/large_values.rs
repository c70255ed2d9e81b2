//! What statements read and write of the values that are stored outside their rows.

use keyspace::{FIRST_USER_TABLE, Key, NodeId, Span, table_span};
use txn::{KeyValue, ScanSpec, TxnClient, TxnOptions};

use crate::support::{block_on, cluster, connect, run};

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
    let mut scan = txn.scan(ScanSpec::new(txn.snapshot(), Span::new(table_span(FIRST_USER_TABLE).start, Key::MAX)));
    let mut entries = Vec::new();
    while !scan.has_ended() {
        entries.extend(scan.next_page().await.unwrap());
    }
    entries
}

async fn overwrite(client: &TxnClient, key: Key, value: Option<bytes::Bytes>) {
    let txn = client.begin(TxnOptions::default()).await.unwrap();
    txn.put(key, value, true).unwrap();
    txn.commit().await.unwrap();
}

#[test]
fn a_value_is_compressed_and_written_once() {
    block_on(async {
        let (server, below) = cluster(Vec::new()).await;
        let (mut session, client) = (connect(&server).await, below.client(NodeId(1)));
        run(&mut session, SCHEMA).await.unwrap();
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
            run(&mut session, statement).await.unwrap();
            let after = stored(&client).await;
            assert!(after[0].value.len() < 40 && versions(&after) == versions(&before), "{statement}");
        }
        run(&mut session, "DELETE FROM upload").await.unwrap();
        assert!(stored(&client).await.is_empty());
    });
}

#[test]
fn only_statements_that_need_a_damaged_value_fail() {
    block_on(async {
        let (server, below) = cluster(Vec::new()).await;
        let (mut session, client) = (connect(&server).await, below.client(NodeId(1)));
        run(&mut session, SCHEMA).await.unwrap();
        let chunk = stored(&client).await.swap_remove(2);
        for damage in [None, Some(chunk.value.slice(..20))] {
            overwrite(&client, chunk.key.clone(), damage).await;
            for statement in BESIDE {
                run(&mut session, statement).await.unwrap_or_else(|error| panic!("{statement}: {error}"));
            }
            for statement in ["TABLE upload", "SELECT id FROM upload WHERE content > ''", "CHECK TABLE upload"] {
                assert_eq!(run(&mut session, statement).await.err().expect(statement).state(), "XX001");
            }
        }
        run(&mut session, "DELETE FROM upload; CHECK TABLE upload").await.unwrap();
        overwrite(&client, chunk.key, Some(chunk.value)).await;
        let error = run(&mut session, "CHECK TABLE upload").await.err().expect("the chunk has no row");
        assert_eq!(error.0.detail.as_deref(), Some("The rows refer to 0 chunks, and 1 are stored."));
    });
}

#[test]
fn a_large_value_within_an_old_row_moves_out_at_its_next_update() {
    block_on(async {
        let (server, below) = cluster(Vec::new()).await;
        let (mut session, client) = (connect(&server).await, below.client(NodeId(1)));
        run(&mut session, &format!("{SCHEMA}; UPDATE upload SET content = NULL")).await.unwrap();
        let mut row = Vec::new();
        types::rows::start(&mut row);
        types::rows::put_column(&mut row, 3, &types::Datum::text("x".repeat(20_000)));
        overwrite(&client, stored(&client).await.remove(0).key, Some(row.into())).await;
        for entries in [1, 2] {
            assert_eq!(stored(&client).await.len(), entries);
            let answer = run(&mut session, "UPDATE upload SET progress = 1 RETURNING length(content)").await.unwrap();
            assert_eq!(answer.rows, [[Some("20000".to_owned())]]);
        }
    });
}
