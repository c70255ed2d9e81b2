//! Caches of the newest versions of keys, in front of an engine.
//!
//! RocksDB needs several microseconds for a seek and a third of one for a step, even with all blocks in memory, because it
//! searches and merges every level. The [span cache](spans) serves scans and lookups from sorted leaves. When that is full, most
//! lookups that miss it go to the [row cache](rows), which keeps hot rows without their cold neighbours. Older versions are read
//! from the engine.
//!
//! A lookup that misses both asks the engine first, whose Bloom filters rule out a new key without reading rows. Only a key that
//! exists loads the rows around it.

mod eviction;
mod latest;
mod leaf;
mod leaves;
mod lookups;
mod no_fill;
mod reader;
mod rows;
mod shards;
mod sorted_map;
mod spans;
mod write_log;

use std::sync::Arc;
use std::sync::atomic::{AtomicU32, AtomicU64, Ordering};

use bytes::Bytes;
use env::{CacheSwitches, Caching};
use keyspace::{Key, Span, index_prefix};

pub use self::latest::Latest;
pub use self::leaf::{Leaf, Newest};
pub use self::lookups::Lookups;
pub use self::no_fill::NoFill;
pub use self::reader::LeafReader;
use self::rows::RowCache;
use self::spans::SpanCache;
use crate::{
    Batch, DiskUsage, Durability, Effort, Engine, Family, FreeSpace, LogStore, Pressure, Result, SUFFIX_LEN, Snapshot,
    SortedBatch, Stats,
};

/// While leaves displace others, or cannot be cached, one lookup in this many loads a leaf. A load reads every level,
/// where a lookup reads one block.
const MISSES_PER_LEAF: u32 = 64;
/// While absent keys fall between stored ones, one in this many loads the gap after it, which no Bloom filter speeds up.
const MISSES_PER_GAP: u32 = 256;

type Found = Option<([u8; SUFFIX_LEN], Bytes)>;

/// What a cache knows of the first version of a key at or above a suffix.
enum Lookup {
    Hit(Found),
    TooNew,
    Miss,
}

impl Lookup {
    fn of(newest: Option<([u8; SUFFIX_LEN], &[u8])>, suffix: [u8; SUFFIX_LEN]) -> Lookup {
        match newest {
            Some((newest, _)) if newest < suffix => Lookup::TooNew,
            _ => Lookup::Hit(newest.map(|(newest, value)| (newest, Bytes::copy_from_slice(value)))),
        }
    }

    fn in_leaf(leaf: &Leaf, key: &[u8], suffix: [u8; SUFFIX_LEN]) -> Lookup {
        Lookup::of(leaf.find(key).map(|newest| (newest.suffix, newest.value)), suffix)
    }
}

pub struct CachedEngine {
    engine: Arc<dyn Engine>,
    spans: SpanCache,
    rows: Option<RowCache>,
    leaf_pause: Pause,
    gap_pause: Pause,
}

/// The count of coming misses that load nothing into the span cache.
#[derive(Default)]
struct Pause(AtomicU32);

impl Pause {
    fn begin(&self, misses_per_load: u32) {
        self.0.store(misses_per_load - 1, Ordering::Relaxed);
    }

    /// Counts a miss. Returns true if it may load.
    fn is_over(&self) -> bool {
        self.0.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1)).is_err()
    }
}

impl CachedEngine {
    /// All writes to `engine` have to go through the result.
    pub fn new(engine: Arc<dyn Engine>, span_bytes: usize, row_bytes: usize) -> CachedEngine {
        let (spans, rows) = (SpanCache::new(span_bytes), Some(RowCache::new(row_bytes)));
        CachedEngine { engine, spans, rows, leaf_pause: Pause::default(), gap_pause: Pause::default() }
    }

    /// Sets whether the caches check their invariants, and compare some of their hits with the engine.
    #[must_use]
    pub fn with_checks(mut self, are_on: bool) -> CachedEngine {
        self.spans.checked_reads = are_on.then(AtomicU64::default);
        self
    }

    #[must_use]
    pub fn with_switches(mut self, switches: CacheSwitches) -> CachedEngine {
        self.spans.switches = switches;
        self.rows = self.rows.take().filter(|_| switches.has(Caching::RowCache));
        self
    }

    /// The current state, through the caches.
    pub fn latest(&self) -> Latest<'_> {
        Latest::with_spans(self, self.spans.switches.has(Caching::SpanCache).then_some(&self.spans))
    }

    /// True if the newest version of this key in [`Family::Data`] is known without a seek.
    pub fn has_cached(&self, key: &[u8]) -> bool {
        self.spans.covers(key) || self.rows.as_ref().is_some_and(|rows| rows.contains(key))
    }

    /// The memory of the span cache.
    pub fn span_bytes(&self) -> usize {
        self.spans.eviction.bytes()
    }

    fn cached_row(&self, key: &[u8], suffix: [u8; SUFFIX_LEN]) -> Lookup {
        self.rows.as_ref().map_or(Lookup::Miss, |rows| rows.get(key, suffix))
    }

    /// Each cache that knows `key` agrees with the engine, unless a write is on its way there.
    fn check_row(&self, key: &[u8]) -> Result<()> {
        let (writes_seen, newest) = (self.spans.writes.ended(), [0; SUFFIX_LEN]);
        let leaf = self.spans.shards.read(key, |leaves| leaves.peek(key));
        let cached =
            [leaf.map_or(Lookup::Miss, |leaf| Lookup::in_leaf(&leaf, key, newest)), self.cached_row(key, newest)];
        let stored = self.engine.seek_suffix(key, newest)?;
        if self.spans.writes.is_unwritten(&Span::point(Key::from(key)), writes_seen) && !self.spans.has_failed() {
            let is_stale = |lookup: &Lookup| matches!(lookup, Lookup::Hit(found) if *found != stored);
            assert!(!cached.iter().any(is_stale), "the cached row {key:x?} is stale");
        }
        Ok(())
    }

    /// Caches a key that neither cache has.
    fn load(&self, key: &[u8], suffix: [u8; SUFFIX_LEN]) -> Result<Lookup> {
        let newest = match &self.rows {
            Some(rows) => rows.fill(&*self.engine, key)?,
            None => self.engine.seek_suffix(key, [0; SUFFIX_LEN])?,
        };
        let pause = if newest.is_some() { &self.leaf_pause } else { &self.gap_pause };
        if let Some(index) = index_prefix(key).filter(|_| pause.is_over()) {
            let (latest, span) = (self.latest(), Span::new(index.into(), Key::from(index).prefix_end()));
            match latest.leaves(&span) {
                Some(reader) if newest.is_some() => self.load_leaves(reader, key),
                Some(reader) => self.load_gap(reader, key),
                None => {}
            }
        }
        Ok(if newest.as_ref().is_some_and(|(newest, _)| *newest < suffix) {
            Lookup::TooNew
        } else {
            Lookup::Hit(newest)
        })
    }

    /// Loads a key with those that follow it in its index. An error is in another row, and is left to a reader of that row.
    fn load_leaves(&self, mut reader: LeafReader<'_>, key: &[u8]) {
        match reader.at(key) {
            Ok(leaf) if self.may_load_more(&reader) => drop(reader.read_around(&leaf)),
            _ => self.leaf_pause.begin(MISSES_PER_LEAF),
        }
    }

    /// Loads the gap after an absent key. If keys are inserted in ascending order, the next ones are then checked in the cache.
    fn load_gap(&self, mut reader: LeafReader<'_>, key: &[u8]) {
        let is_empty = reader.load_gap(key).is_ok_and(|leaf| leaf.data_bytes() == 0);
        if !is_empty || !self.may_load_more(&reader) {
            self.gap_pause.begin(MISSES_PER_GAP);
        }
    }

    fn may_load_more(&self, reader: &LeafReader<'_>) -> bool {
        self.spans.eviction.has_free_space() && !reader.was_refused
    }

    fn watch<T>(&self, result: Result<T>) -> Result<T> {
        if result.as_ref().is_err_and(crate::Error::is_fatal) {
            self.spans.fail();
        }
        result
    }
}

impl Engine for CachedEngine {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        self.engine.get(family, key)
    }

    fn seek_suffix(&self, prefix: &[u8], suffix: [u8; SUFFIX_LEN]) -> Result<Found> {
        let spans = &self.spans;
        if spans.has_failed() {
            return self.engine.seek_suffix(prefix, suffix);
        }
        if spans.is_check_due() {
            self.check_row(prefix)?;
        }
        let in_leaf =
            spans.shards.read(prefix, |leaves| leaves.at(prefix).map(|leaf| Lookup::in_leaf(leaf, prefix, suffix)));
        let lookup = match in_leaf.unwrap_or_else(|| self.cached_row(prefix, suffix)) {
            Lookup::Miss => self.load(prefix, suffix)?,
            cached => cached,
        };
        match lookup {
            Lookup::Hit(found) => Ok(found),
            Lookup::TooNew | Lookup::Miss => self.engine.seek_suffix(prefix, suffix),
        }
    }

    fn release_stale(&self) {
        if self.spans.checked_reads.is_some() {
            self.spans.check_invariants();
        }
        self.spans.shards.merge_sparse();
        if let Some(rows) = &self.rows {
            rows.sweep();
        }
        self.engine.release_stale();
    }

    fn snapshot(&self) -> Box<dyn Snapshot> {
        self.engine.snapshot()
    }

    fn logs(&self) -> &dyn LogStore {
        self.engine.logs()
    }

    fn write(&self, batch: &Batch, durability: Durability) -> Result<()> {
        let has_operations = !batch.operations().is_empty();
        let _open = has_operations.then(|| (self.spans.write(batch), self.rows.as_ref().map(|rows| rows.write(batch))));
        self.engine.write(batch, durability).inspect_err(|_| self.spans.fail())
    }

    fn ingest(&self, sorted: &SortedBatch) -> Result<()> {
        let _open = (self.spans.ingest(sorted), self.rows.as_ref().map(|rows| rows.ingest(sorted)));
        self.engine.ingest(sorted).inspect_err(|_| self.spans.fail())
    }

    fn prepare(&self, sorted: SortedBatch) -> SortedBatch {
        self.engine.prepare(sorted)
    }

    fn sync(&self) -> Result<()> {
        self.watch(self.engine.sync())
    }

    fn flush(&self) -> Result<()> {
        self.watch(self.engine.flush())
    }

    fn compact(&self, start: &[u8], end: &[u8]) {
        self.engine.compact(start, end);
    }

    fn reclaim(&self, effort: Effort) -> Result<()> {
        self.watch(self.engine.reclaim(effort))
    }

    fn health(&self) -> Result<()> {
        self.watch(self.engine.health())
    }
}

impl Pressure for CachedEngine {
    fn is_behind(&self) -> bool {
        self.engine.is_behind()
    }

    fn is_stalled(&self) -> bool {
        self.engine.is_stalled()
    }

    fn reads_from_disk(&self) -> bool {
        self.engine.reads_from_disk()
    }
}

impl Stats for CachedEngine {
    fn property(&self, family: Family, name: &str) -> Option<u64> {
        self.engine.property(family, name)
    }

    fn free_space(&self) -> Option<FreeSpace> {
        self.engine.free_space()
    }

    fn disk_usage(&self) -> Option<DiskUsage> {
        self.engine.disk_usage()
    }

    fn approximate_bytes(&self, family: Family, start: &[u8], end: &[u8]) -> Result<u64> {
        self.engine.approximate_bytes(family, start, end)
    }
}

#[cfg(test)]
mod tests;
