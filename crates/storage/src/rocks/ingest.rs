//! Ingests a sorted batch as a table file, which spares its entries the memtable and the flush.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::LazyLock;

use rocksdb::{ErrorKind, IngestExternalFileOptions, Options, ReadOptions, ReadTier, SstFileWriter};

use super::engine::Inner;
use super::options::data_file_options;
use crate::{Batch, Family, Operation, Result};

/// A smaller batch is not worth a file and its syncs.
const BYTES_MIN: usize = 1 << 20;

/// The file that is being written, in RocksDB's directory.
const FILE_NAME: &str = "ingest.tmp";

static OPTIONS: LazyLock<Options> = LazyLock::new(data_file_options);

impl Inner {
    /// Returns false if the batch must be written to the memtable instead. It never waits for a flush.
    pub(super) fn ingest(&self, batch: &Batch) -> Result<bool> {
        if batch.bytes() < BYTES_MIN || self.overlaps_memtables(batch) {
            return Ok(false);
        }
        let Some(_turn) = self.ingesting.try_lock() else { return Ok(false) };
        let path = self.directory.lock().data().join(FILE_NAME);
        // After a crash the name may still be a link to a file of the database, which must not be overwritten.
        if std::fs::remove_file(&path).is_err_and(|error| error.kind() != io::ErrorKind::NotFound) {
            return Ok(false);
        }
        let is_ingested = match write_file(&path, batch) {
            Ok(()) => self.add_file(&path)?,
            Err(error) => {
                tracing::warn!(%error, "could not write a file to ingest");
                false
            }
        };
        if !is_ingested {
            let _removed_next_time = std::fs::remove_file(&path);
        }
        Ok(is_ingested)
    }

    fn overlaps_memtables(&self, batch: &Batch) -> bool {
        let operations = batch.operations();
        let (first, last) = (entry(&operations[0]).0, entry(&operations[operations.len() - 1]).0);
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
/// therefore writes to memory, and the result is copied. Ingestion syncs the copy.
fn write_file(path: &Path, batch: &Batch) -> io::Result<()> {
    let Some((mut memory, name)) = memory_file() else { return write_table(path, batch).map_err(io::Error::other) };
    write_table(&name, batch).map_err(io::Error::other)?;
    io::copy(&mut memory, &mut File::create(path)?).map(drop)
}

/// An anonymous file in memory, and a name by which it can be opened.
#[cfg(target_os = "linux")]
fn memory_file() -> Option<(File, PathBuf)> {
    use std::os::fd::FromRawFd;
    // SAFETY: the name ends with a zero.
    let descriptor = unsafe { libc::memfd_create(c"ingest".as_ptr(), libc::MFD_CLOEXEC) };
    // SAFETY: the descriptor is open, and nothing else owns it.
    let file = (descriptor >= 0).then(|| unsafe { File::from_raw_fd(descriptor) })?;
    Some((file, PathBuf::from(format!("/proc/self/fd/{descriptor}")))).filter(|(_, name)| name.exists())
}

#[cfg(not(target_os = "linux"))]
fn memory_file() -> Option<(File, PathBuf)> {
    None
}

fn write_table(path: &Path, batch: &Batch) -> std::result::Result<(), rocksdb::Error> {
    let mut writer = SstFileWriter::create(&OPTIONS);
    writer.open(path)?;
    batch.operations().iter().map(entry).try_for_each(|(key, value)| writer.put(key, value))?;
    writer.finish()
}

fn entry(operation: &Operation) -> (&[u8], &[u8]) {
    match operation {
        Operation::Put { family: Family::Data, key, value } => (key, value),
        _ => unreachable!("only versions are ingested"),
    }
}
