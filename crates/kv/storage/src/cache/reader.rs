//! Reads a span leaf by leaf, and loads the leaves that the span cache lacks.

use std::sync::Arc;

use env::Caching;
use keyspace::{Key, Span, compare_keys, index_prefix};

use super::leaf::{LEAF_BYTES, Leaf, Newest};
use super::leaves::{Leaves, Load};
use super::spans::SpanCache;
use crate::bounds::{after_entries, entries_end};
use crate::{Error, Family, Iter, Latest, Result, SUFFIX_LEN, Snapshot};

/// After this many steps over the versions of one key, a seek is cheaper.
const STEPS_MAX: usize = 8;

/// The further leaves that a lookup loads while the cache has free space.
const PREFETCHED_LEAVES: usize = 3;

/// The leaves of one span. Each includes all writes that ended before the reader's [`Latest`] was created.
pub struct LeafReader<'l> {
    cache: &'l SpanCache,
    latest: &'l Latest<'l>,
    span: &'l Span,
    iter: Option<Box<dyn Iter + 'l>>,
    /// The key at whose newest version the last load has left `iter`.
    position: Option<Key>,
    /// The leaf that is being loaded, which keeps its capacity.
    scratch: Leaf,
    /// True if a loaded leaf could not be cached.
    pub(super) was_refused: bool,
    /// False under [`NoFill`](crate::NoFill).
    pub(super) fills: bool,
}

impl<'l> LeafReader<'l> {
    pub(super) fn new(cache: &'l SpanCache, latest: &'l Latest<'l>, span: &'l Span) -> LeafReader<'l> {
        LeafReader {
            cache,
            latest,
            span,
            iter: None,
            position: None,
            scratch: Leaf::default(),
            was_refused: false,
            fills: true,
        }
    }

    /// True if a scan should read the engine from `key` on, and not load the leaf that is missing there.
    pub fn declines(&self, key: &[u8]) -> bool {
        !self.fills && !self.cache.covers(key)
    }

    /// The leaf that contains `key`, which must be in the span.
    pub fn at(&mut self, key: &[u8]) -> Result<Arc<Leaf>> {
        if self.cache.is_check_due() {
            self.check_leaf(key)?;
        }
        let find = |leaves: &Leaves| leaves.at(key).cloned().ok_or_else(|| self.end_of_gap(leaves, key));
        let end = match self.cache.shards.read(key, find) {
            Ok(leaf) => return Ok(leaf),
            Err(end) => end,
        };
        let leaf = self.load(key, &end, LEAF_BYTES, Load::OnDemand)?;
        self.read_beyond(&leaf);
        Ok(leaf)
    }

    /// Loads the span from `key` on that has at most one row.
    pub(super) fn load_gap(&mut self, key: &[u8]) -> Result<Arc<Leaf>> {
        let end = self.cache.shards.read(key, |leaves| self.end_of_gap(leaves, key));
        self.load(key, &end, 0, Load::OnDemand)
    }

    fn loads_neighbours(&self) -> bool {
        let SpanCache { switches, eviction, .. } = self.cache;
        self.fills && !self.was_refused && switches.has(Caching::NeighbourLeaves) && eviction.has_free_space()
    }

    /// If a loaded leaf ends with the span, loads the next one of its index while the cache has free space. Otherwise every
    /// short scan would miss once, however close it is to earlier ones.
    fn read_beyond(&self, leaf: &Leaf) {
        let end = &self.span.end;
        if leaf.span.end != *end || !self.loads_neighbours() {
            return;
        }
        let Some(index) = index_prefix(&leaf.span.start) else { return };
        let rest = Span::new(end.clone(), Key::from(index).prefix_end());
        let _error_is_in_other_rows = LeafReader::new(self.cache, self.latest, &rest).read_ahead(end.clone(), 1);
    }

    /// The cached leaf at `key` has the newest versions of its span, unless a write is on its way to the engine.
    pub(super) fn check_leaf(&self, key: &[u8]) -> Result<()> {
        let writes_seen = self.latest.writes_seen();
        let Some(leaf) = self.cache.shards.read(key, |leaves| leaves.peek(key)) else { return Ok(()) };
        if !self.cache.writes.is_unwritten(&leaf.span, writes_seen) || self.cache.has_failed() {
            return Ok(());
        }
        let (span, mut cached) = (&leaf.span, leaf.entries());
        let mut iter = self.latest.iter(Family::Data, &span.start, &entries_end(&span.end));
        iter.seek(&span.start)?;
        while iter.valid() {
            let stored = newest(&*iter)?;
            assert!(!span.contains(stored.key) || cached.next() == Some(stored), "the leaf {span:?} is stale");
            let passed = stored.key.to_vec();
            skip_versions(&mut *iter, &passed)?;
        }
        assert!(cached.next().is_none(), "the leaf {span:?} is stale");
        Ok(())
    }

    /// Loads the missing ones among the next `count` leaves from `key` on, until one cannot be cached. Returns how many it
    /// has loaded.
    pub fn read_ahead(&mut self, mut key: Key, count: usize) -> Result<usize> {
        let (count, mut loaded) = (count.min(self.cache.eviction.ahead_max()), 0);
        for _ in 0..count {
            if key >= self.span.end || self.was_refused {
                break;
            }
            let find = |leaves: &Leaves| leaves.end_of(&key).cloned().ok_or_else(|| self.end_of_gap(leaves, &key));
            key = match self.cache.shards.read(&key, find) {
                Ok(end_of_leaf) => end_of_leaf,
                Err(end) => {
                    loaded += 1;
                    self.load(&key, &end, LEAF_BYTES, Load::Ahead)?.span.end.clone()
                }
            };
        }
        Ok(loaded)
    }

    /// Loads leaves after `leaf`. If that reaches cached ones, the keys around are in use, and the gap before it is filled too.
    /// Lookups would otherwise need a miss for every halving of each gap.
    pub(super) fn read_around(&mut self, leaf: &Leaf) -> Result<()> {
        if self.loads_neighbours() && self.read_ahead(leaf.span.end.clone(), PREFETCHED_LEAVES)? < PREFETCHED_LEAVES {
            let start = &leaf.span.start;
            let gap = self.cache.shards.read_below(start, |leaves| leaves.gap_start(start).clone());
            if gap > self.span.start {
                self.read_ahead(gap, PREFETCHED_LEAVES + 1)?;
            }
        }
        Ok(())
    }

    fn end_of_gap(&self, leaves: &Leaves, key: &[u8]) -> Key {
        leaves.gap_end(key).map_or(&self.span.end, |next| next.min(&self.span.end)).clone()
    }

    /// The leaf that contains the keys just below `end`, which must be above the start of the span and not above its end.
    pub fn below(&mut self, end: &Key) -> Result<Arc<Leaf>> {
        let find = |leaves: &Leaves| leaves.below(end).cloned().ok_or_else(|| leaves.gap_start(end).clone());
        let lowest = match self.cache.shards.read_below(end, find) {
            Ok(leaf) => return Ok(leaf),
            Err(gap_start) => gap_start.max(self.span.start.clone()),
        };
        let start = self.step_back(lowest, end)?;
        let leaf = self.load(&start, end, usize::MAX, Load::OnDemand)?;
        self.read_beyond(&leaf);
        Ok(leaf)
    }

    /// The key from which the entries up to `end` make about a leaf, or else `lowest`.
    fn step_back(&mut self, lowest: Key, end: &Key) -> Result<Key> {
        self.position = None;
        let iter = open(&mut self.iter, self.latest, self.span);
        iter.seek_for_prev(&entries_end(end))?;
        if iter.valid() && *newest(iter)?.key >= **end {
            // The end is not a successor, so the widened bound has overshot.
            iter.seek_for_prev(end)?;
        }
        let mut bytes = 0;
        while iter.valid() {
            let entry = newest(iter)?;
            bytes += entry.bytes();
            if *entry.key <= *lowest {
                break;
            } else if bytes >= LEAF_BYTES {
                return Ok(entry.key.into());
            }
            iter.prev()?;
        }
        Ok(lowest)
    }

    /// Loads the keys from `start` to `end`, or fewer, but at least one, if they exceed `bytes_max`.
    fn load(&mut self, start: &[u8], end: &[u8], bytes_max: usize, load: Load) -> Result<Arc<Leaf>> {
        let (iter, scratch) = (open(&mut self.iter, self.latest, self.span), &mut self.scratch);
        if self.position.take().is_none_or(|position| *position != *start) {
            iter.seek(start)?;
        }
        scratch.clear();
        let mut passed = Vec::new();
        while iter.valid() {
            let entry = newest(iter)?;
            if compare_keys(entry.key, end).is_ge() {
                break;
            }
            if compare_keys(entry.key, start).is_ge() {
                if scratch.data_bytes() > 0 && scratch.data_bytes() + entry.bytes() > bytes_max {
                    self.position = Some(entry.key.into());
                    break;
                }
                scratch.push(entry);
            }
            entry.key.clone_into(&mut passed);
            skip_versions(iter, &passed)?;
        }
        // The bounds are copied, because they may be slices of a large request.
        let span = Span::new(start.into(), self.position.clone().unwrap_or_else(|| end.into()));
        let leaf = Arc::new(scratch.copy_for(span));
        self.was_refused |= !self.cache.insert(&leaf, load, self.latest.writes_seen());
        Ok(leaf)
    }
}

fn open<'i, 'l>(
    iter: &'i mut Option<Box<dyn Iter + 'l>>,
    latest: &'l Latest<'l>,
    span: &Span,
) -> &'i mut (dyn Iter + 'l) {
    &mut **iter.get_or_insert_with(|| latest.iter(Family::Data, &span.start, &entries_end(&span.end)))
}

#[inline]
fn newest<'i>(iter: &'i dyn Iter) -> Result<Newest<'i>> {
    match iter.key().split_last_chunk::<SUFFIX_LEN>() {
        Some((key, suffix)) if !key.is_empty() => Ok(Newest { key, suffix: *suffix, value: iter.value() }),
        _ => Err(Error::Corrupt("a key in the data is too short".to_owned())),
    }
}

fn skip_versions(iter: &mut dyn Iter, key: &[u8]) -> Result<()> {
    for _ in 0..STEPS_MAX {
        iter.next()?;
        if !iter.valid()
            || iter.key().split_last_chunk::<SUFFIX_LEN>().is_none_or(|(next, _)| compare_keys(next, key).is_ne())
        {
            return Ok(());
        }
    }
    iter.seek(&after_entries(key))
}
