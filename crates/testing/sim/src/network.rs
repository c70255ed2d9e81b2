//! The simulated network: the delays, the faults and the trace of the messages of an [`InProcessNetwork`].
//!
//! Each message has its own latency, so messages are reordered. One may be lost, arrive twice, or arrive again much later.
//! Calls to a process that crashes fail at once, as on a closed connection. Lost calls fail after [`Message::SILENCE`], unless the
//! caller times out earlier.
//!
//! A partition is a set of directed links that deliver nothing. A process may also lose only its incoming or outgoing
//! raft messages, because those use separate connections.
//!
//! Links and their faults are between *machines*, whatever the ports of their processes.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::sync::Mutex;
use rpc::cluster::ClusterRequest;
use rpc::range::RangeBody;
use rpc::{BoxFuture, Content, InProcessEndpoint, InProcessNetwork, Message, Process, Request};
use tokio::sync::Notify;

use crate::invariant::OneVote;
use crate::trace::{MessageKind, content_hash};
use crate::world::{sleep, spawn};
use crate::{Random, SimHost, TraceEvent, World};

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
    network: InProcessNetwork,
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

/// A scheduled event.
enum Delivery {
    Packet(Packet),
    /// The caller stops waiting for the response.
    Silence(Message),
}

#[derive(Clone)]
struct Packet {
    label: Label,
    message: Message,
}

impl Packet {
    /// A duplicate whose response is not sent.
    fn copy(&self) -> Packet {
        Packet { label: self.label.clone(), message: self.message.copy() }
    }
}

/// A process as the network sees it.
struct Listener(Arc<SimHost>);

impl Process for Listener {
    fn spawn(&self, name: &'static str, task: BoxFuture<'static, ()>) {
        self.0.spawn(name, task);
    }

    fn sleep(&self, duration: Duration) -> BoxFuture<'static, ()> {
        Box::pin(sleep(duration))
    }

    fn run(&self, name: &'static str, work: Box<dyn FnOnce() + Send>) {
        self.0.handle(name, work);
    }

    fn is_running(&self) -> bool {
        self.0.is_running()
    }
}

impl SimNetwork {
    pub fn new(world: &World) -> SimNetwork {
        let state = State {
            random: world.split_random(),
            faults: LinkFaults::default(),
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
        let wires = Arc::new(Wires { world: world.clone(), votes, state: Mutex::new(state), sooner });
        let (network, carrier) = (InProcessNetwork::default(), wires.clone());
        network.set_carrier(move |message| carrier.send(message));
        spawn(carry(wires.clone()));
        SimNetwork { network, wires }
    }

    /// Creates a process's endpoint.
    pub fn endpoint(&self, address: &str, host: &Arc<SimHost>) -> Arc<InProcessEndpoint> {
        self.network.endpoint(address, Listener(host.clone()))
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

    /// True if the message's link is cut now, or drops raft messages and this is one.
    fn swallows(&self, packet: &Packet) -> bool {
        let state = self.state.lock();
        let now = self.world.elapsed();
        let hangs = |ends: &BTreeMap<String, Duration>, at: &str| ends.get(at).is_some_and(|until| now < *until);
        let Label { kind, from, to, .. } = &packet.label;
        let is_raft = matches!(kind, MessageKind::Raft) && from != to;
        state.is_cut(from, to) || is_raft && (hangs(&state.deaf, to) || hangs(&state.mute, from))
    }

    /// Sends all copies of a message, and may replay an old one. A response is sent only once.
    fn send(&self, message: Message) {
        let label = Label::of(&message);
        let is_response = matches!(label.kind, MessageKind::Answer);
        if is_response && !message.has_caller() {
            return;
        }
        if let Content::Raft(envelopes) = message.content() {
            envelopes.iter().for_each(|envelope| self.votes.look(&self.world, &label.from, &label.to, envelope));
        }
        let packet = Packet { label, message };
        let [first, second] = self.fates(&packet.label.from, &packet.label.to);
        packet.label.sent(&self.world);
        let Some(first) = first else { return self.lose(packet) };
        self.later(first, Delivery::Packet(packet.clone()));
        if is_response {
            return;
        }
        if let Some(delay) = second {
            self.later(delay, Delivery::Packet(packet.clone()));
        }
        if let Some(delay) = self.late_copy(&packet) {
            self.later(delay, Delivery::Packet(packet.copy()));
        }
        self.replay(&packet);
    }

    /// In some seeds a few requests are delivered again, long after their response.
    fn late_copy(&self, packet: &Packet) -> Option<Duration> {
        if !matches!(packet.label.kind, MessageKind::Request) || !self.world.is_switched_on("late_copies") {
            return None;
        }
        let random = &mut self.state.lock().random;
        // Mostly soon, while the first copy's transaction is being decided.
        let scales = if random.chance(0.5) { 7 } else { 12 };
        let longest = 1 << random.below(scales);
        random.chance(0.15).then(|| Duration::from_millis(random.below(longest)))
    }

    fn replay(&self, packet: &Packet) {
        let old = {
            let mut state = self.state.lock();
            let probability = state.faults.replay;
            if probability == 0.0 {
                return;
            }
            if state.remembered.len() == REMEMBERED {
                state.remembered.pop_front();
            }
            state.remembered.push_back(packet.copy());
            if !state.random.chance(probability) {
                return;
            }
            let position = state.random.below(REMEMBERED as u64) as usize % state.remembered.len();
            let delay = state.delay();
            (state.remembered[position].clone(), delay)
        };
        self.later(old.1, Delivery::Packet(old.0));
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

    fn lose(&self, Packet { label, message }: Packet) {
        label.lost(&self.world);
        if message.has_caller() {
            self.later(Message::SILENCE, Delivery::Silence(message));
        }
    }

    fn arrive(&self, delivery: Delivery) {
        match delivery {
            Delivery::Packet(packet) if self.swallows(&packet) => self.lose(packet),
            Delivery::Packet(Packet { label, message }) if message.has_receiver() => {
                label.arrived(&self.world);
                message.deliver();
            }
            Delivery::Packet(Packet { label, message }) => {
                label.lost(&self.world);
                message.refuse();
            }
            Delivery::Silence(message) => message.time_out(),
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
    fn of(message: &Message) -> Label {
        let (kind, what) = match message.content() {
            Content::Request(request) => (MessageKind::Request, name_of(request)),
            Content::Response(request, _) => (MessageKind::Answer, name_of(request)),
            Content::Raft(_) => (MessageKind::Raft, ""),
        };
        let machine = |address: &str| address.split_once(':').map_or(address, |(machine, _)| machine).into();
        let (from, to) = message.ends();
        let mix = |hash: u64, frame: &Bytes| hash.rotate_left(7) ^ content_hash(frame);
        Label { kind, what, from: machine(from), to: machine(to), content: message.frames().iter().fold(0, mix) }
    }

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
        Request::Cluster(request) if request.is_for_timestamps() => "Timestamps",
        Request::Cluster(request) if request.is_heartbeat() => "Heartbeat",
        Request::Cluster(ClusterRequest::Forward(_)) => "Forward",
        Request::Cluster(_) => "Cluster",
        Request::Range(request) => match &request.body {
            RangeBody::Read(_) | RangeBody::Get(_) | RangeBody::ClaimWithParents { .. } => "Read",
            RangeBody::Refresh(_) => "Refresh",
            RangeBody::ReleaseLocks(_) => "ReleaseLocks",
            RangeBody::KeepLocks(_) => "KeepLocks",
            RangeBody::StoreLocks(_) => "StoreLocks",
            RangeBody::IntendInserts { .. } => "IntendInserts",
            RangeBody::IntendDeletes { .. } => "IntendDeletes",
            RangeBody::CommitOneRange(_) => "CommitOneRange",
            RangeBody::Prewrite(_) => "Prewrite",
            RangeBody::Record(_) => "Record",
            RangeBody::Resolve(_) => "Resolve",
            RangeBody::CheckKeys(_) => "CheckKeys",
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
