//! A small cluster in one thread, with the tests as its clients. Its disks lose unsynced writes, and its network delays
//! messages, loses them and can be partitioned.
#![expect(clippy::disallowed_methods, reason = "the tests stand where the operating system stands")]
#![allow(dead_code, reason = "each test uses some of it")]

mod watched;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use bytes::Bytes;
use env::sync::Mutex;
use env::{Env, Host as _, Knobs};
use keyspace::{Epoch, Key, NodeId, RangeId, ReplicaId, Span, Timestamp, TxnId};
use kv_cluster::StoreService;
use kv_cluster::host::TestHost;
use rand::rngs::SmallRng;
use rand::{Rng, SeedableRng};
use ranges::format::state;
use ranges::peer_message::PeerMessage;
use ranges::{ClusterAccess, Store, StoreConfig};
use rpc::cluster::TimestampReply;
use rpc::fetch_log::FetchLog;
use rpc::range::*;
use rpc::{BoxFuture, Content, InProcessNetwork, KvError, KvResult, Lane, Message, RaftEnvelope, Transport};
use storage::memory::Faults;
use storage::{Batch, Durability, Engine as _, Family, FreeSpace, MemoryDisk, MemoryEngine};
use watched::WatchedEngine;

/// The state shared by all nodes.
pub struct World {
    stores: Mutex<BTreeMap<NodeId, Store>>,
    /// The fatal errors of nodes. Unless a test has put a list here, none is allowed.
    pub ended: Mutex<Option<Vec<String>>>,
    random: Mutex<SmallRng>,
    loss_permille: AtomicU64,
    cut: Mutex<BTreeSet<(NodeId, NodeId)>>,
    /// Parts of these ranges' snapshots do not arrive.
    lost_snapshots: Mutex<BTreeSet<RangeId>>,
    /// Appends to these nodes do not arrive; heartbeats do.
    lost_appends: Mutex<BTreeSet<NodeId>>,
    /// Only the heartbeats between nodes reach or leave these nodes.
    lost_range_messages: Mutex<BTreeSet<NodeId>>,
    /// The additional delay of the messages to the replicas on these nodes.
    latencies: Mutex<BTreeMap<NodeId, Duration>>,
    /// The delay of the responses to requests between nodes.
    answers_take: Mutex<Duration>,
    clock: AtomicU64,
    /// The requests of all stores for a timestamp.
    timestamps_fetched: AtomicU64,
    /// The count of messages between replicas, without node heartbeats.
    raft_messages: AtomicU64,
    /// The most bytes that one turn of a log loop has sent to one node.
    pub largest_burst: AtomicU64,
    /// The count of batches with an append that is not deferred.
    pub urgent_batches: AtomicU64,
    /// While this is set, the oracle issues no timestamps.
    pub oracle_down: std::sync::atomic::AtomicBool,
    /// The transactions that their gateways have forgotten.
    pub gone: Mutex<BTreeSet<TxnId>>,
}

pub struct Cluster {
    /// All nodes share it. Its limit is 1 GiB.
    pub pinned_memory: env::PinnedMemory,
    pub world: Arc<World>,
    network: InProcessNetwork,
    nodes: BTreeMap<NodeId, TestNode>,
    knobs: Knobs,
    lives: u64,
    seed: u64,
}

struct TestNode {
    disk: MemoryDisk,
    engine: Option<Arc<WatchedEngine>>,
    host: Option<Arc<TestHost>>,
    endpoint: Option<Arc<dyn Transport>>,
    metrics: env::Metrics,
}

impl World {
    /// A fresh timestamp.
    pub fn now(&self) -> Timestamp {
        Timestamp(self.clock.fetch_add(10, Ordering::SeqCst) + 10)
    }

    pub fn txn(&self) -> TxnId {
        self.now().into()
    }

    pub fn timestamps_fetched(&self) -> u64 {
        self.timestamps_fetched.load(Ordering::SeqCst)
    }

    pub fn raft_messages(&self) -> u64 {
        self.raft_messages.load(Ordering::SeqCst)
    }

    pub fn store(&self, node: u64) -> Store {
        self.stores.lock().get(&NodeId(node)).cloned().expect("the node is up")
    }

    fn is_lost_part(&self, envelope: &RaftEnvelope) -> bool {
        self.lost_snapshots.lock().contains(&envelope.range)
            && matches!(PeerMessage::decode(envelope.message.clone()), Ok(PeerMessage::Chunk { .. }))
    }

    fn live(&self) -> Vec<(NodeId, Store)> {
        self.stores.lock().iter().map(|(node, store)| (*node, store.clone())).collect()
    }

    /// The range that holds `key` as the best informed live node knows it, and the nodes to ask, best first.
    fn locate(&self, key: &Key) -> Option<(RangeDescriptor, Vec<NodeId>)> {
        let live = self.live();
        let known = live.iter().filter_map(|(_, store)| store.lookup(key));
        let (descriptor, leader) = known
            .max_by_key(|(descriptor, leader)| (descriptor.epoch.span, descriptor.epoch.config, leader.is_some()))?;
        let mut nodes: Vec<NodeId> = leader.into_iter().collect();
        nodes.extend(descriptor.replicas.iter().map(|replica| replica.node));
        nodes.retain(|node| live.iter().any(|(known, _)| known == node));
        Some(((*descriptor).clone(), nodes))
    }

    fn carry(&self, message: Message) {
        let (from, to) = message.ends();
        let [from, to] = [from, to].map(|address| NodeId(address.parse().expect("an address is a node's number")));
        let is_cut = self.cut.lock().contains(&(from, to));
        match message.content() {
            Content::Request(_) if is_cut => message.refuse(),
            Content::Request(_) => message.deliver(),
            Content::Response(..) => message.deliver_after(*self.answers_take.lock()),
            Content::Raft(envelopes) => {
                let bytes = envelopes.iter().map(|envelope| envelope.message.len() as u64).sum();
                self.largest_burst.fetch_max(bytes, Ordering::SeqCst);
                let is_urgent = envelopes.iter().any(|envelope| envelope.lane == Lane::Log);
                self.urgent_batches.fetch_add(u64::from(is_urgent), Ordering::SeqCst);
                for (envelope, message) in envelopes.iter().zip(message.split()) {
                    self.raft_messages.fetch_add(u64::from(envelope.range != RangeId(0)), Ordering::SeqCst);
                    if let Some(delay) = self.delay_of(envelope, to).filter(|_| !is_cut) {
                        message.deliver_after(delay);
                    }
                }
            }
        }
    }

    /// `None` if the envelope is lost.
    fn delay_of(&self, envelope: &RaftEnvelope, to: NodeId) -> Option<Duration> {
        let mut random = self.random.lock();
        let is_lost = random.random_range(0..1000) < self.loss_permille.load(Ordering::SeqCst)
            || matches!(envelope.lane, Lane::Log | Lane::DeferredLog) && self.lost_appends.lock().contains(&to)
            || envelope.range != RangeId(0)
                && self.lost_range_messages.lock().iter().any(|node| [envelope.from.0, to].contains(node))
            || self.is_lost_part(envelope);
        let delay = Duration::from_micros(random.random_range(200..3_000));
        (!is_lost).then(|| delay + self.latencies.lock().get(&to).copied().unwrap_or_default())
    }

    async fn carry_answer(&self) {
        let under_way = *self.answers_take.lock();
        if !under_way.is_zero() {
            tokio::time::sleep(under_way).await;
        }
    }

    /// Sends a request to the leader of the range of `key`, and retries routing errors.
    pub async fn ask(&self, key: &Key, body: RangeBody) -> RangeResponse {
        let mut last = KvError::OracleUnavailable;
        for _ in 0..300 {
            if let Some((descriptor, nodes)) = self.locate(key) {
                for node in nodes {
                    let Some(store) = self.stores.lock().get(&node).cloned() else { continue };
                    let request = RangeRequest { range: descriptor.id, epoch: descriptor.epoch, body: body.clone() };
                    let answer = tokio::time::timeout(Duration::from_secs(8), store.handle(CLIENT, request));
                    match answer.await {
                        Ok(Err(error)) if error.is_routing() || matches!(error, KvError::Stopping { .. }) => {
                            last = error
                        }
                        Ok(answer) => return answer,
                        Err(_) => last = KvError::Unavailable { range: descriptor.id, why: "no answer".into() },
                    }
                }
            }
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        Err(last)
    }
}

pub const CLIENT: NodeId = NodeId(99);

struct Around(Arc<World>, Env, FetchLog);

impl ClusterAccess for Around {
    fn fresh_timestamp(&self) -> BoxFuture<'_, KvResult<TimestampReply>> {
        Box::pin(async move {
            match self.0.oracle_down.load(Ordering::SeqCst) {
                true => Err(KvError::OracleUnavailable),
                false => {
                    let Around(world, env, log) = self;
                    let (fetch, first) = (log.begin(), world.now());
                    world.timestamps_fetched.fetch_add(1, Ordering::SeqCst);
                    log.finish(fetch, first);
                    log.note_response(env.now());
                    Ok(TimestampReply { first, count: 1, catalog: Timestamp::ZERO, unsettled: false })
                }
            }
        })
    }

    fn fetches(&self) -> &FetchLog {
        &self.2
    }

    fn ask(&self, key: Key, body: RangeBody) -> BoxFuture<'_, RangeResponse> {
        Box::pin(async move {
            let answer = self.0.ask(&key, body).await;
            self.0.carry_answer().await;
            answer
        })
    }

    /// An open transaction has written all keys.
    fn implicit_locks(&self, _: NodeId, txn: TxnId, keys: Vec<Key>) -> BoxFuture<'_, KvResult<Option<Vec<Key>>>> {
        Box::pin(async move { Ok((!self.0.gone.lock().contains(&txn)).then_some(keys)) })
    }

    fn has_coordinator(&self, txn: TxnId) -> BoxFuture<'_, bool> {
        Box::pin(async move { !self.0.gone.lock().contains(&txn) })
    }

    fn may_hold_locks(&self, _: NodeId, txn: TxnId) -> BoxFuture<'_, Option<bool>> {
        Box::pin(async move { Some(!self.0.gone.lock().contains(&txn)) })
    }
}

impl Cluster {
    /// Nodes 1 to `nodes`, empty.
    pub fn new(seed: u64, nodes: u64, knobs: impl FnOnce(&mut Knobs)) -> Cluster {
        let mut all = Knobs { txn_expiry: Duration::from_secs(2), ..Knobs::default() };
        knobs(&mut all);
        let world = Arc::new(World {
            stores: Mutex::default(),
            timestamps_fetched: AtomicU64::new(0),
            ended: Mutex::default(),
            random: Mutex::new(SmallRng::seed_from_u64(seed)),
            loss_permille: AtomicU64::new(0),
            cut: Mutex::default(),
            lost_snapshots: Mutex::default(),
            lost_appends: Mutex::default(),
            lost_range_messages: Mutex::default(),
            latencies: Mutex::default(),
            answers_take: Mutex::default(),
            clock: AtomicU64::new(1000),
            raft_messages: AtomicU64::new(0),
            largest_burst: AtomicU64::new(0),
            urgent_batches: AtomicU64::new(0),
            oracle_down: Default::default(),
            gone: Mutex::default(),
        });
        let pinned_memory = env::PinnedMemory::new(env::Budget::new(0), 1 << 30);
        let (network, carrier) = (InProcessNetwork::default(), world.clone());
        network.set_carrier(move |message| carrier.carry(message));
        let node = |id| {
            (
                id,
                TestNode {
                    disk: MemoryDisk::new(),
                    engine: None,
                    host: None,
                    endpoint: None,
                    metrics: env::Metrics::default(),
                },
            )
        };
        let mut cluster = Cluster {
            pinned_memory,
            world,
            network,
            nodes: (1..=nodes).map(NodeId).map(node).collect(),
            knobs: all,
            lives: 0,
            seed,
        };
        (1..=nodes).for_each(|node| cluster.start(node));
        cluster
    }

    pub fn start(&mut self, node: u64) {
        self.lives += 1;
        let id = NodeId(node);
        let seed = self.seed * 1000 + self.lives;
        // With a host of its own, so that messages in transit outlive their sender.
        let endpoint = kv_cluster::join(&self.network, kv_cluster::env(), id, self.nodes.len() as u64);
        let entry = self.nodes.get_mut(&id).expect("a known node");
        assert!(entry.host.is_none(), "it runs already");
        let host = Arc::new(TestHost::new(seed));
        let engine = WatchedEngine::new(MemoryEngine::open(&entry.disk));
        entry.engine = Some(engine.clone());
        let world = self.world.clone();
        let config = StoreConfig {
            cache_bytes: 0,
            pinned_memory: self.pinned_memory.clone(),
            env: Env::new(host.clone(), self.knobs.clone()),
            node: id,
            engine,
            network: endpoint.clone(),
            on_fatal: Box::new(move |error| match &mut *world.ended.lock() {
                Some(ended) => ended.push(error.to_string()),
                None => panic!("node {node}: {error}"),
            }),
        };
        entry.host = Some(host);
        let env = config.env.clone();
        entry.metrics = env.metrics().clone();
        let store = Store::open(config).expect("the store opens");
        store.connect(Arc::new(Around(self.world.clone(), env, FetchLog::default())));
        endpoint.serve(Arc::new(StoreService(store.clone())));
        entry.endpoint = Some(endpoint);
        self.world.stores.lock().insert(id, store);
    }

    /// Silently corrupts a value on this node, as a bad disk would.
    pub fn falsify(&self, node: u64, key: &str) {
        self.falsify_version(node, key, 0);
    }

    /// Like [`Cluster::falsify`], for the version below this many newer ones.
    pub fn falsify_version(&self, node: u64, key: &str, newer_versions: usize) {
        let engine = self.nodes[&NodeId(node)].engine.as_ref().expect("it runs");
        let snapshot = engine.snapshot();
        // The entries of the versions sort after their key.
        let end = [key.as_bytes(), &[0xff; 9]].concat();
        let mut iter = snapshot.iter(Family::Data, key.as_bytes(), &end);
        iter.seek(key.as_bytes()).unwrap();
        for _ in 0..newer_versions {
            iter.next().unwrap();
        }
        let mut value = iter.value().to_vec();
        *value.last_mut().expect("it has a value") ^= 1;
        let mut batch = Batch::new();
        batch.put(Family::Data, iter.key().to_vec(), value);
        engine.write(&batch, Durability::Logged).unwrap();
    }

    /// Sets the free space that the node's disk reports.
    pub fn set_free_mib(&self, node: u64, free_mib: u64) {
        let room = FreeSpace { free_bytes: free_mib << 20, total_bytes: 100_000 << 20 };
        self.nodes[&NodeId(node)].disk.set_free_space(room);
    }

    /// The calls of the node's engine since it started.
    pub fn calls(&self, node: u64) -> &WatchedEngine {
        self.nodes[&NodeId(node)].engine.as_ref().expect("it runs")
    }

    pub fn log_bytes(&self, node: u64, ranges: &[u64]) -> u64 {
        ranges.iter().map(|range| self.calls(node).logs().bytes_through(*range, u64::MAX)).sum()
    }

    /// The count of point reads and iterator steps on the node's disk.
    pub fn disk_reads(&self, node: u64) -> u64 {
        self.nodes[&NodeId(node)].disk.reads()
    }

    /// The next read of the node's disk finds a damaged block.
    pub fn damage_next_read(&self, node: u64) {
        self.nodes[&NodeId(node)].disk.set_faults(Faults { corrupt_read: Some(1), ..Faults::default() });
    }

    /// The node's sync with this number fails, counted from 1 from now on. `None` cancels that.
    pub fn fail_sync(&self, node: u64, number: Option<u64>) {
        self.nodes[&NodeId(node)].disk.set_faults(Faults { fail_sync: number, ..Faults::default() });
    }

    /// Sets the duration of the node's background disk work, until it is restarted.
    pub fn slow_down(&self, node: u64, to: Duration) {
        self.nodes[&NodeId(node)].host.as_ref().expect("it runs").set_blocking_time(to);
    }

    pub fn step_wall_clock(&self, node: u64, by_ms: i64) {
        self.nodes[&NodeId(node)].host.as_ref().expect("it runs").step_ms.fetch_add(by_ms, Ordering::SeqCst);
    }

    /// True if a snapshot of `range` is being installed on this node.
    pub fn is_installing(&self, node: u64, range: u64) -> bool {
        let engine = self.nodes[&NodeId(node)].engine.as_ref().expect("it runs");
        state::is_installing(&*engine.snapshot(), RangeId(range)).unwrap()
    }

    /// True if this node has chunks of an uninstalled snapshot of `range`.
    pub fn has_parts(&self, node: u64, range: u64) -> bool {
        let engine = self.nodes[&NodeId(node)].engine.as_ref().expect("it runs");
        state::has_chunks(&*engine.snapshot(), RangeId(range)).unwrap()
    }

    /// Makes the node's writes durable.
    pub fn sync(&self, node: u64) {
        self.nodes[&NodeId(node)].engine.as_ref().expect("it runs").sync().unwrap();
    }

    /// The replica of `range` on this node, and how far it has applied: zero if it waits for its first snapshot.
    pub fn replica(&self, node: u64, range: u64) -> Option<(ReplicaId, u64)> {
        let statuses = self.store(node).statuses();
        let status = statuses.into_iter().find(|status| status.descriptor.id == RangeId(range))?;
        Some((status.replica, status.applied))
    }

    /// Cuts the node's power, so that unsynced writes may be lost.
    pub fn crash(&mut self, node: u64) {
        let disk = self.kill(node);
        let mut random = self.world.random.lock();
        disk.crash(&mut |bound| if bound == 0 { 0 } else { random.random_range(0..bound) });
    }

    /// Power off just after the engine has flushed by itself. The log loses everything that was not synced.
    pub fn crash_after_background_flush(&mut self, node: u64) {
        let mut choices = [1, u64::MAX].into_iter();
        self.kill(node).crash(&mut |bound| choices.next().unwrap_or(0).min(bound - 1));
    }

    fn kill(&mut self, node: u64) -> MemoryDisk {
        let entry = self.nodes.get_mut(&NodeId(node)).expect("a known node");
        entry.host.take().expect("it runs").crash();
        self.world.stores.lock().remove(&NodeId(node));
        entry.endpoint.take().expect("it runs").close();
        entry.disk.clone()
    }

    /// Opens a stopped node's store, as an offline tool does.
    pub fn open_stopped(&self, node: u64) -> (Env, Arc<dyn storage::Engine>) {
        let entry = &self.nodes[&NodeId(node)];
        assert!(entry.host.is_none(), "it does not run");
        let env = Env::new(Arc::new(TestHost::new(self.seed)), self.knobs.clone());
        (env, Arc::new(MemoryEngine::open(&entry.disk)))
    }

    /// Makes these `env::buggify!` points always take their rare branch on a node.
    pub fn always(&self, node: u64, choices: &[&'static str]) {
        self.nodes[&NodeId(node)].host.as_ref().expect("it runs").always(choices);
    }

    pub async fn restart(&mut self, node: u64) {
        self.crash(node);
        settle().await;
        self.start(node);
    }

    /// Crashes nodes 1 to `nodes` at the same moment, and starts them again.
    pub async fn restart_all(&mut self, nodes: u64) {
        (1..=nodes).for_each(|node| self.crash(node));
        settle().await;
        (1..=nodes).for_each(|node| self.start(node));
    }

    pub fn lose_messages(&self, permille: u64) {
        self.world.loss_permille.store(permille, Ordering::SeqCst);
    }

    /// Starts or stops dropping the snapshots of `range`. A sender retries for ten seconds.
    pub fn lose_snapshots(&self, range: u64, lost: bool) {
        let mut ranges = self.world.lost_snapshots.lock();
        if lost {
            ranges.insert(RangeId(range))
        } else {
            ranges.remove(&RangeId(range))
        };
    }

    /// From now on appends to exactly these nodes are lost.
    pub fn lose_appends_to(&self, nodes: &[u64]) {
        *self.world.lost_appends.lock() = nodes.iter().copied().map(NodeId).collect();
    }

    /// From now on only the heartbeats between nodes reach or leave this node.
    pub fn lose_range_messages_of(&self, node: u64) {
        self.world.lost_range_messages.lock().insert(NodeId(node));
    }

    /// From now on nothing arrives in this direction.
    pub fn cut_one_way(&self, from: u64, to: u64) {
        self.world.cut.lock().insert((NodeId(from), NodeId(to)));
    }

    /// Delays the messages to the replicas on a node, as if it were in another region.
    pub fn delay_messages_to(&self, node: u64, by: Duration) {
        self.world.latencies.lock().insert(NodeId(node), by);
    }

    pub fn delay_answers(&self, by: Duration) {
        *self.world.answers_take.lock() = by;
    }

    /// Cuts a node off from all others, or heals.
    pub fn isolate(&self, node: u64, cut: bool) {
        let mut cuts = self.world.cut.lock();
        for other in self.nodes.keys().filter(|other| other.0 != node) {
            for pair in [(NodeId(node), *other), (*other, NodeId(node))] {
                if cut {
                    cuts.insert(pair)
                } else {
                    cuts.remove(&pair)
                };
            }
        }
    }

    /// Cuts the link between two nodes, or heals it.
    pub fn cut(&self, one: u64, other: u64, cut: bool) {
        let mut cuts = self.world.cut.lock();
        for pair in [(NodeId(one), NodeId(other)), (NodeId(other), NodeId(one))] {
            if cut {
                cuts.insert(pair)
            } else {
                cuts.remove(&pair)
            };
        }
    }

    /// The term of a valid lease that `node` has of `range`.
    pub fn leased(&self, node: u64, range: u64) -> Option<u64> {
        let view = self.store(node).leases().into_iter().find(|view| view.range == RangeId(range))?;
        let now = self.nodes[&NodeId(node)].host.as_ref()?.mono();
        view.lease.filter(|(_, until)| now < *until).map(|(term, _)| term)
    }

    /// The latest term in which `node` was elected for `range` and believes that it leads.
    pub fn elected(&self, node: u64, range: u64) -> Option<u64> {
        self.store(node).leases().into_iter().find(|view| view.range == RangeId(range))?.elected_in
    }

    /// Reads `key` from `node` itself at a fresh timestamp. `None` if it does not respond promptly.
    pub async fn ask_node(&self, node: u64, key: &str) -> Option<RangeResponse> {
        let (descriptor, _) = self.store(node).lookup(&key.into())?;
        let reads = vec![ReadOp::Get { key: key.into(), program: None }];
        let read = ReadRequest { at: self.world.now(), txn: None, reads, lock: None, bytes_max: 0, layer: None };
        let request = RangeRequest { range: descriptor.id, epoch: descriptor.epoch, body: RangeBody::Read(read) };
        tokio::time::timeout(Duration::from_millis(1), self.store(node).handle(CLIENT, request)).await.ok()
    }

    /// Creates one range over everything on the first `replicas` nodes, and returns a client.
    pub async fn bootstrap(&self, replicas: u64) -> Client {
        self.bootstrap_ranges(replicas, &[(2, Span::all())]).await;
        self.client()
    }

    pub async fn bootstrap_ranges(&self, replicas: u64, ranges: &[(u64, Span)]) {
        let describe = |(id, span): &(u64, Span)| RangeDescriptor {
            id: RangeId(*id),
            epoch: Epoch { config: 1, span: 1 },
            spans: span.clone().into(),
            replicas: (1..=replicas).map(|node| replica(node, id * 100 + node, ReplicaRole::Voter)).collect(),
        };
        for (_, store) in self.world.live().iter().take(replicas as usize) {
            store.bootstrap(ranges.iter().map(describe).collect()).await.expect("first ranges");
        }
    }

    /// The node that leads the range of `key`, once there is one that serves.
    pub async fn leader(&self, key: &str) -> u64 {
        let key = Key::from(key);
        for _ in 0..600 {
            for (node, store) in self.world.live() {
                let serves = store
                    .lookup(&key)
                    .and_then(|(range, _)| store.leader_view(range.id))
                    .is_some_and(|view| view.serves);
                let cut_links = self.world.cut.lock().iter().filter(|(from, _)| *from == node).count();
                if serves && cut_links + 1 < self.nodes.len().max(2) {
                    return node.0;
                }
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
        panic!("the range of {key} has no leader");
    }

    /// The value of a node's counter.
    pub fn counter(&self, node: u64, name: &str) -> u64 {
        self.nodes[&NodeId(node)].metrics.counted(name)
    }

    pub fn store(&self, node: u64) -> Store {
        self.world.store(node)
    }

    pub fn client(&self) -> Client {
        Client(self.world.clone())
    }

    /// All live replicas of the range of `key` show the same state.
    pub async fn check_replicas_agree(&self, key: &str) {
        let key = Key::from(key);
        for _ in 0..200 {
            let mut sums = BTreeSet::new();
            let (descriptor, _) = self.world.locate(&key).expect("the range is known");
            let mut all = true;
            for replica in &descriptor.replicas {
                let Some(store) = self.world.stores.lock().get(&replica.node).cloned() else { continue };
                let body = RangeBody::Admin(AdminRequest::Checksum);
                match store.handle(CLIENT, RangeRequest { range: descriptor.id, epoch: descriptor.epoch, body }).await {
                    Ok(RangeReply::Admin(AdminReply::Checksum { applied, hash })) => drop(sums.insert((applied, hash))),
                    _ => all = false,
                }
            }
            if all && sums.len() == 1 {
                return;
            }
            let indexes: BTreeSet<u64> = sums.iter().map(|(applied, _)| *applied).collect();
            assert!(indexes.len() == sums.len(), "replicas differ at the same index: {sums:?}");
            tokio::time::sleep(Duration::from_millis(100)).await;
        }
        panic!("the replicas do not come together");
    }
}

/// One range with a replica on each node, under the default knobs.
pub async fn replicated(seed: u64, nodes: u64) -> (Cluster, Client) {
    let cluster = Cluster::new(seed, nodes, |_| {});
    let client = cluster.bootstrap(nodes).await;
    (cluster, client)
}

/// Like [`replicated`], with fifty rows.
pub async fn filled(seed: u64, nodes: u64) -> (Cluster, Client) {
    let (cluster, client) = replicated(seed, nodes).await;
    for n in 0..50 {
        client.put(&format!("k{n:02}"), &n.to_string()).await.unwrap();
    }
    // Until all replicas have them, and the leader has heard so.
    tokio::time::sleep(Duration::from_secs(2)).await;
    (cluster, client)
}

/// Three replicas of a range that has the row "a", and their leader.
pub async fn with_leader(seed: u64) -> (Cluster, Client, u64) {
    let (cluster, client) = replicated(seed, 3).await;
    client.put("a", "1").await.unwrap();
    let leader = cluster.leader("a").await;
    (cluster, client, leader)
}

/// The two of three nodes that are not `leader`.
pub fn others(leader: u64) -> [u64; 2] {
    match leader {
        1 => [2, 3],
        2 => [1, 3],
        _ => [1, 2],
    }
}

/// A split whose new range `right` has so many replicas.
pub fn split_at(key: &str, right: u64, replicas: u64) -> AdminRequest {
    let right_replicas = (1..=replicas).map(|node| ReplicaId(right * 100 + node)).collect();
    AdminRequest::Split { at: key.into(), right: RangeId(right), right_replicas }
}

/// Splits a range of three replicas.
pub async fn split(client: &Client, at: &str, right: u64) {
    client.admin(at, split_at(at, right, 3)).await.unwrap();
}

pub fn replica(node: u64, id: u64, role: ReplicaRole) -> ReplicaDescriptor {
    ReplicaDescriptor { node: NodeId(node), replica: ReplicaId(id), role }
}

/// Waits up to a minute for a condition.
pub async fn until(what: &str, mut is_so: impl FnMut() -> bool) {
    for _ in 0..12_000 {
        if is_so() {
            return;
        }
        tokio::time::sleep(Duration::from_millis(5)).await;
    }
    panic!("{what}: it takes too long");
}

/// Lets everything that is ready run.
pub async fn settle() {
    tokio::time::sleep(Duration::from_millis(20)).await;
}

/// A client that sends the protocol's requests directly, without `txn`.
#[derive(Clone)]
pub struct Client(pub Arc<World>);

impl Client {
    pub async fn put(&self, key: &str, value: &str) -> KvResult<Timestamp> {
        let txn = self.0.txn();
        self.commit(txn, txn.start(), &[(key, Some(value))]).await
    }

    /// A one-range commit that fetches a fresh timestamp whenever it is pushed.
    pub async fn commit(&self, txn: TxnId, at: Timestamp, rows: &[(&str, Option<&str>)]) -> KvResult<Timestamp> {
        let mut at = at;
        loop {
            match self.commit_at(txn, at, rows).await {
                Err(KvError::Pushed { .. }) => at = self.0.now(),
                outcome => return outcome,
            }
        }
    }

    pub async fn commit_at(&self, txn: TxnId, at: Timestamp, rows: &[(&str, Option<&str>)]) -> KvResult<Timestamp> {
        let commit = CommitRequest { writes: writes(txn, at, rows) };
        match self.0.ask(&rows[0].0.into(), RangeBody::CommitOneRange(commit)).await? {
            RangeReply::Committed { at } => Ok(at),
            other => panic!("{other:?}"),
        }
    }

    pub async fn get(&self, key: &str) -> KvResult<Option<String>> {
        self.get_at(key, self.0.now()).await
    }

    pub async fn get_at(&self, key: &str, at: Timestamp) -> KvResult<Option<String>> {
        let op = ReadOp::Get { key: key.into(), program: None };
        let mut reply = self.read(None, at, vec![op], None).await?;
        Ok(reply.results.remove(0).rows.pop().map(|row| text(&row.value)))
    }

    pub async fn read(
        &self,
        txn: Option<TxnId>,
        at: Timestamp,
        reads: Vec<ReadOp>,
        lock: Option<LockSpec>,
    ) -> KvResult<ReadReply> {
        let key = match &reads[0] {
            ReadOp::Get { key, .. } | ReadOp::Writer { key } => key.clone(),
            ReadOp::Scan(scan) => scan.span.start.clone(),
        };
        let read = ReadRequest { at, txn, reads, lock, bytes_max: 0, layer: None };
        match self.0.ask(&key, RangeBody::Read(read)).await? {
            RangeReply::Read(reply) => Ok(reply),
            other => panic!("{other:?}"),
        }
    }

    /// All keys and values of a span within one range.
    pub async fn scan(&self, start: &str, end: &str) -> KvResult<Vec<(String, String)>> {
        let reply = self.read(None, self.0.now(), vec![scan_op(start, end, 0)], None).await?;
        Ok(reply.results[0].rows.iter().map(|row| (text(&row.key), text(&row.value))).collect())
    }

    pub async fn lock(&self, txn: TxnId, key: &str, mode: LockMode, wait: LockWait) -> KvResult<ReadReply> {
        let op = ReadOp::Get { key: key.into(), program: None };
        self.read(Some(txn), txn.start(), vec![op], Some(LockSpec { mode, wait, absent_too: true })).await
    }

    /// Ends the transaction in the range of `key`.
    pub async fn release(&self, txn: TxnId, key: &str) -> KvResult<()> {
        let body = RangeBody::ReleaseLocks(ReleaseLocksRequest { txn, keys: None, weaken: Vec::new() });
        self.0.ask(&key.into(), body).await.map(drop)
    }

    pub async fn prewrite(&self, writes: Writes, anchor: &str, stage: Option<&[&str]>) -> KvResult<()> {
        let key = writes.mutations[0].key.clone();
        let stage = stage.map(|keys| StageRecord { keys: keys.iter().map(|key| Key::from(*key)).collect() });
        let request = PrewriteRequest { writes, anchor: anchor.into(), stage, ignores_pushes: false };
        match self.0.ask(&key, RangeBody::Prewrite(request)).await? {
            RangeReply::Prewritten => Ok(()),
            other => panic!("{other:?}"),
        }
    }

    pub async fn record(&self, txn: TxnId, anchor: &str, op: RecordOp) -> KvResult<TxnState> {
        let body = RangeBody::Record(RecordRequest { txn, anchor: anchor.into(), op });
        match self.0.ask(&anchor.into(), body).await? {
            RangeReply::Record(record) => Ok(record.state),
            other => panic!("{other:?}"),
        }
    }

    pub async fn resolve(&self, txn: TxnId, commit_at: Option<Timestamp>, keys: &[&str]) -> KvResult<()> {
        let keys: Vec<Key> = keys.iter().map(|key| Key::from(*key)).collect();
        let body = RangeBody::Resolve(ResolveRequest { txn, commit_at, keys: ResolveKeys::These(keys.clone()) });
        self.0.ask(&keys[0], body).await.map(drop)
    }

    pub async fn refresh(&self, txn: TxnId, start: &str, end: &str, from: Timestamp, to: Timestamp) -> KvResult<()> {
        let body =
            RangeBody::Refresh(RefreshRequest { txn, spans: vec![Span::new(start.into(), end.into())], from, to });
        self.0.ask(&start.into(), body).await.map(drop)
    }

    pub async fn admin(&self, key: &str, request: AdminRequest) -> KvResult<AdminReply> {
        match self.0.ask(&key.into(), RangeBody::Admin(request)).await? {
            RangeReply::Admin(reply) => Ok(reply),
            other => panic!("{other:?}"),
        }
    }
}

pub fn writes(txn: TxnId, at: Timestamp, rows: &[(&str, Option<&str>)]) -> Writes {
    let mutation = |(key, value): &(&str, Option<&str>)| Mutation {
        key: (*key).into(),
        value: value.map(|value| Bytes::copy_from_slice(value.as_bytes())),
        changes_key: value.is_none(),
        must_be_absent: false,
        lock_table: LockTableId::NONE,
        seen: None,
    };
    Writes {
        txn,
        at,
        snapshot: Timestamp::MAX,
        mutations: rows.iter().map(mutation).collect(),
        locked: Vec::new(),
        attempt: 1,
    }
}

pub fn scan_op(start: &str, end: &str, rows_max: u64) -> ReadOp {
    ReadOp::Scan(ScanOp { span: Span::new(start.into(), end.into()), reverse: false, rows_max, program: None })
}

pub fn text(bytes: &[u8]) -> String {
    String::from_utf8(bytes.to_vec()).unwrap()
}
