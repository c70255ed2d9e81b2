//! Leases of leaders, rule by rule (protocol.md, rules 24 to 27).

use std::time::Duration;

use crate::cluster::{Cluster, others, replica, with_leader};
use keyspace::{NodeId, RangeId, ReplicaId};
use rpc::range::*;
use tokio::time::{Instant, sleep};

/// The range of these tests, unless they split it.
const RANGE: u64 = 2;

/// No leader exists in a later term than that of a valid lease.
pub fn check_one_lease(cluster: &Cluster, nodes: impl IntoIterator<Item = u64> + Clone) {
    let elected = nodes.clone().into_iter().filter_map(|node| cluster.elected(node, RANGE)).max();
    for node in nodes {
        let leased = cluster.leased(node, RANGE);
        assert!(
            leased.is_none_or(|term| Some(term) >= elected),
            "node {node} has a lease of {leased:?}, {elected:?} leads"
        );
    }
}

#[tokio::test(start_paused = true)]
async fn an_isolated_leader_serves_until_its_lease_expires() {
    for seed in 0..10 {
        let (cluster, client, old) = with_leader(seed).await;
        client.get("a").await.unwrap();
        assert!(cluster.leased(old, RANGE).is_some());
        cluster.isolate(old, true);
        let begin = Instant::now();
        let mut last_answer = None;
        while !others(old).iter().any(|node| cluster.elected(*node, RANGE).is_some()) {
            if cluster.ask_node(old, "a").await.is_some_and(|answer| answer.is_ok()) {
                last_answer = Some(begin.elapsed());
            }
            check_one_lease(&cluster, 1..=3);
            sleep(Duration::from_millis(3)).await;
        }
        let last_answer = last_answer.expect("it answered while it was cut off");
        assert!(last_answer > Duration::from_millis(200), "seed {seed}: {last_answer:?}");
        assert!(last_answer < Duration::from_millis(450), "seed {seed}: {last_answer:?}");
        assert!(begin.elapsed() > last_answer);
    }
}

#[tokio::test(start_paused = true)]
async fn a_lost_leader_is_replaced_after_the_short_promise() {
    for seed in 0..10 {
        let (cluster, client, old) = with_leader(seed).await;
        sleep(Duration::from_millis(1_000 + 37 * seed)).await;
        client.put("a", "2").await.unwrap();
        client.get("a").await.unwrap();
        cluster.isolate(old, true);
        let begin = Instant::now();
        while !others(old).iter().any(|node| cluster.elected(*node, RANGE).is_some()) {
            sleep(Duration::from_millis(1)).await;
        }
        check_one_lease(&cluster, 1..=3);
        let took = begin.elapsed().as_millis();
        assert!((450..900).contains(&took), "seed {seed}: {took} ms");
    }
}

#[tokio::test(start_paused = true)]
async fn a_short_silence_of_the_leader_causes_no_election() {
    let (cluster, client, leader) = with_leader(1).await;
    let term = cluster.elected(leader, RANGE);
    for round in 0..20 {
        sleep(Duration::from_millis(1_000 + 7 * round)).await;
        client.put("a", "2").await.unwrap();
        cluster.isolate(leader, true);
        sleep(Duration::from_millis(450)).await;
        cluster.isolate(leader, false);
    }
    assert_eq!(cluster.elected(leader, RANGE), term);
}

#[tokio::test(start_paused = true)]
async fn without_leases_nothing_is_answered_without_a_quorum() {
    let cluster = Cluster::new(11, 3, |knobs| knobs.leader_lease = false);
    let client = cluster.bootstrap(3).await;
    client.put("a", "1").await.unwrap();
    client.get("a").await.unwrap();
    let leader = cluster.leader("a").await;
    assert_eq!(cluster.leased(leader, RANGE), None);
    cluster.isolate(leader, true);
    assert!(cluster.ask_node(leader, "a").await.is_none());
}

/// A machine has resumed, and only its wall clock shows the pause.
#[tokio::test(start_paused = true)]
async fn a_lease_ends_when_the_wall_clock_jumps_ahead() {
    let (cluster, client, leader) = with_leader(13).await;
    client.get("a").await.unwrap();
    cluster.isolate(leader, true);
    assert!(cluster.ask_node(leader, "a").await.is_some());
    cluster.step_wall_clock(leader, 1_000);
    assert!(cluster.ask_node(leader, "a").await.is_none());
}

#[tokio::test(start_paused = true)]
async fn a_lease_is_renewed_while_it_is_used() {
    let (cluster, client, leader) = with_leader(12).await;
    client.get("a").await.unwrap();
    for _ in 0..100 {
        sleep(Duration::from_millis(30)).await;
        assert!(cluster.ask_node(leader, "a").await.is_some(), "no read waits for a quorum");
    }
    sleep(Duration::from_millis(1_100)).await;
    assert_eq!(cluster.leased(leader, RANGE), None, "an idle range requests no lease");
    assert_eq!(client.get("a").await.unwrap().as_deref(), Some("1"));
    assert!(cluster.leased(leader, RANGE).is_some());
}

#[tokio::test(start_paused = true)]
async fn a_lease_is_forfeited_before_a_transfer() {
    for seed in 20..30 {
        let (cluster, client, mut leader) = with_leader(seed).await;
        for _ in 0..6 {
            client.get("a").await.unwrap();
            assert!(cluster.leased(leader, RANGE).is_some());
            let to = others(leader)[seed as usize % 2];
            client.admin("a", AdminRequest::TransferLeader { to: NodeId(to) }).await.unwrap();
            while cluster.elected(to, RANGE).is_none() {
                check_one_lease(&cluster, 1..=3);
                sleep(Duration::from_micros(100)).await;
            }
            check_one_lease(&cluster, 1..=3);
            assert_eq!(cluster.leased(leader, RANGE), None);
            leader = cluster.leader("a").await;
        }
    }
}

#[tokio::test(start_paused = true)]
async fn a_failed_transfer_leaves_no_lease_until_a_new_term() {
    let (cluster, client, leader) = with_leader(31).await;
    client.get("a").await.unwrap();
    let term = cluster.leased(leader, RANGE).unwrap();
    let to = others(leader)[0];
    // The TimeoutNow is lost. The leader cannot tell that from a delay, after which it would still take effect.
    cluster.cut(leader, to, true);
    client.admin("a", AdminRequest::TransferLeader { to: NodeId(to) }).await.unwrap();
    sleep(Duration::from_millis(50)).await;
    for _ in 0..30 {
        assert_ne!(cluster.leased(leader, RANGE), Some(term));
        check_one_lease(&cluster, 1..=3);
        assert_eq!(client.get("a").await.unwrap().as_deref(), Some("1"));
        sleep(Duration::from_millis(100)).await;
    }
    assert_eq!(cluster.leased(leader, RANGE), Some(term + 1));
}

#[tokio::test(start_paused = true)]
async fn a_restarted_voter_does_not_vote_at_first() {
    for seed in 40..45 {
        let (mut cluster, client, leader) = with_leader(seed).await;
        let term = cluster.elected(leader, RANGE);
        let [voter, candidate] = others(leader);
        // One follower hears nothing from the leader, and campaigns repeatedly.
        cluster.cut(leader, candidate, true);
        sleep(Duration::from_millis(900)).await;
        for round in 0..40 {
            cluster.restart(voter).await;
            for _ in 0..30 {
                let _late = cluster.ask_node(leader, "a").await;
                check_one_lease(&cluster, 1..=3);
                sleep(Duration::from_millis(9)).await;
            }
            assert_eq!(cluster.elected(leader, RANGE), term, "seed {seed}, round {round}");
        }
        assert_eq!(client.get("a").await.unwrap().as_deref(), Some("1"));
    }
}

#[tokio::test(start_paused = true)]
async fn other_voters_mean_another_lease() {
    let cluster = Cluster::new(50, 4, |_| {});
    let client = cluster.bootstrap(3).await;
    client.put("a", "1").await.unwrap();
    let leader = cluster.leader("a").await;
    client.get("a").await.unwrap();
    let mut promoted = false;
    for (role, tries) in [(ReplicaRole::Learner, 1), (ReplicaRole::Voter, 50)] {
        for _ in 0..tries {
            client.get("a").await.unwrap();
            // Renewed for the last time, and not requested since.
            sleep(Duration::from_millis(300)).await;
            assert!(cluster.leased(leader, RANGE).is_some());
            let add = AdminRequest::ChangeReplicas { add: vec![replica(4, 204, role)], remove: vec![] };
            if client.admin("a", add).await.is_ok() {
                assert_eq!(cluster.leased(leader, RANGE), None, "{role:?}");
                promoted = role == ReplicaRole::Voter;
                break;
            }
        }
    }
    assert!(promoted);
    client.get("a").await.unwrap();
    assert!(cluster.leased(leader, RANGE).is_some());
    // A voter is replaced through a joint configuration while a reader is active.
    let gone = others(leader)[0];
    for remove in [ReplicaId(200 + gone), ReplicaId(204)] {
        let change = AdminRequest::ChangeReplicas { add: vec![], remove: vec![remove] };
        client.admin("a", change).await.unwrap();
        check_one_lease(&cluster, 1..=4);
        client.get("a").await.unwrap();
        assert!(cluster.leased(leader, RANGE).is_some());
    }
}

#[tokio::test(start_paused = true)]
async fn the_right_side_of_a_split_needs_its_own_lease() {
    let (cluster, client, leader) = with_leader(60).await;
    client.put("m", "1").await.unwrap();
    client.get("a").await.unwrap();
    let right_replicas = (301..=303).map(ReplicaId).collect();
    let split = AdminRequest::Split { at: "k".into(), right: RangeId(3), right_replicas };
    client.admin("a", split).await.unwrap();
    assert!(cluster.leased(leader, RANGE).is_some(), "its voters are the same");
    assert_eq!(cluster.leased(leader, 3), None);
    assert_eq!(client.get("m").await.unwrap().as_deref(), Some("1"));
    assert!((1..=3).any(|node| cluster.leased(node, 3).is_some()));
}
