//! Whole transactions against real replicas.
#![expect(clippy::disallowed_methods, reason = "a test has a clock and tasks of its own")]

use std::time::Duration;

use bytes::Bytes;
use keyspace::{Key, NodeId, Span, Timestamp};
use kv_cluster::Cluster;
use rpc::range::{LockMode, LockSpec, LockWait};
use txn::{CatalogTimestamp, Isolation, ScanSpec, Transaction, TxnClient, TxnError, TxnOptions, TxnResult};

fn key(text: &str) -> Key {
    Key::from(text)
}

async fn get(txn: &Transaction, name: &str, lock: Option<LockMode>) -> TxnResult<Option<Bytes>> {
    let lock = lock.map(|mode| LockSpec { mode, wait: LockWait::Block { timeout: None }, absent_too: false });
    Ok(txn.reads().get(txn.snapshot(), &[key(name)], lock).await?.remove(0))
}

fn put(txn: &Transaction, name: &str, value: &str) {
    txn.writes().put(key(name), Some(Bytes::copy_from_slice(value.as_bytes())), false).unwrap();
}

fn number(value: &Bytes) -> i64 {
    std::str::from_utf8(value).unwrap().parse().unwrap()
}

#[tokio::test(start_paused = true)]
async fn a_pin_holds_although_the_span_was_not_read() {
    for isolation in [Isolation::Serializable, Isolation::RepeatableRead, Isolation::ReadCommitted] {
        let cluster = Cluster::start(kv_cluster::env(), 1, ["m"].map(key)).await;
        let client = cluster.gateway();
        let builder = client.begin(TxnOptions { isolation, ..TxnOptions::default() }).await.unwrap();
        builder.reads().pin(Span::new(key("a"), key("c")));
        put(&builder, "x", "1");
        let writer = client.begin(TxnOptions::default()).await.unwrap();
        put(&writer, "b", "1");
        writer.commit().await.unwrap();
        assert!(matches!(builder.commit().await, Err(TxnError::Serialization { .. })), "{isolation:?}");
    }
}

/// Concurrent transfers between accounts in several ranges preserve the total and never hang.
#[tokio::test(start_paused = true)]
async fn transfers_keep_the_sum() {
    for isolation in [Isolation::Serializable, Isolation::RepeatableRead, Isolation::ReadCommitted] {
        let cluster = Cluster::start(kv_cluster::env(), 3, ["b", "d", "f"].map(key)).await;
        let client = cluster.gateway();
        let accounts = ["a", "b", "c", "d", "e", "f", "g"];
        let fill = client.begin(TxnOptions::default()).await.unwrap();
        accounts.iter().for_each(|name| put(&fill, name, "100"));
        fill.commit().await.unwrap();

        let mut tasks = Vec::new();
        for task in 0..8_usize {
            let client = cluster.gateway();
            tasks.push(tokio::spawn(async move {
                for round in 0..40_usize {
                    let from = accounts[(task * 7 + round * 3) % 7];
                    let to = accounts[(task * 3 + round * 5 + 1) % 7];
                    transfer(&client, isolation, from, to).await;
                }
            }));
        }
        for task in tasks {
            task.await.unwrap();
        }
        let check = client.begin(TxnOptions::default()).await.unwrap();
        let rows = check.reads().scan_to_end(everything(&check, true)).await.unwrap();
        let sum: i64 = rows.iter().map(|row| number(&row.value)).sum();
        assert_eq!(sum, 700, "{isolation:?}");
        tokio::time::sleep(Duration::from_secs(1)).await;
        let left =
            cluster.describe().await.into_iter().filter(|line| line.contains("intent") || line.starts_with("lock"));
        assert_eq!(left.collect::<Vec<_>>(), Vec::<String>::new());
    }
}

/// Moves 10 from one account to another, and retries as `sql` does.
async fn transfer(client: &TxnClient, isolation: Isolation, from: &str, to: &str) {
    for _ in 0..100 {
        match try_transfer(client, isolation, from, to).await {
            Ok(()) => return,
            Err(TxnError::Serialization { .. } | TxnError::Deadlock { .. }) => {
                tokio::time::sleep(Duration::from_millis(3)).await;
            }
            Err(error) => panic!("{error}"),
        }
    }
    panic!("no success after 100 tries under {isolation:?}");
}

async fn try_transfer(client: &TxnClient, isolation: Isolation, from: &str, to: &str) -> TxnResult<()> {
    let txn = client.begin(TxnOptions { isolation, ..TxnOptions::default() }).await?;
    for (name, change) in [(from, -10), (to, 10)] {
        txn.begin_statement().await?;
        let value = loop {
            match get(&txn, name, Some(LockMode::NoKeyUpdate)).await {
                Ok(value) => break value.unwrap(),
                Err(TxnError::StatementRestart { .. }) => txn.restart_statement().await?,
                Err(error) => return Err(error),
            }
        };
        put(&txn, name, &(number(&value) + change).to_string());
    }
    txn.commit().await.map(|_| ())
}

/// Two transactions that each read what the other writes cannot both commit (write skew).
#[tokio::test(start_paused = true)]
async fn write_skew_is_refused() {
    let client = Cluster::start(kv_cluster::env(), 1, [key("m")]).await.gateway();
    let one = client.begin(TxnOptions::default()).await.unwrap();
    let two = client.begin(TxnOptions::default()).await.unwrap();
    assert_eq!(get(&one, "a", None).await.unwrap(), None);
    assert_eq!(get(&two, "z", None).await.unwrap(), None);
    put(&one, "z", "1");
    put(&two, "a", "2");
    one.commit().await.unwrap();
    assert!(matches!(two.commit().await, Err(TxnError::Serialization { .. })));
}

/// Write skew, in which one of the reads is still to come.
#[tokio::test(start_paused = true)]
async fn a_refresh_covers_the_tracked_rest_of_a_scan() {
    for is_tracked in [false, true] {
        let client = Cluster::start(kv_cluster::env(), 1, [key("m")]).await.gateway();
        let one = client.begin(TxnOptions::default()).await.unwrap();
        let two = client.begin(TxnOptions::default()).await.unwrap();
        let scan = one.reads().scan(ScanSpec::new(one.snapshot(), Span::new(key("a"), key("c"))));
        if is_tracked {
            scan.track_rest();
        }
        assert_eq!(get(&two, "z", None).await.unwrap(), None);
        put(&two, "b", "2");
        two.commit().await.unwrap();
        put(&one, "z", "1");
        assert_eq!(matches!(one.commit().await, Err(TxnError::Serialization { .. })), is_tracked);
    }
}

/// An old timestamp is read on the reader's own node, even while its range has no leader.
#[tokio::test(start_paused = true)]
async fn historical_reads_use_the_local_follower() {
    let cluster = Cluster::start(kv_cluster::env(), 3, []).await;
    let (env, began_ms) = (cluster.env(), cluster.env().wall_ms());
    let as_of = |seconds: u64| TxnOptions {
        as_of: Some(Timestamp::new(began_ms + seconds * 1000, 0)),
        ..TxnOptions::default()
    };
    env.sleep(Duration::from_secs(2)).await;
    let fill = cluster.gateway().begin(TxnOptions::default()).await.unwrap();
    put(&fill, "k", "old");
    fill.commit().await.unwrap();
    env.sleep(Duration::from_secs(10)).await;
    let client = cluster.client(NodeId(2));
    // The first old read has the leader close its timestamp.
    get(&client.begin(as_of(3)).await.unwrap(), "k", None).await.unwrap();
    [1, 3].into_iter().for_each(|node| cluster.set_down(NodeId(node), true));
    for (seconds, expected) in [(3, Some("old")), (1, None)] {
        let txn = client.begin(as_of(seconds)).await.unwrap();
        assert_eq!(get(&txn, "k", None).await.unwrap(), expected.map(Bytes::from));
        let rows = txn.reads().scan(everything(&txn, false)).next_page().await.unwrap();
        assert_eq!(rows.len(), usize::from(expected.is_some()));
    }
    // A recent timestamp, at which writers may still commit, needs the leader.
    let txn = client.begin(as_of(11)).await.unwrap();
    assert!(matches!(get(&txn, "k", None).await, Err(TxnError::Unavailable { .. })));
}

/// A transaction that imports a snapshot sees what the exporter saw and none of its writes. Later commits conflict with
/// it.
#[tokio::test(start_paused = true)]
async fn a_snapshot_is_shared() {
    for isolation in [Isolation::Serializable, Isolation::RepeatableRead] {
        let cluster = Cluster::start(kv_cluster::env(), 2, [key("m")]).await;
        let (client, elsewhere) = (cluster.gateway(), cluster.gateway());
        let fill = client.begin(TxnOptions::default()).await.unwrap();
        ["a", "b", "z"].iter().for_each(|name| put(&fill, name, "old"));
        fill.commit().await.unwrap();
        // Wait for the intents to be resolved, because a younger writer that meets them fails.
        cluster.env().sleep(Duration::from_millis(10)).await;

        let options = TxnOptions { isolation, ..TxnOptions::default() };
        let one = client.begin(options.clone()).await.unwrap();
        one.begin_statement().await.unwrap();
        let snapshot = one.share_snapshot();
        put(&one, "a", "one's");
        put(&one, "z", "one's");
        assert!(one.commit().await.unwrap() > snapshot.at);
        let change = client.begin(TxnOptions::default()).await.unwrap();
        put(&change, "b", "new");
        change.commit().await.unwrap();

        let locks = reader_at(&elsewhere, isolation, snapshot).await;
        let locked = get(&locks, "b", Some(LockMode::Update)).await;
        assert!(matches!(locked, Err(TxnError::Serialization { .. })), "{isolation:?}: {locked:?}");
        locks.rollback().await;
        let writes = reader_at(&elsewhere, isolation, snapshot).await;
        put(&writes, "b", "made from what was old");
        assert!(matches!(writes.commit().await, Err(TxnError::Serialization { .. })), "{isolation:?}");

        let fresh = elsewhere.begin(options).await.unwrap();
        fresh.adopt_snapshot(snapshot).unwrap();
        let start = fresh.id().start();
        put(&fresh, "c", "a new row");
        assert!(fresh.commit().await.unwrap() > start, "at a number of its own");
    }
}

async fn reader_at(client: &TxnClient, isolation: Isolation, snapshot: CatalogTimestamp) -> Transaction {
    let txn = client.begin(TxnOptions { isolation, ..TxnOptions::default() }).await.unwrap();
    txn.adopt_snapshot(snapshot).unwrap();
    txn.begin_statement().await.unwrap();
    for name in ["a", "b", "z"] {
        assert_eq!(get(&txn, name, None).await.unwrap(), Some(Bytes::from("old")), "{name}, {isolation:?}");
    }
    txn
}

/// The writers are returned for keys in any order and in any range.
#[tokio::test(start_paused = true)]
async fn rows_have_writers() {
    let cluster = Cluster::start(kv_cluster::env(), 2, [key("m")]).await;
    let client = cluster.gateway();
    let mut writers = Vec::new();
    for name in ["a", "b", "z"] {
        let txn = client.begin(TxnOptions::default()).await.unwrap();
        writers.push(txn.id());
        put(&txn, name, "1");
        txn.commit().await.unwrap();
    }
    let txn = client.begin(TxnOptions::default()).await.unwrap();
    put(&txn, "b", "2");
    txn.writes().put(key("a"), None, true).unwrap();
    txn.begin_statement().await.unwrap();
    let found = txn.reads().row_writers(txn.snapshot(), &["z", "b", "a", "nowhere", "z"].map(key)).await.unwrap();
    assert_eq!(found, [Some(writers[2]), Some(txn.id()), None, None, Some(writers[2])]);
}

/// READ COMMITTED reads each statement at a fresh timestamp. A commit under a lock that was lost in between must be
/// detected.
#[tokio::test(start_paused = true)]
async fn a_lost_lock_fails_the_commit_if_the_row_changed() {
    let cluster = Cluster::start(kv_cluster::env(), 2, []).await;
    let client = cluster.gateway();
    let fill = client.begin(TxnOptions::default()).await.unwrap();
    put(&fill, "k", "1");
    fill.commit().await.unwrap();

    let txn = client.begin(TxnOptions { isolation: Isolation::ReadCommitted, ..TxnOptions::default() }).await.unwrap();
    txn.begin_statement().await.unwrap();
    assert_eq!(get(&txn, "k", Some(LockMode::Update)).await.unwrap(), Some(Bytes::from("1")));
    put(&txn, "k", "2, made from 1");
    cluster.crash_leader(&key("k"), NodeId(2)).await;
    let other = client.begin(TxnOptions::default()).await.unwrap();
    put(&other, "k", "another's");
    other.commit().await.unwrap();
    txn.begin_statement().await.unwrap();
    let outcome = txn.commit().await;
    assert!(matches!(outcome, Err(TxnError::Serialization { .. })), "{outcome:?}");
}

/// A scan over many ranges returns every row once and in order, even during splits, and has several requests in flight.
#[tokio::test(start_paused = true)]
async fn long_scans_read_ahead() {
    let name = |n: u32| Key::from(format!("{n:05}.").into_bytes());
    let knobs = env::Knobs { scan_page_rows: 700, ..env::Knobs::default() };
    for reverse in [false, true] {
        let cluster = Cluster::start(kv_cluster::env_with(knobs.clone()), 3, (1..12).map(|n| name(n * 500))).await;
        let client = cluster.gateway();
        let fill = client.begin(TxnOptions::default()).await.unwrap();
        (0..6000).for_each(|n| fill.writes().put(name(n), Some(Bytes::from("x")), false).unwrap());
        fill.commit().await.unwrap();
        // Lets the intents be resolved.
        cluster.env().sleep(Duration::from_secs(1)).await;
        let check = client.begin(TxnOptions::default()).await.unwrap();
        check.writes().put(name(3100), None, true).unwrap();
        check.writes().put(Key::from("03100:"), Some(Bytes::from("y")), false).unwrap();
        check.begin_statement().await.unwrap();
        cluster.set_latency(Duration::from_millis(20));
        let began = tokio::time::Instant::now();
        let mut scan = check.reads().scan(everything(&check, reverse));
        let mut keys = Vec::new();
        loop {
            let page = scan.next_page().await.unwrap();
            if page.is_empty() {
                break;
            }
            keys.extend(page.into_iter().map(|row| row.key));
            if keys.len() > 2000 {
                cluster.split(name(2750)).await;
                cluster.split(name(4250)).await;
            }
        }
        // There are fourteen ranges in the end, and two requests are rerouted. Sent one after the other at about 20 ms
        // each, they would take 320 ms.
        assert!(began.elapsed() < Duration::from_millis(250), "{:?}", began.elapsed());
        if reverse {
            keys.reverse();
        }
        let expected: Vec<Key> = (0..6000).map(|n| if n == 3100 { Key::from("03100:") } else { name(n) }).collect();
        assert!(keys == expected);
    }
}

fn everything(txn: &Transaction, reverse: bool) -> ScanSpec {
    ScanSpec { reverse, ..ScanSpec::new(txn.snapshot(), Span::all()) }
}

/// Sessions move between threads.
#[test]
fn transactions_and_scans_can_be_sent() {
    fn is_send<T: Send>() {}
    fn future_is_send<F: Future + Send>(_: fn(&'static Transaction) -> F) {}
    is_send::<Transaction>();
    is_send::<txn::Scan>();
    future_is_send(|txn| txn.reads().get(txn.snapshot().with_own_writes(), &[], None));
    fn commit_is_send<F: Future + Send>(_: fn(Transaction) -> F) {}
    commit_is_send(Transaction::commit);
}
