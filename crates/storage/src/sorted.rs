//! A batch that the engine may ingest as a file.

use std::path::{Path, PathBuf};

use crate::Batch;

/// Puts to [`Family::Data`](crate::Family::Data) in key order.
#[derive(Debug)]
pub struct SortedBatch {
    pub(crate) batch: Batch,
    /// The same entries, if [`Engine::prepare`](crate::Engine::prepare) has written them.
    pub(crate) file: Option<TemporaryFile>,
}

impl SortedBatch {
    pub fn batch(&self) -> &Batch {
        &self.batch
    }

    pub fn into_batch(self) -> Batch {
        self.batch
    }
}

impl From<Batch> for SortedBatch {
    fn from(batch: Batch) -> SortedBatch {
        SortedBatch { batch, file: None }
    }
}

/// A name that is unlinked when this is dropped.
#[derive(Debug)]
pub(crate) struct TemporaryFile(pub PathBuf);

impl TemporaryFile {
    pub fn path(&self) -> &Path {
        &self.0
    }
}

impl Drop for TemporaryFile {
    fn drop(&mut self) {
        let _moved_or_removed_at_next_start = std::fs::remove_file(&self.0);
    }
}
