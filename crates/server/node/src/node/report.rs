//! The state of the cluster as this node knows it.

use std::collections::BTreeMap;
use std::time::Duration;

use futures::future::{join_all, join5};
use keyspace::{NodeId, Timestamp};
use maintenance::history::name_holders;
use monitor::proto::ResourceSample;
use rpc::cluster::{ClusterReply, ClusterRequest, ClusterState, RangeSummary, ReplicaStatus};
use serde_json::Value;
use timeline::{Collector, Traffic};
use types::Oid;

use super::Node;
use crate::status::StatusInput;
use crate::status::key_labels::KeyLabels;

/// After this many heartbeats without a response, pages stop waiting for the system range's leader.
const MISSED_HEARTBEATS_MAX: u32 = 4;

impl Node {
    /// Nodes and ranges as far as this node knows, without sending a message.
    pub fn cluster_state(&self) -> ClusterState {
        self.0
            .placement
            .cluster_state()
            .unwrap_or_else(|| ClusterState { nodes: self.0.peers.list(), ranges: self.local_ranges() })
    }

    /// The content of `/status.json`: what this node can find out, and which nodes respond at this moment.
    pub async fn status(&self) -> Value {
        self.status_for(None).await
    }

    /// Like [`Node::status`], with only those column values in keys that `role` may read.
    pub(crate) async fn status_for(&self, role: Option<Oid>) -> Value {
        let catalog = self.0.sql.catalogs().newest().unwrap_or_default();
        self.with_status_input(true, |input| input.to_json(&KeyLabels::new(&catalog, role))).await
    }

    /// The status for the console's first page.
    pub(crate) async fn overview(&self) -> Value {
        let is_unchecked = !self.0.checks.findings().is_known;
        self.with_status_input(is_unchecked, |input| input.overview()).await
    }

    /// The cluster's state from the system range's leader, if it responds promptly. Only the leader knows all ranges and the
    /// decommissioned nodes. The ranges are in the order of their lowest keys.
    pub(crate) async fn best_cluster_state(&self) -> ClusterState {
        let mut cluster_state = match self.ask_leader(|| ClusterRequest::ClusterState).await {
            Some(ClusterReply::ClusterState(cluster_state)) => cluster_state,
            _ => self.cluster_state(),
        };
        cluster_state.ranges.sort_by(|a, b| a.descriptor.spans.start().cmp(b.descriptor.spans.start()));
        cluster_state
    }

    pub(crate) async fn loads(&self) -> Option<peers::Loads> {
        if !self.hears_leader() {
            return None;
        }
        crate::status::loads::fetch(&self.0.env, &self.0.placement).await
    }

    /// What this node has collected of the processors, memory and disks of all nodes, including the dead ones.
    pub fn resource_samples(&self, after_ms: u64) -> BTreeMap<NodeId, Vec<ResourceSample>> {
        self.0.timeline.resources(after_ms)
    }

    pub(crate) fn timeline(&self) -> &Collector {
        &self.0.timeline
    }

    pub(crate) fn traffic(&self) -> &Traffic {
        &self.0.traffic
    }

    /// The traffic of the cluster, with the latest samples of the nodes that respond.
    pub(crate) async fn cluster_traffic(&self) -> &Traffic {
        let live = self.0.peers.list().into_iter().filter(|info| info.live);
        self.0.traffic.fetch(live.map(|info| info.node), &*self.0.transport).await;
        &self.0.traffic
    }

    /// True if the system range's leader has responded to one of the last heartbeats.
    pub(crate) fn hears_leader(&self) -> bool {
        self.silence().is_some_and(|silence| silence < self.0.env.knobs().node_heartbeat * MISSED_HEARTBEATS_MAX)
    }

    /// True if the system range's leader has been silent for longer than any election takes.
    pub(crate) fn has_lost_quorum(&self) -> bool {
        self.silence().is_none_or(|silence| silence >= self.0.env.knobs().node_expiry)
    }

    /// The time since the system range's leader last responded; `None` if it never has.
    fn silence(&self) -> Option<Duration> {
        self.0.contact.last().map(|last| self.0.env.now().since(last))
    }

    async fn ask_leader(&self, request: fn() -> ClusterRequest) -> Option<ClusterReply> {
        if !self.hears_leader() {
            return None;
        }
        let limit = self.0.env.knobs().node_heartbeat;
        self.0.env.timeout(limit, self.0.placement.leader().ask_within(limit, request)).await?.ok()
    }

    /// The best known state, in which only nodes that respond now are live.
    async fn checked_cluster_state(&self) -> ClusterState {
        let mut cluster_state = self.best_cluster_state().await.as_observed(self.0.env.knobs().node_expiry);
        let responses = join_all(cluster_state.nodes.iter().map(|info| self.0.quorums.greet(info.node))).await;
        for (info, response) in cluster_state.nodes.iter_mut().zip(responses) {
            // The view of a leader that has fallen silent is stale.
            info.live = response == Some(true) && (info.live || self.has_lost_quorum());
            if !info.live && !self.hears_leader() {
                info.silent_ms = info.silent_ms.max(self.silence().unwrap_or_default().as_millis() as u64);
            }
        }
        cluster_state
    }

    /// Names the holders that keep history beyond the retention. While a disk is low, it names all holders.
    async fn history_note(&self) -> Option<String> {
        let ClusterReply::Retention(retention) = self.ask_leader(|| ClusterRequest::Retention(Box::default())).await?
        else {
            return None;
        };
        if self.0.contact.low_disks().is_empty() {
            return name_holders(&retention, Timestamp(retention.expired));
        }
        Some(format!("{} `cairn range collect-garbage` frees what is not held.", self.0.history.explain(&retention)))
    }

    /// Unless it `checks_now`, the problems are those of the last round of checks.
    async fn with_status_input(&self, checks_now: bool, render: impl FnOnce(&StatusInput<'_>) -> Value) -> Value {
        let check = async {
            if checks_now && self.hears_leader() && self.gateway().is_some() {
                self.0.checks.refresh(self.0.env.knobs().rpc_timeout).await;
            }
        };
        let (cluster_state, modes, history, oracle_silence, ()) = join5(
            self.checked_cluster_state(),
            self.ask_leader(|| ClusterRequest::NodeModes),
            self.history_note(),
            self.oracle_silence(),
            check,
        )
        .await;
        let modes = if let Some(ClusterReply::NodeModes { modes }) = modes { modes } else { Vec::new() };
        render(&StatusInput {
            cluster_state: &cluster_state,
            modes: &modes,
            localities: &self.0.contact.localities(),
            must_survive_region: self.0.sql.settings.survives_region(),
            low_disks: &self.0.contact.low_disks(),
            slow_nodes: &self.0.contact.slow_nodes(self.0.env.now()),
            saturated: &self.0.checks.saturated_nodes(),
            history,
            problems: &self.0.checks.problems(),
            is_recovered: !self.0.store.lost_nodes().is_empty(),
            silence: self.silence(),
            oracle_silence,
            expiry: self.0.env.knobs().node_expiry,
            not_ready: self.ready().err(),
            node: self.id(),
            version: self.0.contact.version(),
        })
    }

    fn local_ranges(&self) -> Vec<RangeSummary> {
        let summary = |status: ReplicaStatus| {
            let leader = self.0.store.leader_view(status.descriptor.id).and_then(|view| view.leader);
            RangeSummary { leader, size_bytes: status.size_bytes, keys: status.keys, descriptor: status.descriptor }
        };
        self.0.store.statuses().into_iter().map(summary).collect()
    }
}
