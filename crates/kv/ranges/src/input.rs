//! The events that the log loop and the Raft threads receive from the request path, the network and background tasks.

use keyspace::{NodeId, RangeId, ReplicaId, Timestamp};
use rpc::range::RangeDescriptor;
use rpc::{KvResult, LinkHealth, RaftEnvelope};
use tokio::sync::oneshot;

use crate::consensus::{MemberStep, RaftMessage};
use crate::format::state::{Applied, Identity, Installing};
use crate::proposal::Proposal;

/// An event that needs only the replicas that it names, so that any Raft thread can handle it.
pub enum RaftInput {
    Propose(Proposal),
    /// Proposes one command in each of several ranges, so that all take effect or none. In the latter case each fails with
    /// [`KvError::Refused`](rpc::KvError::Refused).
    ProposeTogether(Vec<Proposal>),
    /// Asks a quorum whether this replica is still the leader in `term`.
    Confirm {
        range: RangeId,
        term: u64,
        reply: oneshot::Sender<bool>,
    },
    /// Only messages of raft itself.
    Messages(Vec<RaftEnvelope>),
    /// A follower waits for the commit index, so it should not have to wait for the next heartbeat.
    BroadcastCommit(RangeId),
}

/// An event for the log loop.
pub enum Input {
    Raft(RaftInput),
    /// Proposes a split, or another command that changes the epoch. The range serves nothing until it is applied.
    ProposeSplit(Proposal),
    /// Proposes to freeze the range for a merge, unless it has locks that cannot move to the range `locks_to`.
    ProposeFreeze {
        proposal: Proposal,
        locks_to: Option<RangeId>,
    },
    ProposeMembers {
        proposal: Proposal,
        steps: Vec<MemberStep>,
    },
    Messages(Vec<RaftEnvelope>),
    /// Appends to `node` are being lost, or get through again.
    LinkChanged {
        node: NodeId,
        health: LinkHealth,
    },
    Transfer {
        range: RangeId,
        to: ReplicaId,
    },
    /// A new leader has raised its low-water mark to a fresh timestamp.
    LowWaterSet {
        range: RangeId,
        term: u64,
        low_water: Timestamp,
    },
    /// Creates one of a cluster's first ranges, or a replica that waits for its first snapshot.
    Create {
        identity: Identity,
        applied: Applied,
        reply: oneshot::Sender<KvResult<()>>,
    },
    Flushed {
        applied: Vec<(RangeId, u64)>,
        outcome: storage::Result<()>,
    },
    /// Flushes the engine, and truncates the logs as on a low disk.
    FreeLogs(oneshot::Sender<()>),
    /// Asks for a turn: a Raft thread has left work, or another thread has released `Shared::ingesting`.
    Wake,
    /// A Raft thread has met an error of the engine.
    Failed(storage::Error),
    Installed {
        range: RangeId,
        outcome: storage::Result<Box<Installing>>,
    },
    /// The flush that must precede the installation of a snapshot has ended.
    ReadyForSnapshot {
        range: RangeId,
        from: ReplicaId,
        id: u64,
        accept: Box<RaftMessage>,
    },
    SnapshotSent {
        range: RangeId,
        to: ReplicaId,
        id: u64,
        arrived: bool,
    },
    /// The range directory has a later descriptor that does not list the replica.
    Removed {
        replica: ReplicaId,
        descriptor: RangeDescriptor,
    },
    /// Quarantines a damaged replica.
    MarkDamaged {
        range: RangeId,
        replica: ReplicaId,
        why: String,
    },
    /// The node is about to stop, so leadership must not be transferred to it.
    Leave,
    /// Flushes everything and ends the loop.
    Stop(oneshot::Sender<()>),
}

impl Input {
    pub fn propose(proposal: Proposal) -> Input {
        Input::Raft(RaftInput::Propose(proposal))
    }
}
