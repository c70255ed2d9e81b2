//! The first timestamp of a new oracle is the time of day, however the previous one has ended.

use std::time::Duration;

use env::Knobs;
use keyspace::{Key, Timestamp};
use sim::{SimCluster, World};

use crate::support::{MINUTE, form, gateway};

/// Fetches a timestamp at `node`, and checks it against the clock and the one before.
async fn check_timestamp(cluster: &SimCluster, node: usize, last: &mut Timestamp) {
    let node_ms = || cluster.node(node).unwrap().env().wall_ms();
    let (client, asked_ms) = (gateway(cluster, node).txn, node_ms());
    let at = cluster.run_on(node, async move { client.timestamp().await }).await.unwrap().unwrap().at;
    assert!(at > std::mem::replace(last, at));
    assert!((asked_ms..=node_ms()).contains(&at.unix_ms()), "{} at {}", at.unix_ms(), node_ms());
}

fn oracle(cluster: &SimCluster) -> Option<usize> {
    cluster.nodes().find(|(_, node)| node.placement().cluster_state().is_some()).map(|(number, _)| number)
}

#[test]
fn transfers_neither_advance_timestamps_nor_wait_for_the_clock() {
    World::run(1, |world| async move {
        let (cluster, mut last) = (form(&world, Knobs::default()).await, Timestamp::ZERO);
        for to in [1, 2, 0, 1, 2] {
            world.sleep(Duration::from_secs(1)).await;
            check_timestamp(&cluster, to, &mut last).await;
            let (client, id) = (gateway(&cluster, to).txn, cluster.id(to).unwrap());
            let moving = async move { drop(client.move_leader(&Key::MIN, id).await) };
            gateway(&cluster, to).host.spawn("move the oracle", Box::pin(moving));
            // The bound is at least half a second ahead.
            world.sleep(Duration::from_millis(300)).await;
            assert_eq!(oracle(&cluster), Some(to));
            check_timestamp(&cluster, to, &mut last).await;
        }
        cluster.end();
    });
}

#[test]
fn crashes_do_not_advance_timestamps() {
    World::run(2, |world| async move {
        // Elections end long before the clock reaches the bound.
        let knobs = Knobs { raft_tick: Duration::from_millis(20), ..Knobs::default() };
        let (cluster, mut last) = (form(&world, knobs).await, Timestamp::ZERO);
        for _ in 0..3 {
            let crashed = oracle(&cluster).unwrap();
            check_timestamp(&cluster, crashed, &mut last).await;
            cluster.crash(crashed);
            check_timestamp(&cluster, (crashed + 1) % 3, &mut last).await;
            cluster.revive(crashed);
            while cluster.gateways().get(crashed).is_none() || oracle(&cluster).is_none() {
                world.sleep(Duration::from_millis(100)).await;
            }
            assert!(cluster.until_whole(3, MINUTE).await);
        }
        cluster.end();
    });
}
