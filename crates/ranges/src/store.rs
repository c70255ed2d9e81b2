//! The face of the crate: all replicas of one node.
//!
//! A [`Store`] opens what is on disk, runs the log loop and answers requests. The rest of the node reaches
//! its replicas through it, and it reaches the rest of the cluster through two seams: [`rpc::Network`] for
//! messages between replicas, and [`Outside`] for what only a client of the whole cluster can do.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicU32, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock, Weak};
use std::time::Duration;

use env::{Counter, Env, Gauge, Histogram, Metrics, Mono};
use foldhash::fast::FixedState;
use futures::future::join_all;
use hashbrown::HashMap;
use keyspace::{Key, NodeId, RangeId, ReplicaId, SYSTEM_RANGE, Timestamp, TxnId};
use parking_lot::{Mutex, RwLock};
use rpc::cluster::{ReplicaStatus, WaitEdge};
use rpc::range::{RangeBody, RangeDescriptor, RangeRequest, RangeResponse, ReplicaRole};
use rpc::{BoxFuture, KvError, KvResult, LinkHealth, Network, RaftEnvelope};
use storage::Engine;
use tokio::sync::{mpsc, oneshot, watch};

use crate::admission::Admission;
use crate::committed::Committed;
use crate::consensus::Timing;
use crate::evaluate::sequence::write_back_all;
use crate::leadership::LeaderView;
use crate::locks::Deadlocks;
use crate::log_loop::{Input, LogLoop, waiting_identity};
use crate::merging::Merging;
use crate::replica::{Replica, StatusMark};
use crate::roll::{Line, Roll};
use crate::room::{self, Rooms};
use crate::state::{self, Applied, INITIAL_INDEX, INITIAL_TERM, Identity, Members};

/// What a store needs of the cluster around it. The node gives it: it has a router and a client of the oracle.
pub trait Outside: Send + Sync + 'static {
    /// A number that the oracle issues after this call began.
    fn fresh_timestamp(&self) -> BoxFuture<'_, KvResult<Timestamp>>;

    /// Asks the leader of the range that holds `key`, wherever it is. A key of another range in the same
    /// request would be refused.
    fn ask(&self, key: Key, body: RangeBody) -> BoxFuture<'_, RangeResponse>;

    /// May `txn`, which belongs to a session of `node`, still hold locks that it is going to give up? An error says that the node
    /// could not be asked.
    fn may_hold_locks(&self, node: NodeId, txn: TxnId) -> BoxFuture<'_, KvResult<bool>>;
}

/// What a store is made of.
pub struct StoreConfig {
    pub env: Env,
    pub node: NodeId,
    pub engine: Arc<dyn Engine>,
    pub network: Arc<dyn Network>,
    /// Called once when the disk failed: the process must stop.
    pub on_fatal: Box<dyn Fn(storage::Error) + Send + Sync>,
}

/// What a replica holds of its range's leadership.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseView {
    pub range: RangeId,
    /// The term in which it was elected and, as far as it knows, leads.
    pub elected_in: Option<u64>,
    /// The term of its lease, and its end.
    pub lease: Option<(u64, Mono)>,
}

/// The replicas of one node. Cheap to clone.
#[derive(Clone)]
pub struct Store {
    pub(crate) shared: Arc<Shared>,
}

/// What the request path and the log loop both use.
pub struct Shared {
    pub env: Env,
    pub node: NodeId,
    pub engine: Arc<dyn Engine>,
    pub network: Arc<dyn Network>,
    pub on_fatal: Box<dyn Fn(storage::Error) + Send + Sync>,
    pub outside: OnceLock<Arc<dyn Outside>>,
    pub inbox: mpsc::UnboundedSender<Input>,
    pub deadlocks: Arc<Deadlocks>,
    pub committed: Committed,
    /// The term in which the system range is led from here; also while no replica of it is here.
    pub system_term: Arc<watch::Sender<Option<u64>>>,
    /// When the log loop last came round, or when the sync began that it waits for. `None`: it has ended.
    pub moved_at: Mutex<Option<Mono>>,
    /// Messages of other replicas that the loop has not taken yet.
    pub messages_waiting: AtomicUsize,
    /// See [`Store::replicas_catching_up`].
    pub replicas_catching_up: AtomicUsize,
    cluster_version: AtomicU32,
    pub metrics: StoreMetrics,
    pub room: Rooms,
    /// Nodes whose messages are not believed: see `recovery.rs`.
    pub given_up: BTreeSet<NodeId>,
    /// Held while the size of a range is put right: see `size.rs`.
    pub counting: tokio::sync::Mutex<()>,
    pub admission: Admission,
    replicas: RwLock<Replicas>,
    roll: Roll,
}

/// A disk that hangs gives no error, and a node that waits for it looks alive to others: its replicas would not be replaced.
async fn watch_the_disk(shared: Weak<Shared>) {
    let (mut last, mut silence) = (None, Duration::ZERO);
    loop {
        let Some(env) = shared.upgrade().map(|shared| shared.env.clone()) else { return };
        // Counted, not measured: the process may have been paused as a whole.
        let pause = Duration::from_secs(1);
        env.sleep(pause).await;
        let Some(shared) = shared.upgrade() else { return };
        let Some(moved_at) = *shared.moved_at.lock() else { return };
        silence = if last == Some(moved_at) { silence + pause } else { Duration::ZERO };
        last = Some(moved_at);
        if silence >= env.knobs().disk_patience {
            let why = format!("the disk has not answered for {} s", silence.as_secs());
            return (shared.on_fatal)(storage::Error::Unusable(why));
        }
    }
}

/// What the loop counts.
pub struct StoreMetrics {
    sync_seconds: Histogram,
    pub entries_synced: Counter,
    pub entries_applied: Counter,
    pub messages_dropped: Counter,
    pub follower_reads: Counter,
    pub replicas_awake: Gauge,
}

impl StoreMetrics {
    fn new(metrics: &Metrics) -> StoreMetrics {
        StoreMetrics {
            sync_seconds: metrics.seconds("log_sync_seconds", "Time one sync of the raft log took"),
            entries_synced: metrics.counter("log_entries_synced", "Raft log entries written and synced"),
            entries_applied: metrics.counter("log_entries_applied", "Raft log entries applied"),
            messages_dropped: metrics
                .counter("raft_messages_dropped", "Raft messages dropped because too many were waiting"),
            replicas_awake: metrics.gauge("replicas_awake", "Replicas on this node that do not sleep"),
            follower_reads: metrics
                .counter("follower_reads", "Reads of the past answered by replicas that do not lead"),
        }
    }

    pub fn note_sync(&self, took: Duration) {
        self.sync_seconds.observe(took.as_secs_f64());
    }
}

/// Messages that may wait for the loop; raft sends again what is dropped.
const MESSAGES_WAITING_MAX: usize = 100_000;

#[derive(Default)]
struct Replicas {
    by_id: HashMap<RangeId, Arc<Replica>, FixedState>,
    /// First keys of ranges that have a state here.
    by_start: BTreeMap<Key, RangeId>,
}

impl Store {
    /// Opens the replicas on disk and starts the loop that drives them.
    ///
    /// # Errors
    /// The disk fails or cannot be read. A single replica that is damaged does not keep the others from
    /// working: see [`Store::defects`].
    pub fn open(config: StoreConfig) -> storage::Result<Store> {
        let (shared, inputs) = Shared::new(config)?;
        let mut log_loop = LogLoop::new(shared.clone(), inputs);
        log_loop.load()?;
        log_loop.begin_catch_up();
        shared.env.spawn_thread("disk watchdog", watch_the_disk(Arc::downgrade(&shared)));
        shared.env.spawn("disk room", room::watch(Arc::downgrade(&shared)));
        shared.env.spawn_thread("log loop", log_loop.run());
        Ok(Store { shared })
    }

    /// Gives the store its way to the rest of the cluster. No range is served before.
    pub fn connect(&self, outside: Arc<dyn Outside>) {
        let first = self.shared.outside.set(outside).is_ok();
        assert!(first, "a store is connected once");
    }

    // ---- requests ----

    /// Answers a request of a transaction or an operator, sent by `from`.
    pub async fn handle(&self, from: NodeId, request: RangeRequest) -> RangeResponse {
        crate::evaluate::handle(self, from, request).await
    }

    /// Takes messages of other replicas. Does not block.
    pub fn raft(&self, envelopes: Vec<RaftEnvelope>) {
        let count = envelopes.len();
        if self.shared.messages_waiting.load(Ordering::Relaxed) + count > MESSAGES_WAITING_MAX {
            self.shared.metrics.messages_dropped.inc_by(count as u64);
            return;
        }
        self.shared.messages_waiting.fetch_add(count, Ordering::Relaxed);
        let _stopped = self.shared.inbox.send(Input::Messages(envelopes));
    }

    /// The transport reports that appends to `node` are being lost, or get through again. Does not block.
    pub fn raft_link_changed(&self, node: NodeId, health: LinkHealth) {
        let _stopped = self.shared.inbox.send(Input::LinkChanged { node, health });
    }

    /// Raises the cluster version that gates the formats of log entries and messages. It must be durable already.
    pub fn learn_cluster_version(&self, version: u32) {
        self.shared.cluster_version.fetch_max(version, Ordering::Relaxed);
    }

    /// The number of voters here that have not caught up with a leader since this node started or was cut off.
    pub fn replicas_catching_up(&self) -> usize {
        self.shared.replicas_catching_up.load(Ordering::Relaxed)
    }

    /// The bytes that are free on this node's disk, if they are too few to take much more in.
    pub fn low_disk(&self) -> Option<u64> {
        self.shared.room.low()
    }

    /// All nodes whose disks are nearly full, as the leader of the system range knows them.
    pub fn learn_low_disks(&self, nodes: BTreeSet<NodeId>) {
        self.shared.room.learn(nodes);
    }

    /// All nodes that have not been heard of for a while, as the leader of the system range knows them.
    pub fn learn_silent(&self, nodes: BTreeSet<NodeId>) {
        self.shared.room.learn_silent(nodes);
    }

    /// Nodes that this one was recovered without, and does not listen to.
    pub fn given_up(&self) -> &BTreeSet<NodeId> {
        &self.shared.given_up
    }

    // ---- replicas ----

    /// Has this store never held a replica?
    pub fn is_empty(&self) -> bool {
        self.shared.replicas.read().by_id.is_empty()
    }

    /// Creates the first ranges of a cluster on this node, which must be among the replicas of each.
    pub async fn bootstrap(&self, ranges: Vec<RangeDescriptor>) -> KvResult<()> {
        for descriptor in ranges {
            let us = descriptor.replicas.iter().find(|replica| replica.node == self.shared.node);
            let replica = us.expect("a first range has a replica on the node that creates it").replica;
            let with_role = |role| {
                let mut ids: Vec<u64> = descriptor
                    .replicas
                    .iter()
                    .filter(|replica| replica.role == role)
                    .map(|replica| replica.replica.0)
                    .collect();
                ids.sort_unstable();
                ids
            };
            let members = Members {
                voters: with_role(ReplicaRole::Voter),
                learners: with_role(ReplicaRole::Learner),
                ..Members::default()
            };
            let identity = Identity { replica, descriptor, members, garbage_floor: Timestamp::ZERO, merging: None };
            let applied = Applied { index: INITIAL_INDEX, term: INITIAL_TERM, ..Applied::default() };
            self.create(identity, applied).await?;
        }
        Ok(())
    }

    /// Creates a replica that waits for its first snapshot. Repeating it is harmless.
    ///
    /// # Errors
    /// `Refused` if `range` does not name it: it would believe peers who have not heard of it yet that it was removed.
    pub async fn create_replica(&self, range: RangeDescriptor, replica: ReplicaId) -> KvResult<()> {
        if !range.replicas.iter().any(|known| known.replica == replica) {
            return Err(KvError::Refused { why: format!("{replica} is no replica of {}", range.id) });
        }
        self.create(waiting_identity(&range, replica), Applied::default()).await
    }

    async fn create(&self, identity: Identity, applied: Applied) -> KvResult<()> {
        let (reply, created) = oneshot::channel();
        self.shared.send(Input::Create { identity, applied, reply })?;
        created.await.unwrap_or_else(|_| Err(stopping()))
    }

    /// All replicas, in the order of their ranges.
    pub fn statuses(&self) -> Vec<ReplicaStatus> {
        self.replicas(|_| true).iter().map(|replica| replica.status()).collect()
    }

    /// Those that lead.
    pub fn leading(&self) -> Vec<ReplicaStatus> {
        self.replicas(|line| line.mark.leads).iter().map(|replica| replica.status()).collect()
    }

    pub fn status(&self, range: RangeId) -> Option<ReplicaStatus> {
        Some(self.shared.replica(range)?.status())
    }

    /// The log of the range is applied here up to this index.
    pub fn applied(&self, range: RangeId) -> Option<u64> {
        Some(self.shared.replica(range)?.applied())
    }

    /// What is another one when a replica's status has changed: thousands of these cost little.
    pub fn marks(&self) -> Vec<(RangeId, StatusMark)> {
        let lines = self.shared.roll.lines(|range| self.shared.replica(range));
        lines.iter().map(|(range, line)| (*range, line.mark.clone())).collect()
    }

    fn replicas(&self, counts: impl Fn(&Line) -> bool) -> Vec<Arc<Replica>> {
        let lines = self.shared.roll.lines(|range| self.shared.replica(range));
        lines.iter().filter(|(_, line)| counts(line)).filter_map(|(range, _)| self.shared.replica(*range)).collect()
    }

    /// Replicas that are out of use, and why.
    pub fn defects(&self) -> Vec<(RangeId, ReplicaId, String)> {
        let replicas = self.replicas(|line| line.has_defect);
        replicas.iter().filter_map(|replica| Some((replica.range, replica.id, replica.defect()?))).collect()
    }

    /// The ranges that have a replica here, by their first keys, each with its leader as far as it is known.
    pub fn local_descriptors(&self) -> Vec<(RangeDescriptor, Option<NodeId>)> {
        let replicas = self.shared.replicas.read();
        let describe = |range: &RangeId| {
            let replica = replicas.by_id.get(range)?;
            Some(((*replica.descriptor()).clone(), replica.leader()))
        };
        replicas.by_start.values().filter_map(describe).collect()
    }

    /// The range here that holds `key`, and its leader as far as it is known.
    pub fn lookup(&self, key: &Key) -> Option<(Arc<RangeDescriptor>, Option<NodeId>)> {
        let replica = self.shared.replica_of(key)?;
        // A frozen one may have become part of another range elsewhere.
        let leader = if replica.is_frozen() { None } else { replica.leader() };
        Some((replica.descriptor(), leader))
    }

    /// Merges that ranges which are led from here take part in.
    pub fn merging(&self) -> Vec<(RangeDescriptor, Merging)> {
        let replicas = self.shared.replicas.read();
        let merging = replicas.by_id.values().filter_map(|replica| Some((replica, replica.merging()?)));
        let led = merging.filter(|(replica, _)| replica.leads());
        led.map(|(replica, merging)| ((*replica.descriptor()).clone(), merging)).collect()
    }

    /// For how long a range that is led from here was not used.
    pub fn quiet_for(&self, range: RangeId) -> Duration {
        let now = self.shared.env.now();
        self.shared.replica(range).map_or(Duration::ZERO, |replica| replica.load.quiet_for(now))
    }

    // ---- leadership ----

    /// Who leads a range, as its replica here sees it; `None` if there is none here.
    pub fn leader_view(&self, range: RangeId) -> Option<LeaderView> {
        Some(self.shared.replica(range)?.leadership.view())
    }

    /// The same, whenever it changes.
    pub fn watch_leadership(&self, range: RangeId) -> Option<watch::Receiver<LeaderView>> {
        Some(self.shared.replica(range)?.leadership.subscribe())
    }

    /// Is it certain, at this very moment, that this node leads `range` in `term` and nobody else in a later one? It is its
    /// only voter, or it has a lease.
    pub fn leads_for_certain(&self, range: RangeId, term: u64) -> bool {
        let Some(replica) = self.shared.replica(range) else { return false };
        let is_sole = replica.leadership.ticket().is_some_and(|ticket| ticket.term == term && ticket.sole_voter);
        is_sole || replica.leadership.is_leased_in(term, || self.shared.env.now())
    }

    /// The leases of the replicas here, valid or not any more, for those who watch. Ends are on this node's clock.
    pub fn leases(&self) -> Vec<LeaseView> {
        let replicas = self.shared.replicas.read();
        let mut leases: Vec<LeaseView> = replicas
            .by_id
            .values()
            .map(|replica| LeaseView {
                range: replica.range,
                elected_in: Some(replica.leadership.view()).filter(|view| view.elected).map(|view| view.term),
                lease: replica.leadership.lease(),
            })
            .collect();
        leases.sort_unstable_by_key(|view| view.range);
        leases
    }

    /// Is this node the leader of `range` in `term` at some moment after this call began? A quorum is asked
    /// where there are several voters and there is no lease. What the oracle needs before it gives out a batch.
    pub async fn confirm_leadership(&self, range: RangeId, term: u64) -> bool {
        if self.leads_for_certain(range, term) {
            return true;
        }
        let (reply, confirmed) = oneshot::channel();
        if self.shared.inbox.send(Input::Confirm { range, term, reply }).is_err() {
            return false;
        }
        confirmed.await.unwrap_or(false)
    }

    /// Begins to transfer the leadership of `range` to a random voter that has caught up. False if there is none.
    pub fn resign(&self, range: RangeId) -> bool {
        let Some(status) = self.status(range) else { return false };
        let voters = status.descriptor.replicas.iter().filter(|other| other.role == ReplicaRole::Voter);
        let ready: Vec<ReplicaId> =
            voters.map(|voter| voter.replica).filter(|id| status.caught_up.contains(id)).collect();
        let chosen = ready.get(self.shared.env.random_below(ready.len() as u64) as usize);
        chosen.is_some_and(|to| self.shared.send(Input::Transfer { range, to: *to }).is_ok())
    }

    // ---- locks ----

    /// Edges of the waits-for graph of this node, for the detection of deadlocks across nodes.
    pub fn wait_edges(&self) -> Vec<WaitEdge> {
        self.shared.deadlocks.edges()
    }

    /// Those of `edges`, reported earlier, whose very wait still stands and still has that holder before it.
    pub fn standing_waits(&self, edges: &[WaitEdge]) -> Vec<WaitEdge> {
        let now: BTreeSet<WaitEdge> = self.wait_edges().into_iter().collect();
        edges.iter().filter(|edge| now.contains(edge)).cloned().collect()
    }

    /// A wait that no range knows of: `waiter` cannot go on before `holder` does, because one session is behind both. It lasts
    /// as long as what is returned, which says the circle if this wait is chosen as the victim of a deadlock.
    pub fn link(&self, waiter: TxnId, holder: TxnId) -> BoxFuture<'static, Vec<TxnId>> {
        let wait = self.shared.deadlocks.wait_for(keyspace::SYSTEM_RANGE, waiter, holder, None);
        Box::pin(async move {
            let error = match wait {
                Ok(mut wait) => wait.broken().await,
                Err(error) => error,
            };
            match error {
                KvError::Deadlock { cycle } => cycle,
                _ => std::future::pending().await,
            }
        })
    }

    /// Makes `txn` the victim of a deadlock if this very wait of it still stands here.
    pub fn break_wait(&self, txn: TxnId, wait: u64, cycle: Vec<TxnId>) -> bool {
        self.shared.deadlocks.break_wait(txn, wait, cycle)
    }

    /// The sessions on `node` that began before `before` are over (the node was declared dead, or it began
    /// another life): their locks are given up. Their transactions fail their validation if they still live.
    pub fn end_sessions(&self, node: NodeId, before: Timestamp) {
        let replicas: Vec<Arc<Replica>> = self.shared.replicas.read().by_id.values().cloned().collect();
        for replica in replicas {
            replica.locks.end_session(node, before);
        }
    }

    // ---- the end ----

    /// Hands the ranges that are led from here to other voters, where there are some whose logs are close
    /// behind, so that nobody has to wait for an election when this node goes. Returns when that is done, or
    /// when `limit` has passed; says how many ranges are still led from here although others vote.
    pub async fn hand_over(&self, limit: Duration) -> usize {
        let env = self.shared.env.clone();
        let deadline = env.now() + limit;
        let led = self.leading().into_iter().filter_map(|status| self.shared.replica(status.descriptor.id));
        let led: Vec<Arc<Replica>> = led.collect();
        join_all(led.iter().map(|replica| write_back_all(&self.shared, replica))).await;
        let _stopped = self.shared.send(Input::Leave);
        // Other leaders hear of it with the answer to their next heartbeat; until then they may hand over to this node.
        let is_alone = self.replicas(|_| true).iter().all(|replica| replica.descriptor().replicas.len() <= 1);
        let ticks = if is_alone { 0 } else { env.knobs().heartbeat_ticks as u32 + 1 };
        let known_at = env.now() + env.knobs().raft_tick * ticks;
        loop {
            let left = self.ask_others_to_lead();
            if left == 0 && env.now() >= known_at || env.now() >= deadline {
                return left;
            }
            env.sleep(HAND_OVER_RETRY).await;
        }
    }

    fn ask_others_to_lead(&self) -> usize {
        let (mut left, mut given) = (0, BTreeMap::<NodeId, usize>::new());
        for status in self.leading() {
            let others = status
                .descriptor
                .replicas
                .iter()
                .filter(|other| other.replica != status.replica && other.role == ReplicaRole::Voter);
            left += usize::from(others.clone().next().is_some());
            let ready = others.filter(|other| status.caught_up.contains(&other.replica));
            if let Some(to) = ready.min_by_key(|other| (self.shared.room.is_low(other.node), given.get(&other.node))) {
                *given.entry(to.node).or_default() += 1;
                let _stopped = self.shared.send(Input::Transfer { range: status.descriptor.id, to: to.replica });
            }
        }
        left
    }

    /// Makes all durable and ends the loop. Requests under way fail.
    pub async fn stop(&self) {
        let (reply, stopped) = oneshot::channel();
        if self.shared.inbox.send(Input::Stop(reply)).is_ok() {
            let _it_ended_by_itself = stopped.await;
        }
    }
}

const HAND_OVER_RETRY: Duration = Duration::from_millis(100);

impl Shared {
    /// With the inbox of the log loop.
    pub(crate) fn new(config: StoreConfig) -> storage::Result<(Arc<Shared>, mpsc::UnboundedReceiver<Input>)> {
        let StoreConfig { env, node, engine, network, on_fatal } = config;
        let (inbox, inputs) = mpsc::unbounded_channel();
        let metrics = StoreMetrics::new(env.metrics());
        let started_at = env.now();
        let shared = Arc::new(Shared {
            given_up: state::given_up(&*engine)?,
            env,
            node,
            engine,
            network,
            on_fatal,
            outside: OnceLock::new(),
            inbox,
            deadlocks: Arc::default(),
            committed: Committed::default(),
            system_term: Arc::new(watch::Sender::new(None)),
            moved_at: Mutex::new(Some(started_at)),
            messages_waiting: AtomicUsize::new(0),
            replicas_catching_up: AtomicUsize::new(0),
            cluster_version: AtomicU32::new(0),
            metrics,
            room: Rooms::new(node),
            admission: Admission::default(),
            counting: tokio::sync::Mutex::default(),
            replicas: RwLock::default(),
            roll: Roll::default(),
        });
        Ok((shared, inputs))
    }

    pub fn replica(&self, range: RangeId) -> Option<Arc<Replica>> {
        self.replicas.read().by_id.get(&range).cloned()
    }

    /// The replica of the range that holds `key`.
    pub fn replica_of(&self, key: &Key) -> Option<Arc<Replica>> {
        let replicas = self.replicas.read();
        let (_, range) = replicas.by_start.range::<Key, _>(..=key).next_back()?;
        replicas.by_id.get(range).filter(|replica| replica.contains(key)).cloned()
    }

    /// Descriptors here that overlap `span`: what a sender with an outdated one should know.
    pub fn descriptors_in(&self, span: &keyspace::Span) -> Vec<RangeDescriptor> {
        let replicas = self.replicas.read();
        let first =
            replicas.by_start.range::<Key, _>(..=&span.start).next_back().map_or(&span.start, |(start, _)| start);
        let near = replicas.by_start.range::<Key, _>(first..).take_while(|(start, _)| **start < span.end);
        let all = near.filter_map(|(_, range)| replicas.by_id.get(range));
        all.map(|replica| replica.descriptor())
            .filter(|descriptor| descriptor.span.overlaps(span))
            .map(|descriptor| (*descriptor).clone())
            .collect()
    }

    pub fn send(&self, input: Input) -> KvResult<()> {
        self.inbox.send(input).map_err(|_| stopping())
    }

    /// The cluster version, or 0 while it is not known. Formats that are newer must not be written or sent.
    pub fn cluster_version(&self) -> u32 {
        self.cluster_version.load(Ordering::Relaxed)
    }

    pub fn timing(&self) -> Timing {
        let knobs = self.env.knobs();
        Timing {
            election_ticks: knobs.election_ticks,
            heartbeat_ticks: knobs.heartbeat_ticks,
            silence: knobs.election_timeout(),
        }
    }

    /// How long a leader may rely on what a quorum told it; `None`: not at all.
    pub fn lease(&self) -> Option<Duration> {
        self.env.knobs().lease()
    }

    pub(crate) fn add_replica(&self, identity: &Identity) -> Arc<Replica> {
        let is_system = identity.descriptor.id == SYSTEM_RANGE;
        let leading = if is_system { self.system_term.clone() } else { Arc::new(watch::Sender::new(None)) };
        let notice = self.roll.notice(identity.descriptor.id);
        let replica = Arc::new(Replica::new(&self.env, identity, self.deadlocks.clone(), leading, notice));
        self.replicas.write().by_id.insert(replica.range, replica.clone());
        self.roll.note(replica.range);
        if !identity.members.voters.is_empty() {
            self.reindex(&replica);
        }
        replica
    }

    /// A replica has a state, or another one. No range gives its first key away, so it is under no other.
    pub(crate) fn reindex(&self, replica: &Replica) {
        let start = replica.descriptor().span.start.clone();
        self.replicas.write().by_start.insert(start, replica.range);
    }

    pub(crate) fn remove_replica(&self, range: RangeId) {
        let mut replicas = self.replicas.write();
        let Some(descriptor) = replicas.by_id.remove(&range).map(|replica| replica.descriptor()) else { return };
        self.roll.note(range);
        if replicas.by_start.get(&descriptor.span.start) == Some(&range) {
            replicas.by_start.remove(&descriptor.span.start);
        }
    }
}

pub fn stopping() -> KvError {
    KvError::Stopping { why: "the node is shutting down".to_owned() }
}
