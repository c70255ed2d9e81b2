//! Several nodes in one process: for tests and for the in-process cluster.
//!
//! Each node has an [`InProcessEndpoint`] with an address. Every message is encoded and decoded, as it would be between
//! processes. A function that the test sets decides each message's [`Fate`].

use std::collections::BTreeMap;
use std::fmt;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use env::sync::{Mutex, ReadMostly, RwLock};
use futures::future;
use keyspace::NodeId;
use tokio::sync::oneshot;

use crate::cluster::{ClusterRequest, ClusterResponse, NodeInfo};
use crate::network::is_open_to_strangers;
use crate::{
    AskError, BoxFuture, Network, NetworkError, RaftEnvelope, Request, Response, Scheduler, Service, Transport, codec,
};

/// The time after which a silent connection fails, like the keep-alive of a real one.
const SILENCE: Duration = Duration::from_secs(5);

/// What happens to one message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    Deliver,
    /// The message is lost. The caller times out after a few seconds.
    Drop,
    Delay(Duration),
    /// The connection is refused, so the sender fails at once.
    Refuse,
}

/// One message in transit.
#[derive(Clone, Copy, Debug)]
pub struct Passage<'a> {
    pub from: &'a str,
    pub to: &'a str,
    pub is_raft: bool,
    /// True for a response.
    pub is_answer: bool,
    /// The request that this message is, or responds to.
    pub request: Option<&'a Request>,
}

type Judge = dyn Fn(Passage<'_>) -> Fate + Send + Sync;

/// The network that connects the endpoints. Cheap to clone.
#[derive(Clone)]
pub struct InProcessNetwork(Arc<Wires>);

struct Wires {
    scheduler: Scheduler,
    endpoints: RwLock<BTreeMap<String, Weak<InProcessEndpoint>>>,
    message_filter: RwLock<Option<Arc<Judge>>>,
}

impl InProcessNetwork {
    pub fn new(scheduler: Scheduler) -> InProcessNetwork {
        InProcessNetwork(Arc::new(Wires { scheduler, endpoints: RwLock::default(), message_filter: RwLock::default() }))
    }

    /// Creates a node's endpoint. It replaces an earlier one at the same address, as in a restart.
    pub fn endpoint(&self, address: &str) -> Arc<InProcessEndpoint> {
        let endpoint = Arc::new(InProcessEndpoint {
            wires: self.0.clone(),
            address: address.to_owned(),
            cluster: AtomicU64::new(0),
            node: AtomicU64::new(0),
            service: ReadMostly::default(),
            addresses: Mutex::default(),
        });
        self.0.endpoints.write().insert(address.to_owned(), Arc::downgrade(&endpoint));
        endpoint
    }

    /// Sets the function that decides the fate of every message between different addresses.
    pub fn set_message_filter(&self, message_filter: impl Fn(Passage<'_>) -> Fate + Send + Sync + 'static) {
        *self.0.message_filter.write() = Some(Arc::new(message_filter));
    }

    /// Partitions `isolated` from all other nodes.
    pub fn isolate(&self, isolated: &[&str]) {
        let isolated: Vec<String> = isolated.iter().map(|address| (*address).to_owned()).collect();
        let inside = move |address: &str| isolated.iter().any(|one| one == address);
        self.set_message_filter(
            move |passage| {
                if inside(passage.from) == inside(passage.to) { Fate::Deliver } else { Fate::Drop }
            },
        );
    }

    /// Removes all faults.
    pub fn heal(&self) {
        *self.0.message_filter.write() = None;
    }
}

impl fmt::Debug for InProcessNetwork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "InProcessNetwork({:?})", self.0.endpoints.read().keys().collect::<Vec<_>>())
    }
}

impl Wires {
    fn fate(&self, passage: Passage<'_>) -> Fate {
        if passage.from == passage.to {
            return Fate::Deliver;
        }
        let message_filter = self.message_filter.read().clone();
        message_filter.map_or(Fate::Deliver, |message_filter| message_filter(passage))
    }

    /// Applies the message's delay. Returns false if it is lost.
    async fn carry(&self, passage: Passage<'_>) -> Result<bool, ()> {
        match self.fate(passage) {
            Fate::Deliver => Ok(true),
            Fate::Drop => Ok(false),
            Fate::Refuse => Err(()),
            Fate::Delay(duration) => {
                self.scheduler.sleep(duration).await;
                Ok(true)
            }
        }
    }

    fn at(&self, address: &str) -> Option<Arc<InProcessEndpoint>> {
        self.endpoints.read().get(address).and_then(Weak::upgrade)
    }
}

/// One node's side of an [`InProcessNetwork`].
pub struct InProcessEndpoint {
    wires: Arc<Wires>,
    address: String,
    cluster: AtomicU64,
    node: AtomicU64,
    service: ReadMostly<Option<Arc<dyn Service>>>,
    addresses: Mutex<BTreeMap<NodeId, String>>,
}

impl fmt::Debug for InProcessEndpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "InProcessEndpoint({})", self.address)
    }
}

enum Lost {
    /// No node listens at the address.
    Refused,
    Silent,
}

impl InProcessEndpoint {
    fn node(&self) -> NodeId {
        NodeId(self.node.load(Ordering::Acquire))
    }

    fn service(&self) -> Option<Arc<dyn Service>> {
        self.service.read().clone()
    }

    fn address_of(&self, node: NodeId) -> Option<String> {
        self.addresses.lock().get(&node).cloned()
    }

    /// Delivers a request and its response. It runs as a task, so that the request continues if its caller is
    /// cancelled.
    async fn exchange(&self, to: String, expected: Option<NodeId>, request: Request) -> Result<Response, Lost> {
        let (answer, answered) = oneshot::channel();
        let (wires, from, node) = (self.wires.clone(), self.address.clone(), self.node());
        let cluster = self.cluster.load(Ordering::Acquire);
        self.wires.scheduler.spawn("in-process request", async move {
            let there = Passage { from: &from, to: &to, is_raft: false, is_answer: false, request: Some(&request) };
            let outcome = match wires.carry(there).await {
                Err(()) => Err(Lost::Refused),
                Ok(false) => {
                    wires.scheduler.sleep(SILENCE).await;
                    Err(Lost::Silent)
                }
                Ok(true) => answer_at(&wires, &to, expected, cluster, node, request.clone()).await,
            };
            let outcome = match outcome {
                Ok(response) => {
                    let back =
                        Passage { from: &to, to: &from, is_raft: false, is_answer: true, request: Some(&request) };
                    match wires.carry(back).await {
                        Err(()) => Err(Lost::Refused),
                        Ok(true) => Ok(response),
                        Ok(false) => {
                            wires.scheduler.sleep(SILENCE).await;
                            Err(Lost::Silent)
                        }
                    }
                }
                lost => lost,
            };
            let _caller_gave_up = answer.send(outcome);
        });
        answered.await.unwrap_or(Err(Lost::Refused))
    }
}

/// Passes the request to the node that is at `to` now.
async fn answer_at(
    wires: &Wires,
    to: &str,
    expected: Option<NodeId>,
    cluster: u64,
    from: NodeId,
    request: Request,
) -> Result<Response, Lost> {
    let endpoint = wires.at(to).ok_or(Lost::Refused)?;
    let is_another =
        expected.is_some_and(|node| node != endpoint.node() || cluster != endpoint.cluster.load(Ordering::Acquire));
    let service = endpoint.service().filter(|_| !is_another).ok_or(Lost::Refused)?;
    assert!(
        expected.is_some() || is_open_to_strangers(&request),
        "an address can only be asked what strangers may ask"
    );
    let request = codec::decode_request(codec::encode_request(&request)).expect("what was encoded can be decoded");
    let response = service.call(from, request).await;
    Ok(codec::decode_response(codec::encode_response(&response)).expect("what was encoded can be decoded"))
}

impl Network for InProcessEndpoint {
    fn call(&self, to: NodeId, request: Request) -> BoxFuture<'_, Result<Response, NetworkError>> {
        if to == self.node() {
            let Some(service) = self.service() else {
                return Box::pin(future::ready(Err(NetworkError::Unreachable(to))));
            };
            return Box::pin(async move { Ok(service.call(to, request).await) });
        }
        let Some(address) = self.address_of(to) else {
            return Box::pin(future::ready(Err(NetworkError::Unreachable(to))));
        };
        Box::pin(
            async move { self.exchange(address, Some(to), request).await.map_err(|_| NetworkError::Unreachable(to)) },
        )
    }

    fn send_raft(&self, to: NodeId, envelopes: Vec<RaftEnvelope>) {
        let Some(address) = (if to == self.node() { Some(self.address.clone()) } else { self.address_of(to) }) else {
            return;
        };
        let (wires, from) = (self.wires.clone(), self.node());
        let hand_over = move |wires: &Wires, address: &str| {
            let Some(endpoint) = wires.at(address).filter(|endpoint| endpoint.node() == to) else {
                return;
            };
            if let Some(service) = endpoint.service() {
                let copy = |envelope| {
                    codec::decode_raft(codec::encode_raft(&envelope)).expect("what was encoded can be decoded")
                };
                service.raft(from, envelopes.into_iter().map(copy).collect());
            }
        };
        let passage = Passage { from: &self.address, to: &address, is_raft: true, is_answer: false, request: None };
        match wires.fate(passage) {
            Fate::Drop | Fate::Refuse => {}
            Fate::Deliver => hand_over(&wires, &address),
            Fate::Delay(duration) => {
                let scheduler = wires.scheduler.clone();
                scheduler.spawn("in-process raft", async move {
                    wires.scheduler.sleep(duration).await;
                    hand_over(&wires, &address);
                });
            }
        }
    }
}

impl Transport for InProcessEndpoint {
    fn serve(&self, service: Arc<dyn Service>) {
        *self.service.write() = Some(service);
    }

    fn identify(&self, cluster: u64, node: NodeId) {
        self.cluster.store(cluster, Ordering::Release);
        self.node.store(node.0, Ordering::Release);
    }

    /// All nodes of this network are of one build, so there is none to refuse.
    fn require_floor(&self, _is_required: bool) {}

    fn learn(&self, nodes: &[NodeInfo]) {
        let mut addresses = self.addresses.lock();
        for info in nodes {
            addresses.insert(info.node, info.rpc_address.clone());
        }
    }

    fn ask(&self, address: &str, request: ClusterRequest) -> BoxFuture<'_, Result<ClusterResponse, AskError>> {
        let address = address.to_owned();
        Box::pin(async move {
            match self.exchange(address.clone(), None, Request::Cluster(request)).await {
                Ok(Response::Cluster(response)) => Ok(response),
                Ok(Response::Range(_)) => {
                    Err(AskError::Refused { address, why: "the answer is of another kind".into() })
                }
                Err(Lost::Refused) => Err(AskError::NoAnswer { address, why: "connection refused".into() }),
                Err(Lost::Silent) => Err(AskError::NoAnswer { address, why: "no answer".into() }),
            }
        })
    }

    fn close(&self) {
        *self.service.write() = None;
        let mut endpoints = self.wires.endpoints.write();
        // A restarted node may have taken the address already.
        if endpoints.get(&self.address).is_some_and(|there| std::ptr::eq(there.as_ptr(), self)) {
            endpoints.remove(&self.address);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::scheduler::tokio_scheduler;
    use crate::testing::Echo;
    use keyspace::{RangeId, ReplicaId};

    fn info(node: u64, address: &str) -> NodeInfo {
        NodeInfo {
            node: NodeId(node),
            rpc_address: address.into(),
            sql_address: String::new(),
            http_address: String::new(),
            silent_ms: 0,
            live: true,
        }
    }

    fn pair() -> (InProcessNetwork, Vec<Arc<InProcessEndpoint>>, Vec<Arc<Echo>>) {
        let network = InProcessNetwork::new(tokio_scheduler(100));
        let (mut endpoints, mut echoes) = (Vec::new(), Vec::new());
        for (node, address) in [(1, "a"), (2, "b")] {
            let (endpoint, echo) = (network.endpoint(address), Arc::new(Echo::default()));
            endpoint.serve(echo.clone());
            endpoint.identify(7, NodeId(node));
            endpoint.learn(&[info(1, "a"), info(2, "b")]);
            endpoints.push(endpoint);
            echoes.push(echo);
        }
        (network, endpoints, echoes)
    }

    #[tokio::test]
    async fn calls_and_raft_messages_arrive_until_a_partition_and_after_it() {
        let (network, nodes, echoes) = pair();
        let envelope = RaftEnvelope {
            range: RangeId(1),
            from: (NodeId(1), ReplicaId(1)),
            to: (NodeId(2), ReplicaId(2)),
            message: vec![1].into(),
            lane: crate::Lane::Control,
        };
        assert_eq!(Echo::ask(&*nodes[0], NodeId(2), 5).await, Ok((NodeId(1), 5)));
        assert_eq!(Echo::ask(&*nodes[0], NodeId(1), 6).await, Ok((NodeId(1), 6)));
        nodes[0].send_raft(NodeId(2), vec![envelope.clone()]);
        assert_eq!(echoes[1].raft_messages(), 1);

        network.isolate(&["b"]);
        nodes[0].send_raft(NodeId(2), vec![envelope.clone()]);
        assert_eq!(Echo::ask(&*nodes[0], NodeId(2), 5).await, Err(NetworkError::Unreachable(NodeId(2))));
        assert_eq!(echoes[1].raft_messages(), 1);

        network.heal();
        nodes[0].send_raft(NodeId(2), vec![envelope]);
        assert_eq!(echoes[1].raft_messages(), 2);

        nodes[1].close();
        assert_eq!(Echo::ask(&*nodes[0], NodeId(2), 5).await, Err(NetworkError::Unreachable(NodeId(2))));
    }

    #[tokio::test]
    async fn a_request_is_executed_when_its_response_is_lost() {
        let (network, nodes, echoes) = pair();
        network.set_message_filter(|passage| if passage.is_answer { Fate::Drop } else { Fate::Deliver });
        assert_eq!(Echo::ask(&*nodes[0], NodeId(2), 5).await, Err(NetworkError::Unreachable(NodeId(2))));
        assert_eq!(echoes[1].calls(), 1);
    }

    #[tokio::test]
    async fn unknown_nodes_are_answered_by_address() {
        let (network, _nodes, _echoes) = pair();
        let stranger = network.endpoint("c");
        let answer = stranger.ask("b", ClusterRequest::ClusterState).await.unwrap();
        assert!(answer.is_ok());
        assert!(matches!(stranger.ask("d", ClusterRequest::ClusterState).await, Err(AskError::NoAnswer { .. })));
    }
}
