//! The content of `cairn.nodes` and `cairn.ranges`: the cluster as the system range's leader sees it.

use std::collections::BTreeMap;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use env::{BoxFuture, Env};
use futures::future::{join, join_all, join3};
use keyspace::{Locality, NodeId, RangeId, Timestamp, TxnId};
use maintenance::merges::Merges;
use membership::Contact;
use peers::{ClusterView, Loads, NodeRow, Operation, PlacementRow, ProcessRow, RangeRow, WaitRow};
use placement::{Peers, Placement};
use ranges::Store;
use rpc::cluster::{
    ClusterReply, ClusterRequest, ClusterState, NodeInfo, NodeMode, NodeModeStatus, PlacementLine, RangeSummary,
    WaitEdge,
};
use rpc::range::ReplicaRole;
use rpc::{Network, Request, Response};
use sql::{SqlError, SqlResult};
use timeline::{Collector, Probe};
use txn::TxnClient;
use types::datetime::from_unix_ms;

use crate::quorum::Quorums;
use crate::status::{disk_problem, missing};

pub struct ClusterSight {
    pub env: Env,
    pub node: NodeId,
    pub locality: Locality,
    pub store: Store,
    pub placement: Placement,
    pub peers: Peers,
    pub network: Arc<dyn Network>,
    pub txn: TxnClient,
    pub contact: Arc<Contact>,
    pub merges: Merges,
    pub quorums: Arc<Quorums>,
    /// Weak, because the timeline holds the SQL server, which holds this view.
    pub timeline: Weak<Collector>,
}

impl ClusterSight {
    pub(crate) async fn cluster_state(&self) -> SqlResult<ClusterState> {
        if let Some(cluster_state) = self.placement.cluster_state() {
            return Ok(cluster_state);
        }
        self.confirmed_state().await
    }

    /// Unlike the local state, this cannot come from a deposed leader.
    async fn confirmed_state(&self) -> SqlResult<ClusterState> {
        match self.placement.leader().ask(|| ClusterRequest::ClusterState).await {
            Ok(ClusterReply::ClusterState(cluster_state)) => Ok(cluster_state),
            Ok(_) => Err(SqlError::new(sqlstate::INTERNAL_ERROR, "unexpected kind of response from the system range")),
            Err(error) => Err(SqlError::new(sqlstate::CANNOT_CONNECT_NOW, error.to_string()).with_hint(sql::NO_QUORUM)),
        }
    }

    /// Dead nodes are skipped: their sessions have ended, and every query would wait for them.
    fn others(&self) -> impl Iterator<Item = NodeId> {
        let own = self.node;
        self.peers.list().into_iter().filter(move |info| info.live && info.node != own).map(|info| info.node)
    }

    /// The node modes that operators have set.
    pub(crate) async fn modes(&self) -> Vec<NodeModeStatus> {
        let limit = self.env.knobs().rpc_timeout;
        match self.placement.leader().ask_within(limit, || ClusterRequest::NodeModes).await {
            Ok(ClusterReply::NodeModes { modes }) => modes,
            Ok(_) | Err(_) => Vec::new(),
        }
    }

    /// The localities of the nodes, from the leader or else from its last report.
    async fn localities(&self) -> BTreeMap<NodeId, Locality> {
        let tell = || ClusterRequest::Locality { node: self.node, locality: self.locality.clone() };
        let localities = match self.placement.leader().ask_within(self.env.knobs().rpc_timeout, tell).await {
            Ok(ClusterReply::Localities { nodes }) => nodes,
            Ok(_) | Err(_) => self.contact.localities(),
        };
        localities.into_iter().filter(|(_, locality)| !locality.tiers.is_empty()).collect()
    }

    /// The nodes with nearly full disks and their free bytes, from the leader or else from its last report.
    async fn low_disks(&self) -> BTreeMap<NodeId, u64> {
        let tell = || ClusterRequest::Disk { node: self.node, free_bytes: self.store.low_disk() };
        let nodes = match self.placement.leader().ask_within(self.env.knobs().rpc_timeout, tell).await {
            Ok(ClusterReply::LowDisks { nodes }) => nodes,
            Ok(_) | Err(_) => self.contact.low_disks(),
        };
        nodes.into_iter().collect()
    }

    /// The ranges that violate their tables' rules, with the reasons.
    async fn violations(&self) -> BTreeMap<RangeId, String> {
        match self.placement.leader().ask_within(self.env.knobs().rpc_timeout, || ClusterRequest::Violations).await {
            Ok(ClusterReply::Violations { ranges }) => ranges.into_iter().collect(),
            Ok(_) | Err(_) => BTreeMap::new(),
        }
    }

    /// `None` without a response, which a decommission must not mistake for "no voters are lacking".
    async fn lacking_voters(&self) -> Option<BTreeMap<RangeId, u64>> {
        match self.placement.leader().ask_within(self.env.knobs().rpc_timeout, || ClusterRequest::LackingVoters).await {
            Ok(ClusterReply::LackingVoters { ranges }) => Some(ranges.into_iter().collect()),
            Ok(_) | Err(_) => None,
        }
    }

    async fn placement_log_of(&self, node: NodeId) -> Vec<PlacementLine> {
        let call = self.network.call(node, Request::Cluster(ClusterRequest::PlacementLog));
        match self.env.timeout(self.env.knobs().node_heartbeat, call).await {
            Some(Ok(Response::Cluster(Ok(ClusterReply::PlacementLog { lines })))) => lines,
            _ => Vec::new(),
        }
    }

    /// The waits on another node, or none if it does not respond.
    async fn waits_at(&self, node: NodeId) -> Vec<WaitEdge> {
        let call = self.network.call(node, Request::Cluster(ClusterRequest::Waits));
        match self.env.timeout(self.env.knobs().node_heartbeat, call).await {
            Some(Ok(Response::Cluster(Ok(ClusterReply::Waits { edges })))) => edges,
            _ => Vec::new(),
        }
    }
}

impl ClusterView for ClusterSight {
    fn nodes(&self) -> BoxFuture<'_, SqlResult<Vec<NodeRow>>> {
        Box::pin(async move {
            let cluster_state = self.cluster_state().await?;
            let (modes, localities, disks) = join3(self.modes(), self.localities(), self.low_disks()).await;
            let slow_nodes = self.contact.slow_nodes(self.env.now());
            let row = |info: &NodeInfo| {
                let mode = modes.iter().find(|mode| mode.node == info.node);
                let disk = disk_problem(info.node, disks.get(&info.node).copied(), &slow_nodes);
                NodeRow { disk, ..node_row(info, localities.get(&info.node), mode, &cluster_state.ranges) }
            };
            Ok(cluster_state.nodes.iter().map(row).collect())
        })
    }

    fn processes(&self) -> BoxFuture<'_, Vec<ProcessRow>> {
        Box::pin(async move {
            let Some(timeline) = self.timeline.upgrade() else { return Vec::new() };
            timeline.probe(self.env.knobs().node_heartbeat).await;
            let row = |(node, Probe { vitals, .. }): (NodeId, Probe)| {
                let started = from_unix_ms(vitals.started_ms);
                ProcessRow { node: node.0, build: vitals.build, started, lag_ms: vitals.lag_ms }
            };
            timeline.probes().into_iter().map(row).collect::<Vec<ProcessRow>>()
        })
    }

    fn ranges(&self) -> BoxFuture<'_, SqlResult<Vec<RangeRow>>> {
        Box::pin(async move {
            let cluster_state = self.cluster_state().await?;
            let (mut violations, lacking) = join(self.violations(), self.lacking_voters()).await;
            let row = |range: &RangeSummary| {
                let id = range.descriptor.id;
                let lacking = lacking.as_ref().map(|lacking| lacking.get(&id).copied().unwrap_or(0));
                range_row(range, &cluster_state.nodes, violations.remove(&id), lacking)
            };
            Ok(cluster_state.ranges.iter().map(row).collect())
        })
    }

    fn loads(&self) -> BoxFuture<'_, Option<Loads>> {
        Box::pin(super::loads::fetch(&self.env, &self.placement))
    }

    fn until_quorum_is_lost(&self) -> BoxFuture<'_, String> {
        Box::pin(self.quorums.until_lost())
    }

    fn peers(&self) -> Vec<NodeId> {
        self.others().collect()
    }

    fn peers_in_region(&self) -> Vec<NodeId> {
        let localities = self.contact.localities();
        let region = |node| localities.iter().find(|(own, _)| *own == node).and_then(|(_, it)| it.region());
        self.others().filter(|node| region(*node) == region(self.node)).collect()
    }

    fn waits(&self) -> BoxFuture<'_, SqlResult<Vec<WaitRow>>> {
        Box::pin(async move {
            let told = join_all(self.others().map(|node| self.waits_at(node))).await;
            let edges = self.store.wait_edges().into_iter().chain(told.into_iter().flatten());
            // A wait without a key is an edge between two transactions of one session.
            let row = |edge: WaitEdge| {
                let (key, mode) = edge.wanted?;
                Some(WaitRow { waiter: edge.waiter, holder: edge.holder, key, mode })
            };
            Ok(edges.filter_map(row).collect())
        })
    }

    fn ask_all_sessions(&self, question: Bytes) -> BoxFuture<'_, Vec<Bytes>> {
        let ask = move |node| {
            let request = ClusterRequest::Sessions { question: question.clone() };
            let call = self.network.call(node, Request::Cluster(request));
            self.env.timeout(self.env.knobs().node_heartbeat, call)
        };
        Box::pin(async move {
            let answers = join_all(self.others().map(ask)).await;
            let told = |answer| match answer {
                Some(Ok(Response::Cluster(Ok(ClusterReply::Sessions { answer })))) => Some(answer),
                _ => None,
            };
            answers.into_iter().filter_map(told).collect()
        })
    }

    fn liveness(&self) -> BoxFuture<'_, SqlResult<BTreeMap<NodeId, bool>>> {
        Box::pin(async move { Ok(self.confirmed_state().await?.nodes.iter().map(|it| (it.node, it.live)).collect()) })
    }

    fn link(&self, waiter: TxnId, holder: TxnId) -> BoxFuture<'static, Vec<TxnId>> {
        self.store.link(waiter, holder)
    }

    fn soft_link(&self, waiter: TxnId, holder: TxnId) -> BoxFuture<'static, ()> {
        self.store.soft_link(waiter, holder)
    }

    fn placement_log(&self) -> BoxFuture<'_, SqlResult<Vec<PlacementRow>>> {
        Box::pin(async move {
            let told = join_all(self.others().map(|node| self.placement_log_of(node))).await;
            let mut lines: Vec<_> = self.placement.log().into_iter().chain(told.into_iter().flatten()).collect();
            lines.sort_by_key(|line| line.wall_ms);
            Ok(lines.into_iter().map(placement_row).collect())
        })
    }

    fn operate(&self, operation: Operation) -> BoxFuture<'_, SqlResult<String>> {
        Box::pin(self.carry_out(operation))
    }

    fn ask_sessions(&self, node: NodeId, question: Bytes) -> BoxFuture<'_, SqlResult<Bytes>> {
        Box::pin(async move {
            let call = self.network.call(node, Request::Cluster(ClusterRequest::Sessions { question }));
            match self.env.timeout(self.env.knobs().range_unavailable, call).await {
                Some(Ok(Response::Cluster(Ok(ClusterReply::Sessions { answer })))) => Ok(answer),
                _ => Err(SqlError::new(sqlstate::CANNOT_CONNECT_NOW, format!("{node} did not respond"))),
            }
        })
    }

    fn is_session_over(&self, node: NodeId, began: Timestamp) -> bool {
        self.contact.is_session_over(node, began)
    }

    fn version(&self) -> Option<u32> {
        Some(self.contact.version())
    }
}

fn placement_row(line: PlacementLine) -> PlacementRow {
    let PlacementLine { wall_ms, node, range, action, why, failure } = line;
    let decided = from_unix_ms(wall_ms);
    PlacementRow { decided, decided_by: node.0, range: range.0, action, reason: why, failure }
}

fn node_row(
    info: &NodeInfo,
    locality: Option<&Locality>,
    mode: Option<&NodeModeStatus>,
    ranges: &[RangeSummary],
) -> NodeRow {
    let holds = |range: &&RangeSummary| range.descriptor.replicas.iter().any(|replica| replica.node == info.node);
    let replicas = ranges.iter().filter(holds).count() as u64;
    let leaders = ranges.iter().filter(|range| range.leader == Some(info.node)).count() as u64;
    let (state, remaining) = progress(info.live, mode, replicas, leaders);
    NodeRow {
        node: info.node.0,
        rpc_address: info.rpc_address.clone(),
        sql_address: info.sql_address.clone(),
        http_address: info.http_address.clone(),
        live: info.live,
        silent_ms: info.silent_ms,
        replicas,
        leaders,
        state,
        remaining,
        locality: locality.map(ToString::to_string),
        disk: None,
    }
}

/// A node's state in one word, and the remaining work.
fn progress(live: bool, mode: Option<&NodeModeStatus>, replicas: u64, leaders: u64) -> (&'static str, Option<String>) {
    let Some(mode) = mode else { return (if live { "live" } else { "dead" }, None) };
    match mode.mode {
        NodeMode::Active => (if live { "live" } else { "dead" }, None),
        NodeMode::Draining { .. } if !live => ("dead", None),
        NodeMode::Draining { .. } => match mode.sessions {
            Some(0) if leaders == 0 => ("drained", None),
            Some(open) => ("draining", Some(format!("{leaders} leaders, {open} sessions"))),
            None => ("draining", Some(format!("{leaders} leaders, new sessions are still accepted"))),
        },
        NodeMode::Decommissioning if replicas == 0 => ("decommissioned", None),
        NodeMode::Decommissioning => {
            let why = mode.why_it_stays.as_ref().map_or_else(String::new, |why| format!(": {why}"));
            ("leaving", Some(format!("{replicas} replicas{why}")))
        }
    }
}

fn range_row(
    range: &RangeSummary,
    nodes: &[NodeInfo],
    violation: Option<String>,
    lacking_voters: Option<u64>,
) -> RangeRow {
    let descriptor = &range.descriptor;
    let in_role =
        |role| descriptor.replicas.iter().filter(move |replica| replica.role == role).map(|replica| replica.node.0);
    RangeRow {
        range: descriptor.id.0,
        spans: descriptor.spans.clone(),
        leader: range.leader.map(|node| node.0),
        replicas: descriptor.replicas.iter().map(|replica| replica.node.0).collect(),
        voters: in_role(ReplicaRole::Voter).collect(),
        missing: missing(range, nodes).into_iter().map(|node| node.0).collect(),
        size_bytes: range.size_bytes,
        keys: range.keys,
        violation,
        lacking_voters,
    }
}
