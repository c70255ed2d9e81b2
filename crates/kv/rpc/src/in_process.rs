//! Several nodes in one process: the in-process cluster, the tests and the simulator.
//!
//! Each node has an [`InProcessEndpoint`] with an address. Every [`Message`] is encoded and decoded, as it would be between
//! processes. It is delivered at once, unless a test has set a *carrier*: a function that takes each message, and may delay, copy,
//! lose or refuse it. A message filter is a carrier that only chooses each message's [`Fate`].
//!
//! The address `machine:port` reaches a process only while it listens on that port. A bare machine name reaches its current
//! process, as a name in the DNS would.

use std::collections::BTreeMap;
use std::fmt;
use std::ops::Bound;
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use env::Env;
use env::sync::{Mutex, ReadMostly, RwLock};
use keyspace::NodeId;
use tokio::sync::oneshot;

use crate::cluster::{ClusterRequest, ClusterResponse, NodeInfo};
use crate::network::is_open_to_strangers;
use crate::{AskError, BoxFuture, Network, NetworkError, RaftEnvelope, Request, Response, Service, Transport, codec};

/// Runs the work of one endpoint.
pub trait Process: Send + Sync + 'static {
    fn spawn(&self, name: &'static str, task: BoxFuture<'static, ()>);

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()>;

    /// Runs work that does not block. A simulated process that is paused runs it when it resumes.
    fn run(&self, _name: &'static str, work: Box<dyn FnOnce() + Send>) {
        work();
    }

    /// False after a simulated crash. The endpoint then neither sends nor receives.
    fn is_running(&self) -> bool {
        true
    }
}

impl Process for Env {
    fn spawn(&self, name: &'static str, task: BoxFuture<'static, ()>) {
        Env::spawn(self, name, task);
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        Env::sleep(self, duration)
    }
}

/// What a message filter does with one message.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Fate {
    Deliver,
    /// See [`Message::lose`].
    Drop,
    Delay(Duration),
    /// See [`Message::refuse`].
    Refuse,
}

/// A message as a message filter sees it.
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

/// The network that connects the endpoints. Cheap to clone.
#[derive(Clone, Default)]
pub struct InProcessNetwork(Arc<Wires>);

type Carrier = dyn Fn(Message) + Send + Sync;

#[derive(Default)]
struct Wires {
    endpoints: RwLock<BTreeMap<Arc<str>, Weak<InProcessEndpoint>>>,
    carrier: RwLock<Option<Arc<Carrier>>>,
}

impl InProcessNetwork {
    /// Creates a node's endpoint. It replaces an earlier one at the same address, as in a restart.
    pub fn endpoint(&self, address: &str, process: impl Process) -> Arc<InProcessEndpoint> {
        let endpoint = Arc::new(InProcessEndpoint {
            wires: self.0.clone(),
            process: Arc::new(process),
            address: address.into(),
            identity: ReadMostly::default(),
            service: ReadMostly::default(),
            addresses: Mutex::default(),
        });
        self.0.endpoints.write().insert(endpoint.address.clone(), Arc::downgrade(&endpoint));
        endpoint
    }

    /// Hands every message to `carrier`. The calls of a node to itself are no messages.
    pub fn set_carrier(&self, carrier: impl Fn(Message) + Send + Sync + 'static) {
        *self.0.carrier.write() = Some(Arc::new(carrier));
    }

    /// Sets the function that decides the fate of every message between different addresses.
    pub fn set_message_filter(&self, message_filter: impl Fn(Passage<'_>) -> Fate + Send + Sync + 'static) {
        self.set_carrier(move |message| {
            match if message.from == message.to { Fate::Deliver } else { message_filter(message.passage()) } {
                Fate::Deliver => message.deliver(),
                Fate::Drop => message.lose(),
                Fate::Delay(delay) => message.deliver_after(delay),
                Fate::Refuse => message.refuse(),
            }
        });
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
        *self.0.carrier.write() = None;
    }
}

impl fmt::Debug for InProcessNetwork {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "InProcessNetwork({:?})", self.0.endpoints.read().keys().collect::<Vec<_>>())
    }
}

impl Wires {
    fn send(&self, message: Message) {
        let carrier = self.carrier.read().clone();
        match carrier {
            Some(carrier) => carrier(message),
            None => message.deliver(),
        }
    }

    /// The running process at `address`.
    fn at(&self, address: &str) -> Option<Arc<InProcessEndpoint>> {
        let endpoints = self.endpoints.read();
        let later = endpoints.range::<str, _>((Bound::Included(address), Bound::Unbounded));
        let mut ports = later.map_while(|(there, endpoint)| Some((there.strip_prefix(address)?, endpoint)));
        ports.find_map(|(port, endpoint)| {
            let is_addressed = port.is_empty() || port.starts_with(':');
            is_addressed.then(|| endpoint.upgrade())?.filter(|endpoint| endpoint.process.is_running())
        })
    }
}

/// What a message carries.
#[derive(Clone, Debug)]
pub enum Content {
    Request(Arc<Request>),
    /// A response, with its request.
    Response(Arc<Request>, Arc<Response>),
    Raft(Arc<[RaftEnvelope]>),
}

impl Content {
    fn encode(&self) -> Arc<[Bytes]> {
        match self {
            Content::Request(request) => [codec::encode_request(request)].into(),
            Content::Response(_, response) => [codec::encode_response(response)].into(),
            Content::Raft(envelopes) => envelopes.iter().map(codec::encode_raft).collect(),
        }
    }
}

/// A message in transit. Its clones share its caller, which gets the first outcome, and fails when all of them are dropped.
#[derive(Clone)]
pub struct Message {
    from: Arc<str>,
    to: Arc<str>,
    content: Content,
    frames: Arc<[Bytes]>,
    sender: Identity,
    /// The intended node, or `None` for any listener.
    receiver: Option<NodeId>,
    caller: Option<Caller>,
    /// The sender's process.
    process: Arc<dyn Process>,
    /// Weak, because the carrier may keep messages.
    wires: Weak<Wires>,
}

#[derive(Clone, Copy, Default, PartialEq, Eq)]
struct Identity {
    cluster: u64,
    node: NodeId,
}

type Caller = Arc<Mutex<Option<oneshot::Sender<Result<Response, Lost>>>>>;

enum Lost {
    /// No node listens at the address, or the connection has closed.
    Refused,
    Silent,
}

const DECODABLE: &str = "what was encoded can be decoded";

impl Message {
    /// The time after which a silent connection fails, like the keep-alive of a real one.
    pub const SILENCE: Duration = Duration::from_secs(5);

    /// The addresses of the sender and of the receiver.
    pub fn ends(&self) -> (&str, &str) {
        (&self.from, &self.to)
    }

    pub fn content(&self) -> &Content {
        &self.content
    }

    /// The encoded content.
    pub fn frames(&self) -> &[Bytes] {
        &self.frames
    }

    /// False for raft messages, and for a [copy](Message::copy) and its response.
    pub fn has_caller(&self) -> bool {
        self.caller.is_some()
    }

    /// False if delivery would fail, because the intended node is not at the address now.
    pub fn has_receiver(&self) -> bool {
        matches!(self.content, Content::Response(..)) || self.find_receiver().is_some()
    }

    /// A duplicate whose outcome reaches no caller.
    pub fn copy(&self) -> Message {
        Message { caller: None, ..self.clone() }
    }

    /// One message for each raft envelope in this one.
    pub fn split(&self) -> Vec<Message> {
        let Content::Raft(envelopes) = &self.content else { return vec![self.clone()] };
        let alone = |(envelope, frame): (&RaftEnvelope, &Bytes)| Message {
            content: Content::Raft([envelope.clone()].into()),
            frames: [frame.clone()].into(),
            ..self.clone()
        };
        envelopes.iter().zip(self.frames()).map(alone).collect()
    }

    pub fn deliver(self) {
        if let Content::Response(..) = self.content {
            return self.respond(codec::decode_response(self.frames[0].clone()).expect(DECODABLE));
        }
        let Some((endpoint, service)) = self.find_receiver() else { return self.refuse() };
        let process = endpoint.process.clone();
        if let Content::Request(request) = self.content.clone() {
            // The request has its own task, so that it continues if its caller is cancelled.
            return process.spawn("request", Box::pin(self.serve(request, service, process.clone())));
        }
        let decode = |frame: &Bytes| codec::decode_raft(frame.clone()).expect(DECODABLE);
        let (from, envelopes) = (self.sender.node, self.frames.iter().map(decode).collect());
        process.run("raft messages", Box::new(move || service.raft(from, envelopes)));
    }

    pub fn deliver_after(self, delay: Duration) {
        self.after(delay, Message::deliver);
    }

    /// Loses the message. Its caller fails after [`Message::SILENCE`].
    pub fn lose(self) {
        if self.has_caller() {
            self.after(Message::SILENCE, Message::time_out);
        }
    }

    /// Fails the caller at once, as a refused connection does.
    pub fn refuse(self) {
        self.finish(Err(Lost::Refused));
    }

    /// Fails the caller at once, as a connection does that has been silent for too long.
    pub fn time_out(self) {
        self.finish(Err(Lost::Silent));
    }

    /// Gives the caller `response` in place of the message's own outcome.
    pub fn respond(&self, response: Response) {
        self.finish(Ok(response));
    }

    fn finish(&self, outcome: Result<Response, Lost>) {
        if let Some(caller) = self.caller.as_ref().and_then(|caller| caller.lock().take()) {
            let _gave_up = caller.send(outcome);
        }
    }

    fn after(self, delay: Duration, action: fn(Message)) {
        let process = self.process.clone();
        let later = async move {
            self.process.sleep(delay).await;
            action(self);
        };
        process.spawn("delayed message", Box::pin(later));
    }

    fn find_receiver(&self) -> Option<(Arc<InProcessEndpoint>, Arc<dyn Service>)> {
        let endpoint = self.wires.upgrade()?.at(&self.to)?;
        let is_meant = self.receiver.is_none_or(|node| endpoint.identity() == Identity { node, ..self.sender });
        let service = endpoint.service().filter(|_| is_meant)?;
        Some((endpoint, service))
    }

    /// Executes the request in the receiver's `process`, and sends the response.
    async fn serve(self, request: Arc<Request>, service: Arc<dyn Service>, process: Arc<dyn Process>) {
        assert!(
            self.receiver.is_some() || is_open_to_strangers(&request),
            "an address can only be asked what strangers may ask"
        );
        let decoded = codec::decode_request(self.frames[0].clone()).expect(DECODABLE);
        let response = call_traced(&*service, self.sender.node, &self.to, decoded).await;
        let content = Content::Response(request, Arc::new(response));
        let Some(wires) = self.wires.upgrade() else { return };
        wires.send(Message { from: self.to, to: self.from, frames: content.encode(), content, process, ..self });
    }

    fn passage(&self) -> Passage<'_> {
        let request = match &self.content {
            Content::Request(request) | Content::Response(request, _) => Some(&**request),
            Content::Raft(_) => None,
        };
        let is_answer = matches!(self.content, Content::Response(..));
        Passage { from: &self.from, to: &self.to, is_raft: request.is_none(), is_answer, request }
    }
}

async fn call_traced(service: &dyn Service, from: NodeId, at: &str, request: Request) -> Response {
    tracing::trace!(%from, at, ?request);
    let response = service.call(from, request).await;
    tracing::trace!(%from, at, ?response);
    response
}

/// One node's side of an [`InProcessNetwork`].
pub struct InProcessEndpoint {
    wires: Arc<Wires>,
    process: Arc<dyn Process>,
    address: Arc<str>,
    identity: ReadMostly<Identity>,
    service: ReadMostly<Option<Arc<dyn Service>>>,
    addresses: Mutex<BTreeMap<NodeId, Arc<str>>>,
}

impl fmt::Debug for InProcessEndpoint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "InProcessEndpoint({})", self.address)
    }
}

impl InProcessEndpoint {
    fn identity(&self) -> Identity {
        *self.identity.read()
    }

    fn service(&self) -> Option<Arc<dyn Service>> {
        self.service.read().clone()
    }

    fn address_of(&self, node: NodeId) -> Option<Arc<str>> {
        if node == self.identity().node {
            Some(self.address.clone())
        } else {
            self.addresses.lock().get(&node).cloned()
        }
    }

    fn send(&self, to: Arc<str>, receiver: Option<NodeId>, content: Content, caller: Option<Caller>) {
        if self.process.is_running() {
            let (from, frames, sender) = (self.address.clone(), content.encode(), self.identity());
            let (process, wires) = (self.process.clone(), Arc::downgrade(&self.wires));
            self.wires.send(Message { from, to, content, frames, sender, receiver, caller, process, wires });
        }
    }

    async fn exchange(&self, to: Arc<str>, receiver: Option<NodeId>, request: Request) -> Result<Response, Lost> {
        let (caller, outcome) = oneshot::channel();
        self.send(to, receiver, Content::Request(Arc::new(request)), Some(Arc::new(Mutex::new(Some(caller)))));
        outcome.await.unwrap_or(Err(Lost::Refused))
    }
}

impl Network for InProcessEndpoint {
    fn call(&self, to: NodeId, request: Request) -> BoxFuture<'_, Result<Response, NetworkError>> {
        if to == self.identity().node {
            return Box::pin(async move {
                let service = self.service().ok_or(NetworkError::Unreachable(to))?;
                Ok(call_traced(&*service, to, &self.address, request).await)
            });
        }
        Box::pin(async move {
            let address = self.address_of(to).ok_or(NetworkError::Unreachable(to))?;
            self.exchange(address, Some(to), request).await.map_err(|_| NetworkError::Unreachable(to))
        })
    }

    fn send_raft(&self, to: NodeId, envelopes: Vec<RaftEnvelope>) {
        if let Some(address) = self.address_of(to) {
            self.send(address, Some(to), Content::Raft(envelopes.into()), None);
        }
    }
}

impl Transport for InProcessEndpoint {
    fn serve(&self, service: Arc<dyn Service>) {
        *self.service.write() = Some(service);
    }

    fn identify(&self, cluster: u64, node: NodeId) {
        *self.identity.write() = Identity { cluster, node };
    }

    /// All nodes of this network are of one build, so there is none to refuse.
    fn require_floor(&self, _is_required: bool) {}

    fn learn(&self, nodes: &[NodeInfo]) {
        self.addresses.lock().extend(nodes.iter().map(|info| (info.node, info.rpc_address.as_str().into())));
    }

    fn ask(&self, address: &str, request: ClusterRequest) -> BoxFuture<'_, Result<ClusterResponse, AskError>> {
        let address = address.to_owned();
        Box::pin(async move {
            match self.exchange(address.as_str().into(), None, Request::Cluster(request)).await {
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
        let network = InProcessNetwork::default();
        let (mut endpoints, mut echoes) = (Vec::new(), Vec::new());
        for (node, address) in [(1, "a"), (2, "b")] {
            let (endpoint, echo) = (network.endpoint(address, Env::os()), Arc::new(Echo::default()));
            endpoint.serve(echo.clone());
            endpoint.identify(7, NodeId(node));
            endpoint.learn(&[info(1, "a"), info(2, "b")]);
            endpoints.push(endpoint);
            echoes.push(echo);
        }
        (network, endpoints, echoes)
    }

    #[tokio::test(start_paused = true)]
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

    #[tokio::test(start_paused = true)]
    async fn a_request_is_executed_when_its_response_is_lost() {
        let (network, nodes, echoes) = pair();
        network.set_message_filter(|passage| if passage.is_answer { Fate::Drop } else { Fate::Deliver });
        assert_eq!(Echo::ask(&*nodes[0], NodeId(2), 5).await, Err(NetworkError::Unreachable(NodeId(2))));
        assert_eq!(echoes[1].calls(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn a_copy_of_a_request_is_executed_for_no_caller() {
        let (network, nodes, echoes) = pair();
        network.set_carrier(|message| {
            if matches!(message.content(), Content::Request(_)) {
                message.copy().deliver();
                message.refuse();
            } else {
                message.deliver();
            }
        });
        assert_eq!(Echo::ask(&*nodes[0], NodeId(2), 5).await, Err(NetworkError::Unreachable(NodeId(2))));
        Env::os().sleep(Duration::from_millis(1)).await;
        assert_eq!(echoes[1].calls(), 1);
    }

    #[tokio::test(start_paused = true)]
    async fn unknown_nodes_are_answered_by_address() {
        let (network, _nodes, _echoes) = pair();
        let stranger = network.endpoint("c", Env::os());
        let answer = stranger.ask("b", ClusterRequest::ClusterState).await.unwrap();
        assert!(answer.is_ok());
        assert!(matches!(stranger.ask("d", ClusterRequest::ClusterState).await, Err(AskError::NoAnswer { .. })));
    }
}
