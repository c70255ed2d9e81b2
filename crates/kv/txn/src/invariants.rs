//! The invariants of a transaction's state. They hold at the start and the restart of each statement, and at its
//! commit.
//!
//! ```text
//!   suspended snapshot ─┐
//!   unrefreshed reads ──┴─ ≤ read timestamp ─────────────┐
//!   nested catalogs ≤ nested timestamp ≤ commit floor ───┴─ ≤ commit timestamp
//! ```
//!
//! An adopted snapshot puts the read timestamp below the start timestamp. The commit floor then keeps the commit above it.

use keyspace::Timestamp;

use crate::Isolation;
use crate::state::{Core, State};

impl Core {
    #[inline]
    pub fn check_invariants(&self, state: &State) {
        if self.client.env.knobs().checks_invariants {
            self.check_timestamps(state);
            self.check_isolation(state);
            check_commands(state);
        }
    }

    fn check_timestamps(&self, state: &State) {
        let (read, catalogs) = (state.timestamp.at, &state.nested_catalogs);
        let suspended = state.reads_now.and_then(|suspended| suspended.timestamp);
        assert!(suspended.is_none_or(|snapshot| snapshot.at <= read), "a snapshot is suspended for a later one");
        assert!(state.unrefreshed.iter().all(|(_, from)| *from <= read), "a refresh goes forward");
        assert!(catalogs.is_sorted_by(|a, b| a.at < b.at), "nested catalogs are in order");
        assert!(catalogs.last().is_none_or(|last| last.at <= state.nested_timestamp), "nested statements fetch them");
        assert!(state.nested_timestamp <= state.commit_floor, "the commit follows what nested statements have read");
        let is_after_start = read.max(state.commit_floor) >= self.id.start();
        assert!(is_after_start || state.buffer.is_empty(), "no write commits below the start timestamp");
    }

    fn check_isolation(&self, state: &State) {
        let is = |level: Isolation| self.modes.isolation() == level;
        assert!(
            is(Isolation::ReadCommitted) || state.nested_timestamp == Timestamp::ZERO,
            "statements share a timestamp"
        );
        assert!(is(Isolation::RepeatableRead) || state.reads_now.is_none(), "there is no snapshot to suspend");
        assert!(is(Isolation::Serializable) || state.unrefreshed.is_empty(), "there are no reads to refresh");
        assert_eq!(state.locks.reads_latest, state.reads_now.is_some(), "locks know of a suspended snapshot");
    }
}

fn check_commands(state: &State) {
    let State { command, boundaries, pins, .. } = state;
    assert!(boundaries.statement <= *command, "a restart goes back");
    assert!(boundaries.savepoints.last() <= Some(command), "a rollback goes back");
    assert!(
        pins.last().is_none_or(|(pinned_by, ..)| pinned_by <= command),
        "a pin belongs to a command that has begun"
    );
    assert!(state.fetched_for <= state.statements_begun.max(1), "no timestamp is fetched for a later statement");
}
