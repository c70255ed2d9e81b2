//! Tracks whether the voters on this node have caught up since the node started or was cut off. Readiness waits for that,
//! so that a rolling restart does not stop the next node while this one is of no use to a quorum.
//!
//! A replica has caught up when it leads, sleeps, or has applied what its leader had committed one check earlier. It is
//! not checked again afterwards: an election, a burst of writes or one range without a quorum must not take a node out of
//! service. Tracking only observes messages, so it wakes no range.
//!
//! After a crash the replicas start from their flushed state. Their logs may then promote them or split off others, so new
//! voters are tracked too, until all have caught up.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::Ordering;

use env::Mono;
use keyspace::RangeId;
use rpc::range::ReplicaRole;

use super::peer::{Halt, Peer};
use super::peers::Peers;
use crate::shared::Shared;

/// Ticks between two checks.
const CHECK_TICKS: u64 = 3;

pub struct CatchUp {
    pending: BTreeMap<RangeId, Progress>,
    /// The ranges that are or were pending.
    tracked: BTreeSet<RangeId>,
    /// When any replica here last had contact with its range.
    in_contact_at: Mono,
    /// The entries that were left to replay at the last check.
    unreplayed: u64,
}

#[derive(Default)]
struct Progress {
    first_heard_tick: Option<u64>,
    /// A heartbeat carries no more than the follower has acknowledged. The true commit index comes with the append that
    /// follows the response, so `leader_commit` counts only once the leader was heard in a later tick, too. A follower that
    /// needs a snapshot gets no append, and only its leader knows that it is behind.
    is_commit_known: bool,
    leader_commit: u64,
    /// `leader_commit` at the previous check.
    target: Option<u64>,
}

impl CatchUp {
    pub fn new(now: Mono) -> CatchUp {
        CatchUp { pending: BTreeMap::new(), tracked: BTreeSet::new(), in_contact_at: now, unreplayed: 0 }
    }

    pub fn heard_leader(&mut self, range: RangeId, commit: u64, tick: u64, now: Mono) {
        self.in_contact_at = now;
        if let Some(progress) = self.pending.get_mut(&range) {
            progress.is_commit_known |= *progress.first_heard_tick.get_or_insert(tick) < tick;
            progress.leader_commit = progress.leader_commit.max(commit);
        }
    }

    /// Marks every replica that may be behind as not caught up.
    pub fn restart(&mut self, shared: &Shared, peers: &Peers) {
        self.tracked = peers.iter().filter(|(_, peer)| may_be_behind(peer)).map(|(range, _)| *range).collect();
        self.pending = self.tracked.iter().map(|range| (*range, Progress::default())).collect();
        self.in_contact_at = shared.env.now();
        self.publish(shared, peers);
    }

    pub fn tick(&mut self, shared: &Shared, peers: &Peers, tick: u64, now: Mono) {
        if now.since(self.in_contact_at) > shared.env.knobs().node_expiry {
            return self.restart(shared, peers);
        }
        if !tick.is_multiple_of(CHECK_TICKS) {
            return;
        }
        let mut voters = peers.values().filter(|peer| shares_a_quorum(peer)).peekable();
        if voters.peek().is_none() || voters.any(needs_no_leader) {
            self.in_contact_at = now;
        }
        if !self.pending.is_empty() {
            let new = peers.iter().filter(|(range, peer)| shares_a_quorum(peer) && self.tracked.insert(**range));
            self.pending.extend(new.map(|(range, _)| (*range, Progress::default())));
        }
        self.pending.retain(|range, progress| {
            peers.get(range).is_some_and(|peer| may_be_behind(peer) && !progress.check(peer))
        });
        self.publish(shared, peers);
    }

    fn publish(&mut self, shared: &Shared, peers: &Peers) {
        let unreplayed: u64 = peers.values().map(|peer| peer.opened_at.saturating_sub(peer.applied.index)).sum();
        if std::mem::replace(&mut self.unreplayed, unreplayed) != unreplayed {
            *shared.replayed_at.lock() = Some(shared.env.now());
        }
        shared.replicas_catching_up.store(self.pending.len(), Ordering::Relaxed);
    }
}

impl Progress {
    fn check(&mut self, peer: &Peer) -> bool {
        let target = std::mem::replace(&mut self.target, self.is_commit_known.then_some(self.leader_commit));
        needs_no_leader(peer) || target.is_some_and(|target| peer.is_initialized() && peer.applied.index >= target)
    }
}

/// Whether the replica is a member that has peers, or a log to replay that may add some.
fn may_be_behind(peer: &Peer) -> bool {
    let replicas = &peer.descriptor().replicas;
    replicas.iter().any(|member| member.replica == peer.replica.id)
        && (replicas.len() > 1 || peer.applied.index < peer.opened_at)
        && !matches!(peer.halted, Some(Halt::Defect))
}

/// Whether the replica is one of several voters. A damaged one never catches up: it is replaced.
fn shares_a_quorum(peer: &Peer) -> bool {
    let voters = || peer.descriptor().replicas.iter().filter(|replica| replica.role == ReplicaRole::Voter);
    voters().any(|voter| voter.replica == peer.replica.id)
        && voters().count() > 1
        && !matches!(peer.halted, Some(Halt::Defect))
}

/// A leader needs a quorum to stay one, and a replica sleeps only with the whole log and while its leader's node is heard.
fn needs_no_leader(peer: &Peer) -> bool {
    peer.is_asleep() || peer.replica.leads()
}
