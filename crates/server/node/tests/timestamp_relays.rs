//! The requests for timestamps in a cluster of fifty nodes.

use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use env::Knobs;
use futures::future::join_all;
use node::Cluster;
use rpc::cluster::ClusterRequest;
use rpc::{Fate, Request};
use tokio::time::{Instant, sleep};

use crate::sql_client::start_cluster;

const NODES: usize = 50;
const TIME: Duration = Duration::from_millis(600);

/// Each node fetches timestamps for [`TIME`], while each message takes a millisecond. Returns the count of the timestamps, and of the
/// requests to the oracle.
async fn fetch_on_all_nodes(cluster: &Cluster, relays_work: bool) -> (u64, u64) {
    let to_oracle = Arc::new(AtomicU64::new(0));
    let counted = to_oracle.clone();
    cluster.network().set_message_filter(move |passage| match passage.request {
        Some(Request::Cluster(ClusterRequest::RelayTimestamps { .. })) if !relays_work => Fate::Drop,
        Some(Request::Cluster(request)) if request.is_for_timestamps() => {
            let is_for_relay = matches!(request, ClusterRequest::RelayTimestamps { .. });
            counted.fetch_add(u64::from(!is_for_relay && !passage.is_answer), Relaxed);
            Fate::Delay(Duration::from_millis(1))
        }
        _ => Fate::Deliver,
    });
    let (highest, began) = (AtomicU64::new(0), Instant::now());
    let fetch = async |index: usize| {
        let mut count = 0;
        while began.elapsed() < TIME {
            let before = highest.load(Relaxed);
            let fresh = cluster.node(index).placement().timestamps().fresh().await.unwrap().first.0;
            assert!(fresh > before, "{fresh} was issued after {before}");
            highest.fetch_max(fresh, Relaxed);
            count += 1;
            sleep(Duration::from_millis((index as u64 + count) % 3)).await;
        }
        count
    };
    let fetched = join_all((0..NODES).map(fetch)).await;
    assert!(fetched.iter().all(|count| *count > 20), "{fetched:?}");
    (fetched.iter().sum(), to_oracle.load(Relaxed))
}

#[tokio::test(start_paused = true)]
async fn relays_bound_the_requests_to_the_oracle_and_may_fail() {
    let cluster = start_cluster(NODES, Knobs::default()).await;
    sleep(Duration::from_secs(2)).await;
    let (timestamps, requests) = fetch_on_all_nodes(&cluster, true).await;
    let of_seven_relays = 7 * TIME.as_millis() as u64;
    assert!(requests <= of_seven_relays + NODES as u64 && 2 * requests < timestamps, "{requests} for {timestamps}");
    fetch_on_all_nodes(&cluster, false).await;
}
