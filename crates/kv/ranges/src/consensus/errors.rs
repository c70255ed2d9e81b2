//! The errors of a replica's consensus.

use thiserror::Error;

/// Why a replica is quarantined. It keeps its state for inspection and no longer takes part in its range.
#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum Defect {
    /// The replica has lost log entries that it had acknowledged to the leader.
    #[error("log entries that this replica acknowledged are gone: it has {last}, the range committed {commit}")]
    LostEntries { last: u64, commit: u64 },
    /// The applied index is beyond the end of the log, or the log was truncated beyond it.
    #[error("the applied state (entry {applied}) and the log (entries {first} to {last}) do not meet")]
    LogAndStateApart { applied: u64, first: u64, last: u64 },
    #[error("the log cannot be read: {0}")]
    Unreadable(String),
    /// Raft detected a violation of its invariants.
    #[error("consensus reached an impossible state: {0}")]
    Impossible(String),
    /// The replica's data is unreadable or differs from that of the other replicas, or did before the last restart.
    #[error("{0}")]
    Damaged(String),
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, Error)]
pub enum NotProposed {
    #[error("this replica does not lead")]
    NotLeader,
    /// A leader transfer or another configuration change is in progress, or too many bytes are uncommitted.
    #[error("the leader takes no proposal now")]
    Busy,
}
