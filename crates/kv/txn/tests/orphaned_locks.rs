//! A lock that a delayed request takes after the end of its transaction.

use std::time::Duration;

use keyspace::{Key, NodeId};
use kv_cluster::{Cluster, Fault, Step};
use txn::{LockMode, LockSpec, LockWait, TxnOptions};

#[tokio::test(start_paused = true)]
async fn an_orphaned_lock_is_released_without_a_waiter_and_an_old_one_is_kept() {
    let cluster = Cluster::start(kv_cluster::env(), 3, []).await;
    let lock = async |key: &str| {
        let txn = cluster.gateway().begin(TxnOptions::default()).await.unwrap();
        txn.begin_statement().await.unwrap();
        let lock = LockSpec { mode: LockMode::Update, wait: LockWait::NoWait, absent_too: true };
        txn.reads().get(txn.snapshot(), &[Key::from(key)], Some(lock)).await.unwrap();
        txn
    };
    cluster.inject(Step::Read, None, Fault::RepeatAfter(Duration::from_secs(5)));
    lock("orphan").await.commit().await.unwrap();
    // The new leader does not know that the transaction has ended.
    let key = Key::from("orphan");
    let NodeId(leader) = cluster.leader(&key).await;
    cluster.crash_leader(&key, NodeId(leader % 3 + 1)).await;
    cluster.move_leader(&key, NodeId(leader)).await;
    let _open = lock("in use").await;
    cluster.env().sleep(Duration::from_secs(6)).await;
    assert_eq!(cluster.locks().len(), 2, "{:?}", cluster.locks());
    cluster.env().sleep(Duration::from_secs(60)).await;
    let [kept] = &cluster.locks()[..] else { panic!("one lock stays: {:?}", cluster.locks()) };
    assert!(kept.contains("use"), "{kept}");
}
