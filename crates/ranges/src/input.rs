//! The events that the log loop receives from the request path, the network and its own background tasks.

use keyspace::{NodeId, RangeId, ReplicaId};
use rpc::{KvResult, LinkHealth, RaftEnvelope};
use tokio::sync::oneshot;

use crate::consensus::{MemberStep, RaftMessage};
use crate::format::state::{Applied, Identity, Installing};
use crate::proposal::Proposal;

/// Everything that can happen.
pub enum Input {
    Propose(Proposal),
    /// A split: the range answers nothing until it is applied.
    ProposeSplit(Proposal),
    /// The range is to answer nothing any more, unless somebody holds a lock in it.
    ProposeFreeze(Proposal),
    ProposeMembers {
        proposal: Proposal,
        steps: Vec<MemberStep>,
    },
    /// Does this replica still lead in `term`?
    Confirm {
        range: RangeId,
        term: u64,
        reply: oneshot::Sender<bool>,
    },
    Messages(Vec<RaftEnvelope>),
    /// Appends to `node` are being lost, or get through again.
    LinkChanged {
        node: NodeId,
        health: LinkHealth,
    },
    /// A follower waits for the commit index, so it should not have to wait for the next heartbeat.
    BroadcastCommit(RangeId),
    Transfer {
        range: RangeId,
        to: ReplicaId,
    },
    /// A new leader's low-water mark is fresh.
    LowWaterSet {
        range: RangeId,
        term: u64,
    },
    /// First ranges of a store, or a replica that waits for its first snapshot.
    Create {
        identity: Identity,
        applied: Applied,
        reply: oneshot::Sender<KvResult<()>>,
    },
    Flushed {
        applied: Vec<(RangeId, u64)>,
        outcome: storage::Result<()>,
    },
    Installed {
        range: RangeId,
        outcome: storage::Result<Box<Installing>>,
    },
    /// What was here before the snapshot that has arrived is durable.
    ReadyForSnapshot {
        range: RangeId,
        from: ReplicaId,
        id: u64,
        accept: Box<RaftMessage>,
        outcome: storage::Result<()>,
    },
    SnapshotSent {
        range: RangeId,
        to: ReplicaId,
        id: u64,
        arrived: bool,
    },
    /// The replica is damaged.
    Condemn {
        range: RangeId,
        replica: ReplicaId,
        why: String,
    },
    /// The node is about to stop: nobody is to hand over to it.
    Leave,
    /// Make all durable and end.
    Stop(oneshot::Sender<()>),
}
