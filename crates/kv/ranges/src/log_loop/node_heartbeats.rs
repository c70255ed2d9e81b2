//! Heartbeats between nodes, which replace the raft heartbeats of all sleeping ranges that two nodes share.

use std::collections::{BTreeMap, BTreeSet};

use keyspace::{NodeId, RangeId, ReplicaId};

use super::outbox::Outbox;
use crate::peer_message::PeerMessage;

pub struct NodeHeartbeats {
    /// A random id of this run of the process, by which peers detect a restart.
    incarnation: u64,
    /// The nodes that share a sleeping range with this one.
    peers: BTreeSet<NodeId>,
    heard: BTreeMap<NodeId, LastHeartbeat>,
}

#[derive(Clone, Copy)]
struct LastHeartbeat {
    tick: u64,
    incarnation: Option<u64>,
}

impl NodeHeartbeats {
    pub fn new(incarnation: u64) -> NodeHeartbeats {
        NodeHeartbeats { incarnation, peers: BTreeSet::new(), heard: BTreeMap::new() }
    }

    /// Starts to exchange heartbeats with `node`.
    pub fn expect(&mut self, node: NodeId, tick: u64) {
        self.peers.insert(node);
        self.heard.entry(node).or_insert(LastHeartbeat { tick, incarnation: None }).tick = tick;
    }

    pub fn set_peers(&mut self, peers: BTreeSet<NodeId>) {
        self.peers = peers;
    }

    pub fn send(&self, outbox: &mut Outbox) {
        let message = PeerMessage::NodeHeartbeat { incarnation: self.incarnation };
        for node in &self.peers {
            // The message belongs to no range.
            outbox.push(RangeId(0), ReplicaId(0), (*node, ReplicaId(0)), &message);
        }
    }

    /// Records a heartbeat. Returns true if the node has restarted since its last one.
    pub fn receive(&mut self, node: NodeId, incarnation: u64, tick: u64) -> bool {
        let previous = self.heard.insert(node, LastHeartbeat { tick, incarnation: Some(incarnation) });
        previous.and_then(|previous| previous.incarnation).is_some_and(|previous| previous != incarnation)
    }

    /// Removes and returns the nodes whose last heartbeat came before `tick`.
    pub fn take_silent_before(&mut self, tick: u64) -> Vec<NodeId> {
        self.heard.extract_if(.., |_, heard| heard.tick < tick).map(|(node, _)| node).collect()
    }
}
