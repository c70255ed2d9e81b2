//! Vector indexes as their tables change: recall, merges in the background, and what those mean for transactions.

use std::time::Duration;

use env::Knobs;
use keyspace::{FIRST_USER_TABLE, Key, Span, index_prefix, table_span};
use tokio_postgres::Client;
use txn::{ScanSpec, TxnClient, TxnOptions};

use crate::piped_client::{connect, run, single_node};

/// With `m = 2` a thousand rows make a tree of several levels.
const SCHEMA: &str = "
    CREATE EXTENSION vector;
    CREATE FUNCTION point_of(n int) RETURNS vector IMMUTABLE LANGUAGE sql
        AS 'SELECT ARRAY[sin(n), sin(n * 2.3), sin(n * 5.71), sin(n * 0.37)]::vector';
    CREATE TABLE item (id int PRIMARY KEY, v vector(4));
    CREATE INDEX near ON item USING hnsw (v vector_l2_ops) WITH (m = 2);
    SET enable_seqscan = off; SET hnsw.ef_search = 8";

const FILL: &str = "INSERT INTO item SELECT n, point_of(n) FROM generate_series(1, 1000) n";

/// Sections of the index's keys.
const NODES: u8 = 1;
const LOCATIONS: u8 = 2;
const LOG: u8 = 4;

/// The keys in a section of the table's newest index.
async fn keys_in(client: &TxnClient, section: u8) -> Vec<Key> {
    let txn = client.begin(TxnOptions::default()).await.unwrap();
    let spec = ScanSpec::new(txn.snapshot(), Span::new(table_span(FIRST_USER_TABLE).start, Key::MAX));
    let entries = txn.scan_many(vec![spec]).await.unwrap().concat();
    let prefix = [index_prefix(&entries.last().unwrap().key).unwrap(), &[section]].concat();
    entries.into_iter().map(|entry| entry.key).filter(|key| key.starts_with(&prefix)).collect()
}

async fn await_merges(client: &TxnClient) {
    for _ in 0..100 {
        tokio::time::sleep(Duration::from_millis(300)).await;
        if keys_in(client, LOG).await.is_empty() {
            return;
        }
    }
    panic!("the log was not merged");
}

async fn assert_recall(session: &Client) {
    let mut hits = 0;
    for target in 5000..5020 {
        let query = |suffix: &str| format!("SELECT id FROM item ORDER BY (v <-> point_of({target})){suffix} LIMIT 2");
        let (found, exact) = (run(session, &query("")).await, run(session, &query(" + 1")).await);
        hits += found.iter().filter(|id| exact.contains(id)).count();
    }
    assert!(hits >= 38, "{hits} of 40");
    run(session, "CHECK TABLE item").await;
}

#[tokio::test(start_paused = true)]
async fn the_tree_grows_and_shrinks_with_its_table() {
    let cluster = single_node(Knobs::default()).await;
    let (session, client) = (connect(&cluster, 1).await.remove(0), cluster.node(0).txn().clone());
    run(&session, SCHEMA).await;
    for change in [FILL, "UPDATE item SET v = point_of(-id) WHERE id % 2 = 0", "REINDEX INDEX CONCURRENTLY near"] {
        run(&session, change).await;
        await_merges(&client).await;
        assert!(keys_in(&client, NODES).await.len() > 1000 / 32);
        assert_recall(&session).await;
    }
    run(&session, "UPDATE item SET v = '[9,9,9,9]' WHERE id <= 200").await;
    run(&session, "VACUUM item").await;
    assert_recall(&session).await;
    run(&session, "DELETE FROM item").await;
    await_merges(&client).await;
    assert_eq!((keys_in(&client, NODES).await.len(), keys_in(&client, LOCATIONS).await.len()), (1, 0));
}

#[tokio::test(start_paused = true)]
async fn only_a_query_with_a_limit_is_approximate() {
    let cluster = single_node(Knobs::default()).await;
    let session = connect(&cluster, 1).await.remove(0);
    run(&session, SCHEMA).await;
    for (query, uses_index) in [
        ("EXPLAIN SELECT id FROM item ORDER BY v <-> '[0,0,0,0]' LIMIT 5", true),
        ("EXPLAIN SELECT id FROM item ORDER BY v <-> (SELECT v FROM item WHERE id = 1) LIMIT 5", true),
        ("EXPLAIN SELECT id FROM item ORDER BY v <-> '[0,0,0,0]'", false),
        ("EXPLAIN SELECT id FROM item ORDER BY v <=> '[0,0,0,0]' LIMIT 5", false),
        ("SET enable_indexscan = off; EXPLAIN SELECT id FROM item ORDER BY v <-> '[0,0,0,0]' LIMIT 5", false),
    ] {
        assert_eq!(run(&session, query).await.concat().contains("using near"), uses_index, "{query}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_merge_fails_no_transaction_and_a_phantom_does() {
    const SEARCH: &str = "BEGIN; SELECT id FROM item ORDER BY v <-> '[0,0,0,0]' LIMIT 1";
    let cluster = single_node(Knobs::default()).await;
    let sessions = connect(&cluster, 2).await;
    run(&sessions[0], &format!("{SCHEMA}; {FILL}")).await;
    run(&sessions[0], &format!("{SEARCH}; DELETE FROM item WHERE id = 1")).await;
    run(&sessions[1], "VACUUM item").await;
    run(&sessions[0], "UPDATE item SET v = point_of(0) WHERE id = 2; COMMIT").await;

    run(&sessions[0], &format!("{SEARCH}; INSERT INTO item VALUES (-1, '[0,0,0,0]')")).await;
    run(&sessions[1], &format!("{SEARCH}; INSERT INTO item VALUES (-2, '[0,0,0,0]'); COMMIT")).await;
    assert_eq!(sessions[0].simple_query("COMMIT").await.unwrap_err().code().unwrap().code(), "40001");
}

#[tokio::test(start_paused = true)]
async fn check_table_notices_a_lost_key() {
    let cluster = single_node(Knobs::default()).await;
    let (session, client) = (connect(&cluster, 1).await.remove(0), cluster.node(0).txn().clone());
    run(&session, &format!("{SCHEMA}; INSERT INTO item VALUES (1, point_of(1))")).await;
    for section in [LOG, NODES, LOCATIONS] {
        let key = keys_in(&client, section).await.remove(0);
        let txn = client.begin(TxnOptions::default()).await.unwrap();
        txn.put(key, None, true).unwrap();
        txn.commit().await.unwrap();
        assert_eq!(session.simple_query("CHECK TABLE item").await.unwrap_err().code().unwrap().code(), "XX002");
        run(&session, "REINDEX INDEX near; CHECK TABLE item").await;
    }
}
