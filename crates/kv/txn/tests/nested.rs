//! Nested statements and savepoints inside a statement, against real replicas.

use std::sync::Arc;

use bytes::Bytes;
use keyspace::{Key, NodeId, Span};
use kv_cluster::Cluster;
use txn::{
    Isolation, LockMode, LockSpec, LockWait, ScanSpec, Snapshot, Transaction, TxnClient, TxnError, TxnOptions,
    WrittenBy,
};

const FOR_UPDATE: LockSpec = LockSpec { mode: LockMode::Update, wait: LockWait::NoWait, absent_too: false };

async fn begin(client: &TxnClient, isolation: Isolation) -> Transaction {
    let txn = client.begin(TxnOptions { isolation, ..TxnOptions::default() }).await.unwrap();
    txn.begin_statement().await.unwrap();
    txn
}

async fn commit(client: &TxnClient, key: &str, value: &'static str) {
    let txn = begin(client, Isolation::Serializable).await;
    put(&txn, txn.snapshot(), key, value);
    txn.commit().await.unwrap();
}

fn put(txn: &Transaction, snapshot: Snapshot, key: &str, value: &'static str) {
    txn.writes().put_as(snapshot, Key::from(key), Some(Bytes::from(value)), false).unwrap();
}

async fn get(txn: &Transaction, snapshot: Snapshot, key: &str) -> Bytes {
    txn.reads().get(snapshot, &[Key::from(key)], None).await.unwrap().remove(0).unwrap_or_default()
}

async fn cluster() -> Arc<Cluster> {
    Cluster::start(kv_cluster::env(), 1, [Key::from("m")]).await
}

#[tokio::test(start_paused = true)]
async fn the_outer_statement_does_not_see_nested_writes() {
    let cluster = cluster().await;
    let client = cluster.gateway();
    commit(&client, "a", "old").await;
    let txn = begin(&client, Isolation::Serializable).await;
    let outer = txn.snapshot();
    let mut scan = txn.reads().scan(ScanSpec::new(outer, Span::new(Key::from("a"), Key::from("l"))));
    put(&txn, outer, "b", "outer");
    let nested = txn.nested_snapshot().await.unwrap();
    assert_eq!(get(&txn, nested.get(), "b").await, "outer");
    put(&txn, nested.get(), "a", "nested");
    put(&txn, nested.get(), "b", "nested");
    drop(nested);
    put(&txn, outer, "c", "outer");

    assert_eq!(get(&txn, outer, "a").await, "old");
    assert_eq!(get(&txn, outer.with_own_writes(), "a").await, "nested");
    assert_eq!(scan.next_page().await.unwrap().len(), 1);
    let written = ["a", "b", "c", "d"].map(|key| txn.writes().written_since(outer, &Key::from(key)).unwrap());
    let (this, later) = (Some(WrittenBy::ThisCommand), Some(WrittenBy::LaterCommand));
    assert_eq!(written, [later, this, this, None]);
}

#[tokio::test(start_paused = true)]
async fn only_read_committed_nests_at_a_fresh_timestamp() {
    for isolation in [Isolation::ReadCommitted, Isolation::RepeatableRead, Isolation::Serializable] {
        let cluster = cluster().await;
        let client = cluster.gateway();
        commit(&client, "a", "old").await;
        let txn = begin(&client, isolation).await;
        let outer = txn.snapshot();
        commit(&client, "a", "new").await;
        let nested = txn.nested_snapshot().await.unwrap();
        let expected = if isolation == Isolation::ReadCommitted { "new" } else { "old" };
        assert_eq!(get(&txn, nested.get(), "a").await, expected);
        assert_eq!(get(&txn, outer, "a").await, "old");
    }
}

#[tokio::test(start_paused = true)]
async fn a_nested_statement_overwrites_what_it_saw_and_commits_above_it() {
    let cluster = cluster().await;
    let client = cluster.gateway();
    let txn = begin(&client, Isolation::ReadCommitted).await;
    commit(&client, "a", "new").await;
    let nested = txn.nested_snapshot().await.unwrap();
    txn.reads().get(nested.get(), &[Key::from("a")], Some(FOR_UPDATE)).await.unwrap();
    put(&txn, nested.get(), "a", "mine");
    assert!(txn.commit().await.unwrap() > nested.get().timestamp);
}

#[tokio::test(start_paused = true)]
async fn a_restart_undoes_nested_work() {
    let cluster = cluster().await;
    let client = cluster.gateway();
    commit(&client, "a", "old").await;
    let txn = begin(&client, Isolation::Serializable).await;
    put(&txn, txn.snapshot(), "b", "earlier");
    txn.begin_statement().await.unwrap();
    for _ in 0..3 {
        let nested = txn.nested_snapshot().await.unwrap();
        put(&txn, nested.get(), "b", "nested");
        get(&txn, nested.get(), "a").await;
    }
    txn.reads().check().await.unwrap();
    commit(&client, "a", "new").await;
    let locked = txn.reads().get(txn.snapshot(), &[Key::from("a")], Some(FOR_UPDATE)).await;
    assert!(matches!(locked, Err(TxnError::StatementRestart { .. })));
    txn.restart_statement().await.unwrap();
    assert_eq!(get(&txn, txn.snapshot(), "a").await, "new");
    assert_eq!(get(&txn, txn.snapshot(), "b").await, "earlier");
}

#[tokio::test(start_paused = true)]
async fn a_loop_of_subtransactions_on_one_row_takes_constant_memory() {
    let cluster = cluster().await;
    let client = cluster.gateway();
    commit(&client, "locked", "row").await;
    let txn = begin(&client, Isolation::Serializable).await;
    put(&txn, txn.snapshot(), "a", "first");
    let cursor = txn.nested_snapshot().await.unwrap();
    for round in 0..1_000 {
        let (savepoint, fails) = (txn.savepoint(), round % 2 == 1);
        for _ in 0..3 {
            let nested = txn.nested_snapshot().await.unwrap();
            put(&txn, nested.get(), "a", if fails { "undone" } else { "kept" });
        }
        if fails {
            txn.reads().get(txn.snapshot(), &[Key::from("locked")], Some(FOR_UPDATE)).await.unwrap();
            txn.rollback_to(savepoint).await.unwrap();
        }
        txn.release_savepoint(savepoint);
    }
    assert!(txn.writes().buffered_bytes() < 2_000, "{} bytes", txn.writes().buffered_bytes());
    assert!(txn.locks().list().is_empty());
    assert_eq!(get(&txn, cursor.get(), "a").await, "first");
    assert_eq!(get(&txn, txn.snapshot(), "a").await, "kept");
}

#[tokio::test(start_paused = true)]
async fn a_restart_that_relies_on_a_lost_lock_cannot_commit_or_release_it() {
    for rolls_back in [false, true] {
        let cluster = cluster().await;
        let client = cluster.gateway();
        commit(&client, "a", "old").await;
        let txn = begin(&client, Isolation::Serializable).await;
        txn.reads().get(txn.snapshot(), &[Key::from("a")], Some(FOR_UPDATE)).await.unwrap();
        cluster.crash_leader(&Key::from("a"), NodeId(1)).await;
        commit(&client, "a", "new").await;
        txn.begin_statement().await.unwrap();
        txn.restart_statement().await.unwrap();
        let outcome = if rolls_back { txn.rollback_to(txn.beginning()).await } else { txn.commit().await.map(drop) };
        assert!(matches!(outcome, Err(TxnError::Serialization { .. })), "{outcome:?}");
    }
}
