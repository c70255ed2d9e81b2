//! Collects the timelines of all nodes, and measures the round trips and clock offsets between them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::Env;
use env::sync::Mutex;
use futures::future::join_all;
use keyspace::NodeId;
use monitor::proto::timeline_request::Subject;
use monitor::proto::{Nothing, ResourceSample, TimelineRequest, TimelineResponse, Vitals};
use placement::Peers;
use prost::Message;
use rpc::cluster::{ClusterReply, ClusterRequest};
use rpc::{Network, Request, Response};

use super::history::History;
use super::recorder::Recorder;

/// The first byte of these requests and their responses, within [`ClusterRequest::Sessions`]. Every release responds to that
/// request, so builds and round trips are known during an upgrade too.
pub const FORMAT: u8 = 52;

/// A slower response says too little about when the peer read its clock.
const CLOCK_ROUND_TRIP_MAX: Duration = Duration::from_millis(500);

pub struct Collector {
    env: Env,
    node: NodeId,
    peers: Peers,
    network: Arc<dyn Network>,
    pub own: Arc<Recorder>,
    /// The probes and the resources are kept after a node has died, when they are most useful.
    probes: Mutex<BTreeMap<NodeId, Probe>>,
    resources: Mutex<BTreeMap<NodeId, History<ResourceSample>>>,
}

/// What a node last reported about itself.
#[derive(Clone, Default)]
pub struct Probe {
    pub vitals: Vitals,
    /// Its wall clock minus this node's.
    pub clock_offset_ms: Option<i64>,
}

impl Collector {
    pub fn new(env: Env, node: NodeId, peers: Peers, network: Arc<dyn Network>, own: Arc<Recorder>) -> Collector {
        Collector { env, node, peers, network, own, probes: Mutex::default(), resources: Mutex::default() }
    }

    /// Responds to another node. `request` is what follows [`FORMAT`].
    pub async fn serve(&self, request: &[u8]) -> Bytes {
        match TimelineRequest::decode(request).ok().and_then(|request| request.subject) {
            Some(subject) => framed(&self.own.respond(subject).await),
            None => Bytes::new(),
        }
    }

    /// They include this node.
    pub fn live_nodes(&self) -> Vec<NodeId> {
        self.peers.list().into_iter().filter(|info| info.live || info.node == self.node).map(|info| info.node).collect()
    }

    /// The responses of the live nodes that respond promptly.
    pub async fn gather(&self, subject: Subject) -> BTreeMap<NodeId, TimelineResponse> {
        let (nodes, limit) = (self.live_nodes(), self.env.knobs().rpc_timeout);
        let responses = join_all(nodes.clone().into_iter().map(|node| self.ask(node, subject, limit))).await;
        nodes.into_iter().zip(responses).filter_map(|(node, response)| Some((node, response?))).collect()
    }

    /// Asks the live nodes for their vitals, and waits at most for `limit`.
    pub async fn probe(&self, limit: Duration) {
        let nodes = self.live_nodes();
        let times = join_all(nodes.clone().into_iter().map(|node| self.probe_node(node, limit))).await;
        self.own.set_round_trips(nodes.into_iter().zip(times).filter(|(node, _)| *node != self.node).collect());
    }

    pub fn probes(&self) -> BTreeMap<NodeId, Probe> {
        self.probes.lock().clone()
    }

    /// Returns the round trip.
    async fn probe_node(&self, node: NodeId, limit: Duration) -> Option<Duration> {
        let sent_at = self.env.now();
        let response = self.ask(node, Subject::Vitals(Nothing {}), limit).await?;
        let (received_ms, round_trip) = (self.env.wall_ms(), self.env.now().since(sent_at));
        let (vitals, mut probes) = (response.vitals?, self.probes.lock());
        let probe = probes.entry(node).or_default();
        if round_trip <= CLOCK_ROUND_TRIP_MAX {
            let midway_ms = received_ms.saturating_sub(round_trip.as_millis() as u64 / 2);
            probe.clock_offset_ms = Some(vitals.wall_ms.wrapping_sub(midway_ms).cast_signed());
        }
        probe.vitals = vitals;
        Some(round_trip)
    }

    /// Fetches the new samples of the live nodes. Every node does that at intervals, so that the samples outlive their node.
    pub async fn collect_resources(&self) {
        join_all(self.live_nodes().into_iter().map(|node| self.fetch_resources(node))).await;
    }

    /// The collected samples of all nodes that end after `after_ms`.
    pub fn resources(&self, after_ms: u64) -> BTreeMap<NodeId, Vec<ResourceSample>> {
        self.resources.lock().iter().map(|(node, history)| (*node, history.after(after_ms).to_vec())).collect()
    }

    async fn fetch_resources(&self, node: NodeId) {
        let after_ms = self.resources.lock().get(&node).map_or(0, History::end_ms).min(self.env.wall_ms());
        if let Some(response) = self.ask(node, Subject::ResourcesAfterMs(after_ms), self.env.knobs().rpc_timeout).await
        {
            self.resources.lock().entry(node).or_default().extend(response.resources);
        }
    }

    async fn ask(&self, node: NodeId, subject: Subject, limit: Duration) -> Option<TimelineResponse> {
        if node == self.node {
            return Some(self.own.respond(subject).await);
        }
        let question = framed(&TimelineRequest { subject: Some(subject) });
        let call = self.network.call(node, Request::Cluster(ClusterRequest::Sessions { question }));
        let Ok(Response::Cluster(Ok(ClusterReply::Sessions { answer }))) = self.env.timeout(limit, call).await? else {
            return None;
        };
        TimelineResponse::decode(answer.strip_prefix(&[FORMAT])?).ok()
    }
}

fn framed(message: &impl Message) -> Bytes {
    [vec![FORMAT], message.encode_to_vec()].concat().into()
}
