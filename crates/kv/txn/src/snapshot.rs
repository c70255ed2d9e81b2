//! Snapshots: the committed versions and the own writes that a read sees.
//!
//! A snapshot is a value that each read is given, so statements can nest. A function or trigger takes a snapshot of its
//! own with `Transaction::nested_snapshot`, and the outer statement keeps reading with the one that it has.

use std::collections::BTreeSet;

use keyspace::Timestamp;
use smallvec::SmallVec;

use crate::lazy::Lazy;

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

    /// The same snapshot with none of the transaction's writes visible.
    #[must_use]
    pub fn without_own_writes(self) -> Snapshot {
        Snapshot { command: CommandId::FIRST, ..self }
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

/// The commands at which the write buffer's state can still be read or restored.
#[derive(Debug, Default)]
pub(crate) struct Boundaries {
    /// The first command of the statement that can restart, which is usually the top-level one.
    pub statement: CommandId,
    pub savepoints: Lazy<BTreeSet<CommandId>>,
    pub snapshots: SmallVec<[CommandId; 4]>,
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
