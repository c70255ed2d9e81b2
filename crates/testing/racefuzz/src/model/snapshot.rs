//! The rows of one table after a set of transactions.
//!
//! A row has an `id` that is never changed or reused, and a version `v` that every update increments. Each write
//! returns its rows, so the latest version is known without knowing the order of the commits.

use std::collections::BTreeMap;

use super::timeline::{Operation, Timeline, Transaction};
use crate::history::{Interval, Row, number, show};
use crate::script::{Access, Change, Effect, Isolation, Target};

/// The columns that foreign keys reference.
const REFERENCED: [&str; 2] = ["k", "u"];

/// The composite column, which is compared through its attributes.
const COMPOSITE: &str = "c";

pub struct ExpectedRow<'h> {
    /// The latest version, then the earlier ones. A writer with an old schema does not return every column.
    versions: Vec<&'h Row>,
    /// Columns that a referential action may have changed.
    unknown: Vec<&'static str>,
    /// False if a referential action or a concurrent TRUNCATE may have removed the row.
    pub is_certain: bool,
    /// Its partition may have been detached.
    pub may_be_detached: bool,
}

impl ExpectedRow<'_> {
    pub fn latest(&self) -> &Row {
        self.versions[0]
    }

    /// Whether the row is known to satisfy the conditions.
    pub fn is_in(&self, target: &Target) -> bool {
        satisfies(self.latest(), target) && target.conditions.iter().all(|it| !self.unknown.contains(&it.column))
    }
}

pub fn satisfies(row: &Row, target: &Target) -> bool {
    target.conditions.iter().all(|it| number(row, it.column).is_some_and(|value| it.values.contains(&value)))
}

/// The id and the version that a write has given to a row. A deletion counts as one more version.
pub fn written_version(access: &Access, row: &Row) -> Option<(usize, usize)> {
    match access {
        Access::Read | Access::Lock => None,
        Access::Write(_) => Some((number(row, "id")?, number(row, "v")?)),
        Access::Delete => Some((number(row, "id")?, number(row, "v")? + 1)),
    }
}

/// An operation whose effect a snapshot contains.
#[derive(Clone, Copy)]
pub struct Visible<'h> {
    transaction: &'h Transaction<'h>,
    index: usize,
}

impl<'h> Visible<'h> {
    /// The first operations of a transaction.
    pub fn prefix(transaction: &'h Transaction<'h>, length: usize) -> impl Iterator<Item = Visible<'h>> {
        (0..length).map(move |index| Visible { transaction, index })
    }

    fn operation(self) -> &'h Operation<'h> {
        &self.transaction.operations[self.index]
    }

    fn commit(self) -> Interval {
        self.transaction.commit.unwrap_or(Interval::NEVER)
    }

    /// Whether this is known to be the earlier of two operations whose locks conflict.
    fn locks_before(self, other: Visible) -> bool {
        if self.transaction.session == other.transaction.session {
            return (self.transaction.ordinal, self.index) < (other.transaction.ordinal, other.index);
        }
        self.operation().time.precedes(other.commit()) && !other.operation().time.precedes(self.commit())
    }

    /// Whether this write is known to follow a TRUNCATE. A transaction with an older snapshot may be ordered before it.
    fn follows(self, truncate: Visible) -> bool {
        let Transaction { session, level, start, .. } = *self.transaction;
        let sees_it = level == Isolation::ReadCommitted
            || session == truncate.transaction.session
            || truncate.commit().end < start;
        sees_it && truncate.locks_before(self)
    }

    fn may_cascade(self) -> bool {
        let changes_key = match self.operation().effect {
            Effect::Rows(Access::Write(assigned), _) => assigned.iter().any(|it| REFERENCED.contains(&it.as_str())),
            effect => matches!(effect, Effect::Rows(Access::Delete, _)),
        };
        changes_key && !self.operation().rows.is_empty()
    }
}

pub struct Snapshot<'h> {
    /// By id.
    pub rows: BTreeMap<usize, ExpectedRow<'h>>,
    /// The schema changes that were sent before the snapshot's reader ended.
    changes: Vec<&'h Change>,
}

impl<'h> Snapshot<'h> {
    pub fn new(timeline: &Timeline<'h>, table: usize, visible: &[Visible<'h>], end: usize) -> Snapshot<'h> {
        let mut writes: BTreeMap<usize, BTreeMap<usize, (Visible, &Row)>> = BTreeMap::new();
        for write in visible {
            let Effect::Rows(access, target) = write.operation().effect else { continue };
            for row in write.operation().rows.iter().filter(|_| target.table == table) {
                if let Some((id, version)) = written_version(access, row) {
                    writes.entry(id).or_default().insert(version, (*write, row));
                }
            }
        }
        let changes = timeline.attempts.iter().filter(|(_, time)| time.start < end).map(|(change, _)| *change);
        let mut snapshot = Snapshot { rows: BTreeMap::new(), changes: changes.collect() };
        for (id, versions) in writes {
            let (writers, versions): (Vec<_>, Vec<_>) = versions.into_values().rev().unzip();
            let row = snapshot.after_last_write(table, versions, writers[0], visible);
            snapshot.rows.extend(row.map(|row| (id, row)));
        }
        snapshot
    }

    /// Applies the operations that change rows without returning them. Returns `None` if the row is gone.
    fn after_last_write(
        &self,
        table: usize,
        versions: Vec<&'h Row>,
        write: Visible,
        visible: &[Visible],
    ) -> Option<ExpectedRow<'h>> {
        if matches!(write.operation().effect, Effect::Rows(Access::Delete, _)) {
            return None;
        }
        let latest = versions[0];
        let covers = |target: &Target| target.table == table && satisfies(latest, target);
        let may_cascade = |other: &Visible| other.may_cascade() && !other.commit().precedes(write.operation().time);
        let mut row = ExpectedRow { versions, unknown: Vec::new(), is_certain: true, may_be_detached: false };
        for change in &self.changes {
            match change {
                Change::Detach(target) => row.may_be_detached |= covers(target),
                Change::Cascade { table: child, column, deletes }
                    if *child == table && number(latest, column).is_some() && visible.iter().any(may_cascade) =>
                {
                    row.unknown.push(column);
                    row.is_certain &= !deletes;
                }
                _ => {}
            }
        }
        for other in visible {
            let Effect::Schema(Change::Truncate(targets)) = other.operation().effect else { continue };
            for target in targets.iter().filter(|target| covers(target) && !write.follows(*other)) {
                if target.is_exhaustive && !row.may_be_detached && write.locks_before(*other) {
                    return None;
                }
                row.is_certain = false;
            }
        }
        Some(row)
    }

    /// Checks that an access to this snapshot can return the row.
    pub fn explain(&self, access: &Access, row: &Row) -> Result<(), String> {
        let (assigned, increment) = match access {
            Access::Write(_) if number(row, "v") == Some(0) => return Ok(()),
            Access::Write(assigned) => (assigned.as_slice(), 1),
            Access::Read | Access::Lock | Access::Delete => (&[][..], 0),
        };
        let expected = number(row, "id").and_then(|id| self.rows.get(&id));
        let expected = expected.ok_or_else(|| format!("{} should not exist", show(row)))?;
        let differs = |(column, value): &(&String, &Option<String>)| match column.as_str() {
            "v" => number(row, "v") != number(expected.latest(), "v").map(|version| version + increment),
            name if name == COMPOSITE || assigned.contains(column) || expected.unknown.contains(&name) => false,
            name => self.value(expected, name).is_some_and(|known| identity(known) != identity(value)),
        };
        match row.iter().find(differs) {
            Some((column, _)) => Err(format!("{} has a wrong {column} after {}", show(row), show(expected.latest()))),
            None => Ok(()),
        }
    }

    fn value(&self, row: &ExpectedRow<'h>, column: &str) -> Option<&'h Option<String>> {
        let default = |change: &&'h Change| match change {
            Change::AddColumn { name, default } if name == column => Some(default),
            _ => None,
        };
        row.versions.iter().find_map(|version| version.get(column)).or_else(|| self.changes.iter().find_map(default))
    }
}

/// A renamed enum label keeps the part before its underscore.
fn identity(value: &Option<String>) -> Option<&str> {
    value.as_ref()?.split('_').next()
}
