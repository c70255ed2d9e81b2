//! The cost of concurrent writes in log entries, packets and syncs.

use std::sync::atomic::Ordering;
use std::time::Duration;

use futures::future::join_all;

use crate::cluster::{Cluster, settle, split, with_leader};

const WRITERS: u64 = 12;

/// Writes a row for each writer at the same moment, and checks them after a power loss. Returns the count of their entries.
async fn count_entries(mut cluster: Cluster, nodes: u64, choices: &[&'static str]) -> u64 {
    let client = &cluster.bootstrap(nodes).await;
    client.put("a", "first").await.unwrap();
    let leader = cluster.leader("a").await;
    cluster.always(leader, choices);
    let before = cluster.counter(leader, "log_entries_synced");
    let rows: Vec<(String, String)> = (0..WRITERS).map(|row| (format!("k{row:02}"), format!("{row:0200}"))).collect();
    join_all(rows.iter().map(|(key, value)| async move { client.put(key, value).await.unwrap() })).await;
    settle().await;
    let entries = cluster.counter(leader, "log_entries_synced") - before;
    assert_eq!(client.scan("k", "l").await.unwrap(), rows);
    cluster.check_replicas_agree("k").await;
    cluster.restart_all(nodes).await;
    assert_eq!(client.scan("k", "l").await.unwrap(), rows);
    entries
}

#[tokio::test(start_paused = true)]
async fn concurrent_writes_share_an_entry() {
    for (nodes, threads) in [(1, 0), (1, 1), (3, 0), (3, 4)] {
        let cluster = || Cluster::new(1, nodes, |knobs| (knobs.raft_threads, knobs.turn_entries) = (threads, 1));
        assert_eq!(count_entries(cluster(), nodes, &[]).await, 1);
        assert_eq!(count_entries(cluster(), nodes, &["proposals_are_not_merged"]).await, WRITERS);
    }
}

#[tokio::test(start_paused = true)]
async fn a_merged_entry_keeps_the_size_limit() {
    // Four of the rows fit.
    let cluster = Cluster::new(2, 3, |knobs| knobs.entry_bytes_max = 1000);
    assert_eq!(count_entries(cluster, 3, &[]).await, WRITERS / 4);
}

#[tokio::test(start_paused = true)]
async fn the_ranges_of_a_turn_share_one_urgent_batch_and_one_sync() {
    const KEYS: [&str; 4] = ["a", "g", "n", "u"];
    const ROUNDS: u64 = 30;
    let (cluster, client, leader) = with_leader(3).await;
    for (right, key) in (3..).zip(&KEYS[1..]) {
        split(&client, key, right).await;
        assert_eq!(cluster.leader(key).await, leader);
    }
    tokio::time::sleep(Duration::from_secs(1)).await;
    let counts = || (cluster.world.urgent_batches.load(Ordering::SeqCst), cluster.calls(leader).count("sync") as u64);
    let (before, began) = (counts(), tokio::time::Instant::now());
    for _ in 0..ROUNDS {
        assert!(join_all(KEYS.map(|key| client.put(key, "value"))).await.iter().all(Result::is_ok));
        settle().await;
    }
    let (batches, syncs) = (counts().0 - before.0, counts().1 - before.1);
    assert_eq!(syncs, ROUNDS);
    // The first turn after a tick sends to both followers at once.
    let ticks = 1 + began.elapsed().as_millis() as u64 / 100;
    assert!(batches <= ROUNDS + ticks + 1, "{batches} batches in {ROUNDS} rounds and {ticks} ticks");
}
