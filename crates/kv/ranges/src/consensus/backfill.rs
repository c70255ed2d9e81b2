//! Lets the caller decide when a leader reads old entries from disk for a follower. By itself, raft reads a whole window of
//! messages in one step.

use keyspace::ReplicaId;
use raft::Progress;

use super::Consensus;

/// One append of entries that were read from disk.
pub struct SentEntries {
    to: ReplicaId,
    first: u64,
    last: u64,
    pub bytes: usize,
}

impl Consensus {
    /// From now on only [`Consensus::backfill`] sends entries that are no longer in memory.
    pub fn pace_backfill(&mut self) {
        self.raft.mut_store().allow_backfill(false);
    }

    /// The followers that wait for entries from disk, if raft has tried to send some since the last call.
    pub fn take_backfill_requests(&mut self) -> Vec<ReplicaId> {
        if !self.raft.mut_store().take_backfill_wanted() {
            return Vec::new();
        }
        self.peers().into_keys().filter(|follower| self.needs_backfill(*follower)).collect()
    }

    /// Sends one append from disk. `None` if the follower needs none or must respond first.
    pub fn backfill(&mut self, to: ReplicaId) -> Option<SentEntries> {
        if !self.needs_backfill(to) {
            return None;
        }
        let position = self.raft.raft.msgs.len();
        self.raft.mut_store().allow_backfill(true);
        self.deferred(|raft| raft.raft.send_append(to.0));
        self.pace_backfill();
        let entries = &self.raft.raft.msgs.get(position)?.entries;
        let bytes = entries.iter().map(|entry| entry.data.len()).sum();
        Some(SentEntries { to, first: entries.first()?.index, last: entries.last()?.index, bytes })
    }

    /// True until the follower has acknowledged the entries, or has asked for earlier ones.
    pub fn is_in_flight(&self, sent: &SentEntries) -> bool {
        self.progress(sent.to).is_some_and(|progress| progress.matched < sent.last && progress.next_idx >= sent.first)
    }

    fn needs_backfill(&self, follower: ReplicaId) -> bool {
        let log = self.raft.store().log();
        self.progress(follower).is_some_and(|progress| !progress.is_paused() && log.must_be_read(progress.next_idx))
    }

    fn progress(&self, follower: ReplicaId) -> Option<&Progress> {
        self.raft.raft.prs().get(follower.0).filter(|_| self.is_leader())
    }
}
