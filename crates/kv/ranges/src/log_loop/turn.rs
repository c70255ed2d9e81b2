//! One turn of the log loop: poll raft, write the logs, send messages, sync, apply.

use env::{Mono, Priority, buggify, moment};
use keyspace::{RangeId, ReplicaId};
use storage::{Batch, Durability};

use super::apply::Applier;
use super::backfill::Backfill;
use super::colocated::Colocated;
use super::lifecycle::Lifecycle;
use super::replicas::Replicas;
use super::snapshot_sender::Transfers;
use super::stepper::Stepper;
use super::sync_pipeline::{SyncGroup, Unsynced};
use super::{election, snapshot, truncate};
use crate::consensus::{Outgoing, Output, RaftMessage, vote_in, withhold_commit};
use crate::peer_message::PeerMessage;

/// The committed entries that a follower collects before it applies them.
const FOLLOWER_APPLY_ENTRIES: usize = 32;

pub struct Turn<'l> {
    pub replicas: &'l mut Replicas,
    pub lifecycle: &'l mut Lifecycle,
    pub colocated: &'l mut Colocated,
    pub applier: &'l mut Applier,
    pub stepper: &'l mut Stepper,
    pub transfers: &'l mut Transfers,
    pub backfill: &'l mut Backfill,
}

impl Turn<'_> {
    pub fn run(&mut self) -> storage::Result<()> {
        let mut log = Batch::new();
        // Read before any message of this turn is sent, because leases start here.
        let now = self.replicas.shared.env.now();
        self.colocated.propose(self.replicas);
        for range in std::mem::take(&mut self.replicas.dirty) {
            self.poll(range, now, &mut log);
        }
        self.colocated.check_polled(self.replicas)?;
        let flush = truncate::truncate_logs(self.replicas, &mut log)?;
        if !log.is_empty() {
            self.replicas.shared.engine.write(&log, Durability::Logged)?;
            moment!(&self.replicas.shared.env, "proposed");
        }
        if let Some(flush) = flush {
            if !flush.frees_space && !self.lifecycle.is_replaying() {
                truncate::reclaim_space(self.replicas);
            }
            for waiter in flush.waiters {
                let _nobody_waits = waiter.send(());
            }
        }
        self.replicas.send();
        // A sync on another thread runs beside the apply. One on this thread follows it only if a proposer may be waiting.
        if !self.syncs_inline() || !self.applier.serves_a_leader(self.replicas) {
            self.begin_sync()?;
        }
        for range in self.applier.apply(self.replicas, self.lifecycle)? {
            self.stepper.deliver_held(self.replicas, range);
        }
        self.begin_sync()?;
        if self.lifecycle.is_replaying() {
            for callback in self.replicas.writer.write_inline(&*self.replicas.shared.engine)? {
                callback(self.replicas);
            }
            // The replicas that have waited for these writes.
            self.replicas.dirty.extend(self.applier.scheduled());
            return Ok(());
        }
        // Only now, so that its changes of a log follow those of this turn.
        self.replicas.writer.start(&self.replicas.shared.env, &self.replicas.shared.engine);
        self.backfill.fetch(self.replicas);
        truncate::flush_if_due(self.replicas);
        Ok(())
    }

    fn poll(&mut self, range: RangeId, now: Mono, log: &mut Batch) {
        let Some(peer) = self.replicas.peers.get_mut(&range) else { return };
        peer.propose_queued();
        if peer.halted.is_some() {
            return peer.check_invariants(self.replicas.shared.env.knobs());
        }
        if self.applier.throttles_replay(peer) {
            return;
        }
        peer.advance_transfer(self.replicas.shared.env.knobs(), self.replicas.shared.cluster_version());
        peer.ask_for_confirmation(now);
        self.backfill.note_requests(peer);
        // The reset of the log must be atomic with the snapshot's marker, which the state writer writes.
        let mut snapshot_log = Batch::new();
        let log = if peer.consensus.holds_snapshot() { &mut snapshot_log } else { log };
        match peer.consensus.poll(log) {
            Ok(None) => peer.check_invariants(self.replicas.shared.env.knobs()),
            Ok(Some(output)) => {
                // Poll it again in the next turn, after the new inputs.
                self.replicas.dirty.insert(range);
                self.take_output(range, now, output, snapshot_log);
            }
            Err(defect) => self.replicas.quarantine(range, &defect),
        }
    }

    fn take_output(&mut self, range: RangeId, now: Mono, output: Output, snapshot_log: Batch) {
        let Output {
            number,
            must_sync,
            standing,
            messages,
            after_sync,
            committed: entries,
            reads,
            snapshot,
            outgoing,
            entries_to_sync,
            transfers_in,
        } = output;
        if let (Some(standing), Some(peer)) = (standing, self.replicas.peers.get_mut(&range)) {
            election::new_standing(&self.replicas.shared, peer, standing);
            self.replicas.has_followers |= peer.has_followers();
        }
        if let (Some(term), Some(peer)) = (transfers_in, self.replicas.peers.get_mut(&range)) {
            peer.forfeit_lease(term);
        }
        self.enqueue_raft(range, messages, outgoing);
        let Some(peer) = self.replicas.peers.get_mut(&range) else { return };
        let replica = peer.replica.id;
        for context in reads {
            peer.confirmed(context, now);
        }
        peer.unapplied.extend(entries);
        // While appends keep arriving, a follower applies several with one write. The next tick ends the wait.
        let is_streaming = entries_to_sync > 0 && !peer.consensus.is_leader();
        if peer.unapplied.len() >= if is_streaming { FOLLOWER_APPLY_ENTRIES } else { 1 } {
            self.applier.schedule(range);
        }
        assert!(snapshot.is_none() == snapshot_log.is_empty(), "raft returns the snapshot that it holds");
        if let Some(at) = snapshot {
            let unsynced = Unsynced { replica, number, after_sync, snapshot: None };
            return snapshot::accept_snapshot(self.replicas, range, at, snapshot_log, unsynced);
        }
        let waits = must_sync || self.replicas.syncs.holds(range);
        if !waits {
            // Neither this output nor an earlier one waits for a sync.
            self.persisted(range, replica, number);
            return self.enqueue_raft(range, after_sync, Vec::new());
        }
        let unsynced = Unsynced { replica, number, after_sync, snapshot: None };
        self.replicas.syncs.add(range, unsynced, entries_to_sync);
    }

    /// True if the loop's own thread does the next sync, which saves two thread switches. A slow disk then blocks the loop, so
    /// no other node may depend on its heartbeats. A replay polls no futures, so it always syncs inline.
    fn syncs_inline(&self) -> bool {
        let Replicas { syncs, peers, shared, has_followers, .. } = &*self.replicas;
        let few = syncs.waiting_entries().max(1) <= shared.env.knobs().inline_sync_entries;
        let alone = |range| peers.get(&range).is_none_or(|peer| peer.consensus.is_sole_voter());
        let is_no_election = || syncs.waiting_entries() > 0 || syncs.waiting_ranges().all(alone);
        self.lifecycle.is_replaying() || few && !has_followers && is_no_election()
    }

    /// Starts a sync of everything written since the last one began, unless a sync is running.
    fn begin_sync(&mut self) -> storage::Result<()> {
        let inline = self.syncs_inline();
        let Some((group, entries)) = self.replicas.syncs.take_group() else { return Ok(()) };
        self.replicas.shared.metrics.entries_synced.inc_by(entries as u64);
        let since = self.replicas.shared.env.now();
        if env::sabotage("skip_sync") {
            self.synced(since, group);
        } else if inline {
            self.replicas.shared.engine.sync()?;
            self.synced(since, group);
        } else {
            let engine = self.replicas.shared.engine.clone();
            let done = self.replicas.shared.env.blocking_at(Priority::Reserved, move || engine.sync());
            self.replicas.syncs.start(group, since, done);
        }
        Ok(())
    }

    pub fn synced(&mut self, since: Mono, group: SyncGroup) {
        self.replicas.shared.metrics.note_sync(self.replicas.shared.env.now().since(since));
        moment!(&self.replicas.shared.env, "synced");
        let is_vote = |message: &RaftMessage| vote_in(message).is_some_and(|vote| vote.voter != vote.candidate);
        let voted = group.values().flat_map(|unsynced| &unsynced.after_sync).any(is_vote);
        for (range, Unsynced { replica, number, after_sync, snapshot }) in group {
            self.persisted(range, replica, number);
            self.enqueue_raft(range, after_sync, Vec::new());
            if let Some(installing) = snapshot {
                snapshot::install(self.replicas, range, installing);
            }
        }
        self.replicas.send();
        if voted {
            moment!(&self.replicas.shared.env, "voted");
        }
    }

    fn persisted(&mut self, range: RangeId, replica: ReplicaId, number: u64) {
        let Some(peer) = self.replicas.touch(range).filter(|peer| peer.replica.id == replica) else { return };
        if let Err(defect) = peer.consensus.persisted(number) {
            self.replicas.quarantine(range, &defect);
        }
    }

    fn enqueue_raft(&mut self, range: RangeId, messages: Vec<RaftMessage>, mut outgoing: Vec<Outgoing>) {
        for mut message in messages {
            let to = ReplicaId(message.to);
            if buggify!(&self.replicas.shared.env, "commit_index_withheld", 0.7) {
                withhold_commit(&mut message);
            }
            if message.snapshot.is_some() {
                let place = outgoing.iter().position(|state| state.to == message.to);
                self.transfers.send_snapshot(
                    self.replicas,
                    range,
                    to,
                    message,
                    place.map(|place| outgoing.swap_remove(place)),
                );
            } else {
                self.replicas.enqueue(range, to, &PeerMessage::Raft(message));
            }
        }
    }
}
