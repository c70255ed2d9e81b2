//! The leaves of one shard of the span cache, in key order.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering};

use keyspace::{Key, Span, compare_keys, index_prefix};

use super::eviction::{Eviction, Queue, Ticket};
use super::leaf::{LEAF_BYTES, Leaf, Newest};
use super::sorted_map::SortedMap;

/// A larger leaf, which has a long row, is not cached.
const LEAF_BYTES_MAX: usize = 64 << 10;
/// The memory of a leaf beside its entries: its header, and its places in the map and in a queue.
const OVERHEAD_BYTES: usize = 320;
/// A shard with more leaves is split. Tests reach that with little data.
const LEAVES_MAX: usize = if cfg!(test) { 8 } else { 128 };

pub(super) struct Leaves {
    /// By the start of their spans, which are disjoint and within the shard.
    by_start: SortedMap<Cached>,
    start: Key,
    /// `None` in the last shard.
    end: Option<Key>,
    eviction: Arc<Eviction>,
}

struct Cached {
    leaf: Arc<Leaf>,
    ticket: Ticket,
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
    /// A shard for all keys.
    pub fn new(eviction: Arc<Eviction>) -> Leaves {
        Leaves { by_start: SortedMap::new(), start: Key::MIN, end: None, eviction }
    }

    pub fn end(&self) -> Option<&Key> {
        self.end.as_ref()
    }

    /// Returns the ticket, the start and the memory of each leaf.
    pub fn check_invariants(&self) -> Vec<(Ticket, Key, usize)> {
        let mut previous_end = &self.start;
        for (start, Cached { leaf, .. }) in self.by_start.iter() {
            assert!(*start == leaf.span.start && *start < leaf.span.end, "a leaf is filed under its span");
            assert!(std::mem::replace(&mut previous_end, &leaf.span.end) <= start, "leaves do not overlap");
        }
        assert!(self.end().is_none_or(|end| previous_end <= end), "the leaves are within their shard");
        self.by_start.iter().map(|(start, cached)| (cached.ticket, start.clone(), weight(&cached.leaf))).collect()
    }

    // ---- splitting and merging ----

    pub fn len(&self) -> usize {
        self.by_start.len()
    }

    /// Where the shard should be split, because it has too many leaves or those of several indexes.
    pub fn split_key(&self) -> Option<Key> {
        let mut starts = self.by_start.keys();
        let index = index_prefix(starts.next()?);
        if index != index_prefix(self.by_start.last_key_value()?.0) {
            return starts.find(|start| index_prefix(start) != index).cloned();
        }
        if self.len() > LEAVES_MAX { starts.nth(LEAVES_MAX / 2).cloned() } else { None }
    }

    /// Returns the shard from `start` on, where a leaf begins.
    pub fn split_off(&mut self, start: Key) -> Leaves {
        let (by_start, end) = (self.by_start.split_off(&start), self.end.replace(start.clone()));
        Leaves { by_start, start, end, eviction: self.eviction.clone() }
    }

    /// True if the next shard is not worth a lock of its own.
    pub fn may_absorb(&self, next: &Leaves) -> bool {
        let Some((own, other)) = self.by_start.keys().next().zip(next.by_start.keys().next_back()) else { return true };
        self.len() + next.len() <= LEAVES_MAX / 4 && index_prefix(own) == index_prefix(other)
    }

    pub fn absorb(&mut self, mut next: Leaves) {
        assert_eq!(self.end(), Some(&next.start), "the shards are adjacent");
        self.by_start.append(&mut next.by_start);
        self.end = next.end;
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

    /// The leaf that contains the keys just below `end`.
    pub fn below(&self, end: &Key) -> Option<&Arc<Leaf>> {
        let (_, cached) = self.by_start.below(end)?;
        (cached.leaf.span.end >= *end).then(|| cached.read())
    }

    /// The end of the last leaf that starts below `key`, or else the start of the shard.
    pub fn gap_start(&self, key: &Key) -> &Key {
        self.by_start.below(key).map_or(&self.start, |(_, cached)| &cached.leaf.span.end)
    }

    /// The start of the first leaf above `key`, or else the end of the shard.
    pub fn gap_end(&self, key: &[u8]) -> Option<&Key> {
        self.by_start.above(key).map(|(start, _)| start).or(self.end())
    }

    /// False if `key` is below or above all leaves. It is cheaper than a search.
    pub fn may_cover(&self, key: &Key) -> bool {
        let bounds = self.by_start.first_key_value().zip(self.by_start.last_key_value());
        bounds.is_some_and(|((first, _), (_, last))| first <= key && *key < last.leaf.span.end)
    }

    /// The end of the leaf whose span contains `key`.
    pub fn end_of(&self, key: &[u8]) -> Option<&Key> {
        self.covering(key).map(|cached| &cached.leaf.span.end)
    }

    fn covering(&self, key: &[u8]) -> Option<&Cached> {
        let (_, cached) = self.by_start.floor(key)?;
        compare_keys(key, &cached.leaf.span.end).is_lt().then_some(cached)
    }

    // ---- changing ----

    /// Returns false if the leaf is too large, or overlaps another leaf or shard.
    pub fn insert(&mut self, mut leaf: Arc<Leaf>, load: Load) -> bool {
        let is_beyond = self.end().is_some_and(|end| leaf.span.end > *end);
        if is_beyond || leaf.data_bytes() > LEAF_BYTES_MAX || self.last_overlapping(&leaf.span).is_some() {
            return false;
        }
        let mut queue = Queue::Probation;
        // Merge with a small successor, because lookups fill the gaps between leaves with smaller and smaller ones.
        let is_small = |next: &Cached| leaf.data_bytes() + next.leaf.data_bytes() <= LEAF_BYTES;
        if self.by_start.get(&leaf.span.end).is_some_and(is_small) {
            let next = self.remove(&leaf.span.end);
            let span = Span::new(leaf.span.start.clone(), next.leaf.span.end.clone());
            (leaf, queue) = (Arc::new(Leaf::of(span, leaf.entries().chain(next.leaf.entries()))), next.ticket.queue);
        }
        // Merge with a small predecessor, because scans of a moving window extend the cached span a little at a time.
        let before = self.by_start.below(&leaf.span.start).filter(|(_, previous)| {
            previous.leaf.span.end == leaf.span.start && previous.leaf.data_bytes() + leaf.data_bytes() <= LEAF_BYTES
        });
        if let Some(start) = before.map(|(start, _)| start.clone()) {
            let previous = self.remove(&start);
            let span = Span::new(start, leaf.span.end.clone());
            let joined = Leaf::of(span, previous.leaf.entries().chain(leaf.entries()));
            (leaf, queue) = (Arc::new(joined), queue.max(previous.ticket.queue));
        }
        self.enqueue(leaf, queue, load);
        true
    }

    /// Applies puts of versions to the leaf that contains the first key, if one does. The other keys must be in its span.
    pub fn put<'v>(&mut self, mut versions: impl Iterator<Item = Newest<'v>>, new_keys: NewKeys) {
        let Some(first) = versions.next() else { return };
        let before = self.by_start.floor_mut(first.key);
        let Some((start, cached)) = before.filter(|(_, cached)| *first.key < *cached.leaf.span.end) else { return };
        let (queue, old_weight) = (cached.ticket.queue, weight(&cached.leaf));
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
        self.eviction.resize(queue, old_weight, weight(leaf));
        if !is_whole {
            let start = start.clone();
            self.remove(&start);
        } else if let Some(upper) = upper {
            self.enqueue(Arc::new(upper), queue, Load::OnDemand);
        }
    }

    pub fn drop_overlapping(&mut self, span: &Span) {
        while let Some(start) = self.last_overlapping(span) {
            self.remove(&start);
        }
    }

    /// Drops the leaf that has a version of `key`, if that `is_affected`.
    pub fn drop_if(&mut self, key: &[u8], is_affected: impl FnOnce(Newest<'_>) -> bool) {
        let affected = self.covering(key).filter(|cached| cached.leaf.find(key).is_some_and(is_affected));
        if let Some(start) = affected.map(|cached| cached.leaf.span.start.clone()) {
            self.remove(&start);
        }
    }

    fn last_overlapping(&self, span: &Span) -> Option<Key> {
        let (start, cached) = self.by_start.below(&span.end)?;
        (cached.leaf.span.end > span.start).then(|| start.clone())
    }

    fn enqueue(&mut self, leaf: Arc<Leaf>, queue: Queue, load: Load) {
        debug_assert!(self.last_overlapping(&leaf.span).is_none(), "leaves do not overlap");
        let start = leaf.span.start.clone();
        let ticket = self.eviction.add(start.clone(), queue, weight(&leaf));
        let reads_needed = AtomicU8::new(if load == Load::Ahead { 2 } else { 1 });
        self.by_start.insert(start, Cached { leaf, ticket, reads_needed });
    }

    fn remove(&mut self, start: &Key) -> Cached {
        let cached = self.by_start.remove(start).expect("a leaf starts at the key");
        self.eviction.remove(cached.ticket, weight(&cached.leaf));
        cached
    }

    /// Evicts a leaf, unless another thread already has. One that was read moves to the main queue while `chances` are left.
    pub fn evict(&mut self, start: &Key, ticket: Ticket, chances: &mut usize) {
        if self.by_start.get(start).is_some_and(|cached| cached.ticket == ticket) {
            let cached = self.remove(start);
            if *chances > 0 && cached.reads_needed.into_inner() == 0 {
                *chances -= 1;
                self.enqueue(cached.leaf, Queue::Main, Load::OnDemand);
            }
        }
    }
}
