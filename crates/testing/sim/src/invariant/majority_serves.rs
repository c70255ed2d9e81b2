//! A connected majority serves a write on every range while the failed node stays down.

use std::time::Duration;

use bytes::Bytes;
use keyspace::{Key, Span, SpanSet};

use crate::World;
use crate::cluster::SimCluster;

/// The time after which a write is tried at another leader.
const ATTEMPT: Duration = Duration::from_secs(3);
const PAUSE: Duration = Duration::from_millis(100);

/// Every range must have a majority of intact voters on the running nodes. `limit` bounds the time lost to failed writes.
pub async fn check_majority_serves(world: &World, cluster: &SimCluster, limit: Duration) {
    let (mut left, mut deadline) = (SpanSet::from(Span::all()), world.elapsed() + limit);
    while !left.is_empty() {
        let (key, began) = (left.start().clone(), world.elapsed());
        let written = tokio::select! {
            biased;
            written = write_to_range(cluster, &key) => written,
            () = world.sleep(ATTEMPT) => None,
        };
        match written {
            Some(spans) => (left, deadline) = (left.difference(&spans), deadline + (world.elapsed() - began)),
            None if world.elapsed() < deadline => world.sleep(PAUSE).await,
            None => {
                return world.violation(
                    "majority_serves",
                    format!("the range of {key} takes no write: {}", cluster.describe()),
                );
            }
        }
    }
    world.milestone("a majority serves every range");
}

/// Writes a metadata key, which no workload sees, through a leader that serves clients. Returns the spans of its range.
pub async fn write_to_range(cluster: &SimCluster, key: &Key) -> Option<SpanSet> {
    let (node, store, descriptor, term) = cluster.nodes().find_map(|(number, node)| {
        let (descriptor, _) = node.store().lookup(key)?;
        let view = node.store().leader_view(descriptor.id).filter(|view| view.serves)?;
        Some((number, node.store().clone(), descriptor, view.term))
    })?;
    let range = descriptor.id;
    let write = async move { store.put_metadata(range, term, "liveness".into(), Bytes::new()).await };
    cluster.run_on(node, write).await?.ok().map(|()| descriptor.spans.clone())
}
