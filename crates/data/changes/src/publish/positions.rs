//! The LSNs of a transaction's messages.
//!
//! ```text
//!     BEGIN  changes                                 commit timestamp   COMMIT
//!   ────┬────┬─┬─┬─┬─────────────────────────────────────────────────┬─┬──────────────────┬───►
//!       └─ Timestamp::SPACING, or more ─┴────────── MARGIN ──────────┘   no commit for Timestamp::SPACING
//! ```
//!
//! Only a position above the commit timestamp confirms a transaction. Consumers acknowledge the LSN of a message plus one, or
//! plus its length, so the changes keep a margin. They are numbered from the timestamp and the size of their transaction alone,
//! and thus have the same LSNs when they are sent again.
//!
//! The oracle leaves the space for this between timestamps, and a large transaction reserves more. So the changes of one row have
//! increasing LSNs. As in PostgreSQL, a change may be below the COMMIT of a concurrent transaction.
//!
//! For a change above 4 kB and for format 1 of `wal2json`, the LSN plus the length is valid only in a status update,
//! not as a starting point or for `pg_replication_slot_advance`. A transactional `pg_logical_emit_message` returns only
//! an approximate LSN.

use std::collections::BTreeMap;

use keyspace::Timestamp;

use crate::Lsn;

const SPACING: u64 = Timestamp::SPACING as u64;

/// The gap between the last change and the commit timestamp. It fits between the commits of consecutive transactions.
const MARGIN: u64 = Timestamp::IDLE_SPACING as u64 / 2;

/// The most long messages that are remembered until they are confirmed.
const OVERSHOOTS_MAX: usize = 1 << 16;

#[derive(Default)]
pub(super) struct Numbering {
    last: u64,
}

impl Numbering {
    /// The LSN of the BEGIN of a transaction with at most `size` changes.
    pub fn begin(&mut self, at: Timestamp, size: u64) -> Lsn {
        let own = at.0.saturating_sub(MARGIN + SPACING.max(size + 1));
        // Older releases left no space between timestamps. Their transactions use up a part of the margin instead.
        let may_continue = size < SPACING && self.last + size + SPACING < at.0;
        self.last = if may_continue { own.max(self.last + 1) } else { own };
        Lsn(self.last)
    }

    pub fn next_change(&mut self) -> Lsn {
        self.last += 1;
        Lsn(self.last)
    }
}

/// The position to announce when everything up to `resolved` has been sent. That may be just below the next commit.
pub(super) fn announced(resolved: Timestamp) -> Lsn {
    Lsn(resolved.0.saturating_sub(SPACING / 2))
}

/// Maps the LSN plus the length of each message that is too long for its margin to the LSN of that message.
#[derive(Default)]
pub(super) struct Overshoots(BTreeMap<Lsn, Lsn>);

impl Overshoots {
    /// Notes a message of the transaction that committed `at`.
    pub fn note(&mut self, lsn: Lsn, length: usize, at: Timestamp) {
        let (end, next_commit) = (lsn.0 + length as u64, if lsn.0 > at.0 { at.0 + SPACING } else { at.0 });
        if end > next_commit {
            self.0.entry(Lsn(end)).or_insert(lsn);
        }
        if self.0.len() > OVERSHOOTS_MAX {
            self.0.pop_first();
        }
    }

    /// The position that an acknowledgement stands for.
    pub fn correct(&mut self, acknowledged: Lsn) -> Lsn {
        let meant = self.0.get(&acknowledged).copied().unwrap_or(acknowledged);
        self.0 = self.0.split_off(&meant);
        meant
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const START: u64 = 1 << 58;

    fn number(numbering: &mut Numbering, at: u64, size: u64) -> Vec<u64> {
        let begin = numbering.begin(Timestamp(at), size);
        std::iter::once(begin).chain((0..size).map(|_| numbering.next_change())).map(|lsn| lsn.0).collect()
    }

    #[test]
    fn lsns_do_not_depend_on_where_the_stream_began() {
        let mut numbering = Numbering::default();
        for (turn, size) in (0..).zip([1, SPACING - 1, SPACING - 1, 100_000, 3, SPACING, 1]) {
            let at = START + turn * SPACING;
            let lsns = number(&mut numbering, at, size);
            assert_eq!(lsns, number(&mut Numbering::default(), at, size));
            assert!(lsns.iter().all(|lsn| lsn + MARGIN < at));
        }
    }

    #[test]
    fn the_adjacent_commits_of_an_older_release_keep_their_order() {
        let mut numbering = Numbering::default();
        let lsns: Vec<u64> = (0..100).flat_map(|turn| number(&mut numbering, START + turn, 20)).collect();
        assert!(lsns.is_sorted_by(|a, b| a < b) && lsns.iter().all(|lsn| *lsn < START));
    }

    #[test]
    fn the_end_of_a_long_message_confirms_no_more_than_its_start() {
        let (mut overshoots, row, commit) = (Overshoots::default(), Lsn(START - MARGIN), Lsn(START + 1));
        overshoots.note(row, 50_000, Timestamp(START));
        overshoots.note(commit, 500, Timestamp(START));
        let acknowledged = [row.0 + 50_000, commit.0, commit.0 + 500, row.0 + 50_000];
        assert_eq!(acknowledged.map(|lsn| overshoots.correct(Lsn(lsn))), [row, commit, commit, row]);
    }
}
