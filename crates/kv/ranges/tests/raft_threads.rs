//! The Raft threads carry the writes, and leave the same state as the log loop alone.

use std::time::Duration;

use futures::future::join_all;
use keyspace::{Key, Span};

use crate::cluster::{Cluster, with_leader};

const KEYS: [&str; 8] = ["a", "b", "c", "d", "n", "o", "x", "y"];
const ROUNDS: u64 = 20;

/// Writes to three ranges concurrently, and checks the result after a power loss. Returns the entries that the log loop of node 1
/// has applied meanwhile.
async fn write_concurrently(nodes: u64, threads: usize) -> u64 {
    let mut cluster = Cluster::new(1, nodes, |knobs| (knobs.raft_threads, knobs.turn_entries) = (threads, 1));
    let span = |start: &str, end: &str| Span::new(start.into(), end.into());
    cluster
        .bootstrap_ranges(nodes, &[(2, span("", "m")), (3, span("m", "w")), (4, Span::new("w".into(), Key::MAX))])
        .await;
    let client = &cluster.client();
    for key in KEYS {
        client.put(key, "first").await.unwrap();
    }
    (1..=nodes).for_each(|node| cluster.always(node, &["raft_thread_preempted", "proposals_are_not_merged"]));
    let before = cluster.counter(1, "log_entries_applied_serially");
    join_all(KEYS.map(|key| async move {
        for round in 1..=ROUNDS {
            client.put(key, &round.to_string()).await.unwrap();
            assert_eq!(client.get(key).await.unwrap(), Some(round.to_string()));
        }
    }))
    .await;
    let serially = cluster.counter(1, "log_entries_applied_serially") - before;
    (1..=nodes).for_each(|node| cluster.crash(node));
    crate::cluster::settle().await;
    (1..=nodes).for_each(|node| cluster.start(node));
    for key in KEYS {
        assert_eq!(client.get(key).await.unwrap(), Some(ROUNDS.to_string()));
        cluster.check_replicas_agree(key).await;
    }
    serially
}

#[tokio::test(start_paused = true)]
async fn the_log_loop_applies_only_what_its_ticks_meet() {
    let writes = KEYS.len() as u64 * ROUNDS;
    assert_eq!(write_concurrently(1, 0).await, writes);
    for (nodes, threads) in [(1, 1), (1, 4), (3, 4)] {
        let serially = write_concurrently(nodes, threads).await;
        assert!(serially <= writes / 5, "{serially} of {writes} entries with {threads} threads on {nodes} nodes");
    }
}

#[tokio::test(start_paused = true)]
async fn a_sync_that_was_expected_to_be_quick_stops_no_heartbeat() {
    let (cluster, client, leader) = with_leader(2).await;
    let term = cluster.elected(leader, 2);
    cluster.always(leader, &["sync_is_expected_to_be_quick"]);
    // Longer than a lease and the silence after which a follower campaigns, but the leader does not step down yet.
    cluster.slow_down(leader, Duration::from_millis(950));
    let reads = async {
        for _ in 0..8 {
            client.get("b").await.unwrap();
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        assert_eq!(cluster.leased(leader, 2), term);
    };
    let (written, ()) = tokio::join!(client.put("a", "2"), reads);
    written.unwrap();
    assert_eq!(cluster.elected(leader, 2), term);
}
