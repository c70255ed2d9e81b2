//! Reports of load, which is estimated processor time (docs/internals/decisions/0143-load.md).
//!
//! *Work* is in microseconds, and a *load* in microseconds per second.

use std::time::Duration;

use keyspace::{Key, NodeId, RangeId};

/// The work of a small request and its response at each end of a connection.
pub const HOP: u64 = 45;

/// The work that the requests to one range have caused.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Work {
    /// Evaluating and replicating them.
    pub leader: u64,
    /// Storing and applying their writes, at each follower.
    pub follower: u64,
    /// Sending each gateway's requests. It arises at both ends, unless the gateway leads the range.
    pub gateways: Vec<(NodeId, u64)>,
    /// Fetching timestamps for them at the leader. It arises at both ends, unless the leader is the oracle.
    pub timestamps: u64,
}

/// A leader's report on one range.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct WorkReport {
    pub range: RangeId,
    /// The range's `epoch.span`. Reports under another one were about other keys.
    pub span_version: u64,
    /// The time since the leader's last report on the range.
    pub during: Duration,
    pub work: Work,
    /// A few anchors in other ranges of the transactions that wrote here, each with the commits that it stands for.
    pub anchors: Vec<(Key, u64)>,
    /// See [`RangeLoad::ascending`].
    pub ascending: Option<Key>,
}

/// What a node has measured since its last heartbeat.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NodeUsage {
    /// The processor time of the threads that serve requests, in microseconds per second.
    pub processor: u64,
    /// See [`env::Env::is_saturated`].
    pub is_saturated: bool,
}

/// A node's load beside that of its cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct NodeShare {
    pub load: u64,
    pub mean: u64,
    /// The count of nodes that can take load.
    pub nodes: u64,
}

#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct ClusterLoads {
    pub nodes: Vec<(NodeId, u64)>,
    /// Idle ranges are omitted.
    pub ranges: Vec<RangeLoad>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RangeLoad {
    pub range: RangeId,
    /// Of its leader and followers together.
    pub load: u64,
    /// A recently written key, if the range is too busy and cannot be split because its keys ascend.
    pub ascending: Option<Key>,
}
