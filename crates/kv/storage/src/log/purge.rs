//! Deciding which of the oldest segments to delete.
//!
//! Entries are truncated range by range, so a few live ones can pin an old segment. They are then copied to the end of the
//! log. That is done only if it frees several times what it copies, which bounds the extra writes by a third.

use std::ops::Range;

use super::index::LiveEntry;

/// A purge frees at least this many times the bytes that it copies.
const GAIN_MIN: u64 = 4;

/// A run of the oldest segments that is worth deleting.
pub struct Purge {
    pub segments: Range<u32>,
    /// The entries to copy first, in the order of their positions.
    pub moves: Vec<LiveEntry>,
}

/// Chooses the longest such run within `candidates`.
pub fn plan<I: Iterator<Item = LiveEntry>>(
    live_entries: impl Fn() -> I,
    candidates: Range<u32>,
    segment_bytes: u64,
) -> Option<Purge> {
    if candidates.is_empty() {
        return None;
    }
    let mut live_bytes = vec![0; candidates.len()];
    for entry in live_entries().filter(|entry| candidates.contains(&entry.location.segment)) {
        live_bytes[(entry.location.segment - candidates.start) as usize] += u64::from(entry.location.len);
    }
    let (mut copied, mut freed, mut end) = (0, 0, None);
    for (segment, live) in candidates.clone().zip(live_bytes) {
        (copied, freed) = (copied + live, freed + segment_bytes);
        if copied * GAIN_MIN <= freed {
            end = Some(segment + 1);
        }
    }
    let segments = candidates.start..end?;
    let mut moves: Vec<_> = live_entries().filter(|entry| segments.contains(&entry.location.segment)).collect();
    moves.sort_unstable_by_key(|entry| entry.location.start());
    Some(Purge { segments, moves })
}
