//! Passing raft messages to the replicas.

use env::{Mono, probe};
use keyspace::{RangeId, ReplicaId};

use super::catch_up::CatchUp;
use super::early::EarlyMessages;
use super::peer::{Halt, Peer};
use super::replicas::Replicas;
use super::sleep;
use crate::consensus::{RaftMessage, acknowledged_index, is_from_a_leader};
use crate::peer_message::PeerMessage;

pub struct Stepper {
    catch_up: CatchUp,
    early: EarlyMessages,
    is_leaving: bool,
}

impl Stepper {
    pub fn new(now: Mono) -> Stepper {
        Stepper { catch_up: CatchUp::new(now), early: EarlyMessages::default(), is_leaving: false }
    }

    /// None of the replicas that were just opened counts as caught up yet.
    pub fn start(&mut self, replicas: &Replicas) {
        self.catch_up.restart(&replicas.shared, &replicas.peers);
    }

    pub fn tick(&mut self, replicas: &mut Replicas, now: Mono) {
        for range in &replicas.awake {
            if let Some(commit) = replicas.peers.get_mut(range).and_then(|peer| peer.heard_commit.take()) {
                self.catch_up.heard_leader(*range, commit, replicas.ticks, now);
            }
        }
        self.early.forget_before(replicas.ticks.saturating_sub(replicas.shared.env.knobs().election_ticks));
        self.catch_up.tick(&replicas.shared, &replicas.peers, replicas.ticks, now);
    }

    /// Keeps a message for a range that a split may be about to create.
    pub fn hold(&mut self, replicas: &Replicas, range: RangeId, from: ReplicaId, message: RaftMessage) {
        self.early.hold(replicas.ticks, range, from, message);
    }

    /// Delivers the messages that were kept for the right-hand side of a split.
    pub fn deliver_held(&mut self, replicas: &mut Replicas, range: RangeId) {
        let now = replicas.shared.env.now();
        for (from, message) in self.early.take(range) {
            probe!("message_buffered_until_split");
            self.step(replicas, range, from, message, now);
        }
    }

    pub fn step(&mut self, replicas: &mut Replicas, range: RangeId, from: ReplicaId, message: RaftMessage, now: Mono) {
        step(replicas, range, from, message, now, self.is_leaving);
    }

    pub fn is_leaving(&self) -> bool {
        self.is_leaving
    }

    /// Tells sleeping leaders that this node is leaving. They send no heartbeat whose response could carry that.
    pub fn announce_leaving(&mut self, replicas: &mut Replicas) {
        self.is_leaving = true;
        let sleepers = replicas.peers.iter().filter(|(_, peer)| peer.is_asleep() && !peer.consensus.is_leader());
        let leaders = sleepers.filter_map(|(range, peer)| Some((*range, peer.consensus.standing().leader?)));
        for (range, leader) in leaders.collect::<Vec<_>>() {
            replicas.enqueue(range, leader, &PeerMessage::Unready);
        }
    }
}

/// Passes a message to its replica. `is_leaving` is true if the node is about to stop.
pub fn step(
    replicas: &mut Replicas,
    range: RangeId,
    from: ReplicaId,
    message: RaftMessage,
    now: Mono,
    is_leaving: bool,
) {
    let Some(peer) = replicas.peers.get_mut(&range) else { return };
    if matches!(peer.halted, Some(Halt::Installing)) && is_from_a_leader(&message) {
        // The leader keeps the entries that follow the snapshot only for a replica that responds.
        return replicas.enqueue(range, from, &PeerMessage::Unready);
    }
    if peer.halted.is_some() || message.from != from.0 || message.to != peer.replica.id.0 {
        return;
    }
    if is_from_a_leader(&message) && message.term >= peer.consensus.term() {
        peer.heard_commit = peer.heard_commit.max(Some(message.commit));
    }
    if let Some(index) = acknowledged_index(&message)
        && let Some(node) = peer.node_of(from)
    {
        let beaten = peer.responsive_voters().filter(|(_, matched)| *matched < index);
        replicas.ranking.acknowledged(node, beaten.map(|(node, _)| node));
    }
    notify_if_not_member(replicas, range, from);
    sleep::wake_for(replicas, range, &message);
    let hears = |peer: &Peer| peer.consensus.may_take_over(now) && !is_leaving;
    if is_from_a_leader(&message) && !replicas.peers.get(&range).is_some_and(hears) {
        // Sent before the response from which the leader learns that we are up.
        replicas.enqueue(range, from, &PeerMessage::Unready);
    }
    let Some(peer) = replicas.touch(range) else { return };
    if let Err(defect) = peer.consensus.step(message, now) {
        replicas.quarantine(range, &defect);
    }
}

/// Sends our descriptor to a sender that is not a member. From the epoch it can tell whether it was removed or is
/// newer than our state. This waits until our membership is durable, since its vote may be needed until then.
pub fn notify_if_not_member(replicas: &mut Replicas, range: RangeId, from: ReplicaId) {
    let Some(peer) = replicas.peers.get_mut(&range) else { return };
    let is_known = peer.descriptor().replicas.iter().any(|known| known.replica == from);
    if peer.is_initialized() && !peer.consensus.is_member(from) && !is_known {
        if !peer.consensus.is_membership_durable() {
            return replicas.mark_dirty(range);
        }
        let descriptor = peer.descriptor().clone();
        replicas.enqueue(range, from, &PeerMessage::Retire(descriptor));
    }
}
