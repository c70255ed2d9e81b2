//! A transaction larger than its buffer: written out, read back, undone, committed piece by piece over several ranges.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::{Budget, FastPathMode, FastPaths, Knobs, PinnedMemory};
use keyspace::{
    FIRST_USER_TABLE, IndexId, Key, NodeId, PackedWrite, Span, catalog_changes_key, catalog_version_key, index_span,
};
use kv_cluster::{Cluster, Fault, Step};
use txn::{AheadRows, Isolation, LockMode, LockSpec, LockWait, ScanSpec, Transaction, TxnClient, TxnOptions};

const ROWS: u32 = 200_000;
const BUFFER_BYTES: usize = 4 << 20;

fn key(number: u32) -> Key {
    Key::from(number.to_be_bytes().to_vec())
}

fn value(number: u32) -> Bytes {
    let mut value = vec![b'.'; 150];
    value[..4].copy_from_slice(&number.to_be_bytes());
    value.into()
}

#[tokio::test(start_paused = true)]
async fn a_large_transaction_stays_within_its_buffer() {
    for isolation in [Isolation::Serializable, Isolation::ReadCommitted] {
        let knobs = Knobs { write_buffer_bytes: BUFFER_BYTES, ..Knobs::default() };
        let env = kv_cluster::env_with(knobs);
        let cluster = Cluster::start(env.clone(), 1, [key(ROWS / 3), key(ROWS / 2)]).await;
        let client = cluster.gateway();
        let txn = client.begin(TxnOptions { isolation, ..TxnOptions::default() }).await.unwrap();
        txn.begin_statement().await.unwrap();
        let mut bytes_max = 0;
        // In an order that has nothing to do with the keys'.
        for number in (0..ROWS).map(|n| (u64::from(n) * 7919 % u64::from(ROWS)) as u32) {
            if number % 2 == 0 {
                txn.writes().put_new(key(number), value(number)).unwrap();
            } else {
                txn.writes().put(key(number), Some(value(number)), false).unwrap();
            }
            if number % 512 == 0 {
                bytes_max = bytes_max.max(txn.writes().buffered_bytes());
            }
        }
        // The index of what was written out is a fortieth of it.
        assert!(bytes_max < BUFFER_BYTES + (2 << 20), "{bytes_max}");
        let savepoint = txn.savepoint();
        (0..1000).for_each(|number| txn.writes().put(key(number * 150), None, true).unwrap());
        txn.begin_statement().await.unwrap();
        assert_eq!(count(&txn, true).await, ROWS as usize - 1000);
        txn.rollback_to(savepoint).await.unwrap();
        txn.begin_statement().await.unwrap();
        assert_eq!(count(&txn, false).await, ROWS as usize);
        let again = txn.writes().put_new(key(4242), value(1));
        assert!(matches!(again, Err(txn::TxnError::KeyExists { .. })), "{again:?}");
        txn.commit().await.unwrap();

        env.sleep(Duration::from_secs(1)).await;
        assert!(cluster.take_traffic().iter().filter(|message| message.starts_with("Prewrite")).count() > 50);
        let check = client.begin(TxnOptions::default()).await.unwrap();
        assert_eq!(count(&check, true).await, ROWS as usize);
    }
}

/// Rows of a scan, which must be in order and what was written.
async fn count(txn: &Transaction, reverse: bool) -> usize {
    let mut scan = txn.reads().scan(ScanSpec { reverse, ..ScanSpec::new(txn.snapshot(), Span::all()) });
    let mut rows = 0;
    let mut last: Option<Key> = None;
    loop {
        let page = scan.next_page().await.unwrap();
        let Some(row) = page.last() else { return rows };
        assert!(page.windows(2).all(|pair| (pair[0].key < pair[1].key) != reverse));
        assert!(last.is_none_or(|last| (last < page[0].key) != reverse));
        assert!(page.iter().all(|row| row.value[..4] == row.key[..] && row.value.len() == 150));
        last = Some(row.key.clone());
        rows += page.len();
    }
}

/// The rows of an owned span are written as final versions before the commit, without intents.
#[tokio::test(start_paused = true)]
async fn owned_spans_are_written_ahead() {
    for isolation in [Isolation::Serializable, Isolation::RepeatableRead, Isolation::ReadCommitted] {
        let (cluster, client) = two_ranges().await;
        let txn = owner(&client, isolation).await;
        // What is read in there is what was written, and no range is asked.
        assert_eq!(owned_rows(&txn).await, OWNED_ROWS as usize);
        let found = txn.reads().get_latest(txn.snapshot(), &[key(3), key(3).successor()], None).await.unwrap();
        assert_eq!(found, [Some(value(3)), None]);
        assert_eq!(cluster.take_traffic(), Vec::<String>::new());
        txn.commit().await.unwrap();

        let traffic = cluster.take_traffic();
        assert!(traffic.iter().all(|message| !message.starts_with("Prewrite")), "{traffic:?}");
        assert!(traffic.iter().filter(|message| message.starts_with("Ingest")).count() >= 2, "{traffic:?}");
        assert_eq!(present(&client).await, (OWNED_ROWS as usize, true, true, true));
    }
}

#[tokio::test(start_paused = true)]
async fn a_commit_that_fails_leaves_a_note_and_no_claim() {
    let (_cluster, client) = two_ranges().await;
    let txn = owner(&client, Isolation::RepeatableRead).await;
    // Another transaction holds the row that would publish the span.
    let other = client.begin(TxnOptions::default()).await.unwrap();
    other.writes().put(catalog_row(), Some(value(0)), false).unwrap();
    other.commit().await.unwrap();
    assert!(matches!(txn.commit().await, Err(txn::TxnError::Serialization { .. })));
    assert_eq!(present(&client).await, (OWNED_ROWS as usize, true, false, true));
}

#[tokio::test(start_paused = true)]
async fn cleanup_that_claims_first_stops_the_commit() {
    let (_cluster, client) = two_ranges().await;
    let txn = owner(&client, Isolation::ReadCommitted).await;
    let cleaner = client.begin(TxnOptions::default()).await.unwrap();
    cleaner.writes().put_new(ahead().claim, Bytes::new()).unwrap();
    cleaner.commit().await.unwrap();
    assert!(txn.commit().await.is_err());
    assert!(!present(&client).await.3);
}

#[tokio::test(start_paused = true)]
async fn a_dropped_owned_span_is_not_written() {
    let (cluster, client) = two_ranges().await;
    let txn = owner(&client, Isolation::Serializable).await;
    txn.writes().put(ahead().dropped, Some(Bytes::new()), false).unwrap();
    txn.commit().await.unwrap();
    assert!(cluster.take_traffic().iter().filter(|message| message.starts_with("Commit")).count() < 3);
    assert_eq!(present(&client).await, (0, false, false, true));
}

const OWNED_ROWS: u32 = 40_000;

fn catalog_row() -> Key {
    Key::from("catalog")
}

fn ahead() -> AheadRows {
    AheadRows { note: (Key::from("note"), Bytes::new()), claim: Key::from("claim"), dropped: Key::from("given up") }
}

/// The owned rows in one range, and all others after them in the other.
async fn two_ranges() -> (Arc<Cluster>, TxnClient) {
    let cluster = Cluster::start(kv_cluster::env_with(Knobs::default()), 2, [key(OWNED_ROWS)]).await;
    let client = cluster.gateway();
    (cluster, client)
}

async fn owner(client: &TxnClient, isolation: Isolation) -> Transaction {
    let txn = client.begin(TxnOptions { isolation, ..TxnOptions::default() }).await.unwrap();
    txn.begin_statement().await.unwrap();
    txn.writes().own(owned_span(), Some(ahead()));
    (0..OWNED_ROWS).for_each(|number| txn.writes().put(key(number), Some(value(number)), false).unwrap());
    txn.writes().put(catalog_row(), Some(value(0)), false).unwrap();
    txn.begin_statement().await.unwrap();
    txn
}

fn owned_span() -> Span {
    Span::new(key(0), key(OWNED_ROWS))
}

/// Rows in the owned span; is the note there, the claim, the row of the catalog?
async fn present(client: &TxnClient) -> (usize, bool, bool, bool) {
    let txn = client.begin(TxnOptions::default()).await.unwrap();
    let others = [ahead().note.0, ahead().claim, catalog_row()];
    let found = txn.reads().get(txn.snapshot(), &others, None).await.unwrap();
    (owned_rows(&txn).await, found[0].is_some(), found[1].is_some(), found[2].is_some())
}

async fn owned_rows(txn: &Transaction) -> usize {
    let mut scan = txn.reads().scan(ScanSpec::new(txn.snapshot(), owned_span()));
    let mut rows = 0;
    loop {
        match scan.next_page().await.unwrap().len() {
            0 => return rows,
            more => rows += more,
        }
    }
}

const PUSHED_KEYS: u32 = 17;

/// Commits one key in each range. The prewrite of the n-th key is late n times, and a reader reads all late keys in each round.
/// Returns the count of prewrites.
async fn commit_under_readers() -> usize {
    const ROUND: Duration = Duration::from_millis(400);
    let env = kv_cluster::env();
    let cluster = Cluster::start(env.clone(), 1, (1..PUSHED_KEYS).map(|range| key(range * 10))).await;
    let client = cluster.gateway();
    let not_staged = TxnOptions { fast_paths: FastPaths::new(FastPathMode::Off), ..TxnOptions::default() };
    let writer = client.begin(not_staged).await.unwrap();
    let lock = LockSpec { mode: LockMode::Share, wait: LockWait::Block { timeout: None }, absent_too: true };
    writer.reads().get(writer.snapshot(), &[key(11)], Some(lock)).await.unwrap();
    for range in 0..PUSHED_KEYS {
        writer.writes().put(key(range * 10), Some(value(range)), false).unwrap();
        (0..range).for_each(|_| cluster.inject(Step::Prewrite, Some(key(range * 10)), Fault::Delay(ROUND)));
    }
    let read_late_keys = async {
        let mut reads = Vec::new();
        env.sleep(ROUND / 2).await;
        for round in 1..PUSHED_KEYS {
            let reader = client.begin(TxnOptions::default()).await.unwrap();
            let late: Vec<Key> = (round..PUSHED_KEYS).map(|range| key(range * 10)).collect();
            reads.push((reader.timestamp().at, reader.reads().get(reader.snapshot(), &late, None).await.unwrap()));
            env.sleep(ROUND).await;
        }
        reads
    };
    let (committed, reads) = tokio::join!(writer.commit(), read_late_keys);
    let committed_at = committed.unwrap();
    for (read_at, values) in reads {
        assert!(values.iter().all(|value| value.is_some() == (read_at > committed_at)), "at {read_at}: {values:?}");
    }
    cluster.take_traffic().iter().filter(|message| message.starts_with("Prewrite")).count()
}

#[tokio::test(start_paused = true)]
async fn the_fourth_attempt_writes_its_intents_below_reads_and_commits_above_them() {
    let prewrites = commit_under_readers().await;
    assert!(prewrites <= 4 * PUSHED_KEYS as usize, "{prewrites}");
}

/// With the changes key alone, it would deadlock with a commit that has locked the version key and waits for the changes key.
#[tokio::test(start_paused = true)]
async fn a_pushed_catalog_change_writes_its_two_keys_in_one_request() {
    let env = kv_cluster::env();
    let cluster = Cluster::start(env.clone(), 1, [catalog_version_key()]).await;
    let client = cluster.gateway();
    let in_two_rounds = TxnOptions { fast_paths: FastPaths::new(FastPathMode::Off), ..TxnOptions::default() };
    let writer = client.begin(in_two_rounds).await.unwrap();
    writer.writes().put(key(0), Some(value(0)), false).unwrap();
    writer.writes().put(catalog_changes_key(), Some(value(1)), false).unwrap();
    writer.mark_catalog_change(catalog_version_key());
    cluster.inject(Step::Prewrite, Some(catalog_version_key()), Fault::Delay(Duration::from_millis(100)));
    let read_changes = || async {
        let reader = client.begin(TxnOptions::default()).await.unwrap();
        reader.reads().get(reader.snapshot(), &[catalog_changes_key()], None).await.unwrap()
    };
    let push = async {
        env.sleep(Duration::from_millis(50)).await;
        assert_eq!(read_changes().await, [None]);
    };
    tokio::join!(writer.commit(), push).0.unwrap();
    let traffic = cluster.take_traffic();
    assert_eq!(traffic.iter().filter(|message| message.starts_with("Prewrite r102")).count(), 2, "{traffic:?}");
    assert_eq!(read_changes().await, [Some(value(1))]);
}

async fn lock_absent(txn: &Transaction, numbers: std::ops::Range<u32>) -> txn::TxnResult<()> {
    let lock = LockSpec { mode: LockMode::Update, wait: LockWait::Block { timeout: None }, absent_too: true };
    txn.reads().get(txn.snapshot(), &numbers.map(key).collect::<Vec<_>>(), Some(lock)).await.map(drop)
}

/// The second range has only the last lock, which is on the last page.
#[tokio::test(start_paused = true)]
async fn locks_are_validated_in_pages() {
    const LOCKS: u32 = 25_000;
    for (writes, is_lost) in [(false, false), (false, true), (true, false), (true, true)] {
        let cluster = Cluster::start(kv_cluster::env(), 3, [key(LOCKS - 1)]).await;
        let txn = cluster.gateway().begin(TxnOptions::default()).await.unwrap();
        txn.begin_statement().await.unwrap();
        lock_absent(&txn, 0..LOCKS).await.unwrap();
        if writes {
            txn.writes().put(key(LOCKS / 2), Some(value(0)), false).unwrap();
        }
        if is_lost {
            cluster.crash_leader(&key(LOCKS - 1), NodeId(3)).await;
            let other = cluster.gateway().begin(TxnOptions::default()).await.unwrap();
            other.writes().put(key(LOCKS - 1), Some(value(1)), false).unwrap();
            other.commit().await.unwrap();
        }
        cluster.take_traffic();
        match txn.commit().await {
            Err(txn::TxnError::Serialization { why: txn::Conflict::LockLost, .. }) if is_lost => {}
            outcome => assert!(outcome.is_ok() && !is_lost, "{outcome:?}"),
        }
        let request = if writes { "Prewrite" } else { "Commit" };
        assert!(is_lost || cluster.take_traffic().iter().filter(|message| message.starts_with(request)).count() > 3);
    }
}

#[tokio::test(start_paused = true)]
async fn beyond_the_limit_only_small_transactions_get_locks() {
    let budget = Budget::new(16 << 20);
    let cluster = Cluster::start(kv_cluster::env(), 1, []).await;
    let client = cluster.gateway_with(|client| client.with_pinned_memory(PinnedMemory::new(budget.clone(), 100_000)));
    let large = client.begin(TxnOptions::default()).await.unwrap();
    lock_absent(&large, 10..20_000).await.unwrap();
    assert!(matches!(lock_absent(&large, 0..1).await, Err(txn::TxnError::OutOfMemory { .. })));
    assert!(budget.used_bytes() > 100_000);

    let small = client.begin(TxnOptions::default()).await.unwrap();
    lock_absent(&small, 0..10).await.unwrap();
    large.commit().await.unwrap();
    assert_eq!(budget.used_bytes(), 0);
}

#[tokio::test(start_paused = true)]
async fn a_rollback_releases_locks_in_pages() {
    let cluster = Cluster::start(kv_cluster::env(), 1, []).await;
    let txn = cluster.gateway().begin(TxnOptions::default()).await.unwrap();
    lock_absent(&txn, 0..1).await.unwrap();
    let (savepoint, before) = (txn.savepoint(), cluster.describe().await);
    lock_absent(&txn, 0..10_000).await.unwrap();
    cluster.take_traffic();
    txn.rollback_to(savepoint).await.unwrap();
    assert_eq!((cluster.take_traffic().len(), cluster.describe().await), (3, before));
}

/// The last key exists. A load that claims to have checked it is believed, which shows that the commit does not look again.
#[tokio::test(start_paused = true)]
async fn the_commit_relies_on_the_checks_of_a_load_only_if_they_cover_all_inserts() {
    const KEYS: u32 = 8 << 10;
    let prefix = index_span(FIRST_USER_TABLE, IndexId(1)).start;
    let keys = Vec::from_iter((0..=KEYS).map(|row| Key::from([&prefix[..], &row.to_be_bytes()].concat())));
    let (existing, new) = (&keys[KEYS as usize], Vec::from_iter(keys[..KEYS as usize].iter().map(|key| &key[..])));
    for is_claimed in [true, false] {
        let cluster = Cluster::start(kv_cluster::env(), 1, []).await;
        let client = cluster.gateway();
        let fill = client.begin(TxnOptions::default()).await.unwrap();
        fill.writes().put(existing.clone(), Some(Bytes::new()), false).unwrap();
        fill.commit().await.unwrap();

        let txn = client.begin(TxnOptions::default()).await.unwrap();
        txn.begin_statement().await.unwrap();
        assert!(txn.writes().may_insert_unlocked(&new).await.unwrap());
        let insert = PackedWrite { value: Some(&[]), must_be_absent: true, ..PackedWrite::default() };
        txn.writes().put_checked_batch(txn.snapshot(), new.iter().map(|key| (*key, insert))).unwrap();
        if is_claimed {
            txn.writes().put_checked_batch(txn.snapshot(), [(&existing[..], insert)].into_iter()).unwrap();
            txn.commit().await.unwrap();
            assert!(cluster.take_traffic().contains(&"PrewriteRun r101".to_owned()));
        } else {
            txn.writes().put_new(existing.clone(), Bytes::new()).unwrap();
            assert!(matches!(txn.commit().await, Err(txn::TxnError::KeyExists { .. })));
        }
    }
}
