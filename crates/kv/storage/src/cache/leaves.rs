//! The leaves of the span cache in key order, within a memory limit.
//!
//! Eviction follows S3-FIFO. A new leaf is on probation, and joins the main queue if it is read again before it reaches the
//! end of that queue. A scan of a table that does not fit therefore displaces little besides its own leaves.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Unbounded};
use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use keyspace::{Key, Span};

use super::leaf::{LEAF_BYTES, Leaf, Newest};
use crate::SUFFIX_LEN;

/// A larger leaf, which has a long row, is not cached.
const LEAF_BYTES_MAX: usize = 64 << 10;
/// The memory of a leaf beside its entries: its header, and its places in the map and in a queue.
const OVERHEAD_BYTES: usize = 320;
/// The main queue loses leaves only while those on probation take less than this fraction of the capacity.
const PROBATION_DIVISOR: usize = 4;
/// Bounds the work of one eviction.
const SECOND_CHANCES_MAX: usize = 64;

pub(super) struct Leaves {
    /// By the start of their spans, which are disjoint.
    by_start: BTreeMap<Key, Cached>,
    /// The start of each leaf, oldest first.
    queues: BTreeMap<(Queue, u64), Key>,
    last_ticket: u64,
    /// By queue.
    bytes: [usize; 2],
    capacity: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
enum Queue {
    Probation,
    Main,
}

struct Cached {
    leaf: Arc<Leaf>,
    queue: Queue,
    ticket: u64,
    /// The reads that it still needs to stay in the cache when it reaches the end of its queue.
    reads_needed: AtomicU8,
}

impl Cached {
    fn read(&self) -> &Arc<Leaf> {
        // A store would move the cache line between the cores that read a hot leaf.
        if let Some(fewer) = self.reads_needed.load(Ordering::Relaxed).checked_sub(1) {
            self.reads_needed.store(fewer, Ordering::Relaxed);
        }
        &self.leaf
    }
}

fn weight(leaf: &Leaf) -> usize {
    leaf.heap_bytes() + OVERHEAD_BYTES
}

/// What a write does to a leaf that lacks its key.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum NewKeys {
    Insert,
    DropLeaf,
}

/// Why a leaf was loaded. The first read of one that was read ahead is no sign that it is hot.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Load {
    OnDemand,
    Ahead,
}

impl Leaves {
    pub fn new(capacity: usize) -> Leaves {
        Leaves { by_start: BTreeMap::new(), queues: BTreeMap::new(), last_ticket: 0, bytes: [0; 2], capacity }
    }

    pub fn bytes(&self) -> usize {
        self.bytes.iter().sum()
    }

    pub fn has_free_space(&self) -> bool {
        self.bytes() < self.capacity - self.capacity / 16
    }

    /// The most leaves that are sure to survive until a scan reaches them.
    pub fn ahead_max(&self) -> usize {
        self.capacity / PROBATION_DIVISOR / 4 / LEAF_BYTES
    }

    pub fn check_invariants(&self) {
        let (mut bytes, mut previous_end) = ([0; 2], None);
        for (start, Cached { leaf, queue, ticket, .. }) in &self.by_start {
            assert!(*start == leaf.span.start && *start < leaf.span.end, "a leaf is filed under its span");
            assert!(previous_end.replace(&leaf.span.end) <= Some(start), "leaves do not overlap");
            assert_eq!(self.queues.get(&(*queue, *ticket)), Some(start), "every leaf can be evicted");
            bytes[*queue as usize] += weight(leaf);
        }
        assert_eq!(self.queues.len(), self.by_start.len(), "only cached leaves are queued");
        assert_eq!(self.bytes, bytes, "the memory is accounted for");
        assert!(self.bytes() <= self.capacity, "the memory is bounded");
    }

    // ---- reading ----

    /// Like [`Leaves::at`], but the leaf does not count as read.
    pub fn peek(&self, key: &[u8]) -> Option<Arc<Leaf>> {
        self.covering(key).map(|cached| cached.leaf.clone())
    }

    /// The leaf whose span contains `key`.
    pub fn at(&self, key: &[u8]) -> Option<&Arc<Leaf>> {
        self.covering(key).map(Cached::read)
    }

    /// The last leaf that starts below `end`. It counts as read if it reaches `end`.
    pub fn below(&self, end: &Key) -> Option<&Arc<Leaf>> {
        let (_, cached) = self.by_start.range::<Key, _>(..end).next_back()?;
        Some(if cached.leaf.span.end >= *end { cached.read() } else { &cached.leaf })
    }

    /// The end of the last leaf that starts below `key`.
    pub fn end_below(&self, key: &[u8]) -> Option<&Key> {
        self.by_start.range::<[u8], _>((Unbounded, Excluded(key))).next_back().map(|(_, cached)| &cached.leaf.span.end)
    }

    /// The start of the first leaf above `key`.
    pub fn start_above(&self, key: &[u8]) -> Option<&Key> {
        self.by_start.range::<[u8], _>((Excluded(key), Unbounded)).next().map(|(start, _)| start)
    }

    /// The end of the leaf whose span contains `key`.
    pub fn end_of(&self, key: &[u8]) -> Option<&Key> {
        self.covering(key).map(|cached| &cached.leaf.span.end)
    }

    fn covering(&self, key: &[u8]) -> Option<&Cached> {
        // Keys compare faster than slices.
        let key = Key::from(key);
        let (_, cached) = self.by_start.range::<Key, _>(..=&key).next_back()?;
        (key < cached.leaf.span.end).then_some(cached)
    }

    // ---- changing ----

    /// Returns false if the leaf is too large, or overlaps another.
    pub fn insert(&mut self, mut leaf: Arc<Leaf>, load: Load) -> bool {
        if leaf.data_bytes() > LEAF_BYTES_MAX || self.last_overlapping(&leaf.span).is_some() {
            return false;
        }
        let mut queue = Queue::Probation;
        // Lookups fill the gaps between leaves with ever smaller ones.
        let is_small = |next: &Cached| leaf.data_bytes() + next.leaf.data_bytes() <= LEAF_BYTES;
        if self.by_start.get(&leaf.span.end).is_some_and(is_small) {
            let next = self.remove(&leaf.span.end);
            let span = Span::new(leaf.span.start.clone(), next.leaf.span.end.clone());
            (leaf, queue) = (Arc::new(Leaf::of(span, leaf.entries().chain(next.leaf.entries()))), next.queue);
        }
        // Scans of a moving window extend the cached span a little at a time.
        let before = self.by_start.range::<Key, _>(..&leaf.span.start).next_back().filter(|(_, previous)| {
            previous.leaf.span.end == leaf.span.start && previous.leaf.data_bytes() + leaf.data_bytes() <= LEAF_BYTES
        });
        if let Some(start) = before.map(|(start, _)| start.clone()) {
            let previous = self.remove(&start);
            let span = Span::new(start, leaf.span.end.clone());
            let joined = Leaf::of(span, previous.leaf.entries().chain(leaf.entries()));
            (leaf, queue) = (Arc::new(joined), queue.max(previous.queue));
        }
        self.enqueue(leaf, queue, load);
        self.evict();
        true
    }

    /// Applies puts of versions to the leaf that contains the first key, if one does. The other keys must be in its span.
    pub fn put<'v>(&mut self, mut versions: impl Iterator<Item = Newest<'v>>, new_keys: NewKeys) {
        let Some(first) = versions.next() else { return };
        let before = self.by_start.range_mut(..=Key::from(first.key)).next_back();
        let Some((start, cached)) = before.filter(|(_, cached)| *first.key < *cached.leaf.span.end) else { return };
        let (queue, old_weight) = (cached.queue, weight(&cached.leaf));
        // A scan that is reading the leaf keeps its copy.
        let leaf = Arc::make_mut(&mut cached.leaf);
        let is_whole = std::iter::once(first).chain(versions).all(|version| {
            let position = leaf.search(version.key);
            let is_newest = position.ok().is_none_or(|position| version.suffix <= leaf.entry(position).suffix);
            let is_wanted = version.bytes() <= LEAF_BYTES_MAX && (position.is_ok() || new_keys == NewKeys::Insert);
            if is_newest && is_wanted {
                leaf.put(position, version);
            }
            is_wanted
        });
        let upper = if is_whole && leaf.data_bytes() > 2 * LEAF_BYTES { leaf.repack() } else { None };
        self.bytes[queue as usize] = self.bytes[queue as usize] - old_weight + weight(leaf);
        if !is_whole {
            let start = start.clone();
            self.remove(&start);
        } else if let Some(upper) = upper {
            self.enqueue(Arc::new(upper), queue, Load::OnDemand);
        }
        self.evict();
    }

    /// Applies the removal of a version. The leaf is dropped if that was the newest, because it lacks the next one.
    pub fn delete(&mut self, key: &[u8], suffix: [u8; SUFFIX_LEN]) {
        self.drop_if(key, |newest| newest.suffix == suffix);
    }

    /// Applies the removal of the engine's entries in `start..end`.
    pub fn delete_range(&mut self, start: &[u8], end: &[u8]) {
        if start >= end {
            return;
        }
        let span = Span::new(start.into(), end.into());
        while let Some(start) = self.last_overlapping(&span) {
            self.remove(&start);
        }
        // The start may be among the versions of a key.
        (1..start.len()).for_each(|len| self.drop_if(&start[..len], |_| true));
    }

    fn drop_if(&mut self, key: &[u8], is_affected: impl FnOnce(Newest<'_>) -> bool) {
        let affected = self.covering(key).filter(|cached| cached.leaf.find(key).is_some_and(is_affected));
        if let Some(start) = affected.map(|cached| cached.leaf.span.start.clone()) {
            self.remove(&start);
        }
    }

    fn last_overlapping(&self, span: &Span) -> Option<Key> {
        let (start, cached) = self.by_start.range::<Key, _>(..&span.end).next_back()?;
        (cached.leaf.span.end > span.start).then(|| start.clone())
    }

    fn enqueue(&mut self, leaf: Arc<Leaf>, queue: Queue, load: Load) {
        debug_assert!(self.last_overlapping(&leaf.span).is_none(), "leaves do not overlap");
        self.last_ticket += 1;
        self.bytes[queue as usize] += weight(&leaf);
        let (start, ticket) = (leaf.span.start.clone(), self.last_ticket);
        self.queues.insert((queue, ticket), start.clone());
        let reads_needed = AtomicU8::new(if load == Load::Ahead { 2 } else { 1 });
        self.by_start.insert(start, Cached { leaf, queue, ticket, reads_needed });
    }

    fn remove(&mut self, start: &Key) -> Cached {
        let cached = self.by_start.remove(start).expect("a leaf starts at the key");
        self.queues.remove(&(cached.queue, cached.ticket));
        self.bytes[cached.queue as usize] -= weight(&cached.leaf);
        cached
    }

    fn evict(&mut self) {
        let mut chances = SECOND_CHANCES_MAX;
        while self.bytes() > self.capacity {
            let spares_probation = self.bytes[Queue::Probation as usize] <= self.capacity / PROBATION_DIVISOR;
            let queue = if spares_probation { Queue::Main } else { Queue::Probation };
            let (_, oldest) = self.queues.range((queue, 0)..).next().expect("the queue exceeds its share");
            let cached = self.remove(&oldest.clone());
            if chances > 0 && cached.reads_needed.into_inner() == 0 {
                chances -= 1;
                self.enqueue(cached.leaf, Queue::Main, Load::OnDemand);
            }
        }
    }
}
