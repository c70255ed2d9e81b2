//! What the planner decides, and how the placement log shows it.

use std::fmt;

use keyspace::{NodeId, RangeId};
use rpc::range::ReplicaDescriptor;

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Decision {
    pub range: RangeId,
    /// The range's leader, which executes the action.
    pub leader: NodeId,
    pub action: Action,
    pub why: String,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Action {
    /// A new replica on this node, as a learner.
    AddLearner {
        node: NodeId,
        /// Set if the range has all its voters, and this begins a move for balancing.
        replaces: Option<Replaced>,
    },
    /// One joint change of the voters.
    Change {
        promote: Vec<ReplicaDescriptor>,
        demote: Vec<ReplicaDescriptor>,
        remove: Vec<ReplicaDescriptor>,
    },
    TransferLeader {
        to: NodeId,
    },
}

/// The voter that a learner is to replace.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Replaced {
    pub node: NodeId,
    /// True if the new voter is then to lead the range.
    pub takes_lead: bool,
}

impl Action {
    pub(super) fn add_learner(node: NodeId) -> Action {
        Action::AddLearner { node, replaces: None }
    }

    pub(super) fn replace(remove: Vec<ReplicaDescriptor>, promote: Vec<ReplicaDescriptor>) -> Action {
        Action::Change { promote, demote: Vec::new(), remove }
    }

    pub(super) fn remove(replicas: Vec<ReplicaDescriptor>) -> Action {
        Action::replace(replicas, Vec::new())
    }
}

impl fmt::Display for Decision {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}: {}, because {}", self.range, self.action, self.why)
    }
}

impl fmt::Display for Action {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let nodes = |replicas: &[ReplicaDescriptor]| {
            replicas.iter().map(|replica| replica.node.to_string()).collect::<Vec<_>>().join(" and ")
        };
        match self {
            Action::AddLearner { node, .. } => write!(f, "add a learner on {node}"),
            Action::Change { promote, demote, remove }
                if demote.is_empty() && !promote.is_empty() && !remove.is_empty() =>
            {
                write!(f, "replace {} with {}", nodes(remove), nodes(promote))
            }
            Action::Change { promote, demote, remove } => {
                let steps = [("promote", promote), ("demote", demote), ("remove the replica on", remove)];
                let steps = steps.iter().filter(|(_, replicas)| !replicas.is_empty());
                f.write_str(
                    &Vec::from_iter(steps.map(|(verb, replicas)| format!("{verb} {}", nodes(replicas)))).join(", and "),
                )
            }
            Action::TransferLeader { to } => write!(f, "move the leader to {to}"),
        }
    }
}
