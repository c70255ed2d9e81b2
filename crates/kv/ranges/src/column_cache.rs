//! The decoded columns of spans that plan fragments have read.
//!
//! A cached block has the rows of its span at one timestamp, at which the leader has read them. That is a fact which no later
//! write changes, so writes do not touch the cache. Instead a reader at another timestamp checks that nothing was written in
//! between. Columns are evicted one by one, the least recently used first.

use std::collections::BTreeMap;
use std::sync::Arc;

use columnar::{Block, Column, ColumnSource};
use keyspace::{Key, RangeId, Span, Timestamp};
use parking_lot::Mutex;

/// The memory that keeping a block or a column costs beside its values.
const OVERHEAD_BYTES: usize = 200;

#[derive(Default)]
pub struct ColumnCache(Mutex<State>);

/// The range of a block and the start of its span. The blocks of one range are disjoint.
type BlockId = (RangeId, Key);

#[derive(Default)]
struct State {
    blocks: BTreeMap<BlockId, CachedBlock>,
    uses: Uses,
    bytes: usize,
}

struct CachedBlock {
    end: Key,
    at: Timestamp,
    rows: usize,
    is_small: bool,
    columns: Vec<CachedColumn>,
    /// Later than that of all its columns, so that it is evicted after them.
    last_use: u64,
}

struct CachedColumn {
    source: ColumnSource,
    values: Arc<Column>,
    last_use: u64,
}

/// The last use of each block and of each column, in their order. Uses are numbered from 1.
#[derive(Default)]
struct Uses {
    by_number: BTreeMap<u64, BlockId>,
    latest: u64,
}

/// One read's access to the cache.
pub struct CacheReader<'r> {
    pub cache: &'r ColumnCache,
    pub capacity_bytes: usize,
    pub range: RangeId,
    pub at: Timestamp,
    /// The columns that the read needs.
    pub sources: Vec<ColumnSource>,
    /// Whether the rows that a span has at a timestamp are known to be those that it has at `at`.
    pub is_unchanged: &'r dyn Fn(&Span, Timestamp) -> bool,
}

pub enum Lookup {
    /// The first rows of the span, up to `end`.
    Hit { block: Block, end: Key },
    /// Where the next cached block starts, if that is within the span.
    Miss { next_start: Option<Key> },
}

impl ColumnCache {
    pub fn check_invariants(&self) {
        let State { blocks, uses, bytes } = &*self.0.lock();
        for (((range, _), block), (next_range, next_start)) in blocks.iter().zip(blocks.keys().skip(1)) {
            assert!(range != next_range || block.end <= *next_start, "the blocks of a range are disjoint");
        }
        for block in blocks.values() {
            assert!(
                block.columns.iter().all(|column| column.last_use < block.last_use),
                "a block outlives its columns"
            );
        }
        let columns = || blocks.values().flat_map(|block| &block.columns);
        assert_eq!(uses.by_number.len(), blocks.len() + columns().count(), "everything can be evicted");
        assert_eq!(*bytes, blocks.len() * OVERHEAD_BYTES + columns().map(CachedColumn::bytes).sum::<usize>());
    }
}

impl CacheReader<'_> {
    /// The block with which `span` begins. A small block serves only at the end of the span; elsewhere it is read again, and
    /// so joins its neighbour.
    pub fn get(&self, span: &Span) -> Lookup {
        let (id, state) = ((self.range, span.start.clone()), &mut *self.cache.0.lock());
        if let Some(cached) = state.blocks.get_mut(&id)
            && (cached.end == span.end || cached.end < span.end && !cached.is_small)
            && (self.is_unchanged)(&Span::new(span.start.clone(), cached.end.clone()), cached.at)
            && let Some(block) = cached.read(&self.sources, &mut state.uses)
        {
            cached.at = cached.at.max(self.at);
            return Lookup::Hit { block, end: cached.end.clone() };
        }
        let mut starts = state.blocks.range(id..(self.range, span.end.clone())).map(|((_, start), _)| start);
        Lookup::Miss { next_start: starts.find(|start| **start > span.start).cloned() }
    }

    /// Keeps the rows that the read has found in `span`, in place of the blocks that overlap it.
    pub fn insert(&self, span: &Span, block: &Block, is_small: bool) {
        if self.capacity_bytes == 0 || !(self.is_unchanged)(span, self.at) {
            return;
        }
        // The keys are copied, because they may be slices of a large request.
        let (id, state) = ((self.range, Key::from(&span.start[..])), &mut *self.cache.0.lock());
        let has_same_rows = |cached: &CachedBlock| cached.end == span.end && (self.is_unchanged)(span, cached.at);
        if !state.blocks.get(&id).is_some_and(has_same_rows) {
            state.remove_overlapping(self.range, span);
            let (end, last_use) = (Key::from(&span.end[..]), state.uses.add(&id));
            let cached = CachedBlock { end, at: self.at, rows: block.len, is_small, columns: Vec::new(), last_use };
            state.blocks.insert(id.clone(), cached);
            state.bytes += OVERHEAD_BYTES;
        }
        state.add_columns(&id, self.sources.iter().zip(&block.columns));
        while state.bytes > self.capacity_bytes {
            state.evict_oldest();
        }
    }
}

impl CachedBlock {
    /// `None` if a column is missing.
    fn read(&mut self, sources: &[ColumnSource], uses: &mut Uses) -> Option<Block> {
        let mut columns = Vec::with_capacity(sources.len());
        for source in sources {
            if let Some(column) = self.columns.iter_mut().find(|column| column.source == *source) {
                uses.renew(&mut column.last_use);
                columns.push(column.values.clone());
            }
        }
        uses.renew(&mut self.last_use);
        (columns.len() == sources.len()).then_some(Block { len: self.rows, columns })
    }
}

impl CachedColumn {
    fn bytes(&self) -> usize {
        self.values.bytes() + OVERHEAD_BYTES
    }
}

impl Uses {
    fn add(&mut self, id: &BlockId) -> u64 {
        self.latest += 1;
        self.by_number.insert(self.latest, id.clone());
        self.latest
    }

    fn renew(&mut self, last_use: &mut u64) {
        let id = self.by_number.remove(last_use).expect("every last use is recorded");
        *last_use = self.add(&id);
    }
}

impl State {
    fn add_columns<'c>(&mut self, id: &BlockId, columns: impl Iterator<Item = (&'c ColumnSource, &'c Arc<Column>)>) {
        let Some(cached) = self.blocks.get_mut(id) else { return };
        for (source, values) in columns {
            if cached.columns.iter().all(|column| column.source != *source) {
                let column =
                    CachedColumn { source: source.clone(), values: values.clone(), last_use: self.uses.add(id) };
                self.bytes += column.bytes();
                cached.columns.push(column);
            }
        }
        self.uses.renew(&mut cached.last_use);
    }

    fn remove_overlapping(&mut self, range: RangeId, span: &Span) {
        let below_end = self.blocks.range(..(range, span.end.clone())).rev();
        let overlapping = below_end.take_while(|((own, _), cached)| *own == range && cached.end > span.start);
        for id in overlapping.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            self.remove(&id);
        }
    }

    fn remove(&mut self, id: &BlockId) {
        let Some(cached) = self.blocks.remove(id) else { return };
        self.uses.by_number.remove(&cached.last_use);
        self.bytes -= OVERHEAD_BYTES;
        for column in cached.columns {
            self.uses.by_number.remove(&column.last_use);
            self.bytes -= column.bytes();
        }
    }

    fn evict_oldest(&mut self) {
        let (oldest, id) = self.uses.by_number.pop_first().expect("the cache is not empty");
        let columns = &mut self.blocks.get_mut(&id).expect("only cached blocks have uses").columns;
        match columns.iter().position(|column| column.last_use == oldest) {
            Some(position) => self.bytes -= columns.swap_remove(position).bytes(),
            None => self.remove(&id),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn span(start: &str, end: &str) -> Span {
        Span::new(start.into(), end.into())
    }

    fn reader<'r>(cache: &'r ColumnCache, is_unchanged: &'r dyn Fn(&Span, Timestamp) -> bool) -> CacheReader<'r> {
        let (capacity_bytes, sources) = (3 * OVERHEAD_BYTES, Vec::new());
        CacheReader { cache, capacity_bytes, range: RangeId(1), at: Timestamp(10), sources, is_unchanged }
    }

    fn rows_at(reader: &CacheReader<'_>, start: &str, end: &str) -> Option<usize> {
        if let Lookup::Hit { block, .. } = reader.get(&span(start, end)) { Some(block.len) } else { None }
    }

    #[test]
    fn blocks_are_replaced_by_overlapping_ones_and_evicted_by_age() {
        let cache = ColumnCache::default();
        let reader = reader(&cache, &|_, _| true);
        let insert = |start, end, len| reader.insert(&span(start, end), &Block { len, columns: Vec::new() }, false);
        insert("a", "c", 1);
        insert("c", "e", 2);
        insert("e", "g", 3);
        assert_eq!([rows_at(&reader, "a", "z"), rows_at(&reader, "a", "b")], [Some(1), None]);
        insert("g", "i", 4);
        assert_eq!([rows_at(&reader, "a", "z"), rows_at(&reader, "c", "z")], [Some(1), None]);
        insert("f", "h", 5);
        assert_eq!(["e", "f", "g"].map(|start| rows_at(&reader, start, "z")), [None, Some(5), None]);
        assert_eq!(rows_at(&self::reader(&cache, &|_, _| false), "a", "z"), None, "the span has changed");
    }

    /// The spans gain a row at every tenth timestamp. Each thread reads at its own pace, so old loads meet new ones.
    #[test]
    fn readers_on_other_threads_get_the_rows_of_their_timestamps() {
        let (cache, rows_then) = (ColumnCache::default(), |at: Timestamp| at.0 as usize / 10);
        let read = || {
            for at in (0..2_000).map(|step| Timestamp(step % 40)) {
                let is_unchanged = |_: &Span, other: Timestamp| rows_then(other) == rows_then(at);
                let reader = CacheReader { at, ..reader(&cache, &is_unchanged) };
                let (start, end) = if at.0.is_multiple_of(7) { ("b", "d") } else { ("a", "c") };
                match rows_at(&reader, start, end) {
                    Some(rows) => assert_eq!(rows, rows_then(at)),
                    None => reader.insert(&span(start, end), &Block { len: rows_then(at), columns: Vec::new() }, false),
                }
                cache.check_invariants();
            }
        };
        std::thread::scope(|scope| (0..4).for_each(|_| drop(scope.spawn(read))));
    }
}
