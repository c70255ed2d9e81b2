//! Collects the messages of one turn of the log loop, so that each node gets them in one batch.

use std::collections::BTreeMap;

use env::{Env, buggify};
use keyspace::{NodeId, RangeId, ReplicaId};
use rpc::{Network, RaftEnvelope};

use crate::peer_message::PeerMessage;

pub struct Outbox {
    node: NodeId,
    queues: BTreeMap<NodeId, Vec<RaftEnvelope>>,
}

impl Outbox {
    pub fn new(node: NodeId) -> Outbox {
        Outbox { node, queues: BTreeMap::new() }
    }

    /// Queues a message of the replica `from` on this node.
    pub fn push(&mut self, range: RangeId, from: ReplicaId, to: (NodeId, ReplicaId), message: &PeerMessage) {
        self.queues.entry(to.0).or_default().push(message.envelope(range, (self.node, from), to));
    }

    /// Queues a message that belongs to no range.
    pub fn push_to_node(&mut self, to: NodeId, message: &PeerMessage) {
        self.queues.entry(to).or_default().push(message.node_envelope(self.node, to));
    }

    /// Lets the transport hold the append that was just queued for `node`.
    pub fn defer_last(&mut self, node: NodeId) {
        if let Some(envelope) = self.queues.get_mut(&node).and_then(|queue| queue.last_mut()) {
            envelope.lane = rpc::Lane::DeferredLog;
        }
    }

    pub fn absorb(&mut self, other: &mut Outbox) {
        while let Some((node, envelopes)) = other.queues.pop_first() {
            self.queues.entry(node).or_default().extend(envelopes);
        }
    }

    pub fn flush(&mut self, env: &Env, network: &dyn Network) {
        if self.queues.is_empty() || buggify!(env, "messages_leave_with_the_next_turn", 0.02) {
            return;
        }
        while let Some((node, envelopes)) = self.queues.pop_first() {
            network.send_raft(node, envelopes);
        }
    }
}
