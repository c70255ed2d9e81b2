//! Transactions over several ranges, and what others do when a coordinator dies (protocol.md, rules 1 to 5).

use std::time::Duration;

use crate::cluster::{self, Client, Cluster, scan_op, settle, writes};
use keyspace::{Key, Span};
use rpc::KvError;
use rpc::range::*;

/// `a…` to `l…` in one range, `m…` to `z…` in another.
pub async fn two_ranges(seed: u64, nodes: u64) -> (Cluster, Client) {
    let cluster = Cluster::new(seed, nodes, |_| {});
    let middle = Key::from("m");
    let left = Span::new(Key::MIN, middle.clone());
    let right = Span::new(middle, Key::MAX);
    cluster.bootstrap_ranges(nodes, &[(2, left), (3, right)]).await;
    let client = cluster.client();
    client.put("a", "0").await.unwrap();
    client.put("z", "0").await.unwrap();
    (cluster, client)
}

#[tokio::test(start_paused = true)]
async fn two_rounds_commit() {
    let (_cluster, client) = two_ranges(1, 1).await;
    let txn = client.0.txn();
    let at = client.0.now();
    client.prewrite(writes(txn, at, &[("a", Some("1"))]), "a", None).await.unwrap();
    client.prewrite(writes(txn, at, &[("z", Some("1"))]), "a", None).await.unwrap();
    assert_eq!(client.record(txn, "a", RecordOp::Commit { at, attempt: 1 }).await.unwrap(), TxnState::Committed { at });
    // Nothing is resolved yet. Readers take the intents for versions.
    assert_eq!(client.get("z").await.unwrap().as_deref(), Some("1"));
    assert_eq!(client.get_at("a", at).await.unwrap().as_deref(), Some("1"));
    assert_eq!(client.get_at("a", keyspace::Timestamp(at.0 - 1)).await.unwrap().as_deref(), Some("0"));
    // Resolving again, and every repetition, is harmless.
    for key in ["a", "z", "a"] {
        client.resolve(txn, Some(at), &[key]).await.unwrap();
    }
    assert!(
        matches!(client.prewrite(writes(txn, at, &[("z", Some("1"))]), "a", None).await, Err(KvError::TxnCommitted { at: committed }) if committed == at)
    );
    assert_eq!(client.record(txn, "a", RecordOp::Abort).await.unwrap(), TxnState::Committed { at });
}

#[tokio::test(start_paused = true)]
async fn an_intent_known_to_be_committed_is_read_where_it_is() {
    let (cluster, client) = two_ranges(2, 1).await;
    client.put("x", "0").await.unwrap();
    let txn = client.0.txn();
    let at = client.0.now();
    client.prewrite(writes(txn, at, &[("a", Some("1"))]), "a", None).await.unwrap();
    client.prewrite(writes(txn, at, &[("x", None), ("y", Some("1")), ("z", Some("1"))]), "a", None).await.unwrap();
    client.record(txn, "a", RecordOp::Commit { at, attempt: 1 }).await.unwrap();
    settle().await;
    let applied = || cluster.store(1).statuses().iter().map(|status| status.applied).collect::<Vec<_>>();
    let before = applied();
    assert_eq!(client.get("z").await.unwrap().as_deref(), Some("1"));
    assert_eq!(client.get("y").await.unwrap().as_deref(), Some("1"));
    assert_eq!(client.get("x").await.unwrap(), None, "deleted");
    assert_eq!(client.get_at("x", keyspace::Timestamp(at.0 - 1)).await.unwrap().as_deref(), Some("0"));
    settle().await;
    assert_eq!(applied(), before, "nothing was written for these readers");
    client.resolve(txn, Some(at), &["x", "y"]).await.unwrap();
    assert_eq!(client.get("y").await.unwrap().as_deref(), Some("1"));
    assert_eq!(client.get("x").await.unwrap(), None);
}

/// Commits a run of 2,000 writes without resolving it. Returns a timestamp between its prewrite and its commit.
async fn commit_run(client: &Client, deleted: std::ops::Range<usize>) -> keyspace::Timestamp {
    let mut rows = keyspace::BlockBuilder::default();
    for row in 0..2_000 {
        let value = (!deleted.contains(&row)).then_some(&b"new"[..]);
        let write = keyspace::PackedWrite { value, changes_key: false, must_be_absent: false, is_locked: false };
        rows.push(format!("n{row:04}").as_bytes(), |out| write.encode(out));
    }
    let (txn, at, run) = (client.0.txn(), client.0.now(), rows.finish().unwrap().bytes().clone());
    let (anchor, lock_table) = (Key::from("a"), LockTableId::NONE);
    let prewrite = PrewriteRunRequest { txn, at, attempt: 1, anchor, unchanged_since: txn.start(), lock_table, run };
    let reply = client.0.ask(&Key::from("n"), RangeBody::PrewriteRun(prewrite)).await.unwrap();
    assert!(matches!(reply, RangeReply::RunPrewritten(RunOutcome::Accepted)));
    let (between, committed) = (client.0.now(), client.0.now());
    client.record(txn, "a", RecordOp::Commit { at: committed, attempt: 1 }).await.unwrap();
    settle().await;
    between
}

#[tokio::test(start_paused = true)]
async fn a_scan_for_one_row_passes_the_deletions_of_a_committed_run_at_once() {
    let (_cluster, client) = two_ranges(2, 1).await;
    for row in 0..5 {
        client.put(&format!("n{row:04}"), "old").await.unwrap();
    }
    commit_run(&client, 0..5).await;
    let reply = client.read(None, client.0.now(), vec![scan_op("n", "o", 1)], None).await.unwrap();
    assert_eq!(reply.results[0].rows.first().map(|row| cluster::text(&row.key)).as_deref(), Some("n0005"));
}

#[tokio::test(start_paused = true)]
async fn small_reads_take_their_rows_from_a_committed_run() {
    let (cluster, client) = two_ranges(2, 1).await;
    client.put("n0001", "old").await.unwrap();
    let between = commit_run(&client, 1..2).await;
    let applied = || cluster.store(1).applied(keyspace::RangeId(3));
    let before = applied();

    assert_eq!(client.get("n0000").await.unwrap().as_deref(), Some("new"));
    assert_eq!(client.get("n0001").await.unwrap(), None);
    assert_eq!(client.get_at("n0001", between).await.unwrap().as_deref(), Some("old"));
    let backwards = ScanOp { span: Span::new("n".into(), "o".into()), reverse: true, rows_max: 2, program: None };
    let scans = vec![scan_op("n", "o", 2), ReadOp::Scan(backwards), scan_op("n1999", "~~", 9)];
    let reply = client.read(None, client.0.now(), scans, None).await.unwrap();
    let keys: Vec<String> =
        reply.results.iter().flat_map(|result| &result.rows).map(|row| cluster::text(&row.key)).collect();
    assert_eq!(keys, ["n0000", "n0002", "n1999", "n1998", "n1999", "z"]);
    assert_eq!(applied(), before, "nothing was written for these readers");

    cluster::until("the leader resolves the run of a dead coordinator", || applied() != before).await;
    assert_eq!(client.scan("n", "o").await.unwrap().len(), 1_999);
}

#[tokio::test(start_paused = true)]
async fn scans_read_a_large_commit_without_resolving_it() {
    let (cluster, client) = two_ranges(2, 1).await;
    client.put("n00007", "deleted").await.unwrap();
    let keys: Vec<String> = (0..9_000).map(|row| format!("n{row:05}")).collect();
    let rows: Vec<_> = keys.iter().map(|key| (&key[..], (key != "n00007").then_some("1"))).collect();
    let (txn, at) = (client.0.txn(), client.0.now());
    for rows in rows.chunks(3_000) {
        client.prewrite(writes(txn, at, rows), "a", None).await.unwrap();
    }
    client.record(txn, "a", RecordOp::Commit { at, attempt: 1 }).await.unwrap();
    // The coordinator dies after its first request.
    client.resolve(txn, Some(at), &["n00003"]).await.unwrap();
    settle().await;
    let applied = || cluster.store(1).applied(keyspace::RangeId(3));
    let before = applied();
    for (reverse, rows_max) in [(false, 0), (true, 0), (false, 2_500), (true, 2_500)] {
        let (mut found, mut rest) = (Vec::new(), Some(Span::new("m".into(), "o".into())));
        while let Some(span) = rest {
            let scan = vec![ReadOp::Scan(ScanOp { span, reverse, rows_max, program: None })];
            let page = client.read(None, client.0.now(), scan, None).await.unwrap().results.remove(0);
            assert!(rows_max == 0 || page.rows.len() as u64 <= rows_max);
            found.extend(page.rows.iter().map(|row| cluster::text(&row.key)));
            rest = page.resume;
        }
        if reverse {
            found.reverse();
        }
        assert!(found.iter().eq(keys.iter().filter(|key| *key != "n00007")));
    }
    assert_eq!(applied(), before, "the scans wrote no log entry");
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert!(applied() > before, "the leftover intents are resolved in the background");
}

#[tokio::test(start_paused = true)]
async fn a_committed_intent_adds_no_wait_edge() {
    let (cluster, client) = two_ranges(3, 1).await;
    cluster.delay_answers(Duration::from_millis(50));
    for is_committed in [true, false] {
        let (txn, at) = (client.0.txn(), client.0.now());
        client.prewrite(writes(txn, at, &[("z", Some("1"))]), "a", None).await.unwrap();
        let left = if is_committed { RecordOp::Commit { at, attempt: 1 } } else { RecordOp::Heartbeat };
        client.record(txn, "a", left).await.unwrap();
        let (reader, now, client) = (client.0.txn(), client.0.now(), client.clone());
        let get = vec![ReadOp::Get { key: "z".into(), program: None }];
        let read = tokio::spawn(async move { client.read(Some(reader), now, get, None).await });
        for _ in 0..4 {
            tokio::time::sleep(Duration::from_millis(20)).await;
            assert!(!is_committed || cluster.store(1).wait_edges().is_empty());
        }
        assert_eq!(cluster.store(1).wait_edges().is_empty(), is_committed);
        read.await.unwrap().unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_staged_transaction_whose_coordinator_died_is_finished() {
    for seed in 10..14 {
        let (_cluster, client) = two_ranges(seed, 3).await;
        let txn = client.0.txn();
        let at = client.0.now();
        let (first, second) = (writes(txn, at, &[("a", Some("1"))]), writes(txn, at, &[("z", Some("1"))]));
        client.prewrite(first, "a", Some(&["a", "z"])).await.unwrap();
        client.prewrite(second, "a", None).await.unwrap();
        // Both readers, at once, meet an intent each.
        let (a, z) = tokio::join!(client.get("a"), client.get("z"));
        assert_eq!((a.unwrap().as_deref(), z.unwrap().as_deref()), (Some("1"), Some("1")));
        assert_eq!(
            client.record(txn, "a", RecordOp::Query { wait: Duration::ZERO }).await.unwrap(),
            TxnState::Committed { at }
        );
    }
}

#[tokio::test(start_paused = true)]
async fn recovery_fences_what_is_absent_before_it_aborts() {
    let (_cluster, client) = two_ranges(20, 1).await;
    let txn = client.0.txn();
    let at = client.0.now();
    client.prewrite(writes(txn, at, &[("a", Some("1"))]), "a", Some(&["a", "z"])).await.unwrap();
    // The prewrite of z is still in flight when a reader finds the transaction expired.
    assert_eq!(client.get("a").await.unwrap().as_deref(), Some("0"));
    let late = client.prewrite(writes(txn, at, &[("z", Some("1"))]), "a", None).await;
    assert!(matches!(late, Err(KvError::Pushed { .. } | KvError::TxnAborted)), "{late:?}");
    assert_eq!(client.record(txn, "a", RecordOp::Commit { at, attempt: 1 }).await.unwrap(), TxnState::Aborted);
    assert_eq!(client.get("z").await.unwrap().as_deref(), Some("0"));
}

#[tokio::test(start_paused = true)]
async fn a_transaction_without_a_record_is_aborted_before_its_intents_are_removed() {
    let (_cluster, client) = two_ranges(30, 1).await;
    let txn = client.0.txn();
    let at = client.0.now();
    client.prewrite(writes(txn, at, &[("z", Some("1"))]), "a", None).await.unwrap();
    assert_eq!(client.get("z").await.unwrap().as_deref(), Some("0"));
    // The delayed prewrite arrives too late.
    let late = client.prewrite(writes(txn, at, &[("a", Some("1"))]), "a", None).await;
    assert_eq!(late, Err(KvError::TxnAborted));
    let stage = client.prewrite(writes(txn, at, &[("a", Some("1"))]), "a", Some(&["a", "z"])).await;
    assert_eq!(stage, Err(KvError::TxnAborted));
}

#[tokio::test(start_paused = true)]
async fn readers_wait_while_the_coordinator_sends_heartbeats() {
    let (_cluster, client) = two_ranges(40, 1).await;
    let txn = client.0.txn();
    let at = client.0.now();
    client.prewrite(writes(txn, at, &[("z", Some("1"))]), "a", None).await.unwrap();
    let started = tokio::time::Instant::now();
    let coordinator = async {
        for _ in 0..8 {
            client.record(txn, "a", RecordOp::Heartbeat).await.unwrap();
            tokio::time::sleep(Duration::from_secs(1)).await;
        }
        client.record(txn, "a", RecordOp::Commit { at, attempt: 1 }).await.unwrap()
    };
    let (seen, state) = tokio::join!(client.get("z"), coordinator);
    assert_eq!(state, TxnState::Committed { at });
    assert_eq!(seen.unwrap().as_deref(), Some("1"));
    let waited = started.elapsed();
    assert!(
        waited > Duration::from_secs(7) && waited < Duration::from_millis(8_500),
        "told when it is decided: {waited:?}"
    );
}

#[tokio::test(start_paused = true)]
async fn a_restaged_attempt_replaces_the_earlier_one() {
    let (_cluster, client) = two_ranges(50, 1).await;
    let txn = client.0.txn();
    let at = client.0.now();
    client.prewrite(writes(txn, at, &[("a", Some("1"))]), "a", Some(&["a", "z"])).await.unwrap();
    // A reader pushes z before it is prewritten, so the commit retries at a fresh timestamp.
    client.get("z").await.unwrap();
    let refused = client.prewrite(writes(txn, at, &[("z", Some("1"))]), "a", None).await;
    assert!(matches!(refused, Err(KvError::Pushed { .. })));
    let again = client.0.now();
    let second = |key| Writes { attempt: 2, ..writes(txn, again, &[(key, Some("2"))]) };
    client.prewrite(second("z"), "a", None).await.unwrap();
    client.prewrite(second("a"), "a", Some(&["a", "z"])).await.unwrap();
    // The first attempt's messages, repeated, change nothing.
    assert!(client.prewrite(writes(txn, at, &[("a", Some("1"))]), "a", Some(&["a", "z"])).await.is_err());
    let state = client.record(txn, "a", RecordOp::Commit { at: again, attempt: 2 }).await.unwrap();
    assert_eq!(state, TxnState::Committed { at: again });
    assert_eq!(client.get("a").await.unwrap().as_deref(), Some("2"));
    assert_eq!(client.get("z").await.unwrap().as_deref(), Some("2"));
}

/// A rejected timestamp is abandoned, even where an intent of the previous attempt remains.
#[tokio::test(start_paused = true)]
async fn recovery_does_not_take_an_older_attempt_for_the_one_that_was_staged() {
    let (_cluster, client) = two_ranges(55, 1).await;
    let txn = client.0.txn();
    let first = client.0.now();
    client.prewrite(writes(txn, first, &[("z", Some("1"))]), "a", None).await.unwrap();
    let second = client.0.now();
    let attempt = |number, at, key| Writes { attempt: number, ..writes(txn, at, &[(key, Some("1"))]) };
    client.prewrite(attempt(2, second, "a"), "a", Some(&["a", "z"])).await.unwrap();
    // Only the transaction itself gets past its intent to raise the cache there; for others the low-water mark would.
    let op = ReadOp::Get { key: "z".into(), program: None };
    client.read(Some(txn), client.0.now(), vec![op], None).await.unwrap();
    let reader = client.get_at("z", client.0.now());
    let coordinator = async {
        settle().await;
        let refused = client.prewrite(attempt(2, second, "z"), "a", None).await;
        assert!(matches!(refused, Err(KvError::Pushed { .. })), "{refused:?}");
        let third = client.0.now();
        tokio::time::sleep(Duration::from_secs(5)).await;
        client.prewrite(attempt(3, third, "z"), "a", None).await.ok();
        client.prewrite(attempt(3, third, "a"), "a", Some(&["a", "z"])).await
    };
    let (seen, late) = tokio::join!(reader, coordinator);
    assert_eq!(seen.unwrap().as_deref(), Some("0"));
    assert_eq!(late, Err(KvError::TxnAborted));
    assert_eq!(client.get("a").await.unwrap().as_deref(), Some("0"));
}

/// Rule 11. Readers with timestamps above the writer's fresh one arrive before it.
#[tokio::test(start_paused = true)]
async fn a_waiting_reader_does_not_push_the_writer_again() {
    let (_cluster, client) = two_ranges(56, 1).await;
    let (writer, refresher) = (client.0.txn(), client.0.txn());
    client.get("a").await.unwrap();
    let refused = client.commit_at(writer, writer.start(), &[("a", Some("1"))]).await;
    assert!(matches!(refused, Err(KvError::Pushed { .. })), "{refused:?}");
    let fresh = client.0.now();
    let write = async {
        tokio::time::sleep(Duration::from_millis(10)).await;
        client.commit_at(writer, fresh, &[("a", Some("1"))]).await
    };
    let refresh = client.refresh(refresher, "a", "b", refresher.start(), client.0.now());
    let (got, scanned, refreshed, written) = tokio::join!(client.get("a"), client.scan("a", "b"), refresh, write);
    assert_eq!(written, Ok(fresh));
    assert_eq!(got.unwrap().as_deref(), Some("1"));
    assert_eq!(scanned.unwrap(), [("a".to_owned(), "1".to_owned())]);
    assert!(matches!(refreshed, Err(KvError::ReadChanged { .. })), "{refreshed:?}");
}

/// A two-round commit keeps its intents when its timestamp advances, also after a first attempt in one round.
#[tokio::test(start_paused = true)]
async fn intents_become_versions_at_a_later_timestamp() {
    let (_cluster, client) = two_ranges(57, 1).await;
    let txn = client.0.txn();
    client.prewrite(writes(txn, txn.start(), &[("a", Some("1"))]), "a", Some(&["a", "z"])).await.unwrap();
    let (between, at) = (client.0.now(), client.0.now());
    let coordinator = async {
        settle().await;
        client.prewrite(Writes { attempt: 2, ..writes(txn, at, &[("z", Some("1"))]) }, "a", None).await.unwrap();
        client.record(txn, "a", RecordOp::Commit { at, attempt: 2 }).await
    };
    let (before, after, state) = tokio::join!(client.get_at("a", between), client.get("a"), coordinator);
    assert_eq!(state, Ok(TxnState::Committed { at }));
    assert_eq!((before.unwrap().as_deref(), after.unwrap().as_deref()), (Some("0"), Some("1")));
}

#[tokio::test(start_paused = true)]
async fn the_younger_transaction_yields_in_the_commit_phase() {
    let (_cluster, client) = two_ranges(60, 1).await;
    let (older, younger) = (client.0.txn(), client.0.txn());
    let at = client.0.now();
    client.prewrite(writes(older, at, &[("z", Some("older"))]), "a", None).await.unwrap();
    client.record(older, "a", RecordOp::Heartbeat).await.unwrap();
    let gave_way = client.prewrite(writes(younger, client.0.now(), &[("z", Some("younger"))]), "a", None).await;
    assert_eq!(gave_way, Err(KvError::GaveWay { key: "z".into(), holder: older }));
}

/// The younger one may be a READ COMMITTED commit that waits for an intent of the older one.
#[tokio::test(start_paused = true)]
async fn a_refresh_does_not_wait_long_for_a_younger_commit() {
    let (_cluster, client) = two_ranges(64, 1).await;
    let (older, younger) = (client.0.txn(), client.0.txn());
    client.prewrite(writes(younger, younger.start(), &[("b", Some("1"))]), "b", None).await.unwrap();
    let begin = tokio::time::Instant::now();
    let changed = client.refresh(older, "b", "c", older.start(), client.0.now()).await;
    assert_eq!(changed, Err(KvError::ReadChanged { key: "b".into(), at: younger.start(), by: younger }));
    assert!(begin.elapsed() < Duration::from_secs(1));
}

#[tokio::test(start_paused = true)]
async fn a_pushed_writer_that_aborts_blocks_no_reader() {
    let (_cluster, client) = two_ranges(62, 1).await;
    let (writer, at) = (client.0.txn(), client.0.now());
    client.get("a").await.unwrap();
    let refused = client.commit_at(writer, at, &[("a", Some("1"))]).await;
    assert!(matches!(refused, Err(KvError::Pushed { .. })), "{refused:?}");
    client.release(writer, "a").await.unwrap();
    let begin = tokio::time::Instant::now();
    client.get("a").await.unwrap();
    assert!(begin.elapsed() < Duration::from_millis(50));
}

/// The holder's client has been told of the commit, and may have told other clients.
#[tokio::test(start_paused = true)]
async fn a_committed_holder_fails_no_younger_writer() {
    let (_cluster, client) = two_ranges(61, 1).await;
    let (older, younger) = (client.0.txn(), client.0.txn());
    let at = client.0.now();
    client.prewrite(writes(older, at, &[("a", Some("older"))]), "a", None).await.unwrap();
    client.prewrite(writes(older, at, &[("z", Some("older"))]), "a", None).await.unwrap();
    client.record(older, "a", RecordOp::Commit { at, attempt: 1 }).await.unwrap();
    client.prewrite(writes(younger, client.0.now(), &[("z", Some("younger"))]), "a", None).await.unwrap();
}

/// The same in one round: the commit is acknowledged while the record still says Staging.
#[tokio::test(start_paused = true)]
async fn a_staged_holder_fails_no_younger_writer() {
    let (_cluster, client) = two_ranges(63, 1).await;
    let (older, younger) = (client.0.txn(), client.0.txn());
    let at = client.0.now();
    client.prewrite(writes(older, at, &[("z", Some("older"))]), "a", None).await.unwrap();
    client.prewrite(writes(older, at, &[("a", Some("older"))]), "a", Some(&["a", "z"])).await.unwrap();
    let decide = async {
        tokio::time::sleep(Duration::from_millis(5)).await;
        client.record(older, "a", RecordOp::Commit { at, attempt: 1 }).await.unwrap();
    };
    let write = client.prewrite(writes(younger, client.0.now(), &[("z", Some("younger"))]), "a", None);
    tokio::join!(decide, write).1.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_refresh_sees_commits_in_its_interval_and_forbids_later_ones() {
    let (_cluster, client) = two_ranges(70, 1).await;
    let txn = client.0.txn();
    let (from, early, to) = (client.0.now(), client.0.txn(), client.0.now());
    client.refresh(txn, "b", "c", from, to).await.unwrap();
    let under = client.commit_at(early, early.start(), &[("bb", Some("x"))]).await;
    assert_eq!(under, Err(KvError::Pushed { key: "bb".into(), above: to }));
    let at = client.commit(early, client.0.now(), &[("bb", Some("x"))]).await.unwrap();
    let changed = client.refresh(txn, "b", "c", to, client.0.now()).await;
    assert_eq!(changed, Err(KvError::ReadChanged { key: "bb".into(), at, by: early }));
}

#[tokio::test(start_paused = true)]
async fn a_deadlock_within_a_node_is_found_at_once_across_ranges() {
    let (cluster, client) = two_ranges(80, 1).await;
    let (first, second) = (client.0.txn(), client.0.txn());
    let block = LockWait::Block { timeout: None };
    client.lock(first, "a", LockMode::Update, block).await.unwrap();
    client.lock(second, "z", LockMode::Update, block).await.unwrap();
    let started = tokio::time::Instant::now();
    let waits = client.lock(first, "z", LockMode::Update, block);
    let closes = async {
        settle().await;
        let outcome = client.lock(second, "a", LockMode::Update, block).await;
        client.release(second, "z").await.unwrap();
        outcome
    };
    let (granted, victim) = tokio::join!(waits, closes);
    assert_eq!(victim.unwrap_err(), KvError::Deadlock { cycle: vec![second, first] });
    assert!(granted.unwrap().waited);
    assert!(started.elapsed() < Duration::from_millis(100));
    assert!(cluster.store(1).wait_edges().is_empty());
}

/// A delayed lock request of an ended transaction leaves an orphaned lock.
#[tokio::test(start_paused = true)]
async fn a_waiter_releases_an_orphaned_lock() {
    let (_cluster, client) = two_ranges(90, 1).await;
    let (gone, alive, waiter) = (client.0.txn(), client.0.txn(), client.0.txn());
    client.lock(gone, "a", LockMode::Update, LockWait::NoWait).await.unwrap();
    client.lock(alive, "z", LockMode::Update, LockWait::NoWait).await.unwrap();
    client.0.gone.lock().insert(gone);
    assert!(client.lock(waiter, "a", LockMode::Update, LockWait::Block { timeout: None }).await.unwrap().waited);
    let limit = Some(Duration::from_secs(5));
    let held = client.lock(waiter, "z", LockMode::Update, LockWait::Block { timeout: limit }).await;
    assert!(matches!(held, Err(KvError::LockNotAvailable { .. })), "{held:?}");
}

/// The lock has no waiter. A request that fails or skips it triggers a check the second time, a second after the first.
#[tokio::test(start_paused = true)]
async fn a_non_blocking_request_releases_an_orphaned_lock() {
    let (_cluster, client) = two_ranges(91, 1).await;
    let (gone, alive) = (client.0.txn(), client.0.txn());
    for key in ["x", "y", "z"] {
        client.lock(gone, key, LockMode::Update, LockWait::NoWait).await.unwrap();
    }
    client.lock(alive, "w", LockMode::Update, LockWait::NoWait).await.unwrap();
    client.0.gone.lock().insert(gone);
    let younger = client.0.txn();
    let write = |key: &'static str| client.prewrite(writes(younger, younger.start(), &[(key, Some("1"))]), "a", None);
    let nowait = |key: &'static str| client.lock(younger, key, LockMode::Update, LockWait::NoWait);
    let skips = async |key: &'static str| {
        let lock = LockSpec { mode: LockMode::Update, wait: LockWait::SkipLocked, absent_too: false };
        let span = Span::new(key.into(), Key::from(key).successor());
        let scan = ScanOp { span, reverse: false, rows_max: 0, program: None };
        let found = client.read(Some(younger), client.0.now(), vec![ReadOp::Scan(scan)], Some(lock)).await.unwrap();
        found.results[0].rows.is_empty()
    };
    assert!(matches!(write("x").await, Err(KvError::GaveWay { holder, .. }) if holder == gone));
    assert!(matches!(nowait("y").await, Err(KvError::LockNotAvailable { .. })));
    assert!(skips("z").await);
    assert!(matches!(nowait("w").await, Err(KvError::LockNotAvailable { .. })));
    tokio::time::sleep(Duration::from_millis(1_100)).await;
    write("x").await.unwrap();
    // The holder was just checked for another key.
    assert!(matches!(nowait("y").await, Err(KvError::LockNotAvailable { .. })));
    tokio::time::sleep(Duration::from_millis(1_100)).await;
    nowait("y").await.unwrap();
    tokio::time::sleep(Duration::from_millis(1_100)).await;
    assert!(skips("z").await, "it is looked at in the background");
    settle().await;
    assert!(!skips("z").await);
    assert!(matches!(nowait("w").await, Err(KvError::LockNotAvailable { .. })), "who is there keeps what it has");
}

/// Transfers between accounts in two ranges, with clients that die at every step and node crashes. The total is
/// preserved, and no request stays blocked.
#[tokio::test(start_paused = true)]
async fn money_is_kept_when_coordinators_die() {
    use rand::{Rng, SeedableRng};
    for seed in 100..106 {
        let (mut cluster, client) = two_ranges(seed, 3).await;
        client.put("a", "100").await.unwrap();
        client.put("z", "100").await.unwrap();
        let mut random = rand::rngs::SmallRng::seed_from_u64(seed);
        for step in 0..40 {
            transfer(&client, random.random_range(0..8)).await;
            if step % 10 == 9 {
                let victim = random.random_range(1..=3);
                cluster.restart(victim).await;
            }
            let sum = total(&client).await;
            assert_eq!(sum, 200, "seed {seed} step {step}");
        }
        cluster.check_replicas_agree("a").await;
        cluster.check_replicas_agree("z").await;
    }
}

/// Both accounts at one timestamp.
async fn total(client: &Client) -> i64 {
    let at = client.0.now();
    let (a, z) = tokio::join!(client.get_at("a", at), client.get_at("z", at));
    [a, z].into_iter().map(|value| value.unwrap().unwrap().parse::<i64>().unwrap()).sum()
}

/// Moves one unit from `a` to `z` and dies at `death`.
async fn transfer(client: &Client, death: u32) {
    let txn = client.0.txn();
    let read = |key: &'static str| {
        let op = ReadOp::Get { key: key.into(), program: None };
        async move { client.read(Some(txn), txn.start(), vec![op], None).await.unwrap().results.remove(0).rows.remove(0) }
    };
    let (a, z) = (read("a").await, read("z").await);
    let number = |row: &KeyValue| cluster::text(&row.value).parse::<i64>().unwrap();
    let (less, more) = ((number(&a) - 1).to_string(), (number(&z) + 1).to_string());
    let at = client.0.now();
    let mut first = writes(txn, at, &[("a", Some(&less))]);
    let mut second = writes(txn, at, &[("z", Some(&more))]);
    first.snapshot = txn.start();
    second.snapshot = txn.start();
    // Steps in an order that the network chose: a staging that comes before or after the other prewrite.
    if death == 0 {
        return;
    }
    let staged_first = death.is_multiple_of(2);
    let both: &[&str] = &["a", "z"];
    let stage = staged_first.then_some(both);
    if client.prewrite(first.clone(), "a", stage).await.is_err() || death == 1 || death == 2 {
        return;
    }
    if client.prewrite(second, "a", None).await.is_err() || death == 3 || death == 4 {
        return;
    }
    let decided = client.record(txn, "a", RecordOp::Commit { at, attempt: 1 }).await.unwrap();
    if death <= 6 || decided != (TxnState::Committed { at }) {
        return;
    }
    client.resolve(txn, Some(at), &["a"]).await.unwrap();
    client.resolve(txn, Some(at), &["z"]).await.unwrap();
}

/// The coordinator of a multi-range transaction dies before the decision, which others detect when it expires. A
/// non-blocking request does not wait for that, and never sees the overwritten version.
#[tokio::test(start_paused = true)]
async fn nowait_and_skip_locked_do_not_wait_for_a_dead_coordinator() {
    let (_cluster, client) = two_ranges(92, 1).await;
    client.put("y", "0").await.unwrap();
    let dead = client.0.txn();
    let at = client.0.now();
    client.record(dead, "a", RecordOp::Heartbeat).await.unwrap();
    client.prewrite(writes(dead, at, &[("z", Some("1"))]), "a", None).await.unwrap();
    let txn = client.0.txn();
    let began = tokio::time::Instant::now();
    let nowait = client.lock(txn, "z", LockMode::Update, LockWait::NoWait).await;
    assert!(matches!(nowait, Err(KvError::LockNotAvailable { holder, .. }) if holder == dead), "{nowait:?}");
    let later = client.0.now();
    let skip = LockSpec { mode: LockMode::Update, wait: LockWait::SkipLocked, absent_too: false };
    for op in [scan_op("y", "zz", 0), ReadOp::Get { key: "z".into(), program: None }] {
        let found = client.read(Some(txn), later, vec![op], Some(skip)).await.unwrap();
        let keys: Vec<String> = found.results[0].rows.iter().map(|row| cluster::text(&row.key)).collect();
        assert!(keys.is_empty() || keys == ["y"], "{keys:?}");
    }
    assert!(began.elapsed() < Duration::from_secs(2), "{:?}", began.elapsed());
    client.record(dead, "a", RecordOp::Commit { at, attempt: 1 }).await.unwrap();
    assert_eq!(client.get("z").await.unwrap().as_deref(), Some("1"));
}

/// A failed statement has locked some rows, and the client does not know which.
#[tokio::test(start_paused = true)]
async fn the_locks_of_a_failed_statement_can_be_released() {
    let (_cluster, client) = two_ranges(93, 1).await;
    client.put("b", "0").await.unwrap();
    client.put("c", "0").await.unwrap();
    let (txn, other) = (client.0.txn(), client.0.txn());
    client.lock(other, "c", LockMode::Update, LockWait::NoWait).await.unwrap();
    client.lock(txn, "b", LockMode::KeyShare, LockWait::NoWait).await.unwrap();
    let update = LockSpec { mode: LockMode::Update, wait: LockWait::NoWait, absent_too: false };
    let failed = client.read(Some(txn), client.0.now(), vec![scan_op("a", "d", 0)], Some(update)).await;
    assert!(matches!(failed, Err(KvError::LockNotAvailable { .. })), "{failed:?}");
    let takes = async |key: &str, mode| client.lock(other, key, mode, LockWait::NoWait).await.is_ok();
    assert!(!takes("a", LockMode::KeyShare).await);
    assert!(!takes("b", LockMode::NoKeyUpdate).await);
    let within = vec![Span::new("a".into(), "d".into())];
    let keep = KeepLocksRequest { txn, round: 1, within, locks: vec![("b".into(), LockMode::KeyShare)] };
    client.0.ask(&"a".into(), RangeBody::KeepLocks(keep)).await.unwrap();
    assert!(takes("a", LockMode::Update).await);
    assert!(takes("b", LockMode::NoKeyUpdate).await);
    assert!(!takes("b", LockMode::Update).await, "what it had before, it has");
}

#[tokio::test(start_paused = true)]
async fn the_intents_of_a_short_commit_expire_as_soon_as_no_node_claims_it() {
    let cluster = Cluster::new(1, 1, |knobs| knobs.txn_expiry = Duration::from_secs(600));
    let client = cluster.bootstrap(1).await;
    let read =
        async |key: &str| tokio::time::timeout(Duration::from_secs(1), client.get(key)).await.ok().map(Result::unwrap);
    // Without a record, staged, and with the record of a long commit.
    for (key, stage, expected) in
        [("a", None, Some(None)), ("b", Some(&["b"][..]), Some(Some("1".to_owned()))), ("c", None, None)]
    {
        let txn = client.0.txn();
        client.prewrite(writes(txn, txn.start(), &[(key, Some("1"))]), key, stage).await.unwrap();
        if expected.is_none() {
            client.record(txn, key, RecordOp::Heartbeat).await.unwrap();
        }
        assert_eq!(read(key).await, None, "its coordinator is alive");
        cluster.world.gone.lock().insert(txn);
        assert_eq!(read(key).await, expected);
    }
}
