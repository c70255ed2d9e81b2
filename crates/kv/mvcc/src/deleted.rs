//! Runs of deleted keys that a scan steps over. The caller may remember them, so that later scans can jump.

use keyspace::{Key, Span, TRACKED_KEY_BYTES_MAX, Timestamp};

use crate::{Direction, NEWER_KEYS_MAX};

/// A shorter run is cheaper to step over than to remember.
const RUN_KEYS_MIN: u64 = 16;

/// A span in which the newest version of every key is a deletion.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct DeletedRun {
    pub span: Span,
    /// The part of `span` from the first deleted key to the last.
    pub deleted: Span,
    /// The timestamp of the newest deletion. No row of `span` is visible at or above it.
    pub since: Timestamp,
    pub keys: u64,
}

impl DeletedRun {
    /// True if the bounds are short enough to be cached. The cache limits the count of its runs, not their size.
    pub fn has_short_bounds(&self) -> bool {
        let bounds = [&self.span.start, &self.span.end, &self.deleted.start, &self.deleted.end];
        bounds.iter().all(|bound| bound.len() <= TRACKED_KEY_BYTES_MAX)
    }
}

/// Finds the runs in one scan of one span.
#[derive(Default)]
pub(crate) struct RunFinder {
    /// The first and the last key of the current run, in scan order.
    first: Vec<u8>,
    last: Vec<u8>,
    keys: u64,
    since: Timestamp,
    /// True once the scan has passed a key that is not deleted.
    has_met_row: bool,
    pub runs: Vec<DeletedRun>,
    /// See [`Skipped::newer`](crate::Skipped::newer).
    pub newer: Vec<(Key, Timestamp)>,
}

impl RunFinder {
    /// The newest version of `key` is a deletion at `at`.
    pub fn note_deleted(&mut self, key: &[u8], at: Timestamp) {
        if self.keys == 0 {
            key.clone_into(&mut self.first);
        }
        key.clone_into(&mut self.last);
        self.keys += 1;
        self.since = self.since.max(at);
    }

    /// The newest version of `key` is at `at`, above the read timestamp.
    #[cold]
    pub fn note_newer(&mut self, key: &[u8], at: Timestamp) {
        if self.newer.len() < NEWER_KEYS_MAX {
            self.newer.push((key.into(), at));
        }
    }

    /// The scan of `scanned` has met a key that is not known to be deleted.
    #[inline]
    pub fn note_row(&mut self, scanned: &Span, direction: Direction) {
        if self.keys >= RUN_KEYS_MIN {
            self.push_run(scanned, direction, false);
        }
        (self.keys, self.since, self.has_met_row) = (0, Timestamp::ZERO, true);
    }

    /// Ends the scan of `scanned`. If `is_hole`, the span is between two known runs. It is then reported even if it has
    /// few deleted keys, so that the three can be merged.
    pub fn finish(&mut self, scanned: &Span, direction: Direction, is_hole: bool) {
        if self.keys >= RUN_KEYS_MIN || (is_hole && !self.has_met_row) {
            self.push_run(scanned, direction, true);
        }
    }

    /// Records the current run. It extends to the bounds of the scan if no row is in between, because the engine may
    /// have tombstones of its own there.
    fn push_run(&mut self, scanned: &Span, direction: Direction, reaches_end: bool) {
        let reaches_start = !self.has_met_row;
        let ((low, extends_down), (high, extends_up)) = match direction {
            Direction::Forward => ((&self.first, reaches_start), (&self.last, reaches_end)),
            Direction::Reverse => ((&self.last, reaches_end), (&self.first, reaches_start)),
        };
        // The bounds are copied, because they may be slices of a large network buffer and runs are long-lived.
        let scanned = Span::new(Key::from(&scanned.start[..]), Key::from(&scanned.end[..]));
        let deleted = match self.keys {
            0 => scanned.clone(),
            _ => Span::new(Key::from(&low[..]), Key::from(&high[..]).successor()),
        };
        let start = if extends_down { scanned.start } else { deleted.start.clone() };
        let end = if extends_up { scanned.end } else { deleted.end.clone() };
        let run = DeletedRun { span: Span::new(start, end), deleted, since: self.since, keys: self.keys };
        if run.has_short_bounds() {
            self.runs.push(run);
        }
    }
}
