//! Reads that share requests or jump over own deletions give the results and the conflicts of plain ones.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use env::{FastPathMode, FastPaths, Knobs};
use keyspace::{Key, Span};
use kv_cluster::Cluster;
use txn::{Isolation, LockMode, LockSpec, LockWait, ScanSpec, Transaction, TxnError, TxnOptions};

fn key(number: u32) -> Key {
    Key::from(format!("{number:04}").into_bytes())
}

fn spec(txn: &Transaction, numbers: Range<u32>, rows_max: u64) -> ScanSpec {
    ScanSpec { rows_max, ..ScanSpec::new(txn.snapshot(), Span::new(key(numbers.start), key(numbers.end))) }
}

async fn begin(cluster: &Arc<Cluster>, options: TxnOptions) -> Transaction {
    let txn = cluster.gateway().begin(options).await.unwrap();
    txn.begin_statement().await.unwrap();
    txn
}

async fn insert(cluster: &Arc<Cluster>, numbers: impl IntoIterator<Item = u32>) {
    let txn = begin(cluster, TxnOptions::default()).await;
    numbers.into_iter().for_each(|number| txn.writes().put(key(number), Some(Bytes::from("row")), false).unwrap());
    txn.commit().await.unwrap();
}

/// The even numbers below 400, in two ranges.
async fn filled(knobs: Knobs) -> Arc<Cluster> {
    let cluster = Cluster::start(kv_cluster::env_with(knobs), 3, [key(200)]).await;
    insert(&cluster, (0..400).step_by(2)).await;
    cluster
}

async fn keys_of(txn: &Transaction, specs: Vec<ScanSpec>) -> Vec<Vec<Key>> {
    txn.reads()
        .scan_many(specs)
        .await
        .unwrap()
        .into_iter()
        .map(|rows| rows.into_iter().map(|row| row.key).collect())
        .collect()
}

#[tokio::test(start_paused = true)]
async fn scans_and_checks_take_one_request_for_each_range() {
    let cluster = filled(Knobs::default()).await;
    let share = LockSpec { mode: LockMode::Share, wait: LockWait::Block { timeout: None }, absent_too: false };
    for (untracked, lock) in [(false, None), (true, None), (true, Some(share))] {
        let txn = begin(&cluster, TxnOptions::default()).await;
        let specs = (0..40).map(|n| ScanSpec { untracked, lock, ..spec(&txn, 10 * n..10 * n + 10, 1) }).collect();
        assert_eq!(keys_of(&txn, specs).await, (0..40).map(|n| vec![key(10 * n)]).collect::<Vec<_>>());
        assert_eq!((txn.reads().counts().requests, txn.reads().counts().entries), (2, 40));
        assert_eq!(txn.locks().list().len(), if lock.is_some() { 40 } else { 0 });
    }
}

#[tokio::test(start_paused = true)]
async fn nested_groups_that_yield_still_share_one_request() {
    let cluster = filled(Knobs::default()).await;
    let txn = &begin(&cluster, TxnOptions::default()).await;
    let get = |number: u32| async move {
        for _ in 0..number % 3 {
            txn::yield_now().await;
        }
        txn.reads().get(txn.snapshot(), &[key(number)], None).await.unwrap()[0].is_some()
    };
    let groups: Vec<_> = (0..10).map(|n| txn.reads().together(vec![get(2 * n), get(2 * n + 1)])).collect();
    assert_eq!(txn.reads().together(groups).await, vec![vec![true, false]; 10]);
    assert_eq!(txn.reads().counts().requests, 1);
}

#[tokio::test(start_paused = true)]
async fn short_responses_splits_and_own_writes_change_no_result() {
    for mode in [FastPathMode::On, FastPathMode::Off] {
        let cluster = filled(Knobs { scan_page_bytes: 50, ..Knobs::default() }).await;
        let txn = begin(&cluster, TxnOptions { fast_paths: FastPaths::new(mode), ..TxnOptions::default() }).await;
        txn.reads().get(txn.snapshot(), &[key(0), key(300)], None).await.unwrap();
        cluster.split(key(105)).await;
        (0..400).step_by(7).for_each(|n| txn.writes().put(key(n), (n % 2 == 1).then(Bytes::new), true).unwrap());
        txn.begin_statement().await.unwrap();
        let (mut specs, mut expected) = (Vec::new(), Vec::new());
        for n in 0..37_u32 {
            let (numbers, reverse, limit) = (10 * n..10 * n + 30, n % 2 == 1, 1 + n % 20);
            let mut keys: Vec<Key> =
                numbers.clone().filter(|n| n.is_multiple_of(2) != n.is_multiple_of(7)).map(key).collect();
            if reverse {
                keys.reverse();
            }
            keys.truncate(limit as usize);
            expected.push(keys);
            specs.push(ScanSpec { reverse, ..spec(&txn, numbers, limit.into()) });
        }
        assert_eq!(keys_of(&txn, specs).await, expected);
    }
}

#[tokio::test(start_paused = true)]
async fn the_read_set_has_each_span_up_to_its_limit() {
    for (inserted, conflicts) in [(11, true), (51, true), (15, false), (31, false)] {
        let cluster = filled(Knobs::default()).await;
        let txn = begin(&cluster, TxnOptions::default()).await;
        keys_of(&txn, vec![spec(&txn, 10..20, 2), spec(&txn, 51..52, 0)]).await;
        insert(&cluster, [inserted]).await;
        assert_eq!(matches!(txn.reads().check().await, Err(TxnError::Serialization { .. })), conflicts, "{inserted}");
    }
}

async fn take_first(txn: &Transaction, reverse: bool) -> Key {
    txn.begin_statement().await.unwrap();
    let first = keys_of(txn, vec![ScanSpec { reverse, ..spec(txn, 0..400, 1) }]).await.remove(0).remove(0);
    txn.writes().put(first.clone(), None, true).unwrap();
    first
}

#[tokio::test(start_paused = true)]
async fn a_work_list_passes_its_deletions_once() {
    for isolation in [Isolation::Serializable, Isolation::ReadCommitted] {
        for reverse in [false, true] {
            let cluster = filled(Knobs::default()).await;
            let txn = begin(&cluster, TxnOptions { isolation, ..TxnOptions::default() }).await;
            let (start, nth) = (txn.savepoint(), |n: u32| key(if reverse { 398 - 2 * n } else { 2 * n }));
            for n in 0..150 {
                assert_eq!(take_first(&txn, reverse).await, nth(n));
            }
            assert!(txn.reads().counts().entries < 4 * 150, "{:?}", txn.reads().counts());
            txn.writes().put(nth(140), Some(Bytes::new()), false).unwrap();
            assert_eq!(take_first(&txn, reverse).await, nth(140));
            insert(&cluster, [201]).await;
            let sees_insert = isolation == Isolation::ReadCommitted;
            assert_eq!(take_first(&txn, reverse).await, if sees_insert { key(201) } else { nth(150) });
            txn.rollback_to(start).await.unwrap();
            assert_eq!(take_first(&txn, reverse).await, nth(0));
        }
    }
}
