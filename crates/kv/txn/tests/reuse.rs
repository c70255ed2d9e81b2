//! A transaction that reuses the state of an earlier one behaves like one with new state.

use bytes::Bytes;
use env::{FastPathMode, FastPaths};
use keyspace::{Key, Span};
use kv_cluster::Cluster;
use txn::{Isolation, LockMode, LockSpec, LockWait, Transaction, TxnClient, TxnOptions};

const LOCK: LockSpec = LockSpec { mode: LockMode::Update, wait: LockWait::Block { timeout: None }, absent_too: true };

async fn begin(client: &TxnClient, mode: FastPathMode) -> Transaction {
    client.begin(TxnOptions { fast_paths: FastPaths::new(mode), ..TxnOptions::default() }).await.unwrap()
}

/// Everything that a new transaction shows of its state.
fn describe(txn: &Transaction) -> String {
    let modes = (txn.isolation(), txn.is_historic(), txn.is_undated(), txn.keeps_snapshot(), txn.is_writer());
    let writes = (
        txn.writes().count(),
        txn.writes().commit_bytes(),
        txn.writes().owns(&Span::prefix("new".into())),
        txn.changes_catalog(),
    );
    let commands = (txn.snapshot().command, txn.savepoint_depth(), txn.has_checked_above_snapshot());
    format!(
        "{:?}",
        (modes, writes, commands, txn.locks().list(), txn.reads().counts(), txn.waits(), txn.locks().is_id_revealed())
    )
}

#[tokio::test(start_paused = true)]
async fn nothing_is_left_of_the_previous_transaction() {
    for commits in [true, false] {
        let client = Cluster::start(kv_cluster::env(), 1, []).await.gateway();
        let new = describe(&begin(&client, FastPathMode::Off).await);

        let first = begin(&client, FastPathMode::On).await;
        first.begin_statement().await.unwrap();
        first.reads().get(first.snapshot(), &[Key::from("a"), Key::from("b")], Some(LOCK)).await.unwrap();
        first.writes().put(Key::from("a"), Some(Bytes::from("1")), false).unwrap();
        first.savepoint();
        first.writes().own(Span::prefix("new".into()), None);
        first.reads().pin(Span::prefix("c".into()));
        first.require_later_commit();
        first.locks().handle().reveal_id().unwrap();
        let id = first.id();
        if commits {
            first.commit().await.unwrap();
        } else {
            first.rollback().await;
        }
        assert!(!client.may_hold_locks(id));

        let second = begin(&client, FastPathMode::On).await;
        assert_eq!(describe(&second), new);
        // These writes would fail the second transaction if it had the reads or the pin of the first.
        let other = begin(&client, FastPathMode::Off).await;
        other.reads().get(other.snapshot(), &[Key::from("d")], None).await.unwrap();
        ["b", "c"].into_iter().for_each(|key| other.writes().put(Key::from(key), Some(Bytes::new()), false).unwrap());
        other.commit().await.unwrap();
        second.writes().put(Key::from("d"), Some(Bytes::new()), false).unwrap();
        let at = second.commit().await.unwrap();
        assert_eq!(client.read_one(at, &Key::from("a")).await.unwrap().is_some(), commits);
    }
}

#[tokio::test(start_paused = true)]
async fn the_options_of_the_previous_transaction_do_not_apply() {
    let client = Cluster::start(kv_cluster::env(), 1, []).await.gateway();
    let (new, known) = (describe(&begin(&client, FastPathMode::Off).await), client.timestamp().await.unwrap());
    drop(client.begin_undated(known, TxnOptions::default()));
    assert_eq!(describe(&begin(&client, FastPathMode::On).await), new);
    let historic = TxnOptions { as_of: Some(known.at), isolation: Isolation::ReadCommitted, ..TxnOptions::default() };
    drop(client.begin(historic).await.unwrap());
    assert_eq!(describe(&begin(&client, FastPathMode::On).await), new);
}

#[tokio::test(start_paused = true)]
async fn a_handle_does_not_lead_to_a_later_transaction() {
    let client = Cluster::start(kv_cluster::env(), 1, []).await.gateway();
    let first = begin(&client, FastPathMode::On).await;
    let old = first.locks().handle();
    assert_eq!(old.id(), Some(first.id()));
    first.commit().await.unwrap();
    assert_eq!(old.id(), None);
    let second = begin(&client, FastPathMode::On).await;
    assert_eq!((second.locks().handle().id(), old.id()), (Some(second.id()), None));
    old.hold(&Key::from("table"), LockMode::AccessShare).await.unwrap();
    assert!(!second.is_writer());
}
