//! Messages to followers, a leader whose log cannot commit, and when a node counts as caught up.

use std::sync::atomic::Ordering;
use std::time::Duration;

use keyspace::{NodeId, RangeId, ReplicaId, SPLIT_KEY_BYTES_MAX};
use rpc::range::{AdminRequest, LockMode, LockWait, ReplicaRole};
use rpc::{KvError, LinkHealth};
use tokio::time::{sleep, timeout};

use crate::cluster::{Client, Cluster, replica, settle, split, until, with_leader};

const RANGE: RangeId = RangeId(2);

/// With the leader and a follower.
async fn three_nodes(seed: u64) -> (Cluster, Client, u64, u64) {
    let (cluster, client, leader) = with_leader(seed).await;
    sleep(Duration::from_secs(2)).await;
    (cluster, client, leader, leader % 3 + 1)
}

/// Returns when the followers have answered a heartbeat: the next one is more than 150 ms away.
async fn after_a_heartbeat(cluster: &Cluster) {
    settle().await;
    let before = cluster.world.raft_messages();
    until("a heartbeat", || cluster.world.raft_messages() > before).await;
    settle().await;
}

#[tokio::test(start_paused = true)]
async fn a_lone_commit_takes_one_append_and_one_response_for_each_follower() {
    let (cluster, client, leader, follower) = three_nodes(1).await;
    after_a_heartbeat(&cluster).await;
    let before = cluster.world.raft_messages();
    client.put("a", "2").await.unwrap();
    settle().await;
    assert_eq!(cluster.world.raft_messages() - before, 4);
    after_a_heartbeat(&cluster).await;
    assert_eq!(cluster.store(follower).applied(RANGE), cluster.store(leader).applied(RANGE));
}

#[tokio::test(start_paused = true)]
async fn lost_appends_are_sent_again_as_soon_as_the_link_is_restored() {
    let (cluster, client, leader, _) = three_nodes(2).await;
    after_a_heartbeat(&cluster).await;
    cluster.lose_appends_to(&[1, 2, 3]);
    let write = tokio::spawn(async move { client.put("a", "2").await });
    settle().await;
    assert!(!write.is_finished());
    cluster.lose_appends_to(&[]);
    cluster.store(leader).raft_link_changed(NodeId(leader % 3 + 1), LinkHealth::Restored);
    timeout(Duration::from_millis(50), write).await.expect("it does not wait for a heartbeat").unwrap().unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_transfer_behind_an_entry_that_cannot_commit_pauses_reads_once() {
    let (cluster, client, leader, follower) = three_nodes(3).await;
    cluster.lose_appends_to(&[1, 2, 3]);
    let writer = client.clone();
    let write = tokio::spawn(async move { writer.put("b", "1").await });
    settle().await;
    let transfer = || client.admin("a", AdminRequest::TransferLeader { to: NodeId(follower) });
    transfer().await.unwrap();
    sleep(Duration::from_millis(1500)).await;
    for _ in 0..10 {
        let read = timeout(Duration::from_millis(50), client.get("a")).await.expect("the range is served");
        assert_eq!(read.unwrap().as_deref(), Some("1"));
        transfer().await.unwrap();
        sleep(Duration::from_millis(100)).await;
    }
    assert_eq!(cluster.leader("a").await, leader);

    cluster.lose_appends_to(&[]);
    write.await.unwrap().unwrap();
    sleep(Duration::from_secs(1)).await;
    transfer().await.unwrap();
    until("the transfer", || cluster.elected(follower, RANGE.0).is_some()).await;
}

#[tokio::test(start_paused = true)]
async fn a_leader_whose_lock_table_cannot_commit_steps_down() {
    let (cluster, client, leader, follower) = three_nodes(4).await;
    client.lock(client.0.txn(), "a", LockMode::Update, LockWait::NoWait).await.unwrap();
    let term = cluster.elected(leader, RANGE.0);
    cluster.lose_appends_to(&[1, 2, 3]);
    client.admin("a", AdminRequest::TransferLeader { to: NodeId(follower) }).await.unwrap();
    until("stepping down", || cluster.elected(leader, RANGE.0) != term).await;
    cluster.lose_appends_to(&[]);
    assert_eq!(client.get("a").await.unwrap().as_deref(), Some("1"));
}

#[tokio::test(start_paused = true)]
async fn a_restarted_replica_has_caught_up_when_it_has_applied_what_it_missed() {
    let (mut cluster, client, leader, follower) = three_nodes(5).await;
    cluster.crash(follower);
    client.put("a", "2").await.unwrap();
    cluster.isolate(follower, true);
    cluster.start(follower);
    sleep(Duration::from_secs(3)).await;
    assert_eq!(cluster.store(follower).replicas_catching_up(), 1, "it hears no leader");
    cluster.isolate(follower, false);
    until("catching up", || cluster.store(follower).replicas_catching_up() == 0).await;
    assert_eq!(cluster.store(follower).applied(RANGE), cluster.store(leader).applied(RANGE));
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_needs_a_snapshot_is_behind_until_it_has_installed_it() {
    let (mut cluster, client, leader, follower) = three_nodes(5).await;
    cluster.crash(follower);
    sleep(Duration::from_secs(3)).await;
    for value in ["2", "3", "4"] {
        client.put("a", value).await.unwrap();
    }
    settle().await;
    let missed = cluster.store(leader).applied(RANGE);
    cluster.store(leader).reclaim_disk_space().await.unwrap();
    cluster.lose_snapshots(RANGE.0, true);
    cluster.start(follower);
    sleep(Duration::from_secs(4)).await;
    assert_eq!(cluster.store(leader).status(RANGE).unwrap().caught_up.len(), 1, "the missed entries are truncated");
    cluster.slow_down(follower, Duration::from_millis(300));
    cluster.lose_snapshots(RANGE.0, false);
    until("accepting the snapshot", || cluster.is_installing(follower, RANGE.0)).await;
    assert!(!cluster.store(follower).has_state(RANGE));
    until("installing it", || cluster.store(follower).has_state(RANGE)).await;
    assert!(cluster.store(follower).applied(RANGE) >= missed);
}

#[tokio::test(start_paused = true)]
async fn a_replay_ends_even_without_a_quorum() {
    let (mut cluster, client, leader, _) = three_nodes(5).await;
    client.put("a", "2").await.unwrap();
    sleep(Duration::from_millis(100)).await;
    cluster.crash(leader);
    cluster.isolate(leader, true);
    cluster.start(leader);
    until("replaying", || cluster.store(leader).is_replaying()).await;
    sleep(Duration::from_secs(10)).await;
    assert!(!cluster.store(leader).is_replaying());
}

#[tokio::test(start_paused = true)]
async fn sleep_and_elections_do_not_count_as_falling_behind_but_being_cut_off_does() {
    let (mut cluster, _, leader, follower) = three_nodes(6).await;
    sleep(Duration::from_secs(20)).await;
    let messages = cluster.world.raft_messages();
    sleep(Duration::from_secs(10)).await;
    assert_eq!(cluster.world.raft_messages(), messages, "the range sleeps");
    cluster.crash(leader);
    for _ in 0..100 {
        assert_eq!(cluster.store(follower).replicas_catching_up(), 0);
        sleep(Duration::from_millis(100)).await;
    }
    cluster.isolate(follower, true);
    until("noticing", || cluster.store(follower).replicas_catching_up() == 1).await;
}

#[tokio::test(start_paused = true)]
async fn followers_with_a_postponed_membership_change_elect_a_leader() {
    let (mut cluster, client, leader, _) = three_nodes(7).await;
    after_a_heartbeat(&cluster).await;
    let before = cluster.world.raft_messages();
    let change = AdminRequest::ChangeReplicas { add: vec![replica(4, 204, ReplicaRole::Learner)], remove: vec![] };
    let lose_the_commit_index = async {
        while cluster.world.raft_messages() == before {
            tokio::task::yield_now().await;
        }
        cluster.lose_appends_to(&[1, 2, 3]);
    };
    tokio::join!(client.admin("a", change), lose_the_commit_index).0.unwrap();
    settle().await;
    // The followers learn that the change is committed together with a new entry, and then hear no more.
    cluster.lose_appends_to(&[]);
    client.put("a", "2").await.unwrap();
    cluster.crash(leader);
    client.put("a", "3").await.unwrap();
}

#[tokio::test(start_paused = true)]
async fn a_range_refuses_a_long_split_key() {
    let (_cluster, client, ..) = three_nodes(8).await;
    let too_long = "m".repeat(SPLIT_KEY_BYTES_MAX + 1);
    let right_replicas = (1..=3).map(|node| ReplicaId(500 + node)).collect();
    let request = AdminRequest::Split { at: too_long.as_str().into(), right: RangeId(5), right_replicas };
    let response = client.admin("a", request).await;
    assert!(matches!(&response, Err(KvError::Refused { why }) if why.contains("split key")), "{response:?}");
    split(&client, &too_long[1..], 5).await;
}

#[tokio::test(start_paused = true)]
async fn a_replica_that_is_split_off_after_a_restart_must_catch_up_too() {
    let (mut cluster, client, leader, follower) = three_nodes(8).await;
    let third = 6 - leader - follower;
    cluster.crash(follower);
    split(&client, "m", 5).await;
    client.put("z", "1").await.unwrap();
    sleep(Duration::from_secs(2)).await;
    client.admin("z", AdminRequest::TransferLeader { to: NodeId(third) }).await.unwrap();
    until("the transfer", || cluster.elected(third, 5).is_some()).await;
    cluster.cut(follower, third, true);
    cluster.start(follower);
    sleep(Duration::from_secs(3)).await;
    assert_eq!(cluster.store(follower).applied(RANGE), cluster.store(leader).applied(RANGE));
    assert_eq!(cluster.store(follower).replicas_catching_up(), 1, "the right-hand side hears no leader");
    cluster.cut(follower, third, false);
    until("catching up", || cluster.store(follower).replicas_catching_up() == 0).await;
}

#[tokio::test(start_paused = true)]
async fn the_ranges_of_a_returning_follower_share_one_window() {
    // A window of 1 MiB.
    let mut cluster = Cluster::new(9, 3, |knobs| knobs.snapshot_part_bytes = 64 << 10);
    let client = cluster.bootstrap(3).await;
    split(&client, "b", 3).await;
    split(&client, "c", 4).await;
    settle().await;
    let follower = cluster.leader("a").await % 3 + 1;
    cluster.crash(follower);
    sleep(Duration::from_secs(3)).await;
    let value = "v".repeat(400 << 10);
    for key in ["a", "b", "c"].repeat(10) {
        client.put(key, &value).await.unwrap();
    }
    cluster.start(follower);
    for key in ["a", "b", "c"] {
        cluster.check_replicas_agree(key).await;
    }
    let burst = cluster.world.largest_burst.load(Ordering::SeqCst);
    assert!(burst < 2 << 20, "{burst} bytes were sent at once");
}

/// Hundreds of entries commit during each round trip to the learner.
#[tokio::test(start_paused = true)]
async fn a_distant_learner_of_a_busy_range_becomes_a_voter() {
    let cluster = Cluster::new(9, 2, |_| {});
    cluster.bootstrap(1).await;
    cluster.delay_messages_to(2, Duration::from_millis(100));
    let client = &cluster.client();
    let writers = (0..40).map(|writer| async move {
        for _ in 0..2000 {
            client.put(&format!("k{writer}"), "value").await.unwrap();
            sleep(Duration::from_millis(5)).await;
        }
    });
    let add = |role| AdminRequest::ChangeReplicas { add: vec![replica(2, 202, role)], remove: vec![] };
    let promotion = async {
        client.admin("k", add(ReplicaRole::Learner)).await.unwrap();
        while client.admin("k", add(ReplicaRole::Voter)).await.is_err() {
            sleep(Duration::from_millis(200)).await;
        }
    };
    tokio::select! {
        biased;
        () = promotion => {}
        _ = futures::future::join_all(writers) => panic!("it is not promoted while the load lasts"),
    }
}
