//! The state of the cluster as this node knows it.

use std::time::Duration;

use futures::future::{join, join_all};
use keyspace::cluster_version::V6;
use rpc::cluster::{ClusterReply, ClusterRequest, NodeMode, RangeSurvey, ReplicaStatus, Survey};
use serde_json::Value;
use types::Oid;

use super::Node;
use crate::key_labels::KeyLabels;
use crate::status::Outlook;
use crate::traffic::Traffic;

/// After this many heartbeats without a response, pages stop waiting for the system range's leader.
const MISSED_HEARTBEATS_MAX: u32 = 4;

impl Node {
    /// Nodes and ranges as far as this node knows, without sending a message.
    pub fn survey(&self) -> Survey {
        self.0.placement.survey().unwrap_or_else(|| Survey { nodes: self.0.peers.list(), ranges: self.local_ranges() })
    }

    /// The content of `/status.json`: what this node can find out, and which nodes respond at this moment.
    pub async fn status(&self) -> Value {
        self.status_for(None).await
    }

    /// Like [`Node::status`], with only those column values in keys that `role` may read.
    pub(crate) async fn status_for(&self, role: Option<Oid>) -> Value {
        let survey = self.checked_survey().await;
        let catalog = self.0.sql.catalogs().newest().unwrap_or_default();
        self.with_outlook(&survey, |outlook| outlook.to_json(&KeyLabels::new(&catalog, role)))
    }

    /// The status for the console's first page.
    pub(crate) async fn overview(&self) -> Value {
        let (survey, modes) = join(self.checked_survey(), self.ask_leader(|| ClusterRequest::NodeModes)).await;
        let mut overview = self.with_outlook(&survey, |outlook| outlook.overview());
        let modes = if let Some(ClusterReply::NodeModes { modes }) = modes { modes } else { Vec::new() };
        for (at, info) in survey.nodes.iter().enumerate().filter(|(_, info)| info.live) {
            overview["nodes"][at]["state"] = match modes.iter().find(|it| it.node == info.node).map(|it| it.mode) {
                Some(NodeMode::Draining { .. }) => "draining".into(),
                Some(NodeMode::Decommissioning) => "leaving".into(),
                Some(NodeMode::Active) | None => continue,
            };
        }
        overview
    }

    /// The survey of the system range's leader, if it responds promptly. Only the leader knows all ranges and the
    /// decommissioned nodes. The ranges are in key order.
    pub(crate) async fn best_survey(&self) -> Survey {
        let mut survey = match self.ask_leader(|| ClusterRequest::Survey).await {
            Some(ClusterReply::Survey(survey)) => survey,
            _ => self.survey(),
        };
        survey.ranges.sort_by(|a, b| a.descriptor.span.start.cmp(&b.descriptor.span.start));
        survey
    }

    /// The traffic of the cluster, with the latest samples of the nodes that respond.
    pub(crate) async fn cluster_traffic(&self) -> &Traffic {
        if self.cluster_version() >= V6 {
            let live = self.0.peers.list().into_iter().filter(|info| info.live);
            self.0.traffic.fetch(live.map(|info| info.node), &*self.0.transport).await;
        }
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

    /// The best survey, in which only nodes that respond now are live.
    async fn checked_survey(&self) -> Survey {
        let mut survey = self.best_survey().await;
        let responses = join_all(survey.nodes.iter().map(|info| self.greet(info.node))).await;
        for (info, response) in survey.nodes.iter_mut().zip(responses) {
            // The view of a leader that has fallen silent is stale.
            info.live = response == Some(true) && (info.live || self.has_lost_quorum());
        }
        survey
    }

    fn with_outlook(&self, survey: &Survey, render: impl FnOnce(&Outlook<'_>) -> Value) -> Value {
        render(&Outlook {
            survey,
            localities: &self.0.contact.localities(),
            low_disks: &self.0.contact.low_disks(),
            silence: self.silence(),
            expiry: self.0.env.knobs().node_expiry,
            not_ready: self.ready().err(),
            node: self.id(),
            version: self.0.contact.version(),
            tables: &self.0.sql.table_names(),
        })
    }

    fn local_ranges(&self) -> Vec<RangeSurvey> {
        let survey = |status: ReplicaStatus| {
            let leader = self.0.store.leader_view(status.descriptor.id).and_then(|view| view.leader);
            RangeSurvey { leader, size_bytes: status.size_bytes, keys: status.keys, descriptor: status.descriptor }
        };
        self.0.store.statuses().into_iter().map(survey).collect()
    }
}
