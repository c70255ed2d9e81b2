//! Whether this node reaches a quorum, and which quorums depend on a node.

use std::collections::BTreeSet;
use std::sync::Arc;

use env::Env;
use futures::future::{join, join_all};
use keyspace::{NodeId, RangeId};
use membership::{Contact, hello};
use placement::{LeaderClient, SystemRange};
use rpc::cluster::{ClusterReply, ClusterRequest, ClusterState, NodeInfo, NodeMode, RangeSummary};
use rpc::range::ReplicaRole;
use rpc::{Network, Request};

use crate::system_range::LocalSystemRange;

/// The most ranges that a message names.
const NAMED_RANGES_MAX: usize = 5;

const NO_LEADER: &str = "the leader of the system range does not respond";

pub struct Quorums {
    pub env: Env,
    pub cluster: u64,
    pub own: NodeInfo,
    pub system_range: LocalSystemRange,
    pub leader: LeaderClient,
    pub network: Arc<dyn Network>,
    pub contact: Arc<Contact>,
}

/// The ranges and their voters, as the system range's leader sees them.
pub struct Replication {
    pub state: ClusterState,
    /// The voters that are damaged or behind.
    pub lagging: BTreeSet<(RangeId, NodeId)>,
}

impl Quorums {
    /// Whether `node` responds; `None` if it neither responds nor fails within a heartbeat interval.
    pub async fn greet(&self, node: NodeId) -> Option<bool> {
        if node == self.own.node {
            return Some(true);
        }
        let response = self.network.call(node, Request::Cluster(hello(self.cluster, &self.own)));
        self.env.timeout(self.env.knobs().node_heartbeat, response).await.map(|response| response.is_ok())
    }

    /// Fails if the system range has been silent for longer than an election takes, or if most of its voters refuse
    /// connections. A voter that is only slow to respond counts as present.
    pub async fn check_system_range(&self) -> Result<(), String> {
        let silence = self.contact.last().map(|last| self.env.now().since(last)).unwrap_or_default();
        if silence >= self.env.knobs().node_expiry {
            return Err(format!("no quorum: the system range has not responded for {} s", silence.as_secs()));
        }
        let voters = self.system_range.voters();
        let responses = join_all(voters.iter().map(|voter| self.greet(*voter))).await;
        let down = voters.iter().zip(responses).filter(|(_, response)| *response == Some(false));
        let down: Vec<String> = down.map(|(voter, _)| voter.to_string()).collect();
        if down.is_empty() || 2 * down.len() < voters.len() {
            return Ok(());
        }
        Err(format!("no quorum: {} cannot be reached", down.join(", ")))
    }

    /// Returns the reason once this node has no quorum. It pauses first, because the quorum may just have come back.
    pub async fn until_lost(&self) -> String {
        loop {
            self.env.sleep(self.env.knobs().node_heartbeat / 2).await;
            if self.contact.is_overdue(&self.env)
                && let Err(why) = self.check_system_range().await
            {
                return why;
            }
        }
    }

    pub async fn replication(&self) -> Result<Replication, String> {
        match join(self.ask(ClusterRequest::ClusterState), self.ask(ClusterRequest::LaggingVoters)).await {
            (Some(ClusterReply::ClusterState(state)), Some(ClusterReply::LaggingVoters { voters })) => {
                Ok(Replication { state, lagging: voters.into_iter().collect() })
            }
            _ => Err(NO_LEADER.to_owned()),
        }
    }

    /// Fails if a range needs `node` for its quorum in each of `attempts` checks, which are a heartbeat interval apart.
    pub async fn check_stop(&self, node: NodeId, attempts: u32) -> Result<(), String> {
        let mut needing = self.ranges_that_need(node).await;
        for _ in 1..attempts {
            if needing.as_ref().is_ok_and(BTreeSet::is_empty) {
                break;
            }
            self.env.sleep(self.env.knobs().node_heartbeat).await;
            needing = self.ranges_that_need(node).await;
        }
        match needing? {
            ranges if ranges.is_empty() => Ok(()),
            ranges => Err(format!("stopping {node} would leave {} without a quorum", name_ranges(&ranges))),
        }
    }

    /// The nodes that are draining. They may stop at any moment, so no quorum can count on them.
    pub async fn drained(&self) -> Result<Vec<NodeId>, String> {
        let Some(ClusterReply::NodeModes { modes }) = self.ask(ClusterRequest::NodeModes).await else {
            return Err(NO_LEADER.to_owned());
        };
        Ok(modes.iter().filter(|it| matches!(it.mode, NodeMode::Draining { .. })).map(|it| it.node).collect())
    }

    async fn ranges_that_need(&self, node: NodeId) -> Result<BTreeSet<RangeId>, String> {
        let Replication { state, lagging } = self.replication().await?;
        let drained = self.drained().await?;
        let stays = |it: &&NodeInfo| it.live && it.node != node && !drained.contains(&it.node);
        let others: Vec<NodeId> = state.nodes.iter().filter(stays).map(|it| it.node).collect();
        // The leader takes seconds to notice that a node has stopped.
        let responses = join_all(others.iter().map(|other| self.greet(*other))).await;
        let is_up =
            |voter| others.iter().zip(&responses).any(|(other, response)| *other == voter && *response == Some(true));
        let needs_it = |range: &&RangeSummary| {
            voters(range).any(|voter| voter == node)
                && !has_majority(range, |voter| is_up(voter) && !lagging.contains(&(range.descriptor.id, voter)))
        };
        Ok(state.ranges.iter().filter(needs_it).map(|range| range.descriptor.id).collect())
    }

    async fn ask(&self, request: ClusterRequest) -> Option<ClusterReply> {
        let limit = self.env.knobs().rpc_timeout;
        self.env.timeout(limit, self.leader.ask_within(limit, || request.clone())).await?.ok()
    }
}

pub fn voters(range: &RangeSummary) -> impl Iterator<Item = NodeId> {
    range.descriptor.replicas.iter().filter(|replica| replica.role == ReplicaRole::Voter).map(|voter| voter.node)
}

pub fn has_majority(range: &RangeSummary, counts: impl Fn(NodeId) -> bool) -> bool {
    2 * voters(range).filter(|voter| counts(*voter)).count() > voters(range).count()
}

pub fn name_ranges(ranges: &BTreeSet<RangeId>) -> String {
    let named = ranges.iter().take(NAMED_RANGES_MAX).map(ToString::to_string).collect::<Vec<_>>().join(", ");
    match ranges.len().saturating_sub(NAMED_RANGES_MAX) {
        0 => named,
        more => format!("{named} and {more} more"),
    }
}
