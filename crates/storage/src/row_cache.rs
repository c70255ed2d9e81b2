//! A cache of the newest versions of recently read rows, in front of an engine.
//!
//! A seek costs RocksDB several microseconds even with all blocks in memory, because it searches the filters, indexes
//! and blocks of every level. A cached row costs a hash and a copy, and takes far less memory than its block.
//!
//! The cache serves only [`Engine::seek_suffix`]. It knows the newest version of a key, or that the key has none, and a lookup of
//! an older version goes to the engine. A write updates the rows that are cached and adds no others, so a row that is read,
//! locked, validated and written again costs one seek in all.
//!
//! While the cache has much free space, a miss also caches the next rows. A step costs a small fraction of a seek, so a table that
//! fits is cached after far fewer misses than it has rows.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64, AtomicUsize, Ordering};

use bytes::Bytes;
use foldhash::fast::FixedState;
use parking_lot::{Mutex, MutexGuard};
use quick_cache::unsync::{Cache, DefaultLifecycle};
use quick_cache::{OptionsBuilder, Weighter};

use crate::{
    Batch, DiskUsage, Durability, Engine, Family, FreeSpace, LogStore, Operation, Result, SUFFIX_LEN, Snapshot,
};

/// The top six bits of a hash select the shard.
const SHARDS: usize = 64;
/// Longer rows are not cached, because copying them costs as much as it saves.
const ROW_BYTES_MAX: usize = 4096;
/// The memory of a row beside its bytes: its slot in the table, and the allocator's rounding.
const OVERHEAD_BYTES: usize = 80;
/// A shard remembers this many deleted spans, and widens the last one for more.
const DELETED_SPANS_MAX: usize = 8;
/// A sweep ends with the shard in which it has visited this many rows.
const SWEPT_ROWS_MAX: usize = 100_000;
/// The entries that a miss reads ahead. If it caches less than a quarter of them, as many misses do not read ahead.
const AHEAD_ENTRIES: u32 = 32;
/// Keys that agree in this many bytes form a group. That is about one index.
const GROUP_LEN: usize = 4;

pub struct RowCache {
    engine: Arc<dyn Engine>,
    shards: Box<[Mutex<Shard>]>,
    /// True once the engine has failed, after which the cache must fail too.
    failed: AtomicBool,
    next_sweep: AtomicUsize,
    /// The count of writes that have ended.
    writes_ended: AtomicU64,
    /// The count of coming misses that do not read ahead.
    plain_misses: AtomicU32,
}

/// A write can make a lookup's result stale before it is cached. So a result is cached only if no write is in progress
/// and none has ended since the lookup began. A cached row is updated before the engine is, so that a reader that has seen
/// another part of the batch cannot find the old row. Finding a version early is harmless, since it is committed.
struct Shard {
    rows: Cache<u64, Row, ByBytes, FixedState>,
    writes_open: u32,
    /// [`RowCache::writes_ended`] after the last write to this shard.
    last_write: u64,
    /// A bit for the hash of each group of which a row has ever been cached.
    groups: [u64; 16],
    /// A key that is too short for a group has been cached.
    has_short_keys: bool,
    /// Deleted spans whose rows may still be in `rows`. Their keys bypass the cache until the next sweep, because finding the
    /// rows takes too long for a write.
    deleted: Vec<(Bytes, Bytes)>,
}

impl Shard {
    /// Caches the result of a lookup that began after `began` writes had ended, unless it may be stale.
    fn insert(&mut self, hash: u64, row: Row, began: u64) {
        if self.writes_open == 0 && self.last_write <= began {
            match group_bit(row.prefix()) {
                Some((word, bit)) => self.groups[word] |= bit,
                None => self.has_short_keys = true,
            }
            self.rows.insert(hash, row);
        }
    }

    /// False only if no row in `start..end` is cached.
    fn may_have_rows(&self, start: &[u8], end: &[u8]) -> bool {
        let group = group_bit(start).filter(|_| start.first_chunk::<GROUP_LEN>() == end.first_chunk());
        group.is_none_or(|(word, bit)| self.groups[word] & bit != 0) || self.has_short_keys
    }

    fn has_much_space(&self) -> bool {
        self.rows.weight() < self.rows.capacity() / 4 * 3
    }

    fn is_deleted(&self, prefix: &[u8]) -> bool {
        self.deleted.iter().any(|(start, end)| overlaps(prefix, start, end))
    }

    /// Applies a put, or a delete if `value` is `None`, of one version.
    fn write(&mut self, hash: u64, prefix: &[u8], suffix: [u8; SUFFIX_LEN], value: Option<&[u8]>) {
        let Some(mut row) = self.rows.peek_mut(&hash) else { return };
        if row.prefix() != prefix || row.suffix().is_some_and(|newest| newest < suffix) {
            return;
        }
        if value.is_some_and(|value| row.overwrite(suffix, value)) {
            return;
        }
        drop(row);
        match value.and_then(|value| Row::new(prefix, Some((suffix, value)))) {
            Some(row) => self.rows.insert(hash, row),
            None => drop(self.rows.remove(&hash)),
        }
    }

    /// Returns the count of rows visited.
    fn sweep(&mut self) -> usize {
        if self.deleted.is_empty() {
            return 0;
        }
        let (deleted, visited) = (std::mem::take(&mut self.deleted), self.rows.len());
        self.rows.retain(|_, row| !deleted.iter().any(|(start, end)| overlaps(row.prefix(), start, end)));
        visited
    }
}

/// True if a version of the key `prefix` may be in `start..end`.
fn overlaps(prefix: &[u8], start: &[u8], end: &[u8]) -> bool {
    prefix < end && (prefix >= start || start.starts_with(prefix))
}

/// The position of a key's group in [`Shard::groups`].
fn group_bit(key: &[u8]) -> Option<(usize, u64)> {
    let hash = RowCache::hash(key.first_chunk::<GROUP_LEN>()?);
    Some((hash as usize / 64 % 16, 1 << (hash % 64)))
}

type Found = Option<([u8; SUFFIX_LEN], Bytes)>;

/// One allocation: the suffix, the length of the prefix, whether a version exists, the prefix, and the value.
struct Row(Box<[u8]>);

const EXISTS_AT: usize = SUFFIX_LEN + 2;
const PREFIX_AT: usize = EXISTS_AT + 1;

impl Row {
    /// `None` if the row is too large.
    fn new(prefix: &[u8], newest: Option<([u8; SUFFIX_LEN], &[u8])>) -> Option<Row> {
        let (suffix, value) = newest.unwrap_or_default();
        if PREFIX_AT + prefix.len() + value.len() > ROW_BYTES_MAX {
            return None;
        }
        let prefix_len = u16::try_from(prefix.len()).ok()?.to_ne_bytes();
        Some(Row([&suffix[..], &prefix_len, &[u8::from(newest.is_some())], prefix, value].concat().into()))
    }

    fn prefix(&self) -> &[u8] {
        let len = u16::from_ne_bytes([self.0[SUFFIX_LEN], self.0[SUFFIX_LEN + 1]]);
        &self.0[PREFIX_AT..][..usize::from(len)]
    }

    /// The suffix of the newest version.
    fn suffix(&self) -> Option<[u8; SUFFIX_LEN]> {
        self.0.first_chunk().copied().filter(|_| self.0[EXISTS_AT] != 0)
    }

    fn value(&self) -> &[u8] {
        &self.0[PREFIX_AT + self.prefix().len()..]
    }

    /// Replaces the version in place. Returns false if the value has another length.
    fn overwrite(&mut self, suffix: [u8; SUFFIX_LEN], value: &[u8]) -> bool {
        let fits = self.suffix().is_some() && self.value().len() == value.len();
        if fits {
            let value_at = self.0.len() - value.len();
            self.0[..SUFFIX_LEN].copy_from_slice(&suffix);
            self.0[value_at..].copy_from_slice(value);
        }
        fits
    }
}

#[derive(Clone)]
struct ByBytes;

impl Weighter<u64, Row> for ByBytes {
    fn weight(&self, _: &u64, row: &Row) -> u64 {
        (row.0.len() + OVERHEAD_BYTES) as u64
    }
}

/// A batch that is being written. Its shards cache nothing until this is dropped.
struct Open<'a> {
    cache: &'a RowCache,
    /// One bit for each shard of the batch.
    shards: u64,
}

impl Drop for Open<'_> {
    fn drop(&mut self) {
        let ended = self.cache.writes_ended.fetch_add(1, Ordering::SeqCst) + 1;
        for at in (0..SHARDS).filter(|at| self.shards & (1 << at) != 0) {
            let shard = &mut *self.cache.shards[at].lock();
            (shard.writes_open, shard.last_write) = (shard.writes_open - 1, shard.last_write.max(ended));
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
            Mutex::new(Shard {
                rows,
                writes_open: 0,
                last_write: 0,
                groups: [0; 16],
                has_short_keys: false,
                deleted: Vec::new(),
            })
        };
        let shards = (0..SHARDS).map(|_| shard()).collect();
        let (failed, next_sweep, writes_ended, plain_misses) = Default::default();
        RowCache { engine, shards, failed, next_sweep, writes_ended, plain_misses }
    }

    fn hash(prefix: &[u8]) -> u64 {
        std::hash::BuildHasher::hash_one(&FixedState::default(), prefix)
    }

    fn shard_of(hash: u64) -> usize {
        (hash >> 58) as usize // the table within a shard goes by other bits
    }

    /// Updates the rows that `batch` writes, and blocks insertions until the result is dropped.
    fn open(&self, batch: &Batch) -> Open<'_> {
        let mut open = Open { cache: self, shards: 0 };
        for operation in batch.operations() {
            match operation {
                Operation::Put { family: Family::Data, key, value } => open.write(key, Some(value)),
                Operation::Delete { family: Family::Data, key } => open.write(key, None),
                Operation::DeleteRange { family: Family::Data, start, end } => open.delete_range(start, end),
                _ => {}
            }
        }
        open
    }

    /// Looks up the newest version, and caches it.
    fn fill(&self, prefix: &[u8], hash: u64) -> Result<Found> {
        let began = self.writes_ended.load(Ordering::SeqCst);
        let newest = self.engine.seek_suffix(prefix, [0; SUFFIX_LEN])?;
        let Some(row) = Row::new(prefix, newest.as_ref().map(|(suffix, value)| (*suffix, &value[..]))) else {
            return Ok(newest);
        };
        let has_much_space = {
            let shard = &mut *self.shards[RowCache::shard_of(hash)].lock();
            shard.insert(hash, row, began);
            shard.has_much_space()
        };
        let is_plain =
            || self.plain_misses.fetch_update(Ordering::Relaxed, Ordering::Relaxed, |left| left.checked_sub(1));
        // An error in another row is left to a reader of that row.
        if newest.is_some()
            && has_much_space
            && is_plain().is_err()
            && self.read_ahead(prefix).unwrap_or(0) < AHEAD_ENTRIES / 4
        {
            self.plain_misses.store(AHEAD_ENTRIES, Ordering::Relaxed);
        }
        Ok(newest)
    }

    /// Caches the rows of its group that follow the key `after`, up to the first that is cached. Returns their count.
    fn read_ahead(&self, after: &[u8]) -> Result<u32> {
        let Some(group) = after.first_chunk::<GROUP_LEN>() else { return Ok(0) };
        let (began, end) = (self.writes_ended.load(Ordering::SeqCst), [&group[..], &[u8::MAX]].concat());
        let (snapshot, mut previous, mut count) = (self.engine.snapshot(), after.to_vec(), 0);
        let mut iter = snapshot.iter(Family::Data, after, &end);
        iter.seek(after)?;
        for _ in 0..AHEAD_ENTRIES {
            let entry = iter.valid().then(|| iter.key().split_last_chunk::<SUFFIX_LEN>());
            let Some((prefix, suffix)) = entry.flatten() else { break };
            if prefix != previous {
                let hash = RowCache::hash(prefix);
                let shard = &mut *self.shards[RowCache::shard_of(hash)].lock();
                let row = Row::new(prefix, Some((*suffix, iter.value())));
                let Some(row) = row.filter(|_| !shard.rows.contains_key(&hash)) else { break };
                shard.insert(hash, row, began);
                prefix.clone_into(&mut previous);
                count += 1;
            }
            iter.next()?;
        }
        Ok(count)
    }

    fn watch<T>(&self, result: Result<T>) -> Result<T> {
        if result.as_ref().is_err_and(crate::Error::is_fatal) {
            self.failed.store(true, Ordering::Release);
        }
        result
    }
}

impl<'a> Open<'a> {
    fn shard(&mut self, at: usize) -> MutexGuard<'a, Shard> {
        let mut shard = self.cache.shards[at].lock();
        if self.shards & (1 << at) == 0 {
            self.shards |= 1 << at;
            shard.writes_open += 1;
        }
        shard
    }

    fn write(&mut self, key: &[u8], value: Option<&[u8]>) {
        let Some((prefix, suffix)) = key.split_last_chunk::<SUFFIX_LEN>() else { return };
        let hash = RowCache::hash(prefix);
        self.shard(RowCache::shard_of(hash)).write(hash, prefix, *suffix, value);
    }

    fn delete_range(&mut self, start: &[u8], end: &[u8]) {
        let span = (Bytes::copy_from_slice(start), Bytes::copy_from_slice(end));
        for at in 0..SHARDS {
            let shard = &mut *self.shard(at);
            if !shard.may_have_rows(start, end) {
                continue;
            }
            let deleted = &mut shard.deleted;
            match deleted.get_mut(DELETED_SPANS_MAX - 1) {
                Some(last) => *last = (span.0.clone().min(last.0.clone()), span.1.clone().max(last.1.clone())),
                None => deleted.push(span.clone()),
            }
        }
    }
}

impl Engine for RowCache {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        self.engine.get(family, key)
    }

    fn seek_suffix(&self, prefix: &[u8], suffix: [u8; SUFFIX_LEN]) -> Result<Found> {
        if self.failed.load(Ordering::Acquire) {
            return self.engine.seek_suffix(prefix, suffix);
        }
        let hash = RowCache::hash(prefix);
        let is_missing = {
            let shard = self.shards[RowCache::shard_of(hash)].lock();
            match shard.rows.get(&hash).filter(|row| row.prefix() == prefix).map(|row| (row.suffix(), row)) {
                _ if shard.is_deleted(prefix) => false,
                Some((None, _)) => return Ok(None),
                Some((Some(newest), row)) if newest >= suffix => {
                    return Ok(Some((newest, Bytes::copy_from_slice(row.value()))));
                }
                Some(_too_new) => false,
                None => true,
            }
        };
        if is_missing {
            let newest = self.fill(prefix, hash)?;
            if newest.as_ref().is_none_or(|(newest, _)| *newest >= suffix) {
                return Ok(newest);
            }
        }
        self.engine.seek_suffix(prefix, suffix)
    }

    fn let_go(&self) {
        let mut visited = 0;
        for _ in 0..SHARDS {
            visited += self.shards[self.next_sweep.fetch_add(1, Ordering::Relaxed) % SHARDS].lock().sweep();
            if visited >= SWEPT_ROWS_MAX {
                break;
            }
        }
        self.engine.let_go();
    }

    fn snapshot(&self) -> Box<dyn Snapshot> {
        self.engine.snapshot()
    }

    fn logs(&self) -> &dyn LogStore {
        self.engine.logs()
    }

    fn write(&self, batch: &Batch, durability: Durability) -> Result<()> {
        let _open = self.open(batch);
        self.engine.write(batch, durability).inspect_err(|_| self.failed.store(true, Ordering::Release))
    }

    fn ingest(&self, batch: &Batch) -> Result<()> {
        let _open = match batch.operations() {
            // One check of the span is cheaper than one of each key.
            [Operation::Put { key: first, .. }, between @ .., Operation::Put { key: last, .. }]
                if between.len() > 4096 =>
            {
                let mut open = self.open(&Batch::new());
                open.delete_range(first, last);
                open
            }
            _ => self.open(batch),
        };
        self.engine.ingest(batch).inspect_err(|_| self.failed.store(true, Ordering::Release))
    }

    fn sync(&self) -> Result<()> {
        self.watch(self.engine.sync())
    }

    fn flush(&self) -> Result<()> {
        self.watch(self.engine.flush())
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
        let hash = RowCache::hash(prefix);
        self.shards[RowCache::shard_of(hash)].lock().rows.contains_key(&hash)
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
        cache.let_go();
        assert_eq!(seek(&cache, "row", 0), None, "after the sweep");
    }

    #[test]
    fn a_cached_row_follows_its_writes_without_another_lookup() {
        let disk = MemoryDisk::new();
        let cache = RowCache::new(Arc::new(MemoryEngine::open(&disk)), 1 << 20);
        let write = |batch: &Batch| cache.write(batch, Durability::Unlogged).unwrap();
        assert_eq!(seek(&cache, "row", 0), None);
        assert_eq!(seek(&cache, "row", 0), None);
        let mut batch = put("row", 50, "inserted");
        batch.append(put("row", 40, "updated"));
        batch.append(put("row", 45, "older"));
        batch.append(put("row", 30, "as long"));
        batch.delete(Family::Data, key("row", 50));
        batch.delete_range(Family::Data, "a", "b");
        write(&batch);
        assert_eq!(seek(&cache, "row", 0), Some((30, "as long".into())));
        assert_eq!(disk.reads(), 1);
    }

    #[test]
    fn a_miss_caches_the_newest_versions_of_the_next_rows() {
        let (engine, cache) = cached(1 << 20);
        let write = |engine: &dyn Engine, name: &str, suffix| {
            engine.write(&put(name, suffix, name), Durability::Unlogged).unwrap()
        };
        for name in ["left 1", "left 2", "next 1"] {
            write(&cache, name, 90);
            write(&cache, name, 50);
        }
        assert_eq!(seek(&cache, "left 1", 0), Some((50, "left 1".into())));
        ["left 2", "next 1"].into_iter().for_each(|name| write(&*engine, name, 10));
        assert_eq!(seek(&cache, "left 2", 0), Some((50, "left 2".into())), "it was cached");
        assert_eq!(seek(&cache, "next 1", 0), Some((10, "next 1".into())), "it is of another group");

        let mut batch = Batch::new();
        batch.delete_range(Family::Data, "left 2", "left 3");
        batch.delete_range(Family::Data, "none 1", "none 2");
        cache.write(&batch, Durability::Unlogged).unwrap();
        assert_eq!(seek(&cache, "left 2", 0), None);
        let to_sweep: usize = cache.shards.iter().map(|shard| shard.lock().deleted.len()).sum();
        assert!(to_sweep <= 2, "only the shards with rows of the group are swept, not {to_sweep}");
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
