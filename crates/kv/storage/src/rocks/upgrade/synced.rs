//! # Detecting the loss of synced writes in RocksDB's WAL
//!
//! After a crash RocksDB replays its WAL up to the first damaged record. That is right if a power failure has torn
//! unacknowledged writes. But if a record was damaged after its sync, all later acknowledged writes are silently lost.
//! No recovery mode distinguishes the two, so format 1 numbers the batches:
//!
//! ```text
//!   each logged batch    stores its batch number in the default family, which holds nothing else
//!   each sync            writes the number of the last batch that it covers into data/SYNCED
//! ```
//!
//! The readable part of the WAL is a prefix. If it ends before the batch number in the file, and the SST files do not
//! have the rest, the store does not open and is left unchanged.

use std::path::Path;
use std::{fs, io};

use rocksdb::{DB, DEFAULT_COLUMN_FAMILY_NAME};

use super::{open_with_log_family, wal_file};
use crate::rocks::directory::StoreDirectory;
use crate::rocks::options::database_options;
use crate::rocks::poison::{io_failed, lacks_writes, open_failed};
use crate::{Result, RocksOptions};

pub const FILE: &str = "SYNCED";
const NUMBER: &[u8] = b"n";
/// The bytes before the number at the end of a write batch: the tag of a put, its key, and the length of the number.
const BEFORE_NUMBER: &[u8] = &[1, 1, b'n', 8];
/// The length of a write batch's header, which has its sequence number and its count of entries.
const BATCH_HEAD: usize = 12;

const TOO_SHORT: &str = "its log ends too early";

/// Opens the database, unless it lacks synced batches.
pub fn open_complete(directory: &StoreDirectory, options: &RocksOptions) -> Result<DB> {
    let Some(synced) = read_mark(&directory.data()) else { return open_with_log_family(directory, options) };
    check_wal(directory, options, synced)?;
    let db = open_with_log_family(directory, options)?;
    let last = last_number(&db).map_err(|error| open_failed(&directory.data(), &error))?;
    if last < synced { Err(lacks_writes(directory.path(), TOO_SHORT)) } else { Ok(db) }
}

/// Fails if the WAL ends before the batch `synced`. A torn tail is removed before RocksDB reads it.
fn check_wal(directory: &StoreDirectory, options: &RocksOptions, synced: u64) -> Result<()> {
    let data = directory.data();
    let failed = |error: io::Error| io_failed(&data, &error);
    let mut last = None;
    let damage = wal_file::read(&data, &mut |batch| last = number_of(batch).or(last)).map_err(failed)?;
    let is_complete = match (last, &damage) {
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

/// The number of a batch, unless it is one of the empty ones that RocksDB writes. A build that numbered no batches flushed
/// everything before it wrote, so nothing synced before such a batch can be missing.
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
    use rocksdb::WriteBatch;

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
