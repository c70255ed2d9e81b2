//! Commits over several ranges whose only voter is on one node (protocol.md, rule 52).

use std::time::Duration;

use keyspace::{Key, RangeId, ReplicaId, Span, Timestamp, TxnId};
use rpc::local::{CommitPart, LocalRanges};
use rpc::range::*;
use rpc::{KvError, KvResult};
use tokio::time::timeout;

use crate::cluster::{Client, Cluster, replica, settle, writes};

/// Two ranges that meet at "m", each with that many voters.
async fn two_ranges(seed: u64, voters: u64) -> (Cluster, Client) {
    let cluster = Cluster::new(seed, 3, |_| {});
    let ranges = [(2, Span::new(Key::MIN, "m".into())), (3, Span::new("m".into(), Key::MAX))];
    cluster.bootstrap_ranges(voters, &ranges).await;
    let client = cluster.client();
    for key in ["a", "n"] {
        client.put(key, "old").await.unwrap();
    }
    (cluster, client)
}

/// Writes "a" and "n" on node 1.
async fn commit(cluster: &Cluster, txn: TxnId, at: Timestamp) -> KvResult<Timestamp> {
    let part = |key: &str| {
        let (descriptor, _) = cluster.store(1).lookup(&key.into()).unwrap();
        CommitPart { range: descriptor.id, epoch: descriptor.epoch, writes: writes(txn, at, &[(key, Some("new"))]) }
    };
    cluster.store(1).commit(&[part("a"), part("n")]).await
}

/// True if both keys are written. Panics if only one is.
async fn is_committed(client: &Client) -> bool {
    let (left, right) = (client.get("a").await.unwrap(), client.get("n").await.unwrap());
    assert_eq!(left, right);
    left.as_deref() == Some("new")
}

#[tokio::test(start_paused = true)]
async fn a_power_loss_keeps_both_writes_or_neither() {
    let mut outcomes = Vec::new();
    for seed in 0..32 {
        let (mut cluster, client) = two_ranges(seed, 1).await;
        *cluster.world.ended.lock() = Some(Vec::new());
        settle().await;
        cluster.fail_sync(1, Some(1 + seed % 2));
        let txn = client.0.txn();
        let is_acknowledged = commit(&cluster, txn, txn.start()).await.is_ok();
        cluster.crash(1);
        cluster.fail_sync(1, None);
        settle().await;
        cluster.start(1);
        outcomes.push((is_acknowledged, is_committed(&client).await));
    }
    assert!(outcomes.contains(&(true, true)) && outcomes.contains(&(false, false)), "{outcomes:?}");
    assert!(!outcomes.contains(&(true, false)), "{outcomes:?}");
}

#[tokio::test(start_paused = true)]
async fn a_read_in_one_range_pushes_the_commit_and_reserves_the_keys_of_all() {
    let (cluster, client) = two_ranges(1, 1).await;
    let (txn, read_at) = (client.0.txn(), client.0.now());
    client.get_at("n", read_at).await.unwrap();
    assert_eq!(commit(&cluster, txn, txn.start()).await, Err(KvError::Pushed { key: "n".into(), above: read_at }));
    let at = client.0.now();
    assert!(timeout(Duration::from_millis(10), client.get("a")).await.is_err(), "a reader waits for the retry");
    assert_eq!(commit(&cluster, txn, at).await, Ok(at));
    assert_eq!(client.get_at("a", at.before()).await.unwrap().as_deref(), Some("old"));
    assert!(is_committed(&client).await);
}

/// The change is proposed at each point of the commit's evaluation in turn.
#[tokio::test(start_paused = true)]
async fn a_change_of_one_range_refuses_the_whole_commit() {
    let split = AdminRequest::Split { at: "x".into(), right: RangeId(5), right_replicas: vec![ReplicaId(501)] };
    let learner = AdminRequest::ChangeReplicas { add: vec![replica(2, 302, ReplicaRole::Learner)], remove: vec![] };
    for change in [split, learner] {
        let mut refusals = 0;
        for delay in 0..8 {
            let (cluster, client) = two_ranges(delay, 1).await;
            let late = async {
                for _ in 0..delay {
                    tokio::task::yield_now().await;
                }
                let txn = client.0.txn();
                commit(&cluster, txn, txn.start()).await
            };
            let (changed, outcome) = tokio::join!(client.admin("n", change.clone()), late);
            changed.unwrap();
            assert!(matches!(outcome, Ok(_) | Err(KvError::Refused { .. })), "{outcome:?}");
            assert_eq!(is_committed(&client).await, outcome.is_ok());
            refusals += u32::from(outcome.is_err());
        }
        assert!(refusals > 0, "{change:?}");
    }
}

#[tokio::test(start_paused = true)]
async fn ranges_with_other_voters_refuse_it() {
    let (cluster, client) = two_ranges(1, 3).await;
    for key in ["a", "n"] {
        while cluster.leader(key).await != 1 {
            let _retried = client.admin(key, AdminRequest::TransferLeader { to: keyspace::NodeId(1) }).await;
            settle().await;
        }
    }
    let txn = client.0.txn();
    assert!(matches!(commit(&cluster, txn, txn.start()).await, Err(KvError::Refused { .. })));
    assert!(!is_committed(&client).await);
}
