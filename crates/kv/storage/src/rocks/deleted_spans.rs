//! Frees the space of range deletions in [`Family::Data`] by compacting their spans. After a restart that is left to RocksDB.
//!
//! A compaction rewrites every file that overlaps the span, with the rows of all other ranges in it. A node that gives away its
//! replicas one by one would rewrite the same files for each. So the spans are collected until they are worth it.

use std::time::Duration;

use bytes::Bytes;
use rocksdb::{BottommostLevelCompaction, CompactOptions, LiveFile, Range};

use super::engine::Inner;
use super::options::family_name;
use crate::{Effort, Family};

/// A span that takes less space is left to ordinary compactions.
const COMPACTED_BYTES_MIN: u64 = 1 << 20;

/// A proportionate compaction rewrites files of at most this many times the size that it frees.
const REWRITTEN_PER_FREED_MAX: u64 = 3;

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

impl DeletedSpan {
    fn overlaps(&self, file: &LiveFile) -> bool {
        let (Some(first), Some(last)) = (&file.start_key, &file.end_key) else { return false };
        first[..] < self.end[..] && self.start[..] <= last[..]
    }
}

fn is_worth_rewriting<'f>(files: impl Iterator<Item = &'f LiveFile>, freed: u64) -> bool {
    files.map(|file| file.size as u64).sum::<u64>() <= REWRITTEN_PER_FREED_MAX * freed
}

impl Inner {
    pub(super) fn note_deleted_span(&self, start: &[u8], end: &[u8]) {
        let (start, end) = (Bytes::copy_from_slice(start), Bytes::copy_from_slice(end));
        let span = DeletedSpan { start, end, sequence: self.db.latest_sequence_number() };
        self.deleted_spans.lock().unflushed.push(span);
    }

    /// A span that is not worth the effort yet, or whose rows a lasting snapshot still sees, is kept for the next call.
    pub(super) fn compact_deleted_spans(&self, effort: Effort) {
        let mut spans = std::mem::take(&mut self.deleted_spans.lock().flushed);
        spans.retain(|span| self.stored_bytes(span) >= COMPACTED_BYTES_MIN);
        if spans.is_empty() {
            return;
        }
        let mut files = self.db.live_files().unwrap_or_default();
        files.retain(|file| file.column_family_name == family_name(Family::Data));
        let all_freed = spans.iter().map(|span| self.stored_bytes(span)).sum();
        let takes_all = effort == Effort::Full || is_worth_rewriting(files.iter(), all_freed);
        let mut polls = 0..POLLS_MAX;
        for span in spans {
            // The compaction of an earlier span may have covered this one.
            let freed = self.stored_bytes(&span);
            if freed < COMPACTED_BYTES_MIN {
                continue;
            }
            if !takes_all && !is_worth_rewriting(files.iter().filter(|file| span.overlaps(file)), freed) {
                self.deleted_spans.lock().flushed.push(span);
                continue;
            }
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

    fn stored_bytes(&self, DeletedSpan { start, end, .. }: &DeletedSpan) -> u64 {
        if start >= end {
            return 0;
        }
        self.db.get_approximate_sizes_cf(self.family(Family::Data), &[Range::new(start, end)])[0]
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
