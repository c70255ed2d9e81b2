//! The sets of nodes that hold all voters of some range: its *copyset* (docs/internals/decisions/0143-load.md).
//!
//! Ranges in one copyset share messages and syncs, and the fewer copysets there are, the rarer it is that two failures meet in one.
//! No sets are laid down. Among moves of about the same gain, the planner prefers one that leads into an existing copyset.

use keyspace::NodeId;
use rpc::range::ReplicaRole;

use crate::directory::Entry;

/// The nodes, in ascending order.
pub(super) type Copyset = Vec<NodeId>;

pub(super) fn copyset_of(entry: &Entry) -> Copyset {
    let voters = entry.descriptor.replicas.iter().filter(|replica| replica.role == ReplicaRole::Voter);
    let mut nodes: Copyset = voters.map(|voter| voter.node).collect();
    nodes.sort_unstable();
    nodes
}
