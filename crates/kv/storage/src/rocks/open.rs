//! Opening a store: recovery, the check for lost writes, the migration from format 1, and the first encryption.
//!
//! The migration copies the logs into segments, and then rewrites the `STORE` file, which is its commit point. Until then
//! the store is unchanged, and leftover segments are ignored. Afterwards the old column family is dropped, which is repeated
//! at each start until it has succeeded.

use std::fs;
use std::io::ErrorKind;
use std::path::Path;
use std::sync::Arc;

use rocksdb::DB;

use super::compaction_threads;
use super::directory::{Format, StoreDirectory};
use super::encrypted_env::with_encryption;
use super::encrypted_files::{clear_torn_headers, encrypt_all};
use super::engine::{Inner, Log, RocksEngine, applied_position, write_state};
use super::ingest::remove_leftovers;
use super::legacy::LegacyLog;
use super::legacy::synced::{self, Synced};
use super::log_directory::LogDirectory;
use super::options::{LOG_FAMILY, LOG_OPTIONS, database_options, family_descriptors};
use super::poison::{disk_error, io_failed, lacks_writes, open_failed};
use crate::encryption::Keyring;
use crate::log::{Position, Recovered, SegmentedLog};
use crate::log_store::copy_log;
use crate::{Batch, Engine, Error, Family, Result, RocksOptions};

/// The key in [`Family::Local`] that [`allow_migration`] writes.
const MAY_MIGRATE: &[u8] = b"s/may migrate";

/// Lets a store of format 1 move its raft logs into segments at its next start. No older release can open it after that.
pub fn allow_migration(batch: &mut Batch) {
    batch.put(Family::Local, MAY_MIGRATE, Vec::new());
}

/// What to do if synced writes are missing.
#[derive(Clone, Copy, PartialEq, Eq)]
enum OnLoss {
    Fail,
    Continue,
}

impl RocksEngine {
    /// Opens the store in a directory, or creates one there, and recovers it to the last batch that survived.
    ///
    /// # Errors
    /// Those of the disk. Also if the directory belongs to a cluster member and has no store, or if the store has lost
    /// synced writes ([`Error::Corrupt`]).
    pub fn open(directory: StoreDirectory, options: &RocksOptions) -> Result<RocksEngine> {
        let (mut inner, _) = open(directory, options, OnLoss::Fail)?;
        if matches!(inner.log, Log::Legacy(_)) && inner.get_now(Family::Local, MAY_MIGRATE)?.is_some() {
            match copy_logs(&inner) {
                Ok(()) => {
                    let mut directory = inner.close();
                    directory.set_format(Format::SegmentedLog)?;
                    tracing::info!("moved the raft logs out of RocksDB");
                    (inner, _) = open(directory, options, OnLoss::Fail)?;
                }
                // The damaged replica is replaced, and a later start tries again.
                Err(Error::Corrupt(what)) => tracing::warn!(what, "the raft logs stay in RocksDB for now"),
                Err(error) => return Err(error),
            }
        }
        finish_encryption(&inner)?;
        Ok(RocksEngine::new(inner))
    }

    /// Accepts the loss of synced writes, for a store that [`RocksEngine::open`] rejects. `repair` inspects the store
    /// first and returns a batch to write. Returns false if nothing is missing.
    pub fn accept_loss(
        directory: StoreDirectory,
        options: &RocksOptions,
        repair: impl FnOnce(&RocksEngine) -> Result<Batch>,
    ) -> Result<bool> {
        let (inner, has_loss) = open(directory, options, OnLoss::Continue)?;
        if !has_loss {
            return Ok(false);
        }
        let engine = RocksEngine::new(inner);
        let (batch, inner) = (repair(&engine)?, engine.inner());
        match &inner.log {
            Log::Segments(log) => {
                // The position that is stored in the column families may be beyond the end of the log.
                inner.write_state(&Batch::new(), Some(log.end()))?;
                log.write(&batch, |position| inner.write_state(&batch, Some(position)))?;
                engine.flush()?;
                log.reset_mark()?;
            }
            Log::Legacy(log) => {
                // This bypasses the WAL, whose batch numbers must not rise before they are valid again.
                inner.write_past_wal(log, &batch)?;
                engine.flush()?;
                log.synced.accept_loss().map_err(|error| disk_error(&error.to_string()))?;
            }
        }
        Ok(true)
    }
}

/// Also returns whether synced writes are missing.
fn open(directory: StoreDirectory, options: &RocksOptions, on_loss: OnLoss) -> Result<(Inner, bool)> {
    directory.check_data()?;
    prepare_encryption(&directory)?;
    compaction_threads::start(options);
    let (db, log, has_loss) = match directory.format() {
        Format::LogInRocksDb => open_legacy(&directory, options, on_loss)?,
        Format::SegmentedLog | Format::Encrypting | Format::Encrypted => open_segments(&directory, options, on_loss)?,
    };
    remove_leftovers(&directory.data()).map_err(|error| io_failed(&directory.data(), &error))?;
    Ok((Inner::new(db, log, directory), has_loss))
}

/// RocksDB cannot read encrypted and unencrypted files side by side, so all are converted before it starts.
fn prepare_encryption(directory: &StoreDirectory) -> Result<()> {
    let (data, keyring) = (directory.data(), directory.keyring());
    if directory.is_encrypted() && keyring.is_none() {
        let advice = "pass --encryption-key-file or --encryption-key-command";
        return Err(Error::Unusable(format!("{} is encrypted: {advice}", directory.path().display())));
    }
    let Some(keyring) = keyring.filter(|_| data.exists()) else { return Ok(()) };
    let failed = |error: std::io::Error| io_failed(&data, &error);
    clear_torn_headers(&data, &keyring).map_err(failed)?;
    if directory.format() == Format::Encrypting {
        encrypt_all(&data, &keyring).map_err(failed)?;
    }
    Ok(())
}

/// Replaces the segments that may have unencrypted records.
fn finish_encryption(inner: &Inner) -> Result<()> {
    let format = inner.directory.lock().format();
    let (Format::Encrypting, Log::Segments(log)) = (format, &inner.log) else { return Ok(()) };
    log.flush(|| inner.flush_families())?;
    log.rewrite()?;
    inner.directory.lock().set_format(Format::Encrypted)
}

fn open_legacy(directory: &StoreDirectory, options: &RocksOptions, on_loss: OnLoss) -> Result<(DB, Log, bool)> {
    synced::check(directory, options, on_loss == OnLoss::Continue)?;
    let db = open_database(directory, options, Format::LogInRocksDb)?;
    let synced = Synced::begin(&directory.data(), &db)?;
    let has_loss = synced.lacks_something();
    if has_loss && on_loss == OnLoss::Fail {
        return Err(lacks_writes(directory.path(), synced::TOO_SHORT));
    }
    Ok((db, Log::Legacy(LegacyLog::new(synced)), has_loss))
}

fn open_segments(directory: &StoreDirectory, options: &RocksOptions, on_loss: OnLoss) -> Result<(DB, Log, bool)> {
    let data = directory.data();
    if !directory.has_data() {
        // The log is created first, so a database without a log has lost it.
        create_log(&directory.log(), directory.keyring())?;
    }
    let db = open_migrated(directory, options)?;
    let applied = applied_position(&db).map_err(|error| open_failed(&data, &error))?;
    let recovered = Recovered::read_with(Box::new(LogDirectory(directory.log())), directory.keyring())?;
    let loss = if recovered.is_empty() { Some("its log is missing".to_owned()) } else { recovered.loss(applied) };
    let apply = |batch: &Batch, at| write_state(&db, batch, Some(at)).map_err(|error| open_failed(&data, &error));
    let log = match (&loss, on_loss) {
        (None, _) => SegmentedLog::open(recovered, LOG_OPTIONS, applied, apply)?,
        (Some(_), OnLoss::Continue) => SegmentedLog::open_with_loss(recovered, LOG_OPTIONS, applied, apply)?,
        (Some(why), OnLoss::Fail) => return Err(lacks_writes(directory.path(), why)),
    };
    Ok((db, Log::Segments(Box::new(log)), loss.is_some()))
}

/// Opens the database of a store of format 2, and removes what a migration has left behind.
fn open_migrated(directory: &StoreDirectory, options: &RocksOptions) -> Result<DB> {
    let data = &directory.data();
    let families =
        DB::list_cf(&with_encryption(database_options(options), directory.keyring()), data).unwrap_or_default();
    if !families.iter().any(|name| name == LOG_FAMILY) {
        return open_database(directory, options, Format::SegmentedLog);
    }
    ignore_missing(fs::remove_file(data.join(synced::FILE))).map_err(|error| io_failed(data, &error))?;
    let mut db = open_database(directory, options, Format::LogInRocksDb)?;
    db.drop_cf(LOG_FAMILY).map_err(|error| open_failed(data, &error))?;
    Ok(db)
}

fn open_database(directory: &StoreDirectory, options: &RocksOptions, format: Format) -> Result<DB> {
    let (data, database) = (&directory.data(), with_encryption(database_options(options), directory.keyring()));
    DB::open_cf_descriptors(&database, data, family_descriptors(options, format))
        .map_err(|error| open_failed(data, &error))
}

/// Opens a log that no database refers to yet.
fn create_log(path: &Path, keyring: Option<Arc<Keyring>>) -> Result<SegmentedLog> {
    let recovered = Recovered::read_with(Box::new(LogDirectory(path.to_owned())), keyring)?;
    if recovered.has_records() {
        return Err(lacks_writes(path, "the database beside this log is missing"));
    }
    SegmentedLog::open(recovered, LOG_OPTIONS, Position::default(), |_, _| Ok(()))
}

/// Copies the raft logs of a store of format 1 into new segments, and makes everything durable without the WAL.
fn copy_logs(inner: &Inner) -> Result<()> {
    let path = inner.directory.lock().log();
    ignore_missing(fs::remove_dir_all(&path)).map_err(|error| io_failed(&path, &error))?;
    let (old, new) = (inner.log_family(), create_log(&path, None)?);
    for range in old.ranges()? {
        copy_log(&old, range, |changes| {
            let mut batch = Batch::new();
            changes.into_iter().for_each(|change| batch.change_log(range, change));
            new.write(&batch, |_| Ok(()))?;
            new.write_out()
        })?;
    }
    new.sync()?;
    new.reset_mark()?;
    inner.flush_families()
}

fn ignore_missing(outcome: std::io::Result<()>) -> std::io::Result<()> {
    outcome.or_else(|error| if error.kind() == ErrorKind::NotFound { Ok(()) } else { Err(error) })
}
