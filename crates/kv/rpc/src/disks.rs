//! What nodes report about their disks, and what the leader of the system range concludes from it.

use std::fmt;
use std::time::Duration;

use keyspace::NodeId;

/// A shorter wait never makes a node slow, however quick its peers are.
pub const NOTICEABLE_WAIT: Duration = Duration::from_millis(250);

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DiskReport {
    pub node: NodeId,
    /// The free bytes, if the disk is low.
    pub free_bytes: Option<u64>,
    pub speed: DiskSpeed,
    /// The slow nodes that the sender knows of, from which a new leader continues.
    pub slow: Vec<SlowNode>,
}

/// How long a node's writes have waited since its last heartbeat.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct DiskSpeed {
    /// The longest sync of the log, including one that has not returned. If there was none, the last one before.
    pub sync: Duration,
    /// The age of the current write stall, or zero.
    pub stall: Duration,
    /// True if there was neither a sync nor a stall, so that the figures are not new.
    pub is_idle: bool,
}

impl DiskSpeed {
    /// True if the node may be slow, depending on its peers.
    pub fn is_noticeable(&self) -> bool {
        !self.is_idle && self.sync.max(self.stall) >= NOTICEABLE_WAIT
    }
}

/// A node that is much slower than its peers, or has been lately.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SlowNode {
    pub node: NodeId,
    pub slowness: Slowness,
    /// How much longer it counts as slow if the symptom does not return.
    pub remaining: Duration,
}

/// The last symptom of a slow node.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Slowness {
    Syncs { took: Duration },
    WriteStall,
}

impl fmt::Display for Slowness {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Slowness::Syncs { took } => write!(f, "syncs of its log took {} ms", took.as_millis()),
            Slowness::WriteStall => f.write_str("its storage engine stalled writes"),
        }
    }
}
