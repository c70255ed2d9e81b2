//! Routing messages from the network to the part of the log loop that handles them.

use env::{Mono, probe};
use keyspace::{NodeId, RangeId, ReplicaId};
use rpc::RaftEnvelope;

use super::apply;
use super::lifecycle::{self, Lifecycle};
use super::peer::{Halt, Peer};
use super::replicas::Replicas;
use super::sleep::{self, Sleeper};
use super::snapshot::Receiver;
use super::snapshot_sender::Transfers;
use super::stepper::{Stepper, notify_if_not_member, step};
use crate::consensus::vote_is_requested;
use crate::peer_message::PeerMessage;
use crate::shared::Shared;

pub struct Router<'l> {
    pub replicas: &'l mut Replicas,
    pub lifecycle: &'l mut Lifecycle,
    pub stepper: &'l mut Stepper,
    pub sleeper: &'l mut Sleeper,
    pub transfers: &'l mut Transfers,
    /// True while the engine takes no writes.
    pub is_stalled: bool,
}

impl Router<'_> {
    /// Handles a message from the network, which is validated before it is used.
    pub fn receive(&mut self, envelope: RaftEnvelope, now: Mono) {
        let (range, from, to) = (envelope.range, envelope.from, envelope.to);
        let Some(message) = self.replicas.shared.decode(envelope) else { return };
        if let PeerMessage::Introduce(descriptor) = &message {
            self.lifecycle.introduced(self.replicas, descriptor, to.1);
        }
        if let PeerMessage::Retire(descriptor) = &message {
            return lifecycle::retire(self.replicas, range, to.1, Some(from.1), descriptor);
        }
        self.deliver(range, from, to, message, now);
    }

    /// Passes a message to the replica that it is addressed to.
    fn deliver(
        &mut self,
        range: RangeId,
        from: (NodeId, ReplicaId),
        to: (NodeId, ReplicaId),
        message: PeerMessage,
        now: Mono,
    ) {
        let Some(peer) = self.replicas.peers.get_mut(&range) else {
            if let Some(descriptor) = self.replicas.subsumed.get(&range) {
                // The sender has missed the merge of its range.
                return self.replicas.outbox.push(range, to.1, from, &PeerMessage::Retire(descriptor.clone()));
            }
            if let PeerMessage::Raft(message) = message
                && message.snapshot.is_none()
            {
                self.stepper.hold(self.replicas, range, from.1, message);
            }
            return;
        };
        if !admit(&self.replicas.shared, peer, from, to.1, &message) {
            return;
        }
        let has_entries = matches!(&message, PeerMessage::Raft(message) if !message.entries.is_empty());
        if self.is_stalled && has_entries && !apply::ignores_stalls(range) {
            // The leader sends them again. Accepting them would let the backlog grow without a limit.
            return;
        }
        match message {
            // A snapshot message is accepted only together with its data.
            PeerMessage::Raft(message) if message.snapshot.is_some() => {}
            PeerMessage::Raft(message) => self.stepper.step(self.replicas, range, from.1, message, now),
            PeerMessage::Introduce(_) => {
                sleep::wake_if_led_by(self.replicas, range, from.1);
                notify_if_not_member(self.replicas, range, from.1);
            }
            PeerMessage::Retire(_) => {}
            // The sender repeats the chunk.
            PeerMessage::Chunk { .. } if self.is_stalled => self.replicas.mark_active(range),
            PeerMessage::Chunk { id, number, data } => self.receiver().chunk(range, from.1, id, number, data),
            PeerMessage::Finish { id, chunks, head, accept } => {
                self.receiver().finish(range, from.1, id, chunks, head, accept)
            }
            PeerMessage::Sleep { round, term, index } => {
                sleep::fall_asleep(self.replicas, range, from.1, round, term, index)
            }
            PeerMessage::Slept { round } => self.sleeper.follower_sleeps(self.replicas, range, from.1, round, None),
            PeerMessage::Pledged { round, term, index, epoch } => {
                if (term, index) == (peer.consensus.term(), peer.consensus.last_index()) {
                    self.sleeper.follower_sleeps(self.replicas, range, from.1, round, Some(epoch));
                }
            }
            PeerMessage::NodeHeartbeat { .. } | PeerMessage::Supported { .. } => {}
            PeerMessage::Unready => {
                let silence = self.replicas.shared.env.knobs().election_ticks;
                peer.note_unready(from.1, silence);
            }
            PeerMessage::Received { id, next } => self.transfers.acknowledge(id, Some(next)),
            PeerMessage::Declined { id } => self.transfers.acknowledge(id, None),
        }
    }

    fn receiver(&mut self) -> Receiver<'_> {
        Receiver { replicas: self.replicas, stepper: self.stepper }
    }
}

/// Handles a message of raft on a Raft thread, which holds its replica.
pub fn receive_raft(replicas: &mut Replicas, envelope: RaftEnvelope, now: Mono) {
    let (range, from, to) = (envelope.range, envelope.from, envelope.to);
    let Some(message) = replicas.shared.decode(envelope) else { return };
    let peer = replicas.peers.get_mut(&range).expect("the log loop gets the messages for unknown ranges");
    if admit(&replicas.shared, peer, from, to.1, &message)
        && let PeerMessage::Raft(message) = message
        && message.snapshot.is_none()
    {
        step(replicas, range, from.1, message, now, false);
    }
}

/// Notes that the sender is alive. Returns false if the replica must ignore the message.
fn admit(shared: &Shared, peer: &mut Peer, from: (NodeId, ReplicaId), to: ReplicaId, message: &PeerMessage) -> bool {
    // Replica ids are never reused, so they identify messages for an earlier replica.
    if peer.replica.id != to || matches!(peer.halted, Some(Halt::Defect)) {
        return false;
    }
    match message {
        // A quarantined replica sends this too, so it is no sign of health.
        PeerMessage::Introduce(_) => peer.learn_address(from.1, from.0),
        // A candidate does not hear this replica, so it must not count as a follower that keeps up.
        PeerMessage::Raft(message) if vote_is_requested(message) => peer.learn_address(from.1, from.0),
        _ => peer.heard_of(from.1, from.0),
    }
    if let PeerMessage::Raft(message) = message
        && !message.entries.is_empty()
        && shared.disk_space.holds_back(peer.descriptor())
        // The descriptor has only the new voters, but a joint configuration needs a majority of the old ones too.
        && !peer.consensus.is_joint()
    {
        probe!("append_dropped_on_full_disk");
        return false;
    }
    true
}
