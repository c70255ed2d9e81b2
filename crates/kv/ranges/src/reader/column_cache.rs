//! The decoded columns of spans that large scans have read, in memory and in files.
//!
//! The cache mirrors the engine, and knows nothing of ranges or leaders. Every write of versions passes through it, and is noted in
//! the [`changes`] of the block that has its key. A reader patches a copy of the block with its own rows at those keys. So a block
//! outlives splits, merges and elections, and serves a follower as it does a leader.
//!
//! ## Invariant
//! For each key of a block's span that is not among its changes, the block has the newest version in the engine.
//!
//! A block may also have a [`file`]. The engine then has a manifest of that file, and a mark for each changed key, which is
//! written before the version. The engine keeps a prefix of its writes in a crash, so the invariant holds after a restart too. An
//! ingested run can outlive earlier writes, but its log entry is then applied again.
//!
//! The base of a branch never changes. Its blocks are kept apart, only in memory and without changes.

mod block;
mod changes;
mod directory;
mod entries;
mod file;
#[cfg(test)]
mod tests;

use std::sync::Arc;
use std::sync::atomic::Ordering::{Acquire, Relaxed, Release, SeqCst};
use std::sync::atomic::{AtomicBool, fence};

use columnar::ColumnSource;
use env::sync::{Mutex, RwLock};
use env::{Caching, Counter, Env, Gauge, buggify, probe};
use keyspace::{Key, Span, Timestamp};
use mvcc::NEWER_KEYS_MAX;
use storage::{Batch, CacheFiles, Durability, Engine, Family, FreeSpace, Operation, SortedBatch, WriteObserver};

pub use self::block::{CachedColumn, SpanBlock, Version};
use self::directory::Directory;
pub use self::directory::{Found, Lookup};
use self::entries::Entries;
pub use self::entries::Partition;
pub use self::file::{BlockFile, PREFIX, Parts};
use crate::disk_space::reserve_on;

/// By default the files may take this fraction of the disk.
const DISK_DIVISOR: u64 = 10;

/// They leave this many times the disk's reserve free, and as much again as they take themselves.
const RESERVES_SPARED: u64 = 4;

pub struct ColumnCache {
    env: Env,
    /// It takes the manifests and the marks.
    engine: Arc<dyn Engine>,
    files: Option<CacheFiles>,
    directory: Mutex<Directory>,
    /// Writers of versions share it. A manifest is written under the exclusive lock, so no write falls between it and the marks.
    writing: RwLock<()>,
    /// False while the directory has nothing that a write could concern. It spares writers the lock.
    is_in_use: AtomicBool,
    is_on: bool,
    blocks_read: Counter,
    file_bytes: Gauge,
}

/// Collects the writes to a span while a block of it is being decoded.
pub struct Watch<'c> {
    cache: &'c ColumnCache,
    id: u64,
    /// The number of writes before it began.
    pub writes: u64,
}

impl ColumnCache {
    /// Takes over the files that the last process has left.
    pub fn open(env: &Env, engine: Arc<dyn Engine>, files: Option<CacheFiles>) -> storage::Result<ColumnCache> {
        let (knobs, metrics) = (env.knobs(), env.metrics());
        let capacity_bytes = if knobs.caches.has(Caching::ColumnCache) { knobs.column_cache_bytes } else { 0 };
        let (stored, leftovers) = file::recover(&*engine.snapshot())?;
        let mut directory = Directory::new(Entries::new(capacity_bytes, leftovers));
        for (block, file, changes) in stored {
            probe!("column_file_recovered");
            directory.recover(block, file, changes);
        }
        directory.entries.discard_unknown(files.iter().flat_map(CacheFiles::list));
        let cache = ColumnCache {
            env: env.clone(),
            engine,
            files,
            directory: Mutex::new(directory),
            writing: RwLock::default(),
            is_in_use: AtomicBool::new(true),
            is_on: capacity_bytes > 0,
            blocks_read: metrics.counter("column_blocks_read", "Blocks whose cached columns were read from disk"),
            file_bytes: metrics.gauge("column_file_bytes", "Disk space of the cached columns"),
        };
        cache.fit_disk(cache.engine.free_space())?;
        Ok(cache)
    }

    pub fn is_on(&self) -> bool {
        self.is_on
    }

    /// Sets the quota of the files by the state of the disk, and deletes those that are obsolete or beyond it. It may block.
    pub fn fit_disk(&self, disk: Option<FreeSpace>) -> storage::Result<()> {
        let knobs = self.env.knobs();
        let limit = knobs.column_file_bytes.unwrap_or(disk.map_or(u64::MAX, |disk| disk.total_bytes / DISK_DIVISOR));
        let spared = |disk: FreeSpace| RESERVES_SPARED * reserve_on(disk, knobs.disk_reserve.get());
        self.change(|directory| {
            let used = directory.entries.file_bytes();
            let share =
                disk.map_or(u64::MAX, |disk| disk.free_bytes.saturating_add(used).saturating_sub(spared(disk)) / 2);
            directory.set_quota(if self.files.is_some() { limit.min(share) } else { 0 });
        })?;
        self.delete_obsolete_files();
        Ok(())
    }

    /// Finds the block with which a scan of `span` at `at` begins. Its `wanted` columns count as used.
    pub fn get(&self, partition: Partition, span: &Span, at: Timestamp, wanted: &[ColumnSource]) -> Lookup {
        self.directory.lock().get(partition, span, at, wanted, self.env.now())
    }

    /// True if a scan of `span` probably begins without reading rows.
    pub fn has_block_at(&self, span: &Span) -> bool {
        self.is_on && self.directory.lock().entries.stored_at(&span.start).is_some_and(|it| !it.changes.are_lost())
    }

    /// The block of a file, with these of its parts. `None` if the file is gone or damaged, and is then forgotten.
    pub fn load(&self, found: &Found, parts: Parts<'_>) -> storage::Result<Option<SpanBlock>> {
        let (Some(files), Some((file, _))) = (&self.files, &found.file) else { return Ok(None) };
        match file.load(files, &found.block, parts) {
            Ok(block) if !buggify!(&self.env, "column_file_is_damaged", 0.02) => {
                probe!("column_file_read");
                self.blocks_read.inc();
                return Ok(Some(block));
            }
            Err(error) if error.kind() != std::io::ErrorKind::NotFound => {
                tracing::warn!(%error, "a file of the column cache cannot be read, and is built again");
            }
            _ => {}
        }
        self.change(|directory| directory.remove_file(&found.block.span.start, file.id)).map(|()| None)
    }

    /// Must precede the view of the engine from which a new block of `span` is decoded.
    pub fn watch(&self, span: &Span) -> Watch<'_> {
        let mut directory = self.directory.lock();
        let (id, writes) = directory.watch(span);
        self.is_in_use.store(true, Relaxed);
        // With the fence of a writer: either that notes its versions, or the reader's view has them.
        fence(SeqCst);
        Watch { cache: self, id, writes }
    }

    /// Keeps a new block in place of those that overlap it, and returns the id of its entry. `newer` is as in [`mvcc::Skipped`].
    pub fn insert(
        &self,
        partition: Partition,
        watch: &Watch<'_>,
        block: &SpanBlock,
        newer: &[(Key, Timestamp)],
    ) -> storage::Result<Option<u64>> {
        if newer.len() >= NEWER_KEYS_MAX {
            return Ok(None);
        }
        self.change(|directory| directory.insert(partition, watch.id, block.clone(), newer))
    }

    /// Keeps a later state of the block of an entry.
    pub fn update(&self, partition: Partition, entry: u64, block: &SpanBlock) -> storage::Result<()> {
        self.change(|directory| directory.update(partition, entry, block.clone()))
    }

    /// Writes the block of an entry to a new file, if there is space. The block must have its keys.
    pub fn write_file(&self, entry: u64, block: &SpanBlock) -> storage::Result<()> {
        let Some(files) = self.files.as_ref().filter(|_| BlockFile::can_hold(block)) else { return Ok(()) };
        if !self.change(|directory| directory.make_room(block, self.env.now()))? {
            return Ok(());
        }
        match BlockFile::write(files, self.env.random_u64(), block) {
            Ok(file) => {
                let _no_writer = self.writing.write();
                self.change(|directory| directory.set_file(entry, block, file, self.env.now()))?;
            }
            Err(error) => tracing::debug!(%error, "a file of the column cache cannot be written"),
        }
        self.delete_obsolete_files();
        Ok(())
    }

    pub fn check_invariants(&self) {
        self.directory.lock().entries.check_invariants();
    }

    /// The engine gets the manifests and marks of a change under the lock, and so before any version that comes later.
    fn change<T>(&self, change: impl FnOnce(&mut Directory) -> T) -> storage::Result<T> {
        let mut directory = self.directory.lock();
        let result = change(&mut directory);
        if !directory.entries.records.batch.is_empty() {
            self.engine.write(&std::mem::take(&mut directory.entries.records.batch), Durability::Unlogged)?;
        }
        self.is_in_use.store(!directory.is_empty(), Release);
        Ok(result)
    }

    fn note_write(&self, note: impl FnOnce(&mut Directory)) -> storage::Result<()> {
        fence(SeqCst);
        if self.is_in_use.load(Acquire) { self.change(note) } else { Ok(()) }
    }

    fn delete_obsolete_files(&self) {
        let obsolete = {
            let entries = &mut self.directory.lock().entries;
            self.file_bytes.set(entries.file_bytes() as i64);
            std::mem::take(&mut entries.records.obsolete_files)
        };
        self.files.iter().for_each(|files| obsolete.iter().for_each(|id| files.remove(*id)));
    }
}

impl WriteObserver for ColumnCache {
    fn write(&self, engine: &dyn Engine, batch: &Batch, durability: Durability) -> storage::Result<()> {
        let versions = || batch.operations().iter().filter(|operation| operation.family() == Family::Data);
        if !self.is_on || versions().next().is_none() {
            return engine.write(batch, durability);
        }
        assert_eq!(durability, Durability::Unlogged, "no version may outlive the marks before it");
        let note = |directory: &mut Directory| {
            for operation in versions() {
                match operation {
                    Operation::Put { key, .. } | Operation::Delete { key, .. } => directory.note(key),
                    Operation::DeleteRange { start, end, .. } => directory.note_cleared(start, end),
                }
            }
        };
        // The first pass writes the marks. The second one tells readers that the engine has the versions.
        let _shared = self.writing.read();
        self.note_write(note)?;
        engine.write(batch, durability)?;
        self.note_write(note)
    }

    fn ingest(&self, engine: &dyn Engine, sorted: &SortedBatch) -> storage::Result<()> {
        engine.ingest(sorted)?;
        let Some((first, last)) = sorted.bounds() else { return Ok(()) };
        self.note_write(|directory| {
            if directory.concerns(first, &storage::after_entries(last)) {
                sorted.entries().iter().for_each(|(key, _)| directory.note(key));
            }
        })
    }
}

impl Drop for Watch<'_> {
    fn drop(&mut self) {
        self.cache.directory.lock().unwatch(self.id);
    }
}
