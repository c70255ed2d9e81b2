//! Caches of the newest versions of keys, in front of an engine.
//!
//! RocksDB needs several microseconds for a seek and a third of one for a step, even with all blocks in memory, because it
//! searches and merges every level. The [span cache](spans) serves scans and lookups from sorted leaves. When that is full, most
//! lookups that miss it go to the [row cache](rows), which keeps hot rows without their cold neighbours. Older versions are read
//! from the engine.

mod leaf;
mod leaves;
mod reader;
mod rows;
mod spans;

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, Ordering};

use bytes::Bytes;
use keyspace::{Key, Span, index_prefix};

pub use self::leaf::{Leaf, Newest};
pub use self::reader::LeafReader;
use self::rows::RowCache;
pub use self::spans::SpanCache;
use crate::{
    Batch, DiskUsage, Durability, Engine, Family, FreeSpace, Latest, LogStore, Result, SUFFIX_LEN, Snapshot,
    SortedBatch,
};

/// While leaves displace others, or cannot be cached, one lookup in this many loads a leaf.
const MISSES_PER_LEAF: u32 = 16;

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
    rows: RowCache,
    /// True once the engine has failed, after which the caches must fail too.
    failed: AtomicBool,
    /// The count of coming misses that load a single row.
    row_misses: AtomicU32,
}

impl CachedEngine {
    /// All writes to `engine` have to go through the result.
    pub fn new(engine: Arc<dyn Engine>, span_bytes: usize, row_bytes: usize) -> CachedEngine {
        let (spans, rows) = (SpanCache::new(span_bytes), RowCache::new(row_bytes));
        CachedEngine { engine, spans, rows, failed: AtomicBool::new(false), row_misses: AtomicU32::new(0) }
    }

    /// Sets whether the caches check their invariants, and compare some of their hits with the engine.
    #[must_use]
    pub fn with_checks(mut self, are_on: bool) -> CachedEngine {
        self.spans.checked_reads = are_on.then(AtomicU64::default);
        self
    }

    /// Each cache that knows `key` agrees with the engine, unless a write is on its way there.
    fn check_row(&self, key: &[u8]) -> Result<()> {
        let (writes_seen, newest) = (self.spans.writes_ended(), [0; SUFFIX_LEN]);
        let leaf = self.spans.leaves().peek(key);
        let cached =
            [leaf.map_or(Lookup::Miss, |leaf| Lookup::in_leaf(&leaf, key, newest)), self.rows.get(key, newest)];
        let stored = self.engine.seek_suffix(key, newest)?;
        if self.spans.is_unwritten(&Span::point(Key::from(key)), writes_seen) && self.span_cache().is_some() {
            let is_stale = |lookup: &Lookup| matches!(lookup, Lookup::Hit(found) if *found != stored);
            assert!(!cached.iter().any(is_stale), "the cached row {key:x?} is stale");
        }
        Ok(())
    }

    /// Caches a key that neither cache has.
    fn load(&self, key: &[u8], suffix: [u8; SUFFIX_LEN]) -> Result<Lookup> {
        let is_row = self.row_misses.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1));
        if let Some(leaf) = index_prefix(key).filter(|_| is_row.is_err()).and_then(|index| self.load_leaf(key, index)) {
            return Ok(Lookup::in_leaf(&leaf, key, suffix));
        }
        let newest = self.rows.fill(&*self.engine, key)?;
        Ok(if newest.as_ref().is_some_and(|(newest, _)| *newest < suffix) {
            Lookup::TooNew
        } else {
            Lookup::Hit(newest)
        })
    }

    /// Loads a key with those that follow it in its index. An error may be in another row, and is left to a reader of that row.
    fn load_leaf(&self, key: &[u8], index: &[u8]) -> Option<Arc<Leaf>> {
        let (latest, span) = (Latest::new(self), Span::new(index.into(), Key::from(index).prefix_end()));
        let mut reader = LeafReader::new(&self.spans, &latest, &span);
        let leaf = reader.at(key).ok();
        let has_free_space = self.spans.leaves().has_free_space();
        match &leaf {
            Some(leaf) if has_free_space && !reader.was_refused => drop(reader.read_around(leaf)),
            _ => self.row_misses.store(MISSES_PER_LEAF - 1, Ordering::Relaxed),
        }
        leaf
    }

    fn watch<T>(&self, result: Result<T>) -> Result<T> {
        if result.as_ref().is_err_and(crate::Error::is_fatal) {
            self.failed.store(true, Ordering::Release);
        }
        result
    }
}

impl Engine for CachedEngine {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        self.engine.get(family, key)
    }

    fn seek_suffix(&self, prefix: &[u8], suffix: [u8; SUFFIX_LEN]) -> Result<Found> {
        let Some(spans) = self.span_cache() else { return self.engine.seek_suffix(prefix, suffix) };
        if spans.is_check_due() {
            self.check_row(prefix)?;
        }
        let in_leaf = spans.leaves().at(prefix).map(|leaf| Lookup::in_leaf(leaf, prefix, suffix));
        let lookup = match in_leaf.unwrap_or_else(|| self.rows.get(prefix, suffix)) {
            Lookup::Miss => self.load(prefix, suffix)?,
            cached => cached,
        };
        match lookup {
            Lookup::Hit(found) => Ok(found),
            Lookup::TooNew | Lookup::Miss => self.engine.seek_suffix(prefix, suffix),
        }
    }

    fn span_cache(&self) -> Option<&SpanCache> {
        (!self.failed.load(Ordering::Acquire)).then_some(&self.spans)
    }

    fn release_stale(&self) {
        if self.spans.checked_reads.is_some() {
            self.spans.leaves().check_invariants();
        }
        self.rows.sweep();
        self.engine.release_stale();
    }

    fn snapshot(&self) -> Box<dyn Snapshot> {
        self.engine.snapshot()
    }

    fn logs(&self) -> &dyn LogStore {
        self.engine.logs()
    }

    fn write(&self, batch: &Batch, durability: Durability) -> Result<()> {
        let _open = (self.spans.write(batch), self.rows.write(batch));
        self.engine.write(batch, durability).inspect_err(|_| self.failed.store(true, Ordering::Release))
    }

    fn ingest(&self, sorted: &SortedBatch) -> Result<()> {
        let _open = (self.spans.ingest(sorted), self.rows.ingest(sorted));
        self.engine.ingest(sorted).inspect_err(|_| self.failed.store(true, Ordering::Release))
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

    fn reclaim(&self) -> Result<()> {
        self.watch(self.engine.reclaim())
    }

    fn health(&self) -> Result<()> {
        self.watch(self.engine.health())
    }

    fn is_behind(&self) -> bool {
        self.engine.is_behind()
    }

    fn is_stalled(&self) -> bool {
        self.engine.is_stalled()
    }

    fn reads_from_disk(&self) -> bool {
        self.engine.reads_from_disk()
    }

    fn has_cached(&self, prefix: &[u8]) -> bool {
        self.spans.leaves().end_of(prefix).is_some() || self.rows.contains(prefix)
    }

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
