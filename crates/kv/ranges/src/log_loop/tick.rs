//! Raft ticks and periodic housekeeping for the replicas that are awake.

use std::time::Duration;

use env::{Mono, buggify, probe};
use keyspace::RangeId;

use super::peer::Peer;
use super::replicas::Replicas;
use super::sleep;
use crate::shared::HOUSEKEEPING_TICKS;

/// How long the heartbeats of transactions are remembered.
const HEARTBEATS_KEPT: Duration = Duration::from_secs(600);

pub struct Ticker {
    ticked_at: Mono,
}

impl Ticker {
    pub fn new(now: Mono) -> Ticker {
        Ticker { ticked_at: now }
    }

    pub fn tick(&mut self, replicas: &mut Replicas, now: Mono) {
        replicas.ticks += 1;
        replicas.ranking.tick();
        replicas.has_followers = replicas.peers.values().any(Peer::has_followers);
        let oldest_work = replicas.syncs.running_since().unwrap_or(now);
        *replicas.shared.moved_at.lock() = Some(oldest_work.min(replicas.writer.running_since().unwrap_or(now)));
        if now.since(std::mem::replace(&mut self.ticked_at, now)) > replicas.shared.env.knobs().election_timeout() / 2 {
            // This node was stalled, so its peers may have started elections.
            sleep::wake_leaders(replicas);
        }
        let stalled = now.since(oldest_work) > replicas.shared.env.knobs().election_timeout();
        if stalled {
            probe!("stepped_down_on_a_stalled_disk");
            tracing::warn!("a sync takes longer than an election: stepping down where others can lead");
        }
        let housekeeping = replicas.ticks.is_multiple_of(HOUSEKEEPING_TICKS);
        if housekeeping {
            replicas.shared.metrics.replicas_awake.set(replicas.awake.len() as i64);
        }
        let ranges: Vec<RangeId> = replicas.awake.iter().copied().collect();
        for range in ranges {
            tick_peer(replicas, range, now, stalled, housekeeping);
        }
    }
}

fn tick_peer(replicas: &mut Replicas, range: RangeId, now: Mono, stalled: bool, housekeeping: bool) {
    let env = replicas.shared.env.clone();
    let Some(peer) = replicas.peers.get_mut(&range) else {
        replicas.awake.remove(&range);
        return;
    };
    if peer.halted.is_some() || peer.awaits_sleepers() {
        return;
    }
    peer.replica.in_flight.expire(now);
    let is_alone = peer.consensus.is_leader() && peer.consensus.is_sole_voter() && peer.consensus.peers().is_empty();
    let idle = is_alone && peer.leader_transfer.is_none();
    if !idle {
        let mut outcome = peer.tick(now, &mut |bound| env.random_below(bound));
        if peer.renew_lease_if_used() && !replicas.shared.has_node_leases() {
            peer.mark_active();
        }
        if peer.consensus.misses_a_leader() && outcome.is_ok() && buggify!(&env, "campaigns_early", 0.1) {
            outcome = peer.consensus.campaign(now);
        }
        if let Err(defect) = outcome {
            return replicas.quarantine(range, &defect);
        }
        if peer.consensus.is_leader() || peer.consensus.has_output() {
            replicas.dirty.insert(range);
        }
    }
    if stalled && !peer.consensus.is_sole_voter() {
        peer.void_lease();
        peer.consensus.step_down();
    }
    if housekeeping {
        let silence = env.knobs().election_ticks;
        peer.note_caught_up(silence);
        peer.forget_left_locks();
        peer.replica.records.forget_older_than(HEARTBEATS_KEPT, now);
        for (replica, message) in peer.introductions(silence) {
            replicas.enqueue(range, replica, &message);
        }
    }
    if replicas.ticks % HOUSEKEEPING_TICKS <= 1 {
        sleep::offer_sleep(replicas, range);
    }
}
