//! The contract of the storage engine; `lib.rs` states its guarantees.

use bytes::Bytes;
use keyspace::Span;

use crate::family::{Family, SUFFIX_LEN};
use crate::{Batch, CacheFiles, LeafReader, LogStore, Result, SortedBatch};

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Durability {
    /// Survives a crash after the next [`Engine::sync`].
    Logged,
    /// Survives a crash after the next [`Engine::flush`].
    Unlogged,
}

/// No call is async. Reads may wait for the disk, and `sync`, `flush` and `reclaim` belong on a thread that may block.
pub trait Engine: Pressure + Stats + Send + Sync + 'static {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>>;

    /// Like [`Snapshot::seek_suffix`] on the current state, which for one lookup is cheaper than a snapshot.
    fn seek_suffix(&self, prefix: &[u8], suffix: [u8; SUFFIX_LEN]) -> Result<Option<([u8; SUFFIX_LEN], Bytes)>>;

    /// Frees the resources that reads have left behind, such as iterators that pin obsolete files. Call it about once a
    /// second.
    fn release_stale(&self) {}

    /// A snapshot of the current state, which does not see later writes.
    fn snapshot(&self) -> Box<dyn Snapshot>;

    /// The files for the column cache, if the engine has a place for them.
    fn cache_files(&self) -> Option<CacheFiles> {
        None
    }

    /// The raft logs.
    fn logs(&self) -> &dyn LogStore;

    /// Writes to memory, and never waits for flushes or compactions: see [`Pressure::is_stalled`]. Only a logged batch that
    /// writes to a column family may wait for a sync.
    fn write(&self, batch: &Batch, durability: Durability) -> Result<()>;

    /// Like an unlogged [`Engine::write`]. A large batch may become a file at once. It then waits for syncs, and survives a
    /// crash that loses earlier writes.
    fn ingest(&self, sorted: &SortedBatch) -> Result<()> {
        self.write(&sorted.to_batch(), Durability::Unlogged)
    }

    /// Does most of the work of a later [`Engine::ingest`], without any effect on the store. It may block.
    fn prepare(&self, sorted: SortedBatch) -> SortedBatch {
        sorted
    }

    /// Makes all logged batches written before this call durable. One fsync.
    fn sync(&self) -> Result<()>;

    /// Makes everything written before this call durable, atomically across column families.
    fn flush(&self) -> Result<()>;

    /// Frees the disk space of truncated log entries, and of flushed range deletions in [`Family::Data`]. Joins small files.
    fn reclaim(&self, effort: Effort) -> Result<()>;

    /// Rewrites the files of `start..end` in [`Family::Data`] without their deleted entries. It blocks.
    fn compact(&self, _start: &[u8], _end: &[u8]) {}

    /// Returns the fatal error of this engine, if any call or background job has hit one. It is cheap.
    fn health(&self) -> Result<()>;
}

/// How much [`Engine::reclaim`] may rewrite to free the space of deleted spans.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Effort {
    /// A few times what it frees. Other spans wait until there are more of them, or for ordinary compactions.
    Proportionate,
    /// Whatever it takes.
    Full,
}

/// Signs that an engine is overloaded, to which its callers adapt.
pub trait Pressure {
    /// True if flushes or compactions lag so far that a write stall is near.
    fn is_behind(&self) -> bool {
        false
    }

    /// True if flushes or compactions lag so far that the caller must postpone its writes to the column families.
    fn is_stalled(&self) -> bool {
        false
    }

    /// True if reads have lately had to wait for the disk, because the data does not fit into memory. It is cheap.
    fn reads_from_disk(&self) -> bool {
        false
    }
}

/// The sizes and counters of an engine.
pub trait Stats {
    /// An integer property of RocksDB, such as `rocksdb.estimate-pending-compaction-bytes`.
    fn property(&self, _family: Family, _name: &str) -> Option<u64> {
        None
    }

    /// The free space on this engine's disk. It is cheap, unlike [`Stats::disk_usage`].
    fn free_space(&self) -> Option<FreeSpace> {
        None
    }

    /// The bytes that this engine uses on disk, and the free bytes there. `None` without a disk.
    fn disk_usage(&self) -> Option<DiskUsage> {
        None
    }

    /// About how many bytes the entries of `start..end` take, by file metadata; recent writes may be missing.
    fn approximate_bytes(&self, family: Family, start: &[u8], end: &[u8]) -> Result<u64>;
}

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct DiskUsage {
    pub used_bytes: u64,
    pub free_bytes: u64,
}

/// The space of the whole disk.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct FreeSpace {
    pub free_bytes: u64,
    pub total_bytes: u64,
}

/// A consistent view of all families.
pub trait Snapshot: Send + Sync {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>>;

    /// The hot path. Keys of [`Family::Data`] are a prefix and an 8-byte suffix, and no prefix starts with another.
    /// Returns the first entry with this prefix and a suffix at or above `suffix`. It costs one seek on a cached
    /// iterator, or none if a Bloom filter excludes the prefix.
    fn seek_suffix(&self, prefix: &[u8], suffix: [u8; SUFFIX_LEN]) -> Result<Option<([u8; SUFFIX_LEN], Bytes)>>;

    /// An iterator over `start..end` that is not yet positioned: `seek` first.
    fn iter(&self, family: Family, start: &[u8], end: &[u8]) -> Box<dyn Iter + '_>;

    /// The newest versions of the keys of `span` in [`Family::Data`], if this view may read them from a cache.
    fn leaves<'s>(&'s self, _span: &'s Span) -> Option<LeafReader<'s>> {
        None
    }
}

/// An iterator within fixed bounds. After a positioning call, `key` and `value` may be used if [`Iter::valid`] is true.
/// A failed read is reported as an error, never as the end.
pub trait Iter: Send {
    /// Moves to the first key at or above `key`.
    fn seek(&mut self, key: &[u8]) -> Result<()>;
    /// Moves to the last key at or below `key`.
    fn seek_for_prev(&mut self, key: &[u8]) -> Result<()>;
    fn next(&mut self) -> Result<()>;
    fn prev(&mut self) -> Result<()>;
    fn valid(&self) -> bool;
    fn key(&self) -> &[u8];
    fn value(&self) -> &[u8];
}
