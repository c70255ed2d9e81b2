//! Ranges whose spans interleave on the same nodes (protocol.md, rule 64), and merges of busy ranges (rule 29).

use std::time::Duration;

use crate::cluster::{self, Client, Cluster, others, replica, until, writes};
use crate::merges::{Merge, merged_without_one, move_leader, ranges};
use keyspace::{Key, RANGE_SPANS_MAX, RangeId, ReplicaId, Span, SpanSet};
use rpc::range::*;
use rpc::{KvError, KvResult};
use storage::Engine;
use tokio::time::sleep;

const BLOCK: LockWait = LockWait::Block { timeout: None };

fn set(spans: &[(&str, &str)]) -> SpanSet {
    spans.iter().map(|(start, end)| Span::new((*start).into(), (*end).into())).collect()
}

async fn split_off(client: &Client, spans: SpanSet, right: u64) -> KvResult<Vec<RangeDescriptor>> {
    let right_replicas = (1..=3).map(|node| ReplicaId(right * 100 + node)).collect();
    match client.admin("k", AdminRequest::SplitOff { spans, right: RangeId(right), right_replicas }).await? {
        AdminReply::Descriptors(descriptors) => Ok(descriptors),
        other => panic!("{other:?}"),
    }
}

/// Writes the rows k00 to k49.
async fn put_all(client: &Client, value: &str) {
    for n in 0..50 {
        client.put(&format!("k{n:02}"), value).await.unwrap();
    }
}

async fn check_all(client: &Client, value: &str) {
    for ten in 0..5 {
        let rows = client.scan(&format!("k{ten}0"), &format!("k{}0", ten + 1)).await.unwrap();
        assert!(rows.len() == 10 && rows.iter().all(|(_, found)| found == value), "{rows:?}");
    }
}

fn odd_tens() -> SpanSet {
    set(&[("k10", "k20"), ("k30", "k40")])
}

/// Range 5 has the twenty rows of [`odd_tens`], and range 2 the thirty around them. Both are on nodes 1 to 3 of four.
async fn interleaved(seed: u64) -> (Cluster, Client) {
    let cluster = Cluster::new(seed, 4, |knobs| knobs.snapshot_part_bytes = 200);
    let client = cluster.bootstrap(3).await;
    put_all(&client, "0").await;
    let sides = split_off(&client, odd_tens(), 5).await.unwrap();
    assert_eq!(sides.iter().map(|side| (side.id.0, side.spans.len())).collect::<Vec<_>>(), [(2, 3), (5, 2)]);
    check_all(&client, "0").await;
    (cluster, client)
}

fn stored_versions(cluster: &Cluster, node: u64) -> u64 {
    mvcc::measure(&*cluster.calls(node).snapshot(), &Span::all()).unwrap().versions
}

#[tokio::test(start_paused = true)]
async fn interleaved_ranges_serve_only_their_own_keys_and_merge_again() {
    let (mut cluster, client) = interleaved(1).await;
    assert_eq!(split_off(&client, odd_tens(), 6).await.unwrap().len(), 1, "a retry changes nothing");
    let leader = cluster.store(cluster.leader("k").await);
    let (range, _) = leader.lookup(&"k25".into()).unwrap();
    let reads = vec![cluster::scan_op("k05", "k25", 0)];
    let read = ReadRequest { at: client.0.now(), txn: None, reads, lock: None, bytes_max: 0, layer: None };
    let request = RangeRequest { range: range.id, epoch: range.epoch, body: RangeBody::Read(read) };
    let response = leader.handle(cluster::CLIENT, request).await;
    assert!(matches!(&response, Err(KvError::StaleEpoch { current }) if current.len() == 2), "{response:?}");

    put_all(&client, "1").await;
    cluster.restart_all(3).await;
    check_all(&client, "1").await;
    Merge::of(&client, "k", "k10").await.carry_out().await;
    assert_eq!(client.scan("k", "l").await.unwrap().len(), 50);
    cluster.check_replicas_agree("k").await;
}

#[tokio::test(start_paused = true)]
async fn snapshots_and_removals_leave_the_keys_between_spans_alone() {
    let (cluster, client) = interleaved(2).await;
    for (key, id, versions) in [("k10", 504, 20), ("k", 204, 50)] {
        let add = vec![replica(4, id, ReplicaRole::Learner)];
        client.admin(key, AdminRequest::ChangeReplicas { add, remove: vec![] }).await.unwrap();
        until("the snapshot", || cluster.store(4).has_state(RangeId(id / 100))).await;
        assert_eq!(stored_versions(&cluster, 4), versions);
        cluster.check_replicas_agree(key).await;
    }
    client.admin("k10", AdminRequest::ChangeReplicas { add: vec![], remove: vec![ReplicaId(504)] }).await.unwrap();
    until("the removal", || stored_versions(&cluster, 4) < 50).await;
    assert_eq!(stored_versions(&cluster, 4), 30);
    assert!(cluster.store(4).lookup(&"k35".into()).is_none());
    cluster.check_replicas_agree("k").await;
}

#[tokio::test(start_paused = true)]
async fn collection_and_clearing_stay_within_the_spans() {
    let (cluster, client) = interleaved(3).await;
    let before = client.0.now();
    put_all(&client, "1").await;
    let leader = cluster.store(cluster.leader("k10").await);
    assert_eq!(leader.collect_garbage(RangeId(5), client.0.now(), &Default::default()).await.unwrap().versions, 20);
    assert_eq!(client.get_at("k25", before).await.unwrap().as_deref(), Some("0"));
    check_all(&client, "1").await;

    let clear = AdminRequest::Clear { span: Span::new("k10".into(), "k40".into()), threshold: client.0.now() };
    let cleared = client.admin("k10", clear).await.unwrap();
    assert!(
        matches!(&cleared, AdminReply::Cleared { versions: 10, until } if *until == Key::from("k20")),
        "{cleared:?}"
    );
    assert_eq!(client.scan("k20", "k30").await.unwrap().len(), 10);
}

#[tokio::test(start_paused = true)]
async fn a_split_moves_the_locks_and_intents_of_its_spans() {
    let (_cluster, client) = interleaved(4).await;
    let (writer, other) = (client.0.txn(), client.0.txn());
    let (at, rows) = (client.0.now(), ["k01", "k03", "k22", "k45"]);
    client.prewrite(writes(writer, at, &rows.map(|key| (key, Some("9")))), "k01", None).await.unwrap();
    for key in ["k04", "k23", "k46"] {
        client.lock(other, key, LockMode::Update, BLOCK).await.unwrap();
    }
    split_off(&client, set(&[("k02", "k05"), ("k40", "k50")]), 6).await.unwrap();
    for key in ["k04", "k23", "k46"] {
        let busy = client.lock(client.0.txn(), key, LockMode::Update, LockWait::NoWait).await;
        assert!(matches!(busy, Err(KvError::LockNotAvailable { holder, .. }) if holder == other), "{key}: {busy:?}");
    }
    client.record(writer, "k01", RecordOp::Commit { at, attempt: 1 }).await.unwrap();
    for key in rows {
        assert_eq!(client.get(key).await.unwrap().as_deref(), Some("9"), "{key}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_busy_merge_keeps_locks_and_reroutes_their_waiters() {
    let (cluster, client) = interleaved(5).await;
    let (holder, waiter) = (client.0.txn(), client.0.txn());
    let table = async |key: &str| client.lock(holder, key, LockMode::Update, BLOCK).await.unwrap().lock_table;
    // The ranges get different lock tables, because an empty one is not transferred.
    let leader = cluster.leader("k").await;
    for to in [others(leader)[0], leader] {
        move_leader(&cluster, "k10", to).await;
    }
    let tables = [table("k05").await, table("k15").await];
    assert_ne!(tables[0], tables[1]);
    let waiting = tokio::spawn({
        let client = client.clone();
        async move { client.lock(waiter, "k15", LockMode::Update, BLOCK).await }
    });
    cluster::settle().await;

    Merge::of(&client, "k", "k10").await.carry_out().await;
    move_leader(&cluster, "k", others(leader)[0]).await;
    sleep(Duration::from_secs(1)).await;
    assert!(!waiting.is_finished());
    assert_eq!([table("k05").await, table("k15").await], tables);
    let gets = ["k05", "k15"].map(|key| ReadOp::Get { key: key.into(), program: None }).to_vec();
    let lock = LockSpec { mode: LockMode::Update, wait: BLOCK, absent_too: true };
    let both = client.read(Some(holder), holder.start(), gets, Some(lock)).await.unwrap();
    assert_eq!((both.results.len(), both.lock_table), (1, tables[0]), "a response has one table id");

    let mut writes = writes(holder, client.0.now(), &[("k05", Some("1")), ("k15", Some("1"))]);
    writes.mutations.iter_mut().zip(tables).for_each(|(mutation, table)| mutation.lock_table = table);
    client.0.ask(&"k05".into(), RangeBody::CommitOneRange(CommitRequest { writes })).await.unwrap();
    assert!(waiting.await.unwrap().unwrap().newer.is_some());
}

/// The frozen replica overlaps the snapshots of both new ranges. The one with its lowest key must wait for the other.
#[tokio::test(start_paused = true)]
async fn a_node_catches_up_after_a_subsumed_range_has_lost_its_lowest_key() {
    for keep in [1_u64 << 20, 500] {
        let (mut cluster, client, away) = merged_without_one(keep).await;
        split_off(&client, set(&[("k10", "k20")]), 6).await.unwrap();
        for value in ["1", "2", "3"] {
            put_all(&client, value).await;
        }
        cluster.start(away);
        until("having both sides", || ranges(&cluster, away) == [2, 6]).await;
        for key in ["k", "k10"] {
            cluster.check_replicas_agree(key).await;
        }
        assert_eq!(cluster.store(away).defects(), []);
    }
}

#[tokio::test(start_paused = true)]
async fn the_spans_of_a_range_are_limited() {
    let (_cluster, client) = cluster::replicated(7, 3).await;
    for (at, right) in [("m", 5), ("t", 6)] {
        cluster::split(&client, at, right).await;
    }
    Merge::of(&client, "k", "t").await.carry_out().await;

    let prefixes = |count: usize| (0..count).map(|n| Span::prefix(format!("l{:05}", 2 * n).as_str().into())).collect();
    assert!(matches!(split_off(&client, prefixes(RANGE_SPANS_MAX - 1), 7).await, Err(KvError::Refused { .. })));
    assert_eq!(split_off(&client, prefixes(RANGE_SPANS_MAX - 2), 7).await.unwrap()[0].spans.len(), RANGE_SPANS_MAX);
}
