//! Idle ranges sleep (CockroachDB's quiescence): their replicas do not tick and exchange no heartbeats.
//!
//! ```text
//!   leader                                      followers
//!   nothing has happened for a while
//!     ── Sleep { round, term, index } ───────►  all up to that index, and nothing else? no more ticks
//!     ◄────────────────────── Slept { round } ──
//!   all of them sleep: no more ticks
//!
//!   node ── NodeHeartbeat ──► node              as long as they share a range that sleeps
//! ```
//!
//! * Any request wakes a sleeping leader, and its first message wakes the followers. Its lease has expired by then, so
//!   the first read asks a quorum.
//! * All followers must respond before the next heartbeat, which is delayed briefly. Otherwise that heartbeat wakes
//!   them again.
//! * If a node is silent for the time of a promise or restarts, the followers of its leaders wake and hold an election,
//!   and leaders with a follower on it wake too. Nothing else may wake a follower alone, because its campaign would
//!   briefly disrupt the range.
//! * A range sleeps without followers on dead nodes, if the others are a quorum. Its leader wakes when such a node is back.
//! * Sleeping never affects safety, because leases and vote refusals use clocks instead of ticks (`lease_renewal.rs`).
//! * The system range does not sleep: its leader is the oracle.

use std::collections::BTreeSet;

use env::probe;
use keyspace::{NodeId, RangeId, ReplicaId, SYSTEM_RANGE};

use super::LogLoop;
use super::peer::Peer;
use crate::consensus::RaftMessage;
use crate::peer_message::PeerMessage;
use crate::shared::Shared;

/// The sleep state of one replica.
#[derive(Debug, Default)]
pub struct Sleep {
    is_asleep: bool,
    /// The replica's tick at which it was last used.
    active_at: u64,
    round: Option<Round>,
}

/// A leader's offer to sleep, and the followers that have accepted it.
#[derive(Debug)]
struct Round {
    number: u64,
    sleeping: BTreeSet<ReplicaId>,
    /// The ticks that the leader may still skip while it waits for the other followers.
    ticks_left: u64,
}

/// The interval at which the set of nodes that need heartbeats is recomputed.
const PEER_REFRESH_TICKS: u64 = 100;

impl LogLoop {
    /// Wakes the range and records that it is in use.
    pub(super) fn mark_active(&mut self, range: RangeId) {
        if let Some(peer) = self.peers.get_mut(&range) {
            peer.mark_active();
            self.awake.insert(range);
        }
    }

    /// Wakes a replica for a raft message. A late acknowledgement does not wake a leader.
    pub(super) fn wake_for(&mut self, range: RangeId, message: &RaftMessage) {
        let Some(peer) = self.peers.get_mut(&range).filter(|peer| peer.sleep.is_asleep) else { return };
        if !(peer.consensus.is_leader() && crate::consensus::is_answer(message)) {
            peer.sleep.is_asleep = false;
            self.awake.insert(range);
        }
    }

    /// Wakes a follower whose leader reports that it is quarantined.
    pub(super) fn wake_if_led_by(&mut self, range: RangeId, from: ReplicaId) {
        let Some(peer) = self.peers.get_mut(&range).filter(|peer| peer.sleep.is_asleep) else { return };
        if peer.consensus.standing().leader == Some(from) {
            peer.sleep.is_asleep = false;
            self.awake.insert(range);
        }
    }

    pub(super) fn wake_leaders(&mut self) {
        for (range, peer) in self.peers.iter_mut().filter(|(_, peer)| peer.sleep.is_asleep) {
            if peer.consensus.is_leader() {
                peer.sleep.is_asleep = false;
                self.awake.insert(*range);
            }
        }
    }

    /// Offers the followers to sleep if the range is idle. Called about once a second.
    pub(super) fn offer_sleep(&mut self, range: RangeId) {
        let knobs = self.shared.env.knobs();
        let Some(peer) = self.peers.get_mut(&range) else { return };
        if knobs.sleep_ticks == 0 || !peer.may_sleep(&self.shared) {
            return;
        }
        // A replica makes at most one offer in a tick.
        let round = self.ticks;
        peer.sleep.round =
            Some(Round { number: round, sleeping: BTreeSet::new(), ticks_left: knobs.election_ticks / 4 });
        let (term, index) = (peer.consensus.term(), peer.consensus.last_index());
        for follower in peer.live_followers(&self.shared) {
            self.enqueue(range, follower, &PeerMessage::Sleep { round, term, index });
        }
    }

    /// Handles the leader's offer to sleep.
    pub(super) fn fall_asleep(&mut self, range: RangeId, leader: ReplicaId, round: u64, term: u64, index: u64) {
        let Some(peer) = self.peers.get_mut(&range) else { return };
        let standing = peer.consensus.standing();
        let is_same = !peer.consensus.is_leader() && (standing.term, standing.leader) == (term, Some(leader));
        let is_there = (peer.applied.index, peer.consensus.committed_index(), peer.consensus.last_index());
        let is_busy = peer.halted.is_some() || peer.incoming.is_some() || peer.consensus.has_output();
        if !is_same || is_there != (index, index, index) || is_busy {
            return;
        }
        peer.sleep.is_asleep = true;
        self.awake.remove(&range);
        if let Some(node) = peer.node_of(leader) {
            self.heartbeats.expect(node, self.ticks);
        }
        self.enqueue(range, leader, &PeerMessage::Slept { round });
    }

    pub(super) fn follower_sleeps(&mut self, range: RangeId, follower: ReplicaId, round: u64) {
        let Some(peer) = self.peers.get_mut(&range) else { return };
        let live = peer.live_followers(&self.shared);
        let Some(Round { sleeping, .. }) = peer.sleep.round.as_mut().filter(|current| current.number == round) else {
            return;
        };
        sleeping.insert(follower);
        if live.is_subset(sleeping) && peer.may_sleep(&self.shared) {
            probe!("a_range_fell_asleep");
            peer.sleep.round = None;
            peer.sleep.is_asleep = true;
            peer.replica.cache.collapse();
            peer.replica.recent_writes.collapse();
            self.awake.remove(&range);
            for follower in peer.consensus.peers().into_keys() {
                match peer.node_of(follower) {
                    Some(node) if live.contains(&follower) => self.heartbeats.expect(node, self.ticks),
                    dead => self.slept_without.extend(dead),
                }
            }
        }
    }

    // ---- nodes ----

    /// Sends this node's heartbeats, and wakes the ranges that it shares with a node whose heartbeats have stopped.
    pub(super) fn exchange_heartbeats(&mut self) {
        let knobs = self.shared.env.knobs();
        if self.ticks.is_multiple_of(PEER_REFRESH_TICKS) {
            let asleep = self.peers.values().filter(|peer| peer.sleep.is_asleep);
            let nodes = asleep.flat_map(|peer| &peer.descriptor().replicas).map(|replica| replica.node);
            self.heartbeats.set_peers(nodes.filter(|node| *node != self.shared.node).collect());
        }
        if self.ticks.is_multiple_of(knobs.heartbeat_ticks.max(1)) {
            self.heartbeats.send(&mut self.outbox);
        }
        let silence = self.timing.promise_ticks.unwrap_or(knobs.election_ticks);
        for node in self.heartbeats.take_silent_before(self.ticks.saturating_sub(silence)) {
            self.wake_followers_of(node);
        }
    }

    /// Wakes the leaders that fell asleep without a node that is back, so that its replicas catch up.
    pub(super) fn wake_for_returned_nodes(&mut self) {
        let returned: Vec<NodeId> =
            self.slept_without.extract_if(.., |node| !self.shared.disk_space.is_silent(*node)).collect();
        for (range, peer) in self.peers.iter_mut().filter(|_| !returned.is_empty()) {
            if peer.consensus.is_leader()
                && peer.descriptor().replicas.iter().any(|other| returned.contains(&other.node))
            {
                peer.mark_active();
                self.awake.insert(*range);
            }
        }
    }

    pub(super) fn receive_heartbeat(&mut self, node: NodeId, incarnation: u64) {
        if self.heartbeats.receive(node, incarnation, self.ticks) {
            self.wake_followers_of(node);
        }
    }

    fn wake_followers_of(&mut self, node: NodeId) {
        let env = self.shared.env.clone();
        for (range, peer) in self.peers.iter_mut().filter(|(_, peer)| peer.sleep.is_asleep) {
            if peer.consensus.is_leader() {
                // The follower may need a snapshot, or the news of its removal.
                if peer.descriptor().replicas.iter().any(|replica| replica.node == node) {
                    peer.sleep.is_asleep = false;
                    self.awake.insert(*range);
                }
                continue;
            }
            let leader = peer.consensus.standing().leader.and_then(|leader| peer.node_of(leader));
            if leader == Some(node) {
                probe!("an_election_after_sleep");
                peer.sleep.is_asleep = false;
                peer.consensus.miss_leader(&mut |bound| env.random_below(bound));
                self.awake.insert(*range);
            }
        }
    }
}

impl Peer {
    pub fn is_asleep(&self) -> bool {
        self.sleep.is_asleep
    }

    pub fn mark_active(&mut self) {
        self.sleep.is_asleep = false;
        self.sleep.round = None;
        self.sleep.active_at = self.ticks();
    }

    /// True if this tick is skipped to wait for followers. Otherwise a heartbeat may be sent, which wakes them.
    pub fn awaits_sleepers(&mut self) -> bool {
        self.sleep.round.take_if(|round| round.ticks_left == 0);
        let Some(round) = &mut self.sleep.round else { return false };
        round.ticks_left -= 1;
        true
    }

    /// The followers, except for those that this leader does not hear and whose nodes are known to be dead.
    fn live_followers(&self, shared: &Shared) -> BTreeSet<ReplicaId> {
        let is_on_dead_node = |id| self.node_of(id).is_some_and(|node| shared.disk_space.is_silent(node));
        let is_live = |id: &ReplicaId| self.is_heard(*id, shared.env.knobs().election_ticks) || !is_on_dead_node(*id);
        self.consensus.peers().into_keys().filter(is_live).collect()
    }

    /// True if this leader is idle, and its live followers have caught up and make a quorum with it.
    fn may_sleep(&self, shared: &Shared) -> bool {
        let (consensus, replica) = (&self.consensus, &self.replica);
        let (timeout, silence) = (shared.env.knobs().sleep_ticks, shared.env.knobs().election_ticks);
        let last = consensus.last_index();
        let is_level = |id: &ReplicaId, matched: u64| matched == last && self.close(silence).any(|close| close == *id);
        consensus.is_leader()
            && replica.range != SYSTEM_RANGE
            && self.ticks() >= self.sleep.active_at + timeout
            && consensus.is_between_heartbeats()
            && !consensus.is_joint()
            && !consensus.is_transferring()
            && (consensus.committed_index(), self.applied.index) == (last, last)
            && replica.leadership.ticket().is_some()
            && self.leader_transfer.is_none()
            && self.has_nothing_in_flight()
            && replica.intents.is_empty()
            && replica.locks.is_empty()
            && replica.in_flight.is_empty()
            && {
                let live = self.live_followers(shared);
                let mut followers = consensus.peers().into_iter().filter(|(id, _)| live.contains(id));
                followers.all(|(id, peer)| is_level(&id, peer.matched) && !peer.needs_snapshot)
                    && consensus.can_be_elected(|voter| live.contains(&voter))
            }
    }
}
