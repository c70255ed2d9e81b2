//! Ingests a sorted batch as a table file, which spares its entries the memtable and the flush.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::atomic::Ordering;

use rocksdb::{ErrorKind, IngestExternalFileOptions, Options, Range, ReadOptions, ReadTier, SstFileWriter, WriteBatch};

use super::engine::{Inner, write_memtables};
use super::options::BEHIND;
use crate::sorted::TemporaryFile;
use crate::{Family, Result, SortedBatch};

/// A smaller batch is not worth a file and its syncs.
const BYTES_MIN: usize = 1 << 20;

/// A file that overlaps stored rows goes to level 0, where every fourth one makes RocksDB rewrite those rows. A memtable
/// collects many such batches in one file. This much is allowed for the blocks at the ends of a vacant span.
const OVERLAP_BYTES_MAX: u64 = 32 << 10;

/// The files to ingest are in RocksDB's directory, under names that it ignores.
const FILE_PREFIX: &str = "ingest";

/// Removes the names that a crash has left. One may still be a link to a file of the database, and must not be written to.
pub(super) fn remove_leftovers(data: &Path) -> io::Result<()> {
    for entry in std::fs::read_dir(data)? {
        let entry = entry?;
        if entry.file_name().to_string_lossy().starts_with(FILE_PREFIX) {
            std::fs::remove_file(entry.path())?;
        }
    }
    Ok(())
}

impl Inner {
    pub(super) fn prepare(&self, mut batch: SortedBatch) -> SortedBatch {
        if batch.file.is_none() && self.is_worth_a_file(&batch) {
            batch.file = self.write_file(&batch);
        }
        batch
    }

    /// Ingests the batch. It goes to the memtable instead if a file is not worthwhile, or would have to wait for a
    /// flush.
    pub(super) fn ingest(&self, batch: &SortedBatch) -> Result<()> {
        let is_added = match &batch.file {
            _ if !self.is_worth_a_file(batch) => false,
            Some(file) => self.add_file(file.path())?,
            None => self.write_file(batch).map_or(Ok(false), |file| self.add_file(file.path()))?,
        };
        if is_added {
            return Ok(());
        }
        let (family, mut puts) = (self.family(Family::Data), WriteBatch::default());
        batch.entries().iter().for_each(|(key, value)| puts.put_cf(family, key, value));
        write_memtables(&self.db, puts).map_err(|error| self.poison.write_failed(&error))
    }

    fn is_worth_a_file(&self, batch: &SortedBatch) -> bool {
        let Some((first, last)) = batch.bounds().filter(|_| batch.bytes() >= BYTES_MIN) else { return false };
        let stored = self.db.get_approximate_sizes_cf(self.family(Family::Data), &[Range::new(first, last)]);
        stored[0] <= OVERLAP_BYTES_MAX && !self.has_backlog(&BEHIND) && !self.overlaps_memtables(first, last)
    }

    fn write_file(&self, batch: &SortedBatch) -> Option<TemporaryFile> {
        let name = format!("{FILE_PREFIX}-{}.tmp", self.files_written.fetch_add(1, Ordering::Relaxed));
        let file = TemporaryFile(self.directory.lock().data().join(name));
        let written = write_synced(file.path(), batch, &self.file_options);
        written.inspect_err(|error| tracing::warn!(%error, "could not write a file to ingest")).ok().map(|()| file)
    }

    fn overlaps_memtables(&self, first: &[u8], last: &[u8]) -> bool {
        let mut options = ReadOptions::default();
        options.set_read_tier(ReadTier::Memtable);
        options.set_total_order_seek(true);
        let mut iter = self.db.raw_iterator_cf_opt(self.family(Family::Data), options);
        iter.seek(first);
        iter.key().is_some_and(|key| key <= last)
    }

    fn add_file(&self, path: &Path) -> Result<bool> {
        let mut options = IngestExternalFileOptions::default();
        options.set_move_files(true);
        options.set_allow_blocking_flush(false);
        match self.db.ingest_external_file_cf_opts(self.family(Family::Data), &options, vec![path]) {
            Ok(()) => Ok(true),
            // A memtable has a deletion in the file's span.
            Err(error) if error.kind() == ErrorKind::InvalidArgument => Ok(false),
            Err(error) => Err(self.poison.write_failed(&error)),
        }
    }
}

/// RocksDB's writer evicts its file from the page cache, so that the first reads of new rows would wait for the disk. It
/// therefore writes to memory, and the result is copied.
fn write_synced(path: &Path, batch: &SortedBatch, options: &Options) -> io::Result<()> {
    let Some((mut memory, name)) = memory_file() else {
        return write_table(path, batch, options).map_err(io::Error::other);
    };
    write_table(&name, batch, options).map_err(io::Error::other)?;
    let mut file = File::create_new(path)?;
    io::copy(&mut memory, &mut file)?;
    file.sync_all()
}

/// An anonymous file in memory, and a name by which it can be opened.
#[cfg(target_os = "linux")]
fn memory_file() -> Option<(File, PathBuf)> {
    use std::os::fd::AsRawFd;
    let file = File::from(rustix::fs::memfd_create("ingest", rustix::fs::MemfdFlags::CLOEXEC).ok()?);
    let name = PathBuf::from(format!("/proc/self/fd/{}", file.as_raw_fd()));
    name.exists().then_some((file, name))
}

#[cfg(not(target_os = "linux"))]
fn memory_file() -> Option<(File, PathBuf)> {
    None
}

fn write_table(path: &Path, batch: &SortedBatch, options: &Options) -> std::result::Result<(), rocksdb::Error> {
    let mut writer = SstFileWriter::create(options);
    writer.open(path)?;
    batch.entries().iter().try_for_each(|(key, value)| writer.put(key, value))?;
    writer.finish()
}
