//! Takes new entries, snapshots and committed entries from raft, and reports back which of them are durable.
//!
//! This replaces raft's `Ready`, which copies each entry once for the log and again when it is committed. Here an entry moves into
//! the log, and its [`Committed`] shares the bytes. So `RawNode::ready` and the methods that go with it must never be called.

use std::collections::VecDeque;

use raft::prelude::{Entry, EntryType, HardState};
use raft::util::entry_approximate_size;
use storage::{Batch, LogEntry};

use super::log::{LogStorage, command_in, from_conf_state, from_log};
use super::messages::decode_change;
use super::{Committed, Content, Defect, MemberChange, Output, SnapshotAt, entry_weight};

type Raft = raft::Raft<LogStorage>;

const APPLY_BYTES_PER_POLL: u64 = 4 << 20;

pub struct Handoff {
    /// Raft's hard state at the last poll.
    hard_state: HardState,
    /// The last index that was returned as committed, or that a snapshot includes.
    committed: u64,
    /// The outputs whose log writes are not durable yet, in order.
    unpersisted: VecDeque<Unpersisted>,
    /// The last term in which this replica has proposed commands.
    proposed_in: u64,
    /// The size of those that were not returned as committed yet.
    uncommitted_bytes: usize,
}

struct Unpersisted {
    number: u64,
    snapshot_index: Option<u64>,
    /// The index and the term.
    last_entry: Option<(u64, u64)>,
}

impl Handoff {
    pub fn new(raft: &Raft, applied: u64) -> Handoff {
        Handoff {
            hard_state: raft.hard_state(),
            committed: applied,
            unpersisted: VecDeque::new(),
            proposed_in: 0,
            uncommitted_bytes: 0,
        }
    }

    /// Appends commands to the log of a leader that accepts proposals.
    pub fn propose(&mut self, raft: &mut Raft, commands: impl Iterator<Item = Vec<u8>>) {
        (self.uncommitted_bytes, self.proposed_in) = (self.uncommitted_bytes(raft), raft.term);
        let first = raft.raft_log.last_index() + 1;
        let unstable = &mut raft.raft_log.unstable;
        assert!(unstable.offset + unstable.entries.len() as u64 == first, "the unstable entries end the log");
        for (index, data) in (first..).zip(commands) {
            self.uncommitted_bytes += data.len();
            let entry = Entry { term: self.proposed_in, index, data, ..Entry::default() };
            unstable.entries_size += entry_approximate_size(&entry);
            unstable.entries.push(entry);
        }
    }

    /// The size of the commands that were proposed in raft's current term, and not returned as committed yet.
    pub fn uncommitted_bytes(&self, raft: &Raft) -> usize {
        if self.proposed_in == raft.term { self.uncommitted_bytes } else { 0 }
    }

    /// True if raft's log or hard state has changed since the last poll, or more entries are committed.
    pub fn has_changes(&self, raft: &Raft) -> bool {
        let log = &raft.raft_log;
        !log.unstable.entries.is_empty()
            || log.unstable.snapshot.is_some()
            || raft.hard_state() != self.hard_state
            || log.has_next_entries_since(self.committed)
    }

    /// Moves raft's new snapshot and entries to the log and to `batch`, and describes them in `output`.
    pub fn take_unstable(&mut self, raft: &mut Raft, output: &mut Output, batch: &mut Batch) {
        let before = std::mem::replace(&mut self.hard_state, raft.hard_state());
        output.must_sync |= (before.term, before.vote) != (raft.term, raft.vote);
        let raft::RaftLog { store, unstable, .. } = &mut raft.raft_log;
        if let Some(snapshot) = unstable.snapshot.take() {
            let metadata = snapshot.get_metadata();
            assert!(self.committed <= metadata.index, "a snapshot includes all entries that were returned");
            self.committed = metadata.index;
            store.log_mut().reset(metadata.index, metadata.term, batch);
            store.set_members(from_conf_state(metadata.get_conf_state()));
            output.snapshot = Some(SnapshotAt { index: metadata.index, term: metadata.term });
        }
        let last_entry = unstable.entries.last().map(|entry| (entry.index, entry.term));
        unstable.offset += unstable.entries.len() as u64;
        unstable.entries_size = 0;
        for entry in unstable.entries.drain(..) {
            output.to_sync.entries += 1;
            output.to_sync.weight += entry_weight(entry.data.len());
            store.append(entry, batch);
        }
        let snapshot_index = output.snapshot.map(|at| at.index);
        if snapshot_index.is_some() || last_entry.is_some() {
            output.must_sync = true;
            self.unpersisted.push_back(Unpersisted { number: output.number, snapshot_index, last_entry });
        }
    }

    /// Adds the next entries that are both committed and durable here to `output`.
    pub fn take_committed(&mut self, raft: &Raft, output: &mut Output) -> Result<(), Defect> {
        let (last, log) = (raft.raft_log.committed.min(raft.raft_log.persisted), raft.store().log());
        let indexes = log.first_index().max(self.committed + 1)..last + 1;
        if indexes.is_empty() {
            return Ok(());
        }
        let take = |entry: &LogEntry| -> Result<(), Defect> {
            output.committed.push(self.commit(entry)?);
            Ok(())
        };
        if let Some(mut cached) = log.cached_entries(indexes.clone(), APPLY_BYTES_PER_POLL) {
            return cached.try_for_each(take);
        }
        log.entries(indexes, APPLY_BYTES_PER_POLL).map_err(unreadable)?.iter().try_for_each(take)
    }

    fn commit(&mut self, entry: &LogEntry) -> Result<Committed, Defect> {
        self.committed = entry.index;
        let Some(command) = command_in(entry) else { return without_command(from_log(entry).map_err(unreadable)?) };
        if entry.term == self.proposed_in {
            self.uncommitted_bytes = self.uncommitted_bytes.saturating_sub(command.len());
        }
        Ok(Committed { index: entry.index, term: entry.term, content: Content::Command(entry.data.clone()) })
    }

    /// Tells raft that the outputs up to `number` are durable.
    pub fn persisted(&mut self, raft: &mut Raft, number: u64) {
        let (mut snapshot_index, mut last_entry) = (None, None);
        while self.unpersisted.front().is_some_and(|output| output.number <= number)
            && let Some(output) = self.unpersisted.pop_front()
        {
            if output.snapshot_index.is_some() {
                // A snapshot replaces the earlier entries.
                (snapshot_index, last_entry) = (output.snapshot_index, None);
            }
            last_entry = output.last_entry.or(last_entry);
        }
        if let Some(index) = snapshot_index {
            raft.on_persist_snap(index);
        }
        if let Some((index, term)) = last_entry {
            raft.on_persist_entries(index, term);
        }
    }
}

/// Converts one of raft's empty entries, or a change of the members.
fn without_command(entry: Entry) -> Result<Committed, Defect> {
    let content = match entry.entry_type() {
        EntryType::EntryNormal => Content::Empty,
        EntryType::EntryConfChangeV2 | EntryType::EntryConfChange => {
            let change = MemberChange(Box::new(decode_change(&entry.data).map_err(unreadable)?));
            Content::Members { change, command: entry.context.into() }
        }
    };
    Ok(Committed { index: entry.index, term: entry.term, content })
}

fn unreadable(error: impl std::fmt::Display) -> Defect {
    Defect::Unreadable(error.to_string())
}
