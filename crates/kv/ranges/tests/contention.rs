//! Transactions that wait for the same row (protocol.md, rule 46).

use keyspace::TxnId;
use rpc::range::*;
use tokio::task::JoinHandle;

use crate::cluster::{Client, Cluster, replicated, settle, text};

const LOCK: LockSpec = LockSpec { mode: LockMode::Update, wait: LockWait::Block { timeout: None }, absent_too: false };

async fn one_row() -> (Cluster, Client) {
    let (cluster, client) = replicated(1, 3).await;
    client.put("row", "old").await.unwrap();
    (cluster, client)
}

/// Returns once the request is granted or queued.
async fn lock_row(client: &Client, txn: TxnId) -> JoinHandle<RangeReply> {
    let get = GetRequest::new("row".into(), GetMode::At { at: txn.start(), txn: Some(txn), lock: Some(LOCK) });
    let world = client.0.clone();
    let reply = tokio::spawn(async move { world.ask(&"row".into(), RangeBody::Get(get)).await.unwrap() });
    settle().await;
    reply
}

fn value(reply: &ReadReply) -> Option<String> {
    reply.results[0].rows.first().map(|row| text(&row.value))
}

#[tokio::test(start_paused = true)]
async fn a_younger_waiter_does_not_push_the_holder() {
    for written in [Some("new"), None] {
        let (_cluster, client) = one_row().await;
        let (holder, waiter) = (client.0.txn(), client.0.txn());
        lock_row(&client, holder).await;
        let waiting = lock_row(&client, waiter).await;
        assert_eq!(client.commit_at(holder, holder.start(), &[("row", written)]).await, Ok(holder.start()));
        let RangeReply::Read(reply) = waiting.await.unwrap() else { panic!("no version is newer") };
        assert_eq!((value(&reply).as_deref(), reply.waited, reply.newer), (written, true, None));
        let next = client.lock(client.0.txn(), "row", LockMode::Update, LockWait::NoWait).await;
        assert_eq!(next.is_ok(), written.is_none(), "only a row that exists stays locked");
    }
}

#[tokio::test(start_paused = true)]
async fn an_older_waiter_gets_the_row_at_a_fresh_timestamp() {
    let (_cluster, client) = one_row().await;
    let (waiter, holder) = (client.0.txn(), client.0.txn());
    lock_row(&client, holder).await;
    let waiting = lock_row(&client, waiter).await;
    let committed = client.commit_at(holder, holder.start(), &[("row", Some("new"))]).await.unwrap();
    let RangeReply::Reread(reread) = waiting.await.unwrap() else { panic!("a version is newer") };
    assert_eq!((value(&reread.first).as_deref(), value(&reread.second).as_deref()), (Some("old"), Some("new")));
    assert_eq!((reread.first.newer.map(|newer| newer.at), reread.second.newer), (Some(committed), None));
    let at = reread.timestamp.first;
    assert_eq!(client.commit_at(waiter, at, &[("row", Some("newest"))]).await, Ok(at));
}
