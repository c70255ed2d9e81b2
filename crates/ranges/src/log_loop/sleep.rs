//! Ranges that nobody uses sleep: neither they nor their followers tick, and there are no heartbeats.
//!
//! ```text
//!   leader                                      followers
//!   nothing has happened for a while
//!     ── Sleep { round, term, index } ───────►  all up to that index, and nothing else? no more ticks
//!     ◄────────────────────── Slept { round } ──
//!   all of them sleep: no more ticks
//!
//!   node ── Beat { life } ──► node              as long as they share a range that sleeps
//! ```
//!
//! * Whatever is asked of a sleeping leader wakes it, and its first message wakes the followers. Its lease is long over by
//!   then, so the first read asks a quorum.
//! * All followers have to answer before the next heartbeat, which waits a little for them; else it wakes those that sleep.
//! * Followers of a node that is silent for an election timeout, or that lives another life, wake and elect another leader; leaders
//!   wake when a follower's node does. Nothing else may wake a follower without its leader: it would stand for election, which does no harm but costs the range a
//!   moment.
//! * It is never a question of safety who sleeps: leases and votes count time by clocks (`confirms.rs`).
//! * The system range does not sleep: its leader is the oracle.

use std::collections::{BTreeMap, BTreeSet};

use env::probe;
use keyspace::{NodeId, RangeId, ReplicaId, SYSTEM_RANGE};

use super::LogLoop;
use super::peer::Peer;
use crate::consensus::RaftMessage;
use crate::peer_message::PeerMessage;

/// Of one replica.
#[derive(Debug, Default)]
pub struct Sleep {
    is_asleep: bool,
    /// The tick of the replica at which it was last of use to anybody.
    stirred_at: u64,
    round: Option<Round>,
}

/// What a leader has asked for, and who sleeps for it.
#[derive(Debug)]
struct Round {
    number: u64,
    sleeping: BTreeSet<ReplicaId>,
    /// Which it leaves out for the others.
    ticks_left: u64,
}

/// Of the node.
#[derive(Debug, Default)]
pub struct Beats {
    rounds: u64,
    /// Nodes with which a range that sleeps here is shared.
    company: BTreeSet<NodeId>,
    heard: BTreeMap<NodeId, Heard>,
}

#[derive(Clone, Copy, Debug)]
struct Heard {
    tick: u64,
    life: Option<u64>,
}

/// Ticks between two looks at all sleepers, for nodes that need no beats any more.
const COMPANY_TICKS: u64 = 100;

/// The range and the replica of a message that is of nodes.
const NOBODY: (RangeId, ReplicaId) = (RangeId(0), ReplicaId(0));

impl Beats {
    /// From now on `node` and this one tell each other that they live.
    fn expect(&mut self, node: NodeId, tick: u64) {
        self.company.insert(node);
        self.heard.entry(node).or_insert(Heard { tick, life: None }).tick = tick;
    }
}

impl LogLoop {
    /// Somebody uses the range.
    pub(super) fn stir(&mut self, range: RangeId) {
        if let Some(peer) = self.peers.get_mut(&range) {
            peer.stir();
            self.awake.insert(range);
        }
    }

    /// A message of raft arrives. What followers say late does not wake a leader that they sleep under.
    pub(super) fn wake_for(&mut self, range: RangeId, message: &RaftMessage) {
        let Some(peer) = self.peers.get_mut(&range).filter(|peer| peer.sleep.is_asleep) else { return };
        if !(peer.consensus.is_leader() && crate::consensus::is_answer(message)) {
            peer.sleep.is_asleep = false;
            self.awake.insert(range);
        }
    }

    /// A leader that is out of use says so to those who sleep under it.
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

    /// Once a second for a leader that is awake.
    pub(super) fn offer_sleep(&mut self, range: RangeId) {
        let knobs = self.shared.env.knobs();
        let Some(peer) = self.peers.get_mut(&range) else { return };
        if knobs.sleep_ticks == 0 || !peer.may_sleep(knobs.sleep_ticks, knobs.election_ticks) {
            return;
        }
        self.beats.rounds += 1;
        let round = self.beats.rounds;
        peer.sleep.round =
            Some(Round { number: round, sleeping: BTreeSet::new(), ticks_left: knobs.election_ticks / 4 });
        let (term, index) = (peer.consensus.term(), peer.consensus.last_index());
        for follower in peer.consensus.peers().into_keys() {
            self.enqueue(range, follower, &PeerMessage::Sleep { round, term, index });
        }
    }

    /// The leader would like to.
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
            self.beats.expect(node, self.ticks);
        }
        self.enqueue(range, leader, &PeerMessage::Slept { round });
    }

    pub(super) fn follower_sleeps(&mut self, range: RangeId, follower: ReplicaId, round: u64) {
        let knobs = self.shared.env.knobs();
        let Some(peer) = self.peers.get_mut(&range) else { return };
        let followers = peer.consensus.peers().len();
        let Some(Round { sleeping, .. }) = peer.sleep.round.as_mut().filter(|current| current.number == round) else {
            return;
        };
        sleeping.insert(follower);
        if sleeping.len() == followers && peer.may_sleep(knobs.sleep_ticks, knobs.election_ticks) {
            probe!("a_range_fell_asleep");
            peer.sleep.round = None;
            peer.sleep.is_asleep = true;
            peer.replica.cache.collapse();
            self.awake.remove(&range);
            for node in peer.consensus.peers().into_keys().filter_map(|id| peer.node_of(id)) {
                self.beats.expect(node, self.ticks);
            }
        }
    }

    // ---- nodes ----

    /// Tells the others that this node lives, and looks whether they do.
    pub(super) fn beat(&mut self) {
        let knobs = self.shared.env.knobs();
        if self.ticks.is_multiple_of(COMPANY_TICKS) {
            let asleep = self.peers.values().filter(|peer| peer.sleep.is_asleep);
            let nodes = asleep.flat_map(|peer| &peer.descriptor().replicas).map(|replica| replica.node);
            self.beats.company = nodes.filter(|node| *node != self.shared.node).collect();
        }
        if self.ticks.is_multiple_of(knobs.heartbeat_ticks.max(1)) && !self.beats.company.is_empty() {
            let message = PeerMessage::Beat { life: self.life };
            let (range, replica) = NOBODY;
            for node in &self.beats.company {
                let (from, to) = ((self.shared.node, replica), (*node, replica));
                self.outbox.entry(*node).or_default().push(message.envelope(range, from, to));
            }
        }
        let limit = knobs.election_ticks;
        let is_silent = |heard: &Heard| self.ticks > heard.tick + limit;
        let silent: Vec<NodeId> =
            self.beats.heard.iter().filter(|(_, heard)| is_silent(heard)).map(|(node, _)| *node).collect();
        for node in silent {
            self.beats.heard.remove(&node);
            self.wake_followers_of(node);
        }
    }

    pub(super) fn heard_beat(&mut self, node: NodeId, life: u64) {
        let heard = Heard { tick: self.ticks, life: Some(life) };
        let before = self.beats.heard.insert(node, heard);
        if before.and_then(|before| before.life).is_some_and(|before| before != life) {
            self.wake_followers_of(node);
        }
    }

    fn wake_followers_of(&mut self, node: NodeId) {
        let env = self.shared.env.clone();
        for (range, peer) in self.peers.iter_mut().filter(|(_, peer)| peer.sleep.is_asleep) {
            if peer.consensus.is_leader() {
                // It may need what only a leader gives: a snapshot, or the news that it is a member no more.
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

    pub fn stir(&mut self) {
        self.sleep.is_asleep = false;
        self.sleep.round = None;
        self.sleep.stirred_at = self.ticks();
    }

    /// Is this tick left out? If not, a heartbeat may be on its way, and whoever sleeps wakes.
    pub fn awaits_sleepers(&mut self) -> bool {
        self.sleep.round.take_if(|round| round.ticks_left == 0);
        let Some(round) = &mut self.sleep.round else { return false };
        round.ticks_left -= 1;
        true
    }

    /// Does this leader do nothing, and has nobody anything left to do? `silence`: see [`Peer::close`].
    fn may_sleep(&self, patience: u64, silence: u64) -> bool {
        let (consensus, replica) = (&self.consensus, &self.replica);
        let last = consensus.last_index();
        let is_level = |id: &ReplicaId, matched: u64| matched == last && self.close(silence).any(|close| close == *id);
        consensus.is_leader()
            && replica.range != SYSTEM_RANGE
            && self.ticks() >= self.sleep.stirred_at + patience
            && consensus.is_between_heartbeats()
            && !consensus.is_joint()
            && !consensus.is_transferring()
            && (consensus.committed_index(), self.applied.index) == (last, last)
            && replica.leadership.ticket().is_some()
            && self.hand_over.is_none()
            && self.has_nothing_in_flight()
            && replica.intents.is_empty()
            && replica.locks.is_empty()
            && replica.announcements.is_empty()
            && consensus.peers().iter().all(|(id, peer)| is_level(id, peer.matched) && !peer.needs_snapshot)
    }
}
