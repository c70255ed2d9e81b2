//! Requests to the leader of the system range (the oracle, the registry, the directory), and to any node.

use std::time::Duration;

use bytes::Bytes;
use keyspace::{Epoch, Key, Locality, NodeId, RangeId, ReplicaId, Timestamp, TxnId};

use crate::KvResult;
use crate::disks::{DiskReport, SlowNode};
use crate::forward::{ForwardRequest, ForwardResponse};
use crate::load::{ClusterLoads, NodeShare, NodeUsage, WorkReport};
use crate::range::{LockMode, RangeDescriptor};
use crate::retention::{Retention, RetentionRequest, StepRequest, StepStatus};

/// The most ids that one [`ClusterRequest::AllocateIds`] may request.
pub const IDS_PER_REQUEST_MAX: u32 = 1 << 20;

#[derive(Clone, Debug)]
pub enum ClusterRequest {
    /// Requests `count` consecutive timestamps. A lost response only wastes them.
    Timestamps { count: u32 },
    /// To any node: asks it to add `count` timestamps to its next [`ClusterRequest::TimestampsFor`]. Both need cluster version 10.
    RelayTimestamps { count: u32 },
    /// Like [`ClusterRequest::Timestamps`], from a relay that divides them among these nodes.
    TimestampsFor { count: u32, nodes: Vec<NodeId> },
    /// A schema change is about to fetch its commit timestamp (rule 31). The oracle marks all responses as unsettled
    /// until it is staged or half a second passes.
    AnnounceCatalogChange { txn: TxnId },
    /// Allocates unique storage, range, replica or node ids, outside any transaction.
    AllocateIds { kind: IdKind, count: u32 },
    /// A process with an empty data directory asks to become a node.
    Join(JoinRequest),
    /// A node's heartbeat, with the status of its replicas.
    Heartbeat(NodeStatus),
    /// A heartbeat whose response has empty lists if `members` is their digest. Needs cluster version 10.
    DeltaHeartbeat { status: Box<NodeStatus>, members: Option<u64>, usage: Option<NodeUsage> },
    /// Looks up the range that holds this key.
    Locate { key: Key },
    /// Lists all ranges and nodes.
    ClusterState,
    /// Reports one node's edges of the waits-for graph (rule 10).
    WaitsFor { edges: Vec<WaitEdge> },
    /// To a node: lists its current waits.
    Waits,
    /// To a node: returns those of its reported waits that still exist.
    StandingWaits { edges: Vec<WaitEdge> },
    /// To a node: aborts this wait with [`KvError::Deadlock`](crate::KvError::Deadlock), if it still exists. `cycle`
    /// starts with the waiter.
    BreakWait { edge: WaitEdge, cycle: Vec<TxnId> },
    /// To a node: returns the edge from this wait to a member of `cycle` that holds its key. If there is none, the wait
    /// bypasses the waiters ahead of it.
    BypassQueue { edge: WaitEdge, cycle: Vec<TxnId> },
    /// To a node: create a replica that waits for a snapshot or log from its leader.
    CreateReplica { range: RangeDescriptor, replica: ReplicaId },
    /// To a node: checks whether its transaction is still open and may hold locks.
    MayHoldLocks { txn: TxnId },
    /// To a node: returns those of `keys` that its transaction has written without an explicit lock. They ascend and are in
    /// one index.
    ImplicitLocks { txn: TxnId, keys: Vec<Key> },
    /// Drains, decommissions or recommissions a node. The system range persists it.
    SetNodeMode { node: NodeId, mode: NodeMode },
    /// Moves a replica or the leader of a range. The response means that the move has begun.
    Move { range: RangeId, manual_move: ManualMove },
    /// Lists the draining and decommissioning nodes, with their progress.
    NodeModes,
    /// To a node: lists the placement decisions that it has made.
    PlacementLog,
    /// To a node: reject new sessions for the next few seconds.
    RefuseSessions,
    /// To a node: stop rejecting new sessions.
    AcceptSessions,
    /// Reports quarantined replicas of the sender, which must be replaced.
    Damaged { replicas: Vec<(RangeId, ReplicaId)> },
    /// Reports the work of the ranges that the sender leads.
    Work { reports: Vec<WorkReport> },
    /// Lists the loads of nodes and ranges.
    ListLoads,
    /// Reports a node's locality. The response has those of all nodes.
    Locality { node: NodeId, locality: Locality },
    /// Keeps the GC threshold below `at` for `ttl` (rule 42). It replaces an earlier protection of `owner`, and fails with
    /// [`KvError::BelowGcThreshold`](crate::KvError::BelowGcThreshold) if it comes too late.
    Protect { owner: String, at: Timestamp, ttl: Duration },
    /// Releases the protected timestamp of `owner`, if there is one.
    Unprotect { owner: String },
    /// Lists the protected timestamps that have not expired.
    Protections,
    /// Reads the GC thresholds, after an optional change.
    Retention(Box<RetentionRequest>),
    /// To a node: starts or polls a step of a garbage collection on demand.
    CollectionStep(StepRequest),
    /// Lists the ranges that violate their table's placement rules.
    Violations,
    /// Ranges that have fewer voters than they should.
    LackingVoters,
    /// Lists the voters that are damaged or have not caught up with their leaders.
    LaggingVoters,
    /// Reports a node's free bytes if its disk is low. The response lists all low disks.
    Disk { node: NodeId, free_bytes: Option<u64> },
    /// Like [`ClusterRequest::Disk`], with the speed of the disk.
    DiskReport(DiskReport),
    /// To a node: a request to its SQL layer, encoded by `sql`.
    Sessions { question: Bytes },
    /// To a node: runs a statement in a transaction of its own. A copy is not run again.
    Forward(ForwardRequest),
    /// To a node: lists its traffic samples that end after `after_ms`.
    Traffic { after_ms: u64 },
    /// To a node: its replicas of these ranges were removed. Each comes with the later descriptor that shows it.
    RemovedReplicas { replicas: Vec<(ReplicaId, RangeDescriptor)> },
    /// To a node: reads its wall clock.
    WallClock,
    /// To a node, from the system range's leader in the term after `term`: stops the oracle of `term`, and returns its next
    /// timestamp. Needs cluster version 10.
    HandOverOracle { term: u64 },
    /// To a node: closes `at` in those of these ranges that it leads under the same epoch (rule 69).
    CloseRanges { at: Timestamp, ranges: Vec<(RangeId, Epoch)> },
    /// To any node: reports the generation of the sender's directory, and asks for those of all nodes. Needs cluster version 10.
    Generation { own: u64 },
    /// To any node: relays the encoded `request` to `to`, which `from` cannot reach. `to` treats it as coming from
    /// `from`.
    PassOn { from: NodeId, to: NodeId, request: Bytes },
    /// To any node: asks for its identity and its peers. It needs no quorum.
    Hello { cluster: Option<u64>, protocol: u32, address: String },
}

impl ClusterRequest {
    pub fn is_for_timestamps(&self) -> bool {
        matches!(self, Self::Timestamps { .. } | Self::RelayTimestamps { .. } | Self::TimestampsFor { .. })
    }

    pub fn is_heartbeat(&self) -> bool {
        matches!(self, Self::Heartbeat(_) | Self::DeltaHeartbeat { .. })
    }
}

pub type ClusterResponse = KvResult<ClusterReply>;

#[derive(Clone, Debug)]
pub enum ClusterReply {
    Timestamps(TimestampReply),
    Done,
    /// The first of the allocated ids.
    Ids {
        first: u64,
    },
    Joined {
        cluster: u64,
        node: NodeId,
        nodes: Vec<NodeInfo>,
    },
    Heartbeat {
        nodes: Vec<NodeInfo>,
        /// For each of these nodes, the sessions that began before the timestamp have ended, because the node died or
        /// restarted. Their locks must be released.
        sessions_over: Vec<(NodeId, Timestamp)>,
        /// The GC threshold. No session reads at or below it (rule 16).
        gc_threshold: Timestamp,
        /// The cluster version.
        version: u32,
    },
    Located {
        descriptor: RangeDescriptor,
        leader: Option<NodeId>,
    },
    ClusterState(ClusterState),
    Hello {
        cluster: Option<u64>,
        node: Option<NodeId>,
        protocol: u32,
        nodes: Vec<NodeInfo>,
    },
    Waits {
        edges: Vec<WaitEdge>,
    },
    Sessions {
        answer: Bytes,
    },
    MayHoldLocks {
        may: bool,
    },
    RangesClosed {
        /// For each range: the term that the node's replica knows, or `u64::MAX` without one, and a leader's applied index.
        ranges: Vec<(u64, Option<u64>)>,
        /// The lowest timestamp of the node's transactions that a push could abort, or [`Timestamp::MAX`].
        oldest_writer: Timestamp,
    },
    /// `None` if the transaction has ended.
    ImplicitLocks {
        keys: Option<Vec<Key>>,
    },
    NodeModes {
        modes: Vec<NodeModeStatus>,
    },
    PlacementLog {
        lines: Vec<PlacementLine>,
    },
    /// The encoded response to a relayed request.
    PassedOn {
        response: Bytes,
    },
    /// The node rejects new sessions, and has this many open.
    SessionsRefused {
        open: u64,
    },
    /// The localities of the nodes that have one.
    Localities {
        nodes: Vec<(NodeId, Locality)>,
    },
    /// Each range with the reason.
    Violations {
        ranges: Vec<(RangeId, String)>,
    },
    /// Each range with the count of missing voters.
    LackingVoters {
        ranges: Vec<(RangeId, u64)>,
    },
    LaggingVoters {
        voters: Vec<(RangeId, NodeId)>,
    },
    /// The nodes whose disks are low, each with its free bytes.
    LowDisks {
        nodes: Vec<(NodeId, u64)>,
    },
    /// The nodes whose disks are low, each with its free bytes, and the nodes that are slow.
    Disks {
        low: Vec<(NodeId, u64)>,
        slow: Vec<SlowNode>,
    },
    /// True if the wait still existed and was aborted.
    WaitBroken {
        stood: bool,
    },
    Protections {
        protections: Vec<Protection>,
    },
    /// The sender's share of the load, if that is high and lasting enough to split ranges for.
    Share(Option<NodeShare>),
    Loads(ClusterLoads),
    Forwarded(ForwardResponse),
    Retention(Box<Retention>),
    CollectionStep(StepStatus),
    Traffic {
        samples: Vec<TrafficSample>,
    },
    /// The highest generation of each node's directory that the sender has seen.
    Generations {
        nodes: Vec<(NodeId, u64)>,
    },
    WallClock {
        unix_ms: u64,
    },
    /// `None` if the node was not the oracle of that term, or has restarted since.
    OracleHandedOver {
        next: Option<Timestamp>,
    },
}

/// A protected timestamp: a durable hold on the GC threshold.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Protection {
    pub owner: String,
    pub at: Timestamp,
    /// The hold ends when the oracle reaches this timestamp.
    pub expires: Timestamp,
}

/// A batch of timestamps, with the catalog version at them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampReply {
    pub first: Timestamp,
    pub count: u32,
    /// The commit timestamp of the last catalog change at or below `first`.
    pub catalog: Timestamp,
    /// A catalog change is being committed: read the version key instead of trusting `catalog`.
    pub unsettled: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum IdKind {
    Node,
    Range,
    Replica,
    Storage,
    /// PostgreSQL's OIDs, from 16384.
    Oid,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinRequest {
    /// A random token that the joining process keeps in its directory, so that a repeated join gets the same node id.
    pub token: u64,
    pub rpc_address: String,
    pub sql_address: String,
    pub http_address: String,
    pub versions: Versions,
}

/// The range of cluster versions that a build supports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Versions {
    pub min: u32,
    pub max: u32,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeInfo {
    pub node: NodeId,
    pub rpc_address: String,
    pub sql_address: String,
    pub http_address: String,
    /// Milliseconds since its last heartbeat, as the system range's leader counts; 0 when not known.
    pub silent_ms: u64,
    /// It may have a lease. Under a new leader of the system range, that is true of every node for one expiry period.
    pub live: bool,
}

impl NodeInfo {
    /// The `silent_ms` of a node that has left the cluster, and is listed only because it counts as `live`.
    pub const GONE: u64 = i64::MAX as u64;

    /// Whether it has sent a heartbeat within `expiry`, to this leader or an earlier one.
    pub fn responds(&self, expiry: Duration) -> bool {
        self.live && u128::from(self.silent_ms) < expiry.as_millis()
    }
}

impl ClusterState {
    /// The state for people and for alerts, in which only the nodes that respond are `live`.
    pub fn as_observed(mut self, expiry: Duration) -> ClusterState {
        self.nodes.retain(|info| info.silent_ms != NodeInfo::GONE);
        self.nodes.iter_mut().for_each(|info| info.live = info.responds(expiry));
        self
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeStatus {
    pub node: NodeId,
    pub info: NodeInfo,
    /// Every replica on the node.
    pub replicas: Vec<ReplicaStatus>,
    /// The node's incarnation: a timestamp that it fetched before its first session, or zero until then. The sessions
    /// of earlier incarnations have ended.
    pub life: Timestamp,
    /// The oldest read timestamp of this node's open transactions.
    pub oldest_read: Option<Timestamp>,
    pub versions: Versions,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ReplicaStatus {
    pub descriptor: RangeDescriptor,
    pub replica: ReplicaId,
    pub is_leader: bool,
    pub term: u64,
    pub applied: u64,
    pub size_bytes: u64,
    pub keys: u64,
    /// For a leader: the followers that have caught up.
    pub caught_up: Vec<ReplicaId>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterState {
    pub nodes: Vec<NodeInfo>,
    pub ranges: Vec<RangeSummary>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangeSummary {
    pub descriptor: RangeDescriptor,
    pub leader: Option<NodeId>,
    pub size_bytes: u64,
    pub keys: u64,
}

/// `waiter` waits for `holder` on `range`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct WaitEdge {
    pub waiter: TxnId,
    pub holder: TxnId,
    pub range: RangeId,
    /// The id of the wait. A victim is aborted only if this same wait still exists.
    pub wait: u64,
    /// The key and the requested mode. `None` for an edge between two transactions of one session.
    pub wanted: Option<(Key, LockMode)>,
}

/// The state that an operator has requested for a node.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum NodeMode {
    #[default]
    Active,
    /// The node transfers its leaders away and accepts no new sessions or replicas. The drain ends when the process
    /// restarts.
    Draining { life: Timestamp },
    /// The node is decommissioned, so all its replicas move.
    Decommissioning,
}

/// A manual move of one range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ManualMove {
    Leader {
        on: NodeId,
    },
    Replica {
        from: NodeId,
        to: NodeId,
    },
    /// Moves the voters, and then the leader, to the nodes of another range, for a merge. Neither range is balanced meanwhile. The
    /// request lapses unless it is repeated.
    Beside {
        other: RangeId,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeModeStatus {
    pub node: NodeId,
    pub mode: NodeMode,
    /// The open sessions that the node last reported.
    pub sessions: Option<u64>,
    /// Why the replicas of a decommissioning node cannot move.
    pub why_it_stays: Option<String>,
}

/// One placement, split or merge decision.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlacementLine {
    pub wall_ms: u64,
    /// The node that made it.
    pub node: NodeId,
    pub range: RangeId,
    pub action: String,
    pub why: String,
    pub failure: Option<String>,
}

/// What one node has served in one interval of its wall clock.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TrafficSample {
    pub start_ms: u64,
    pub end_ms: u64,
    pub statements: u64,
    pub errors: u64,
    /// The statements in each bucket of the latency histogram. Trailing empty buckets are left out.
    pub latency: Vec<u64>,
    /// The sessions that were open at the end.
    pub sessions: u64,
    /// The requests to this node's leaders, by the start of the range or index that they fell into, in key order.
    pub segments: Vec<(Key, u64)>,
    /// The most requested keys, with their requests.
    pub hot_keys: Vec<(Key, u64)>,
}
