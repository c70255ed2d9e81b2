//! A day of the node's traffic, in memory: statements, their latency, and the load on the key space.
//!
//! Each node samples itself every [`SAMPLE_MS`]. The node that serves a console fetches the new samples of the others,
//! and keeps them, so the history of a node stays in the charts after the node has died. Nothing here needs a quorum.

mod history;
mod keys;
mod series;

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use env::Env;
use env::sync::Mutex;
use futures::future::join_all;
use keyspace::{Key, NodeId};
use ranges::replica::load::Window;
use rpc::cluster::{ClusterReply, ClusterRequest, TrafficSample};
use rpc::{Network, Request, Response};
use sql::session::Server;
use tokio::sync::watch;

use self::history::History;
use self::keys::KeyCounts;
pub use self::series::{Columns, Heatmap, Throughput, Totals};

const SAMPLE_MS: u64 = 2_000;

pub struct Traffic {
    env: Env,
    node: NodeId,
    /// The load since the last sample.
    keys: Mutex<KeyCounts>,
    histories: Mutex<BTreeMap<NodeId, History>>,
}

impl Traffic {
    pub fn new(env: Env, node: NodeId) -> Traffic {
        Traffic { env, node, keys: Mutex::default(), histories: Mutex::default() }
    }

    /// Counts the load of a range that this node leads.
    pub fn record_load(&self, range_start: &Key, window: &Window) {
        self.keys.lock().add(range_start, window);
    }

    pub async fn run(self: Arc<Traffic>, sql: Arc<Server>, mut stopping: watch::Receiver<bool>) {
        let boundary = |wall_ms: u64| (wall_ms + SAMPLE_MS / 4) / SAMPLE_MS * SAMPLE_MS;
        let (mut start_ms, mut before) = (boundary(self.env.wall_ms()), sql.totals());
        loop {
            let pause = (start_ms + SAMPLE_MS).saturating_sub(self.env.wall_ms()).clamp(1, 2 * SAMPLE_MS);
            tokio::select! {
                biased;
                _stopped = stopping.wait_for(|stopping| *stopping) => return,
                () = self.env.sleep(Duration::from_millis(pause)) => {}
            }
            let (end_ms, totals) = (boundary(self.env.wall_ms()), sql.totals());
            let buckets = totals.latency.buckets.iter().zip(&before.latency.buckets);
            let mut latency: Vec<u64> = buckets.map(|(now, before)| now.saturating_sub(*before)).collect();
            latency.truncate(latency.iter().rposition(|count| *count > 0).map_or(0, |last| last + 1));
            let (segments, hot_keys) = std::mem::take(&mut *self.keys.lock()).finish();
            let sample = TrafficSample {
                // The wall clock may have been set back.
                start_ms: start_ms.min(end_ms.saturating_sub(SAMPLE_MS)),
                end_ms,
                statements: totals.statements().saturating_sub(before.statements()),
                errors: totals.errors.saturating_sub(before.errors),
                latency,
                sessions: sql.session_count() as u64,
                segments,
                hot_keys,
            };
            self.histories.lock().entry(self.node).or_default().extend(vec![sample]);
            (start_ms, before) = (end_ms, totals);
        }
    }

    /// This node's samples that end after `after_ms`.
    pub fn own_samples(&self, after_ms: u64) -> Vec<TrafficSample> {
        self.histories.lock().get(&self.node).map_or_else(Vec::new, |history| history.after(after_ms).to_vec())
    }

    /// Fetches the new samples of those `nodes` that respond promptly. It needs cluster version 6.
    pub async fn fetch(&self, nodes: impl Iterator<Item = NodeId>, network: &dyn Network) {
        join_all(nodes.filter(|node| *node != self.node).map(|node| self.fetch_from(node, network))).await;
    }

    async fn fetch_from(&self, node: NodeId, network: &dyn Network) {
        let after_ms = self.histories.lock().get(&node).map_or(0, History::end_ms).min(self.env.wall_ms());
        let call = network.call(node, Request::Cluster(ClusterRequest::Traffic { after_ms }));
        let response = self.env.timeout(self.env.knobs().node_heartbeat, call).await;
        if let Some(Ok(Response::Cluster(Ok(ClusterReply::Traffic { samples })))) = response {
            self.histories.lock().entry(node).or_default().extend(samples);
        }
    }

    /// The columns of a chart of the last `seconds`. The newest interval is left out until all nodes have sampled it.
    pub fn columns(&self, seconds: u64) -> Columns {
        let end_ms = self.env.wall_ms().saturating_sub(SAMPLE_MS / 2) / SAMPLE_MS * SAMPLE_MS;
        let span_ms = seconds.saturating_mul(1000).clamp(SAMPLE_MS, history::RETENTION_MS);
        Columns::new(end_ms, span_ms, history::resolution_ms(span_ms))
    }

    pub fn throughput(&self, columns: Columns) -> Throughput {
        Throughput::of(columns, &samples_in(&self.histories.lock(), columns))
    }

    pub fn heatmap(&self, columns: Columns) -> Heatmap {
        Heatmap::of(columns, &samples_in(&self.histories.lock(), columns))
    }
}

fn samples_in(histories: &BTreeMap<NodeId, History>, columns: Columns) -> Vec<(NodeId, &TrafficSample)> {
    let of_nodes = histories.iter().map(|(node, history)| (*node, history.after(columns.start_ms)));
    of_nodes.flat_map(|(node, samples)| samples.iter().map(move |sample| (node, sample))).collect()
}
