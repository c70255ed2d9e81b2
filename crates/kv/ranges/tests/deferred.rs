//! The entries that finish a small commit over several ranges (protocol.md, rules 60 and 61). With a sole voter an entry takes no
//! virtual time, so any time that passes is spent in deferral.

use std::time::Duration;

use keyspace::{RangeId, TxnId};
use rpc::range::*;
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep};

use crate::cluster::{Client, Cluster, settle, text, writes};
use crate::transactions::two_ranges;

const BLOCK: LockWait = LockWait::Block { timeout: None };
/// Shorter than a deferral.
const MOMENT: Duration = Duration::from_millis(1);

/// The applied entries of the ranges of `a` and `z`.
fn entries(cluster: &Cluster) -> [u64; 2] {
    [2, 3].map(|range| cluster.store(1).applied(RangeId(range)).unwrap())
}

fn entries_since(cluster: &Cluster, before: [u64; 2]) -> [u64; 2] {
    let [left, right] = entries(cluster);
    [left - before[0], right - before[1]]
}

/// Writes 1 to `a`, the anchor, and to `z`.
async fn stage(client: &Client, txn: TxnId) {
    client.prewrite(writes(txn, txn.start(), &[("a", Some("1"))]), "a", Some(&["a", "z"])).await.unwrap();
    client.prewrite(writes(txn, txn.start(), &[("z", Some("1"))]), "a", None).await.unwrap();
}

fn commit_and_resolve(txn: TxnId, is_acknowledged: bool) -> RecordOp {
    RecordOp::CommitAndResolve { at: txn.start(), attempt: 1, keys: vec!["a".into()], is_acknowledged }
}

/// Returns when the request has been evaluated.
async fn send(client: &Client, key: &'static str, body: RangeBody) -> JoinHandle<RangeReply> {
    let world = client.0.clone();
    let reply = tokio::spawn(async move { world.ask(&key.into(), body).await.unwrap() });
    sleep(MOMENT).await;
    reply
}

async fn commit_later(client: &Client, txn: TxnId) -> JoinHandle<RangeReply> {
    let op = commit_and_resolve(txn, true);
    send(client, "a", RangeBody::Record(RecordRequest { txn, anchor: "a".into(), op })).await
}

async fn resolve_later(client: &Client, txn: TxnId) -> JoinHandle<RangeReply> {
    let keys = ResolveKeys::These(vec!["z".into()]);
    send(client, "z", RangeBody::ResolveLater(ResolveRequest { txn, commit_at: Some(txn.start()), keys })).await
}

async fn lock(client: &Client, key: &str) -> String {
    let reply = client.lock(client.0.txn(), key, LockMode::Update, BLOCK).await.unwrap();
    text(&reply.results[0].rows[0].value)
}

#[tokio::test(start_paused = true)]
async fn the_record_and_its_range_are_one_entry() {
    let (cluster, client) = two_ranges(1, 1).await;
    let txn = client.0.txn();
    stage(&client, txn).await;
    let (before, began) = (entries(&cluster), Instant::now());
    for _also_repeated in 0..2 {
        let state = client.record(txn, "a", commit_and_resolve(txn, false)).await;
        assert_eq!(state, Ok(TxnState::Committed { at: txn.start() }));
    }
    assert_eq!(lock(&client, "a").await, "1");
    assert_eq!((entries_since(&cluster, before), began.elapsed()), ([1, 0], Duration::ZERO));
}

#[tokio::test(start_paused = true)]
async fn nothing_is_resolved_beside_an_aborted_record() {
    let (_cluster, client) = two_ranges(1, 1).await;
    let txn = client.0.txn();
    stage(&client, txn).await;
    client.record(txn, "a", RecordOp::Abort).await.unwrap();
    assert_eq!(client.record(txn, "a", commit_and_resolve(txn, false)).await, Ok(TxnState::Aborted));
    assert_eq!(client.get("a").await.unwrap().as_deref(), Some("0"));
}

#[tokio::test(start_paused = true)]
async fn deferred_commands_ride_on_the_next_entry() {
    let (cluster, client) = two_ranges(1, 1).await;
    let txn = client.0.txn();
    stage(&client, txn).await;
    let before = entries(&cluster);
    let committed = commit_later(&client, txn).await;
    assert!(!committed.is_finished(), "the response says that the entry is applied");
    client.put("b", "other").await.unwrap();
    committed.await.unwrap();
    let resolved = resolve_later(&client, txn).await;
    assert_eq!(client.get("z").await.unwrap().as_deref(), Some("1"));
    assert!(!resolved.is_finished(), "a read needs no resolution");
    client.put("y", "other").await.unwrap();
    resolved.await.unwrap();
    assert_eq!([lock(&client, "a").await, lock(&client, "z").await], ["1", "1"]);
    assert_eq!(entries_since(&cluster, before), [1, 1]);
}

#[tokio::test(start_paused = true)]
async fn a_deferred_command_goes_alone_in_an_idle_range() {
    let (cluster, client) = two_ranges(1, 1).await;
    let txn = client.0.txn();
    stage(&client, txn).await;
    let before = entries(&cluster);
    let committed = commit_later(&client, txn).await;
    assert_eq!(entries_since(&cluster, before), [0, 0]);
    settle().await;
    assert_eq!((committed.is_finished(), entries_since(&cluster, before)), (true, [1, 0]));
}

#[tokio::test(start_paused = true)]
async fn a_waiter_hurries_a_deferred_command() {
    for (key, is_resolution_deferred) in [("a", false), ("z", false), ("z", true)] {
        let (_cluster, client) = two_ranges(1, 1).await;
        let txn = client.0.txn();
        stage(&client, txn).await;
        let committed = commit_later(&client, txn).await;
        if is_resolution_deferred {
            committed.await.unwrap();
            resolve_later(&client, txn).await;
        }
        let began = Instant::now();
        assert_eq!((&lock(&client, key).await[..], began.elapsed()), ("1", Duration::ZERO), "{key}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_request_that_queued_before_the_intent_waits_for_no_deferral() {
    for key in ["a", "z"] {
        let (_cluster, client) = two_ranges(1, 1).await;
        let (waiter, txn) = (client.0.txn(), client.0.txn());
        client.lock(txn, key, LockMode::Update, BLOCK).await.unwrap();
        let lock = Some(LockSpec { mode: LockMode::Update, wait: BLOCK, absent_too: false });
        let get = GetRequest::new(key.into(), GetMode::At { at: waiter.start(), txn: Some(waiter), lock });
        let waiting = send(&client, key, RangeBody::Get(get)).await;
        stage(&client, txn).await;
        commit_later(&client, txn).await;
        assert!(waiting.is_finished(), "{key}");
    }
}
