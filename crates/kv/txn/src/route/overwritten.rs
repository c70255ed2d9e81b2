//! The spans in which a branch has deleted or replaced every inherited row, so that scans need not read the bases there.
//!
//! Without this cache a job queue, or a deletion in batches, would fetch all rows that it has deleted with each statement. A key
//! that has been written never inherits again, so no entry becomes stale.

use env::sync::RwLock;
use keyspace::{Key, Span, Timestamp};
use rpc::range::ScanOp;

/// The cache is emptied when it has this many spans.
const SPANS_MAX: usize = 256;

/// Disjoint and in key order, each with the timestamp from which it inherits nothing.
#[derive(Default)]
pub(super) struct OverwrittenSpans(RwLock<Vec<(Span, Timestamp)>>);

impl OverwrittenSpans {
    /// Where the first part of the scan ends, if that inherits nothing at `at`.
    pub fn end_of_first_part(&self, scan: &ScanOp, at: Timestamp) -> Option<Key> {
        let (spans, Span { start, end }) = (self.0.read(), &scan.span);
        let mut known = spans.iter().filter(|(_, since)| *since <= at).map(|(span, _)| span);
        match scan.reverse {
            _ if scan.span.is_empty() => None,
            false => known.find(|span| span.contains(start)).map(|span| end.min(&span.end).clone()),
            true => known.find(|span| span.start < *end && *end <= span.end).map(|span| start.max(&span.start).clone()),
        }
    }

    /// True if the scan begins in a span or at its edge.
    pub fn touch(&self, scan: &ScanOp) -> bool {
        let key = if scan.reverse { &scan.span.end } else { &scan.span.start };
        self.0.read().iter().any(|(span, _)| span.start <= *key && *key <= span.end)
    }

    pub fn add(&self, mut new: Span, since: Timestamp) {
        let mut spans = self.0.write();
        // The new span is merged with adjacent ones only at the next insertion, because it may be too new for running
        // readers.
        spans.dedup_by(|right, left| {
            let is_adjacent = left.0.end == right.0.start;
            if is_adjacent {
                (left.0.end, left.1) = (right.0.end.clone(), left.1.max(right.1));
            }
            is_adjacent
        });
        if spans.len() >= SPANS_MAX {
            spans.clear();
        }
        let position = spans.partition_point(|(span, _)| span.start <= new.start);
        if let Some((before, _)) = spans[..position].last() {
            new.start = new.start.max(before.end.clone());
        }
        if let Some((after, _)) = spans.get(position) {
            new.end = new.end.min(after.start.clone());
        }
        if !new.is_empty() {
            spans.insert(position, (new, since));
        }
        debug_assert!(spans.windows(2).all(|pair| pair[0].0.end <= pair[1].0.start), "the spans are disjoint");
    }
}
