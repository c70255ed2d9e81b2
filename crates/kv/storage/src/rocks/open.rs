//! Opening a store: recovery, the check for lost writes, and the first encryption.

use std::path::Path;
use std::sync::Arc;

use rocksdb::DB;

use super::directory::{Format, StoreDirectory};
use super::encrypted_env::with_encryption;
use super::encrypted_files::{clear_torn_headers, encrypt_all};
use super::engine::{Inner, RocksEngine, applied_position, write_state};
use super::ingest::remove_leftovers;
use super::log_directory::LogDirectory;
use super::options::{LOG_OPTIONS, database_options, family_descriptors};
use super::poison::{io_failed, lacks_writes, open_failed};
use super::{compaction_threads, upgrade};
use crate::encryption::Keyring;
use crate::log::{Position, Recovered, SegmentedLog};
use crate::{Batch, Engine, Error, Result, RocksOptions};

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
        let (inner, _) = open(directory, options, OnLoss::Fail)?;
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
        // The position that is stored in the column families may be beyond the end of the log.
        inner.write_state(&Batch::new(), Some(inner.log.end()))?;
        inner.log.write(&batch, |position| inner.write_state(&batch, Some(position)))?;
        engine.flush()?;
        inner.log.reset_mark()?;
        Ok(true)
    }
}

/// Also returns whether synced writes are missing.
fn open(mut directory: StoreDirectory, options: &RocksOptions, on_loss: OnLoss) -> Result<(Inner, bool)> {
    directory.check_data()?;
    prepare_encryption(&directory)?;
    compaction_threads::start(options);
    upgrade::to_format_2(&mut directory, options)?;
    let (db, log, has_loss) = recover(&directory, options, on_loss)?;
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
        let cached = directory.cache_files();
        cached.list().into_iter().for_each(|id| cached.remove(id));
        encrypt_all(&data, &keyring).map_err(failed)?;
    }
    Ok(())
}

/// Replaces the segments that may have unencrypted records.
fn finish_encryption(inner: &Inner) -> Result<()> {
    if inner.directory.lock().format() != Format::Encrypting {
        return Ok(());
    }
    inner.log.flush(|| inner.flush_families())?;
    inner.log.rewrite()?;
    inner.directory.lock().set_format(Format::Encrypted)
}

fn recover(directory: &StoreDirectory, options: &RocksOptions, on_loss: OnLoss) -> Result<(DB, SegmentedLog, bool)> {
    let data = directory.data();
    if !directory.has_data() {
        // The log is created first, so a database without a log has lost it.
        create_log(&directory.log(), directory.keyring())?;
    }
    let database = with_encryption(database_options(options), directory.keyring());
    let db = DB::open_cf_descriptors(&database, &data, family_descriptors(options));
    let db = db.map_err(|error| open_failed(&data, &error))?;
    let applied = applied_position(&db).map_err(|error| open_failed(&data, &error))?;
    let recovered = Recovered::read_with(Box::new(LogDirectory(directory.log())), directory.keyring())?;
    let loss = if recovered.is_empty() { Some("its log is missing".to_owned()) } else { recovered.loss(applied) };
    let apply = |batch: &Batch, at| write_state(&db, batch, Some(at)).map_err(|error| open_failed(&data, &error));
    let log = match (&loss, on_loss) {
        (None, _) => SegmentedLog::open(recovered, LOG_OPTIONS, applied, apply)?,
        (Some(_), OnLoss::Continue) => SegmentedLog::open_with_loss(recovered, LOG_OPTIONS, applied, apply)?,
        (Some(why), OnLoss::Fail) => return Err(lacks_writes(directory.path(), why)),
    };
    Ok((db, log, loss.is_some()))
}

/// Opens a log that no database refers to yet.
pub(super) fn create_log(path: &Path, keyring: Option<Arc<Keyring>>) -> Result<SegmentedLog> {
    let recovered = Recovered::read_with(Box::new(LogDirectory(path.to_owned())), keyring)?;
    if recovered.has_records() {
        return Err(lacks_writes(path, "the database beside this log is missing"));
    }
    SegmentedLog::open(recovered, LOG_OPTIONS, Position::default(), |_, _| Ok(()))
}
