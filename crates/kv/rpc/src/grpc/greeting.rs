//! The handshake, in which peers identify themselves and negotiate a version.

use env::TaskPriority;
use keyspace::NodeId;

use super::proto;
use crate::codec;

/// Zeros until the process belongs to a cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Identity {
    pub cluster: u64,
    pub node: NodeId,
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
        }
    }

    /// Checks that the sender of `greeting` may connect. The error is a message for its operator.
    pub fn accept(self, greeting: &proto::Greeting) -> Result<Handshake, String> {
        let (low, high) = (u32::from(codec::VERSION_MIN), u32::from(codec::VERSION));
        let version = high.min(greeting.protocol_max);
        if version < low || version < greeting.protocol_min {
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
    pub fn accept_node(self, greeting: &proto::Greeting) -> Result<Handshake, String> {
        if greeting.node == 0 || greeting.cluster == 0 {
            return Err("it does not say which node of which cluster it is".into());
        }
        if self.cluster == 0 {
            return Err("this process belongs to no cluster yet".into());
        }
        self.accept(greeting)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn check(ours: (u64, u64), greeting: proto::Greeting) -> String {
        let identity = Identity { cluster: ours.0, node: NodeId(ours.1) };
        match identity.accept_node(&greeting) {
            Ok(known) => format!("{} in version {}", known.peer, known.version),
            Err(why) => why,
        }
    }

    #[test]
    fn only_compatible_peers_are_accepted() {
        let greeting = Identity { cluster: 0xab, node: NodeId(2) }.greeting(NodeId(1));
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
}
