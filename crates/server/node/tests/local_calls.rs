//! Reads by a call of the local replica give the results of requests, and decline where those would wait.

use bytes::Bytes;
use env::{FastPath, FastPathMode, FastPaths, Knobs};
use keyspace::Span;
use node::Cluster;
use rpc::range::{LockMode, LockSpec, LockWait};
use txn::{Isolation, Transaction, TxnClient, TxnError, TxnOptions};

use crate::cluster::key;
use crate::sql_client::start_cluster;

const LOCK: LockSpec = LockSpec { mode: LockMode::Update, wait: LockWait::Block { timeout: None }, absent_too: false };

/// The rows `a` and `b` exist.
async fn one_node() -> Cluster {
    let cluster = start_cluster(1, Knobs::default()).await;
    write(cluster.node(0).txn(), "a", "old").await;
    write(cluster.node(0).txn(), "b", "old").await;
    cluster
}

async fn begin(client: &TxnClient, options: TxnOptions) -> Transaction {
    let txn = client.begin(options).await.unwrap();
    txn.begin_statement().await.unwrap();
    txn
}

async fn write(client: &TxnClient, name: &str, value: &'static str) {
    let txn = begin(client, TxnOptions::default()).await;
    txn.writes().put(key(name), Some(Bytes::from(value)), false).unwrap();
    txn.commit().await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn calls_and_requests_find_the_same_rows_and_take_the_same_locks() {
    let cluster = one_node().await;
    let client = cluster.node(0).txn();
    let locks = [None, Some(LOCK), Some(LockSpec { absent_too: true, ..LOCK })];
    for (lock, is_check) in locks.into_iter().flat_map(|lock| [(lock, false), (lock, true)]) {
        let mut outcomes = Vec::new();
        for mode in [FastPathMode::On, FastPathMode::Off] {
            let txn = begin(client, TxnOptions { fast_paths: FastPaths::new(mode), ..TxnOptions::default() }).await;
            txn.writes().put(key("b"), None, true).unwrap();
            let (snapshot, mut rows) = (txn.snapshot().with_own_writes(), Vec::new());
            for wanted in ["a", "b", "c"].map(key) {
                let keys = std::slice::from_ref(&wanted);
                let now = match is_check {
                    true => txn.reads().get_latest_now(snapshot, &wanted, lock),
                    false => txn.reads().get_now(snapshot, &wanted, lock),
                };
                rows.push(match now {
                    Some(row) => row.unwrap(),
                    None if is_check => txn.reads().get_latest(snapshot, keys, lock).await.unwrap().remove(0),
                    None => txn.reads().get(snapshot, keys, lock).await.unwrap().remove(0),
                });
            }
            assert_eq!(rows, [Some(Bytes::from("old")), None, None]);
            assert_eq!(txn.fast_paths().uses(FastPath::LocalCall) > 0, mode == FastPathMode::On);
            outcomes.push(txn.locks().list());
            txn.rollback().await;
        }
        assert_eq!(outcomes[0], outcomes[1], "{lock:?}, check: {is_check}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_call_declines_a_locked_row_and_a_newer_version() {
    let cluster = one_node().await;
    let client = cluster.node(0).txn();
    let holder = begin(client, TxnOptions::default()).await;
    let waiter = begin(client, TxnOptions { isolation: Isolation::ReadCommitted, ..TxnOptions::default() }).await;
    holder.reads().get_now(holder.snapshot(), &key("a"), Some(LOCK)).unwrap().unwrap();
    assert_eq!(waiter.reads().get_now(waiter.snapshot(), &key("a"), Some(LOCK)), None);
    holder.rollback().await;

    write(client, "a", "new").await;
    assert_eq!(waiter.reads().get_now(waiter.snapshot(), &key("a"), None), Some(Ok(Some(Bytes::from("old")))));
    assert_eq!(waiter.reads().get_now(waiter.snapshot(), &key("a"), Some(LOCK)), None);
    let locked = waiter.reads().get(waiter.snapshot(), &[key("a")], Some(LOCK)).await;
    assert!(matches!(locked, Err(TxnError::StatementRestart { .. })), "{locked:?}");
}

#[tokio::test(start_paused = true)]
async fn calls_do_not_admit_write_skew() {
    let cluster = one_node().await;
    let client = cluster.node(0).txn();
    let (first, second) = (begin(client, TxnOptions::default()).await, begin(client, TxnOptions::default()).await);
    for (txn, read, written) in [(&first, "a", "b"), (&second, "b", "a")] {
        txn.reads().get_now(txn.snapshot(), &key(read), None).unwrap().unwrap();
        txn.writes().put(key(written), Some(Bytes::from("new")), false).unwrap();
    }
    second.commit().await.unwrap();
    assert!(matches!(first.commit().await, Err(TxnError::Serialization { .. })));
}

#[tokio::test(start_paused = true)]
async fn one_call_shows_many_rows_at_the_snapshot_and_adds_them_to_the_read_set() {
    let cluster = one_node().await;
    let client = cluster.node(0).txn();
    let (txn, keys) = (begin(client, TxnOptions::default()).await, ["b", "c", "a", "b"].map(key));
    write(client, "a", "new").await;
    let (before, mut rows) = (txn.reads().counts(), Vec::new());
    assert!(txn.reads().visit_rows(txn.snapshot(), &keys, &mut |position, value| {
        rows.push((position, value.to_vec()));
        true
    }));
    assert_eq!(rows, [0, 2, 3].map(|position| (position, b"old".to_vec())));
    let counts = txn.reads().counts().since(before);
    assert_eq!((counts.requests, counts.entries), (1, 3));
    assert!(!txn.reads().visit_rows(txn.snapshot(), &keys, &mut |_, _| false));

    txn.writes().put(key("b"), None, true).unwrap();
    assert!(!txn.reads().visit_rows(txn.snapshot().with_own_writes(), &keys, &mut |_, _| true));
    // This read pushes the commit above the new version of `a`.
    let other = begin(client, TxnOptions::default()).await;
    other.reads().get(other.snapshot(), &keys, None).await.unwrap();
    other.rollback().await;
    assert!(matches!(txn.commit().await, Err(TxnError::Serialization { .. })));
}

#[tokio::test(start_paused = true)]
async fn an_undated_transaction_reads_one_key_once() {
    let cluster = one_node().await;
    let client = cluster.node(0).txn();
    let known = client.timestamp().await.unwrap();
    write(client, "a", "new").await;
    let txn = client.begin_undated(known, TxnOptions::default());
    let (snapshot, keys) = (txn.snapshot(), [key("a"), key("b")]);
    assert!(txn.is_undated() && txn.timestamp() == known);
    assert_eq!(txn.locks().handle().oldest_read(), None, "it does not hold back garbage collection");
    assert_eq!(txn.reads().get(snapshot, &keys, None).await, Err(TxnError::NeedsTimestamp));
    assert_eq!(txn.reads().get(snapshot, &keys[..1], Some(LOCK)).await, Err(TxnError::NeedsTimestamp));
    assert_eq!(txn.reads().scan_span(Span::point(key("a"))).await, Err(TxnError::NeedsTimestamp));
    assert_eq!(txn.reads().get(snapshot, &keys[..1], None).await, Ok(vec![Some(Bytes::from("new"))]));
    assert_eq!(txn.reads().get(snapshot, &keys[..1], None).await, Err(TxnError::NeedsTimestamp));
    assert_eq!(txn.reads().get_now(snapshot, &keys[1], None), Some(Err(TxnError::NeedsTimestamp)));
    txn.commit().await.unwrap();
}
