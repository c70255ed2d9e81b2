//! Requests to the leader of the system range (the oracle, the registry, the directory), and to any node.

use bytes::Bytes;
use keyspace::{Key, Locality, NodeId, RangeId, ReplicaId, Timestamp, TxnId};

use crate::KvResult;
use crate::range::{LockMode, RangeDescriptor};

#[derive(Clone, Debug)]
pub enum ClusterRequest {
    /// `count` consecutive numbers. Lost answers waste numbers, nothing else.
    Timestamps { count: u32 },
    /// A schema change is about to ask for its number (rule 31): until it is staged or half a second
    /// passes, every answer of the oracle is marked unsettled.
    AnnounceCatalogChange { txn: TxnId },
    /// Storage ids, range ids, replica ids or node ids, never given out before; allocated outside transactions.
    AllocateIds { kind: IdKind, count: u32 },
    /// A process with an empty data directory asks to become a node.
    Join(JoinRequest),
    /// A node's sign of life and what it holds.
    Heartbeat(NodeStatus),
    /// Where the range lies that holds this key.
    Locate { key: Key },
    /// All ranges and nodes, as far as the answering node knows.
    Survey,
    /// Edges of the waits-for graph as one node sees them now (rule 10).
    WaitsFor { edges: Vec<WaitEdge> },
    /// To a node: every wait that stands there now.
    Waits,
    /// To a node: which of these waits, of those it reported, still stand?
    StandingWaits { edges: Vec<WaitEdge> },
    /// To a node: end this wait with [`KvError::Deadlock`](crate::KvError::Deadlock), if it still stands. `cycle`
    /// begins with the waiter.
    BreakWait { edge: WaitEdge, cycle: Vec<TxnId> },
    /// To a node: create a replica that waits for a snapshot or log from its leader.
    CreateReplica { range: RangeDescriptor, replica: ReplicaId },
    /// To a node: may this transaction of one of its sessions still hold locks that it is going to give up?
    MayHoldLocks { txn: TxnId },
    /// What an operator wants of a node from now on. Kept by the system range; nodes and ranges follow.
    SetDuty { node: NodeId, duty: Duty },
    /// Where an operator wants a replica, or the leader, of a range. It has begun when this is answered.
    Move { range: RangeId, wish: Wish },
    /// What operators decided about nodes, and how far that is.
    Duties,
    /// To a node: what it decided about placement while it led the system range.
    PlacementLog,
    /// To a node: for some seconds, until it is told so again, it takes no new sessions.
    RefuseSessions,
    /// Replicas of the asking node whose state cannot be relied on: others are to be made in their place.
    Damaged { replicas: Vec<(RangeId, ReplicaId)> },
    /// Keys that ranges led from the asking node were asked for since it last said so.
    Loads { counted: Vec<(RangeId, u64)> },
    /// Where a node is, as it says itself. The answer is where all nodes are.
    Locality { node: NodeId, locality: Locality },
    /// Ranges that are not as the rules of their tables want them.
    Violations,
    /// Ranges that have fewer voters than they should.
    LackingVoters,
    /// The bytes that are free on a node's disk, if that is nearly full. The answer is all such disks.
    Disk { node: NodeId, free_bytes: Option<u64> },
    /// To a node: a question to its sessions, in `sql`'s own words.
    Sessions { question: Bytes },
    /// To any node: `from` cannot reach `to`, can you? `request` is encoded, and `to` answers it as if it had come from `from`.
    PassOn { from: NodeId, to: NodeId, request: Bytes },
    /// To any node: who are you and whom do you know? Answered without a quorum.
    Hello { cluster: Option<u64>, protocol: u32, address: String },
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
        /// Of each of these nodes, the sessions that began before this number are over: the node was declared
        /// dead, or lives another life. Their locks are given up.
        sessions_over: Vec<(NodeId, Timestamp)>,
        /// Nobody reads at or below it any more (rule 16).
        garbage_floor: Timestamp,
        /// What the cluster works at.
        version: u32,
    },
    Located {
        descriptor: RangeDescriptor,
        leader: Option<NodeId>,
    },
    Survey(Survey),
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
    Duties {
        duties: Vec<DutyStatus>,
    },
    PlacementLog {
        lines: Vec<PlacementLine>,
    },
    /// The encoded answer to a request that was passed on.
    PassedOn {
        response: Bytes,
    },
    /// No more sessions begin; so many are open.
    SessionsRefused {
        open: u64,
    },
    /// Of the nodes that say where they are.
    Localities {
        nodes: Vec<(NodeId, Locality)>,
    },
    /// With the reason.
    Violations {
        ranges: Vec<(RangeId, String)>,
    },
    /// With how many each lacks.
    LackingVoters {
        ranges: Vec<(RangeId, u64)>,
    },
    /// Nodes whose disks are nearly full, and the bytes that are free there.
    LowDisks {
        nodes: Vec<(NodeId, u64)>,
    },
    /// Did the wait still stand? It is broken now.
    WaitBroken {
        stood: bool,
    },
}

/// Numbers and the catalog that holds at them.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct TimestampReply {
    pub first: Timestamp,
    pub count: u32,
    /// The commit number of the last catalog change at or below `first`.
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
    /// Drawn at random by the joining process and kept in its directory: a repeated join gets the same
    /// node id.
    pub token: u64,
    pub rpc_address: String,
    pub sql_address: String,
    pub http_address: String,
    pub versions: Versions,
}

/// The versions of a cluster that a build can work at, from the lowest to the highest.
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
    pub live: bool,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NodeStatus {
    pub node: NodeId,
    pub info: NodeInfo,
    /// Every replica on the node.
    pub replicas: Vec<ReplicaStatus>,
    /// A number that the oracle gave to this life of the node before its first session began; zero until it
    /// has one. Sessions of an earlier life are over.
    pub life: Timestamp,
    /// The oldest number an open transaction of this node reads at.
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
    /// For a leader: replicas whose log is close behind.
    pub caught_up: Vec<ReplicaId>,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Survey {
    pub nodes: Vec<NodeInfo>,
    pub ranges: Vec<RangeSurvey>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangeSurvey {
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
    /// Which wait of this waiter: a victim is only chosen if this very wait still stands.
    pub wait: u64,
    /// The key, and the mode in which it is to be locked; `None` for a session that waits as another transaction of its own.
    pub wanted: Option<(Key, LockMode)>,
}

/// What a node is to do for the cluster.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Duty {
    #[default]
    Serves,
    /// Leads nothing, takes no new sessions and no new replicas, until its process ends: the next one, which has another
    /// number, serves.
    Drains { life: Timestamp },
    /// All its replicas go elsewhere.
    Leaves,
}

/// What an operator wants of one range.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Wish {
    Leader { on: NodeId },
    Replica { from: NodeId, to: NodeId },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DutyStatus {
    pub node: NodeId,
    pub duty: Duty,
    /// Sessions that are still open there, as it last said.
    pub sessions: Option<u64>,
    /// Why replicas stay on a node that is to leave.
    pub why_it_stays: Option<String>,
}

/// One decision about where replicas and leaders should be, or about where ranges end.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct PlacementLine {
    pub wall_ms: u64,
    /// Who decided.
    pub node: NodeId,
    pub range: RangeId,
    pub action: String,
    pub why: String,
    /// What went wrong.
    pub failure: Option<String>,
}
