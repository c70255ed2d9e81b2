//! A batch that the engine may ingest as a file.

use std::path::{Path, PathBuf};

use bytes::Bytes;
use keyspace::{BlockBuilder, Entries};

use crate::{Batch, Family, Operation};

/// Puts to [`Family::Data`] in key order, packed into one buffer.
#[derive(Default)]
pub struct SortedBatch {
    entries: BlockBuilder,
    bytes: usize,
    /// The same entries, if [`Engine::prepare`](crate::Engine::prepare) has written them.
    pub(crate) file: Option<TemporaryFile>,
}

impl SortedBatch {
    pub fn with_capacity(bytes: usize) -> SortedBatch {
        SortedBatch { entries: BlockBuilder::with_capacity(bytes), ..SortedBatch::default() }
    }

    /// Adds an entry above all others. `value` appends its value.
    #[inline]
    pub fn put(&mut self, key: &[u8], value: impl FnOnce(&mut Vec<u8>)) {
        debug_assert!(self.file.is_none(), "a prepared batch is complete");
        self.entries.push(key, |out| {
            let start = out.len();
            value(out);
            self.bytes += key.len() + out.len() - start;
        });
    }

    pub fn entries(&self) -> Entries<'_> {
        self.entries.entries()
    }

    /// The first and the last key.
    pub fn bounds(&self) -> Option<(&[u8], &[u8])> {
        self.entries.last_key().map(|last| (self.entries().key(0), last))
    }

    /// The size of the keys and values.
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    pub fn to_batch(&self) -> Batch {
        let mut batch = Batch::with_capacity(self.entries().len());
        for (key, value) in self.entries().iter() {
            batch.put(Family::Data, Bytes::copy_from_slice(key), Bytes::copy_from_slice(value));
        }
        batch
    }
}

/// The batch must consist of such puts.
impl From<Batch> for SortedBatch {
    fn from(batch: Batch) -> SortedBatch {
        let mut sorted = SortedBatch::default();
        for operation in batch.operations() {
            let Operation::Put { family: Family::Data, key, value } = operation else {
                unreachable!("only versions are ingested")
            };
            sorted.put(key, |out| out.extend_from_slice(value));
        }
        sorted
    }
}

impl std::fmt::Debug for SortedBatch {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "{} sorted entries", self.entries().len())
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
