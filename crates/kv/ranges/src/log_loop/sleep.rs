//! Ranges without writes sleep (CockroachDB's quiescence): their replicas do not tick and exchange no heartbeats.
//!
//! ```text
//!   leader                                      followers
//!   nothing was written for a while
//!     ── Sleep { round, term, index } ───────►  stop ticking if the log ends at that index
//!     ◄──────────────────── Pledged { round } ──
//!   stop ticking once all followers sleep
//!
//!   node ── NodeHeartbeat ──► node              as long as they share a range that sleeps
//! ```
//!
//! * A sleeping leader serves reads under a lease that the nodes' heartbeats renew (`node_heartbeats.rs`). A write wakes it, and
//!   so does a read that finds no lease. Its first message wakes the followers.
//! * All followers must respond before the next heartbeat, which is delayed briefly. Otherwise that heartbeat wakes
//!   them again.
//! * If a node is silent for the time of a promise or restarts, the followers of its leaders wake and hold an election,
//!   and leaders with a follower on it wake too. Nothing else may wake a follower alone, because its campaign would
//!   briefly disrupt the range.
//! * A range sleeps without followers on dead nodes, if the others are a quorum. Its leader wakes when such a node is back.
//! * Leases and vote refusals use clocks instead of ticks (`lease_renewal.rs`), so missing ticks never affect safety.
//! * The system range does not sleep: its leader is the oracle.

use std::collections::{BTreeMap, BTreeSet};

use env::probe;
use keyspace::cluster_version::V10;
use keyspace::{NodeId, RangeId, ReplicaId, SYSTEM_RANGE};

use super::peer::Peer;
use super::replicas::Replicas;
use crate::consensus::{Pledge, RaftMessage};
use crate::peer_message::PeerMessage;
use crate::replica::node_lease::NodeLease;
use crate::shared::Shared;

/// The sleep state of one replica.
#[derive(Debug, Default)]
pub struct Sleep {
    is_asleep: bool,
    /// The replica's tick at which it was last used for something that a sleeping range cannot do.
    active_at: u64,
    /// True if reads have been served since a sleeping leader's caches were last freed.
    has_served: bool,
    round: Option<Round>,
}

/// A leader's offer to sleep, and the followers that have accepted it.
#[derive(Debug)]
struct Round {
    number: u64,
    /// Each with the epoch of its pledge.
    sleeping: BTreeMap<ReplicaId, Option<u64>>,
    /// The ticks that the leader may still skip while it waits for the other followers.
    ticks_left: u64,
    /// True if the leader has a lease, whose renewal those ticks delay.
    has_lease: bool,
}

/// The interval at which the set of nodes that need heartbeats is recomputed, and the caches of unused leaders are freed.
const SWEEP_TICKS: u64 = 100;

/// Puts leaders to sleep, and watches the nodes that sleeping replicas share ranges with.
#[derive(Default)]
pub struct Sleeper {
    /// The dead nodes without which some range has fallen asleep.
    slept_without: BTreeSet<NodeId>,
}

impl Sleeper {
    /// `epoch` is that of the follower's pledge, if it has made one.
    pub fn follower_sleeps(
        &mut self,
        replicas: &mut Replicas,
        range: RangeId,
        follower: ReplicaId,
        round: u64,
        epoch: Option<u64>,
    ) {
        let (shared, Some(peer)) = (&replicas.shared, replicas.peers.get_mut(&range)) else { return };
        let live = peer.live_followers(shared);
        let Some(Round { sleeping, .. }) = peer.sleep.round.as_mut().filter(|current| current.number == round) else {
            return;
        };
        sleeping.insert(follower, epoch);
        if !live.iter().all(|follower| sleeping.contains_key(follower)) || !peer.may_sleep(shared) {
            return;
        }
        probe!("range_fell_asleep");
        let pledges = peer.sleep.round.take().map(|round| round.sleeping).unwrap_or_default();
        (peer.sleep.is_asleep, peer.sleep.has_served) = (true, true);
        peer.note_caught_up(shared.env.knobs().election_ticks);
        peer.replica.recent_writes.collapse();
        peer.begin_node_lease(shared, &pledges);
        replicas.awake.remove(&range);
        for follower in peer.consensus.peers().into_keys() {
            match peer.node_of(follower) {
                Some(node) if live.contains(&follower) => shared.heartbeats.lock().expect(node),
                dead => self.slept_without.extend(dead),
            }
        }
    }

    /// Sends this node's heartbeats, and wakes the ranges that it shares with a node whose heartbeats have stopped.
    pub fn exchange_heartbeats(&mut self, replicas: &mut Replicas) {
        let shared = replicas.shared.clone();
        if replicas.ticks.is_multiple_of(SWEEP_TICKS) {
            sweep(replicas);
        }
        if replicas.ticks.is_multiple_of(shared.env.knobs().heartbeat_ticks.max(1)) {
            let heartbeats = shared.heartbeats.lock().next_heartbeats(replicas.ticks, shared.env.lease_time());
            heartbeats.iter().for_each(|(node, heartbeat)| replicas.outbox.push_to_node(*node, heartbeat));
        }
        let lost = shared.heartbeats.lock().take_lost(shared.env.knobs().promise_ticks());
        lost.into_iter().for_each(|node| wake_followers_of(replicas, node));
        for range in &replicas.awake {
            if let Some(peer) = replicas.peers.get_mut(range) {
                peer.consensus
                    .withdraw_unused_pledge(|pledge| shared.heartbeats.lock().end_epoch(pledge.node, pledge.epoch));
            }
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
}

/// Handles the leader's offer to sleep.
pub fn fall_asleep(replicas: &mut Replicas, range: RangeId, leader: ReplicaId, round: u64, term: u64, index: u64) {
    let Some(peer) = replicas.peers.get_mut(&range) else { return };
    let standing = peer.consensus.standing();
    let is_same = !peer.consensus.is_leader() && (standing.term, standing.leader) == (term, Some(leader));
    let is_there = (peer.applied.index, peer.consensus.committed_index(), peer.consensus.last_index());
    let is_busy = peer.halted.is_some() || peer.incoming.is_some() || peer.consensus.has_output();
    let Some(node) = peer.node_of(leader).filter(|_| is_same && is_there == (index, index, index) && !is_busy) else {
        return;
    };
    peer.sleep.is_asleep = true;
    replicas.awake.remove(&range);
    replicas.shared.heartbeats.lock().expect(node);
    if replicas.shared.cluster_version() < V10 {
        return replicas.enqueue(range, leader, &PeerMessage::Slept { round });
    }
    let epoch = replicas.shared.heartbeats.lock().epoch_for(node);
    peer.consensus.pledge(Pledge { node, epoch, term, index });
    replicas.enqueue(range, leader, &PeerMessage::Pledged { round, term, index, epoch });
}

/// Finds the nodes that need heartbeats, and frees what reads have left at the leaders that no longer get any.
fn sweep(replicas: &mut Replicas) {
    let (shared, mut nodes) = (&replicas.shared, BTreeSet::new());
    for peer in replicas.peers.values_mut().filter(|peer| peer.sleep.is_asleep) {
        nodes.extend(peer.descriptor().replicas.iter().map(|replica| replica.node).filter(|node| *node != shared.node));
        peer.replica.in_flight.expire(shared.env.now());
        let serves = peer.replica.leadership.take_lease_use() || !peer.replica.locks.is_empty();
        if std::mem::replace(&mut peer.sleep.has_served, serves) && !serves {
            peer.replica.cache.collapse();
        }
    }
    shared.heartbeats.lock().set_peers(nodes);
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
    let now = replicas.shared.env.lease_time();
    let has_lease =
        replicas.shared.has_node_leases() && peer.replica.leadership.lease().is_some_and(|(_, end)| now.is_before(end));
    peer.sleep.round =
        Some(Round { number: round, sleeping: BTreeMap::new(), ticks_left: knobs.election_ticks / 4, has_lease });
    let (term, index) = (peer.consensus.term(), peer.consensus.last_index());
    let followers = peer.live_followers(&replicas.shared);
    // A lease that is in use must be taken over without a gap.
    if has_lease {
        let nodes = followers.iter().filter_map(|follower| peer.node_of(*follower));
        nodes.for_each(|node| replicas.shared.heartbeats.lock().want_support(node, replicas.ticks));
    }
    for follower in followers {
        replicas.enqueue(range, follower, &PeerMessage::Sleep { round, term, index });
    }
}

/// Wakes a replica for a raft message. A late acknowledgement does not wake a leader.
pub fn wake_for(replicas: &mut Replicas, range: RangeId, message: &RaftMessage) {
    let Some(peer) = replicas.peers.get_mut(&range).filter(|peer| peer.sleep.is_asleep) else { return };
    if !(peer.consensus.is_leader() && crate::consensus::is_answer(message)) {
        peer.wake();
        replicas.awake.insert(range);
    }
}

/// Wakes a follower whose leader reports that it is quarantined.
pub fn wake_if_led_by(replicas: &mut Replicas, range: RangeId, from: ReplicaId) {
    let Some(peer) = replicas.peers.get_mut(&range).filter(|peer| peer.sleep.is_asleep) else { return };
    if peer.consensus.standing().leader == Some(from) {
        peer.wake();
        replicas.awake.insert(range);
    }
}

pub fn wake_leaders(replicas: &mut Replicas) {
    for (range, peer) in replicas.peers.iter_mut().filter(|(_, peer)| peer.sleep.is_asleep) {
        if peer.consensus.is_leader() {
            peer.wake();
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
                peer.wake();
                replicas.awake.insert(*range);
            }
            continue;
        }
        let leader = peer.consensus.standing().leader.and_then(|leader| peer.node_of(leader));
        if leader == Some(node) {
            probe!("election_after_sleep");
            peer.wake();
            peer.consensus.miss_leader(&mut |bound| env.random_below(bound));
            replicas.awake.insert(*range);
        }
    }
}

impl Peer {
    pub fn is_asleep(&self) -> bool {
        self.sleep.is_asleep
    }

    /// Wakes the replica, which may fall asleep again soon. The caller adds it to [`Replicas::awake`].
    pub fn wake(&mut self) {
        self.sleep.round = None;
        if std::mem::take(&mut self.sleep.is_asleep) && !env::sabotage("node_lease_while_awake") {
            self.replica.leadership.end_node_lease();
        }
    }

    /// Wakes the replica, and keeps it awake for a while.
    pub fn mark_active(&mut self) {
        self.wake();
        self.sleep.active_at = self.ticks();
    }

    fn begin_node_lease(&self, shared: &Shared, pledges: &BTreeMap<ReplicaId, Option<u64>>) {
        let (term, needed) = (self.consensus.term(), self.consensus.acknowledgements_needed());
        if needed == 0 || !self.may_have_lease() {
            return;
        }
        let support =
            |(voter, _)| Some(shared.heartbeats.lock().support(self.node_of(voter)?, (*pledges.get(&voter)?)?));
        let supports = self.consensus.other_voters().filter_map(support).collect();
        self.replica.leadership.begin_node_lease(term, NodeLease { supports, needed });
    }

    /// True if this tick is skipped to wait for followers. Otherwise a heartbeat may be sent, which wakes them.
    pub fn awaits_sleepers(&mut self) -> bool {
        if self.sleep.round.take_if(|round| round.ticks_left == 0).is_some_and(|failed| failed.has_lease) {
            self.mark_active();
        }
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
            && !self.awaits_confirmation()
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
