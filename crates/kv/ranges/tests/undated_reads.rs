//! Point reads without a timestamp (protocol.md, rule 63).

use std::time::Duration;

use keyspace::Timestamp;
use rpc::KvError;
use rpc::range::*;
use tokio::time::{sleep, timeout};

use crate::cluster::{Client, Cluster, replicated, text, writes};

/// The rows `a` and `b` exist.
async fn start() -> (Cluster, Client) {
    let (cluster, client) = replicated(1, 1).await;
    for key in ["a", "b"] {
        client.put(key, "old").await.unwrap();
    }
    sleep(Duration::from_secs(1)).await;
    (cluster, client)
}

/// The value, and the timestamps that the read has fetched.
async fn read(client: &Client, key: &str) -> (String, u64) {
    let before = client.0.timestamps_fetched();
    let reply = client.0.ask(&key.into(), RangeBody::Get(GetRequest::new(key.into(), GetMode::Latest))).await;
    let Ok(RangeReply::LatestValue { value: Some(value) } | RangeReply::FreshValue { value: Some(value), .. }) = reply
    else {
        panic!("{reply:?}")
    };
    (text(&value), client.0.timestamps_fetched() - before)
}

/// Reads `a` without a timestamp.
async fn read_undated(client: &Client) {
    read(client, "b").await;
    assert_eq!(read(client, "a").await, ("old".to_owned(), 0));
}

async fn write(client: &Client, at: Timestamp) -> Result<Timestamp, KvError> {
    client.commit_at(at.into(), at, &[("a", Some("new"))]).await
}

#[tokio::test(start_paused = true)]
async fn one_fetch_serves_the_reads_of_a_tenth_of_a_second() {
    let (_cluster, client) = start().await;
    let mut fetched = 0;
    for _ in 0..50 {
        fetched += read(&client, "a").await.1;
        sleep(Duration::from_millis(20)).await;
    }
    assert_eq!(fetched, 10);
}

#[tokio::test(start_paused = true)]
async fn a_delayed_writer_does_not_commit_below_a_read() {
    for is_dated in [false, true] {
        let (_cluster, client) = start().await;
        read(&client, "b").await;
        let at = client.0.now();
        read_undated(&client).await;
        if is_dated {
            sleep(Duration::from_millis(200)).await;
            read_undated_other(&client).await;
        }
        for _also_repeated in 0..2 {
            assert!(matches!(write(&client, at).await, Err(KvError::Pushed { .. })), "dated: {is_dated}");
        }
        client.commit_at(at.into(), client.0.now(), &[("a", Some("new"))]).await.expect("the retry succeeds");
        assert_eq!(read(&client, "a").await.0, "new");
    }
}

/// Dates the earlier reads, and moves them into the timestamp cache.
async fn read_undated_other(client: &Client) {
    assert_eq!([read(client, "b").await.1, read(client, "b").await.1], [1, 0]);
}

#[tokio::test(start_paused = true)]
async fn a_dated_read_pushes_no_later_writer() {
    let (_cluster, client) = start().await;
    read_undated(&client).await;
    sleep(Duration::from_millis(200)).await;
    read(&client, "b").await;
    write(&client, client.0.now()).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn reads_have_timestamps_for_a_while_after_a_push() {
    let (_cluster, client) = start().await;
    read_undated(&client).await;
    assert!(matches!(write(&client, client.0.now()).await, Err(KvError::Pushed { .. })));
    assert_eq!([read(&client, "b").await.1, read(&client, "b").await.1], [1, 1]);
    sleep(Duration::from_millis(200)).await;
    read_undated_other(&client).await;
}

#[tokio::test(start_paused = true)]
async fn a_read_waits_for_an_intent() {
    let (_cluster, client) = start().await;
    let txn = client.0.txn();
    client.prewrite(writes(txn, txn.start(), &[("a", Some("new"))]), "a", Some(&["a", "b"])).await.unwrap();
    read(&client, "b").await;
    assert!(timeout(Duration::from_millis(100), read(&client, "a")).await.is_err());
}
