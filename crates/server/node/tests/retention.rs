//! History and its protections across a change of leader.

use std::time::Duration;

use bytes::Bytes;
use keyspace::{NodeId, RangeId, Timestamp};
use node::Cluster;
use rpc::range::{RangeBody, RangeReply, RecordOp, RecordRequest, TxnState};
use rpc::retention::retention_request::Change;
use rpc::{Fate, KvError, Request};
use txn::TxnOptions;

use crate::cluster::{key, limited, options, read, start_in_virtual_time, until, write};

const USER_RANGE: RangeId = RangeId(2);

fn versions(cluster: &Cluster) -> u64 {
    cluster.node(0).store().status(USER_RANGE).unwrap().keys
}

#[tokio::test(start_paused = true)]
async fn the_next_leader_grants_no_protection_of_expired_history() {
    let mut cluster = start_in_virtual_time(options(3)).await;
    let at = cluster.node(0).txn().timestamp().await.unwrap().at;
    cluster.node(0).placement().leader().retention(Some(Change::Expire(at.0))).await.unwrap();
    cluster.stop((0..3).find(|index| cluster.node(*index).placement().cluster_state().is_some()).unwrap()).await;
    let (leader, hour) = (cluster.running().next().unwrap().placement().leader(), Duration::from_secs(3600));
    assert!(matches!(leader.protect("late", at, hour).await, Err(KvError::BelowGcThreshold { .. })));
    leader.protect("timely", Timestamp(at.0 + 1), hour).await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_transaction_without_a_session_outlasts_the_retention() {
    let mut options = options(1);
    options.knobs.gc_ttl = Duration::from_millis(100);
    let cluster = start_in_virtual_time(options).await;
    write(&cluster, 0, "a", "old").await;
    let txn = cluster.node(0).txn().begin(TxnOptions::default()).await.unwrap();
    write(&cluster, 0, "a", "new").await;
    tokio::time::sleep(Duration::from_secs(10)).await;
    assert_eq!(txn.reads().get(txn.snapshot(), &[key("a")], None).await.unwrap(), [Some(Bytes::from("old"))]);
    drop(txn);
    until("collecting", || versions(&cluster) == 1).await;
}

#[tokio::test(start_paused = true)]
async fn a_restarted_leader_reads_a_range_only_if_it_may_have_garbage() {
    let mut options = options(1);
    options.knobs.gc_ttl = Duration::from_secs(1);
    let mut cluster = start_in_virtual_time(options).await;
    for row in 0..12 {
        write(&cluster, 0, &format!("{row:02}"), &"x".repeat(100_000)).await;
    }
    tokio::time::sleep(Duration::from_secs(3)).await;
    cluster.stop(0).await;
    cluster.restart(0).await.unwrap();
    tokio::time::sleep(Duration::from_secs(3)).await;
    let metrics = cluster.node(0).metrics().await;
    let read_bytes = metrics.lines().find_map(|line| line.strip_prefix("cairn_gc_read_bytes_total "));
    let read_bytes: u64 = read_bytes.unwrap().parse().unwrap();
    assert!((1..1_200_000).contains(&read_bytes), "only the system range is read: {read_bytes}");
    write(&cluster, 0, "00", "new").await;
    until("collecting", || versions(&cluster) == 12).await;
}

/// The gateway dies after it has acknowledged the commit, while the record says Staging or Committed.
#[tokio::test(start_paused = true)]
async fn the_record_of_a_dead_gateway_is_collected_after_its_intents() {
    for commits_record in [false, true] {
        let mut options = options(3);
        options.knobs.gc_ttl = Duration::from_secs(1);
        let mut cluster = start_in_virtual_time(options).await;
        cluster.until_replicated().await;
        let client = cluster.node(0).txn().clone();
        client.split_and_keep_at(key("m")).await.unwrap();
        for name in ["a", "z"] {
            client.move_leader(&key(name), NodeId(1)).await.unwrap();
        }
        tokio::time::sleep(Duration::from_millis(100)).await;
        let gateway = cluster.address(2).to_owned();
        cluster.network().set_message_filter(move |passage| match passage.request {
            Some(Request::Range(request)) if passage.from == gateway && !passage.is_answer => match request.body {
                RangeBody::Resolve(_) => Fate::Drop,
                RangeBody::Record(_) if !commits_record => Fate::Drop,
                _ => Fate::Deliver,
            },
            _ => Fate::Deliver,
        });
        let txn = cluster.node(2).txn().begin(TxnOptions::default()).await.unwrap();
        for name in ["a", "z"] {
            txn.writes().put(key(name), Some(Bytes::from("written")), false).unwrap();
        }
        let query = RecordRequest { txn: txn.id(), anchor: key("a"), op: RecordOp::Query { wait: Duration::ZERO } };
        txn.commit().await.unwrap();
        tokio::time::sleep(Duration::from_millis(100)).await;
        cluster.stop(2).await;
        // Below the GC threshold, a transaction without a record counts as aborted.
        let is_collected = async || match client.ask(&key("a"), RangeBody::Record(query.clone())).await {
            Ok(RangeReply::Record(record)) => record.state == TxnState::Aborted,
            _ => false,
        };
        limited("collecting", async {
            while !is_collected().await {
                tokio::time::sleep(Duration::from_millis(500)).await;
            }
        })
        .await;
        for name in ["a", "z"] {
            assert_eq!(read(&cluster, 0, name).await.as_deref(), Some("written"));
        }
    }
}
