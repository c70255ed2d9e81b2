//! The handshake, in which peers identify themselves and negotiate a version.

use std::time::Duration;

use env::TaskPriority;
use keyspace::NodeId;
use keyspace::cluster_version::FLOOR;

use super::proto;
use crate::error::UPGRADE_ADVICE;
use crate::{Service, codec};

/// The time within which a peer must respond to our greeting.
pub const GREETING_TIMEOUT: Duration = Duration::from_secs(3);

pub const NOT_READY: &str = "the node is not ready";
pub const NO_GREETING: &str = "it did not greet";

/// Why a connection was not established.
pub enum Rejection {
    /// The peer cannot be reached, or is not ready.
    Unavailable,
    Timeout,
    /// The peer has no plain streams. It runs a release that is too old, or is no node.
    OtherProtocol,
    /// With a message for the operator.
    Refused(String),
}

/// Zeros until the process belongs to a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    pub cluster: u64,
    pub node: NodeId,
    /// True while this node's cluster may be below the floor. A peer whose build has no floor may then still work at that
    /// version, or replicate to nodes that do.
    pub requires_floor: bool,
}

/// The result of a handshake.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Handshake {
    pub peer: NodeId,
    /// The highest version that both speak.
    pub version: u8,
    /// The priority of the peer's requests on this connection.
    pub priority: TaskPriority,
}

impl Identity {
    pub fn greeting(self, to: NodeId) -> proto::Greeting {
        proto::Greeting {
            protocol_min: u32::from(codec::VERSION_MIN),
            protocol_max: u32::from(codec::VERSION),
            cluster: self.cluster,
            node: self.node.0,
            to: to.0,
            is_low_priority: false,
            cluster_version_min: FLOOR,
            receiver_generation: None,
        }
    }

    /// The greeting on a connection between two nodes.
    pub fn greet_peer(self, to: NodeId, service: &dyn Service) -> proto::Greeting {
        proto::Greeting { receiver_generation: Some(service.generation_of(to)), ..self.greeting(to) }
    }

    /// True if the sender of `greeting` is too old to run beside this node.
    pub fn is_ahead_of(self, greeting: &proto::Greeting) -> bool {
        // A build without a floor has no plain streams either.
        greeting.protocol_max < u32::from(codec::VERSION_MIN)
            || greeting.cluster_version_min == 0
            || self.requires_floor && greeting.cluster_version_min < FLOOR
    }

    /// Checks that the sender of `greeting` may connect. The error is a message for its operator.
    pub fn accept(self, greeting: &proto::Greeting) -> Result<Handshake, String> {
        if self.is_ahead_of(greeting) {
            return Err(UPGRADE_ADVICE.to_owned());
        }
        let (low, high) = (u32::from(codec::VERSION_MIN), u32::from(codec::VERSION));
        let version = high.min(greeting.protocol_max);
        if version < greeting.protocol_min {
            return Err(format!(
                "it speaks the protocol versions {} to {}, this node speaks {low} to {high}",
                greeting.protocol_min, greeting.protocol_max,
            ));
        }
        if greeting.cluster != 0 && self.cluster != 0 && greeting.cluster != self.cluster {
            return Err(format!("it belongs to the cluster {:x}, this node to {:x}", greeting.cluster, self.cluster));
        }
        let to = NodeId(greeting.to);
        if to != NodeId(0) && to != self.node {
            return Err(match self.node {
                NodeId(0) => format!("it looks for {to}, this process belongs to no cluster yet"),
                node => format!("it looks for {to}, this is {node}"),
            });
        }
        let version = u8::try_from(version).expect("it is not above ours");
        let priority = if greeting.is_low_priority { TaskPriority::Low } else { TaskPriority::Normal };
        Ok(Handshake { peer: NodeId(greeting.node), version, priority })
    }

    /// Like [`Identity::accept`], but the sender must also be a node of our cluster.
    fn accept_node(self, greeting: &proto::Greeting) -> Result<Handshake, String> {
        if greeting.node == 0 || greeting.cluster == 0 {
            return Err("it does not say which node of which cluster it is".into());
        }
        if self.cluster == 0 {
            return Err("this process belongs to no cluster yet".into());
        }
        self.accept(greeting)
    }

    /// Like [`Identity::accept_node`], but neither side may run on an older copy of its directory.
    pub fn accept_peer(self, greeting: &proto::Greeting, service: &dyn Service) -> Result<Handshake, String> {
        let handshake = self.accept_node(greeting)?;
        service.check_generation(handshake.peer, greeting.receiver_generation)?;
        Ok(handshake)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(ours: (u64, u64), greeting: proto::Greeting) -> String {
        let identity = Identity { cluster: ours.0, node: NodeId(ours.1), requires_floor: false };
        match identity.accept_node(&greeting) {
            Ok(known) => format!("{} in version {}", known.peer, known.version),
            Err(why) => why,
        }
    }

    #[test]
    fn only_compatible_peers_are_accepted() {
        let greeting = Identity { cluster: 0xab, node: NodeId(2), requires_floor: false }.greeting(NodeId(1));
        assert_eq!(check((0xab, 1), greeting), format!("n2 in version {}", codec::VERSION));
        assert_eq!(check((0xab, 3), greeting), "it looks for n1, this is n3");
        assert_eq!(check((0xcd, 1), greeting), "it belongs to the cluster ab, this node to cd");
        assert_eq!(check((0, 0), greeting), "this process belongs to no cluster yet");
        let newer = proto::Greeting { protocol_min: 5, protocol_max: 9, ..greeting };
        assert_eq!(
            check((0xab, 1), newer),
            format!(
                "it speaks the protocol versions 5 to 9, this node speaks {} to {}",
                codec::VERSION_MIN,
                codec::VERSION
            )
        );
        let overlapping = proto::Greeting { protocol_max: 9, ..greeting };
        assert_eq!(check((0xab, 1), overlapping), format!("n2 in version {}", codec::VERSION));
    }

    #[test]
    fn older_peers_are_refused_with_advice() {
        let identity = |requires_floor| Identity { cluster: 0xab, node: NodeId(1), requires_floor };
        let current = Identity { node: NodeId(2), ..identity(true) }.greeting(NodeId(1));
        let previous = proto::Greeting { cluster_version_min: FLOOR - 1, ..current };
        let older = proto::Greeting { protocol_min: 2, cluster_version_min: 0, ..current };
        let refusals = |identity: Identity| [current, previous, older].map(|peer| identity.accept_node(&peer).err());
        let advice = || Some(UPGRADE_ADVICE.to_owned());
        assert_eq!(refusals(identity(false)), [None, None, advice()]);
        assert_eq!(refusals(identity(true)), [None, advice(), advice()]);
    }
}
