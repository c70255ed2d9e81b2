//! The traffic of the nodes: statements, their latency, and the load on the key space.

use std::collections::BTreeMap;

use env::Env;
use env::sync::Mutex;
use futures::future::join_all;
use keyspace::{NodeId, SpanSet};
use monitor::Totals;
use ranges::replica::load::Window;
use rpc::cluster::{ClusterReply, ClusterRequest, TrafficSample};
use rpc::{Network, Request, Response};

use super::history::{self, History, SAMPLE_MS, Sample};
use super::keys::KeyCounts;
use super::series::{Columns, Heatmap, Throughput};

impl Sample for TrafficSample {
    fn start_ms(&self) -> u64 {
        self.start_ms
    }

    fn end_ms(&self) -> u64 {
        self.end_ms
    }

    fn absorb(&mut self, later: &TrafficSample) {
        (self.end_ms, self.sessions) = (later.end_ms, later.sessions);
        self.statements += later.statements;
        self.errors += later.errors;
        self.latency.resize(self.latency.len().max(later.latency.len()), 0);
        self.latency.iter_mut().zip(&later.latency).for_each(|(sum, count)| *sum += count);
        let mut keys = KeyCounts::default();
        keys.add_sample(self);
        keys.add_sample(later);
        (self.segments, self.hot_keys) = keys.finish();
    }
}

pub struct Traffic {
    env: Env,
    node: NodeId,
    /// The load since the last sample.
    keys: Mutex<KeyCounts>,
    histories: Mutex<BTreeMap<NodeId, History<TrafficSample>>>,
}

impl Traffic {
    pub fn new(env: Env, node: NodeId) -> Traffic {
        Traffic { env, node, keys: Mutex::default(), histories: Mutex::default() }
    }

    /// Counts the load of a range that this node leads.
    pub fn record_load(&self, spans: &SpanSet, window: &Window) {
        self.keys.lock().add(spans, window);
    }

    /// Samples an interval in which this node's totals have grown from `before` to `totals`.
    pub(super) fn sample(&self, start_ms: u64, end_ms: u64, before: &Totals, totals: &Totals, sessions: usize) {
        let buckets = totals.latency.buckets.iter().zip(&before.latency.buckets);
        let mut latency: Vec<u64> = buckets.map(|(now, before)| now.saturating_sub(*before)).collect();
        latency.truncate(latency.iter().rposition(|count| *count > 0).map_or(0, |last| last + 1));
        let (segments, hot_keys) = std::mem::take(&mut *self.keys.lock()).finish();
        self.add_own(vec![TrafficSample {
            start_ms,
            end_ms,
            statements: totals.statements().saturating_sub(before.statements()),
            errors: totals.errors.saturating_sub(before.errors),
            latency,
            sessions: sessions as u64,
            segments,
            hot_keys,
        }]);
    }

    pub(super) fn add_own(&self, samples: Vec<TrafficSample>) {
        self.histories.lock().entry(self.node).or_default().extend(samples);
    }

    /// This node's samples that end after `after_ms`.
    pub fn own_samples(&self, after_ms: u64) -> Vec<TrafficSample> {
        self.histories.lock().get(&self.node).map_or_else(Vec::new, |history| history.after(after_ms).to_vec())
    }

    /// Fetches the new samples of those `nodes` that respond promptly.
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

fn samples_in(histories: &BTreeMap<NodeId, History<TrafficSample>>, columns: Columns) -> Vec<(NodeId, &TrafficSample)> {
    let of_nodes = histories.iter().map(|(node, history)| (*node, history.after(columns.start_ms)));
    of_nodes.flat_map(|(node, samples)| samples.iter().map(move |sample| (node, sample))).collect()
}
