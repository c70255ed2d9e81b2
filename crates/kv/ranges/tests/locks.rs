//! Locks across leader changes (protocol.md, rules 19 and 22). A transfer keeps them. A crash loses them, and every
//! transaction that relied on them fails.

use std::time::Duration;

use crate::cluster::{Client, Cluster, replicated, writes};
use keyspace::{NodeId, Timestamp, TxnId};
use rpc::KvError;
use rpc::range::*;
use tokio::time::{sleep, timeout};

async fn three_nodes(seed: u64) -> (Cluster, Client, u64) {
    let (cluster, client) = replicated(seed, 3).await;
    client.put("parent", "1").await.unwrap();
    let leader = cluster.leader("parent").await;
    (cluster, client, leader)
}

fn other(leader: u64) -> u64 {
    if leader == 1 { 2 } else { 1 }
}

const BLOCK: LockWait = LockWait::Block { timeout: None };

async fn update_lock(client: &Client, txn: TxnId) -> LockTableId {
    client.lock(txn, "parent", LockMode::Update, BLOCK).await.unwrap().lock_table
}

/// Repeats the request until the leadership has moved.
async fn move_leader(cluster: &Cluster, to: u64) {
    for _ in 0..1000 {
        if cluster.leader("parent").await == to {
            return;
        }
        cluster.client().admin("parent", AdminRequest::TransferLeader { to: NodeId(to) }).await.unwrap();
        sleep(Duration::from_millis(5)).await;
    }
    panic!("the leader does not move to {to}");
}

/// A DELETE that found no children while it had the row locked.
fn delete(txn: TxnId, at: Timestamp, lock_table: LockTableId) -> RangeBody {
    let mut writes = writes(txn, at, &[("parent", None)]);
    writes.mutations[0].lock_table = lock_table;
    RangeBody::CommitOneRange(CommitRequest { writes })
}

/// An INSERT of a child row, whose read of the parent leaves only an entry in the timestamp cache.
async fn adopt(client: &Client) -> Result<(), KvError> {
    let child = client.0.txn();
    let seen = client.0.now();
    client.lock(child, "parent", LockMode::KeyShare, BLOCK).await?;
    loop {
        let mut writes = writes(child, client.0.now(), &[("child", Some("1"))]);
        writes.locked =
            vec![LockedKey { key: "parent".into(), mode: LockMode::KeyShare, seen, lock_table: LockTableId::NONE }];
        match client.0.ask(&"child".into(), RangeBody::CommitOneRange(CommitRequest { writes })).await {
            // The leader has changed since the timestamp was fetched.
            Err(KvError::Pushed { .. }) => {}
            outcome => return outcome.map(drop),
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_lock_is_not_silently_reacquired() {
    let (mut cluster, client, leader) = three_nodes(1).await;
    let deleter = client.0.txn();
    let table = update_lock(&client, deleter).await;
    cluster.crash(leader);
    adopt(&client).await.unwrap();
    let outcome = client.0.ask(&"parent".into(), delete(deleter, client.0.now(), table)).await;
    assert_eq!(outcome.unwrap_err(), KvError::LockLost { key: "parent".into(), by: deleter });
    assert_eq!(client.get("parent").await.unwrap().as_deref(), Some("1"), "the child has its parent");
}

#[tokio::test(start_paused = true)]
async fn a_second_prewrite_does_not_wait_for_the_transaction_that_waits_for_its_intent() {
    let (_cluster, client, _) = three_nodes(1).await;
    let (writer, waiter) = (client.0.txn(), client.0.txn());
    let attempt = |attempt| Writes { attempt, ..writes(writer, client.0.now(), &[("parent", Some("2"))]) };
    client.prewrite(attempt(1), "parent", Some(&["parent", "other"])).await.unwrap();
    let release = ReleaseLocksRequest { txn: writer, keys: Some(vec!["parent".into()]), weaken: Vec::new() };
    client.0.ask(&"parent".into(), RangeBody::ReleaseLocks(release)).await.unwrap();
    let retry = async {
        sleep(Duration::from_millis(50)).await;
        client.prewrite(attempt(2), "parent", Some(&["parent", "other"])).await
    };
    tokio::select! {
        biased;
        locked = client.lock(waiter, "parent", LockMode::Update, LockWait::Block { timeout: None }) => panic!("{locked:?}"),
        retried = retry => assert_eq!(retried, Ok(())),
    }
}

#[tokio::test(start_paused = true)]
async fn prewrites_that_queue_for_one_lock_give_way_instead_of_reporting_a_deadlock() {
    let (_cluster, client, _) = three_nodes(1).await;
    let [oldest, middle, youngest] = [(); 3].map(|()| client.0.txn());
    update_lock(&client, youngest).await;
    let prewrite = async |txn, after_ms, rows: &[(&str, Option<&str>)]| {
        sleep(Duration::from_millis(after_ms)).await;
        client.prewrite(writes(txn, client.0.now(), rows), "second", None).await
    };
    prewrite(middle, 0, &[("second", Some("1"))]).await.unwrap();
    let release = async {
        sleep(Duration::from_millis(100)).await;
        let release = ReleaseLocksRequest { txn: youngest, keys: None, weaken: Vec::new() };
        client.0.ask(&"parent".into(), RangeBody::ReleaseLocks(release)).await.unwrap();
    };
    let (first, second, ()) = tokio::join!(
        prewrite(oldest, 0, &[("parent", Some("2")), ("second", Some("2"))]),
        prewrite(middle, 50, &[("parent", Some("1"))]),
        release,
    );
    assert!(matches!(first, Err(KvError::GaveWay { .. })), "{first:?}");
    assert_eq!(second, Ok(()));
}

#[tokio::test(start_paused = true)]
async fn a_leader_transfer_moves_the_locks() {
    for seed in 0..10 {
        let (cluster, client, leader) = three_nodes(seed).await;
        let deleter = client.0.txn();
        let table = update_lock(&client, deleter).await;
        move_leader(&cluster, other(leader)).await;
        let waits = timeout(Duration::from_secs(2), adopt(&client)).await;
        assert!(waits.is_err(), "the row is locked still: {waits:?}");
        assert_eq!(update_lock(&client, deleter).await, table, "it has been held all along");
        client.0.ask(&"parent".into(), delete(deleter, client.0.now(), table)).await.unwrap();
        assert_eq!(client.get("parent").await.unwrap(), None);
    }
}

#[tokio::test(start_paused = true)]
async fn a_lock_table_larger_than_an_entry_is_transferred() {
    let (cluster, client, leader) = three_nodes(2).await;
    let loader = client.0.txn();
    let table = update_lock(&client, loader).await;
    let keys: Vec<String> = (0..2000).map(|row| format!("row {row:01000}")).collect();
    for key in &keys {
        client.lock(loader, key, LockMode::Update, BLOCK).await.unwrap();
    }
    move_leader(&cluster, other(leader)).await;
    assert_eq!(update_lock(&client, loader).await, table);
    for key in keys.iter().step_by(99) {
        let taken = client.lock(client.0.txn(), key, LockMode::Update, LockWait::NoWait).await;
        assert!(matches!(taken, Err(KvError::LockNotAvailable { holder, .. }) if holder == loader));
    }
}

#[tokio::test(start_paused = true)]
async fn locks_are_transferred_to_a_lagging_follower() {
    let (cluster, client, leader) = three_nodes(4).await;
    let (deleter, to) = (client.0.txn(), other(leader));
    let table = update_lock(&client, deleter).await;
    sleep(Duration::from_secs(2)).await;
    // The partition is too short for the follower to count as unresponsive, and long enough for it to fall far behind.
    cluster.cut(leader, to, true);
    let keys: Vec<String> = (0..300).map(|row| format!("row {row}")).collect();
    futures::future::try_join_all(keys.iter().map(|key| client.put(key, "1"))).await.unwrap();
    cluster.cut(leader, to, false);
    move_leader(&cluster, to).await;
    assert_eq!(update_lock(&client, deleter).await, table);
}

#[tokio::test(start_paused = true)]
async fn a_failed_transfer_keeps_the_locks() {
    let (cluster, client, leader) = three_nodes(3).await;
    let deleter = client.0.txn();
    let table = update_lock(&client, deleter).await;
    let to = other(leader);
    // The target has the lock table in its log, but never gets TimeoutNow.
    cluster.cut(leader, to, true);
    client.admin("parent", AdminRequest::TransferLeader { to: NodeId(to) }).await.unwrap();
    sleep(Duration::from_secs(3)).await;
    cluster.cut(leader, to, false);
    assert_eq!(update_lock(&client, deleter).await, table);
    let now = cluster.leader("parent").await;
    client.release(deleter, "parent").await.unwrap();
    // The next leader must not adopt the stale lock table.
    let next = NodeId(other(now));
    client.admin("parent", AdminRequest::TransferLeader { to: next }).await.unwrap();
    timeout(Duration::from_secs(3), adopt(&client)).await.expect("the lock is free").unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_write_of_free_keys_waits_for_a_concurrent_lock() {
    let (cluster, client) = replicated(5, 1).await;
    // The locker is older. Otherwise its read would push the write, whose retry would find the lock anyway.
    let (locker, writer) = (client.0.txn(), client.0.txn());
    cluster.always(1, &["hesitated_before_registering"]);
    let write = {
        let client = client.clone();
        tokio::spawn(async move { client.commit(writer, writer.start(), &[("a", Some("1")), ("b", Some("1"))]).await })
    };
    // The write has found no locks, and is now in an injected delay.
    for _ in 0..20 {
        tokio::task::yield_now().await;
    }
    client.lock(locker, "b", LockMode::Update, BLOCK).await.unwrap();
    // No injected delay is that long.
    sleep(Duration::from_secs(9)).await;
    assert!(!write.is_finished(), "the row is locked");
    client.release(locker, "b").await.unwrap();
    write.await.unwrap().unwrap();
    assert_eq!(client.get("b").await.unwrap().as_deref(), Some("1"));
}

/// A commit cannot be cancelled, so an insert that has not locked its key must not wait long for another transaction.
#[tokio::test(start_paused = true)]
async fn a_blind_insert_waits_only_briefly_for_a_lock() {
    let (_cluster, client, _) = three_nodes(1).await;
    let holder = client.0.txn();
    update_lock(&client, holder).await;
    let mut insert = writes(client.0.txn(), client.0.now(), &[("parent", Some("2"))]);
    insert.mutations[0].must_be_absent = true;
    let (key, commit) = ("parent".into(), RangeBody::CommitOneRange(CommitRequest { writes: insert }));
    let outcome = timeout(Duration::from_millis(500), client.0.ask(&key, commit)).await.expect("it gives way in time");
    assert_eq!(outcome.unwrap_err(), KvError::GaveWay { key, holder });
}

#[tokio::test(start_paused = true)]
async fn a_leader_without_memory_refuses_locks_only_to_large_transactions() {
    let (cluster, client, _) = three_nodes(1).await;
    let (large, small) = (client.0.txn(), client.0.txn());
    for number in 0..300 {
        let key = format!("row {number}");
        client.put(&key, "1").await.unwrap();
        client.lock(large, &key, LockMode::Update, BLOCK).await.unwrap();
    }
    let mut others = cluster.pinned_memory.charge();
    others.set(2 << 30);
    let refused = client.lock(large, "parent", LockMode::Share, BLOCK).await;
    let Err(KvError::Evaluation { error }) = refused else { panic!("{refused:?}") };
    assert_eq!(sqlstate::SqlError::decode(&error).unwrap().0.state.as_str(), "53200");
    client.lock(small, "parent", LockMode::Share, BLOCK).await.unwrap();
    drop(others);
    client.lock(large, "parent", LockMode::Share, BLOCK).await.unwrap();
}
