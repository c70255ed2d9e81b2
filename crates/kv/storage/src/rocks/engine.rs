//! The open store.

use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicI64, AtomicU64};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use bytes::Bytes;
use env::UrgentJob;
use env::sync::Mutex;
use rocksdb::perf::{PerfStatsLevel, set_perf_stats};
use rocksdb::{
    ColumnFamily, DB, DEFAULT_COLUMN_FAMILY_NAME, FlushOptions, Range, ReadOptions, WriteBatch, WriteOptions,
};

use super::coalescer::{Coalescer, Memtables, Write, row_of};
use super::cursors::Cursors;
use super::deleted_spans::DeletedSpans;
use super::directory::StoreDirectory;
use super::disk_reads::DiskReads;
use super::encrypted_env::with_encryption;
use super::options::{BEHIND, Backlog, STALLED, data_file_options, family_name};
use super::poison::Poison;
use super::small_files::SMALL_FILES_MAX;
use super::snapshot::RocksSnapshot;
use crate::error::WHAT_TO_DO;
use crate::log::{Position, SegmentedLog};
use crate::{
    Batch, CacheFiles, DiskUsage, Durability, Effort, Engine, Error, Family, FreeSpace, LogEntry, LogState, LogStore,
    Operation, Pressure, Result, SUFFIX_LEN, Snapshot, SortedBatch, Stats,
};

/// A handle; clones share the database, which closes with the last of them and their snapshots.
#[derive(Clone)]
pub struct RocksEngine {
    inner: Arc<Inner>,
}

pub(super) struct Inner {
    /// Declared first so that it is dropped first, because its cursors borrow from the database.
    cursors: Cursors,
    pub(super) db: DB,
    coalescer: Coalescer,
    /// Drains the coalescer. The Raft threads wait for that, so a reader of low priority must not do it itself.
    drainer: OnceLock<UrgentJob<Result<()>>>,
    pub(super) log: SegmentedLog,
    pub(super) poison: Poison,
    pub(super) deleted_spans: Mutex<DeletedSpans>,
    /// Numbers the files that are written for ingestion.
    pub(super) files_written: AtomicU64,
    /// The options with which they are written.
    pub(super) file_options: rocksdb::Options,
    /// Held while small files are joined, with `files_written` at the start of that.
    pub(super) joining: Mutex<u64>,
    pub(super) disk_reads: DiskReads,
    /// While this is positive, too little has been written since the last check for a stall to have begun.
    bytes_until_stall_check: AtomicI64,
    // Declared last so that it is dropped last, because the directory must stay locked until the database is closed.
    pub(super) directory: Mutex<StoreDirectory>,
}

impl RocksEngine {
    pub(super) fn new(inner: Inner) -> RocksEngine {
        let inner = Arc::new(inner);
        let weak = Arc::downgrade(&inner);
        let drain = move || weak.upgrade().map_or(Ok(()), |inner| inner.coalescer.drain(&*inner));
        inner.drainer.get_or_init(|| UrgentJob::new("drainer", drain));
        RocksEngine { inner }
    }

    pub(super) fn inner(&self) -> &Inner {
        &self.inner
    }

    /// Gives access to the directory, to read and write its identity.
    pub fn with_directory<T>(&self, work: impl FnOnce(&mut StoreDirectory) -> T) -> T {
        work(&mut self.inner.directory.lock())
    }
}

impl Engine for RocksEngine {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        self.inner.drain_for(row_of(family, key))?;
        self.inner.get_now(family, key)
    }

    fn seek_suffix(&self, prefix: &[u8], suffix: [u8; SUFFIX_LEN]) -> Result<Option<([u8; SUFFIX_LEN], Bytes)>> {
        self.inner.poison.check()?;
        self.inner.drain_for(prefix)?;
        disable_perf_counters();
        let mut cursor = self.inner.cursors.take(&self.inner)?;
        let found = self.inner.disk_reads.watch(|| cursor.seek(prefix, suffix));
        let found = found.map_err(|error| self.inner.poison.read_failed(&error))?;
        self.inner.cursors.put_back(cursor);
        Ok(found)
    }

    fn release_stale(&self) {
        self.inner.cursors.clear();
        self.inner.disk_reads.end_second();
        self.inner.log.write_mark_back_soon();
    }

    fn snapshot(&self) -> Box<dyn Snapshot> {
        let _fails_the_reads_of_the_snapshot = self.inner.drain();
        disable_perf_counters();
        Box::new(RocksSnapshot::new(self.inner.clone()))
    }

    fn cache_files(&self) -> Option<CacheFiles> {
        Some(self.inner.directory.lock().cache_files())
    }

    fn logs(&self) -> &dyn LogStore {
        &*self.inner
    }

    fn write(&self, batch: &Batch, durability: Durability) -> Result<()> {
        let inner = &self.inner;
        inner.poison.check()?;
        if batch.bytes() > 0 {
            inner.bytes_until_stall_check.fetch_sub(batch.bytes() as i64, Relaxed);
        }
        match durability {
            Durability::Unlogged => {
                assert!(batch.log_changes().is_empty(), "changes of a raft log are logged");
                if Coalescer::accepts(batch) {
                    inner.coalescer.add(batch, &**inner)
                } else {
                    inner.write_state(batch, None)
                }
            }
            Durability::Logged => {
                inner.poison.watch(inner.log.write(batch, |position| inner.write_state(batch, Some(position))))
            }
        }
    }

    fn ingest(&self, sorted: &SortedBatch) -> Result<()> {
        self.inner.poison.check()?;
        self.inner.drain()?;
        self.inner.ingest(sorted)?;
        self.inner.bytes_until_stall_check.store(0, Relaxed);
        Ok(())
    }

    fn prepare(&self, sorted: SortedBatch) -> SortedBatch {
        self.inner.prepare(sorted)
    }

    fn sync(&self) -> Result<()> {
        self.inner.poison.check()?;
        self.inner.poison.watch(self.inner.log.sync())
    }

    fn flush(&self) -> Result<()> {
        let inner = &self.inner;
        inner.poison.check()?;
        let mut deleted = std::mem::take(&mut inner.deleted_spans.lock().unflushed);
        inner.poison.watch(inner.log.flush(|| inner.flush_families()))?;
        inner.deleted_spans.lock().flushed.append(&mut deleted);
        inner.bytes_until_stall_check.store(0, Relaxed);
        Ok(())
    }

    fn reclaim(&self, effort: Effort) -> Result<()> {
        let inner = &self.inner;
        inner.poison.check()?;
        // A damaged entry cannot be moved, so the log would grow without end.
        inner.log.purge().map_err(|error| match error {
            Error::Corrupt(what) => inner.poison.end(Error::Disk(format!("{what}. {WHAT_TO_DO}"))),
            other => inner.poison.end(other),
        })?;
        inner.compact_deleted_spans(effort);
        inner.join_small_files(SMALL_FILES_MAX);
        Ok(())
    }

    fn compact(&self, start: &[u8], end: &[u8]) {
        let _fails_later_calls = self.inner.drain();
        self.inner.compact(start, end);
        self.inner.cursors.clear();
    }

    fn health(&self) -> Result<()> {
        self.inner.poison.check()?;
        self.inner.check_background()
    }
}

impl Pressure for RocksEngine {
    fn is_behind(&self) -> bool {
        self.inner.has_backlog(&BEHIND)
    }

    fn is_stalled(&self) -> bool {
        let bytes_left = &self.inner.bytes_until_stall_check;
        if bytes_left.load(Relaxed) > 0 {
            return false;
        }
        let is_stalled = self.inner.has_backlog(&STALLED);
        if !is_stalled {
            bytes_left.store(STALL_CHECK_BYTES, Relaxed);
        }
        is_stalled
    }

    fn reads_from_disk(&self) -> bool {
        self.inner.disk_reads.are_frequent()
    }
}

impl Stats for RocksEngine {
    fn property(&self, family: Family, name: &str) -> Option<u64> {
        self.inner.db.property_int_value_cf(self.inner.family(family), name).ok().flatten()
    }

    fn free_space(&self) -> Option<FreeSpace> {
        self.inner.directory.lock().free_space()
    }

    fn disk_usage(&self) -> Option<DiskUsage> {
        self.inner.directory.lock().disk_usage()
    }

    fn approximate_bytes(&self, family: Family, start: &[u8], end: &[u8]) -> Result<u64> {
        self.inner.poison.check()?;
        if start >= end {
            return Ok(0);
        }
        let sizes = self.inner.db.get_approximate_sizes_cf(self.inner.family(family), &[Range::new(start, end)]);
        Ok(sizes[0])
    }
}

/// Only writes cause a backlog, and a check for one reads fifteen properties under RocksDB's mutex. So it is repeated only after this
/// many bytes, a flush or an ingestion.
const STALL_CHECK_BYTES: i64 = 256 << 10;

/// The polling interval while waiting for a flush.
const FLUSH_POLL: Duration = Duration::from_micros(300);

/// With fewer free bytes, a failed write is attributed to a full disk. RocksDB needs space for a memtable's file, and
/// deletes it again after a failure.
const FULL_BELOW: u64 = 64 << 20;

/// The key in the default family under which the [`Position`] of the last logged batch is stored.
const APPLIED: &[u8] = b"applied";

impl LogStore for Inner {
    fn state(&self, range: u64) -> Result<LogState> {
        self.poison.check()?;
        self.log.state(range)
    }

    fn entries(&self, range: u64, indexes: std::ops::Range<u64>, bytes_max: u64) -> Result<Vec<LogEntry>> {
        self.poison.check()?;
        self.poison.watch(self.log.entries(range, indexes, bytes_max))
    }

    fn bytes_through(&self, range: u64, index: u64) -> u64 {
        self.log.bytes_through(range, index)
    }
}

impl Memtables for Inner {
    fn write_all<'b>(&self, writes: impl Iterator<Item = Write<'b>>, bytes: usize) -> Result<()> {
        self.poison.check()?;
        let mut batch = WriteBatch::with_capacity_bytes(2 * bytes);
        // RocksDB finds a handle by its name.
        let mut handles: [Option<&ColumnFamily>; Family::ALL.len()] = Default::default();
        for (family, key, value) in writes {
            let handle = *handles[family as usize - 1].get_or_insert_with(|| self.family(family));
            match value {
                Some(value) => batch.put_cf(handle, key, value),
                None => batch.delete_cf(handle, key),
            }
        }
        write_memtables(&self.db, batch).map_err(|error| self.poison.write_failed(&error))
    }
}

/// RocksDB flushes its memtables when it is closed.
impl Drop for Inner {
    fn drop(&mut self) {
        let _lost_as_in_a_crash = self.coalescer.drain(&*self);
    }
}

impl Inner {
    pub(super) fn new(db: DB, log: SegmentedLog, directory: StoreDirectory) -> Inner {
        let (cursors, poison, deleted_spans, disk_reads, files_written, joining) = Default::default();
        Inner {
            cursors,
            db,
            coalescer: Coalescer::default(),
            drainer: OnceLock::new(),
            log,
            poison,
            deleted_spans,
            disk_reads,
            bytes_until_stall_check: AtomicI64::new(0),
            files_written,
            file_options: with_encryption(data_file_options(), directory.keyring()),
            joining,
            directory: Mutex::new(directory),
        }
    }

    pub(super) fn family(&self, family: Family) -> &ColumnFamily {
        family_of(&self.db, family)
    }

    fn all_families(&self) -> impl Iterator<Item = &ColumnFamily> {
        let names = Family::ALL.map(family_name).into_iter().chain([DEFAULT_COLUMN_FAMILY_NAME]);
        names.filter_map(|name| self.db.cf_handle(name))
    }

    pub(super) fn get_now(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        self.get(family, key, &ReadOptions::default())
    }

    pub(super) fn get(&self, family: Family, key: &[u8], options: &ReadOptions) -> Result<Option<Bytes>> {
        self.poison.check()?;
        match self.db.get_pinned_cf_opt(self.family(family), key, options) {
            Ok(found) => Ok(found.map(|pinned| Bytes::copy_from_slice(&pinned))),
            Err(error) => Err(self.poison.read_failed(&error)),
        }
    }

    /// Passes the coalesced batches on to RocksDB. A failure poisons the engine.
    fn drain(&self) -> Result<()> {
        if self.coalescer.is_empty() {
            return Ok(());
        }
        self.drainer.get().expect("only an open engine queues batches").run()
    }

    /// Drains the coalescer if it may have a write of `row`.
    fn drain_for(&self, row: &[u8]) -> Result<()> {
        if self.coalescer.may_have(row) { self.drain() } else { Ok(()) }
    }

    /// See [`write_state`].
    pub(super) fn write_state(&self, batch: &Batch, position: Option<Position>) -> Result<()> {
        self.drain()?;
        write_state(&self.db, batch, position).map_err(|error| self.poison.write_failed(&error))?;
        for operation in batch.operations() {
            if let Operation::DeleteRange { family: Family::Data, start, end } = operation {
                self.note_deleted_span(start, end);
            }
        }
        Ok(())
    }

    pub(super) fn flush_families(&self) -> Result<()> {
        self.drain()?;
        let families: Vec<&ColumnFamily> = self.all_families().collect();
        let mut options = FlushOptions::default();
        options.set_wait(true);
        self.db.flush_cfs_opt(&families, &options).map_err(|error| self.poison.write_failed(&error))?;
        families.into_iter().try_for_each(|family| self.wait_for_flushes(family))?;
        self.check_background()
    }

    pub(super) fn has_backlog(&self, limit: &Backlog) -> bool {
        self.all_families().any(|family| {
            let count = |property| self.db.property_int_value_cf(family, property).ok().flatten().unwrap_or(0);
            count("rocksdb.num-immutable-mem-table") >= limit.memtables
                || count("rocksdb.num-files-at-level0") >= limit.level0_files
                || count("rocksdb.estimate-pending-compaction-bytes") >= limit.compaction_bytes
        })
    }

    /// Waits until everything that was in memtables of the family when this was called is in files.
    ///
    /// RocksDB's own wait is unreliable for several families, and can return while a flush is running:
    /// `DBImpl::AtomicFlushMemTables` pairs a list with an unordered map (as of 11.8). The log would then be truncated
    /// at entries that a crash can still lose.
    ///
    /// Memtables leave the queue in order. Under a steady load it may never be empty, so this counts those that it sees leave.
    fn wait_for_flushes(&self, family: &ColumnFamily) -> Result<()> {
        let (mut ours, mut previous) = (u64::MAX, 0u64);
        loop {
            let queued = self.db.property_int_value_cf(family, rocksdb::properties::NUM_IMMUTABLE_MEM_TABLE);
            let queued = queued.map_err(|error| self.poison.write_failed(&error))?.unwrap_or(0);
            ours = ours.saturating_sub(previous.saturating_sub(queued)).min(queued);
            if ours == 0 {
                return Ok(());
            }
            previous = queued;
            self.check_background()?;
            #[expect(
                clippy::disallowed_methods,
                reason = "RocksDB's threads are being waited for, which live in no other time"
            )]
            std::thread::sleep(FLUSH_POLL);
        }
    }

    /// A failed background flush or compaction is as fatal as a failed write.
    fn check_background(&self) -> Result<()> {
        match self.db.property_int_value(rocksdb::properties::BACKGROUND_ERRORS) {
            Ok(None | Some(0)) => Ok(()),
            Ok(Some(errors)) => {
                // RocksDB reports only a count, so check for a full disk.
                let what = format!("{errors} background jobs of RocksDB failed; its line in the log above says why");
                let free = self.directory.lock().disk_usage().map(|usage| usage.free_bytes);
                Err(self.poison.end(match free {
                    Some(free) if free < FULL_BELOW => Error::DiskFull(format!("{what}; {free} bytes are free")),
                    _ => Error::Disk(what),
                }))
            }
            Err(error) => Err(self.poison.write_failed(&error)),
        }
    }
}

type RocksResult<T> = std::result::Result<T, rocksdb::Error>;

fn family_of(db: &DB, family: Family) -> &ColumnFamily {
    db.cf_handle(family_name(family)).expect("all families exist since the database was opened")
}

/// The position up to which the column families include the segmented log.
pub(super) fn applied_position(db: &DB) -> RocksResult<Position> {
    Ok(db.get(APPLIED)?.and_then(|bytes| Position::from_bytes(&bytes)).unwrap_or_default())
}

/// Writes the operations of a batch to the memtables, together with its position if it is in the segmented log.
pub(super) fn write_state(db: &DB, batch: &Batch, position: Option<Position>) -> RocksResult<()> {
    let mut translated = translate(db, batch);
    if let Some(position) = position {
        translated.put(APPLIED, position.to_bytes());
    }
    write_memtables(db, translated)
}

pub(super) fn write_memtables(db: &DB, batch: WriteBatch) -> RocksResult<()> {
    let mut options = WriteOptions::default();
    options.disable_wal(true);
    disable_perf_counters();
    db.write_opt(batch, &options)
}

/// By default, each thread counts every comparison of keys.
fn disable_perf_counters() {
    set_perf_stats(PerfStatsLevel::Disable);
}

fn translate(db: &DB, batch: &Batch) -> WriteBatch {
    const BYTES_PER_OPERATION: usize = 12;
    const BYTES_PER_BATCH: usize = 40;
    let bytes = batch.bytes() + batch.operations().len() * BYTES_PER_OPERATION + BYTES_PER_BATCH;
    let mut translated = WriteBatch::with_capacity_bytes(bytes);
    for operation in batch.operations() {
        let family = family_of(db, operation.family());
        match operation {
            Operation::Put { key, value, .. } => translated.put_cf(family, key, value),
            Operation::Delete { key, .. } => translated.delete_cf(family, key),
            Operation::DeleteRange { start, end, .. } if start < end => translated.delete_range_cf(family, start, end),
            // RocksDB treats an empty range as an error.
            Operation::DeleteRange { .. } => {}
        }
    }
    translated
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::RocksOptions;

    /// Two files in level 0 are no reason for a compaction by themselves.
    #[test]
    #[expect(clippy::disallowed_methods, reason = "RocksDB's threads run in real time")]
    fn bulk_deletions_free_space_without_further_writes() {
        let folder = tempfile::tempdir().unwrap();
        let mut directory = StoreDirectory::open(folder.path()).unwrap();
        directory.set_identity(crate::Identity { token: 1, member: None }).unwrap();
        let engine = RocksEngine::open(directory, &RocksOptions::default()).unwrap();
        for family in [Family::Data, Family::Intents] {
            let (mut puts, mut deletes) = (Batch::new(), Batch::new());
            for key in (0..10_000).map(|number| format!("{number:020}")) {
                puts.put(family, key.clone(), "value");
                deletes.delete(family, key);
            }
            for batch in [puts, deletes] {
                engine.write(&batch, Durability::Unlogged).unwrap();
                engine.flush().unwrap();
            }
            let bytes =
                || engine.inner.db.property_int_value_cf(engine.inner.family(family), "rocksdb.live-sst-files-size");
            let is_freed = (0..300).any(|_| {
                std::thread::sleep(std::time::Duration::from_millis(100));
                bytes().unwrap() == Some(0)
            });
            assert!(is_freed, "{family:?}");
        }
    }

    #[test]
    fn every_reader_and_writer_finds_the_coalesced_batches() {
        const KEY: &[u8] = b"row@version";
        let folder = tempfile::tempdir().unwrap();
        let mut directory = StoreDirectory::open(folder.path()).unwrap();
        directory.set_identity(crate::Identity { token: 1, member: None }).unwrap();
        let engine = RocksEngine::open(directory, &RocksOptions::default()).unwrap();
        let stored = || engine.inner.get_now(Family::Data, KEY).unwrap();
        let mut other = Batch::new();
        other.put(Family::Local, "other", "value");
        let reads: [&dyn Fn() -> Option<Bytes>; 5] = [
            &|| engine.get(Family::Data, KEY).unwrap(),
            &|| engine.seek_suffix(b"row", [0; SUFFIX_LEN]).unwrap().map(|(_, value)| value),
            &|| engine.snapshot().get(Family::Data, KEY).unwrap(),
            &|| engine.flush().map(|()| stored()).unwrap(),
            &|| engine.write(&other, Durability::Logged).map(|()| stored()).unwrap(),
        ];
        for (number, read) in reads.into_iter().enumerate() {
            let (mut batch, value) = (Batch::new(), Bytes::from(number.to_string()));
            batch.put(Family::Data, KEY, value.clone());
            engine.write(&batch, Durability::Unlogged).unwrap();
            assert_ne!(stored(), Some(value.clone()));
            assert_eq!(read(), Some(value));
        }
    }

    #[test]
    fn it_reports_a_backlog_of_files_and_never_blocks_a_write() {
        let folder = tempfile::tempdir().unwrap();
        let mut directory = StoreDirectory::open(folder.path()).unwrap();
        directory.set_identity(crate::Identity { token: 1, member: None }).unwrap();
        let engine = RocksEngine::open(directory, &RocksOptions::default()).unwrap();
        let (db, family) = (&engine.inner.db, engine.inner.family(Family::Intents));
        db.set_options_cf(family, &[("disable_auto_compactions", "true")]).unwrap();
        for files in 0..STALLED.level0_files + 2 {
            let expected = [BEHIND, STALLED].map(|limit| files >= limit.level0_files);
            assert_eq!([engine.is_behind(), engine.is_stalled()], expected, "{files} files");
            let mut batch = Batch::new();
            batch.put(Family::Intents, b"key".to_vec(), b"value".to_vec());
            engine.write(&batch, Durability::Unlogged).unwrap();
            engine.flush().unwrap();
        }
        db.compact_range_cf(family, None::<&[u8]>, None::<&[u8]>);
        assert!(!engine.is_behind());
    }
}
