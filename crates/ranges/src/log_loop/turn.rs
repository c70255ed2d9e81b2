//! One turn of the log loop: poll raft, write the logs, send messages, sync, apply.

use env::{Mono, moment};
use keyspace::{RangeId, ReplicaId};
use storage::{Batch, Durability};

use super::LogLoop;
use super::sync_pipeline::{SyncGroup, Unsynced};
use crate::consensus::{Output, RaftMessage, vote_in};

impl LogLoop {
    pub(super) fn turn(&mut self) -> storage::Result<()> {
        let mut log = Batch::new();
        // Read before any message of this turn is sent, because leases start here.
        let now = self.shared.env.now();
        for range in std::mem::take(&mut self.dirty) {
            self.poll(range, now, &mut log);
        }
        let has_truncated = self.truncate_logs(&mut log)?;
        if !log.is_empty() {
            self.shared.engine.write(&log, Durability::Logged)?;
            moment!(&self.shared.env, "proposed");
        }
        if has_truncated {
            self.reclaim_space();
        }
        self.send();
        // A sync on another thread runs beside the apply; one on this thread follows it.
        if !self.syncs_inline() {
            self.begin_sync()?;
        }
        self.apply()?;
        self.begin_sync()?;
        self.flush_if_due();
        Ok(())
    }

    fn poll(&mut self, range: RangeId, now: Mono, log: &mut Batch) {
        let Some(peer) = self.peers.get_mut(&range) else { return };
        peer.propose_queued();
        if peer.halted.is_some() {
            return;
        }
        peer.advance_transfer(self.shared.env.knobs(), self.shared.cluster_version());
        peer.ask_for_confirmation(now);
        match peer.consensus.poll(log) {
            Ok(None) => {}
            Ok(Some(output)) => {
                // Poll it again in the next turn, after the new inputs.
                self.dirty.insert(range);
                self.take_output(range, now, output, log);
            }
            Err(defect) => self.quarantine(range, &defect),
        }
    }

    fn take_output(&mut self, range: RangeId, now: Mono, output: Output, log: &mut Batch) {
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
        if let Some(standing) = standing {
            self.new_standing(range, standing);
        }
        if let (Some(term), Some(peer)) = (transfers_in, self.peers.get_mut(&range)) {
            peer.forfeit_lease(term);
        }
        self.enqueue_raft(range, messages, outgoing);
        let Some(peer) = self.peers.get_mut(&range) else { return };
        let replica = peer.replica.id;
        for context in reads {
            peer.confirmed(context, now);
        }
        if !entries.is_empty() {
            peer.unapplied.extend(entries);
            self.to_apply.insert(range);
        }
        let installing = snapshot.map(|at| self.accept_snapshot(range, at, log));
        let waits = must_sync || self.syncs.holds(range);
        if !waits {
            // Neither this output nor an earlier one waits for a sync.
            self.persisted(range, replica, number);
            return self.enqueue_raft(range, after_sync, Vec::new());
        }
        let unsynced = Unsynced { replica, number, after_sync, snapshot: installing.flatten() };
        self.syncs.add(range, unsynced, entries_to_sync);
    }

    /// Whether the loop's own thread does the next sync.
    fn syncs_inline(&self) -> bool {
        let few = self.syncs.waiting_entries() <= self.shared.env.knobs().inline_sync_entries;
        let alone = |range| self.peers.get(&range).is_none_or(|peer| peer.consensus.is_sole_voter());
        self.is_replaying() || few && self.syncs.waiting_ranges().all(alone)
    }

    /// Starts a sync of everything written since the last one began, unless a sync is running.
    fn begin_sync(&mut self) -> storage::Result<()> {
        let inline = self.syncs_inline();
        let Some((group, entries)) = self.syncs.take_group() else { return Ok(()) };
        self.shared.metrics.entries_synced.inc_by(entries as u64);
        let since = self.shared.env.now();
        if env::sabotage("skip_sync") {
            self.synced(since, group);
        } else if inline {
            self.shared.engine.sync()?;
            self.synced(since, group);
        } else {
            let engine = self.shared.engine.clone();
            self.syncs.start(group, since, Box::pin(self.shared.env.blocking(move || engine.sync())));
        }
        Ok(())
    }

    pub(super) fn synced(&mut self, since: Mono, group: SyncGroup) {
        self.shared.metrics.note_sync(self.shared.env.now().since(since));
        moment!(&self.shared.env, "synced");
        let is_vote = |message: &RaftMessage| vote_in(message).is_some_and(|vote| vote.voter != vote.candidate);
        let voted = group.values().flat_map(|unsynced| &unsynced.after_sync).any(is_vote);
        for (range, Unsynced { replica, number, after_sync, snapshot }) in group {
            self.persisted(range, replica, number);
            self.enqueue_raft(range, after_sync, Vec::new());
            if let Some(installing) = snapshot {
                self.install(range, installing);
            }
        }
        self.send();
        if voted {
            moment!(&self.shared.env, "voted");
        }
    }

    fn persisted(&mut self, range: RangeId, replica: ReplicaId, number: u64) {
        let Some(peer) = self.touch(range).filter(|peer| peer.replica.id == replica) else { return };
        if let Err(defect) = peer.consensus.persisted(number) {
            self.quarantine(range, &defect);
        }
    }
}
