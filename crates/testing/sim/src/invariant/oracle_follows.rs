//! Timestamps are not behind the time that a majority of the voters' clocks has reached (protocol.md, rule 66).

use std::time::Duration;

use keyspace::{NodeId, SYSTEM_RANGE};
use rpc::range::ReplicaRole;

use crate::World;
use crate::cluster::SimCluster;

/// Enough for two rounds of readings, and for a change of the leader or of the voters.
const SECONDS_MAX: u32 = 30;

/// The leader's own clock counts while it is within a second of the median.
const TOLERANCE_MS: u64 = 2_000;

/// All voters of the system range must be running.
pub async fn check_oracle_follows(world: &World, cluster: &SimCluster) {
    let mut lag = None;
    for _ in 0..SECONDS_MAX {
        lag = lag_ms(cluster).await.or(lag);
        if lag.is_some_and(|ms| ms <= TOLERANCE_MS) {
            return;
        }
        world.sleep(Duration::from_secs(1)).await;
    }
    world.violation("oracle_follows", format!("timestamps stay {lag:?} ms behind the clocks"));
}

async fn lag_ms(cluster: &SimCluster) -> Option<u64> {
    let system = cluster.cluster_state()?.ranges.into_iter().find(|range| range.descriptor.id == SYSTEM_RANGE)?;
    let clock = |id: NodeId| cluster.nodes().find(|(_, node)| node.id() == id).map(|(_, node)| node.env().wall_ms());
    let voters = system.descriptor.replicas.iter().filter(|replica| replica.role == ReplicaRole::Voter);
    let mut clocks = voters.map(|voter| clock(voter.node)).collect::<Option<Vec<u64>>>()?;
    clocks.sort_unstable();
    let reached_ms = clocks[(clocks.len() - 1) / 2];
    let (number, node) = cluster.nodes().next()?;
    let client = node.txn().clone();
    let now = cluster.run_on(number, async move { client.timestamp().await }).await?.ok()?;
    Some(reached_ms.saturating_sub(now.at.unix_ms()))
}
