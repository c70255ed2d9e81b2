//! The timestamps at which a transaction reads, and the bounds of its commit timestamp.
//!
//! ```text
//!   suspended snapshot ≤ read timestamp ─────────────────┐
//!   nested catalogs ≤ nested timestamp ≤ commit floor ───┴─ ≤ commit timestamp ≤ commit deadline
//! ```

use keyspace::Timestamp;

use crate::{CatalogTimestamp, Isolation};

pub(crate) struct Timestamps {
    /// The read timestamp of the running top-level statement.
    read: CatalogTimestamp,
    /// The highest timestamp that a nested statement has fetched under READ COMMITTED.
    nested: Timestamp,
    /// The timestamps of nested statements since `read` at which the catalog version may have changed, in order.
    nested_catalogs: Vec<CatalogTimestamp>,
    /// The lowest permitted commit timestamp: the highest one at which a constraint was checked or a nested statement read.
    commit_floor: Timestamp,
    /// The highest permitted commit timestamp. Only a forwarded transaction has a limit.
    commit_deadline: Timestamp,
    statements_begun: u64,
    /// The value of `statements_begun` when `read` was fetched.
    fetched_for: u64,
    /// True if the snapshot was imported from another transaction.
    is_adopted: bool,
    suspended: Option<SuspendedSnapshot>,
}

/// A REPEATABLE READ snapshot while a statement reads the latest data.
#[derive(Clone, Copy, Debug)]
struct SuspendedSnapshot {
    /// The timestamp to restore afterwards. `None` keeps the statement's timestamp.
    timestamp: Option<CatalogTimestamp>,
}

impl Timestamps {
    pub fn new(read: CatalogTimestamp) -> Timestamps {
        Timestamps {
            read,
            nested: Timestamp::ZERO,
            nested_catalogs: Vec::new(),
            commit_floor: Timestamp::ZERO,
            commit_deadline: Timestamp::MAX,
            statements_begun: 0,
            fetched_for: 1,
            is_adopted: false,
            suspended: None,
        }
    }

    pub fn read(&self) -> CatalogTimestamp {
        self.read
    }

    /// The highest timestamp at which a statement has read.
    pub fn newest_read(&self) -> Timestamp {
        self.read.at.max(self.nested)
    }

    /// The lowest timestamp at which a new statement may read.
    pub fn oldest_read(&self) -> Timestamp {
        self.to_restore().map_or(self.read.at, |timestamp| timestamp.at.min(self.read.at))
    }

    /// Counts a top-level statement. Returns true if it is the first.
    pub fn begin_statement(&mut self) -> bool {
        self.statements_begun += 1;
        self.statements_begun == 1
    }

    pub fn has_begun_statement(&self) -> bool {
        self.statements_begun > 0
    }

    /// True if the read timestamp was fetched while the current top-level statement was running.
    pub fn is_fresh(&self) -> bool {
        self.fetched_for == self.statements_begun && !self.is_adopted
    }

    /// Advances the read timestamp to `timestamp`, which was just fetched.
    pub fn move_to(&mut self, timestamp: CatalogTimestamp) {
        (self.read, self.fetched_for) = (timestamp, self.statements_begun);
        self.nested_catalogs.clear();
    }

    /// Like [`Timestamps::move_to`], while READ COMMITTED statements still read at earlier timestamps and need their catalogs.
    pub fn move_keeping_catalogs(&mut self, timestamp: CatalogTimestamp) {
        self.note_nested(timestamp);
        if self.nested_catalogs.first().is_some_and(|first| first.at > self.read.at) {
            self.nested_catalogs.insert(0, self.read);
        }
        (self.read, self.fetched_for) = (timestamp, self.statements_begun);
    }

    /// Records that the commit has refreshed the reads up to `timestamp`.
    pub fn move_for_commit(&mut self, timestamp: CatalogTimestamp) {
        self.read = timestamp;
    }

    /// Records the timestamp of a nested statement.
    pub fn note_nested(&mut self, fresh: CatalogTimestamp) {
        // `read` stays, so the commit still checks the schema from the outer statement's timestamp on.
        self.raise_commit_floor(fresh.at);
        self.nested = self.nested.max(fresh.at);
        let last = self.nested_catalogs.last().copied().unwrap_or(self.read);
        if fresh.at > last.at && (fresh.catalog != last.catalog || fresh.unsettled || last.unsettled) {
            self.nested_catalogs.push(fresh);
        }
    }

    /// A timestamp that has the same catalog version as a read at `at`. `None` if all reads of the statement share one.
    pub fn catalog_of(&self, at: Timestamp) -> Option<CatalogTimestamp> {
        if self.nested_catalogs.is_empty() {
            return None;
        }
        Some(self.nested_catalogs.iter().rev().find(|nested| nested.at <= at).copied().unwrap_or(self.read))
    }

    /// Reads at the earlier `snapshot` of another transaction. The commit floor keeps the commit above `start`.
    pub fn adopt(&mut self, snapshot: CatalogTimestamp, start: Timestamp) {
        (self.read, self.is_adopted) = (snapshot, true);
        self.raise_commit_floor(start);
    }

    pub fn is_adopted(&self) -> bool {
        self.is_adopted
    }

    /// Lets the read timestamp move until [`Timestamps::resume`], which restores it if the transaction `has_read`.
    pub fn suspend(&mut self, has_read: bool) {
        assert!(self.suspended.is_none(), "the snapshot is suspended only once at a time");
        self.suspended = Some(SuspendedSnapshot { timestamp: has_read.then_some(self.read) });
    }

    pub fn resume(&mut self) {
        self.read = self.to_restore().unwrap_or(self.read);
        self.suspended = None;
    }

    pub fn is_suspended(&self) -> bool {
        self.suspended.is_some()
    }

    fn to_restore(&self) -> Option<CatalogTimestamp> {
        self.suspended?.timestamp
    }

    pub fn commit_floor(&self) -> Timestamp {
        self.commit_floor
    }

    pub fn raise_commit_floor(&mut self, to: Timestamp) {
        self.commit_floor = self.commit_floor.max(to);
    }

    /// The lowest timestamp at which the transaction may commit.
    pub fn earliest_commit(&self) -> Timestamp {
        self.read.at.max(self.commit_floor)
    }

    pub fn commit_deadline(&self) -> Timestamp {
        self.commit_deadline
    }

    pub fn set_commit_deadline(&mut self, deadline: Timestamp) {
        self.commit_deadline = deadline;
    }

    pub fn check_invariants(&self, isolation: Isolation) {
        let catalogs = &self.nested_catalogs;
        assert!(self.to_restore().is_none_or(|it| it.at <= self.read.at), "a snapshot is suspended for a later one");
        assert!(catalogs.is_sorted_by(|a, b| a.at < b.at), "nested catalogs are in order");
        assert!(catalogs.last().is_none_or(|last| last.at <= self.nested), "nested statements fetch them");
        assert!(self.nested <= self.commit_floor, "the commit follows what nested statements have read");
        assert!(self.fetched_for <= self.statements_begun.max(1), "no timestamp is fetched for a later statement");
        assert!(
            isolation == Isolation::ReadCommitted || self.nested == Timestamp::ZERO,
            "statements share a timestamp"
        );
        assert!(isolation == Isolation::RepeatableRead || !self.is_suspended(), "there is no snapshot to suspend");
    }
}
