//! Follower reads, whose results must never change afterwards.

use std::sync::Arc;
use std::time::Duration;

use crate::cluster::{Cluster, replicated, split_at, text, until, with_leader, writes};
use columnar::BlockPage;
use keyspace::{NodeId, ReplicaId, Span, Timestamp};
use ranges::peer_message::PeerMessage;
use rpc::local::{Freshness, LocalRanges, LocalScan};
use rpc::range::*;
use rpc::{KvError, KvResult};

/// The response of the replica on `node`, whether or not it is the leader.
async fn ask(cluster: &Cluster, node: u64, key: &str, at: Timestamp) -> KvResult<Option<String>> {
    let reads = vec![ReadOp::Get { key: key.into(), program: None }];
    let read = ReadRequest { at, txn: None, reads, lock: None, bytes_max: 0, layer: None };
    let mut reply = read_at(cluster, node, key, read).await?;
    Ok(reply.results.remove(0).rows.pop().map(|row| text(&row.value)))
}

/// In the range of `key`.
async fn read_at(cluster: &Cluster, node: u64, key: &str, read: ReadRequest) -> KvResult<ReadReply> {
    let store = cluster.store(node);
    let (descriptor, _) = store.lookup(&key.into()).expect("every node has a replica");
    let freshness = Freshness::Closed { range: descriptor.id, further: read.at };
    store.read_replica(read, freshness).await
}

/// Like [`read_at`], but retries until the follower serves the read. After a failed request to close a timestamp, it
/// pauses before the next.
async fn ask_until_answered(cluster: &Cluster, node: u64, key: &str, at: Timestamp) -> Option<String> {
    for _ in 0..100 {
        match ask(cluster, node, key, at).await {
            Ok(value) => return value,
            Err(KvError::NotLeader { .. }) => tokio::time::sleep(Duration::from_millis(100)).await,
            Err(error) => panic!("{error}"),
        }
    }
    panic!("node {node} does not answer");
}

fn others(leader: u64) -> impl Iterator<Item = u64> {
    (1..=3).filter(move |node| *node != leader)
}

#[tokio::test(start_paused = true)]
async fn nothing_commits_below_a_closed_timestamp() {
    let (cluster, client, leader) = with_leader(60).await;
    let late = client.0.txn();
    let at = client.0.now();
    for node in others(leader) {
        assert_eq!(ask(&cluster, node, "a", at).await, Ok(Some("1".to_owned())), "node {node}");
    }
    // Also for keys that were never read.
    let refused = client.commit_at(late, late.start(), &[("b", Some("2"))]).await;
    assert!(matches!(refused, Err(KvError::Pushed { above, .. }) if above >= at), "{refused:?}");
    client.commit(late, late.start(), &[("b", Some("2"))]).await.unwrap();
    for node in 1..=3 {
        assert_eq!(ask(&cluster, node, "b", at).await, Ok(None), "node {node}");
    }

    // A closed timestamp is read without any message.
    let away = others(leader).next().unwrap();
    cluster.isolate(away, true);
    assert_eq!(ask(&cluster, away, "a", at).await, Ok(Some("1".to_owned())));
    let later = client.0.now();
    assert!(matches!(ask(&cluster, away, "a", later).await, Err(KvError::NotLeader { .. })));
}

#[tokio::test(start_paused = true)]
async fn a_fenced_span_is_read_at_the_index_of_its_leader() {
    let (cluster, client, leader) = with_leader(61).await;
    let (follower, span) = (others(leader).next().unwrap(), Span::new("b".into(), "d".into()));
    cluster.lose_appends_to(&[follower]);
    client.put("b", "1").await.unwrap();
    let (late, at) = (client.0.txn(), client.0.now());
    let fenced = client.0.ask(&span.start, RangeBody::Fence { span: span.clone(), at, txn: None }).await;
    let Ok(RangeReply::Closed { index, .. }) = fenced else { panic!("{fenced:?}") };
    let refused = client.commit_at(late, late.start(), &[("c", Some("2"))]).await;
    assert!(matches!(refused, Err(KvError::Pushed { .. })), "{refused:?}");
    client.commit_at(late, late.start(), &[("e", Some("2"))]).await.expect("other keys are not fenced");

    let store = cluster.store(follower);
    let (range, _) = store.lookup(&span.start).unwrap();
    let scan = ScanOp { span, reverse: false, rows_max: 0, program: None };
    let rows = || {
        let mut page = BlockPage { wanted: Arc::default(), is_one_off: false, blocks: Vec::new() };
        let read = store.scan_fenced(range.id, range.epoch, index, LocalScan { scan: &scan, at, txn: None }, &mut page);
        read.map(|page| page.rows)
    };
    assert_eq!((store.catch_up(range.id, index).await, rows()), (false, None));
    cluster.lose_appends_to(&[]);
    until("the follower has caught up", || rows().is_some()).await;
    assert_eq!((store.catch_up(range.id, index).await, rows()), (true, Some(1)));
}

#[tokio::test(start_paused = true)]
async fn pages_are_those_of_the_leader() {
    let (cluster, client) = replicated(69, 3).await;
    for n in 0..20 {
        client.put(&format!("k{n:02}"), "value").await.unwrap();
    }
    let leader = cluster.leader("k").await;
    let at = client.0.now();
    client.put("k07", "later").await.unwrap();
    for (rows_max, bytes_max) in [(0, 0), (3, 0), (0, 100)] {
        for reverse in [false, true] {
            let scan = ScanOp { span: Span::new("k".into(), "l".into()), reverse, rows_max, program: None };
            let reads = vec![ReadOp::Scan(scan), ReadOp::Get { key: "k07".into(), program: None }];
            let read = ReadRequest { at, txn: None, reads, lock: None, bytes_max, layer: None };
            let page = async |node: u64| {
                let results = read_at(&cluster, node, "k", read.clone()).await.unwrap().results;
                results.into_iter().map(|result| (result.rows, result.resume.is_some())).collect::<Vec<_>>()
            };
            let expected = page(leader).await;
            assert!(!expected[0].0.is_empty());
            for node in others(leader) {
                assert_eq!(page(node).await, expected, "{rows_max} rows, {bytes_max} bytes, reverse: {reverse}");
            }
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_read_is_final_under_the_next_leader() {
    for seed in 61..65 {
        let (mut cluster, client, leader) = with_leader(seed).await;
        let late = client.0.txn();
        let at = client.0.now();
        for node in others(leader) {
            assert_eq!(ask(&cluster, node, "b", at).await, Ok(None));
        }
        cluster.crash(leader);
        let refused = client.commit_at(late, late.start(), &[("b", Some("2"))]).await;
        assert!(matches!(refused, Err(KvError::Pushed { above, .. }) if above >= at), "seed {seed}: {refused:?}");
        client.commit(late, late.start(), &[("b", Some("2"))]).await.unwrap();
        let now = client.0.now();
        for node in others(leader) {
            assert_eq!(ask_until_answered(&cluster, node, "b", at).await, None);
            assert_eq!(ask_until_answered(&cluster, node, "b", now).await.as_deref(), Some("2"));
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_follower_read_is_final_on_both_sides_of_a_split() {
    let (cluster, client) = replicated(66, 3).await;
    for key in ["a", "z"] {
        client.put(key, "1").await.unwrap();
    }
    let leader = cluster.leader("a").await;
    let late = client.0.txn();
    let at = client.0.now();
    for node in others(leader) {
        assert_eq!(ask(&cluster, node, "a", at).await, Ok(Some("1".to_owned())));
    }
    client.admin("a", split_at("m", 5, 3)).await.unwrap();
    for key in ["b", "y"] {
        let refused = client.commit_at(late, late.start(), &[(key, Some("2"))]).await;
        assert!(matches!(refused, Err(KvError::Pushed { above, .. }) if above >= at), "{key}: {refused:?}");
    }
    for (key, value) in [("a", Some("1")), ("b", None), ("y", None), ("z", Some("1"))] {
        for node in 1..=3 {
            assert_eq!(ask_until_answered(&cluster, node, key, at).await.as_deref(), value, "{key} on node {node}");
        }
    }
}

#[tokio::test(start_paused = true)]
async fn closing_waits_for_an_undecided_transaction() {
    let (cluster, client) = replicated(67, 3).await;
    client.put("a", "1").await.unwrap();
    let follower = others(cluster.leader("a").await).next().unwrap();
    let writer = client.0.txn();
    let written_at = client.0.now();
    client.prewrite(writes(writer, written_at, &[("b", Some("2"))]), "b", None).await.unwrap();
    let at = client.0.now();
    // Only briefly: the leader can resolve the intent at `a`.
    let began = tokio::time::Instant::now();
    assert!(matches!(ask(&cluster, follower, "a", at).await, Err(KvError::NotLeader { .. })));
    assert!(began.elapsed() < Duration::from_secs(1), "{:?}", began.elapsed());
    assert_eq!(client.get_at("a", at).await.unwrap().as_deref(), Some("1"));
    // The writer was not disturbed, and its intent is still to be resolved.
    let outcome = client.record(writer, "b", RecordOp::Commit { at: written_at, attempt: 1 }).await.unwrap();
    assert_eq!(outcome, TxnState::Committed { at: written_at });
    assert_eq!(ask_until_answered(&cluster, follower, "b", at).await.as_deref(), Some("2"));
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_lags_behind_waits() {
    let (cluster, client, leader) = with_leader(68).await;
    let follower = others(leader).next().unwrap();
    tokio::time::sleep(Duration::from_millis(500)).await;
    cluster.isolate(follower, true);
    client.put("a", "2").await.unwrap();
    cluster.isolate(follower, false);
    let applied = |node: u64| cluster.store(node).statuses()[0].applied;
    assert!(applied(follower) < applied(leader));
    assert_eq!(ask(&cluster, follower, "a", client.0.now()).await, Ok(Some("2".to_owned())));
}

/// A replica that is removed while a read waits at it has no rows left, which it must not return as a result.
#[tokio::test(start_paused = true)]
async fn a_replica_that_is_removed_during_a_read_serves_nothing() {
    let (cluster, client, leader) = with_leader(70).await;
    let follower = others(leader).next().unwrap();
    tokio::time::sleep(Duration::from_secs(1)).await;
    let at = client.0.now();
    // Delays the leader's response with the closed timestamp.
    cluster.delay_answers(Duration::from_millis(300));
    let removal = async {
        tokio::time::sleep(Duration::from_millis(20)).await;
        let remove = vec![ReplicaId(200 + follower)];
        client.admin("a", AdminRequest::ChangeReplicas { add: vec![], remove }).await.unwrap();
        let (now, _) = cluster.store(leader).lookup(&"a".into()).unwrap();
        let replica_on = |node: u64| (NodeId(node), ReplicaId(200 + node));
        let message = PeerMessage::Retire((*now).clone());
        let tell = |from: &ReplicaDescriptor| {
            let (from, to) = ((from.node, from.replica), replica_on(follower));
            message.envelope(now.id, from, to)
        };
        cluster.store(follower).raft(now.replicas.iter().map(tell).collect());
        tokio::time::sleep(Duration::from_millis(20)).await;
        assert!(cluster.store(follower).is_empty());
    };
    let (answer, ()) = tokio::join!(ask(&cluster, follower, "a", at), removal);
    assert!(matches!(answer, Err(KvError::NotLeader { .. })), "{answer:?}");
}
