//! Frees the space of range deletions in [`Family::Data`] by compacting their spans. After a restart that is left to RocksDB.

use std::time::Duration;

use bytes::Bytes;
use rocksdb::{BottommostLevelCompaction, CompactOptions, Range};

use super::engine::Inner;
use crate::Family;

/// A span that takes less space is left to ordinary compactions.
const COMPACTED_BYTES_MIN: u64 = 1 << 20;

/// How often and how long to wait for older snapshots to be released. Those of reads last for one page.
const POLLS_MAX: usize = 100;
const POLL: Duration = Duration::from_millis(20);

#[derive(Default)]
pub(super) struct DeletedSpans {
    pub unflushed: Vec<DeletedSpan>,
    pub flushed: Vec<DeletedSpan>,
}

pub(super) struct DeletedSpan {
    start: Bytes,
    end: Bytes,
    /// A snapshot below this sequence number may still see the rows.
    sequence: u64,
}

impl Inner {
    pub(super) fn note_deleted_span(&self, start: &[u8], end: &[u8]) {
        let (start, end) = (Bytes::copy_from_slice(start), Bytes::copy_from_slice(end));
        let span = DeletedSpan { start, end, sequence: self.db.latest_sequence_number() };
        self.deleted_spans.lock().unflushed.push(span);
    }

    /// A span whose rows a lasting snapshot still sees is kept for the next call.
    pub(super) fn compact_deleted_spans(&self) {
        let (family, mut polls) = (self.family(Family::Data), 0..POLLS_MAX);
        let bytes =
            |span: &DeletedSpan| self.db.get_approximate_sizes_cf(family, &[Range::new(&span.start, &span.end)])[0];
        let spans = std::mem::take(&mut self.deleted_spans.lock().flushed);
        for span in spans.into_iter().filter(|span| span.start < span.end && bytes(span) >= COMPACTED_BYTES_MIN) {
            while self.has_snapshot_below(span.sequence) && polls.next().is_some() {
                #[expect(clippy::disallowed_methods, reason = "RocksDB is used only in real time")]
                std::thread::sleep(POLL);
            }
            if self.has_snapshot_below(span.sequence) {
                self.deleted_spans.lock().flushed.push(span);
            } else {
                self.compact(&span.start, &span.end);
            }
        }
    }

    pub(super) fn compact(&self, start: &[u8], end: &[u8]) {
        let mut options = CompactOptions::default();
        // An ordinary compaction may have moved a deletion there while a snapshot kept the rows.
        options.set_bottommost_level_compaction(BottommostLevelCompaction::ForceOptimized);
        self.db.compact_range_cf_opt(self.family(Family::Data), Some(start), Some(end), &options);
    }

    fn has_snapshot_below(&self, sequence: u64) -> bool {
        // It is 0 without a snapshot.
        let oldest = self.db.property_int_value("rocksdb.oldest-snapshot-sequence").ok().flatten();
        oldest.is_some_and(|oldest| (1..sequence).contains(&oldest))
    }
}
