//! The span cache: the newest versions of all keys in spans that were read, for scans and lookups alike.
//!
//! A write updates the leaves before it reaches the engine. A leaf that was loaded meanwhile may lack that write, so it is
//! cached only if no write to its span is in progress, and none has ended since the engine's snapshot was taken.
//!
//! ```text
//!   writer                                    loader
//!   1. enter its keys into the write log      1. count the ended writes, take a snapshot, read the leaf
//!   2. update the leaves, shard by shard      2. lock the shard
//!   3. write to the engine                    3. look for other writes to the span in the write log
//!   4. mark the write as ended                4. insert the leaf, unlock
//! ```
//!
//! A loader that does not find the write has locked the shard before the writer's step 2, which then finds the leaf.

use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicBool, AtomicU64};

use env::CacheSwitches;
use keyspace::{Span, index_prefix};

use super::eviction::Eviction;
use super::leaf::{Leaf, Newest};
use super::leaves::{Load, NewKeys};
use super::shards::Shards;
use super::write_log::{OpenWrite, WriteLog, WrittenKeys};
use crate::{Batch, Family, Operation, SUFFIX_LEN, SortedBatch};

/// Bounds the work of one eviction.
const SECOND_CHANCES_MAX: usize = 64;
/// One read in this many is compared with the engine. It is prime, so that no cycle of reads escapes.
const READS_PER_CHECK: u64 = 127;
/// A range deletion looks up every prefix of its start, which takes quadratic time. A longer start is truncated to this length,
/// which can only drop more leaves.
const DELETION_START_BYTES_MAX: usize = 256;

pub(super) struct SpanCache {
    pub shards: Shards,
    pub eviction: Arc<Eviction>,
    pub writes: WriteLog,
    pub switches: CacheSwitches,
    /// The count of reads, if some are to be compared with the engine.
    pub checked_reads: Option<AtomicU64>,
    has_failed: AtomicBool,
}

impl SpanCache {
    pub fn new(bytes: usize) -> SpanCache {
        let eviction = Arc::new(Eviction::new(bytes));
        let (writes, switches, has_failed) = Default::default();
        SpanCache { shards: Shards::new(eviction.clone()), eviction, writes, switches, checked_reads: None, has_failed }
    }

    /// Records that the engine has failed. The caches may have writes that it lacks, and must not be read any more.
    pub fn fail(&self) {
        self.has_failed.store(true, SeqCst);
    }

    #[inline]
    pub fn has_failed(&self) -> bool {
        self.has_failed.load(SeqCst)
    }

    pub fn check_invariants(&self) {
        self.shards.check_invariants(&self.eviction);
    }

    /// True if the span of a leaf contains `key`.
    pub fn covers(&self, key: &[u8]) -> bool {
        self.shards.read(key, |leaves| leaves.end_of(key).is_some())
    }

    /// Caches a leaf from a snapshot that includes `writes_seen`. Returns false if it may be stale, or is not wanted.
    pub fn insert(&self, leaf: &Arc<Leaf>, load: Load, writes_seen: u64) -> bool {
        let is_inserted = self.shards.change(&leaf.span.start, |leaves| {
            (self.writes.is_unwritten(&leaf.span, writes_seen) || env::sabotage("cache_overtaken_leaves"))
                && leaves.insert(leaf.clone(), load)
        });
        self.evict();
        is_inserted
    }

    fn evict(&self) {
        let mut chances = SECOND_CHANCES_MAX;
        while let Some((ticket, start)) = self.eviction.victim() {
            self.shards.change(&start, |leaves| leaves.evict(&start, ticket, &mut chances));
        }
    }

    /// Counts a read. Returns true if it is to be compared with the engine.
    #[inline]
    pub fn is_check_due(&self) -> bool {
        self.checked_reads
            .as_ref()
            .is_some_and(|reads| (reads.fetch_add(1, SeqCst) + 1).is_multiple_of(READS_PER_CHECK))
    }

    /// Applies a batch that is about to be written to the engine.
    pub fn write(&self, batch: &Batch) -> Option<OpenWrite<'_>> {
        let operations = || batch.operations().iter().filter(|operation| operation.family() == Family::Data);
        let mut keys = self.writes.spare_keys();
        for operation in operations() {
            if let Operation::DeleteRange { start, end, .. } = operation {
                // The start may be among the versions of a lower key.
                keys.add(index_prefix(without_suffix(start)).unwrap_or_default(), end);
            } else if let Some(version) = version_of(operation) {
                keys.add(version.key, version.key);
            }
        }
        let open = self.writes.begin(keys)?;
        for operation in operations() {
            if let Operation::DeleteRange { start, end, .. } = operation {
                self.delete_range(start, end);
            } else if let Some(version) = version_of(operation) {
                self.shards.change_leaf(version.key, |leaves| match operation {
                    Operation::Put { .. } => leaves.put([version].into_iter(), NewKeys::Insert),
                    // If the newest version is deleted, the leaf must go, because it lacks the one before.
                    _ => leaves.drop_if(version.key, |newest| newest.suffix == version.suffix),
                });
            }
        }
        self.evict();
        Some(open)
    }

    /// Applies the removal of the engine's entries in `start..end`.
    fn delete_range(&self, start: &[u8], end: &[u8]) {
        if start >= end {
            return;
        }
        let start = &start[..start.len().min(DELETION_START_BYTES_MAX)];
        let span = Span::new(start.into(), end.into());
        let mut next = Some(span.start.clone());
        while let Some(key) = next.filter(|key| *key < span.end) {
            next = self.shards.change(&key, |leaves| {
                leaves.drop_overlapping(&span);
                leaves.end().cloned()
            });
        }
        for key in (1..start.len()).map(|len| &start[..len]) {
            self.shards.change_leaf(key, |leaves| leaves.drop_if(key, |_| true));
        }
    }

    /// Like [`SpanCache::write`] for puts in key order. New keys are not cached, so that a load does not fill the cache.
    pub fn ingest(&self, batch: &SortedBatch) -> Option<OpenWrite<'_>> {
        let ((first, last), mut keys) = (batch.bounds()?, WrittenKeys::default());
        keys.add(without_suffix(first), without_suffix(last));
        let (open, entries, mut next) = (self.writes.begin(keys), batch.entries(), 0);
        let version = |position| split_version(entries.get(position)).expect("only versions are ingested");
        while next < entries.len() {
            let first = version(next).key;
            next = self.shards.change(first, |leaves| {
                let Some(bound) = leaves.end_of(first).or_else(|| leaves.gap_end(first)) else { return entries.len() };
                let end = entries.partition_point(|key| *without_suffix(key) < **bound).max(next + 1);
                leaves.put((next..end).map(version), NewKeys::DropLeaf);
                end
            });
        }
        self.evict();
        open
    }
}

fn without_suffix(entry_key: &[u8]) -> &[u8] {
    &entry_key[..entry_key.len().saturating_sub(SUFFIX_LEN)]
}

/// The version that an operation puts or deletes.
fn version_of(operation: &Operation) -> Option<Newest<'_>> {
    match operation {
        Operation::Put { key, value, .. } => split_version((key, value)),
        Operation::Delete { key, .. } => split_version((key, &[])),
        Operation::DeleteRange { .. } => None,
    }
}

#[inline]
fn split_version<'e>((key, value): (&'e [u8], &'e [u8])) -> Option<Newest<'e>> {
    key.split_last_chunk::<SUFFIX_LEN>().map(|(key, suffix)| Newest { key, suffix: *suffix, value })
}
