//! # Detecting the loss of synced writes in RocksDB's WAL
//!
//! After a crash RocksDB replays its WAL up to the first damaged record. That is right if a power failure has torn
//! unacknowledged writes. But if a record was damaged after its sync, all later acknowledged writes are silently lost.
//! No recovery mode distinguishes the two, so we number the batches:
//!
//! ```text
//!   each logged batch    stores its batch number in the default family, which holds nothing else
//!   each sync            writes the number of the last batch that it covers into data/SYNCED
//! ```
//!
//! The readable part of the WAL is a prefix. If it ends before the batch number in the file, and the SST files do not
//! have the rest, the store does not open and is left unchanged.
//!
//! The file is written with each sync of the WAL, and reaches the disk asynchronously within about a second. So the
//! check is exact after a killed process, and misses the last second after a power failure.

use std::fs::{self, File};
use std::io;
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use env::sync::Mutex;
use rocksdb::{DB, DEFAULT_COLUMN_FAMILY_NAME, WriteBatch, WriteOptions};

use super::wal_file;
use crate::rocks::directory::{StoreDirectory, sync_directory};
use crate::rocks::log_directory::start_writeback;
use crate::rocks::options::database_options;
use crate::rocks::poison::{io_failed, lacks_writes, open_failed};
use crate::{Result, RocksOptions};

pub const FILE: &str = "SYNCED";
const NUMBER: &[u8] = b"n";
/// The bytes before the number at the end of a write batch: the tag of a put, its key, and the length of the number.
const BEFORE_NUMBER: &[u8] = &[1, 1, b'n', 8];
/// The length of a write batch's header, which has its sequence number and its count of entries.
const BATCH_HEAD: usize = 12;

/// Fails if the WAL lacks synced batches, unless the loss `is_accepted`. A torn tail is removed before RocksDB reads
/// it.
pub fn check(directory: &StoreDirectory, options: &RocksOptions, is_accepted: bool) -> Result<()> {
    let data = directory.data();
    let failed = |error: io::Error| io_failed(&data, &error);
    let Some(synced) = read_mark(&data).filter(|_| directory.has_data()) else { return Ok(()) };
    let mut last = None;
    let damage = wal_file::read(&data, &mut |batch| last = number_of(batch).or(last)).map_err(failed)?;
    let is_complete = match (last, &damage) {
        _ if is_accepted => true,
        (Some(last), _) if last >= synced => true,
        // Everything should be in SST files, which is checked once the store is open.
        (None, None) => true,
        // The SST files may be ahead of the WAL, since each flush starts a new one and deletes the old.
        _ => last_number_in_tables(directory, options)? >= synced,
    };
    match damage {
        Some(damage) if !is_complete => Err(lacks_writes(directory.path(), &damage.to_string())),
        None if !is_complete => Err(lacks_writes(directory.path(), TOO_SHORT)),
        Some(damage) => damage.cut_off().map_err(failed),
        None => Ok(()),
    }
}

pub const TOO_SHORT: &str = "its log ends too early";

/// Numbers the logged batches, and maintains the file `SYNCED`.
pub struct Synced {
    /// Held while a batch is written, so that the WAL has the batches in numerical order.
    writing: Mutex<()>,
    written: AtomicU64,
    mark: Mutex<Mark>,
    /// True if the next sync must start the writeback of the file.
    is_due: AtomicBool,
}

struct Mark {
    file: File,
    number: u64,
}

impl Synced {
    /// Continues the numbering after the last batch in the database.
    pub fn begin(data: &Path, db: &DB) -> Result<Synced> {
        let written = last_number(db).map_err(|error| open_failed(data, &error))?;
        let mark = Mark::open(data, written);
        let mark = mark.map_err(|error| io_failed(&data.join(FILE), &error))?;
        Ok(Synced {
            writing: Mutex::new(()),
            written: AtomicU64::new(written),
            mark: Mutex::new(mark),
            is_due: AtomicBool::new(false),
        })
    }

    /// True if a synced batch is missing.
    pub fn lacks_something(&self) -> bool {
        self.written() < self.mark.lock().number
    }

    /// Durably accepts the current contents as complete.
    pub fn accept_loss(&self) -> io::Result<()> {
        let mut mark = self.mark.lock();
        mark.set(self.written())?;
        mark.file.sync_all()
    }

    pub fn write(
        &self,
        db: &DB,
        mut batch: WriteBatch,
        options: &WriteOptions,
    ) -> std::result::Result<(), rocksdb::Error> {
        let _in_order = self.writing.lock();
        let number = self.written() + 1;
        batch.put(NUMBER, number.to_be_bytes());
        db.write_opt(batch, options)?;
        self.written.store(number, Ordering::Release);
        Ok(())
    }

    /// The number of the last written batch, which a sync that begins now will cover.
    pub fn written(&self) -> u64 {
        self.written.load(Ordering::Acquire)
    }

    /// Records that all batches up to `number` are synced.
    pub fn reached(&self, number: u64) -> io::Result<()> {
        let mut mark = self.mark.lock();
        if number > mark.number {
            mark.set(number)?;
        }
        if self.is_due.swap(false, Ordering::Relaxed) {
            start_writeback(&mark.file);
        }
        Ok(())
    }

    /// Makes the next sync start the writeback of the file. Call it about once a second.
    pub fn write_the_file_back_soon(&self) {
        self.is_due.store(true, Ordering::Relaxed);
    }
}

impl Mark {
    /// Opens the file. If the store has none yet, it is created durably.
    fn open(data: &Path, written: u64) -> io::Result<Mark> {
        if let Some(number) = read_mark(data) {
            let file = File::options().write(true).open(data.join(FILE))?;
            return Ok(Mark { file, number });
        }
        let mut mark = Mark { file: File::create(data.join(FILE))?, number: 0 };
        mark.set(written)?;
        mark.file.sync_all()?;
        sync_directory(data)?;
        Ok(mark)
    }

    /// Overwrites the value in place. It is small enough for the write to be atomic.
    fn set(&mut self, number: u64) -> io::Result<()> {
        let mut bytes = [0; 12];
        bytes[..8].copy_from_slice(&number.to_be_bytes());
        let sum = crc32fast::hash(&bytes[..8]);
        bytes[8..].copy_from_slice(&sum.to_be_bytes());
        self.file.write_all_at(&bytes, 0)?;
        self.number = number;
        Ok(())
    }
}

/// Reads the mark. A damaged file is ignored, since the data is probably intact.
fn read_mark(data: &Path) -> Option<u64> {
    let file = data.join(FILE);
    let why = match fs::read(&file) {
        Ok(bytes) => match bytes.split_first_chunk::<8>() {
            Some((number, sum)) if *sum == crc32fast::hash(number).to_be_bytes() => {
                return Some(u64::from_be_bytes(*number));
            }
            _ => "it is damaged".to_owned(),
        },
        Err(error) if error.kind() == io::ErrorKind::NotFound => return None,
        Err(error) => error.to_string(),
    };
    tracing::warn!(why, "{} cannot be read: the completeness of the log cannot be checked", file.display());
    None
}

/// The number of a batch, unless it is one of the empty ones that RocksDB writes. Earlier releases wrote none, and flushed everything before they wrote, so nothing synced
/// before such a batch can be missing.
fn number_of(batch: &[u8]) -> Option<u64> {
    let entries = batch.get(BATCH_HEAD..).filter(|entries| !entries.is_empty())?;
    match entries.split_last_chunk::<8>() {
        Some((rest, number)) if rest.ends_with(BEFORE_NUMBER) => Some(u64::from_be_bytes(*number)),
        _ => Some(u64::MAX),
    }
}

fn last_number(db: &DB) -> std::result::Result<u64, rocksdb::Error> {
    let number: Option<[u8; 8]> = db.get(NUMBER)?.and_then(|number| number.try_into().ok());
    Ok(number.map_or(0, u64::from_be_bytes))
}

/// The highest batch number in the SST files. It changes nothing on disk.
fn last_number_in_tables(directory: &StoreDirectory, options: &RocksOptions) -> Result<u64> {
    let data = directory.data();
    let mut options = database_options(options);
    // RocksDB may misread a damaged WAL or loop on it, so it is pointed at a directory without one.
    options.set_wal_dir(directory.path());
    // The other families are not read.
    let db = DB::open_cf_for_read_only(&options, &data, [DEFAULT_COLUMN_FAMILY_NAME], false);
    match db.and_then(|db| last_number(&db)) {
        Ok(number) => Ok(number),
        // A closed WAL file is missing, and it had more than the SST files have.
        Err(error) if error.to_string().contains("Missing WAL") => Ok(0),
        Err(error) => Err(open_failed(&data, &error)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_batch_ends_with_its_number() {
        let mut batch = WriteBatch::default();
        assert_eq!(number_of(batch.data()), None, "RocksDB writes it by itself");
        batch.put("key", "a value of some length");
        assert_eq!(number_of(batch.data()), Some(u64::MAX), "an earlier build wrote it");
        batch.put(NUMBER, 7_u64.to_be_bytes());
        assert_eq!(number_of(batch.data()), Some(7));
    }
}
