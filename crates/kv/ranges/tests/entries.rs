//! The cost of concurrent writes in log entries.

use futures::future::join_all;

use crate::cluster::{Cluster, settle};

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
