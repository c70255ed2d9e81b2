//! The span cache: the newest versions of all keys in spans that were read, for scans and lookups alike.
//!
//! A write updates the leaves before it reaches the engine. A leaf that was loaded meanwhile may lack that write, so it is
//! cached only if no write to its index is in progress, and none has ended since the engine's snapshot was taken.

use std::hash::BuildHasher;
use std::sync::Arc;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::atomic::{AtomicU32, AtomicU64};

use foldhash::fast::FixedState;
use keyspace::{Key, Span, index_prefix};
use parking_lot::{RwLock, RwLockReadGuard};

use super::leaf::{Leaf, Newest};
use super::leaves::{Leaves, Load, NewKeys};
use crate::{Batch, Family, Operation, SUFFIX_LEN, SortedBatch};

/// Writes are tracked for this many groups of indexes.
const GROUPS: usize = 64;
/// A write excludes readers for at most this many operations at a time.
const LOCKED_OPERATIONS_MAX: usize = 64;
/// One read in this many is compared with the engine. It is prime, so that no cycle of reads escapes.
const READS_PER_CHECK: u64 = 127;

pub struct SpanCache {
    leaves: RwLock<Leaves>,
    writes: [Writes; GROUPS],
    writes_ended: AtomicU64,
    /// The count of reads, if some are to be compared with the engine.
    pub(super) checked_reads: Option<AtomicU64>,
}

/// The writes to one group.
#[derive(Default)]
struct Writes {
    open: AtomicU32,
    /// [`SpanCache::writes_ended`] after the last one.
    last_end: AtomicU64,
}

/// One bit for each group.
#[derive(Clone, Copy, Default)]
struct Groups(u64);

impl Groups {
    const ALL: Groups = Groups(u64::MAX);

    fn of_key(key: &[u8]) -> Groups {
        Groups(1 << (FixedState::default().hash_one(index_prefix(key)) % GROUPS as u64))
    }

    fn of_span(span: &Span) -> Groups {
        let is_within_index = index_prefix(&span.start).is_some_and(|index| span.end <= Key::from(index).prefix_end());
        if is_within_index { Groups::of_key(&span.start) } else { Groups::ALL }
    }

    fn numbers(self) -> impl Iterator<Item = usize> {
        let rests = std::iter::successors(Some(self.0), |rest| Some(rest & rest.checked_sub(1)?));
        rests.take_while(|rest| *rest != 0).map(|rest| rest.trailing_zeros() as usize)
    }
}

/// A write in progress. Its indexes gain no leaves until this is dropped.
pub(super) struct OpenWrite<'c> {
    cache: &'c SpanCache,
    groups: Groups,
}

impl OpenWrite<'_> {
    fn include(&mut self, groups: Groups) {
        for group in Groups(groups.0 & !self.groups.0).numbers() {
            self.cache.writes[group].open.fetch_add(1, SeqCst);
        }
        self.groups.0 |= groups.0;
    }
}

impl Drop for OpenWrite<'_> {
    fn drop(&mut self) {
        let end = self.cache.writes_ended.fetch_add(1, SeqCst) + 1;
        for writes in self.groups.numbers().map(|group| &self.cache.writes[group]) {
            writes.last_end.fetch_max(end, SeqCst);
            writes.open.fetch_sub(1, SeqCst);
        }
    }
}

impl SpanCache {
    pub(super) fn new(bytes: usize) -> SpanCache {
        let writes = std::array::from_fn(|_| Writes::default());
        SpanCache {
            leaves: RwLock::new(Leaves::new(bytes)),
            writes,
            writes_ended: AtomicU64::new(0),
            checked_reads: None,
        }
    }

    /// The memory in use.
    pub fn bytes(&self) -> usize {
        self.leaves().bytes()
    }

    pub(super) fn leaves(&self) -> RwLockReadGuard<'_, Leaves> {
        self.leaves.read()
    }

    /// The count of writes that a snapshot includes if it is taken after this call.
    pub(crate) fn writes_ended(&self) -> u64 {
        self.writes_ended.load(SeqCst)
    }

    /// Caches a leaf from a snapshot that includes `writes_seen`. Returns false if it may be stale, or is not wanted.
    pub(super) fn insert(&self, leaf: Arc<Leaf>, load: Load, writes_seen: u64) -> bool {
        let groups = Groups::of_span(&leaf.span);
        let mut leaves = self.leaves.write();
        (self.are_unwritten(groups, writes_seen) || env::sabotage("cache_overtaken_leaves"))
            && leaves.insert(leaf, load)
    }

    /// True if every write to `span` that has begun is among the first `writes_seen`.
    pub(super) fn is_unwritten(&self, span: &Span, writes_seen: u64) -> bool {
        self.are_unwritten(Groups::of_span(span), writes_seen)
    }

    fn are_unwritten(&self, groups: Groups, writes_seen: u64) -> bool {
        let mut writes = groups.numbers().map(|group| &self.writes[group]);
        writes.all(|it| it.open.load(SeqCst) == 0 && it.last_end.load(SeqCst) <= writes_seen)
    }

    /// Counts a read. Returns true if it is to be compared with the engine.
    #[inline]
    pub(super) fn is_check_due(&self) -> bool {
        self.checked_reads
            .as_ref()
            .is_some_and(|reads| (reads.fetch_add(1, SeqCst) + 1).is_multiple_of(READS_PER_CHECK))
    }

    /// Applies a batch that is about to be written to the engine.
    pub(super) fn write(&self, batch: &Batch) -> OpenWrite<'_> {
        let mut open = OpenWrite { cache: self, groups: Groups::default() };
        for operations in batch.operations().chunks(LOCKED_OPERATIONS_MAX) {
            let mut leaves = None;
            for operation in operations.iter().filter(|operation| operation.family() == Family::Data) {
                let leaves = leaves.get_or_insert_with(|| self.leaves.write());
                if let Operation::DeleteRange { start, end, .. } = operation {
                    open.include(Groups::ALL);
                    leaves.delete_range(start, end);
                } else if let Some(version) = version_of(operation) {
                    open.include(Groups::of_key(version.key));
                    match operation {
                        Operation::Put { .. } => leaves.put([version].into_iter(), NewKeys::Insert),
                        _ => leaves.delete(version.key, version.suffix),
                    }
                }
            }
        }
        open
    }

    /// Like [`SpanCache::write`] for puts in key order. New keys are not cached, so that a load does not fill the cache.
    pub(super) fn ingest(&self, batch: &SortedBatch) -> OpenWrite<'_> {
        let mut open = OpenWrite { cache: self, groups: Groups::default() };
        if let Some((first, last)) = batch.bounds() {
            let [first, last] = [first, last].map(|key| Key::from(&key[..key.len().saturating_sub(SUFFIX_LEN)]));
            open.include(Groups::of_span(&Span::new(first, last.successor())));
        }
        let (entries, mut next) = (batch.entries(), 0);
        let version = |position| split_version(entries.get(position)).expect("only versions are ingested");
        while next < entries.len() {
            let (first, mut leaves) = (version(next).key, self.leaves.write());
            let Some(bound) = leaves.end_of(first).or_else(|| leaves.start_above(first)) else { break };
            let end = entries.partition_point(|key| key[..key.len() - SUFFIX_LEN] < **bound).max(next + 1);
            leaves.put((std::mem::replace(&mut next, end)..end).map(version), NewKeys::DropLeaf);
        }
        open
    }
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
