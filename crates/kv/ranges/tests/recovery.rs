//! A range that has permanently lost its quorum continues from one replica, and a lost node that returns is ignored.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use crate::cluster::{Cluster, filled, replica, settle};
use keyspace::{Epoch, Key, NodeId, RangeId, ReplicaId, Span};
use ranges::recovery::{self, Remains};
use rpc::range::*;
use storage::{Batch, Durability, Engine};

const RANGE: RangeId = RangeId(2);

/// One batch on the disk of a node that does not run, after its replicas were brought up to date.
fn change(cluster: &Cluster, node: u64, work: impl FnOnce(&env::Env, &Arc<dyn Engine>, &mut Batch)) {
    let (env, engine) = cluster.open_stopped(node);
    recovery::replay(&env, NodeId(node), &engine).unwrap();
    let mut batch = Batch::new();
    work(&env, &engine, &mut batch);
    engine.write(&batch, Durability::Logged).unwrap();
    engine.sync().unwrap();
}

fn go_on_alone(cluster: &Cluster, node: u64, without: &[u64]) {
    change(cluster, node, |env, engine, batch| {
        let found = recovery::remains(engine).unwrap();
        let [Remains { identity, defect: None, .. }] = &found[..] else { panic!("{found:?}") };
        assert_eq!(identity.descriptor.id, RANGE);
        recovery::settle(env, NodeId(node), engine, &BTreeSet::from([RANGE])).unwrap();
        let epoch = Epoch { config: 1_000, span: 10 };
        assert!(recovery::stand_alone(engine, NodeId(node), RANGE, epoch, None, batch).unwrap());
        let without: BTreeSet<NodeId> = without.iter().copied().map(NodeId).collect();
        recovery::mark_lost(engine, &without, batch).unwrap();
    });
}

#[tokio::test(start_paused = true)]
async fn one_of_three_replicas_recovers_with_all_its_data() {
    for seed in 0..6 {
        let (mut cluster, client) = filled(400 + seed, 3).await;
        (1..=3).for_each(|node| cluster.crash(node));
        settle().await;
        let left = 1 + seed % 3;
        let others: Vec<u64> = (1..=3).filter(|node| *node != left).collect();
        go_on_alone(&cluster, left, &others);
        cluster.start(left);
        assert_eq!(cluster.leader("k").await, left);
        assert_eq!(client.scan("k", "l").await.unwrap().len(), 50);
        client.put("k50", "after").await.unwrap();

        // The other nodes return, and together they are a quorum of the old configuration.
        others.iter().for_each(|other| cluster.start(*other));
        let before = cluster.store(left).leader_view(RANGE).unwrap();
        tokio::time::sleep(Duration::from_secs(20)).await;
        assert!(others.iter().any(|other| cluster.elected(*other, RANGE.0).is_some()), "they are a range of their own");
        assert_eq!(cluster.store(left).leader_view(RANGE), Some(before), "its leadership is undisturbed");
        client.put("k51", "later").await.unwrap();
        assert_eq!(client.scan("k", "l").await.unwrap().len(), 52);
        let (descriptor, leader) = cluster.store(left).lookup(&Key::from("k")).unwrap();
        assert_eq!((descriptor.replicas.len(), leader), (1, Some(NodeId(left))));
        // Also after a restart.
        cluster.restart(left).await;
        tokio::time::sleep(Duration::from_secs(5)).await;
        assert_eq!(client.scan("k", "l").await.unwrap().len(), 52);
    }
}

#[tokio::test(start_paused = true)]
async fn uncommitted_entries_are_recovered_too() {
    let (mut cluster, client) = filled(410, 3).await;
    let leader = cluster.leader("k").await;
    cluster.isolate(leader, true);
    let put = tokio::time::timeout(Duration::from_millis(300), client.put("k07", "on its way"));
    assert!(put.await.is_err(), "no quorum acknowledges it");
    (1..=3).for_each(|node| cluster.crash(node));
    settle().await;
    go_on_alone(&cluster, leader, &[]);
    cluster.isolate(leader, false);
    cluster.start(leader);
    assert_eq!(client.get("k07").await.unwrap().as_deref(), Some("on its way"));
    assert_eq!(client.scan("k", "l").await.unwrap().len(), 50);
}

/// A replica with an apply backlog campaigns afterwards, and only then does a sole voter learn what is committed.
#[tokio::test(start_paused = true)]
async fn a_long_log_is_replayed_to_its_end() {
    for seed in 0..4 {
        let (mut cluster, client) = filled(440 + seed, 1).await;
        for n in 0..16 {
            client.put(&format!("l{n:02}"), &"x".repeat(256 << 10)).await.unwrap();
        }
        cluster.crash(1);
        settle().await;
        let (env, engine) = cluster.open_stopped(1);
        recovery::replay(&env, NodeId(1), &engine).unwrap();
        let found = recovery::remains(&engine).unwrap();
        assert_eq!(found[0].applied.index, found[0].last.1, "seed {seed}");
    }
}

#[tokio::test(start_paused = true)]
async fn a_recovered_range_gets_new_replicas_and_excludes_the_old() {
    let (mut cluster, client) = filled(420, 5).await;
    (1..=5).for_each(|node| cluster.crash(node));
    settle().await;
    go_on_alone(&cluster, 1, &[3, 4, 5]);
    change(&cluster, 2, |_, engine, batch| assert!(recovery::remove(engine, RANGE, batch).unwrap()));
    cluster.start(1);
    cluster.start(2);
    assert!(cluster.store(2).is_empty());
    assert_eq!(cluster.leader("k").await, 1);
    let (descriptor, _) = cluster.store(1).lookup(&Key::from("k")).unwrap();
    let mut descriptor = (*descriptor).clone();
    descriptor.replicas.push(replica(2, 202, ReplicaRole::Learner));
    let old = cluster.store(2).create_replica(descriptor, ReplicaId(202)).await;
    assert!(old.is_err(), "it was removed");

    let add = vec![replica(2, 900, ReplicaRole::Learner)];
    client.admin("k", AdminRequest::ChangeReplicas { add, remove: vec![] }).await.unwrap();
    for _ in 0..100 {
        let add = vec![replica(2, 900, ReplicaRole::Voter)];
        if client.admin("k", AdminRequest::ChangeReplicas { add, remove: vec![] }).await.is_ok() {
            return cluster.check_replicas_agree("k").await;
        }
        tokio::time::sleep(Duration::from_millis(200)).await;
    }
    panic!("the new replica does not catch up");
}

#[tokio::test(start_paused = true)]
async fn spans_of_other_ranges_are_released_and_lost_spans_start_empty() {
    let (mut cluster, client) = filled(430, 1).await;
    cluster.crash(1);
    settle().await;
    change(&cluster, 1, |env, engine, batch| {
        recovery::settle(env, NodeId(1), engine, &BTreeSet::from([RANGE])).unwrap();
        let (epoch, end) = (Epoch { config: 5, span: 5 }, Key::from("k30"));
        let kept = Span::new(Key::MIN, end.clone()).into();
        assert!(recovery::stand_alone(engine, NodeId(1), RANGE, epoch, Some(&kept), batch).unwrap());
        let rest = (RangeId(77), Span::new(end, Key::MAX).into(), Epoch { config: 1, span: 6 });
        recovery::begin_empty(engine, NodeId(1), rest, batch).unwrap();
    });
    cluster.start(1);
    assert_eq!(client.scan("k", "k30").await.unwrap().len(), 30);
    assert!(client.scan("k30", "l").await.unwrap().is_empty());
    client.put("k31", "new").await.unwrap();
    assert_eq!(client.get("k31").await.unwrap().as_deref(), Some("new"));
}
