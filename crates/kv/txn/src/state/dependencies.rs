//! The data on which a transaction's commit depends, besides its read set and its locks.

use keyspace::{Span, Timestamp};

use crate::state::copies::Copies;
use crate::{CommandId, Isolation};

/// The most reads whose refresh may be skipped because their rows are locked.
const UNREFRESHED_MAX: usize = 32;

#[derive(Default)]
pub(crate) struct Dependencies {
    pub copies: Copies,
    /// The previous storage of the existing tables that were truncated or rewritten.
    pub replaced_tables: Vec<Span>,
    /// See [`BufferedWrites::mark_derived`](crate::BufferedWrites::mark_derived).
    derived: Vec<Span>,
    /// Spans that must not change after a timestamp at any isolation level, each with the command that pinned it.
    pins: Vec<(CommandId, Timestamp, Span)>,
    /// Reads of locked rows that a restart has not refreshed, each with the timestamp at which it was last known to be valid.
    unrefreshed: Vec<(Span, Timestamp)>,
}

impl Dependencies {
    pub fn pins(&self) -> &[(CommandId, Timestamp, Span)] {
        &self.pins
    }

    pub fn pin(&mut self, command: CommandId, at: Timestamp, span: Span) {
        self.pins.push((command, at, span));
    }

    /// Forgets the pins of the commands since `from`.
    pub fn unpin(&mut self, from: CommandId) {
        self.pins.retain(|(command, ..)| *command < from);
    }

    /// Forgets what a statement that began with the command `from` has added.
    pub fn restart(&mut self, from: CommandId) {
        self.unpin(from);
        self.copies.restart(from);
    }

    pub fn mark_derived(&mut self, span: &Span) {
        if !self.derived.contains(span) {
            self.derived.push(span.clone());
        }
    }

    pub fn is_derived(&self, key: &[u8]) -> bool {
        self.derived.iter().any(|span| span.contains(key))
    }

    pub fn unrefreshed(&self) -> &[(Span, Timestamp)] {
        &self.unrefreshed
    }

    pub fn may_skip_refresh(&self, reads: usize) -> bool {
        self.unrefreshed.len() + reads <= UNREFRESHED_MAX
    }

    /// Postpones the refresh of reads that were valid at `at`.
    pub fn skip_refresh(&mut self, reads: Vec<Span>, at: Timestamp) {
        self.unrefreshed.extend(reads.into_iter().map(|span| (span, at)));
    }

    pub fn note_refreshed(&mut self) {
        self.unrefreshed.clear();
    }

    pub fn check_invariants(&self, isolation: Isolation, read: Timestamp, command: CommandId) {
        assert!(self.unrefreshed.iter().all(|(_, from)| *from <= read), "a refresh goes forward");
        assert!(isolation == Isolation::Serializable || self.unrefreshed.is_empty(), "there are no reads to refresh");
        assert!(self.pins.last().is_none_or(|(by, ..)| *by <= command), "a pin belongs to a command that has begun");
    }
}
