//! The log's files on a [`MemoryDisk`](super::MemoryDisk).

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Arc;

use env::sync::Mutex;

use crate::log::{Directory, File};
use crate::{Error, Result};

/// A directory in memory. Clones share it.
#[derive(Clone, Default)]
pub struct MemoryDirectory(Arc<Mutex<BTreeMap<String, Arc<MemoryFile>>>>);

#[derive(Default)]
struct MemoryFile(Mutex<Content>);

#[derive(Clone, Default)]
struct Content {
    bytes: Vec<u8>,
    /// Covers all writes since the last sync.
    unsynced: Option<Range<usize>>,
}

impl MemoryDirectory {
    /// A copy that handles of this directory cannot change.
    pub fn fork(&self) -> MemoryDirectory {
        let copy = |file: &MemoryFile| Arc::new(MemoryFile(Mutex::new(file.0.lock().clone())));
        let files = self.0.lock().iter().map(|(name, file)| (name.clone(), copy(file))).collect();
        MemoryDirectory(Arc::new(Mutex::new(files)))
    }

    pub(super) fn any_content(&self, test: impl Fn(&[u8]) -> bool) -> bool {
        self.0.lock().values().any(|file| test(&file.0.lock().bytes))
    }

    /// The files after a power failure. `random_below(n)` returns an integer in `0..n`. If it always returns zero, the
    /// most is lost.
    pub fn after_crash(&self, random_below: &mut dyn FnMut(u64) -> u64) -> MemoryDirectory {
        let left = self.fork();
        left.0.lock().values().for_each(|file| file.0.lock().tear(random_below));
        left
    }
}

impl Content {
    /// Keeps a prefix of the unsynced writes. The rest is cut off, or a part of it is zeros, as after reordered writes.
    fn tear(&mut self, random_below: &mut dyn FnMut(u64) -> u64) {
        let Some(unsynced) = self.unsynced.take() else { return };
        let end = unsynced.end.min(self.bytes.len());
        let mut between = |low: usize, high: usize| low + random_below(high.saturating_sub(low) as u64 + 1) as usize;
        let kept = between(unsynced.start.min(end), end);
        match between(0, 2) {
            0 => self.bytes.truncate(kept),
            1 => self.bytes[kept..between(kept, end)].fill(0),
            _ => {}
        }
    }
}

impl Directory for MemoryDirectory {
    fn list(&self) -> Result<Vec<String>> {
        Ok(self.0.lock().keys().cloned().collect())
    }

    fn open(&self, name: &str) -> Result<Arc<dyn File>> {
        Ok(self.0.lock().entry(name.to_owned()).or_default().clone())
    }

    fn remove(&self, name: &str) -> Result<()> {
        self.0.lock().remove(name);
        Ok(())
    }
}

impl File for MemoryFile {
    fn size(&self) -> Result<u64> {
        Ok(self.0.lock().bytes.len() as u64)
    }

    fn read_at(&self, offset: u64, bytes: &mut [u8]) -> Result<()> {
        let content = self.0.lock();
        let stored = content.bytes.get(offset as usize..offset as usize + bytes.len());
        bytes.copy_from_slice(stored.ok_or_else(|| Error::Corrupt("a file is too short".to_owned()))?);
        Ok(())
    }

    fn write_at(&self, offset: u64, bytes: &[u8]) -> Result<()> {
        let content = &mut *self.0.lock();
        let span = offset as usize..offset as usize + bytes.len();
        if content.bytes.get(span.clone()) == Some(bytes) {
            // A torn write cannot damage bytes that it does not change.
            return Ok(());
        }
        if content.bytes.len() < span.end {
            content.bytes.resize(span.end, 0);
        }
        content.bytes[span.clone()].copy_from_slice(bytes);
        let before = content.unsynced.take().unwrap_or_else(|| span.clone());
        content.unsynced = Some(before.start.min(span.start)..before.end.max(span.end));
        Ok(())
    }

    fn truncate(&self, size: u64) -> Result<()> {
        self.0.lock().bytes.truncate(size as usize);
        Ok(())
    }

    fn sync(&self) -> Result<()> {
        self.0.lock().unsynced = None;
        Ok(())
    }
}
