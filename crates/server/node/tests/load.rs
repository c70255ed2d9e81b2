//! Load as estimated processor time: what it counts, and that it spreads.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use keyspace::{RangeId, SYSTEM_RANGE};

use node::Cluster;
use rpc::cluster::{ClusterReply, ClusterRequest};
use rpc::load::ClusterLoads;
use rpc::range::RangeDescriptor;

use crate::cluster::{ask, key, options, read, start_in_virtual_time, write};
use crate::host::TestHost;

const ROWS: usize = 200;

async fn loads(cluster: &Cluster) -> ClusterLoads {
    cluster.node(0).placement().leader().loads(Duration::from_secs(10)).await.unwrap()
}

async fn data_ranges(cluster: &Cluster) -> Vec<RangeDescriptor> {
    let Ok(ClusterReply::ClusterState(state)) = ask(cluster, ClusterRequest::ClusterState).await else {
        panic!("the cluster's state is unavailable")
    };
    state.ranges.into_iter().map(|range| range.descriptor).filter(|range| range.id != SYSTEM_RANGE).collect()
}

/// Writes scattered rows through all nodes in turn, at most 100 times a second.
async fn write_rows(cluster: &Cluster, nodes: usize, count: usize) {
    for number in 0..count {
        write(cluster, number % nodes, &format!("{:03}", (number * 77 + number / ROWS) % ROWS), "1").await;
        tokio::time::sleep(Duration::from_millis(10)).await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_busy_range_is_spread_over_five_nodes() {
    let mut options = options(3);
    // It is above the rate of keys, and only lowers the floor.
    options.knobs.range_load_max.set(1_000);
    options.knobs.range_load_seconds = 3;
    let mut cluster = start_in_virtual_time(options).await;
    for _ in 0..2 {
        cluster.grow().await.unwrap();
    }
    for round in 0.. {
        write_rows(&cluster, 5, 500).await;
        let Ok(ClusterReply::ClusterState(state)) = ask(&cluster, ClusterRequest::ClusterState).await else { continue };
        let ranges = state.ranges.iter().filter(|range| range.descriptor.id != SYSTEM_RANGE);
        let leaders: BTreeSet<_> = ranges.filter_map(|range| range.leader).collect();
        let nodes: Vec<u64> = loads(&cluster).await.nodes.into_iter().map(|(_, load)| load).collect();
        let mean = nodes.iter().sum::<u64>() / 5;
        if leaders.len() >= 4 && mean > 0 && nodes.iter().all(|load| 10 * load <= 13 * mean) {
            break;
        }
        assert!(round < 20, "the leaders are {leaders:?}, and the loads {nodes:?}");
    }
    cluster.shut_down().await;
}

#[tokio::test(start_paused = true)]
async fn a_load_below_the_floor_is_split_only_if_it_saturates_a_node() {
    for (host, is_split) in [(TestHost::new(1), false), (TestHost::saturated(1), true)] {
        let mut options = options(5);
        // The floor is 40 ms a second.
        options.knobs.range_load_max.set(200_000);
        options.knobs.range_load_seconds = 3;
        let cluster = Cluster::start_on(Arc::new(host), options).await.unwrap();
        write_rows(&cluster, 5, 1_500).await;
        assert_eq!(data_ranges(&cluster).await.len() > 1, is_split, "{:?}", loads(&cluster).await.nodes);
        cluster.shut_down().await;
    }
}

#[tokio::test(start_paused = true)]
async fn a_write_weighs_more_than_a_read() {
    let cluster = start_in_virtual_time(options(3)).await;
    cluster.node(0).txn().split_at(key("m")).await.unwrap();
    for _ in 0..100 {
        read(&cluster, 0, "a").await;
        write(&cluster, 0, "z", "1").await;
        tokio::time::sleep(Duration::from_millis(100)).await;
    }
    let written = cluster.node(0).txn().describe(&key("z")).await.unwrap().id;
    let ranges = loads(&cluster).await.ranges;
    let load = |id: RangeId| ranges.iter().find(|range| range.range == id).map_or(0, |range| range.load);
    assert!(load(RangeId(2)) > 0 && load(written) > 5 * load(RangeId(2)), "{ranges:?}");
    cluster.shut_down().await;
}
