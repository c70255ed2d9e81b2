//! Makes the first fatal error permanent, and classifies RocksDB's errors.

use std::path::Path;
use std::sync::OnceLock;

use crate::error::WHAT_TO_DO;
use crate::{Error, Result};

/// Holds the first fatal error, which every later call returns.
#[derive(Default)]
pub struct Poison {
    error: OnceLock<Error>,
}

impl Poison {
    pub fn check(&self) -> Result<()> {
        match self.error.get() {
            Some(error) => Err(error.clone()),
            None => Ok(()),
        }
    }

    /// Records a failed write, sync or flush, which is fatal whatever its cause.
    pub fn write_failed(&self, error: &rocksdb::Error) -> Error {
        self.end(disk_error(error.as_ref()))
    }

    /// Classifies a failed read. A corrupt block is left to the caller, since another replica has the data. An I/O
    /// error is fatal.
    pub fn read_failed(&self, error: &rocksdb::Error) -> Error {
        match error.kind() {
            rocksdb::ErrorKind::Corruption => Error::Corrupt(error.to_string()),
            _ => self.end(disk_error(error.as_ref())),
        }
    }

    /// Poisons the engine if `outcome` is a fatal error.
    pub fn watch<T>(&self, outcome: Result<T>) -> Result<T> {
        outcome.map_err(|error| if error.is_fatal() { self.end(error) } else { error })
    }

    pub fn end(&self, error: Error) -> Error {
        let first = self.error.get_or_init(|| error);
        tracing::error!(error = %first, "the storage engine stops");
        first.clone()
    }
}

/// Classifies an error of RocksDB while the store at `path` is being opened.
pub fn open_failed(path: &Path, error: &rocksdb::Error) -> Error {
    let message = format!("{}: {error}", path.display());
    // RocksDB reports any failure to open CURRENT as an invalid option, even a damaged encryption header.
    let has_corrupt_cause = message.contains("incompatible with filesystem: Corruption");
    match error.kind() == rocksdb::ErrorKind::Corruption || has_corrupt_cause {
        true => Error::Corrupt(format!("{}. {WHAT_TO_DO}", message.trim_end_matches('.'))),
        false => disk_error(&message),
    }
}

pub fn lacks_writes(store: &Path, why: &str) -> Error {
    Error::Corrupt(format!("{} lacks writes that were acknowledged: {why}. {WHAT_TO_DO}", store.display()))
}

pub fn io_failed(path: &Path, error: &std::io::Error) -> Error {
    disk_error(&format!("{}: {error}", path.display()))
}

pub fn disk_error(message: &str) -> Error {
    if message.contains("No space left on device") || message.contains("Disk quota exceeded") {
        Error::DiskFull(message.to_owned())
    } else {
        Error::Disk(message.to_owned())
    }
}
