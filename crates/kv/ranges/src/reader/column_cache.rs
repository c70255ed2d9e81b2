//! The decoded columns of spans that plan fragments have read.
//!
//! A cached block has the rows of its span at one timestamp, at which the leader has read them. That is a fact which no later
//! write changes, so writes do not touch the cache. A reader at another timestamp takes a copy, and patches it outside the lock.
//! Columns are evicted one by one: first those that no scan has asked for, and then the least recently used.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use columnar::{BlockKeys, Column, ColumnSource};
use env::sync::Mutex;
use keyspace::{Epoch, Key, RangeId, Span, Timestamp};

/// The memory that keeping a block or a column costs beside its values.
const OVERHEAD_BYTES: usize = 400;

pub struct ColumnCache {
    blocks: Mutex<Blocks>,
    capacity_bytes: usize,
}

/// The rows of a span at a timestamp. It is cheap to clone.
#[derive(Clone)]
pub struct SpanBlock {
    pub span: Span,
    /// Shared by the clones, which have the same rows.
    at: Arc<AtomicU64>,
    pub keys: Arc<BlockKeys>,
    pub columns: Vec<CachedColumn>,
    /// It was much smaller than the limits of a block when it was read.
    pub is_small: bool,
}

#[derive(Clone)]
pub struct CachedColumn {
    pub source: ColumnSource,
    pub values: Arc<Column>,
    last_use: Use,
}

#[derive(Default)]
pub struct Lookup {
    /// The block that contains the start of the span.
    pub block: Option<SpanBlock>,
    /// Where the next block starts, if that is within the span.
    pub next_start: Option<Key>,
    /// A block ends where the span starts, which is the sign of a long scan.
    pub follows_block: bool,
    pub has_free_space: bool,
}

/// A set of blocks that are disjoint.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub struct Partition {
    pub range: RangeId,
    pub kind: PartitionKind,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum PartitionKind {
    Ordinary,
    /// The own rows of an attached branch. They may or may not include the copies of inherited rows.
    Branch,
    /// The base of a branch. `wanted_type` is one of that branch's type OIDs if the rows are translated.
    Base {
        at: Timestamp,
        /// The term and the epoch under which a leader has read the rows.
        leadership: Option<(u64, Epoch)>,
        wanted_type: Option<u32>,
    },
}

/// The partition of a block and the start of its span.
type BlockId = (Partition, Key);

#[derive(Default)]
struct Blocks {
    /// Each block with its last use. That is later than those of its columns, so it is evicted after them.
    by_start: BTreeMap<BlockId, (Use, SpanBlock)>,
    uses: Uses,
    bytes: usize,
}

/// A position in the order of eviction.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
struct Use {
    is_wanted: bool,
    /// The sequence number of the last use, or 0 until the column is cached.
    number: u64,
}

/// The last use of each block and of each column.
#[derive(Default)]
struct Uses {
    in_order: BTreeMap<Use, BlockId>,
    latest: u64,
}

impl SpanBlock {
    pub fn new(span: &Span, at: Timestamp, keys: Arc<BlockKeys>, columns: Vec<CachedColumn>, is_small: bool) -> Self {
        // The bounds are copied, because they may be slices of a large request.
        let span = Span::new(Key::from(&span.start[..]), Key::from(&span.end[..]));
        SpanBlock { span, at: Arc::new(AtomicU64::new(at.0)), keys, columns, is_small }
    }

    pub fn at(&self) -> Timestamp {
        Timestamp(self.at.load(Ordering::SeqCst))
    }

    /// Records that the span has the same rows at `at`.
    pub fn advance(&self, at: Timestamp) {
        self.at.fetch_max(at.0, Ordering::SeqCst);
    }

    pub fn column(&self, source: &ColumnSource) -> Option<&Arc<Column>> {
        self.columns.iter().find(|column| column.source == *source).map(|column| &column.values)
    }

    pub fn bytes(&self) -> usize {
        OVERHEAD_BYTES + self.keys.bytes() + self.columns.iter().map(CachedColumn::bytes).sum::<usize>()
    }
}

impl CachedColumn {
    /// `is_wanted` is false for a column that no scan has requested, and that was only decoded along with others.
    pub fn new(source: ColumnSource, values: Arc<Column>, is_wanted: bool) -> CachedColumn {
        CachedColumn { source, values, last_use: Use { is_wanted, number: 0 } }
    }

    /// The column for a patched block, at the same position in the eviction order as this one.
    pub fn with_values(&self, values: Arc<Column>) -> CachedColumn {
        CachedColumn { source: self.source.clone(), values, last_use: self.last_use }
    }

    fn bytes(&self) -> usize {
        self.values.bytes() + OVERHEAD_BYTES
    }
}

impl ColumnCache {
    pub fn new(capacity_bytes: usize) -> ColumnCache {
        ColumnCache { blocks: Mutex::default(), capacity_bytes }
    }

    pub fn is_on(&self) -> bool {
        self.capacity_bytes > 0
    }

    /// Finds the block with which a scan of `span` begins. Its `wanted` columns count as used.
    pub fn get(&self, partition: Partition, span: &Span, wanted: &[ColumnSource]) -> Lookup {
        let id = (partition, span.start.clone());
        let Blocks { by_start, uses, bytes } = &mut *self.blocks.lock();
        let mut found = None;
        if let Some(((own, _), (last_use, block))) = by_start.range_mut::<BlockId, _>(..=&id).next_back()
            && *own == partition
            && span.start < block.span.end
        {
            let used = block.columns.iter_mut().filter(|column| wanted.contains(&column.source));
            used.for_each(|column| uses.renew(&mut column.last_use));
            uses.renew(last_use);
            found = Some(block.clone());
        }
        let previous = by_start.range::<BlockId, _>(..&id).next_back();
        let follows_block =
            previous.is_some_and(|((own, _), (_, block))| *own == partition && block.span.end == span.start);
        let mut starts = by_start.range(id..(partition, span.end.clone())).map(|((_, start), _)| start);
        let next_start = starts.find(|start| **start > span.start).cloned();
        Lookup { block: found, next_start, follows_block, has_free_space: *bytes < self.capacity_bytes / 4 * 3 }
    }

    /// Keeps a block in place of those that overlap it. Its columns are new, or come from a block of the same span.
    pub fn insert(&self, partition: Partition, mut block: SpanBlock) {
        let (id, bytes) = ((partition, block.span.start.clone()), block.bytes());
        let blocks = &mut *self.blocks.lock();
        blocks.remove_overlapping(partition, &block.span);
        for CachedColumn { last_use, .. } in &mut block.columns {
            if last_use.number == 0 {
                *last_use = blocks.uses.add(id.clone(), last_use.is_wanted);
            } else {
                let other = blocks.uses.in_order.insert(*last_use, id.clone());
                assert!(other.is_none(), "a use belongs to one span");
            }
        }
        let last_use = blocks.uses.add(id.clone(), true);
        blocks.by_start.insert(id, (last_use, block));
        blocks.bytes += bytes;
        while blocks.bytes > self.capacity_bytes {
            blocks.evict_oldest();
        }
    }

    pub fn check_invariants(&self) {
        let Blocks { by_start, uses, bytes } = &*self.blocks.lock();
        for (((partition, _), (_, block)), (next_partition, next_start)) in by_start.iter().zip(by_start.keys().skip(1))
        {
            assert!(
                partition != next_partition || block.span.end <= *next_start,
                "the blocks of a partition are disjoint"
            );
        }
        for (last_use, block) in by_start.values() {
            assert!(block.columns.iter().all(|column| column.last_use < *last_use), "a block outlives its columns");
        }
        let blocks = || by_start.values().map(|(_, block)| block);
        let parts: usize = blocks().map(|block| 1 + block.columns.len()).sum();
        assert_eq!(uses.in_order.len(), parts, "everything can be evicted");
        assert_eq!(*bytes, blocks().map(SpanBlock::bytes).sum::<usize>());
    }
}

impl Uses {
    fn add(&mut self, id: BlockId, is_wanted: bool) -> Use {
        self.latest += 1;
        let new = Use { is_wanted, number: self.latest };
        self.in_order.insert(new, id);
        new
    }

    fn renew(&mut self, last_use: &mut Use) {
        let id = self.in_order.remove(last_use).expect("every last use is recorded");
        *last_use = self.add(id, true);
    }
}

impl Blocks {
    fn remove_overlapping(&mut self, partition: Partition, span: &Span) {
        let below_end = self.by_start.range(..(partition, span.end.clone())).rev();
        let overlapping =
            below_end.take_while(|((own, _), (_, block))| *own == partition && block.span.end > span.start);
        for id in overlapping.map(|(id, _)| id.clone()).collect::<Vec<_>>() {
            self.remove(&id);
        }
    }

    fn remove(&mut self, id: &BlockId) {
        let Some((last_use, block)) = self.by_start.remove(id) else { return };
        self.bytes -= block.bytes();
        for last_use in block.columns.iter().map(|column| column.last_use).chain([last_use]) {
            self.uses.in_order.remove(&last_use);
        }
    }

    fn evict_oldest(&mut self) {
        let (oldest, id) = self.uses.in_order.pop_first().expect("the cache is not empty");
        let (_, block) = self.by_start.get_mut(&id).expect("only cached blocks have uses");
        match block.columns.iter().position(|column| column.last_use == oldest) {
            Some(position) => self.bytes -= block.columns.swap_remove(position).bytes(),
            None => self.remove(&id),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const RANGE: Partition = Partition { range: RangeId(1), kind: PartitionKind::Ordinary };

    fn insert(cache: &ColumnCache, start: &str, end: &str, at: u64, columns: Vec<CachedColumn>) {
        let span = Span::new(start.into(), end.into());
        cache.insert(RANGE, SpanBlock::new(&span, Timestamp(at), Arc::default(), columns, false));
        cache.check_invariants();
    }

    fn get(cache: &ColumnCache, start: &str) -> Option<SpanBlock> {
        cache.get(RANGE, &Span::new(start.into(), "z".into()), &[]).block
    }

    fn column(is_wanted: bool) -> CachedColumn {
        let values = columnar::Block::of_rows(1, std::iter::empty()).unwrap().columns.remove(0);
        CachedColumn::new(ColumnSource::default(), values, is_wanted)
    }

    #[test]
    fn blocks_are_replaced_by_overlapping_ones_and_evicted_by_age() {
        let cache = ColumnCache::new(3 * OVERHEAD_BYTES);
        let (add, at) =
            (|start, end, at| insert(&cache, start, end, at, Vec::new()), |key| Some(get(&cache, key)?.at().0));
        add("a", "c", 1);
        add("c", "e", 2);
        add("e", "g", 3);
        assert_eq!(["a", "b", "g"].map(at), [Some(1), Some(1), None]);
        add("g", "i", 4);
        assert_eq!(["a", "c"].map(at), [Some(1), None]);
        add("f", "h", 5);
        assert_eq!(["e", "f", "h"].map(at), [None, Some(5), None]);
    }

    #[test]
    fn a_column_that_no_scan_has_wanted_is_evicted_first() {
        let cache = ColumnCache::new(2 * OVERHEAD_BYTES + column(true).bytes());
        insert(&cache, "a", "b", 1, vec![column(true)]);
        insert(&cache, "b", "c", 1, vec![column(false)]);
        assert_eq!(["a", "b"].map(|key| get(&cache, key).unwrap().columns.len()), [1, 0]);
    }

    #[test]
    fn threads_may_put_back_blocks_that_were_replaced_meanwhile() {
        let cache = ColumnCache::new(8 * OVERHEAD_BYTES);
        let read = || {
            for step in 0..2_000_u64 {
                let (start, end) = if step.is_multiple_of(7) { ("b", "d") } else { ("a", "c") };
                match get(&cache, start).filter(|block| block.span.start == Key::from(start)) {
                    Some(block) => cache.insert(RANGE, block),
                    None => insert(&cache, start, end, step, vec![column(true), column(false)]),
                }
                cache.check_invariants();
            }
        };
        std::thread::scope(|scope| (0..4).for_each(|_| drop(scope.spawn(read))));
    }
}
