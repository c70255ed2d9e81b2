//! The steps of a turn, on a Raft thread or the log loop: take inputs, poll raft, write the logs, send messages, sync.

use env::{buggify, moment};
use keyspace::{RangeId, ReplicaId};
use storage::{Batch, Durability};

use super::colocated::Colocated;
use super::peer::Peer;
use super::replicas::{Replicas, SnapshotRequest};
use super::sync_pipeline::{Unsynced, sync_log};
use super::{apply, election, messages, snapshot};
use crate::consensus::{Outgoing, Output, RaftMessage, vote_in, withhold_commit};
use crate::input::RaftInput;
use crate::knobs;
use crate::peer_message::PeerMessage;

pub struct Turn<'l> {
    pub replicas: &'l mut Replicas,
    pub colocated: &'l mut Colocated,
    /// True while the engine takes no writes.
    pub is_stalled: bool,
    pub is_replaying: bool,
}

impl Turn<'_> {
    pub fn take(&mut self, input: RaftInput) {
        match input {
            RaftInput::Propose(proposal) => self.replicas.propose(proposal, Peer::propose),
            RaftInput::ProposeTogether(group) => self.colocated.add(group),
            RaftInput::Confirm { range, term, reply } => {
                self.replicas.wake_for_read(range);
                if let Some(peer) = self.replicas.touch(range) {
                    peer.confirm(term, reply);
                }
            }
            RaftInput::Messages(envelopes) => {
                self.replicas.shared.inflow.release(&envelopes);
                let now = self.replicas.shared.env.now();
                for envelope in envelopes {
                    messages::receive_raft(self.replicas, envelope, now);
                }
            }
            RaftInput::BroadcastCommit(range) => {
                self.replicas.mark_active(range);
                self.replicas.broadcast_commit(range);
            }
        }
    }

    /// Polls the dirty replicas. Adds the changes of their logs to `log`, for [`Turn::append`].
    pub fn poll_all(&mut self, log: &mut Batch) -> storage::Result<()> {
        self.colocated.propose(self.replicas);
        for range in self.replicas.dirty.take() {
            self.poll(range, log);
        }
        self.colocated.check_polled(self.replicas)
    }

    /// Writes the log and sends the messages that need no sync. The caller applies next, and then calls [`Turn::sync_inline`].
    pub fn append(&mut self, log: &Batch) -> storage::Result<()> {
        if !log.is_empty() {
            self.replicas.shared.engine.write(log, Durability::Logged)?;
            moment!(&self.replicas.shared.env, "proposed");
        }
        self.replicas.syncs.publish();
        self.replicas.send();
        // The sync follows the apply only if a proposer may be waiting.
        if apply::serves_a_leader(self.replicas) { Ok(()) } else { self.sync_inline() }
    }

    /// Syncs everything written since the last sync began, if that may be done within the turn.
    pub fn sync_inline(&mut self) -> storage::Result<()> {
        if self.syncs_inline() != Some(true) {
            return Ok(());
        }
        let Replicas { syncs, shared, .. } = &mut *self.replicas;
        if syncs.begin(shared).is_some() {
            sync_log(&*shared.engine)?;
            syncs.end(shared);
            self.deliver_synced();
            self.replicas.send();
        }
        Ok(())
    }

    /// For the log loop: hands a sync that may not be done within the turn to another thread.
    pub fn start_sync_job(&mut self) {
        if self.syncs_inline() == Some(false) {
            self.replicas.syncs.start_job(&self.replicas.shared);
        }
    }

    /// Keeps only those replicas dirty for which another poll would return an output.
    pub fn settle(&mut self) {
        if self.replicas.dirty.is_empty() {
            return;
        }
        let mut dirty = std::mem::take(&mut self.replicas.dirty);
        dirty.retain(|range| {
            let Some(peer) = self.prepare(range) else { return false };
            let has_output = peer.consensus.has_output();
            if !has_output {
                peer.check_invariants();
            }
            has_output
        });
        self.replicas.dirty = dirty;
    }

    /// Passes what is queued for a replica to its raft. Returns `None` if it must not be polled.
    fn prepare(&mut self, range: RangeId) -> Option<&mut Peer> {
        let peer = self.replicas.peers.get_mut(&range)?;
        peer.propose_queued();
        if peer.halted.is_some() {
            peer.check_invariants();
            return None;
        }
        if !self.is_stalled && apply::throttles_replay(peer) {
            return None;
        }
        if !peer.consensus.is_applying() {
            let shared = &self.replicas.shared;
            peer.advance_transfer(shared.env.knobs(), shared.cluster_version(), shared.disk_speed.is_slow(shared.node));
        }
        peer.ask_for_confirmation();
        for follower in peer.consensus.take_backfill_requests() {
            self.replicas.backfill_requests.extend(peer.node_of(follower).map(|node| (node, range, follower)));
        }
        Some(peer)
    }

    fn poll(&mut self, range: RangeId, log: &mut Batch) {
        let Some(peer) = self.prepare(range) else { return };
        // The reset of the log must be atomic with the snapshot's marker, which the state writer writes.
        let mut snapshot_log = Batch::new();
        let log = if peer.consensus.holds_snapshot() { &mut snapshot_log } else { log };
        match peer.consensus.poll(log) {
            Ok(None) => peer.check_invariants(),
            Ok(Some(output)) => {
                // Poll it again in the next turn, after the new inputs.
                self.replicas.dirty.insert(range);
                self.take_output(range, output, snapshot_log);
            }
            Err(defect) => self.replicas.quarantine(range, &defect),
        }
    }

    fn take_output(&mut self, range: RangeId, output: Output, snapshot_log: Batch) {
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
            to_sync,
            transfers_in,
        } = output;
        if let (Some(standing), Some(peer)) = (standing, self.replicas.peers.get_mut(&range)) {
            election::new_standing(&self.replicas.shared, peer, standing);
            self.replicas.has_followers |= peer.has_followers();
        }
        if let (Some(term), Some(peer)) = (transfers_in, self.replicas.peers.get_mut(&range)) {
            peer.forfeit_lease(term);
        }
        if !messages.is_empty() {
            self.enqueue_raft(range, messages, outgoing);
        }
        let Some(peer) = self.replicas.peers.get_mut(&range) else { return };
        let replica = peer.replica.id;
        for context in reads {
            peer.confirmed(context);
        }
        peer.unapplied.extend(entries);
        // While appends keep arriving, a follower applies several with one write. The next tick ends the wait.
        let is_streaming = to_sync.entries > 0 && !peer.consensus.is_leader();
        if peer.unapplied.len() >= if is_streaming { knobs::FOLLOWER_APPLY_ENTRIES.get() } else { 1 } {
            self.replicas.to_apply.insert(range);
        }
        assert!(snapshot.is_none() == snapshot_log.is_empty(), "raft returns the snapshot that it holds");
        if let Some(at) = snapshot {
            let unsynced = Unsynced { replica, number, after_sync, snapshot: None };
            return snapshot::accept_snapshot(self.replicas, range, at, snapshot_log, unsynced);
        }
        if !must_sync && after_sync.is_empty() {
            return;
        }
        if !must_sync && !self.replicas.syncs.holds(range) {
            // The writes of all earlier outputs are durable.
            return self.enqueue_raft(range, after_sync, Vec::new());
        }
        let unsynced = Unsynced { replica, number, after_sync, snapshot: None };
        self.replicas.syncs.add(range, unsynced, to_sync);
    }

    /// True if this thread may do the next sync while it holds its replicas, and `None` if no sync is due. A slow disk then delays
    /// the ticks, so no other node may depend on its heartbeats. A replay polls no futures, so it always syncs inline.
    fn syncs_inline(&self) -> Option<bool> {
        let Replicas { syncs, peers, shared, has_followers, .. } = &*self.replicas;
        let (weight, are_alone) =
            syncs.inspect_due(|range| peers.get(range).is_some_and(|peer| peer.consensus.is_sole_voter()))?;
        let few = weight.max(1) <= shared.env.knobs().inline_sync_entries;
        let is_no_election = weight > 0 || are_alone;
        Some(self.is_replaying || few && !has_followers && is_no_election && !shared.disk_speed.was_last_sync_slow())
    }

    /// Lets the synced outputs of this thread's replicas take effect. A turn begins with this, and sends their messages with its own.
    pub fn deliver_synced(&mut self) {
        let Replicas { syncs, peers, .. } = &mut *self.replicas;
        let group = syncs.take_synced(|range| peers.contains(range));
        if group.is_empty() {
            return;
        }
        let is_vote = |message: &RaftMessage| vote_in(message).is_some_and(|vote| vote.voter != vote.candidate);
        let voted = group.iter().flat_map(|(_, unsynced)| &unsynced.after_sync).any(is_vote);
        for (range, Unsynced { replica, number, after_sync, snapshot }) in group {
            self.persisted(range, replica, number);
            self.enqueue_raft(range, after_sync, Vec::new());
            if let Some(installing) = snapshot {
                snapshot::install(self.replicas, range, installing);
            }
        }
        if voted {
            self.replicas.send();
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
                let state = place.map(|place| outgoing.swap_remove(place));
                self.replicas.snapshot_requests.push(SnapshotRequest { range, message, state });
            } else {
                self.replicas.enqueue(range, to, &PeerMessage::Raft(message));
            }
        }
    }
}
