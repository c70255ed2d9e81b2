//! What statements cost at a gateway that leads nothing, and that saving round trips changes no result.

use std::time::Duration;

use bytes::Bytes;
use env::{FastPathMode, FastPaths, Knobs};
use node::Cluster;
use rpc::Fate;
use rpc::range::{LockMode, LockSpec, LockWait};
use tokio::time::{Instant, sleep};
use txn::{Transaction, TxnClient, TxnError, TxnOptions, TxnResult};

use crate::cluster::key;
use crate::sql_client::start_cluster;

async fn three_nodes() -> Cluster {
    let cluster = start_cluster(3, Knobs::default()).await;
    cluster.until_replicated().await;
    let txn = begin(cluster.node(0).txn()).await;
    for name in ["a", "b"] {
        put(&txn, name, "old");
    }
    txn.commit().await.unwrap();
    cluster
}

async fn begin(client: &TxnClient) -> Transaction {
    let txn = client.begin(TxnOptions::default()).await.unwrap();
    txn.begin_statement().await.unwrap();
    txn
}

fn put(txn: &Transaction, name: &str, value: &'static str) {
    txn.writes().put(key(name), Some(Bytes::from(value)), false).unwrap();
}

async fn lock(txn: &Transaction, name: &str) -> TxnResult<Bytes> {
    let lock = LockSpec { mode: LockMode::Update, wait: LockWait::Block { timeout: None }, absent_too: false };
    Ok(txn.reads().get(txn.snapshot(), &[key(name)], Some(lock)).await?.remove(0).expect("the row exists"))
}

#[tokio::test(start_paused = true)]
async fn a_single_node_commits_over_ranges_without_intents() {
    let cluster = start_cluster(1, Knobs::default()).await;
    let (client, metrics) = (cluster.node(0).txn(), cluster.node(0).env().metrics());
    for name in ["b", "c"] {
        client.split_at(key(name)).await.unwrap();
    }
    let first = begin(client).await;
    ["a", "b", "c"].into_iter().for_each(|name| put(&first, name, "old"));
    first.commit().await.unwrap();
    let counts = || ["txn_commits_colocated", "txn_intents", "txn_retries_pushed"].map(|name| metrics.counted(name));
    let [commits, intents, pushes] = counts();

    // It only locks the third range, and a reader of the second pushes it.
    let writer = begin(client).await;
    lock(&writer, "c").await.unwrap();
    ["a", "b"].into_iter().for_each(|name| put(&writer, name, "new"));
    let reader = begin(client).await;
    reader.reads().get(reader.snapshot(), &[key("b")], None).await.unwrap();
    assert!(writer.commit().await.unwrap() > reader.timestamp().at);
    assert_eq!(counts(), [commits + 1, intents, pushes + 1]);

    let (later, began) = (begin(client).await, Instant::now());
    for (name, value) in [("a", "new"), ("b", "new"), ("c", "old")] {
        assert_eq!(lock(&later, name).await.unwrap(), value);
    }
    assert!(began.elapsed() < Duration::from_millis(50), "the locks were released");
}

#[tokio::test(start_paused = true)]
async fn a_commit_over_four_ranges_takes_one_entry_in_each() {
    const COMMITS: u64 = 50;
    let cluster = three_nodes().await;
    let (client, tables) = (cluster.node(2).txn(), ["c", "d", "e", "f"]);
    for table in &tables[1..] {
        client.split_at(key(table)).await.unwrap();
    }
    sleep(Duration::from_secs(2)).await;
    let entries = || cluster.node(0).env().metrics().counted("log_entries_synced");
    let mut costs = Vec::new();
    for (mode, value) in [(FastPathMode::On, "on"), (FastPathMode::Off, "off")] {
        let before = entries();
        for row in 0..COMMITS {
            let options = TxnOptions { fast_paths: FastPaths::new(mode), ..TxnOptions::default() };
            let txn = client.begin(options).await.unwrap();
            txn.begin_statement().await.unwrap();
            tables.iter().for_each(|table| put(&txn, &format!("{table}{row:02}"), value));
            txn.commit().await.unwrap();
            sleep(Duration::from_millis(1)).await;
        }
        sleep(Duration::from_millis(100)).await;
        costs.push((entries() - before) / COMMITS);
        let reader = begin(cluster.node(1).txn()).await;
        for table in tables {
            assert_eq!(lock(&reader, &format!("{table}{}", COMMITS - 1)).await.unwrap(), value);
        }
        reader.commit().await.unwrap();
    }
    assert!(costs[0] == 4 && costs[1] >= 9, "{costs:?}");
}

#[tokio::test(start_paused = true)]
async fn a_restart_after_a_lock_wait_sends_no_request() {
    let mut cluster = three_nodes().await;
    let waiter = begin(cluster.node(2).txn()).await;
    lock(&waiter, "a").await.unwrap();
    waiter.begin_statement().await.unwrap();
    let holder = begin(cluster.node(1).txn()).await;
    lock(&holder, "b").await.unwrap();
    put(&holder, "b", "new");
    let commit = async {
        sleep(Duration::from_millis(50)).await;
        holder.commit().await.unwrap()
    };
    let (waited, committed) = tokio::join!(lock(&waiter, "b"), commit);
    assert!(matches!(waited, Err(TxnError::StatementRestart { .. })), "{waited:?}");

    cluster.stop(0).await;
    cluster.stop(1).await;
    waiter.restart_statement().await.unwrap();
    assert!(waiter.timestamp().at > committed);
    assert_eq!(lock(&waiter, "b").await.unwrap(), "new");
}

#[tokio::test(start_paused = true)]
async fn a_read_of_the_newest_version_sees_every_acknowledged_commit() {
    let cluster = three_nodes().await;
    let known = cluster.node(0).txn().timestamp().await.unwrap();
    for (round, value) in ["one", "two", "three"].into_iter().enumerate() {
        let txn = begin(cluster.node(round).txn()).await;
        put(&txn, "a", value);
        txn.commit().await.unwrap();
        for node in cluster.running() {
            let reader = node.txn().begin_undated(known, TxnOptions::default());
            assert_eq!(
                reader.reads().get(reader.snapshot(), &[key("a")], None).await.unwrap(),
                [Some(Bytes::from(value))]
            );
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_gateway_loses_its_locks_within_a_second_if_it_is_killed_and_after_five_if_it_is_silent() {
    for (fate, wait_ms) in [(Fate::Refuse, 500..=1_000), (Fate::Drop, 4_500..=5_500)] {
        let cluster = three_nodes().await;
        let holder = begin(cluster.node(2).txn()).await;
        lock(&holder, "a").await.unwrap();
        put(&holder, "a", "lost");
        let (waiter, lost) = (begin(cluster.node(0).txn()).await, cluster.address(2).to_owned());
        let cut_off = async {
            sleep(Duration::from_secs(3)).await;
            cluster
                .network()
                .set_message_filter(move |it| if it.from == lost || it.to == lost { fate } else { Fate::Deliver });
            Instant::now()
        };
        let (locked, cut_at) = tokio::join!(lock(&waiter, "a"), cut_off);
        assert_eq!(locked.unwrap(), "old");
        assert!(wait_ms.contains(&cut_at.elapsed().as_millis()), "{fate:?}: {:?}", cut_at.elapsed());
        cluster.network().heal();
        assert!(matches!(holder.commit().await, Err(TxnError::Serialization { .. })));
    }
}
