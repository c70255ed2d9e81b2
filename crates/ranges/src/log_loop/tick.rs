//! Raft ticks and periodic housekeeping for the replicas that are awake.

use std::time::Duration;

use env::{Mono, buggify, probe};
use keyspace::RangeId;

use super::LogLoop;
use crate::shared::HOUSEKEEPING_TICKS;

/// How long the heartbeats of transactions are remembered.
const HEARTBEATS_KEPT: Duration = Duration::from_secs(600);

impl LogLoop {
    pub(super) fn tick(&mut self) {
        self.ticks += 1;
        let now = self.shared.env.now();
        let oldest_work = self.syncs.running_since().unwrap_or(now);
        *self.shared.moved_at.lock() = Some(oldest_work);
        if now.since(std::mem::replace(&mut self.ticked_at, now)) > self.shared.env.knobs().election_timeout() / 2 {
            // This node was stalled, so its peers may have started elections.
            self.wake_leaders();
        }
        let stalled = now.since(oldest_work) > self.shared.env.knobs().election_timeout();
        if stalled {
            probe!("stepped_down_on_a_stalled_disk");
            tracing::warn!("a sync takes longer than an election: stepping down where others can lead");
        }
        self.check_write_stall();
        let timing = self.shared.timing();
        if std::mem::replace(&mut self.timing, timing) != timing {
            self.peers.values_mut().for_each(|peer| peer.consensus.set_timing(timing));
        }
        self.early.forget_before(self.ticks.saturating_sub(self.shared.env.knobs().election_ticks));
        let housekeeping = self.ticks.is_multiple_of(HOUSEKEEPING_TICKS);
        if housekeeping {
            self.shared.engine.let_go();
            self.shared.metrics.replicas_awake.set(self.awake.len() as i64);
        }
        let ranges: Vec<RangeId> = self.awake.iter().copied().collect();
        for range in ranges {
            self.tick_peer(range, now, stalled, housekeeping);
        }
        if housekeeping {
            self.check_memberships();
            self.wake_for_returned_nodes();
            self.removals.notify(&mut self.peers, &mut self.outbox, self.ticks);
            self.drop_abandoned_parts(now);
        }
        self.catch_up.tick(&self.shared, &self.peers, self.ticks, now);
        self.exchange_heartbeats();
        self.send();
    }

    fn check_write_stall(&mut self) {
        let chance = if self.is_stalled { 0.8 } else { 0.005 };
        let is_stalled = self.shared.engine.is_stalled() || buggify!(&self.shared.env, "writes_are_stalled", chance);
        match (std::mem::replace(&mut self.is_stalled, is_stalled), is_stalled) {
            (false, true) => tracing::warn!("flushes or compactions are too far behind: postponing writes"),
            (true, false) => tracing::info!("flushes and compactions have caught up: writing again"),
            _ => {}
        }
    }

    fn tick_peer(&mut self, range: RangeId, now: Mono, stalled: bool, housekeeping: bool) {
        let env = self.shared.env.clone();
        let Some(peer) = self.peers.get_mut(&range) else {
            self.awake.remove(&range);
            return;
        };
        if peer.halted.is_some() || peer.awaits_sleepers() {
            return;
        }
        peer.replica.in_flight.expire(now);
        let is_alone =
            peer.consensus.is_leader() && peer.consensus.is_sole_voter() && peer.consensus.peers().is_empty();
        let idle = is_alone && peer.leader_transfer.is_none();
        if !idle {
            let mut outcome = peer.tick(now, &mut |bound| env.random_below(bound));
            peer.renew_lease_if_used(env.knobs().heartbeat_ticks);
            if peer.consensus.misses_a_leader() && outcome.is_ok() && buggify!(&env, "campaigns_early", 0.1) {
                outcome = peer.consensus.campaign(now);
            }
            if let Err(defect) = outcome {
                return self.quarantine(range, &defect);
            }
            if peer.consensus.is_leader() || peer.consensus.has_output() {
                self.dirty.insert(range);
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
                self.enqueue(range, replica, &message);
            }
        }
        if self.ticks % HOUSEKEEPING_TICKS <= 1 {
            self.offer_sleep(range);
        }
    }
}
