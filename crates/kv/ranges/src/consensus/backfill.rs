//! Lets the caller pace the reads of old entries from disk for a lagging follower. Left alone, raft would read a whole
//! window of messages in one step.

use std::ops::Range;

use keyspace::ReplicaId;
use raft::Progress;
use storage::{LogEntry, LogStore};

use super::{Consensus, ENTRY_BYTES_PER_MESSAGE};

/// The entries that a follower needs next. They are valid as long as the term, because a leader never replaces an entry.
pub struct WantedEntries {
    pub to: ReplicaId,
    range: u64,
    term: u64,
    indexes: Range<u64>,
}

impl WantedEntries {
    /// Reads as many as fit into one append. It may block.
    pub fn read(&self, logs: &dyn LogStore) -> storage::Result<Vec<LogEntry>> {
        logs.entries(self.range, self.indexes.clone(), ENTRY_BYTES_PER_MESSAGE)
    }
}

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
        self.raft.mut_store().pace_backfill();
    }

    /// The followers that wait for entries from disk, if raft has tried to send some since the last call.
    pub fn take_backfill_requests(&mut self) -> Vec<ReplicaId> {
        if !self.raft.mut_store().take_backfill_wanted() {
            return Vec::new();
        }
        self.peers().into_keys().filter(|follower| self.wanted_entries(*follower).is_some()).collect()
    }

    /// `None` if the follower needs no entries from disk, or must respond first.
    pub fn wanted_entries(&self, to: ReplicaId) -> Option<WantedEntries> {
        let log = self.raft.store().log();
        let takes_entries =
            |progress: &&Progress| !progress.is_paused() && progress.pending_request_snapshot == raft::INVALID_INDEX;
        let next = self.progress(to).filter(takes_entries)?.next_idx;
        let indexes = next..log.first_cached_index();
        log.must_be_read(next).then(|| WantedEntries { to, range: log.range(), term: self.term(), indexes })
    }

    /// Sends the result of [`WantedEntries::read`], if it is still wanted. After a failed read raft tries a snapshot.
    pub fn backfill(&mut self, wanted: &WantedEntries, read: storage::Result<Vec<LogEntry>>) -> Option<SentEntries> {
        let to = wanted.to;
        self.wanted_entries(to).filter(|now| (now.term, now.indexes.start) == (wanted.term, wanted.indexes.start))?;
        let position = self.raft.raft.msgs.len();
        self.raft.mut_store().set_fetched(Some(read));
        self.deferred(|raft| raft.raft.send_append(to.0));
        self.raft.mut_store().set_fetched(None);
        let entries = &self.raft.raft.msgs.get(position)?.entries;
        let bytes = entries.iter().map(|entry| entry.data.len()).sum();
        Some(SentEntries { to, first: entries.first()?.index, last: entries.last()?.index, bytes })
    }

    /// True until the follower has acknowledged the entries, or has asked for earlier ones.
    pub fn is_in_flight(&self, sent: &SentEntries) -> bool {
        self.progress(sent.to).is_some_and(|progress| progress.matched < sent.last && progress.next_idx >= sent.first)
    }

    fn progress(&self, follower: ReplicaId) -> Option<&Progress> {
        self.raft.raft.prs().get(follower.0).filter(|_| self.is_leader())
    }
}
