//! Storage errors.

use thiserror::Error;

pub type Result<T> = std::result::Result<T, Error>;

#[derive(Clone, Debug, Error, PartialEq, Eq)]
pub enum Error {
    /// A write, an fsync or a background job has failed. The process must stop, because its memory and the disk may
    /// disagree.
    #[error("the disk failed: {0}")]
    Disk(String),
    /// The disk is full. It is as fatal as [`Error::Disk`], and separate for the message and the exit code.
    #[error("the disk is full: {0}")]
    DiskFull(String),
    /// Data that was read back differs from what was written.
    #[error("corrupt data: {0}")]
    Corrupt(String),
    /// The directory belongs to another store, another format, or is in use.
    #[error("{0}")]
    Unusable(String),
}

impl Error {
    /// True if the process must stop.
    pub fn is_fatal(&self) -> bool {
        matches!(self, Error::Disk(_) | Error::DiskFull(_))
    }
}

/// The pointer to the manual that is added to errors about a damaged store.
pub(crate) const WHAT_TO_DO: &str = "See \"Disks\" in the manual, under \"Recovery\"";
