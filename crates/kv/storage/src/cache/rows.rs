//! The row cache: the newest versions of single keys, for hot rows among more data than the span cache holds.
//!
//! It knows the newest version of a key, or that the key has none. A write updates the rows that are cached and adds no others,
//! so a row that is read, locked, validated and written again costs one seek in all.

use std::sync::atomic::{AtomicU64, AtomicUsize, Ordering};

use bytes::Bytes;
use env::sync::{Mutex, MutexGuard};
use foldhash::fast::FixedState;
use quick_cache::unsync::{Cache, DefaultLifecycle};
use quick_cache::{OptionsBuilder, Weighter};

use super::{Found, Lookup};
use crate::{Batch, Engine, Family, Operation, Result, SUFFIX_LEN, SortedBatch};

/// The top six bits of a hash select the shard.
const SHARDS: usize = 64;
/// Longer rows are not cached, because copying them costs as much as it saves.
const ROW_BYTES_MAX: usize = 4096;
/// The memory of a row beside its bytes: its slot in the table, and the allocator's rounding.
const OVERHEAD_BYTES: usize = 80;
/// A shard remembers this many deleted spans, and widens the last one for more.
const DELETED_SPANS_MAX: usize = 8;
/// A larger sorted batch invalidates its whole span.
const KEYWISE_BYTES_MAX: usize = 256 << 10;
/// A sweep ends with the shard in which it has visited this many rows.
const SWEPT_ROWS_MAX: usize = 100_000;
/// Keys that agree in this many bytes form a group. That is about one index.
const GROUP_LEN: usize = 4;

pub(super) struct RowCache {
    shards: Box<[Mutex<Shard>]>,
    next_sweep: AtomicUsize,
    /// The count of writes that have ended.
    writes_ended: AtomicU64,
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
        if self.writes_open == 0 && self.last_write <= began || env::sabotage("cache_overtaken_rows") {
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
pub(super) struct Open<'a> {
    cache: &'a RowCache,
    /// One bit for each shard of the batch.
    shards: u64,
}

impl Drop for Open<'_> {
    fn drop(&mut self) {
        if self.shards == 0 {
            return;
        }
        let ended = self.cache.writes_ended.fetch_add(1, Ordering::SeqCst) + 1;
        while self.shards != 0 {
            let shard = &mut *self.cache.shards[self.shards.trailing_zeros() as usize].lock();
            self.shards &= self.shards - 1;
            (shard.writes_open, shard.last_write) = (shard.writes_open - 1, shard.last_write.max(ended));
        }
    }
}

impl RowCache {
    pub fn new(bytes: usize) -> RowCache {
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
        RowCache { shards, next_sweep: AtomicUsize::new(0), writes_ended: AtomicU64::new(0) }
    }

    fn hash(prefix: &[u8]) -> u64 {
        std::hash::BuildHasher::hash_one(&FixedState::default(), prefix)
    }

    fn shard_of(hash: u64) -> usize {
        (hash >> 58) as usize // the table within a shard goes by other bits
    }

    /// Updates the rows that `batch` writes, and blocks insertions until the result is dropped.
    pub fn write(&self, batch: &Batch) -> Open<'_> {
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

    /// Like [`RowCache::write`] for puts in key order.
    pub fn ingest(&self, batch: &SortedBatch) -> Open<'_> {
        match batch.bounds() {
            // One check of the span is cheaper than one of each key.
            Some((first, last)) if batch.bytes() > KEYWISE_BYTES_MAX => {
                let mut open = Open { cache: self, shards: 0 };
                open.delete_range(first, last);
                open
            }
            _ => self.write(&batch.to_batch()),
        }
    }

    pub fn get(&self, prefix: &[u8], suffix: [u8; SUFFIX_LEN]) -> Lookup {
        let hash = RowCache::hash(prefix);
        let shard = self.shards[RowCache::shard_of(hash)].lock();
        match shard.rows.get(&hash).filter(|row| row.prefix() == prefix) {
            _ if shard.is_deleted(prefix) => Lookup::Miss,
            Some(row) => Lookup::of(row.suffix().map(|newest| (newest, row.value())), suffix),
            None => Lookup::Miss,
        }
    }

    pub fn contains(&self, prefix: &[u8]) -> bool {
        let hash = RowCache::hash(prefix);
        self.shards[RowCache::shard_of(hash)].lock().rows.contains_key(&hash)
    }

    /// Looks up the newest version in the engine, and caches it.
    pub fn fill(&self, engine: &dyn Engine, prefix: &[u8]) -> Result<Found> {
        let (began, hash) = (self.writes_ended.load(Ordering::SeqCst), RowCache::hash(prefix));
        let newest = engine.seek_suffix(prefix, [0; SUFFIX_LEN])?;
        if let Some(row) = Row::new(prefix, newest.as_ref().map(|(suffix, value)| (*suffix, &value[..]))) {
            self.shards[RowCache::shard_of(hash)].lock().insert(hash, row, began);
        }
        Ok(newest)
    }

    /// Removes some of the rows in deleted spans.
    pub fn sweep(&self) {
        let mut visited = 0;
        for _ in 0..SHARDS {
            visited += self.shards[self.next_sweep.fetch_add(1, Ordering::Relaxed) % SHARDS].lock().sweep();
            if visited >= SWEPT_ROWS_MAX {
                break;
            }
        }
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Durability, MemoryDisk, MemoryEngine};

    fn filled(bytes: usize, rows: usize) -> RowCache {
        let (engine, cache) = (MemoryEngine::open(&MemoryDisk::new()), RowCache::new(bytes));
        for row in 0..rows {
            let (name, mut batch) = (format!("left {row:05}"), Batch::new());
            batch.put(Family::Data, [name.as_bytes(), &[7; SUFFIX_LEN]].concat(), "x".repeat(row % 300));
            engine.write(&batch, Durability::Unlogged).unwrap();
            assert!(cache.fill(&engine, name.as_bytes()).unwrap().is_some());
        }
        cache
    }

    #[test]
    fn memory_is_bounded() {
        let cache = filled(256 << 10, 10_000);
        let weight: u64 = cache.shards.iter().map(|shard| shard.lock().rows.weight()).sum();
        assert!((100 << 10..=256 << 10).contains(&weight), "{weight}");
    }

    #[test]
    fn only_the_shards_with_rows_of_a_deleted_group_are_swept() {
        let (cache, mut batch) = (filled(1 << 20, 2), Batch::new());
        batch.delete_range(Family::Data, "left 0", "left 3");
        batch.delete_range(Family::Data, "none 1", "none 2");
        drop(cache.write(&batch));
        let to_sweep: usize = cache.shards.iter().map(|shard| shard.lock().deleted.len()).sum();
        assert!((1..=2).contains(&to_sweep), "{to_sweep}");
    }
}
