//! The state of a store that the request path and the log loop share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};

use env::sync::{Mutex, ReadMostly, RwLock};
use env::{Env, Mono, PinnedMemory};
use foldhash::fast::FixedState;
use hashbrown::HashMap;
use keyspace::cluster_version::{FLOOR, V10};
use keyspace::{Key, NodeId, RangeId, ReplicaId, SYSTEM_RANGE, SpanSet, TxnId};
use rpc::cluster::TimestampReply;
use rpc::fetch_log::FetchLog;
use rpc::range::{RangeBody, RangeDescriptor, RangeResponse};
use rpc::{BoxFuture, KvResult, Network, RaftEnvelope};
use storage::{Engine, SortedBatch};
use tokio::sync::{mpsc, watch};

use crate::admission::Admission;
use crate::committed::Committed;
use crate::consensus::Timing;
use crate::deferred::DeferredProposals;
use crate::disk_space::DiskSpace;
use crate::disk_speed::SpeedMeter;
use crate::format::state::{self, Identity};
use crate::inbox::Inbox;
pub use crate::inbox::stopping;
use crate::inflow::Inflow;
use crate::input::Input;
use crate::metrics::StoreMetrics;
use crate::node_heartbeats::NodeHeartbeats;
use crate::peer_message::PeerMessage;
use crate::reader::RangeReader;
use crate::replica::Replica;
use crate::replica::locks::Deadlocks;
use crate::status_index::StatusIndex;

/// Ticks between two rounds of the log loop's housekeeping.
pub const HOUSEKEEPING_TICKS: u64 = 10;

/// A store's access to the rest of the cluster. The node implements it with its router and its oracle client.
pub trait ClusterAccess: Send + Sync + 'static {
    /// A timestamp that the oracle issues after this call began.
    fn fresh_timestamp(&self) -> BoxFuture<'_, KvResult<TimestampReply>>;

    /// The requests of the whole node to the oracle.
    fn fetches(&self) -> &FetchLog;

    /// Sends a request to the leader of the range that holds `key`. All its keys must be in that range.
    fn ask(&self, key: Key, body: RangeBody) -> BoxFuture<'_, RangeResponse>;

    /// Asks `node` whether its transaction `txn` is still open and may hold locks. `None` if the node is gone (rule 47).
    fn may_hold_locks(&self, node: NodeId, txn: TxnId) -> BoxFuture<'_, Option<bool>>;

    /// Asks all nodes whether one of them is committing `txn`. A node that is gone is not.
    fn has_coordinator(&self, txn: TxnId) -> BoxFuture<'_, bool>;

    /// Sends `node` a [`ClusterRequest::ImplicitLocks`](rpc::cluster::ClusterRequest::ImplicitLocks).
    fn implicit_locks(&self, node: NodeId, txn: TxnId, keys: Vec<Key>) -> BoxFuture<'_, KvResult<Option<Vec<Key>>>>;
}

/// The dependencies of a store.
pub struct StoreConfig {
    pub env: Env,
    pub node: NodeId,
    pub engine: Arc<dyn Engine>,
    pub network: Arc<dyn Network>,
    /// The memory of all caches. Unless it is 0, only the store may write rows to `engine`.
    pub cache_bytes: usize,
    /// Where the lock tables are counted.
    pub pinned_memory: PinnedMemory,
    /// Called once when the disk failed: the process must stop.
    pub on_fatal: Box<dyn Fn(storage::Error) + Send + Sync>,
}

/// The state that the request path and the log loop share.
pub struct Shared {
    pub env: Env,
    pub node: NodeId,
    pub engine: Arc<dyn Engine>,
    pub network: Arc<dyn Network>,
    pub on_fatal: Box<dyn Fn(storage::Error) + Send + Sync>,
    pub pinned_memory: PinnedMemory,
    pub cluster: OnceLock<Arc<dyn ClusterAccess>>,
    pub inbox: Arc<Inbox>,
    pub deferred: Arc<DeferredProposals>,
    pub deadlocks: Arc<Deadlocks>,
    pub committed: Committed,
    /// See [`Store::set_has_far_readers`](crate::Store::set_has_far_readers).
    pub has_far_readers: AtomicBool,
    pub(crate) reader: Arc<RangeReader>,
    /// The term in which this node leads the system range. The channel exists even without a local replica.
    pub system_term: Arc<watch::Sender<Option<u64>>>,
    /// The time of the log loop's last tick, or the start of its running disk write. `None` after the loop has ended.
    pub moved_at: Mutex<Option<Mono>>,
    pub inflow: Inflow,
    pub(crate) heartbeats: Mutex<NodeHeartbeats>,
    /// RocksDB blocks all writes while it ingests a file, and syncs meanwhile. Entries are applied only if this is free.
    pub ingesting: RwLock<()>,
    /// See [`Store::replicas_catching_up`].
    pub replicas_catching_up: AtomicUsize,
    /// When a replica was last seen to apply entries that it had in its log when it was opened.
    pub replayed_at: Mutex<Option<Mono>>,
    cluster_version: AtomicU32,
    pub metrics: StoreMetrics,
    pub disk_space: DiskSpace,
    pub disk_speed: SpeedMeter,
    /// The nodes whose messages are ignored; see `recovery.rs`.
    pub lost_nodes: BTreeSet<NodeId>,
    pub admission: Admission,
    replicas: ReadMostly<ReplicaIndex>,
    pub statuses: StatusIndex,
}

#[derive(Default)]
struct ReplicaIndex {
    by_id: HashMap<RangeId, Arc<Replica>, FixedState>,
    /// The initialized replicas, by the start of each of their spans.
    by_start: BTreeMap<Key, RangeId>,
    /// The spans under which each replica is in `by_start`.
    indexed: HashMap<RangeId, SpanSet, FixedState>,
}

impl ReplicaIndex {
    fn unindex(&mut self, range: RangeId) {
        for span in &self.indexed.remove(&range).unwrap_or_default() {
            if self.by_start.get(&span.start) == Some(&range) {
                self.by_start.remove(&span.start);
            }
        }
    }
}

impl Shared {
    /// Also returns the receiving end of the log loop's inbox.
    pub(crate) fn new(config: StoreConfig) -> storage::Result<(Arc<Shared>, mpsc::UnboundedReceiver<Input>)> {
        let StoreConfig { env, node, engine, network, cache_bytes, pinned_memory, on_fatal } = config;
        let reader = Arc::new(RangeReader::new(&env, engine, cache_bytes)?);
        let engine = reader.engine();
        let (inbox, inputs) = Inbox::new(env.knobs().raft_threads);
        let inbox = Arc::new(inbox);
        let metrics = StoreMetrics::new(env.metrics());
        let started_at = env.now();
        let shared = Arc::new(Shared {
            lost_nodes: state::lost_nodes(&*engine)?,
            heartbeats: Mutex::new(NodeHeartbeats::new(env.random_u64())),
            env,
            node,
            engine,
            network,
            on_fatal,
            pinned_memory,
            cluster: OnceLock::new(),
            deferred: Arc::new(DeferredProposals::new(inbox.clone())),
            inbox,
            deadlocks: Arc::default(),
            committed: Committed::default(),
            has_far_readers: AtomicBool::new(false),
            reader,
            system_term: Arc::new(watch::Sender::new(None)),
            moved_at: Mutex::new(Some(started_at)),
            inflow: Inflow::default(),
            ingesting: RwLock::default(),
            replicas_catching_up: AtomicUsize::new(0),
            replayed_at: Mutex::new(None),
            cluster_version: AtomicU32::new(FLOOR),
            metrics,
            disk_space: DiskSpace::new(node),
            disk_speed: SpeedMeter::new(node),
            admission: Admission::default(),
            replicas: ReadMostly::default(),
            statuses: StatusIndex::default(),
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

    /// The local replica that holds the keys just below `end`.
    pub fn replica_before(&self, end: &Key) -> Option<Arc<Replica>> {
        let replicas = self.replicas.read();
        let (_, range) = replicas.by_start.range::<Key, _>(..end).next_back()?;
        replicas.by_id.get(range).filter(|replica| replica.descriptor().spans.span_before(end).is_some()).cloned()
    }

    /// The descriptors of up to `count_max` local ranges that hold some of `keys`, for a sender with a stale one.
    pub fn descriptors_at<'k>(&self, keys: impl Iterator<Item = &'k Key>, count_max: usize) -> Vec<RangeDescriptor> {
        let mut found: Vec<RangeDescriptor> = Vec::new();
        for replica in keys.take(count_max).filter_map(|key| self.replica_of(key)) {
            if found.iter().all(|known| known.id != replica.range) {
                found.push((*replica.descriptor()).clone());
            }
        }
        found
    }

    pub fn send(&self, input: Input) -> KvResult<()> {
        self.inbox.send(input)
    }

    /// `None` if the message is malformed, for another node, or from a lost one.
    pub(crate) fn decode(&self, envelope: RaftEnvelope) -> Option<PeerMessage> {
        let RaftEnvelope { range, from, to, message, lane: _ } = envelope;
        if to.0 != self.node || self.lost_nodes.contains(&from.0) {
            return None;
        }
        PeerMessage::decode(message)
            .inspect_err(|error| tracing::warn!(%range, from = %from.0, %error, "dropped a message"))
            .ok()
    }

    /// Handles a message that belongs to no range.
    pub(crate) fn receive_from_node(&self, envelope: RaftEnvelope) {
        let node = envelope.from.0;
        match (self.decode(envelope), self.env.knobs().lease()) {
            (Some(PeerMessage::NodeHeartbeat { incarnation, request }), _) => {
                let response = self.heartbeats.lock().receive(node, incarnation, request, self.env.now());
                if let Some(response) = response {
                    self.network.send_raft(node, vec![response.node_envelope(self.node, node)]);
                }
            }
            (Some(PeerMessage::Supported { request, epoch }), Some(lease)) => {
                self.heartbeats.lock().supported(node, request, epoch, lease);
            }
            _ => {}
        }
    }

    /// True if this node's leaders keep their leases while they sleep, so that reads need not keep a range awake.
    pub(crate) fn has_node_leases(&self) -> bool {
        self.cluster_version() >= V10 && self.env.knobs().lease().is_some()
    }

    /// Ingests versions. It may block, but never the log loop.
    pub(crate) fn ingest(&self, versions: SortedBatch) -> storage::Result<()> {
        let versions = self.engine.prepare(versions);
        let outcome = {
            let _exclusive = self.ingesting.write();
            self.engine.ingest(&versions)
        };
        let _stopped = self.inbox.send(Input::Wake);
        outcome
    }

    /// Reports a damaged replica. The log loop quarantines it if the range has a quorum without it.
    pub(crate) fn mark_damaged(&self, range: RangeId, replica: ReplicaId, why: String) {
        let _stopped = self.send(Input::MarkDamaged { range, replica, why });
    }

    /// Raises the cluster version, which never decreases.
    pub fn learn_cluster_version(&self, version: u32) {
        self.cluster_version.fetch_max(version, Ordering::Relaxed);
    }

    /// All replicas, in no particular order.
    pub fn all_replicas(&self) -> Vec<Arc<Replica>> {
        self.replicas.read().by_id.values().cloned().collect()
    }

    /// The initialized replicas, by their lowest keys.
    pub fn replicas_by_key(&self) -> Vec<Arc<Replica>> {
        let replicas = self.replicas.read();
        let is_lowest =
            |start: &Key, range: &RangeId| replicas.indexed.get(range).is_some_and(|it| it.start() == start);
        let lowest = replicas.by_start.iter().filter(|(start, range)| is_lowest(start, range));
        lowest.filter_map(|(_, range)| replicas.by_id.get(range).cloned()).collect()
    }

    /// The cluster version as far as this node knows it. Formats that are newer must not be written or sent.
    pub fn cluster_version(&self) -> u32 {
        self.cluster_version.load(Ordering::Relaxed)
    }

    pub fn timing(&self) -> Timing {
        let knobs = self.env.knobs();
        Timing {
            election_ticks: knobs.election_ticks,
            heartbeat_ticks: knobs.heartbeat_ticks,
            silence: knobs.promise(),
            promise_ticks: Some(knobs.promise_ticks()),
        }
    }

    pub(crate) fn add_replica(&self, identity: &Identity) -> Arc<Replica> {
        let is_system = identity.descriptor.id == SYSTEM_RANGE;
        let leading = if is_system { self.system_term.clone() } else { Arc::new(watch::Sender::new(None)) };
        let stale_flag = self.statuses.flag_for(identity.descriptor.id);
        let (deadlocks, lock_memory) = (self.deadlocks.clone(), self.pinned_memory.charge());
        let replica = Arc::new(Replica::new(&self.env, identity, deadlocks, lock_memory, leading, stale_flag));
        self.replicas.write().by_id.insert(replica.range, replica.clone());
        self.statuses.invalidate(replica.range);
        if !identity.members.voters.is_empty() {
            self.reindex(&replica);
        }
        replica
    }

    /// Indexes a replica by its current spans.
    pub(crate) fn reindex(&self, replica: &Replica) {
        let spans = replica.descriptor().spans.clone();
        let mut replicas = self.replicas.write();
        replicas.unindex(replica.range);
        replicas.by_start.extend(spans.iter().map(|span| (span.start.clone(), replica.range)));
        replicas.indexed.insert(replica.range, spans);
    }

    pub(crate) fn remove_replica(&self, range: RangeId) {
        let mut replicas = self.replicas.write();
        if replicas.by_id.remove(&range).is_some() {
            self.statuses.invalidate(range);
            replicas.unindex(range);
        }
    }
}
