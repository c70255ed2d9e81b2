//! The commit takes its shortcuts only if the transaction's switch allows them.

use bytes::Bytes;
use env::{FastPathMode, FastPaths};
use keyspace::Key;
use kv_cluster::Cluster;
use txn::TxnOptions;

/// Commits a write to one range and a write to two. Returns how many of these commits took two rounds.
async fn two_round_commits(mode: FastPathMode) -> u64 {
    let env = kv_cluster::env();
    let cluster = Cluster::start(env.clone(), 3, [Key::from("m")]).await;
    let client = cluster.gateway();
    for keys in [&["a"][..], &["b", "x"]] {
        let txn = client.begin(TxnOptions { fast_paths: FastPaths::new(mode), ..TxnOptions::default() }).await.unwrap();
        for key in keys {
            txn.writes().put(Key::from(*key), Some(Bytes::new()), false).unwrap();
        }
        txn.commit().await.unwrap();
    }
    env.metrics().counted("txn_commits_two_rounds")
}

#[tokio::test(start_paused = true)]
async fn the_mode_chooses_the_commit_protocol() {
    assert_eq!(two_round_commits(FastPathMode::On).await, 0);
    assert_eq!(two_round_commits(FastPathMode::Off).await, 2);
    assert_eq!(two_round_commits(FastPathMode::Eager).await, 1);
}
