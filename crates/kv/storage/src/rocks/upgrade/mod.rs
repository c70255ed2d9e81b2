//! # Converting a store of format 1, whose raft logs are in RocksDB
//!
//! The conversion copies the logs into segments, and then rewrites the `STORE` file, which is its commit point. Until then
//! the store has its old contents, and leftover segments are ignored. Afterwards the old column family is dropped, which is
//! repeated at each start until it has succeeded. The previous release opens the store at any of these points.
//!
//! Only an intact store is converted, because the segments have no way to record that a log is damaged.

mod log_family;
mod synced;
mod wal_file;

use std::fs;
use std::io::{self, ErrorKind};

use rocksdb::{ColumnFamilyDescriptor, DB, DBCompressionType, Options};

use self::log_family::LogFamily;
use super::directory::{Format, StoreDirectory};
use super::encrypted_env::with_encryption;
use super::open::create_log;
use super::options::{database_options, family_descriptors};
use super::poison::{io_failed, open_failed};
use crate::log_store::copy_log;
use crate::{Batch, Error, Result, RocksOptions};

/// The column family of the raft logs.
const LOG_FAMILY: &str = "log";

/// Converts a store of format 1, and finishes a conversion that was interrupted.
pub(super) fn to_format_2(directory: &mut StoreDirectory, options: &RocksOptions) -> Result<()> {
    if directory.format() == Format::LogInRocksDb {
        if directory.has_data() {
            copy_logs(directory, options).map_err(with_advice)?;
        }
        directory.set_format(Format::SegmentedLog)?;
        tracing::info!("moved the raft logs out of RocksDB");
    }
    drop_log_family(directory, options)
}

fn copy_logs(directory: &StoreDirectory, options: &RocksOptions) -> Result<()> {
    let db = synced::open_complete(directory, options)?;
    let path = directory.log();
    ignore_missing(fs::remove_dir_all(&path)).map_err(|error| io_failed(&path, &error))?;
    let (old, new) = (LogFamily(&db), create_log(&path, None)?);
    for range in old.ranges()? {
        copy_log(&old, range, |changes| {
            let mut batch = Batch::new();
            changes.into_iter().for_each(|change| batch.change_log(range, change));
            new.write(&batch, |_| Ok(()))?;
            new.write_out()
        })?;
    }
    new.sync()?;
    new.reset_mark()
}

fn drop_log_family(directory: &StoreDirectory, options: &RocksOptions) -> Result<()> {
    let data = &directory.data();
    let families = DB::list_cf(&with_encryption(database_options(options), directory.keyring()), data);
    if !families.unwrap_or_default().iter().any(|name| name == LOG_FAMILY) {
        return Ok(());
    }
    ignore_missing(fs::remove_file(data.join(synced::FILE))).map_err(|error| io_failed(data, &error))?;
    open_with_log_family(directory, options)?.drop_cf(LOG_FAMILY).map_err(|error| open_failed(data, &error))
}

/// RocksDB flushes what it recovers from its WAL, so the database needs no WAL afterwards.
fn open_with_log_family(directory: &StoreDirectory, options: &RocksOptions) -> Result<DB> {
    let (mut families, mut log) = (family_descriptors(options), Options::default());
    log.set_compression_type(DBCompressionType::None);
    families.push(ColumnFamilyDescriptor::new(LOG_FAMILY, log));
    let (data, database) = (&directory.data(), with_encryption(database_options(options), directory.keyring()));
    DB::open_cf_descriptors(&database, data, families).map_err(|error| open_failed(data, &error))
}

fn with_advice(error: Error) -> Error {
    let Error::Corrupt(what) = error else { return error };
    Error::Corrupt(format!("{what}. A damaged store of format 1 is not converted: repair it with release 0173976"))
}

fn ignore_missing(outcome: io::Result<()>) -> io::Result<()> {
    outcome.or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) })
}
