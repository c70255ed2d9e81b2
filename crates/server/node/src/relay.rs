//! Relaying requests around a broken link.
//!
//! In a partial partition, two nodes cannot reach each other while a third reaches both. A range that one of them leads
//! keeps its quorum, so no election helps the other node's clients. Their requests are relayed through the third node
//! instead.
//!
//! ```text
//!   n1 ─ ─ ─ ╳ ─ ─ ─► n2      no response, not even to a ping
//!   n1 ──► n3 ──────► n2      PassOn { from: n1, to: n2, request }
//! ```
//!
//! * **When**: a node with outstanding requests and no response between two checks is pinged. If it does not respond,
//!   other nodes are asked to ping it. If one succeeds while the direct link is still silent, requests are relayed through
//!   it until the node responds directly again. Waiting callers fail as if the connection had ended, and retry.
//! * **Cost** in a healthy cluster: a few counters for each request to another node, and no message.
//! * Raft messages are not relayed, because a leader that a majority cannot hear must be replaced.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU8, AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use env::sync::RwLock;
use env::{Counter, Env, Mono, probe};
use futures::future::join_all;
use futures::stream::{FuturesUnordered, StreamExt};
use keyspace::NodeId;
use rpc::cluster::{ClusterReply, ClusterRequest, ClusterResponse, NodeInfo};
use rpc::{
    AskError, BoxFuture, KvError, Network, NetworkError, RaftEnvelope, Request, Response, Service, Transport, codec,
    prompt_response,
};
use tokio::sync::{Notify, watch};

/// The interval between two checks of which peers have responded.
const CHECK_INTERVAL: Duration = Duration::from_millis(250);
/// A live node responds to a greeting within this time, even through a relay.
const GREETING_TIMEOUT: Duration = Duration::from_millis(500);
/// The pause after a failed search for a relay. The node is probably down.
const SEARCH_BACKOFF: Duration = Duration::from_secs(1);
/// The most nodes that are tried as relays at once.
const CANDIDATES_MAX: usize = 5;

/// A node's network, with relaying. Calls to the node itself are cheap.
pub struct RelayingTransport {
    env: Env,
    transport: Arc<dyn Transport>,
    node: AtomicU64,
    peers: RwLock<BTreeMap<NodeId, Arc<Peer>>>,
    passed_on: Counter,
}

struct Peer {
    node: NodeId,
    /// As last reported by the system range's leader.
    is_live: AtomicBool,
    /// The counts of direct calls: started, answered and pending.
    calls: AtomicU64,
    answers: AtomicU64,
    waiting: AtomicU64,
    /// The relay node, or 0 for the direct link.
    via: AtomicU64,
    /// The message version that the peer last understood through another node. No connection negotiates it.
    version: AtomicU8,
    found_a_way: Notify,
}

enum Path {
    Direct,
    Via(NodeId),
}

/// A peer's state at the last check.
struct Seen {
    calls: u64,
    answers: u64,
    rests_until: Mono,
}

impl RelayingTransport {
    pub fn new(env: Env, transport: Arc<dyn Transport>) -> Arc<RelayingTransport> {
        let passed_on = env.metrics().counter(
            "requests_passed_on",
            "Requests relayed through a third node because their target was unresponsive",
        );
        Arc::new(RelayingTransport { env, transport, node: AtomicU64::new(0), peers: RwLock::default(), passed_on })
    }

    pub async fn run(self: Arc<Self>, mut stopping: watch::Receiver<bool>) {
        let mut seen: BTreeMap<NodeId, Seen> = BTreeMap::new();
        loop {
            tokio::select! {
                biased;
                _stopped = stopping.wait_for(|stopping| *stopping) => return,
                () = self.env.sleep(CHECK_INTERVAL) => {}
            }
            let now = self.env.now();
            let mut suspects: Vec<Arc<Peer>> = self.peers.read().values().cloned().collect();
            suspects.retain(|peer| peer.is_suspect(&mut seen, now));
            let reached = join_all(suspects.iter().map(|peer| self.find_path(peer))).await;
            for (peer, _) in suspects.iter().zip(reached).filter(|(_, reached)| !reached) {
                if let Some(seen) = seen.get_mut(&peer.node) {
                    seen.rests_until = self.env.now() + SEARCH_BACKOFF;
                }
            }
        }
    }

    fn this_node(&self) -> NodeId {
        NodeId(self.node.load(Ordering::Relaxed))
    }

    fn peer(&self, node: NodeId) -> Option<Arc<Peer>> {
        self.peers.read().get(&node).cloned()
    }

    /// Chooses between the direct link to the peer and a relay. Returns false if no node reaches it.
    async fn find_path(&self, peer: &Peer) -> bool {
        let (before, answers) = (peer.via(), peer.answers.load(Ordering::Relaxed));
        let mut direct = self.transport.call(peer.node, greeting());
        let path = match self.env.timeout(GREETING_TIMEOUT, &mut direct).await {
            Some(Ok(_)) => Some(Path::Direct),
            Some(Err(_)) => self.find_relay(peer).await.map(Path::Via),
            // A peer that is only busy responds to this greeting before the later ones.
            None => tokio::select! {
                biased;
                Ok(_) = direct => Some(Path::Direct),
                via = self.find_relay(peer) => via.map(Path::Via),
            },
        };
        let has_responded = before.is_none() && peer.answers.load(Ordering::Relaxed) > answers;
        match (if has_responded { Some(Path::Direct) } else { path }, before) {
            (Some(Path::Via(via)), _) if before != Some(via) => {
                tracing::warn!(node = %peer.node, %via, "a node does not respond directly: relaying requests through another");
                probe!("request_relayed");
                peer.set_via(Some(via));
                peer.found_a_way.notify_waiters();
            }
            (Some(Path::Direct), Some(via)) => {
                tracing::info!(node = %peer.node, %via, "the direct link to a node works again");
                peer.set_via(None);
            }
            (Some(_), _) => {}
            (None, _) => {
                peer.set_via(None);
                return false;
            }
        }
        true
    }

    /// A node that reaches the peer, preferably the present relay.
    async fn find_relay(&self, peer: &Peer) -> Option<NodeId> {
        if let Some(via) = peer.via()
            && self.is_reached_over(via, peer).await
        {
            return Some(via);
        }
        let greet = |via| async move { self.is_reached_over(via, peer).await.then_some(via) };
        let mut responses: FuturesUnordered<_> = self.relay_candidates(peer.node).into_iter().map(greet).collect();
        while let Some(response) = responses.next().await {
            if response.is_some() {
                return response;
            }
        }
        None
    }

    /// Candidates for a relay to `silent`, different ones each time. Dead nodes come last, since an old cluster has
    /// many.
    fn relay_candidates(&self, silent: NodeId) -> Vec<NodeId> {
        let peers = self.peers.read();
        let mut others: Vec<&Arc<Peer>> = peers.values().filter(|other| other.node != silent).collect();
        let first = self.env.random_below(others.len() as u64) as usize;
        others.rotate_left(first);
        others.sort_by_cached_key(|other| !other.is_live.load(Ordering::Relaxed));
        others.iter().take(CANDIDATES_MAX).map(|other| other.node).collect()
    }

    /// Also finds the newest message version that the peer speaks.
    async fn is_reached_over(&self, via: NodeId, peer: &Peer) -> bool {
        let greet = async {
            for version in codec::versions_newest_first() {
                if self.pass_on(via, peer.node, greeting(), version).await.is_ok() {
                    peer.version.store(version, Ordering::Relaxed);
                    return true;
                }
            }
            false
        };
        self.env.timeout(GREETING_TIMEOUT, greet).await == Some(true)
    }

    async fn pass_on(&self, via: NodeId, to: NodeId, request: Request, version: u8) -> Result<Response, NetworkError> {
        let request = codec::encode(&request, version);
        let request = ClusterRequest::PassOn { from: self.this_node(), to, request };
        match self.transport.call(via, Request::Cluster(request)).await {
            Ok(Response::Cluster(Ok(ClusterReply::PassedOn { response }))) => codec::decode_response(response)
                .map_err(|error| NetworkError::Refused { node: to, why: error.to_string() }),
            Err(error @ NetworkError::TooLarge { .. }) => Err(error),
            _ => Err(NetworkError::Unreachable(to)),
        }
    }

    async fn call_relayed(&self, peer: &Peer, via: NodeId, request: Request) -> Result<Response, NetworkError> {
        self.passed_on.inc();
        let call = self.pass_on(via, peer.node, request, peer.version.load(Ordering::Relaxed));
        peer.unless_rerouted(Some(via), call).await
    }

    async fn await_direct(
        &self,
        peer: Arc<Peer>,
        mut call: BoxFuture<'_, Result<Response, NetworkError>>,
    ) -> Result<Response, NetworkError> {
        let _call = Call::begin(&peer);
        let answer = match prompt_response(&*self.transport, peer.node, &mut call).await {
            Some(answer) => answer,
            None => Box::pin(peer.unless_rerouted(None, call)).await,
        };
        if answer.is_ok() {
            peer.answers.fetch_add(1, Ordering::Relaxed);
        }
        answer
    }
}

/// Forwards a request for another node, and returns the response.
pub async fn pass_on(service: &dyn Service, network: &dyn Network, node: NodeId, passed: Passed) -> ClusterResponse {
    let Passed { from, to, request } = passed;
    if to != node {
        let request = ClusterRequest::PassOn { from, to, request };
        return match network.call(to, Request::Cluster(request)).await {
            Ok(Response::Cluster(answer)) => answer,
            Ok(Response::Range(_)) => Err(KvError::NotSupported { what: "an answer of another kind".into() }),
            Err(error) => Err(KvError::Unavailable { range: keyspace::SYSTEM_RANGE, why: error.to_string() }),
        };
    }
    let unreadable = |error: codec::DecodeError| KvError::NotSupported { what: error.to_string() };
    let version = codec::version_of(&request).map_err(unreadable)?;
    match codec::decode_request(request).map_err(unreadable)? {
        Request::Cluster(ClusterRequest::PassOn { .. }) => {
            Err(KvError::NotSupported { what: "a request that is passed on twice".into() })
        }
        request => {
            let response = service.call(from, request).await;
            Ok(ClusterReply::PassedOn { response: codec::encode(&response, version) })
        }
    }
}

/// The fields of a [`ClusterRequest::PassOn`].
pub struct Passed {
    pub from: NodeId,
    pub to: NodeId,
    pub request: Bytes,
}

fn greeting() -> Request {
    Request::Cluster(ClusterRequest::Hello { cluster: None, protocol: 0, address: String::new() })
}

impl Peer {
    fn new(node: NodeId) -> Peer {
        let none = || AtomicU64::new(0);
        Peer {
            node,
            is_live: AtomicBool::new(true),
            calls: none(),
            answers: none(),
            waiting: none(),
            via: none(),
            version: AtomicU8::new(codec::VERSION_MIN),
            found_a_way: Notify::new(),
        }
    }

    fn via(&self) -> Option<NodeId> {
        match self.via.load(Ordering::Relaxed) {
            0 => None,
            via => Some(NodeId(via)),
        }
    }

    fn set_via(&self, via: Option<NodeId>) {
        self.via.store(via.map_or(0, |via| via.0), Ordering::Relaxed);
    }

    /// Waits for a call that was sent through `via`. It fails when another relay is found.
    async fn unless_rerouted(
        &self,
        via: Option<NodeId>,
        call: impl Future<Output = Result<Response, NetworkError>>,
    ) -> Result<Response, NetworkError> {
        // Subscribed before the relay is read, so that none is missed in between.
        let found_a_way = self.found_a_way.notified();
        let is_rerouted = self.via().is_some_and(|now| Some(now) != via);
        tokio::select! {
            biased;
            answer = call => answer,
            () = std::future::ready(()), if is_rerouted => Err(NetworkError::Unreachable(self.node)),
            () = found_a_way => Err(NetworkError::Unreachable(self.node)),
        }
    }

    /// True if the peer has had a call pending since the last check, and has not responded to any.
    fn is_suspect(&self, seen: &mut BTreeMap<NodeId, Seen>, now: Mono) -> bool {
        let (calls, answers) = (self.calls.load(Ordering::Relaxed), self.answers.load(Ordering::Relaxed));
        let last = seen.entry(self.node).or_insert(Seen { calls, answers, rests_until: now });
        let is_silent = answers == last.answers && (calls > last.calls || self.waiting.load(Ordering::Relaxed) > 0);
        (last.calls, last.answers) = (calls, answers);
        self.via().is_some() || is_silent && now >= last.rests_until
    }
}

/// A pending direct call.
struct Call<'a> {
    peer: &'a Peer,
}

impl Call<'_> {
    fn begin(peer: &Peer) -> Call<'_> {
        peer.calls.fetch_add(1, Ordering::Relaxed);
        peer.waiting.fetch_add(1, Ordering::Relaxed);
        Call { peer }
    }
}

impl Drop for Call<'_> {
    fn drop(&mut self) {
        self.peer.waiting.fetch_sub(1, Ordering::Relaxed);
    }
}

impl Network for RelayingTransport {
    fn call(&self, to: NodeId, request: Request) -> BoxFuture<'_, Result<Response, NetworkError>> {
        let peer = if to == self.this_node() { None } else { self.peer(to) };
        let Some(peer) = peer else { return self.transport.call(to, request) };
        match peer.via() {
            Some(via) => Box::pin(async move { self.call_relayed(&peer, via, request).await }),
            None => Box::pin(self.await_direct(peer, self.transport.call(to, request))),
        }
    }

    fn reminds_callers(&self, to: NodeId) -> bool {
        self.transport.reminds_callers(to)
    }

    fn is_connected(&self, to: NodeId) -> bool {
        self.transport.is_connected(to)
    }

    fn send_raft(&self, to: NodeId, envelopes: Vec<RaftEnvelope>) {
        self.transport.send_raft(to, envelopes);
    }
}

impl Transport for RelayingTransport {
    fn serve(&self, service: Arc<dyn Service>) {
        self.transport.serve(service);
    }

    fn identify(&self, cluster: u64, node: NodeId) {
        self.node.store(node.0, Ordering::Relaxed);
        self.peers.write().remove(&node);
        self.transport.identify(cluster, node);
    }

    fn require_floor(&self, is_required: bool) {
        self.transport.require_floor(is_required);
    }

    fn learn(&self, nodes: &[NodeInfo]) {
        for info in nodes.iter().filter(|info| info.node != self.this_node()) {
            let mut peers = self.peers.write();
            let peer = peers.entry(info.node).or_insert_with(|| Arc::new(Peer::new(info.node)));
            peer.is_live.store(info.live, Ordering::Relaxed);
        }
        self.transport.learn(nodes);
    }

    fn keep_connected(&self, to: NodeId) {
        self.transport.keep_connected(to);
    }

    fn ask(&self, address: &str, request: ClusterRequest) -> BoxFuture<'_, Result<ClusterResponse, AskError>> {
        self.transport.ask(address, request)
    }

    fn close(&self) {
        self.transport.close();
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test]
    async fn live_nodes_are_tried_as_relays_however_many_are_dead() {
        let env = Env::os();
        let relay = RelayingTransport::new(env.clone(), rpc::InProcessNetwork::default().endpoint("here", env.clone()));
        for living in [100, 3] {
            let info = |node| NodeInfo {
                node: NodeId(node),
                rpc_address: String::new(),
                sql_address: String::new(),
                http_address: String::new(),
                silent_ms: 0,
                live: node <= living,
            };
            relay.learn(&(2..=100).map(info).collect::<Vec<_>>());
        }
        assert!((0..10).all(|_| relay.relay_candidates(NodeId(2)).contains(&NodeId(3))));
    }
}
