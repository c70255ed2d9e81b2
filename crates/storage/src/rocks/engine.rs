//! The open database.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use parking_lot::Mutex;
use rocksdb::{
    ColumnFamily, DB, DEFAULT_COLUMN_FAMILY_NAME, FlushOptions, Range, ReadOptions, WriteBatch, WriteOptions,
};

use super::cursors::Cursors;
use super::directory::StoreDirectory;
use super::options::{BEHIND_FILES, BEHIND_MEMTABLES, database_options, family_descriptors, family_name};
use super::poison::{Poison, disk_error};
use super::snapshot::RocksSnapshot;
use super::synced::{self, Synced, WHAT_TO_DO};
use crate::{
    Batch, DiskUsage, Durability, Engine, Error, Family, FreeSpace, Operation, Result, RocksOptions, SUFFIX_LEN,
    Snapshot,
};

/// A handle; clones share the database, which closes with the last of them and their snapshots.
#[derive(Clone)]
pub struct RocksEngine {
    inner: Arc<Inner>,
}

pub(super) struct Inner {
    /// First, so that it is dropped first: its cursors borrow from the database.
    cursors: Cursors,
    pub(super) db: DB,
    pub(super) poison: Poison,
    logged: WriteOptions,
    unlogged: WriteOptions,
    synced: Synced,
    // Last, so that it is dropped last: the directory is ours until the database is closed.
    directory: Mutex<StoreDirectory>,
}

impl RocksEngine {
    /// Opens the store in a directory, or makes one in it, and recovers it to the last batch that survived.
    ///
    /// # Errors
    /// Those of the disk. Also if the directory belongs to a cluster member and has no store, or if the store has lost
    /// synced writes ([`Error::Corrupt`]).
    pub fn open(directory: StoreDirectory, options: &RocksOptions) -> Result<RocksEngine> {
        directory.check_data()?;
        synced::check(&directory, options, false)?;
        let engine = RocksEngine::open_what_is_there(directory, options)?;
        if engine.inner.synced.lacks_something() {
            return Err(engine.with_directory(|directory| synced::incomplete(directory, synced::TOO_SHORT)));
        }
        Ok(engine)
    }

    /// Accepts the loss of synced writes, for a store that [`RocksEngine::open`] rejects. `heed` inspects the store
    /// first and returns a batch to write. Returns false if nothing is missing.
    pub fn accept_loss(
        directory: StoreDirectory,
        options: &RocksOptions,
        heed: impl FnOnce(&RocksEngine) -> Result<Batch>,
    ) -> Result<bool> {
        directory.check_data()?;
        synced::check(&directory, options, true)?;
        let engine = RocksEngine::open_what_is_there(directory, options)?;
        if !engine.inner.synced.lacks_something() {
            return Ok(false);
        }
        let first = heed(&engine)?;
        // This bypasses the WAL, whose batch numbers must not rise before they are valid again.
        engine.write(&first, Durability::Unlogged)?;
        engine.flush()?;
        engine.inner.synced.accept_loss().map_err(|error| disk_error(&error.to_string()))?;
        Ok(true)
    }

    fn open_what_is_there(directory: StoreDirectory, options: &RocksOptions) -> Result<RocksEngine> {
        let path = directory.data();
        let db = DB::open_cf_descriptors(&database_options(options), &path, family_descriptors(options))
            .map_err(|error| open_failed(&path, &error))?;
        let synced = Synced::begin(&path, &db)?;
        let mut unlogged = WriteOptions::default();
        unlogged.disable_wal(true);
        let inner = Inner {
            cursors: Cursors::default(),
            db,
            poison: Poison::default(),
            logged: WriteOptions::default(),
            unlogged,
            synced,
            directory: Mutex::new(directory),
        };
        Ok(RocksEngine { inner: Arc::new(inner) })
    }

    /// The directory, to ask for and write its identity.
    pub fn with_directory<T>(&self, work: impl FnOnce(&mut StoreDirectory) -> T) -> T {
        work(&mut self.inner.directory.lock())
    }
}

pub(super) fn open_failed(path: &Path, error: &rocksdb::Error) -> Error {
    let message = format!("{}: {error}", path.display());
    match error.kind() {
        rocksdb::ErrorKind::Corruption => Error::Corrupt(format!("{}. {WHAT_TO_DO}", message.trim_end_matches('.'))),
        _ => disk_error(&message),
    }
}

impl Engine for RocksEngine {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        self.inner.get(family, key, &ReadOptions::default())
    }

    fn seek_suffix(&self, prefix: &[u8], suffix: [u8; SUFFIX_LEN]) -> Result<Option<([u8; SUFFIX_LEN], Bytes)>> {
        self.inner.poison.check()?;
        let mut cursor = self.inner.cursors.take(&self.inner)?;
        let found = cursor.seek(prefix, suffix).map_err(|error| self.inner.poison.read_failed(&error))?;
        self.inner.cursors.put_back(cursor);
        Ok(found)
    }

    fn let_go(&self) {
        self.inner.cursors.clear();
        self.inner.synced.write_the_file_back_soon();
    }

    fn snapshot(&self) -> Box<dyn Snapshot> {
        Box::new(RocksSnapshot::new(self.inner.clone()))
    }

    fn write(&self, batch: &Batch, durability: Durability) -> Result<()> {
        self.inner.poison.check()?;
        let (inner, translated) = (&self.inner, self.inner.translate(batch));
        let written = match durability {
            Durability::Logged => inner.synced.write(&inner.db, translated, &inner.logged),
            Durability::Unlogged => inner.db.write_opt(translated, &inner.unlogged),
        };
        written.map_err(|error| self.inner.poison.write_failed(&error))
    }

    fn sync(&self) -> Result<()> {
        self.inner.poison.check()?;
        let covered = self.inner.synced.written();
        self.inner.db.flush_wal(true).map_err(|error| self.inner.poison.write_failed(&error))?;
        let noted = self.inner.synced.reached(covered);
        noted.map_err(|error| self.inner.poison.end(disk_error(&error.to_string())))?;
        self.inner.check_background()
    }

    fn flush(&self) -> Result<()> {
        self.inner.poison.check()?;
        let families: Vec<&ColumnFamily> = Family::ALL
            .into_iter()
            .map(family_name)
            .chain([DEFAULT_COLUMN_FAMILY_NAME])
            .map(|name| self.inner.named(name))
            .collect();
        let mut options = FlushOptions::default();
        options.set_wait(true);
        self.inner.db.flush_cfs_opt(&families, &options).map_err(|error| self.inner.poison.write_failed(&error))?;
        for family in families {
            self.inner.wait_for_flushes(family)?;
        }
        self.sync() // a family without unflushed entries is not flushed; its last batch may be in the log alone
    }

    fn health(&self) -> Result<()> {
        self.inner.poison.check()?;
        self.inner.check_background()
    }

    fn is_behind(&self) -> bool {
        let Inner { db, .. } = &*self.inner;
        Family::ALL.into_iter().map(|family| self.inner.family(family)).any(|family| {
            let count = |property| db.property_int_value_cf(family, property).ok().flatten().unwrap_or(0);
            count("rocksdb.num-immutable-mem-table") >= BEHIND_MEMTABLES
                || count("rocksdb.num-files-at-level0") >= BEHIND_FILES
        })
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

/// The polling interval while waiting for a flush.
const FLUSH_POLL: Duration = Duration::from_micros(300);

/// With fewer free bytes, a failed write is attributed to a full disk. RocksDB needs room for a memtable's file, and
/// deletes it again after a failure.
const FULL_BELOW: u64 = 64 << 20;

impl Inner {
    pub(super) fn family(&self, family: Family) -> &ColumnFamily {
        self.named(family_name(family))
    }

    fn named(&self, family: &str) -> &ColumnFamily {
        self.db.cf_handle(family).expect("all families exist since the database was opened")
    }

    pub(super) fn get(&self, family: Family, key: &[u8], options: &ReadOptions) -> Result<Option<Bytes>> {
        self.poison.check()?;
        match self.db.get_pinned_cf_opt(self.family(family), key, options) {
            Ok(found) => Ok(found.map(|pinned| Bytes::copy_from_slice(&pinned))),
            Err(error) => Err(self.poison.read_failed(&error)),
        }
    }

    fn translate(&self, batch: &Batch) -> WriteBatch {
        const BYTES_PER_OPERATION: usize = 12;
        // The head, and the number of a logged batch.
        let bytes = batch.bytes() + batch.operations().len() * BYTES_PER_OPERATION + 24;
        let mut translated = WriteBatch::with_capacity_bytes(bytes);
        for operation in batch.operations() {
            match operation {
                Operation::Put { family, key, value } => translated.put_cf(self.family(*family), key, value),
                Operation::Delete { family, key } => translated.delete_cf(self.family(*family), key),
                Operation::DeleteRange { family, start, end } => {
                    // RocksDB takes an empty range for a mistake.
                    if start < end {
                        translated.delete_range_cf(self.family(*family), start, end);
                    }
                }
            }
        }
        translated
    }

    /// Waits until everything that was in memtables of the family when this was called is in files.
    ///
    /// RocksDB's own wait is unreliable for several families, and can return while a flush is running:
    /// `DBImpl::AtomicFlushMemTables` pairs a list with an unordered map (as of 11.8). The log would then be truncated
    /// at entries that a crash can still lose.
    fn wait_for_flushes(&self, family: &ColumnFamily) -> Result<()> {
        loop {
            let waiting = self.db.property_int_value_cf(family, rocksdb::properties::NUM_IMMUTABLE_MEM_TABLE);
            match waiting {
                Ok(None | Some(0)) => return Ok(()),
                Ok(Some(_)) => self.check_background()?,
                Err(error) => return Err(self.poison.write_failed(&error)),
            }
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

#[cfg(test)]
mod tests {
    use super::*;

    /// Two files in level 0 are no reason for a compaction by themselves.
    #[test]
    #[expect(clippy::disallowed_methods, reason = "RocksDB's threads run in real time")]
    fn what_is_deleted_in_bulk_is_freed_without_further_writes() {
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
    fn it_is_behind_while_files_wait_for_compaction() {
        let folder = tempfile::tempdir().unwrap();
        let mut directory = StoreDirectory::open(folder.path()).unwrap();
        directory.set_identity(crate::Identity { token: 1, member: None }).unwrap();
        let engine = RocksEngine::open(directory, &RocksOptions::default()).unwrap();
        let (db, family) = (&engine.inner.db, engine.inner.family(Family::Intents));
        db.set_options_cf(family, &[("disable_auto_compactions", "true")]).unwrap();
        for _ in 0..BEHIND_FILES {
            assert!(!engine.is_behind());
            let mut batch = Batch::new();
            batch.put(Family::Intents, b"key".to_vec(), b"value".to_vec());
            engine.write(&batch, Durability::Unlogged).unwrap();
            engine.flush().unwrap();
        }
        assert!(engine.is_behind());
        db.compact_range_cf(family, None::<&[u8]>, None::<&[u8]>);
        assert!(!engine.is_behind());
    }
}
