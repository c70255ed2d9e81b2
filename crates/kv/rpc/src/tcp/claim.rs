//! Evidence that another cluster takes this process's address for that of one of its nodes.

use keyspace::NodeId;

use super::proto::{Greeting, Purpose};

/// The node `by` of `cluster` expects its peer `node` at this address.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Claim {
    pub cluster: u64,
    pub by: NodeId,
    pub node: NodeId,
}

impl Claim {
    /// Only streams of raft messages count. Requests also go to nodes that have left their cluster.
    pub(super) fn of(greeting: &Greeting, purpose: Purpose, own_cluster: u64) -> Option<Claim> {
        let claim = Claim { cluster: greeting.cluster, by: NodeId(greeting.node), node: NodeId(greeting.to) };
        (purpose != Purpose::Requests && ![0, own_cluster].contains(&claim.cluster)).then_some(claim)
    }
}
