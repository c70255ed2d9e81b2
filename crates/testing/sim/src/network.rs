//! The simulated network.
//!
//! Every message is encoded when it is sent and decoded when it arrives. Each has its own latency, so messages are
//! reordered. One may be lost, arrive twice, or arrive again much later. Calls to a process that crashes fail at once,
//! as on a closed connection. Lost calls fail after [`SILENCE_TIMEOUT`], unless the caller times out earlier.
//!
//! A partition is a set of directed links that deliver nothing. A process may also lose only its incoming or outgoing
//! raft messages, because those use separate connections.
//!
//! Links and their faults are between *machines*. An address is `machine:port`, and reaches a process only while it listens on
//! that port. A bare machine name reaches its current process, as a name in the DNS would.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::future;
use std::sync::atomic::{AtomicU64, Ordering};
use std::sync::{Arc, Weak};
use std::time::Duration;

use bytes::Bytes;
use env::sync::Mutex;
use keyspace::NodeId;
use rpc::cluster::{ClusterRequest, ClusterResponse, NodeInfo};
use rpc::range::RangeBody;
use rpc::{AskError, BoxFuture, Network, NetworkError, RaftEnvelope, Request, Response, Service, Transport, codec};
use tokio::sync::{Notify, oneshot};

use crate::invariant::OneVote;
use crate::trace::{MessageKind, content_hash};
use crate::world::{sleep, spawn};
use crate::{Random, SimHost, TraceEvent, World};

/// How long a connection may be silent before it fails.
const SILENCE_TIMEOUT: Duration = Duration::from_secs(5);

/// The count of recent messages that are kept for replay.
const REMEMBERED: usize = 64;

/// The network between two different processes. Probabilities are per message.
#[derive(Clone, Copy, Debug, PartialEq)]
pub struct LinkFaults {
    pub delay_min: Duration,
    pub delay_max: Duration,
    pub loss: f64,
    pub duplicate: f64,
    /// The probability that sending a message also replays a recent one.
    pub replay: f64,
}

impl Default for LinkFaults {
    fn default() -> LinkFaults {
        LinkFaults {
            delay_min: Duration::from_millis(0),
            delay_max: Duration::from_millis(2),
            loss: 0.0,
            duplicate: 0.0,
            replay: 0.0,
        }
    }
}

/// Cheap to clone.
#[derive(Clone)]
pub struct SimNetwork {
    wires: Arc<Wires>,
}

struct Wires {
    world: World,
    votes: OneVote,
    state: Mutex<State>,
    /// Wakes the delivery task for a message that is due before all others.
    sooner: Notify,
}

struct State {
    random: Random,
    faults: LinkFaults,
    endpoints: BTreeMap<Arc<str>, Weak<SimEndpoint>>,
    /// The least time that a message to or from a machine takes.
    distances: BTreeMap<Arc<str>, Duration>,
    /// If set, messages arrive only at multiples of this.
    burst_interval: Option<Duration>,
    /// Directed links that carry nothing.
    cut: BTreeSet<(Arc<str>, Arc<str>)>,
    /// For each process, the time until which its incoming raft messages are lost. `mute` is for its outgoing ones.
    deaf: BTreeMap<String, Duration>,
    mute: BTreeMap<String, Duration>,
    remembered: VecDeque<Packet>,
    /// The scheduled deliveries, by arrival time and then in the order of sending.
    under_way: BTreeMap<(Duration, u64), Delivery>,
    sent: u64,
    /// When the delivery task wakes next; `None` if only on a notification.
    courier_wakes: Option<Duration>,
}

#[derive(Clone)]
struct Address {
    machine: Arc<str>,
    port: Option<u16>,
}

impl Address {
    fn parse(address: &str) -> Address {
        let (machine, port) = address.split_once(':').unwrap_or((address, ""));
        Address { machine: machine.into(), port: port.parse().ok() }
    }
}

/// A scheduled event.
enum Delivery {
    Packet(Packet, Option<AnswerTo>),
    Answer {
        label: Label,
        bytes: Bytes,
        answer: AnswerTo,
    },
    /// The caller stops waiting for this response.
    Silence(AnswerTo),
}

/// An encoded message in transit.
#[derive(Clone)]
struct Packet {
    label: Label,
    port: Option<u16>,
    from_node: NodeId,
    cluster: u64,
    /// The intended node, or `None` for any listener.
    expected: Option<NodeId>,
    content: Content,
}

#[derive(Clone)]
enum Content {
    Request(Bytes),
    Raft(Arc<[Bytes]>),
}

impl Content {
    fn hash(&self) -> u64 {
        match self {
            Content::Request(bytes) => content_hash(bytes),
            Content::Raft(messages) => {
                messages.iter().fold(0, |hash: u64, bytes| hash.rotate_left(7) ^ content_hash(bytes))
            }
        }
    }
}

/// The channel for the response to a request. The first copy that gets a response takes it.
type AnswerTo = Arc<Mutex<Option<oneshot::Sender<Result<Response, Lost>>>>>;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
enum Lost {
    /// No node listens, or the connection closed.
    Refused,
    Silent,
}

impl SimNetwork {
    pub fn new(world: &World) -> SimNetwork {
        let state = State {
            random: world.split_random(),
            faults: LinkFaults::default(),
            endpoints: BTreeMap::new(),
            distances: BTreeMap::new(),
            burst_interval: None,
            cut: BTreeSet::new(),
            deaf: BTreeMap::new(),
            mute: BTreeMap::new(),
            remembered: VecDeque::new(),
            under_way: BTreeMap::new(),
            sent: 0,
            courier_wakes: None,
        };
        let (votes, sooner) = (OneVote::default(), Notify::new());
        let wires = Wires { world: world.clone(), votes, state: Mutex::new(state), sooner };
        let network = SimNetwork { wires: Arc::new(wires) };
        spawn(carry(network.wires.clone()));
        network
    }

    /// Creates a process's endpoint. It replaces that of an earlier process on its machine.
    pub fn endpoint(&self, address: &str, host: &Arc<SimHost>) -> Arc<SimEndpoint> {
        let endpoint = Arc::new(SimEndpoint {
            wires: self.wires.clone(),
            host: host.clone(),
            address: Address::parse(address),
            cluster: AtomicU64::new(0),
            node: AtomicU64::new(0),
            service: Mutex::default(),
            addresses: Mutex::default(),
        });
        self.wires.state.lock().endpoints.insert(endpoint.address.machine.clone(), Arc::downgrade(&endpoint));
        endpoint
    }

    pub fn set_faults(&self, faults: LinkFaults) {
        self.wires.state.lock().faults = faults;
    }

    /// Delays every message to and from `machine`. Healing does not end it.
    pub fn set_distance(&self, machine: &str, one_way: Duration) {
        self.wires.world.milestone(format!("{machine} is {} ms away", one_way.as_millis()));
        self.wires.state.lock().distances.insert(machine.into(), one_way);
    }

    /// Collects messages, and delivers them together and in order at each multiple of `interval`.
    pub fn set_bursts(&self, interval: Option<Duration>) {
        self.wires.state.lock().burst_interval = interval;
    }

    /// Cuts the link from `from` to `to`. The opposite direction is a separate link.
    pub fn cut(&self, from: &str, to: &str) {
        self.wires.world.milestone(format!("the link {from} → {to} is cut"));
        self.wires.state.lock().cut.insert((from.into(), to.into()));
    }

    /// Cuts all links between the two sides.
    pub fn partition(&self, side: &[&str], other: &[&str]) {
        for a in side {
            for b in other {
                self.cut(a, b);
                self.cut(b, a);
            }
        }
    }

    /// Restores all links to `to`.
    pub fn mend_to(&self, to: &str) {
        self.wires.world.milestone(format!("the links to {to} heal"));
        self.wires.state.lock().cut.retain(|(_, cut)| **cut != *to);
    }

    /// Drops all raft messages to `address` for this long. Healing does not end it.
    pub fn deafen(&self, address: &str, lasts: Duration) {
        let until = self.wires.world.elapsed() + lasts;
        self.wires.world.milestone(format!("{address} is deaf to raft for {} ms", lasts.as_millis()));
        self.wires.state.lock().deaf.insert(address.to_owned(), until);
    }

    /// Drops all raft messages from `address` for this long.
    pub fn silence(&self, address: &str, lasts: Duration) {
        let until = self.wires.world.elapsed() + lasts;
        self.wires.world.milestone(format!("{address} is mute to raft for {} ms", lasts.as_millis()));
        self.wires.state.lock().mute.insert(address.to_owned(), until);
    }

    /// The address of the candidate for which the process at `voter` last voted, other than itself.
    pub fn last_vote(&self, voter: &str) -> Option<String> {
        self.wires.votes.last_of(voter)
    }

    /// Restores all links, and ends all faults but their delay.
    pub fn heal(&self) {
        self.wires.world.milestone("the network heals");
        let mut state = self.wires.state.lock();
        state.cut.clear();
        state.remembered.clear();
        state.faults = LinkFaults::default();
    }
}

impl Wires {
    /// The delay of a message, and that of its duplicate. `None` stands for a copy that is lost or not sent.
    fn fates(&self, from: &str, to: &str) -> [Option<Duration>; 2] {
        let mut state = self.state.lock();
        let faults = state.faults;
        if from == to {
            return [Some(Duration::ZERO), None];
        }
        if state.is_cut(from, to) || state.random.chance(faults.loss) {
            return [None, None];
        }
        let is_doubled = state.random.chance(faults.duplicate);
        let distance = state.distances.get(from).max(state.distances.get(to)).copied().unwrap_or_default();
        [Some(distance + state.delay()), is_doubled.then(|| distance + state.delay())]
    }

    fn is_cut(&self, from: &str, to: &str) -> bool {
        self.state.lock().is_cut(from, to)
    }

    /// True if the message's link is cut now, or drops raft messages and this is one.
    fn swallows(&self, packet: &Packet) -> bool {
        let state = self.state.lock();
        let now = self.world.elapsed();
        let hangs = |ends: &BTreeMap<String, Duration>, at: &str| ends.get(at).is_some_and(|until| now < *until);
        let Label { from, to, .. } = &packet.label;
        let is_raft = matches!(packet.content, Content::Raft(_)) && from != to;
        state.is_cut(from, to) || is_raft && (hangs(&state.deaf, to) || hangs(&state.mute, from))
    }

    fn at(&self, address: &str) -> Option<Arc<SimEndpoint>> {
        let endpoint = self.state.lock().endpoints.get(address)?.upgrade()?;
        endpoint.host.is_running().then_some(endpoint)
    }

    /// Sends all copies of a message, and may replay an old one.
    fn send(self: &Arc<Wires>, packet: Packet, answer: Option<AnswerTo>) {
        let fates = self.fates(&packet.label.from, &packet.label.to);
        packet.label.sent(&self.world);
        if fates[0].is_none() {
            packet.label.lost(&self.world);
            return self.fall_silent(answer);
        }
        for delay in fates.into_iter().flatten() {
            self.later(delay, Delivery::Packet(packet.clone(), answer.clone()));
        }
        if let Some(delay) = self.late_copy(&packet) {
            self.later(delay, Delivery::Packet(packet.clone(), None));
        }
        self.replay(packet);
    }

    /// In some seeds a few requests are delivered again, long after their response.
    fn late_copy(&self, packet: &Packet) -> Option<Duration> {
        if !matches!(packet.content, Content::Request(..)) || !self.world.is_switched_on("late_copies") {
            return None;
        }
        let random = &mut self.state.lock().random;
        // Mostly soon, while the first copy's transaction is being decided.
        let scales = if random.chance(0.5) { 7 } else { 12 };
        let longest = 1 << random.below(scales);
        random.chance(0.15).then(|| Duration::from_millis(random.below(longest)))
    }

    fn replay(self: &Arc<Wires>, packet: Packet) {
        let old = {
            let mut state = self.state.lock();
            let probability = state.faults.replay;
            if probability == 0.0 {
                return;
            }
            if state.remembered.len() == REMEMBERED {
                state.remembered.pop_front();
            }
            state.remembered.push_back(packet);
            if !state.random.chance(probability) {
                return;
            }
            let position = state.random.below(REMEMBERED as u64) as usize % state.remembered.len();
            let delay = state.delay();
            (state.remembered[position].clone(), delay)
        };
        self.later(old.1, Delivery::Packet(old.0, None));
    }

    fn later(&self, delay: Duration, delivery: Delivery) {
        let at = self.world.elapsed() + delay;
        let mut state = self.state.lock();
        let at =
            state.burst_interval.map_or(at, |interval| interval * at.as_nanos().div_ceil(interval.as_nanos()) as u32);
        state.sent += 1;
        let place = (at, state.sent);
        state.under_way.insert(place, delivery);
        if state.courier_wakes.is_none_or(|wakes| timer_at(at) < timer_at(wakes)) {
            drop(state);
            self.sooner.notify_one();
        }
    }

    fn fall_silent(&self, answer: Option<AnswerTo>) {
        if let Some(answer) = answer {
            self.later(SILENCE_TIMEOUT, Delivery::Silence(answer));
        }
    }

    fn arrive(self: &Arc<Wires>, delivery: Delivery) {
        match delivery {
            Delivery::Packet(packet, answer) => deliver(self, packet, answer),
            Delivery::Answer { label, answer, .. } if self.is_cut(&label.from, &label.to) => {
                label.lost(&self.world);
                self.fall_silent(Some(answer));
            }
            Delivery::Answer { label, bytes, answer } => {
                label.arrived(&self.world);
                reply(&answer, Ok(codec::decode_response(bytes).expect("what was encoded can be decoded")));
            }
            Delivery::Silence(answer) => reply(&answer, Err(Lost::Silent)),
        }
    }
}

/// When a timer for this time fires. The runtime's timers have millisecond resolution.
fn timer_at(at: Duration) -> u128 {
    at.as_nanos().div_ceil(1_000_000)
}

/// Delivers all messages, with one task and one timer.
async fn carry(wires: Arc<Wires>) {
    loop {
        let now = wires.world.elapsed();
        let (arrived, wakes) = wires.state.lock().take_arrived(now);
        if let Some(delivery) = arrived {
            wires.arrive(delivery);
            continue;
        }
        let sooner = wires.sooner.notified();
        match wakes {
            None => sooner.await,
            Some(wakes) => tokio::select! {
                biased;
                () = sooner => {}
                () = sleep(wakes - now) => {}
            },
        }
    }
}

impl State {
    fn is_cut(&self, from: &str, to: &str) -> bool {
        self.cut.iter().any(|(cut_from, cut_to)| **cut_from == *from && **cut_to == *to)
    }

    /// The first delivery that is due, or else the time of the next one.
    fn take_arrived(&mut self, now: Duration) -> (Option<Delivery>, Option<Duration>) {
        self.courier_wakes = self.under_way.first_key_value().map(|((at, _), _)| *at);
        match self.under_way.first_entry().filter(|first| first.key().0 <= now) {
            Some(first) => (Some(first.remove()), None),
            None => (None, self.courier_wakes),
        }
    }

    fn delay(&mut self) -> Duration {
        let (min, max) = (self.faults.delay_min.as_micros() as u64, self.faults.delay_max.as_micros() as u64);
        Duration::from_micros(self.random.between(min, max))
    }
}

/// A message as the trace shows it.
#[derive(Clone)]
struct Label {
    kind: MessageKind,
    what: &'static str,
    from: Arc<str>,
    to: Arc<str>,
    /// A hash of its bytes.
    content: u64,
}

impl Label {
    fn sent(&self, world: &World) {
        let Label { kind, what, from, to, content } = self.clone();
        world.record(TraceEvent::Sent { kind, what, from, to, content });
    }

    fn arrived(&self, world: &World) {
        let Label { kind, what, from, to, content } = self.clone();
        world.record(TraceEvent::Arrived { kind, what, from, to, content });
    }

    fn lost(&self, world: &World) {
        let Label { kind, what, from, to, .. } = self.clone();
        world.record(TraceEvent::Lost { kind, what, from, to });
    }
}

fn name_of(request: &Request) -> &'static str {
    match request {
        Request::Cluster(ClusterRequest::Timestamps { .. }) => "Timestamps",
        Request::Cluster(ClusterRequest::Heartbeat(_)) => "Heartbeat",
        Request::Cluster(ClusterRequest::Forward(_)) => "Forward",
        Request::Cluster(_) => "Cluster",
        Request::Range(request) => match &request.body {
            RangeBody::Read(_)
            | RangeBody::LockRow(_)
            | RangeBody::FreshGet { .. }
            | RangeBody::LatestGet { .. }
            | RangeBody::FreshGetInBranch { .. }
            | RangeBody::FreshLock { .. } => "Read",
            RangeBody::Refresh(_) => "Refresh",
            RangeBody::ReleaseLocks(_) => "ReleaseLocks",
            RangeBody::KeepLocks(_) => "KeepLocks",
            RangeBody::StoreLocks(_) => "StoreLocks",
            RangeBody::IntendInserts { .. } => "IntendInserts",
            RangeBody::IntendDeletes { .. } => "IntendDeletes",
            RangeBody::CommitOneRange(_) => "CommitOneRange",
            RangeBody::CommitColocated(_) => "CommitColocated",
            RangeBody::Prewrite(_) => "Prewrite",
            RangeBody::Record(_) => "Record",
            RangeBody::Resolve(_) => "Resolve",
            RangeBody::CheckKeys(_) => "CheckKeys",
            RangeBody::FollowerRead(_) => "FollowerRead",
            RangeBody::Close(_) => "Close",
            RangeBody::Fence { .. } => "Fence",
            RangeBody::SkipLocked(_) => "SkipLocked",
            RangeBody::Sequence(_) => "Sequence",
            RangeBody::Export(_) => "Export",
            RangeBody::Changes(_) => "Changes",
            _ => "Admin",
        },
    }
}

fn reply(answer: &AnswerTo, outcome: Result<Response, Lost>) {
    if let Some(answer) = answer.lock().take() {
        let _caller_gave_up = answer.send(outcome);
    }
}

fn deliver(wires: &Arc<Wires>, packet: Packet, answer: Option<AnswerTo>) {
    if wires.swallows(&packet) {
        packet.label.lost(&wires.world);
        return wires.fall_silent(answer);
    }
    let Some((endpoint, service)) = receiver(wires, &packet) else {
        packet.label.lost(&wires.world);
        if let Some(answer) = answer {
            reply(&answer, Err(Lost::Refused));
        }
        return;
    };
    packet.label.arrived(&wires.world);
    match packet.content {
        Content::Raft(messages) => {
            let decode = |bytes: &Bytes| codec::decode_raft(bytes.clone()).expect("what was encoded can be decoded");
            let envelopes: Vec<RaftEnvelope> = messages.iter().map(decode).collect();
            endpoint.host.handle("raft messages", move || service.raft(packet.from_node, envelopes));
        }
        Content::Request(bytes) => {
            let request = codec::decode_request(bytes).expect("what was encoded can be decoded");
            let back = ReturnRoute { what: packet.label.what, from: packet.label.to, to: packet.label.from };
            let work = answer_request(wires.clone(), service, packet.from_node, request, back, answer);
            endpoint.host.spawn("request", Box::pin(work));
        }
    }
}

/// The receiver of the message, if it is the intended node.
fn receiver(wires: &Wires, packet: &Packet) -> Option<(Arc<SimEndpoint>, Arc<dyn Service>)> {
    let endpoint = wires.at(&packet.label.to).filter(|it| packet.port.is_none() || packet.port == it.address.port)?;
    let is_meant = match packet.expected {
        Some(node) => endpoint.node() == node && endpoint.cluster.load(Ordering::Acquire) == packet.cluster,
        None => true,
    };
    let service = endpoint.service.lock().clone().filter(|_| is_meant)?;
    Some((endpoint, service))
}

/// The kind and the route of a response.
struct ReturnRoute {
    what: &'static str,
    from: Arc<str>,
    to: Arc<str>,
}

impl ReturnRoute {
    fn label(self, bytes: &Bytes) -> Label {
        let ReturnRoute { what, from, to } = self;
        Label { kind: MessageKind::Answer, what, from, to, content: content_hash(bytes) }
    }
}

/// Serves a request, in a task of the receiving node. If that node crashes, the caller's connection closes.
async fn answer_request(
    wires: Arc<Wires>,
    service: Arc<dyn Service>,
    from_node: NodeId,
    request: Request,
    back: ReturnRoute,
    answer: Option<AnswerTo>,
) {
    let guard = answer.map(|answer| ClosesOnDrop { answer: Some(answer) });
    let response = service.call(from_node, request).await;
    tracing::trace!(target: "sim::requests", from = &*back.from, to = &*back.to, what = back.what, ?response);
    let Some(guard) = guard else { return };
    let bytes = codec::encode_response(&response);
    let label = back.label(&bytes);
    label.sent(&wires.world);
    let [fate, _one_copy_is_read] = wires.fates(&label.from, &label.to);
    let answer = guard.disarm();
    match fate {
        Some(delay) => wires.later(delay, Delivery::Answer { label, bytes, answer }),
        None => {
            label.lost(&wires.world);
            wires.fall_silent(Some(answer));
        }
    }
}

/// The server's end of a connection. Dropping it fails the caller.
struct ClosesOnDrop {
    answer: Option<AnswerTo>,
}

impl ClosesOnDrop {
    fn disarm(mut self) -> AnswerTo {
        self.answer.take().expect("it is disarmed once")
    }
}

impl Drop for ClosesOnDrop {
    fn drop(&mut self) {
        if let Some(answer) = self.answer.take() {
            reply(&answer, Err(Lost::Refused));
        }
    }
}

/// One process's endpoint of the network.
pub struct SimEndpoint {
    wires: Arc<Wires>,
    host: Arc<SimHost>,
    address: Address,
    cluster: AtomicU64,
    node: AtomicU64,
    service: Mutex<Option<Arc<dyn Service>>>,
    addresses: Mutex<BTreeMap<NodeId, Address>>,
}

impl SimEndpoint {
    pub fn address(&self) -> &str {
        &self.address.machine
    }

    fn node(&self) -> NodeId {
        NodeId(self.node.load(Ordering::Acquire))
    }

    fn packet(&self, to: Address, expected: Option<NodeId>, what: &'static str, content: Content) -> Packet {
        let kind = match content {
            Content::Request(_) => MessageKind::Request,
            Content::Raft(_) => MessageKind::Raft,
        };
        Packet {
            label: Label { kind, what, from: self.address.machine.clone(), to: to.machine, content: content.hash() },
            port: to.port,
            from_node: self.node(),
            cluster: self.cluster.load(Ordering::Acquire),
            expected,
            content,
        }
    }

    async fn exchange(&self, to: Address, expected: Option<NodeId>, request: Request) -> Result<Response, Lost> {
        let (answer, answered) = oneshot::channel();
        if !self.host.is_running() {
            return Err(Lost::Refused);
        }
        tracing::trace!(target: "sim::requests", from = self.address(), to = &*to.machine, ?request);
        let content = Content::Request(codec::encode_request(&request));
        let packet = self.packet(to, expected, name_of(&request), content);
        self.wires.send(packet, Some(Arc::new(Mutex::new(Some(answer)))));
        answered.await.unwrap_or(Err(Lost::Refused))
    }
}

impl Network for SimEndpoint {
    fn call(&self, to: NodeId, request: Request) -> BoxFuture<'_, Result<Response, NetworkError>> {
        if to == self.node() {
            let Some(service) = self.service.lock().clone() else {
                return Box::pin(future::ready(Err(NetworkError::Unreachable(to))));
            };
            tracing::trace!(target: "sim::requests", at = self.address(), ?request);
            let called = async move {
                let response = service.call(to, request).await;
                tracing::trace!(target: "sim::requests", at = self.address(), ?response);
                Ok(response)
            };
            return Box::pin(called);
        }
        let Some(address) = self.addresses.lock().get(&to).cloned() else {
            return Box::pin(future::ready(Err(NetworkError::Unreachable(to))));
        };
        Box::pin(
            async move { self.exchange(address, Some(to), request).await.map_err(|_| NetworkError::Unreachable(to)) },
        )
    }

    fn send_raft(&self, to: NodeId, envelopes: Vec<RaftEnvelope>) {
        let address =
            if to == self.node() { Some(self.address.clone()) } else { self.addresses.lock().get(&to).cloned() };
        let Some(address) = address.filter(|_| self.host.is_running()) else { return };
        for envelope in &envelopes {
            self.wires.votes.look(&self.wires.world, &self.address.machine, &address.machine, envelope);
        }
        let content = Content::Raft(envelopes.iter().map(codec::encode_raft).collect());
        self.wires.send(self.packet(address, Some(to), "", content), None);
    }
}

impl Transport for SimEndpoint {
    fn serve(&self, service: Arc<dyn Service>) {
        *self.service.lock() = Some(service);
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
            addresses.insert(info.node, Address::parse(&info.rpc_address));
        }
    }

    fn ask(&self, address: &str, request: ClusterRequest) -> BoxFuture<'_, Result<ClusterResponse, AskError>> {
        let address = address.to_owned();
        Box::pin(async move {
            match self.exchange(Address::parse(&address), None, Request::Cluster(request)).await {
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
        *self.service.lock() = None;
        let mut state = self.wires.state.lock();
        // A restarted process may have taken the address already.
        if state.endpoints.get(self.address()).is_some_and(|there| std::ptr::eq(there.as_ptr(), self)) {
            state.endpoints.remove(self.address());
        }
    }
}
