//! Routing messages between the network and the replicas.

use env::{Mono, buggify, probe};
use keyspace::{NodeId, RangeId, ReplicaId};
use rpc::{LinkHealth, RaftEnvelope};

use super::LogLoop;
use super::peer::{Halt, Peer};
use crate::consensus::{Outgoing, RaftMessage, is_from_a_leader, withhold_commit};
use crate::peer_message::PeerMessage;

impl LogLoop {
    /// Handles a message from the network, which is validated before it is used.
    pub(super) fn receive(&mut self, envelope: RaftEnvelope, now: Mono) {
        let RaftEnvelope { range, from, to, message, lane: _ } = envelope;
        if to.0 != self.shared.node || self.shared.given_up.contains(&from.0) {
            return;
        }
        let message = match PeerMessage::decode(message) {
            Ok(message) => message,
            Err(error) => {
                tracing::warn!(%range, from = %from.0, %error, "dropped a message");
                return;
            }
        };
        if let PeerMessage::NodeHeartbeat { incarnation } = message {
            return self.receive_heartbeat(from.0, incarnation);
        }
        if let PeerMessage::Introduce(descriptor) = &message {
            self.introduced(descriptor, to.1);
        }
        if let PeerMessage::Retire(descriptor) = &message {
            return self.retire(range, to.1, from.1, descriptor);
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
        let Some(peer) = self.peers.get_mut(&range) else {
            if let Some(descriptor) = self.subsumed.get(&range) {
                // The sender has missed the merge of its range.
                return self.outbox.push(range, to.1, from, &PeerMessage::Retire(descriptor.clone()));
            }
            if let PeerMessage::Raft(message) = message
                && message.snapshot.is_none()
            {
                self.early.hold(self.ticks, range, from.1, message);
            }
            return;
        };
        // Replica ids are never reused, so they identify messages for an earlier replica.
        if peer.replica.id != to.1 || matches!(peer.halted, Some(Halt::Defect)) {
            return;
        }
        match &message {
            // A quarantined replica sends this too, so it is no sign of health.
            PeerMessage::Introduce(_) => peer.learn_address(from.1, from.0),
            _ => peer.heard_of(from.1, from.0),
        }
        if let PeerMessage::Raft(message) = &message
            && !message.entries.is_empty()
            && self.shared.disk_space.holds_back(peer.descriptor())
        {
            probe!("append_dropped_on_full_disk");
            return;
        }
        if self.is_stalled && matches!(&message, PeerMessage::Raft(message) if !message.entries.is_empty()) {
            // The leader sends them again. Accepting them would let the backlog grow without a limit.
            return;
        }
        match message {
            // A snapshot message is accepted only together with its data.
            PeerMessage::Raft(message) if message.snapshot.is_some() => {}
            PeerMessage::Raft(message) => self.step(range, from.1, message, now),
            PeerMessage::Introduce(_) => {
                self.wake_if_led_by(range, from.1);
                self.notify_if_not_member(range, from.1);
            }
            PeerMessage::Retire(_) => {}
            PeerMessage::Chunk { id, number, data } => self.chunk(range, from.1, id, number, data),
            PeerMessage::Finish { id, chunks, head, accept } => self.finish(range, from.1, id, chunks, head, accept),
            PeerMessage::Sleep { round, term, index } => self.fall_asleep(range, from.1, round, term, index),
            PeerMessage::Slept { round } => self.follower_sleeps(range, from.1, round),
            PeerMessage::NodeHeartbeat { .. } => {}
            PeerMessage::Unready => {
                let silence = self.shared.env.knobs().election_ticks;
                peer.note_unready(from.1, silence);
            }
            PeerMessage::Received { id, next } => self.transfers.acknowledge(id, Some(next)),
            PeerMessage::Declined { id } => self.transfers.acknowledge(id, None),
        }
    }

    pub(super) fn step(&mut self, range: RangeId, from: ReplicaId, message: RaftMessage, now: Mono) {
        let Some(peer) = self.peers.get_mut(&range) else { return };
        if peer.halted.is_some() || message.from != from.0 || message.to != peer.replica.id.0 {
            return;
        }
        if is_from_a_leader(&message) && message.term >= peer.consensus.term() {
            self.catch_up.heard_leader(range, message.commit, self.ticks, now);
        }
        self.notify_if_not_member(range, from);
        self.wake_for(range, &message);
        let hears = |peer: &Peer| peer.consensus.may_take_over(now) && !self.is_leaving;
        if is_from_a_leader(&message) && !self.peers.get(&range).is_some_and(hears) {
            // Sent before the response from which the leader learns that we are up.
            self.enqueue(range, from, &PeerMessage::Unready);
        }
        let Some(peer) = self.touch(range) else { return };
        if let Err(defect) = peer.consensus.step(message, now) {
            self.quarantine(range, &defect);
        }
    }

    /// Leaders stop streaming entries into a lossy link, and resend what is missing as soon as it is restored. Sleeping
    /// ranges have nothing to resend.
    pub(super) fn link_changed(&mut self, node: NodeId, health: LinkHealth) {
        for range in &self.awake {
            let Some(peer) = self.peers.get_mut(range).filter(|peer| peer.halted.is_none()) else { continue };
            let Some(follower) = peer.lagging_follower_on(node) else { continue };
            peer.consensus.report_unreachable(follower);
            if health == LinkHealth::Restored {
                peer.consensus.heartbeat_now();
                self.dirty.insert(*range);
            }
        }
    }

    pub(super) fn broadcast_commit(&mut self, range: RangeId) {
        if let Some(peer) = self.touch(range).filter(|peer| peer.halted.is_none()) {
            peer.consensus.broadcast_commit();
        }
    }

    /// Tells sleeping leaders that this node is leaving. They send no heartbeat whose response could carry that.
    pub(super) fn announce_leaving(&mut self) {
        self.is_leaving = true;
        let sleepers = self.peers.iter().filter(|(_, peer)| peer.is_asleep() && !peer.consensus.is_leader());
        let leaders = sleepers.filter_map(|(range, peer)| Some((*range, peer.consensus.standing().leader?)));
        for (range, leader) in leaders.collect::<Vec<_>>() {
            self.enqueue(range, leader, &PeerMessage::Unready);
        }
    }

    /// Sends our descriptor to a sender that is not a member. From the epoch it can tell whether it was removed or is
    /// newer than our state. This waits until our membership is durable, since its vote may be needed until then.
    fn notify_if_not_member(&mut self, range: RangeId, from: ReplicaId) {
        let Some(peer) = self.peers.get_mut(&range) else { return };
        let is_known = peer.descriptor().replicas.iter().any(|known| known.replica == from);
        if peer.is_initialized() && !peer.consensus.is_member(from) && !is_known {
            if !peer.consensus.is_membership_durable() {
                return self.mark_dirty(range);
            }
            let descriptor = peer.descriptor().clone();
            self.enqueue(range, from, &PeerMessage::Retire(descriptor));
        }
    }

    pub(super) fn enqueue_raft(&mut self, range: RangeId, messages: Vec<RaftMessage>, outgoing: Vec<Outgoing>) {
        let mut outgoing = outgoing;
        for mut message in messages {
            let to = ReplicaId(message.to);
            if buggify!(&self.shared.env, "commit_index_withheld", 0.7) {
                withhold_commit(&mut message);
            }
            if message.snapshot.is_some() {
                let place = outgoing.iter().position(|state| state.to == message.to);
                self.send_snapshot(range, to, message, place.map(|place| outgoing.swap_remove(place)));
            } else {
                self.enqueue(range, to, &PeerMessage::Raft(message));
            }
        }
    }

    pub(super) fn enqueue(&mut self, range: RangeId, to: ReplicaId, message: &PeerMessage) {
        let Some(peer) = self.peers.get(&range) else { return };
        let Some(node) = peer.node_of(to) else { return };
        self.outbox.push(range, peer.replica.id, (node, to), message);
    }

    pub(super) fn send(&mut self) {
        self.outbox.flush(&self.shared.env, &*self.shared.network);
    }
}
