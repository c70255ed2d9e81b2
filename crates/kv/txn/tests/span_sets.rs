//! Transactions over ranges whose spans are interleaved.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use keyspace::{Key, NodeId, Span, SpanSet};
use kv_cluster::Cluster;
use rpc::range::ExportRequest;
use txn::{LockMode, LockSpec, LockWait, ScanSpec, Transaction, TxnClient, TxnOptions};

const KEYS: u32 = 60;

const LOCK: LockSpec = LockSpec { mode: LockMode::Update, wait: LockWait::NoWait, absent_too: true };

fn key(number: u32) -> Key {
    Key::from(format!("{number:02}").into_bytes())
}

/// Each start stands for ten keys.
fn tens(starts: &[u32]) -> SpanSet {
    starts.iter().map(|start| Span::new(key(*start), key(start + 10))).collect()
}

/// A cluster in which one range has the keys from 10, 30 and 50, and another one has all others.
async fn interleaved() -> (Arc<Cluster>, TxnClient) {
    let cluster = Cluster::start(kv_cluster::env(), 3, []).await;
    let client = cluster.gateway();
    client.split_off(tens(&[10, 30, 50])).await.unwrap();
    // With one leader, the two ranges would commit together.
    cluster.move_leader(&key(0), NodeId(2)).await;
    for key in [key(0), key(10)] {
        client.describe(&key).await.unwrap();
    }
    assert_eq!(client.cached_spans(&key(35)), Some(tens(&[10, 30, 50])));
    (cluster, client)
}

async fn begin(client: &TxnClient) -> Transaction {
    let txn = client.begin(TxnOptions::default()).await.unwrap();
    txn.begin_statement().await.unwrap();
    txn
}

/// Locks and writes the keys, and waits for the background work of the commit.
async fn write(cluster: &Cluster, client: &TxnClient, numbers: impl IntoIterator<Item = u32>) {
    let (txn, keys) = (begin(client).await, Vec::from_iter(numbers.into_iter().map(key)));
    txn.reads().get(txn.snapshot(), &keys, Some(LOCK)).await.unwrap();
    keys.into_iter().for_each(|key| txn.writes().put(key, Some(Bytes::from("row")), false).unwrap());
    txn.commit().await.unwrap();
    cluster.env().sleep(Duration::from_secs(1)).await;
    assert!(!cluster.describe().await.iter().any(|line| line.contains("intent") || line.starts_with("lock")));
}

#[tokio::test(start_paused = true)]
async fn keys_in_several_spans_of_one_range_commit_with_one_request() {
    let (cluster, client) = interleaved().await;
    write(&cluster, &client, [11, 32, 33, 54]).await;
    assert_eq!(cluster.take_traffic(), ["Read r1001", "CommitOneRange r1001"]);
}

#[tokio::test(start_paused = true)]
async fn a_key_between_the_spans_takes_one_more_request_in_each_phase() {
    let (cluster, client) = interleaved().await;
    write(&cluster, &client, [11, 22, 33, 44, 55]).await;
    let traffic = cluster.take_traffic();
    let count = |step: &str| traffic.iter().filter(|line| line.starts_with(step)).count();
    assert_eq!(["Read", "Prewrite", "CommitOneRange"].map(count), [2, 2, 0], "{traffic:?}");
}

#[tokio::test(start_paused = true)]
async fn scans_and_exports_return_each_row_once_and_in_order_while_spans_move() {
    let (cluster, client) = interleaved().await;
    write(&cluster, &client, 0..KEYS).await;
    let (all, expected) = (Span::new(key(0), key(KEYS)), Vec::from_iter((0..KEYS).map(key)));
    let move_ten = async |round: u32| {
        cluster.split_off(tens(&[round * 70 % KEYS])).await;
        cluster.merge(&key(round * 70 % KEYS), &key((round * 30 + 25) % KEYS)).await;
    };
    for (round, reverse) in (1..13).zip([false, true].into_iter().cycle()) {
        let txn = begin(&client).await;
        let (mut scan, mut keys) =
            (txn.reads().scan(ScanSpec { reverse, ..ScanSpec::new(txn.snapshot(), all.clone()) }), Vec::new());
        while keys.len() < expected.len() {
            let page = scan.next_page().await.unwrap();
            assert!(!page.is_empty(), "the scan ended after {keys:?}");
            keys.extend(page.into_iter().map(|row| row.key));
            move_ten(round + keys.len() as u32 / 10).await;
        }
        assert!(scan.next_page().await.unwrap().is_empty());
        if reverse {
            keys.reverse();
        }
        assert_eq!(keys, expected);

        let (mut next, mut keys) = (Some(ExportRequest::new(all.clone(), None, txn.timestamp().at)), Vec::new());
        while let Some(request) = next {
            let page = client.export(request).await.unwrap();
            keys.extend(page.versions.into_iter().map(|version| version.key));
            move_ten(round + keys.len() as u32 / 5).await;
            next = page.resume;
        }
        assert_eq!(keys, expected);
    }
}
