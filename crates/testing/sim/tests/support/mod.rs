//! A cluster without faults, whose leaders are where a test expects them.

use std::time::Duration;

use env::Knobs;
use keyspace::{Key, TableId, table_span};
use sim::{ClockFaults, Gateway, SimCluster, World};

pub const MINUTE: Duration = Duration::from_secs(60);

pub fn key(name: &str) -> Key {
    let start = table_span(TableId(1000)).start;
    Key::from([&start[..], name.as_bytes()].concat())
}

/// Three nodes, of which the first leads the system range, the second that of `a` and the third that of `z`.
pub async fn form(world: &World, knobs: Knobs) -> SimCluster {
    let cluster = SimCluster::new(world, knobs, &[ClockFaults::default(); 3]);
    for node in 0..3 {
        cluster.start(node);
        until(world, "starting", || cluster.gateways().get(node).is_some()).await;
    }
    assert!(cluster.until_whole(3, MINUTE).await, "{}", cluster.describe());
    let client = gateway(&cluster, 0).txn;
    let split = cluster.run_on(0, async move { client.split_at(key("m")).await }).await;
    assert_eq!(split, Some(Ok(())));
    assert!(cluster.until_whole(3, MINUTE).await, "{}", cluster.describe());
    let places = [(0, Key::MIN), (1, key("a")), (2, key("z"))];
    until(world, "spreading the leaders", || {
        let Some(cluster_state) = cluster.cluster_state() else { return false };
        places.iter().all(|(node, key)| {
            let range = cluster_state.ranges.iter().find(|range| range.descriptor.spans.contains(key));
            let to = cluster.node(*node).map(|node| node.id());
            let is_there = range.is_some_and(|range| range.leader == to);
            if !is_there && let Some(to) = to {
                let (client, key) = (gateway(&cluster, 0).txn, key.clone());
                let moving = async move { drop(client.move_leader(&key, to).await) };
                gateway(&cluster, 0).host.spawn("move a leader", Box::pin(moving));
            }
            is_there
        })
    })
    .await;
    cluster
}

async fn until(world: &World, what: &str, mut is_so: impl FnMut() -> bool) {
    for _ in 0..120 {
        if is_so() {
            return;
        }
        world.sleep(Duration::from_millis(500)).await;
    }
    panic!("{what} takes too long");
}

pub fn gateway(cluster: &SimCluster, node: usize) -> Gateway {
    cluster.gateways().get(node).expect("the node takes clients")
}
