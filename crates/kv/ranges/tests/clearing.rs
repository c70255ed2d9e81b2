//! Unreachable spans are cleared, under concurrent writes and leader changes (protocol.md, rule 35).

use crate::cluster::{Client, replicated, split, writes};
use keyspace::{Key, RangeId, Span, Timestamp};
use rpc::KvError;
use rpc::range::*;

/// Clears one command's worth. Returns the count of versions and the key to resume at.
async fn clear_some(client: &Client, from: &Key, end: &str, threshold: Timestamp) -> Result<(u64, Key), KvError> {
    let span = Span::new(from.clone(), end.into());
    match client.0.ask(from, RangeBody::Admin(AdminRequest::Clear { span, threshold })).await? {
        RangeReply::Admin(AdminReply::Cleared { versions, until }) => Ok((versions, until)),
        other => panic!("{other:?}"),
    }
}

async fn versions(client: &Client, key: &str) -> u64 {
    match client.admin(key, AdminRequest::Measure).await.unwrap() {
        AdminReply::Measured { versions, .. } => versions,
        other => panic!("{other:?}"),
    }
}

async fn fill(client: &Client, rows: usize) {
    let keys: Vec<String> = (0..rows).map(|row| format!("t{row:05}")).collect();
    for keys in keys.chunks(500) {
        let rows: Vec<_> = keys.iter().map(|key| (&key[..], Some("value"))).collect();
        client.commit(client.0.txn(), client.0.now(), &rows).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_span_is_emptied_through_splits_and_crashes() {
    for seed in 0..3 {
        let (mut cluster, client) = replicated(seed, 3).await;
        fill(&client, 9_000).await;
        client.put("s", "before").await.unwrap();
        client.put("u", "after").await.unwrap();
        for (at, right) in [("t01000", 5), ("t02000", 6), ("t03000", 7)] {
            split(&client, at, right).await;
        }
        let threshold = client.0.now();

        let (mut from, mut steps, mut gone) = (Key::from("t"), 0, 0);
        while from < Key::from("u") {
            let (versions, until) = clear_some(&client, &from, "u", threshold).await.unwrap();
            (from, steps, gone) = (until, steps + 1, gone + versions);
            match steps {
                1 => split(&client, "t05000", 8).await,
                2 => {
                    let leader = cluster.leader("t02000").await;
                    cluster.restart(leader).await;
                }
                3 => cluster.restart_all(3).await,
                _ => {}
            }
        }
        assert_eq!(steps, 5, "one request for each range");
        assert_eq!(gone, 9_000, "seed {seed}");
        assert_eq!(client.get("s").await.unwrap().as_deref(), Some("before"));
        assert_eq!(client.get("u").await.unwrap().as_deref(), Some("after"));
        for (key, left) in [("t", 1), ("t01000", 0), ("t02000", 0), ("t03000", 0), ("t05000", 1)] {
            assert_eq!(versions(&client, key).await, left, "{key}");
            cluster.check_replicas_agree(key).await;
        }
        assert_eq!(clear_some(&client, &"t".into(), "u", threshold).await, Ok((0, "t01000".into())));
    }
}

#[tokio::test(start_paused = true)]
async fn late_writers_leave_nothing_behind() {
    let (_cluster, client) = replicated(7, 3).await;
    // One transaction is committed but unresolved, and another has not written yet.
    let (txn, late) = (client.0.txn(), client.0.txn());
    // Until the leader has set its low-water mark, new timestamps may be below it.
    client.put("a", "0").await.unwrap();
    let at = client.0.now();
    let rows = [("t1", Some("1")), ("t2", Some("1"))];
    client.prewrite(writes(txn, at, &rows), "a", None).await.unwrap();
    client.record(txn, "a", RecordOp::Commit { at, attempt: 1 }).await.unwrap();
    let threshold = client.0.now();
    assert_eq!(clear_some(&client, &"t".into(), "u", threshold).await, Ok((2, "u".into())));

    client.resolve(txn, Some(at), &["t1", "t2"]).await.unwrap();
    for txn in [txn, late] {
        let again = client.prewrite(writes(txn, client.0.now(), &rows), "a", None).await;
        assert!(matches!(again, Err(KvError::BelowGcThreshold { .. } | KvError::TxnCommitted { .. })), "{again:?}");
        let again = client.commit(txn, client.0.now(), &rows).await;
        assert!(matches!(again, Err(KvError::BelowGcThreshold { .. })), "{again:?}");
    }
    assert_eq!(versions(&client, "t").await, 1, "that of the first row");

    // The caller must retry while a transaction is undecided.
    let open = client.0.txn();
    client.prewrite(writes(open, client.0.now(), &rows[..1]), "a", None).await.unwrap();
    let refused = clear_some(&client, &"t".into(), "u", threshold).await;
    assert!(matches!(refused, Err(KvError::GaveWay { .. })), "{refused:?}");
    client.record(open, "a", RecordOp::Abort).await.unwrap();
    assert_eq!(clear_some(&client, &"t".into(), "u", threshold).await, Ok((0, "u".into())));
}

#[tokio::test(start_paused = true)]
async fn a_large_span_is_cleared_with_one_range_deletion() {
    let (cluster, client) = replicated(1, 3).await;
    client.put("s", "before").await.unwrap();
    client.put("u", "after").await.unwrap();
    let leader = cluster.store(cluster.leader("t").await);
    let size = || leader.status(RangeId(2)).map(|status| (status.size_bytes, status.keys));
    let before = size();
    fill(&client, 5_000).await;
    assert_eq!(clear_some(&client, &"t".into(), "u", client.0.now()).await, Ok((5_000, "u".into())));
    assert_eq!(size(), before);
    assert_eq!(client.scan("a", "z").await.unwrap().len(), 2);
    cluster.check_replicas_agree("t").await;
}
