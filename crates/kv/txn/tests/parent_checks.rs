//! The KEY SHARE check of a parent row that the transaction has written itself.

use std::sync::Arc;

use bytes::Bytes;
use keyspace::{Key, NodeId};
use kv_cluster::Cluster;
use txn::{Isolation, LockMode, LockSpec, LockWait, Transaction, TxnError, TxnOptions};

const LEVELS: [Isolation; 3] = [Isolation::ReadCommitted, Isolation::RepeatableRead, Isolation::Serializable];

fn parent() -> Key {
    Key::from("parent")
}

async fn begin(cluster: &Arc<Cluster>, isolation: Isolation) -> Transaction {
    let txn = cluster.gateway().begin(TxnOptions { isolation, ..TxnOptions::default() }).await.unwrap();
    txn.begin_statement().await.unwrap();
    txn
}

/// Locks the parent, and writes or deletes it.
async fn write(txn: &Transaction, value: Option<&'static str>) {
    let mode = if value.is_some() { LockMode::NoKeyUpdate } else { LockMode::Update };
    let lock = LockSpec { mode, wait: LockWait::NoWait, absent_too: true };
    txn.reads().get(txn.snapshot(), &[parent()], Some(lock)).await.unwrap();
    txn.writes().put(parent(), value.map(Bytes::from), value.is_none()).unwrap();
}

/// Whether the parent exists, and the requests and timestamps that the check has taken.
async fn check(cluster: &Cluster, txn: &Transaction) -> (bool, usize, u64) {
    let lock = LockSpec { mode: LockMode::KeyShare, wait: LockWait::NoWait, absent_too: false };
    let (_earlier, issued) = (cluster.take_traffic(), cluster.oracle().issued());
    let found = txn.reads().get_latest(txn.snapshot().with_own_writes(), &[parent()], Some(lock)).await.unwrap();
    (found[0].is_some(), cluster.take_traffic().len(), cluster.oracle().issued() - issued)
}

async fn cluster_with_parent() -> Arc<Cluster> {
    let cluster = Cluster::start(kv_cluster::env(), 3, []).await;
    let txn = begin(&cluster, Isolation::Serializable).await;
    write(&txn, Some("old")).await;
    txn.commit().await.unwrap();
    cluster
}

#[tokio::test(start_paused = true)]
async fn a_row_that_was_written_under_a_lock_needs_no_request() {
    for isolation in LEVELS {
        let cluster = Cluster::start(kv_cluster::env(), 3, []).await;
        for value in [Some("inserted"), Some("updated"), None] {
            let txn = begin(&cluster, isolation).await;
            write(&txn, value).await;
            assert_eq!(check(&cluster, &txn).await, (value.is_some(), 0, 0), "{isolation:?}");
            txn.commit().await.unwrap();
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_row_that_was_written_without_a_lock_is_locked_by_the_check() {
    let cluster = cluster_with_parent().await;
    let txn = begin(&cluster, Isolation::Serializable).await;
    txn.writes().put(parent(), Some(Bytes::from("blind")), false).unwrap();
    assert_eq!(check(&cluster, &txn).await, (true, 1, 0));
    assert_eq!(txn.locks().list(), [(parent(), LockMode::KeyShare)]);
}

#[tokio::test(start_paused = true)]
async fn a_rollback_of_the_write_makes_the_next_check_lock_the_row() {
    let cluster = cluster_with_parent().await;
    let txn = begin(&cluster, Isolation::Serializable).await;
    let savepoint = txn.savepoint();
    write(&txn, Some("undone")).await;
    txn.rollback_to(savepoint).await.unwrap();
    assert_eq!(check(&cluster, &txn).await, (true, 1, 0));
    assert_eq!(txn.locks().list(), [(parent(), LockMode::KeyShare)]);
}

#[tokio::test(start_paused = true)]
async fn the_commit_fails_if_the_parent_was_deleted_under_a_lost_lock() {
    for isolation in LEVELS {
        let cluster = cluster_with_parent().await;
        let txn = begin(&cluster, isolation).await;
        write(&txn, Some("updated")).await;
        let NodeId(leader) = cluster.leader(&parent()).await;
        cluster.crash_leader(&parent(), NodeId(leader % 3 + 1)).await;
        let deleter = begin(&cluster, isolation).await;
        write(&deleter, None).await;
        deleter.commit().await.unwrap();
        assert!(check(&cluster, &txn).await.0);
        assert!(matches!(txn.commit().await, Err(TxnError::Serialization { .. })), "{isolation:?}");
    }
}
