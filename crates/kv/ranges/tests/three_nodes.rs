//! Three replicas: message loss, crashes, elections, snapshots, changes of the membership.

use std::time::Duration;

use crate::cluster::{self, Cluster, replica, replicated, settle, until, with_leader};
use keyspace::{NodeId, RangeId, ReplicaId};
use rpc::range::*;

#[tokio::test(start_paused = true)]
async fn commits_continue_through_message_loss_and_crashes() {
    for seed in 0..10 {
        let (mut cluster, client) = replicated(seed, 3).await;
        cluster.lose_messages(100);
        for round in 0..6 {
            for key in 0..8 {
                client.put(&format!("k{key}"), &format!("{round}")).await.unwrap();
            }
            let victim = match round % 3 {
                0 => cluster.leader("k").await,
                other => other,
            };
            cluster.restart(victim).await;
            for key in 0..8 {
                assert_eq!(
                    client.get(&format!("k{key}")).await.unwrap(),
                    Some(format!("{round}")),
                    "seed {seed} round {round}"
                );
            }
        }
        cluster.lose_messages(0);
        cluster.check_replicas_agree("k").await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_crash_of_all_nodes_loses_nothing_acknowledged() {
    let (mut cluster, client) = replicated(20, 3).await;
    for round in 0..8 {
        for key in 0..5 {
            client.put(&format!("k{key}"), &format!("{round}")).await.unwrap();
        }
        cluster.restart_all(3).await;
        for key in 0..5 {
            assert_eq!(client.get(&format!("k{key}")).await.unwrap(), Some(format!("{round}")));
        }
    }
    cluster.check_replicas_agree("k").await;
}

#[tokio::test(start_paused = true)]
async fn followers_acknowledge_only_what_they_have_synced() {
    // An inline sync takes no time here, so it would end before any response arrives.
    let mut cluster = Cluster::new(20, 3, |knobs| knobs.inline_sync_entries = 0);
    let client = cluster.bootstrap(3).await;
    client.put("a", "old").await.unwrap();
    let leader = cluster.leader("a").await;
    let followers: Vec<u64> = (1..=3).filter(|node| *node != leader).collect();
    for &node in &followers {
        cluster.slow_down(node, Duration::from_millis(200));
    }
    client.put("a", "new").await.unwrap();
    for node in 1..=3 {
        cluster.crash_after_background_flush(node);
    }
    settle().await;
    for &node in &followers {
        cluster.start(node);
    }
    assert_eq!(client.get("a").await.unwrap().as_deref(), Some("new"));
}

#[tokio::test(start_paused = true)]
async fn an_isolated_leader_serves_nothing_stale() {
    let (cluster, client) = replicated(21, 3).await;
    client.put("a", "old").await.unwrap();
    let old = cluster.leader("a").await;
    cluster.isolate(old, true);
    // The old leader does not know yet that it is deposed. It must not serve a read from its own state.
    let (descriptor, _) = cluster.store(old).lookup(&"a".into()).unwrap();
    let at = client.0.now();
    let read = ReadRequest {
        at,
        txn: None,
        reads: vec![ReadOp::Get { key: "a".into(), program: None }],
        lock: None,
        bytes_max: 0,
        layer: None,
    };
    let request = RangeRequest { range: descriptor.id, epoch: descriptor.epoch, body: RangeBody::Read(read) };
    let asked = cluster.store(old);
    let stale = async { asked.handle(cluster::CLIENT, request).await };
    let elsewhere = async {
        let new = cluster.leader("a").await;
        assert_ne!(new, old);
        let (descriptor, _) = cluster.store(new).lookup(&"a".into()).unwrap();
        let txn = client.0.txn();
        let mut at = txn.start();
        loop {
            let commit = CommitRequest { writes: cluster::writes(txn, at, &[("a", Some("new"))]) };
            let request =
                RangeRequest { range: descriptor.id, epoch: descriptor.epoch, body: RangeBody::CommitOneRange(commit) };
            match cluster.store(new).handle(cluster::CLIENT, request).await {
                Ok(_) => return,
                Err(rpc::KvError::Pushed { .. }) => at = client.0.now(),
                Err(error) => panic!("{error}"),
            }
        }
    };
    let (stale, ()) = tokio::join!(stale, elsewhere);
    assert!(stale.is_err(), "{stale:?}");
    cluster.isolate(old, false);
    assert_eq!(client.get("a").await.unwrap().as_deref(), Some("new"));
    cluster.check_replicas_agree("a").await;
}

#[tokio::test(start_paused = true)]
async fn a_returning_node_does_not_depose_the_leader() {
    let (cluster, _client, leader) = with_leader(22).await;
    let term = cluster.store(leader).leader_view(RangeId(2)).unwrap().term;
    let follower = if leader == 1 { 2 } else { 1 };
    for _ in 0..3 {
        cluster.isolate(follower, true);
        tokio::time::sleep(Duration::from_secs(10)).await;
        cluster.isolate(follower, false);
        tokio::time::sleep(Duration::from_secs(3)).await;
    }
    let view = cluster.store(leader).leader_view(RangeId(2)).unwrap();
    assert_eq!((view.term, view.leads), (term, true));
}

#[tokio::test(start_paused = true)]
async fn a_replica_joins_by_snapshot_becomes_a_voter_and_leads() {
    let mut cluster = Cluster::new(23, 3, |knobs| {
        knobs.flush_bytes = 20_000;
        knobs.log_keep_bytes = 1_000;
    });
    let client = cluster.bootstrap(1).await;
    for n in 0..400 {
        client.put(&format!("k{n:03}"), &"x".repeat(200)).await.unwrap();
    }
    cluster.lose_messages(50);
    for node in 2..=3 {
        let add = |role| AdminRequest::ChangeReplicas { add: vec![replica(node, 200 + node, role)], remove: vec![] };
        client.admin("k", add(ReplicaRole::Learner)).await.unwrap();
        // The learner's node has not been told anything: it is introduced, and gets a snapshot.
        let mut promoted = false;
        for _ in 0..200 {
            tokio::time::sleep(Duration::from_millis(200)).await;
            promoted = client.admin("k", add(ReplicaRole::Voter)).await.is_ok();
            if promoted {
                break;
            }
        }
        assert!(promoted, "node {node} did not catch up");
        client.put(&format!("after{node}"), "y").await.unwrap();
    }
    cluster.lose_messages(0);
    cluster.check_replicas_agree("k").await;
    for node in 1..=3 {
        cluster.restart(node).await;
        assert_eq!(client.scan("k", "l").await.unwrap().len(), 400);
    }
    cluster.check_replicas_agree("k").await;

    // The leader transfers on request, but not to a node that has just restarted (protocol.md, rule 25).
    tokio::time::sleep(Duration::from_millis(1_100)).await;
    for to in [3, 1, 2] {
        client.admin("k", AdminRequest::TransferLeader { to: NodeId(to) }).await.unwrap();
        tokio::time::sleep(Duration::from_millis(500)).await;
        assert_eq!(cluster.leader("k").await, to);
        client.put("moved", &to.to_string()).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn a_removed_replica_destroys_itself() {
    let (mut cluster, client, leader) = with_leader(24).await;
    let away = if leader == 3 { 2 } else { 3 };
    cluster.crash(away);
    let remove = || AdminRequest::ChangeReplicas { add: vec![], remove: vec![ReplicaId(200 + away)] };
    client.admin("a", remove()).await.unwrap();
    client.admin("a", remove()).await.unwrap();
    client.put("a", "2").await.unwrap();
    cluster.start(away);
    tokio::time::sleep(Duration::from_secs(15)).await;
    assert!(cluster.store(away).is_empty(), "{:?}", cluster.store(away).statuses());
    // A crash before the next flush brings it back, and it asks again.
    cluster.restart(away).await;
    tokio::time::sleep(Duration::from_secs(45)).await;
    assert!(cluster.store(away).is_empty(), "{:?}", cluster.store(away).statuses());
    // It does not return under its old id, even after a restart.
    cluster.restart(away).await;
    assert!(cluster.store(away).is_empty());
    let (descriptor, _) = cluster.store(leader).lookup(&"a".into()).unwrap();
    assert_eq!(descriptor.replicas.len(), 2);
    let mut descriptor = (*descriptor).clone();
    let unnamed = cluster.store(away).create_replica(descriptor.clone(), ReplicaId(900)).await;
    assert!(unnamed.is_err(), "it would take itself for removed");
    descriptor.replicas.push(replica(away, 200 + away, ReplicaRole::Learner));
    assert!(cluster.store(away).create_replica(descriptor, ReplicaId(200 + away)).await.is_err());
    assert_eq!(client.get("a").await.unwrap().as_deref(), Some("2"));
}

/// A learner never campaigns, which would show the others that it is no member, and it remembers its leader.
#[tokio::test(start_paused = true)]
async fn a_removed_learner_destroys_itself() {
    let cluster = Cluster::new(29, 3, |_| {});
    let client = cluster.bootstrap(2).await;
    client.put("a", "1").await.unwrap();
    let learner = replica(3, 203, ReplicaRole::Learner);
    client.admin("a", AdminRequest::ChangeReplicas { add: vec![learner], remove: vec![] }).await.unwrap();
    until("the learner has a state", || cluster.replica(3, 2).is_some_and(|(_, applied)| applied > 0)).await;
    client.put("a", "2").await.unwrap();
    cluster.isolate(3, true);
    let remove = AdminRequest::ChangeReplicas { add: vec![], remove: vec![ReplicaId(203)] };
    client.admin("a", remove).await.unwrap();
    cluster.isolate(3, false);
    tokio::time::sleep(Duration::from_secs(15)).await;
    assert!(cluster.store(3).is_empty(), "{:?}", cluster.store(3).statuses());
}

#[tokio::test(start_paused = true)]
async fn a_follower_that_lags_behind_the_log_gets_a_snapshot() {
    let mut cluster = Cluster::new(25, 3, |knobs| {
        knobs.flush_bytes = 5_000;
        knobs.log_keep_bytes = 2_000;
    });
    let client = cluster.bootstrap(3).await;
    client.put("k", "0").await.unwrap();
    let leader = cluster.leader("k").await;
    let away = if leader == 3 { 2 } else { 3 };
    cluster.crash(away);
    for n in 0..200 {
        client.put(&format!("k{n}"), &"x".repeat(100)).await.unwrap();
    }
    cluster.start(away);
    cluster.check_replicas_agree("k").await;
    // Crashed in the middle of a snapshot, again and again.
    for round in 0..5u64 {
        cluster.crash(away);
        for n in 0..200 {
            client.put(&format!("k{n}"), &format!("{round}{}", "y".repeat(100))).await.unwrap();
        }
        cluster.start(away);
        tokio::time::sleep(Duration::from_millis(150 * round)).await;
        cluster.restart(away).await;
        cluster.check_replicas_agree("k").await;
    }
    assert!((1..=3).all(|node| cluster.store(node).defects().is_empty()));
}

#[tokio::test(start_paused = true)]
async fn a_voter_is_replaced_through_a_joint_configuration() {
    for seed in 30..35 {
        let mut cluster = Cluster::new(seed, 4, |_| {});
        let client = cluster.bootstrap(3).await;
        for n in 0..50 {
            client.put(&format!("k{n:02}"), "0").await.unwrap();
        }
        cluster.lose_messages(100);
        let learner = AdminRequest::ChangeReplicas { add: vec![replica(4, 204, ReplicaRole::Learner)], remove: vec![] };
        client.admin("k", learner).await.unwrap();
        let leader = cluster.leader("k").await;
        let leaves = if leader == 1 { 2 } else { 1 };
        let replace = || AdminRequest::ChangeReplicas {
            add: vec![replica(4, 204, ReplicaRole::Voter)],
            remove: vec![ReplicaId(200 + leaves)],
        };
        let mut done = false;
        for _ in 0..200 {
            tokio::time::sleep(Duration::from_millis(200)).await;
            done = client.admin("k", replace()).await.is_ok();
            if done {
                break;
            }
        }
        assert!(done, "seed {seed}: the change was rejected permanently");
        // Any of the new voters may die, also in the middle of it.
        cluster.restart(4).await;
        for n in 0..50 {
            client.put(&format!("k{n:02}"), "1").await.unwrap();
        }
        cluster.lose_messages(0);
        tokio::time::sleep(Duration::from_secs(10)).await;
        assert!(cluster.store(leaves).is_empty(), "seed {seed}: the one that left is still there");
        cluster.check_replicas_agree("k").await;
        let (descriptor, _) = cluster.store(4).lookup(&"k".into()).unwrap();
        assert_eq!(descriptor.replicas.len(), 3);
    }
}

#[tokio::test(start_paused = true)]
async fn a_stopping_node_transfers_leadership_first() {
    let (cluster, client, old) = with_leader(40).await;
    let left = cluster.store(old).transfer_leaders(Duration::from_secs(5)).await;
    assert_eq!(left, 0);
    let started = tokio::time::Instant::now();
    client.put("a", "2").await.unwrap();
    assert_ne!(cluster.leader("a").await, old);
    assert!(started.elapsed() < Duration::from_millis(500), "no election was waited for");
}

/// After a restart a replica refuses to vote for a while, and ignores TimeoutNow.
#[tokio::test(start_paused = true)]
async fn leadership_is_not_transferred_to_a_node_that_just_restarted() {
    let (mut cluster, client, leader) = with_leader(41).await;
    let other = 1 + leader % 3;
    cluster.restart(other).await;
    let mut was_asked = 0;
    while cluster.leader("a").await == leader {
        tokio::time::sleep(Duration::from_millis(100)).await;
        was_asked += 1;
        assert!(was_asked < 40, "it is ready in the end");
        let began = tokio::time::Instant::now();
        let asked = client.admin("a", AdminRequest::TransferLeader { to: NodeId(other) }).await;
        asked.unwrap();
        client.put("a", "2").await.unwrap();
        assert!(began.elapsed() < Duration::from_millis(300), "{:?}", began.elapsed());
    }
    assert!(was_asked > 5);
}

/// An idle range sends nothing. It wakes when it is used, and when its leader's node dies.
#[tokio::test(start_paused = true)]
async fn an_idle_range_sleeps() {
    for seed in 0..4 {
        let mut cluster = Cluster::new(40 + seed, 3, |knobs| knobs.sleep_ticks = 20);
        let client = cluster.bootstrap(3).await;
        client.put("k", "1").await.unwrap();
        let leader = cluster.leader("k").await;
        let term = || cluster.elected(leader, 2);
        let elected_in = term();
        let messages = async |time: u64| {
            let before = cluster.world.raft_messages();
            tokio::time::sleep(Duration::from_secs(time)).await;
            cluster.world.raft_messages() - before
        };
        assert!(messages(1).await > 10);
        tokio::time::sleep(Duration::from_secs(8)).await;
        assert_eq!(messages(60).await, 0, "it sleeps");
        assert_eq!(term(), elected_in, "and its leader stays");
        assert_eq!(client.get("k").await.unwrap().as_deref(), Some("1"));
        client.put("k", "2").await.unwrap();
        assert!(messages(1).await > 10, "it is awake");
        assert_eq!(term(), elected_in);

        tokio::time::sleep(Duration::from_secs(8)).await;
        assert_eq!(messages(10).await, 0);
        cluster.crash(leader);
        let began = tokio::time::Instant::now();
        assert_eq!(client.get("k").await.unwrap().as_deref(), Some("2"));
        assert!(began.elapsed() < Duration::from_secs(5), "{:?}", began.elapsed());
        cluster.start(leader);
        client.put("k", "3").await.unwrap();
        cluster.check_replicas_agree("k").await;

        // The node of a sleeping leader restarts before its peers have noticed its silence.
        tokio::time::sleep(Duration::from_secs(8)).await;
        let leader = cluster.leader("k").await;
        cluster.restart(leader).await;
        let began = tokio::time::Instant::now();
        client.put("k", "4").await.unwrap();
        assert!(began.elapsed() < Duration::from_secs(6), "{:?}", began.elapsed());
    }
}

/// The order of the responses is that of the log.
#[tokio::test(start_paused = true)]
async fn a_small_write_overtakes_a_bulk_load() {
    let (_cluster, client) = replicated(70, 3).await;
    client.put("small", "1").await.unwrap();
    let (large, loaded) = ("v".repeat(500_000), std::cell::Cell::new(0));
    let load = async |part| {
        client.put(&format!("large {part}"), &large).await.unwrap();
        loaded.set(loaded.get() + 1);
    };
    let small = async {
        tokio::time::sleep(Duration::from_millis(1)).await;
        client.put("small", "2").await.unwrap();
        loaded.get()
    };
    let (_, before_it) = tokio::join!(futures::future::join_all((0..28).map(load)), small);
    assert!(before_it <= 12, "it has waited for {before_it} of 28");
}

#[tokio::test(start_paused = true)]
async fn a_write_stall_delays_writes_but_neither_reads_nor_heartbeats() {
    let (cluster, client) = replicated(1, 3).await;
    client.put("a", "0").await.unwrap();
    let leader = cluster.leader("a").await;
    let term = cluster.elected(leader, 2);
    cluster.always(leader, &["writes_are_stalled"]);
    tokio::time::sleep(Duration::from_millis(200)).await;
    let writer = client.clone();
    let write = tokio::spawn(async move { writer.put("b", "1").await });
    tokio::time::sleep(Duration::from_secs(5)).await;
    assert!(!write.is_finished());
    assert_eq!(client.get("a").await.unwrap().as_deref(), Some("0"));
    cluster.always(leader, &[]);
    write.await.unwrap().unwrap();
    assert_eq!(cluster.elected(leader, 2), term);
    cluster.check_replicas_agree("a").await;
}

#[tokio::test(start_paused = true)]
async fn a_dead_node_does_not_keep_a_range_awake() {
    let mut cluster = Cluster::new(1, 3, |knobs| knobs.sleep_ticks = 20);
    let client = cluster.bootstrap(3).await;
    client.put("k", "1").await.unwrap();
    let leader = cluster.leader("k").await;
    let dead = leader % 3 + 1;
    cluster.crash(dead);
    client.put("k", "2").await.unwrap();
    cluster.store(leader).learn_silent([NodeId(dead)].into());
    tokio::time::sleep(Duration::from_secs(8)).await;
    let messages = cluster.world.raft_messages();
    tokio::time::sleep(Duration::from_secs(30)).await;
    assert_eq!(cluster.world.raft_messages(), messages);

    cluster.store(leader).learn_silent([].into());
    tokio::time::sleep(Duration::from_secs(2)).await;
    assert!(cluster.world.raft_messages() > messages, "the leader wakes for the node that is back");
    cluster.start(dead);
    cluster.check_replicas_agree("k").await;
}
