//! A node receives a range while the range is split. Snapshots of the whole range and of its parts arrive in any order,
//! and each key must belong to one replica at a time.

use std::time::Duration;

use crate::cluster::{Client, Cluster, replica, until};
use keyspace::{Key, RangeId, ReplicaId};
use rpc::range::*;
use tokio::time::sleep;

/// The original range. `RIGHT` is split off it at `k5`.
const LEFT: u64 = 2;
const RIGHT: u64 = 3;

/// Node 1 has all the data. Node 2 has been added as a learner, and its snapshot is in transit.
async fn begin(seed: u64) -> (Cluster, Client) {
    let cluster = Cluster::new(seed, 2, |_| {});
    let client = cluster.bootstrap(1).await;
    for n in 0..10 {
        client.put(&format!("k{n}"), "value").await.unwrap();
    }
    cluster.lose_snapshots(LEFT, true);
    add_learner(&client, "k", 202).await;
    until("creating a replica", || cluster.replica(2, LEFT).is_some()).await;
    sleep(Duration::from_secs(1)).await;
    (cluster, client)
}

async fn add_learner(client: &Client, key: &str, id: u64) {
    let add = vec![replica(2, id, ReplicaRole::Learner)];
    client.admin(key, AdminRequest::ChangeReplicas { add, remove: vec![] }).await.unwrap();
}

async fn split(client: &Client) {
    let right_replicas = vec![ReplicaId(301), ReplicaId(302)];
    client.admin("k", AdminRequest::Split { at: "k5".into(), right: RangeId(RIGHT), right_replicas }).await.unwrap();
}

async fn until_both_are_there(cluster: &Cluster) {
    for range in [LEFT, RIGHT] {
        let has_state = || cluster.replica(2, range).is_some_and(|(_, applied)| applied > 0);
        until("putting a snapshot in place", has_state).await;
    }
    for key in ["k", "k5"] {
        cluster.check_replicas_agree(key).await;
    }
    assert_eq!(cluster.store(2).defects(), []);
}

/// The power fails while the left side's snapshot is installed. The next start repeats that, and must not clear the
/// keys of the replica's original descriptor that now belong to another range.
#[tokio::test(start_paused = true)]
async fn a_reinstalled_snapshot_leaves_other_ranges_alone() {
    let done_again = || {
        let hits = env::probe_hits();
        hits.into_iter().find(|(name, _)| *name == "snapshot_reinstalled_after_crash").map(|(_, hits)| hits)
    };
    let (mut cluster, client) = begin(1).await;
    split(&client).await;
    until("the right side", || cluster.replica(2, RIGHT).is_some_and(|(_, applied)| applied > 0)).await;
    // The snapshot of the whole is refused now, and one of the left side follows.
    cluster.slow_down(2, Duration::from_millis(300));
    cluster.lose_snapshots(LEFT, false);
    until("the left side", || cluster.is_installing(2, LEFT)).await;
    // The marker is synced, and the installation has not begun.
    sleep(Duration::from_millis(450)).await;
    let before = done_again();
    cluster.restart(2).await;
    assert!(done_again() > before, "the power failed too early, or too late");
    until_both_are_there(&cluster).await;
}

/// The disk is slow, so the two snapshots would be installed concurrently, each clearing what the other writes. The
/// chunks for the right side must not keep the left one from applying its split either.
#[tokio::test(start_paused = true)]
async fn snapshots_that_hold_the_same_keys_take_turns() {
    for seed in 0..20 {
        let (cluster, client) = begin(seed).await;
        cluster.slow_down(2, Duration::from_millis(1_500));
        split(&client).await;
        cluster.lose_snapshots(LEFT, false);
        until_both_are_there(&cluster).await;
    }
}

/// The snapshot of the whole arrives late, and is older than what the right side has by then.
#[tokio::test(start_paused = true)]
async fn a_late_snapshot_does_not_overwrite_another_range() {
    let (cluster, client) = begin(8).await;
    split(&client).await;
    client.put("k7", "newer").await.unwrap();
    until("the right side", || cluster.replica(2, RIGHT).is_some_and(|(_, applied)| applied > 0)).await;
    cluster.check_replicas_agree("k5").await;
    cluster.lose_snapshots(LEFT, false);
    until_both_are_there(&cluster).await;
}

/// The replica that the split names was removed before it was created, and a later replica of that range is waiting
/// here.
#[tokio::test(start_paused = true)]
async fn a_later_replica_of_the_right_side_waits_for_the_split() {
    let (cluster, client) = begin(3).await;
    cluster.lose_snapshots(RIGHT, true);
    cluster.cut(1, 2, true);
    split(&client).await;
    client.admin("k5", AdminRequest::ChangeReplicas { add: vec![], remove: vec![ReplicaId(302)] }).await.unwrap();
    add_learner(&client, "k5", 377).await;
    cluster.cut(1, 2, false);
    until("creating the later one", || cluster.replica(2, RIGHT) == Some((ReplicaId(377), 0))).await;
    // The left side's snapshot precedes the split, so the split is applied here.
    cluster.lose_snapshots(LEFT, false);
    let is_split =
        || cluster.store(2).lookup(&"k".into()).is_some_and(|(range, _)| *range.spans.end() == Key::from("k5"));
    until("splitting", is_split).await;
    cluster.lose_snapshots(RIGHT, false);
    until_both_are_there(&cluster).await;
    assert_eq!(cluster.replica(2, RIGHT).map(|(replica, _)| replica), Some(ReplicaId(377)));
}

/// The sender is partitioned in the middle of a snapshot, and later the receiver restarts.
#[tokio::test(start_paused = true)]
async fn the_chunks_of_an_abandoned_snapshot_are_deleted() {
    let mut cluster = Cluster::new(4, 2, |_| {});
    let client = cluster.bootstrap(1).await;
    for n in 0..10 {
        client.put(&format!("k{n}"), &"v".repeat(300_000)).await.unwrap();
    }
    // The time to read each chunk.
    cluster.slow_down(1, Duration::from_millis(200));
    add_learner(&client, "k", 202).await;
    until("a part", || cluster.has_parts(2, LEFT)).await;
    cluster.cut(1, 2, true);
    sleep(Duration::from_secs(5)).await;
    assert!(cluster.has_parts(2, LEFT), "the sender may still go on");
    until("forgetting the parts", || !cluster.has_parts(2, LEFT)).await;

    cluster.cut(1, 2, false);
    until("a part of the next one", || cluster.has_parts(2, LEFT)).await;
    cluster.cut(1, 2, true);
    cluster.sync(2);
    cluster.restart(2).await;
    assert!(!cluster.has_parts(2, LEFT), "the rest is never sent");

    cluster.cut(1, 2, false);
    until("putting it in place", || cluster.replica(2, LEFT).is_some_and(|(_, applied)| applied > 0)).await;
    until("removing its parts", || !cluster.has_parts(2, LEFT)).await;
    cluster.check_replicas_agree("k").await;
}

/// Node 3 misses a split and gets a snapshot of the left side. The right side loses its leader before node 3 hears of
/// it.
#[tokio::test(start_paused = true)]
async fn a_node_that_missed_a_split_is_asked_for_its_vote() {
    let mut cluster = Cluster::new(5, 3, |knobs| (knobs.log_keep_bytes, knobs.flush_bytes) = (0, 1));
    let client = cluster.bootstrap(3).await;
    cluster.crash(3);
    client.put("k7", "value").await.unwrap();
    let right_replicas = vec![ReplicaId(301), ReplicaId(302), ReplicaId(303)];
    client.admin("k", AdminRequest::Split { at: "k5".into(), right: RangeId(RIGHT), right_replicas }).await.unwrap();
    for _ in 0..5 {
        sleep(Duration::from_secs(1)).await;
        client.put("k1", "so that the log is cut").await.unwrap();
    }
    let leader = cluster.leader("k7").await;
    cluster.crash(leader);
    cluster.start(3);
    until("an election", || cluster.elected(3 - leader, RIGHT).is_some()).await;
    assert_eq!(client.get("k7").await.unwrap().as_deref(), Some("value"));
}

const LOG_TOTAL_BYTES: u64 = 1_000_000;

/// Node 1 has 600 kB, which it has begun to send to node 2 at 100 kB a second.
async fn begin_slowly(seed: u64) -> (Cluster, Client) {
    let cluster = Cluster::new(seed, 2, |knobs| {
        knobs.snapshot_part_bytes = 10_000;
        knobs.snapshot_rate.set(100_000);
        knobs.log_total_bytes = LOG_TOTAL_BYTES;
        (knobs.log_keep_bytes, knobs.flush_bytes) = (0, 1);
    });
    // A node watches its disk only if that reports its free space from the start.
    cluster.set_free_mib(1, 50_000);
    let client = cluster.bootstrap(1).await;
    for n in 0..60 {
        client.put(&format!("k{n}"), &"v".repeat(10_000)).await.unwrap();
    }
    add_learner(&client, "k", 202).await;
    until("a part", || cluster.has_parts(2, LEFT)).await;
    (cluster, client)
}

fn applied(cluster: &Cluster, node: u64) -> u64 {
    cluster.replica(node, LEFT).map_or(0, |(_, applied)| applied)
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_is_throttled_and_resumes_after_an_interruption() {
    let (cluster, _client) = begin_slowly(6).await;
    sleep(Duration::from_secs(5)).await;
    assert_eq!(applied(&cluster, 2), 0, "it takes six seconds");
    cluster.cut(1, 2, true);
    sleep(Duration::from_secs(5)).await;
    cluster.cut(1, 2, false);
    sleep(Duration::from_secs(4)).await;
    assert!(applied(&cluster, 2) > 0, "only the last sixth was missing");
}

/// Each write of a chunk, and the flush after the last, takes longer than the sender waits for a silent receiver.
#[tokio::test(start_paused = true)]
async fn a_snapshot_waits_for_the_slow_disk_of_its_receiver() {
    let (cluster, _client) = begin_slowly(13).await;
    cluster.slow_down(2, Duration::from_secs(15));
    sleep(Duration::from_secs(600)).await;
    assert!(applied(&cluster, 2) > 0, "the transfer starts over each time");
}

/// Sends a snapshot of 500 chunks over a network that reorders them. Returns the simulated time of the transfer.
async fn send_many_chunks(seed: u64, loss_permille: u64) -> Duration {
    let cluster = Cluster::new(seed, 2, |knobs| knobs.snapshot_part_bytes = 100);
    let client = cluster.bootstrap(1).await;
    for n in 0..500 {
        client.put(&format!("k{n}"), &"v".repeat(100)).await.unwrap();
    }
    add_learner(&client, "k", 202).await;
    until("a part", || cluster.has_parts(2, LEFT)).await;
    cluster.lose_messages(loss_permille);
    let start = tokio::time::Instant::now();
    until("the transfer", || !cluster.has_parts(2, LEFT)).await;
    let elapsed = start.elapsed();
    cluster.lose_messages(0);
    until("the installation", || applied(&cluster, 2) > 0).await;
    cluster.check_replicas_agree("k").await;
    elapsed
}

#[tokio::test(start_paused = true)]
async fn a_snapshot_does_not_take_a_round_trip_for_each_chunk() {
    let elapsed = send_many_chunks(20, 0).await;
    assert!(elapsed < Duration::from_millis(1500), "{elapsed:?}; reading a chunk takes 2 ms, and a round trip 4");
}

#[tokio::test(start_paused = true)]
async fn chunks_that_are_lost_among_others_are_resent() {
    assert!(send_many_chunks(21, 20).await > Duration::from_secs(2), "some chunk has timed out");
}

#[tokio::test(start_paused = true)]
async fn the_log_behind_a_snapshot_is_kept_until_that_has_arrived() {
    let (cluster, client) = begin_slowly(7).await;
    for _ in 0..80 {
        sleep(Duration::from_millis(100)).await;
        client.put("busy", "value").await.unwrap();
    }
    assert!(applied(&cluster, 2) + 2 >= applied(&cluster, 1), "it would need one snapshot after the other");
}

/// Overwrites one row with 2 MB a second, far beyond the limits of the log.
async fn write_heavily(client: &Client, seconds: u64) {
    for _ in 0..seconds * 10 {
        sleep(Duration::from_millis(100)).await;
        client.put("busy", &"v".repeat(200_000)).await.unwrap();
    }
}

#[tokio::test(start_paused = true)]
async fn one_snapshot_is_enough_although_the_log_exceeds_its_limits_meanwhile() {
    let (cluster, client) = begin_slowly(8).await;
    write_heavily(&client, 9).await;
    assert!(applied(&cluster, 2) + 2 >= applied(&cluster, 1), "it would need one snapshot after the other");
    assert!(cluster.log_bytes(1, &[LEFT]) <= LOG_TOTAL_BYTES, "the limits hold again");
}

/// After [`write_heavily`], a second snapshot would take minutes.
async fn until_caught_up_from_the_log(cluster: &Cluster) {
    until("catching up", || applied(cluster, 2) == applied(cluster, 1)).await;
}

#[tokio::test(start_paused = true)]
async fn the_log_behind_a_snapshot_is_kept_during_a_long_installation() {
    let (cluster, client) = begin_slowly(10).await;
    let install_slowly = async {
        cluster.slow_down(2, Duration::from_millis(20));
        until("accepting the snapshot", || cluster.is_installing(2, LEFT)).await;
        cluster.slow_down(2, Duration::from_secs(9));
        until("the installation", || applied(&cluster, 2) > 0).await;
        cluster.slow_down(2, Duration::from_millis(2));
    };
    tokio::join!(write_heavily(&client, 17), install_slowly);
    until_caught_up_from_the_log(&cluster).await;
}

/// When the receiver has the entries from the time of the transfer, the later ones exceed the limits too.
#[tokio::test(start_paused = true)]
async fn the_log_behind_a_snapshot_is_kept_for_a_receiver_that_gains_slowly() {
    let (cluster, client) = begin_slowly(11).await;
    cluster.delay_messages_to(2, Duration::from_millis(300));
    write_heavily(&client, 14).await;
    until_caught_up_from_the_log(&cluster).await;
}

#[tokio::test(start_paused = true)]
async fn the_log_behind_a_snapshot_is_given_up_if_its_receiver_responds_but_takes_no_entries() {
    let (cluster, client) = begin_slowly(12).await;
    cluster.lose_appends_to(&[2]);
    write_heavily(&client, 16).await;
    let kept = cluster.log_bytes(1, &[LEFT]);
    assert!(kept < 16_000_000, "{kept} bytes of 32 MB");
}

#[tokio::test(start_paused = true)]
async fn the_log_behind_a_snapshot_is_given_up_on_a_low_disk_or_with_its_receiver() {
    for is_disk_low in [true, false] {
        let (mut cluster, client) = begin_slowly(9).await;
        write_heavily(&client, 2).await;
        assert!(cluster.log_bytes(1, &[LEFT]) > LOG_TOTAL_BYTES);
        if is_disk_low {
            cluster.set_free_mib(1, 200);
            sleep(Duration::from_secs(3)).await;
        } else {
            cluster.crash(2);
            sleep(Duration::from_secs(60)).await;
            write_heavily(&client, 1).await;
        }
        assert!(cluster.log_bytes(1, &[LEFT]) <= LOG_TOTAL_BYTES, "low disk: {is_disk_low}");
    }
}

/// The transfer of the leader's earlier term is still running when it starts the next.
#[tokio::test(start_paused = true)]
async fn a_leader_that_is_elected_again_finishes_a_snapshot() {
    let cluster = Cluster::new(1, 3, |knobs| {
        knobs.snapshot_rate.set(20_000);
        knobs.snapshot_part_bytes = 2000;
    });
    let client = cluster.bootstrap(2).await;
    for n in 0..100 {
        client.put(&format!("k{n}"), &"v".repeat(1000)).await.unwrap();
    }
    let leader = cluster.leader("k").await;
    let follower = 3 - leader;
    cluster.cut(follower, 3, true);
    let add = vec![replica(3, 277, ReplicaRole::Learner)];
    client.admin("k", AdminRequest::ChangeReplicas { add, remove: vec![] }).await.unwrap();
    until("the first chunk", || cluster.has_parts(3, LEFT)).await;
    for to in [follower, leader] {
        client.admin("k", AdminRequest::TransferLeader { to: keyspace::NodeId(to) }).await.unwrap();
        sleep(Duration::from_secs(1)).await;
        assert_eq!(cluster.leader("k").await, to);
    }
    until("the snapshot", || cluster.replica(3, LEFT).is_some_and(|(_, applied)| applied > 0)).await;
}
