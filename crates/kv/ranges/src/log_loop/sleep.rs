//! Idle ranges sleep (CockroachDB's quiescence): their replicas do not tick and exchange no heartbeats.
//!
//! ```text
//!   leader                                      followers
//!   the range has been idle for a while
//!     ── Sleep { round, term, index } ───────►  stop ticking if the log ends at that index
//!     ◄────────────────────── Slept { round } ──
//!   stop ticking once all followers sleep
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

use super::node_heartbeats::NodeHeartbeats;
use super::peer::Peer;
use super::replicas::Replicas;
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

/// Puts replicas to sleep, and watches the nodes that they share ranges with.
pub struct Sleeper {
    heartbeats: NodeHeartbeats,
    /// The dead nodes without which some range has fallen asleep.
    slept_without: BTreeSet<NodeId>,
}

impl Sleeper {
    pub fn new(incarnation: u64) -> Sleeper {
        Sleeper { heartbeats: NodeHeartbeats::new(incarnation), slept_without: BTreeSet::new() }
    }

    /// Handles the leader's offer to sleep.
    pub fn fall_asleep(
        &mut self,
        replicas: &mut Replicas,
        range: RangeId,
        leader: ReplicaId,
        round: u64,
        term: u64,
        index: u64,
    ) {
        let Some(peer) = replicas.peers.get_mut(&range) else { return };
        let standing = peer.consensus.standing();
        let is_same = !peer.consensus.is_leader() && (standing.term, standing.leader) == (term, Some(leader));
        let is_there = (peer.applied.index, peer.consensus.committed_index(), peer.consensus.last_index());
        let is_busy = peer.halted.is_some() || peer.incoming.is_some() || peer.consensus.has_output();
        if !is_same || is_there != (index, index, index) || is_busy {
            return;
        }
        peer.sleep.is_asleep = true;
        replicas.awake.remove(&range);
        if let Some(node) = peer.node_of(leader) {
            self.heartbeats.expect(node, replicas.ticks);
        }
        replicas.enqueue(range, leader, &PeerMessage::Slept { round });
    }

    pub fn follower_sleeps(&mut self, replicas: &mut Replicas, range: RangeId, follower: ReplicaId, round: u64) {
        let Some(peer) = replicas.peers.get_mut(&range) else { return };
        let live = peer.live_followers(&replicas.shared);
        let Some(Round { sleeping, .. }) = peer.sleep.round.as_mut().filter(|current| current.number == round) else {
            return;
        };
        sleeping.insert(follower);
        if live.is_subset(sleeping) && peer.may_sleep(&replicas.shared) {
            probe!("range_fell_asleep");
            peer.sleep.round = None;
            peer.sleep.is_asleep = true;
            peer.note_caught_up(replicas.shared.env.knobs().election_ticks);
            peer.replica.cache.collapse();
            peer.replica.recent_writes.collapse();
            replicas.awake.remove(&range);
            for follower in peer.consensus.peers().into_keys() {
                match peer.node_of(follower) {
                    Some(node) if live.contains(&follower) => self.heartbeats.expect(node, replicas.ticks),
                    dead => self.slept_without.extend(dead),
                }
            }
        }
    }

    /// Sends this node's heartbeats, and wakes the ranges that it shares with a node whose heartbeats have stopped.
    pub fn exchange_heartbeats(&mut self, replicas: &mut Replicas) {
        let knobs = replicas.shared.env.knobs();
        if replicas.ticks.is_multiple_of(PEER_REFRESH_TICKS) {
            let asleep = replicas.peers.values().filter(|peer| peer.sleep.is_asleep);
            let nodes = asleep.flat_map(|peer| &peer.descriptor().replicas).map(|replica| replica.node);
            self.heartbeats.set_peers(nodes.filter(|node| *node != replicas.shared.node).collect());
        }
        if replicas.ticks.is_multiple_of(knobs.heartbeat_ticks.max(1)) {
            self.heartbeats.send(&mut replicas.outbox);
        }
        let silence = knobs.promise_ticks();
        for node in self.heartbeats.take_silent_before(replicas.ticks.saturating_sub(silence)) {
            wake_followers_of(replicas, node);
        }
    }

    /// Wakes the leaders that fell asleep without a node that is back, so that its replicas catch up.
    pub fn wake_for_returned_nodes(&mut self, replicas: &mut Replicas) {
        let returned: Vec<NodeId> =
            self.slept_without.extract_if(.., |node| !replicas.shared.disk_space.is_silent(*node)).collect();
        for (range, peer) in replicas.peers.iter_mut().filter(|_| !returned.is_empty()) {
            if peer.consensus.is_leader()
                && peer.descriptor().replicas.iter().any(|other| returned.contains(&other.node))
            {
                peer.mark_active();
                replicas.awake.insert(*range);
            }
        }
    }

    pub fn receive_heartbeat(&mut self, replicas: &mut Replicas, node: NodeId, incarnation: u64) {
        if self.heartbeats.receive(node, incarnation, replicas.ticks) {
            wake_followers_of(replicas, node);
        }
    }
}

/// Asks the followers to sleep if the range is idle. Called about once a second.
pub fn offer_sleep(replicas: &mut Replicas, range: RangeId) {
    let knobs = replicas.shared.env.knobs();
    let Some(peer) = replicas.peers.get_mut(&range) else { return };
    if knobs.sleep_ticks == 0 || !peer.may_sleep(&replicas.shared) {
        return;
    }
    // A replica makes at most one offer in a tick.
    let round = replicas.ticks;
    peer.sleep.round = Some(Round { number: round, sleeping: BTreeSet::new(), ticks_left: knobs.election_ticks / 4 });
    let (term, index) = (peer.consensus.term(), peer.consensus.last_index());
    for follower in peer.live_followers(&replicas.shared) {
        replicas.enqueue(range, follower, &PeerMessage::Sleep { round, term, index });
    }
}

/// Wakes a replica for a raft message. A late acknowledgement does not wake a leader.
pub fn wake_for(replicas: &mut Replicas, range: RangeId, message: &RaftMessage) {
    let Some(peer) = replicas.peers.get_mut(&range).filter(|peer| peer.sleep.is_asleep) else { return };
    if !(peer.consensus.is_leader() && crate::consensus::is_answer(message)) {
        peer.sleep.is_asleep = false;
        replicas.awake.insert(range);
    }
}

/// Wakes a follower whose leader reports that it is quarantined.
pub fn wake_if_led_by(replicas: &mut Replicas, range: RangeId, from: ReplicaId) {
    let Some(peer) = replicas.peers.get_mut(&range).filter(|peer| peer.sleep.is_asleep) else { return };
    if peer.consensus.standing().leader == Some(from) {
        peer.sleep.is_asleep = false;
        replicas.awake.insert(range);
    }
}

pub fn wake_leaders(replicas: &mut Replicas) {
    for (range, peer) in replicas.peers.iter_mut().filter(|(_, peer)| peer.sleep.is_asleep) {
        if peer.consensus.is_leader() {
            peer.sleep.is_asleep = false;
            replicas.awake.insert(*range);
        }
    }
}

fn wake_followers_of(replicas: &mut Replicas, node: NodeId) {
    let env = replicas.shared.env.clone();
    for (range, peer) in replicas.peers.iter_mut().filter(|(_, peer)| peer.sleep.is_asleep) {
        if peer.consensus.is_leader() {
            // The follower may need a snapshot, or the news of its removal.
            if peer.descriptor().replicas.iter().any(|replica| replica.node == node) {
                peer.sleep.is_asleep = false;
                replicas.awake.insert(*range);
            }
            continue;
        }
        let leader = peer.consensus.standing().leader.and_then(|leader| peer.node_of(leader));
        if leader == Some(node) {
            probe!("election_after_sleep");
            peer.sleep.is_asleep = false;
            peer.consensus.miss_leader(&mut |bound| env.random_below(bound));
            replicas.awake.insert(*range);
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
