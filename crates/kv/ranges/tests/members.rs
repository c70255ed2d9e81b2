//! Membership changes of a range under load.

use std::cell::Cell;
use std::time::Duration;

use crate::cluster::{self, Client, Cluster, others, replica, replicated, split_at};
use keyspace::{Key, NodeId, RangeId, ReplicaId, Span};
use rpc::range::*;
use rpc::{KvError, KvResult};
use storage::Engine;
use tokio::time::{sleep, timeout};

const RANGE: u64 = 2;

fn change(add: Vec<ReplicaDescriptor>, remove: Vec<ReplicaId>) -> AdminRequest {
    AdminRequest::ChangeReplicas { add, remove }
}

/// Until it is flushed, the right-hand side of a split depends on the left one's log, even on nodes that the left one
/// has left.
#[tokio::test(start_paused = true)]
async fn a_split_range_survives_the_removal_of_its_left_side() {
    for seed in 0..16 {
        let mut cluster = Cluster::new(50 + seed, 5, |_| {});
        let client = cluster.bootstrap(3).await;
        for key in ["a", "z"] {
            client.put(key, "1").await.unwrap();
        }
        client.admin("a", split_at("m", 5, 3)).await.unwrap();
        client.put("z", "2").await.unwrap();
        for (from, to) in others(cluster.leader("a").await).into_iter().zip([4, 5]) {
            client.admin("a", change(vec![replica(to, 200 + to, ReplicaRole::Learner)], vec![])).await.unwrap();
            let vote = || change(vec![replica(to, 200 + to, ReplicaRole::Voter)], vec![]);
            while client.admin("a", vote()).await.is_err() {
                sleep(Duration::from_millis(200)).await;
            }
            client.admin("a", change(vec![], vec![ReplicaId(200 + from)])).await.unwrap();
            sleep(Duration::from_secs(2)).await;
            let here = cluster.store(from).local_descriptors();
            assert!(here.iter().all(|(range, _)| range.id == RangeId(5)), "it has gone: {here:?}");
        }
        // By now all of that is synced.
        client.put("z", "3").await.unwrap();
        for node in 1..=5 {
            cluster.crash(node);
        }
        sleep(Duration::from_millis(20)).await;
        for node in 1..=5 {
            cluster.start(node);
        }
        assert_eq!(client.get("z").await.unwrap().as_deref(), Some("3"), "seed {seed}");
        assert_eq!(client.get("a").await.unwrap().as_deref(), Some("1"), "seed {seed}");
    }
}

/// Three of five replicas are no majority if two of them are learners, neither for a write nor in an election.
#[tokio::test(start_paused = true)]
async fn learners_have_the_log_and_no_vote() {
    let cluster = Cluster::new(1, 5, |_| {});
    let client = cluster.bootstrap(3).await;
    client.put("a", "before").await.unwrap();
    let old = cluster.leader("a").await;
    for node in [4, 5] {
        client.admin("a", change(vec![replica(node, 200 + node, ReplicaRole::Learner)], vec![])).await.unwrap();
    }
    cluster.check_replicas_agree("a").await;
    for voter in others(old) {
        [old, 4, 5].into_iter().for_each(|node| cluster.cut(node, voter, true));
    }
    let store = cluster.store(old);
    let (descriptor, _) = store.lookup(&"a".into()).unwrap();
    let txn = client.0.txn();
    let writes = cluster::writes(txn, client.0.now(), &[("a", Some("among learners"))]);
    let body = RangeBody::CommitOneRange(CommitRequest { writes });
    let request = RangeRequest { range: descriptor.id, epoch: descriptor.epoch, body };
    let answer = timeout(Duration::from_secs(5), store.handle(cluster::CLIENT, request)).await;
    assert!(matches!(answer, Ok(Err(KvError::Ambiguous { .. }))), "{answer:?}");

    client.put("a", "among voters").await.unwrap();
    sleep(Duration::from_secs(10)).await;
    assert_eq!([old, 4, 5].map(|node| cluster.elected(node, RANGE)), [None; 3]);
    for voter in others(old) {
        [old, 4, 5].into_iter().for_each(|node| cluster.cut(node, voter, false));
    }
    assert_eq!(client.get("a").await.unwrap().as_deref(), Some("among voters"));
    cluster.check_replicas_agree("a").await;
}

#[tokio::test(start_paused = true)]
async fn only_a_follower_is_demoted() {
    let cluster = Cluster::new(1, 3, |_| {});
    cluster.bootstrap(3).await;
    let (client, leader) = (cluster.client(), cluster.leader("a").await);
    let demote = |node| client.admin("a", change(vec![replica(node, 200 + node, ReplicaRole::Learner)], vec![]));
    let refusal = demote(leader).await.unwrap_err();
    assert!(refusal.to_string().contains("a leader does not demote itself"), "{refusal}");
    demote(others(leader)[0]).await.unwrap();
    client.put("a", "1").await.unwrap();
    let (range, _) = cluster.store(leader).lookup(&"a".into()).unwrap();
    let learners = range.replicas.iter().filter(|it| it.role == ReplicaRole::Learner);
    assert_eq!((range.replicas.len(), learners.count()), (3, 1));
}

/// Only the target has the entry that demotes it when the leader fails, so it wins the election.
#[tokio::test(start_paused = true)]
async fn a_leader_that_applies_its_own_demotion_stops_serving() {
    let (mut cluster, client, old) = cluster::with_leader(3).await;
    let [target, other] = others(old);
    sleep(Duration::from_secs(1)).await;
    cluster.lose_appends_to(&[other]);
    cluster.delay_messages_to(old, Duration::from_millis(200));
    let demote = client.admin("a", change(vec![replica(target, 200 + target, ReplicaRole::Learner)], vec![]));
    assert!(timeout(Duration::from_millis(100), demote).await.is_err());
    cluster.crash(old);
    cluster.lose_appends_to(&[]);
    let is_learner = |it: &ReplicaDescriptor| it.role == ReplicaRole::Learner;
    let is_demoted = || cluster.store(target).lookup(&"a".into()).unwrap().0.replicas.iter().any(is_learner);
    cluster::until("demoting the new leader", is_demoted).await;
    sleep(Duration::from_millis(100)).await;
    assert_eq!(cluster.elected(target, RANGE), None);
    assert!(matches!(cluster.ask_node(target, "a").await, Some(Err(KvError::NotLeader { .. }))));
    cluster.delay_messages_to(old, Duration::ZERO);
    cluster.start(old);
    client.put("a", "2").await.unwrap();
}

/// Two operators each remove one of three replicas. Together they would leave a single one, which neither intends.
#[tokio::test(start_paused = true)]
async fn one_of_two_concurrent_membership_changes_is_refused() {
    let cluster = Cluster::new(2, 3, |_| {});
    cluster.bootstrap(3).await;
    cluster.client().put("a", "1").await.unwrap();
    let leader = cluster.leader("a").await;
    let (seen, _) = cluster.store(leader).lookup(&"a".into()).unwrap();
    let remove = async |node: u64| -> KvResult<RangeReply> {
        let body = RangeBody::Admin(change(vec![], vec![ReplicaId(200 + node)]));
        let request = RangeRequest { range: seen.id, epoch: seen.epoch, body };
        cluster.store(leader).handle(cluster::CLIENT, request).await
    };
    let [one, other] = others(leader);
    let (first, second) = tokio::join!(remove(one), remove(other));
    assert!(first.is_ok() && second.is_err(), "at once: {first:?}, {second:?}");
    let later = remove(other).await;
    assert!(matches!(later, Err(KvError::StaleEpoch { .. })), "a moment later: {later:?}");
    let (now, _) = cluster.store(leader).lookup(&"a".into()).unwrap();
    assert_eq!(now.replicas.len(), 2);
}

/// Replaces the voter on `from` with one on `to`. It retries until that succeeds, as placement does.
async fn move_replica(cluster: &Cluster, client: &Client, from: u64, to: u64) {
    let learner = || change(vec![replica(to, 200 + to, ReplicaRole::Learner)], vec![]);
    let replace = || change(vec![replica(to, 200 + to, ReplicaRole::Voter)], vec![ReplicaId(200 + from)]);
    let mut has_learner = false;
    for _ in 0..200 {
        if !has_learner {
            has_learner = client.admin("k", learner()).await.is_ok();
        } else if cluster.leader("k").await == from {
            // No leader removes itself.
            let next = NodeId(if from == 1 { 2 } else { to - 1 });
            client.admin("k", AdminRequest::TransferLeader { to: next }).await.unwrap();
        } else if client.admin("k", replace()).await.is_ok() {
            return;
        }
        sleep(Duration::from_millis(100)).await;
    }
    panic!("the replica on node {from} does not get to node {to}");
}

/// A range moves to three other nodes under writes. A move is a membership change, so no acknowledged write is lost.
#[tokio::test(start_paused = true)]
async fn writes_during_a_move_reach_the_new_replica() {
    let mut cluster = Cluster::new(3, 6, |knobs| {
        // Logs are truncated meanwhile, so some replicas need a snapshot.
        knobs.flush_bytes = 5_000;
        knobs.log_keep_bytes = 1_000;
    });
    let client = cluster.bootstrap(3).await;
    let (is_over, mut written) = (Cell::new(false), [0_u32; 10]);
    let writing = async {
        for number in 1.. {
            if is_over.get() {
                return;
            }
            let row = number as usize % written.len();
            client.put(&format!("k{row}"), &number.to_string()).await.unwrap();
            written[row] = number;
            sleep(Duration::from_millis(2)).await;
        }
    };
    let moving = async {
        for node in 1..=3 {
            move_replica(&cluster, &client, node, node + 3).await;
        }
        is_over.set(true);
    };
    tokio::join!(writing, moving);
    assert!(written[0] > 100, "{written:?}");
    for node in 1..=3 {
        cluster.crash(node);
    }
    for (row, number) in written.iter().enumerate() {
        assert_eq!(client.get(&format!("k{row}")).await.unwrap(), Some(number.to_string()), "k{row}");
    }
    cluster.check_replicas_agree("k").await;
}

/// A sleeping replica asks only rarely. The other range keeps its node in contact with the leader's.
#[tokio::test(start_paused = true)]
async fn a_replica_that_sleeps_through_its_removal_is_told() {
    let cluster = Cluster::new(69, 3, |knobs| knobs.sleep_ticks = 20);
    let middle = Key::from("m");
    let ranges = [(2, Span::new(Key::MIN, middle.clone())), (3, Span::new(middle, Key::MAX))];
    cluster.bootstrap_ranges(3, &ranges).await;
    let client = cluster.client();
    client.put("a", "1").await.unwrap();
    client.put("z", "1").await.unwrap();
    let leader = cluster.leader("a").await;
    let [removed, _] = others(leader);
    sleep(Duration::from_secs(20)).await;
    cluster.isolate(removed, true);
    client.admin("a", change(vec![], vec![ReplicaId(200 + removed)])).await.unwrap();
    sleep(Duration::from_millis(50)).await;
    cluster.isolate(removed, false);
    sleep(Duration::from_secs(30)).await;
    assert!(cluster.replica(removed, 2).is_none());
}

#[tokio::test(start_paused = true)]
async fn a_later_leader_tells_a_sleeping_replica_of_its_removal() {
    let cluster = Cluster::new(69, 3, |knobs| knobs.sleep_ticks = 20);
    let middle = Key::from("m");
    let ranges = [(2, Span::new(Key::MIN, middle.clone())), (3, Span::new(middle, Key::MAX))];
    cluster.bootstrap_ranges(3, &ranges).await;
    let client = cluster.client();
    client.put("a", "1").await.unwrap();
    client.put("z", "1").await.unwrap();
    let [removed, successor] = others(cluster.leader("a").await);
    sleep(Duration::from_secs(20)).await;
    cluster.isolate(removed, true);
    client.admin("a", change(vec![], vec![ReplicaId(200 + removed)])).await.unwrap();
    client.admin("a", AdminRequest::TransferLeader { to: NodeId(successor) }).await.unwrap();
    cluster::until("the transfer", || cluster.elected(successor, RANGE).is_some()).await;
    cluster.isolate(removed, false);
    sleep(Duration::from_secs(30)).await;
    assert!(cluster.replica(removed, RANGE).is_none());
}

/// The replaced replica is gone, and the others lose power before the change is durable. In their state it is still a
/// voter.
#[tokio::test(start_paused = true)]
async fn a_replaced_voter_stays_until_its_removal_is_durable() {
    for seed in 0..16 {
        let mut cluster = Cluster::new(70 + seed, 4, |_| {});
        let client = cluster.bootstrap(3).await;
        client.put("a", "1").await.unwrap();
        client.admin("a", change(vec![replica(4, 204, ReplicaRole::Learner)], vec![])).await.unwrap();
        let leader = cluster.leader("a").await;
        let [replaced, away] = others(leader);
        let replace = || change(vec![replica(4, 204, ReplicaRole::Voter)], vec![ReplicaId(200 + replaced)]);
        sleep(Duration::from_secs(1)).await;
        cluster.crash(away);
        while client.admin("a", replace()).await.is_err() {
            sleep(Duration::from_millis(20)).await;
        }
        // The power fails at the latest when the replaced replica is destroyed.
        let gone = async {
            while !cluster.store(replaced).is_empty() {
                sleep(Duration::from_millis(1)).await;
            }
        };
        let _or_earlier = timeout(Duration::from_millis(seed * 100), gone).await;
        for node in [leader, 4] {
            cluster.crash(node);
        }
        for node in [leader, 4] {
            cluster.start(node);
        }
        let put = timeout(Duration::from_secs(20), client.put("a", "2")).await;
        assert!(put.is_ok_and(|put| put.is_ok()), "seed {seed}: two of three are there");
        sleep(Duration::from_secs(5)).await;
        assert!(cluster.store(replaced).is_empty(), "seed {seed}: it goes in the end");
    }
}

/// The joint configuration needs the first voter, so the others must remember that it has ended.
#[tokio::test(start_paused = true)]
async fn new_voters_survive_a_power_failure_without_the_first_one() {
    let mut cluster = Cluster::new(1, 3, |_| {});
    let client = cluster.bootstrap(1).await;
    client.put("a", "1").await.unwrap();
    for node in [2, 3] {
        client.admin("a", change(vec![replica(node, 200 + node, ReplicaRole::Learner)], vec![])).await.unwrap();
    }
    let promote = || change([2, 3].map(|node| replica(node, 200 + node, ReplicaRole::Voter)).to_vec(), vec![]);
    sleep(Duration::from_secs(5)).await;
    while client.admin("a", promote()).await.is_err() {
        sleep(Duration::from_millis(20)).await;
    }
    // The change has ended by then. After a longer pause the test would also pass without the sync.
    sleep(Duration::from_millis(50)).await;
    for node in 1..=3 {
        cluster.crash(node);
    }
    for node in [2, 3] {
        cluster.start(node);
    }
    let put = timeout(Duration::from_secs(20), client.put("a", "2")).await;
    assert!(put.is_ok_and(|put| put.is_ok()), "two of three voters are running");
}

/// Removes both followers, and leaves the range in its joint configuration because appends to them are lost. Returns their nodes.
async fn stall_removal_of_followers(cluster: &Cluster, client: &Client) -> [u64; 2] {
    let removed = others(cluster.leader("a").await);
    for node in removed {
        cluster.delay_messages_to(node, Duration::from_millis(100));
    }
    sleep(Duration::from_secs(1)).await;
    // The entry that begins the joint configuration is on its way, and the one that ends it is lost.
    let lose_later_appends = async {
        sleep(Duration::from_millis(50)).await;
        cluster.lose_appends_to(&removed);
    };
    let removal = change(vec![], removed.map(|node| ReplicaId(200 + node)).to_vec());
    let (response, ()) = tokio::join!(client.admin("a", removal), lose_later_appends);
    response.unwrap();
    removed
}

/// The end of the joint configuration and the split commit together, so the removed replicas apply both.
#[tokio::test(start_paused = true)]
async fn a_removed_replica_that_applies_a_split_leaves_no_data() {
    let (cluster, client) = replicated(1, 3).await;
    client.put("z", "1").await.unwrap();
    let removed = stall_removal_of_followers(&cluster, &client).await;
    let split = AdminRequest::Split { at: "m".into(), right: RangeId(5), right_replicas: vec![ReplicaId(500)] };
    let deliver_appends = async {
        sleep(Duration::from_millis(300)).await;
        cluster.lose_appends_to(&[]);
    };
    let (response, ()) = tokio::join!(client.admin("a", split), deliver_appends);
    response.unwrap();
    let versions = |node: u64| mvcc::measure(&*cluster.calls(node).snapshot(), &Span::all()).unwrap().versions;
    cluster::until("the deletion", || removed.iter().all(|node| versions(*node) == 0)).await;
}

/// The leader is a majority of the new voters, but cannot end the joint configuration without one of the old ones.
#[tokio::test(start_paused = true)]
async fn removed_voters_stay_until_the_joint_configuration_ends() {
    let (cluster, client) = replicated(1, 3).await;
    client.put("a", "1").await.unwrap();
    let removed = stall_removal_of_followers(&cluster, &client).await;
    sleep(Duration::from_secs(3)).await;
    assert!(removed.iter().all(|node| cluster.replica(*node, RANGE).is_some()), "their votes are still needed");

    cluster.lose_appends_to(&[]);
    client.put("a", "2").await.unwrap();
    cluster::until("the removal", || removed.iter().all(|node| cluster.replica(*node, RANGE).is_none())).await;
    client.put("a", "3").await.unwrap();
}

/// Otherwise the range would serve nothing until the transfer is abandoned, after an election timeout.
#[tokio::test(start_paused = true)]
async fn leadership_is_not_transferred_to_a_stopped_node() {
    hand_over_to_who_has_stopped(1_000).await;
}

#[tokio::test(start_paused = true)]
async fn a_sleeping_leader_does_not_transfer_to_a_stopped_node() {
    hand_over_to_who_has_stopped(5).await;
}

async fn hand_over_to_who_has_stopped(sleep_ticks: u64) {
    let mut cluster = Cluster::new(9, 3, |knobs| knobs.sleep_ticks = sleep_ticks);
    let client = cluster.bootstrap(3).await;
    client.put("k", "before").await.unwrap();
    let [leaves, _] = others(cluster.leader("k").await);
    sleep(Duration::from_secs(4)).await;
    assert_eq!(cluster.store(leaves).transfer_leaders(Duration::from_secs(3)).await, 0);
    cluster.crash(leaves);
    sleep(Duration::from_millis(200)).await;
    client.admin("k", AdminRequest::TransferLeader { to: NodeId(leaves) }).await.unwrap();
    timeout(Duration::from_millis(100), client.put("k", "after")).await.expect("it does not stand still").unwrap();
}
