//! The state of the cluster as this node knows it.

use futures::future::join_all;
use rpc::cluster::{ClusterReply, ClusterRequest, RangeSurvey, ReplicaStatus, Survey};

use super::Node;
use crate::status::Outlook;

impl Node {
    /// Nodes and ranges as far as this node knows, without sending a message.
    pub fn survey(&self) -> Survey {
        self.0.placement.survey().unwrap_or_else(|| Survey { nodes: self.0.peers.list(), ranges: self.local_ranges() })
    }

    /// The survey of the system range's leader, if it responds promptly. Only the leader knows all ranges and the
    /// decommissioned nodes.
    async fn best_survey(&self) -> Survey {
        let limit = self.0.env.knobs().node_heartbeat;
        let ask = self.0.placement.leader().ask_within(limit, || ClusterRequest::Survey);
        match self.0.env.timeout(limit, ask).await {
            Some(Ok(ClusterReply::Survey(survey))) => survey,
            _ => self.survey(),
        }
    }

    /// For `/status.json`: what this node can find out, and which nodes respond at this moment.
    pub async fn status(&self) -> serde_json::Value {
        let expiry = self.0.env.knobs().node_expiry;
        let mut survey = self.best_survey().await;
        let responses = join_all(survey.nodes.iter().map(|info| self.greet(info.node))).await;
        let silence = self.0.contact.last().map(|last| self.0.env.now().since(last));
        let has_leader = silence.is_some_and(|silence| silence < expiry);
        for (info, response) in survey.nodes.iter_mut().zip(responses) {
            // The view of a leader that has fallen silent is stale.
            info.live = response == Some(true) && (info.live || !has_leader);
        }
        Outlook {
            survey: &survey,
            localities: &self.0.contact.localities(),
            low_disks: &self.0.contact.low_disks(),
            silence,
            expiry,
            not_ready: self.ready().err(),
            node: self.id(),
            version: self.0.contact.version(),
            tables: &self.0.sql.table_names(),
        }
        .to_json()
    }

    fn local_ranges(&self) -> Vec<RangeSurvey> {
        let survey = |status: ReplicaStatus| {
            let leader = self.0.store.leader_view(status.descriptor.id).and_then(|view| view.leader);
            RangeSurvey { leader, size_bytes: status.size_bytes, keys: status.keys, descriptor: status.descriptor }
        };
        self.0.store.statuses().into_iter().map(survey).collect()
    }
}
