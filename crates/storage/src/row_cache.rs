//! A cache of the newest versions of recently read rows, in front of an engine.
//!
//! A seek costs RocksDB several microseconds even with all blocks in memory, because it searches the filters, indexes
//! and blocks of every level. A cached row costs a hash and a copy, and takes far less memory than its block.
//!
//! Only the newest version is cached, so the cache serves only [`Engine::seek_suffix`]. A lookup of an older version
//! goes to the engine.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use bytes::Bytes;
use foldhash::fast::FixedState;
use parking_lot::Mutex;
use quick_cache::unsync::{Cache, DefaultLifecycle};
use quick_cache::{OptionsBuilder, Weighter};

use crate::{Batch, DiskUsage, Durability, Engine, Family, FreeSpace, Operation, Result, SUFFIX_LEN, Snapshot};

/// As many bits as [`Open`] has.
const SHARDS: usize = 64;
/// Longer rows are not cached, because copying them costs as much as it saves.
const ROW_BYTES_MAX: usize = 4096;
/// What a row takes beside its bytes: its place in the table, and the allocator's rounding.
const OVERHEAD_BYTES: usize = 80;

pub struct RowCache {
    engine: Arc<dyn Engine>,
    shards: Box<[Mutex<Shard>]>,
    /// True once the engine has failed, after which the cache must fail too.
    failed: AtomicBool,
}

/// A write can make a lookup's result stale before it is cached. So a result is cached only if no write was in progress
/// when the lookup began and none has begun since. A row is evicted before it is written, so that a reader that has
/// seen another part of the batch cannot find the old row.
struct Shard {
    rows: Cache<u64, Row, ByBytes, FixedState>,
    writes_open: u32,
    writes_begun: u64,
}

/// `suffix`, length of the prefix, prefix, value: one allocation.
struct Row(Box<[u8]>);

const PREFIX_AT: usize = SUFFIX_LEN + 2;

impl Row {
    fn new(suffix: [u8; SUFFIX_LEN], prefix: &[u8], value: &[u8]) -> Option<Row> {
        let bytes = PREFIX_AT + prefix.len() + value.len();
        if bytes > ROW_BYTES_MAX {
            return None;
        }
        let prefix_len = u16::try_from(prefix.len()).ok()?;
        let mut row = Vec::with_capacity(bytes);
        row.extend_from_slice(&suffix);
        row.extend_from_slice(&prefix_len.to_ne_bytes());
        row.extend_from_slice(prefix);
        row.extend_from_slice(value);
        Some(Row(row.into_boxed_slice()))
    }

    fn suffix(&self) -> [u8; SUFFIX_LEN] {
        *self.0.first_chunk().expect("a row begins with its suffix")
    }

    /// The value, if the row is that of `prefix` and not of another with the same hash.
    fn value_of(&self, prefix: &[u8]) -> Option<&[u8]> {
        let prefix_len = u16::from_ne_bytes([self.0[SUFFIX_LEN], self.0[SUFFIX_LEN + 1]]);
        let (found, value) = self.0[PREFIX_AT..].split_at(usize::from(prefix_len));
        (found == prefix).then_some(value)
    }
}

#[derive(Clone)]
struct ByBytes;

impl Weighter<u64, Row> for ByBytes {
    fn weight(&self, _: &u64, row: &Row) -> u64 {
        (row.0.len() + OVERHEAD_BYTES) as u64
    }
}

/// The shards that a batch is being written to. They cache nothing until this is dropped.
struct Open<'a> {
    cache: &'a RowCache,
    shards: u64,
}

impl Drop for Open<'_> {
    fn drop(&mut self) {
        for (at, shard) in self.cache.shards.iter().enumerate() {
            if self.shards & (1 << at) != 0 {
                shard.lock().writes_open -= 1;
            }
        }
    }
}

impl RowCache {
    /// Keeps about `bytes` of rows. All writes to `engine` have to go through here.
    pub fn new(engine: Arc<dyn Engine>, bytes: usize) -> RowCache {
        let shard = || {
            let weight = (bytes / SHARDS) as u64;
            let options = OptionsBuilder::new()
                .estimated_items_capacity(0) // grows as rows come
                .weight_capacity(weight)
                .ghost_allocation(0.0)
                .build()
                .expect("the capacity is set");
            let rows = Cache::with_options(options, ByBytes, FixedState::default(), DefaultLifecycle::default());
            Mutex::new(Shard { rows, writes_open: 0, writes_begun: 0 })
        };
        RowCache { engine, shards: (0..SHARDS).map(|_| shard()).collect(), failed: AtomicBool::new(false) }
    }

    fn hash(prefix: &[u8]) -> u64 {
        std::hash::BuildHasher::hash_one(&FixedState::default(), prefix)
    }

    fn shard_of(hash: u64) -> usize {
        (hash >> 58) as usize // the table within a shard goes by other bits
    }

    /// Evicts the rows that `batch` writes, and blocks insertions until the result is dropped.
    fn open(&self, batch: &Batch) -> Open<'_> {
        let mut open = Open { cache: self, shards: 0 };
        for operation in batch.operations() {
            match operation {
                Operation::Put { family: Family::Data, key, .. } | Operation::Delete { family: Family::Data, key } => {
                    let Some((prefix, _)) = key.split_last_chunk::<SUFFIX_LEN>() else { continue };
                    let hash = RowCache::hash(prefix);
                    open.shard(RowCache::shard_of(hash), |rows| {
                        rows.remove(&hash);
                    });
                }
                Operation::DeleteRange { family: Family::Data, .. } => {
                    for at in 0..SHARDS {
                        open.shard(at, Cache::clear);
                    }
                }
                _ => {}
            }
        }
        open
    }

    fn watch<T>(&self, result: Result<T>) -> Result<T> {
        if result.as_ref().is_err_and(crate::Error::is_fatal) {
            self.failed.store(true, Ordering::Release);
        }
        result
    }
}

impl Open<'_> {
    fn shard(&mut self, at: usize, forget: impl FnOnce(&mut Cache<u64, Row, ByBytes, FixedState>)) {
        let mut shard = self.cache.shards[at].lock();
        if self.shards & (1 << at) == 0 {
            self.shards |= 1 << at;
            shard.writes_open += 1;
            shard.writes_begun += 1;
        }
        forget(&mut shard.rows);
    }
}

impl Engine for RowCache {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        self.engine.get(family, key)
    }

    fn seek_suffix(&self, prefix: &[u8], suffix: [u8; SUFFIX_LEN]) -> Result<Option<([u8; SUFFIX_LEN], Bytes)>> {
        if self.failed.load(Ordering::Acquire) {
            return self.engine.seek_suffix(prefix, suffix);
        }
        let hash = RowCache::hash(prefix);
        let shard = &self.shards[RowCache::shard_of(hash)];
        let writes_begun = {
            let shard = shard.lock();
            if let Some(row) = shard.rows.get(&hash)
                && let Some(value) = row.value_of(prefix)
                && row.suffix() >= suffix
            {
                return Ok(Some((row.suffix(), Bytes::copy_from_slice(value))));
            }
            (shard.writes_open == 0).then_some(shard.writes_begun)
        };
        let Some(writes_begun) = writes_begun else { return self.engine.seek_suffix(prefix, suffix) };
        let Some((newest, value)) = self.engine.seek_suffix(prefix, [0; SUFFIX_LEN])? else { return Ok(None) };
        if let Some(row) = Row::new(newest, prefix, &value) {
            let mut shard = shard.lock();
            if shard.writes_begun == writes_begun {
                shard.rows.insert(hash, row);
            }
        }
        match newest >= suffix {
            true => Ok(Some((newest, value))),
            false => self.engine.seek_suffix(prefix, suffix),
        }
    }

    fn let_go(&self) {
        self.engine.let_go();
    }

    fn snapshot(&self) -> Box<dyn Snapshot> {
        self.engine.snapshot()
    }

    fn write(&self, batch: &Batch, durability: Durability) -> Result<()> {
        let _open = self.open(batch);
        self.watch(self.engine.write(batch, durability))
    }

    fn sync(&self) -> Result<()> {
        self.watch(self.engine.sync())
    }

    fn flush(&self) -> Result<()> {
        self.watch(self.engine.flush())
    }

    fn health(&self) -> Result<()> {
        self.watch(self.engine.health())
    }

    fn is_behind(&self) -> bool {
        self.engine.is_behind()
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
mod tests {
    use super::*;
    use crate::{MemoryDisk, MemoryEngine};

    fn cached(bytes: usize) -> (Arc<MemoryEngine>, RowCache) {
        let engine = Arc::new(MemoryEngine::open(&MemoryDisk::new()));
        (engine.clone(), RowCache::new(engine, bytes))
    }

    fn key(prefix: &str, suffix: u64) -> Vec<u8> {
        [prefix.as_bytes(), &suffix.to_be_bytes()].concat()
    }

    fn put(prefix: &str, suffix: u64, value: &str) -> Batch {
        let mut batch = Batch::new();
        batch.put(Family::Data, key(prefix, suffix), value.to_owned());
        batch
    }

    fn seek(engine: &dyn Engine, prefix: &str, suffix: u64) -> Option<(u64, Bytes)> {
        let found = engine.seek_suffix(prefix.as_bytes(), suffix.to_be_bytes()).unwrap();
        found.map(|(suffix, value)| (u64::from_be_bytes(suffix), value))
    }

    #[test]
    fn a_row_is_looked_up_once() {
        let (engine, cache) = cached(1 << 20);
        cache.write(&put("row", 50, "new"), Durability::Unlogged).unwrap();
        cache.write(&put("row", 90, "old"), Durability::Unlogged).unwrap();
        assert_eq!(seek(&cache, "row", 40), Some((50, "new".into())));
        // Write past the cache, so that the old value can only come from it.
        engine.write(&put("row", 45, "unseen"), Durability::Unlogged).unwrap();
        assert_eq!(seek(&cache, "row", 0), Some((50, "new".into())));
        assert_eq!(seek(&cache, "row", 51), Some((90, "old".into())), "an older version is not kept");
        assert_eq!(seek(&cache, "row", 91), None);
        assert_eq!(seek(&cache, "ro", 0), None);
    }

    #[test]
    fn every_kind_of_write_is_seen() {
        let (_, cache) = cached(1 << 20);
        let write = |batch: &Batch| cache.write(batch, Durability::Unlogged).unwrap();
        write(&put("row", 50, "a"));
        assert_eq!(seek(&cache, "row", 0), Some((50, "a".into())));
        write(&put("row", 40, "b"));
        assert_eq!(seek(&cache, "row", 0), Some((40, "b".into())));
        let mut batch = Batch::new();
        batch.delete(Family::Data, key("row", 40));
        write(&batch);
        assert_eq!(seek(&cache, "row", 0), Some((50, "a".into())));
        let mut batch = Batch::new();
        batch.delete_range(Family::Data, "r", "s");
        write(&batch);
        assert_eq!(seek(&cache, "row", 0), None);
    }

    #[test]
    fn memory_is_bounded() {
        let (_, cache) = cached(256 << 10);
        for row in 0..10_000 {
            let name = format!("row {row:05}");
            cache.write(&put(&name, 7, &"x".repeat(row % 300)), Durability::Unlogged).unwrap();
            assert!(seek(&cache, &name, 0).is_some());
        }
        let weight: u64 = cache.shards.iter().map(|shard| shard.lock().rows.weight()).sum();
        assert!((100 << 10..=256 << 10).contains(&weight), "{weight}");
    }

    /// A reader that has seen one part of a batch finds the rest, under concurrent reads and writes of the same row.
    #[test]
    fn a_row_is_never_older_than_what_was_seen_before_it() {
        const WRITES: u64 = 30_000;
        let (_, cache) = cached(1 << 20);
        let write = |number: u64| {
            let mut batch = put("row", u64::MAX - number, "value");
            batch.put(Family::Txns, "seen", number.to_be_bytes().to_vec());
            cache.write(&batch, Durability::Unlogged).unwrap();
        };
        write(0);
        std::thread::scope(|scope| {
            scope.spawn(|| (1..=WRITES).for_each(write));
            for _ in 0..3 {
                scope.spawn(|| {
                    loop {
                        let seen = cache.get(Family::Txns, b"seen").unwrap().expect("it is written first");
                        let seen = u64::from_be_bytes(seen[..].try_into().unwrap());
                        let (suffix, _) = seek(&cache, "row", 0).expect("the row is there");
                        assert!(u64::MAX - suffix >= seen, "{} was there, then {}", seen, u64::MAX - suffix);
                        if seen == WRITES {
                            break;
                        }
                    }
                });
            }
        });
    }
}
