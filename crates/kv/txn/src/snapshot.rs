//! Snapshots: the committed versions and the own writes that a read sees.
//!
//! A snapshot is a value that each read is given, so statements can nest. A function or trigger takes a snapshot of its
//! own with [`Transaction::nested_snapshot`], and the outer statement keeps reading with the one that it has.

use std::collections::BTreeSet;
use std::sync::Arc;

use keyspace::{Key, Timestamp};
use smallvec::SmallVec;

use crate::transaction::{Core, State};
use crate::{Isolation, Transaction, TxnResult};

/// Orders the writes of a transaction, like PostgreSQL's command id. Each statement, nested statement and savepoint starts
/// a new command.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Default)]
pub struct CommandId(pub u64);

impl CommandId {
    pub(crate) const MAX: CommandId = CommandId(u64::MAX);
    /// The command of a transaction before its first statement.
    pub(crate) const FIRST: CommandId = CommandId(1);
}

/// What a read sees.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Snapshot {
    /// Versions committed at or below this timestamp are visible. A SERIALIZABLE transaction that has refreshed its reads
    /// uses its newer read timestamp instead, at which the earlier reads have the same results.
    pub timestamp: Timestamp,
    /// The transaction's own writes are visible if they were made before this command.
    pub command: CommandId,
}

impl Snapshot {
    /// The same snapshot with all of the transaction's writes visible, for uniqueness and foreign key checks.
    #[must_use]
    pub fn with_own_writes(self) -> Snapshot {
        Snapshot { command: CommandId::MAX, ..self }
    }
}

/// Keeps a snapshot usable while later commands overwrite the same keys. Without it the write buffer discards the
/// intermediate versions that only this snapshot sees.
pub struct RegisteredSnapshot {
    core: Arc<Core>,
    snapshot: Snapshot,
}

impl RegisteredSnapshot {
    pub(crate) fn new(core: Arc<Core>, snapshot: Snapshot) -> RegisteredSnapshot {
        core.state.lock().boundaries.snapshots.push(snapshot.command);
        RegisteredSnapshot { core, snapshot }
    }

    pub fn get(&self) -> Snapshot {
        self.snapshot
    }
}

impl Drop for RegisteredSnapshot {
    fn drop(&mut self) {
        let snapshots = &mut self.core.state.lock().boundaries.snapshots;
        let position = snapshots.iter().rposition(|command| *command == self.snapshot.command);
        snapshots.swap_remove(position.expect("the snapshot was registered when it was created"));
    }
}

/// Which command was the first to write a key after a snapshot was taken.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WrittenBy {
    /// The statement that has the snapshot.
    ThisCommand,
    /// Another statement, such as one in a trigger or a volatile function.
    LaterCommand,
}

impl Transaction {
    /// The transaction's read timestamp and its current command. A statement takes it once, after
    /// [`Transaction::begin_statement`] or [`Transaction::restart_statement`]: a later call may see the statement's own writes.
    pub fn snapshot(&self) -> Snapshot {
        self.core().state.lock().snapshot()
    }

    /// Registers a snapshot that was just taken, for a statement that may run nested statements or stay open as a cursor.
    pub fn register(&self, snapshot: Snapshot) -> RegisteredSnapshot {
        RegisteredSnapshot::new(self.core().clone(), snapshot)
    }

    /// Starts a nested statement. Its snapshot sees all writes so far, and under READ COMMITTED has a fresh timestamp.
    /// The outer statement's snapshot, scans and restart point do not change.
    pub async fn nested_snapshot(&self) -> TxnResult<RegisteredSnapshot> {
        let core = self.core();
        let fresh = match core.isolation {
            Isolation::ReadCommitted if !core.historic => Some(core.client.fresh().await?.at),
            _ => None,
        };
        let snapshot = {
            let mut state = core.state.lock();
            let command = state.next_command();
            if let Some(fresh) = fresh {
                // `state.stamp` stays, so the commit still checks the schema from the outer statement's timestamp on.
                state.raise_commit_floor(fresh);
                state.nested_timestamp = state.nested_timestamp.max(fresh);
            }
            Snapshot { timestamp: fresh.unwrap_or(state.stamp.at), command }
        };
        Ok(self.register(snapshot))
    }

    /// True if the snapshot's timestamp was fetched while the current top-level statement was running.
    pub fn is_fresh(&self, snapshot: Snapshot) -> bool {
        let core = self.core();
        let state = core.state.lock();
        let is_current = core.read_timestamp(&state, snapshot) >= state.stamp.at;
        is_current && state.fetched_for == state.statements_begun && !state.has_adopted && !core.historic
    }

    /// Reports a write to `key` that `snapshot` does not see, as PostgreSQL's `TM_SelfModified` does. It sends no request.
    pub fn written_since(&self, snapshot: Snapshot, key: &Key) -> TxnResult<Option<WrittenBy>> {
        let author = self.core().state.lock().buffer.first_author_since(key, snapshot.command)?;
        Ok(author
            .map(|author| if author == snapshot.command { WrittenBy::ThisCommand } else { WrittenBy::LaterCommand }))
    }
}

impl Core {
    /// The timestamp at which a read with `snapshot` is sent.
    pub(crate) fn read_timestamp(&self, state: &State, snapshot: Snapshot) -> Timestamp {
        match self.isolation {
            // The whole read set is refreshed from one timestamp.
            Isolation::Serializable => state.stamp.at,
            Isolation::ReadCommitted | Isolation::RepeatableRead => snapshot.timestamp,
        }
    }
}

/// The commands at which the write buffer's state can still be read or restored.
#[derive(Debug, Default)]
pub(crate) struct Boundaries {
    /// The first command of the running top-level statement, which is its restart point.
    pub statement: CommandId,
    pub savepoints: BTreeSet<CommandId>,
    snapshots: SmallVec<[CommandId; 4]>,
}

impl Boundaries {
    pub fn new() -> Boundaries {
        Boundaries { statement: CommandId::FIRST, ..Boundaries::default() }
    }

    /// True if a snapshot or a rollback can expose a write of command `older` without the write of command `newer`.
    pub fn separates(&self, older: CommandId, newer: CommandId) -> bool {
        let between = CommandId(older.0 + 1)..=newer;
        between.contains(&self.statement)
            || self.snapshots.iter().any(|command| between.contains(command))
            || self.savepoints.range(between).next().is_some()
    }
}
