//! An open handle on a [`MemoryDisk`].

use std::collections::VecDeque;
use std::ops::{Bound, Range};
use std::sync::Arc;

use bytes::Bytes;
use env::sync::{Mutex, RwLock};

use super::disk::{MemoryDisk, Origin};
use super::versioned::Versioned;
use crate::log::SegmentedLog;
use crate::{
    Batch, CacheFiles, Durability, Effort, Engine, Error, Family, FreeSpace, Iter, LogEntry, LogState, LogStore,
    Pressure, Result, SUFFIX_LEN, Snapshot, SortedBatch, Stats,
};

/// An engine on a [`MemoryDisk`]. Opening the disk again invalidates it, so only one works at a time.
pub struct MemoryEngine {
    inner: Arc<Inner>,
}

struct Inner {
    disk: MemoryDisk,
    generation: u64,
    log: SegmentedLog,
    live: RwLock<Versioned>,
    /// The first fatal error, which every later call returns.
    poison: Mutex<Option<Error>>,
}

impl MemoryEngine {
    pub fn open(disk: &MemoryDisk) -> MemoryEngine {
        let (generation, log, entries) = disk.open().expect("a simulated disk loses nothing that was synced");
        let inner = Inner {
            disk: disk.clone(),
            generation,
            log,
            live: RwLock::new(Versioned::new(entries)),
            poison: Mutex::new(None),
        };
        MemoryEngine { inner: Arc::new(inner) }
    }
}

impl Engine for MemoryEngine {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        self.inner.check_read()?;
        let live = self.inner.live.read();
        Ok(live.get(family, key, live.sequence()).cloned())
    }

    fn snapshot(&self) -> Box<dyn Snapshot> {
        let sequence = self.inner.live.write().open_snapshot();
        Box::new(MemorySnapshot { inner: self.inner.clone(), sequence })
    }

    fn cache_files(&self) -> Option<CacheFiles> {
        Some(self.inner.disk.cache_files.clone())
    }

    fn logs(&self) -> &dyn LogStore {
        &*self.inner
    }

    fn write(&self, batch: &Batch, durability: Durability) -> Result<()> {
        self.inner.change(|inner| inner.write(batch, durability))
    }

    fn ingest(&self, sorted: &SortedBatch) -> Result<()> {
        self.inner.change(|inner| {
            inner.disk.begin_write(inner.generation, &[])?;
            inner.apply(&sorted.to_batch(), Origin::Ingested)
        })
    }

    fn sync(&self) -> Result<()> {
        self.inner.change(|inner| inner.disk.begin_sync(inner.generation).and_then(|()| inner.log.sync()))
    }

    fn flush(&self) -> Result<()> {
        self.inner.change(|inner| {
            inner.disk.begin_sync(inner.generation)?;
            inner.log.flush(|| inner.disk.flush(inner.generation))
        })
    }

    fn reclaim(&self, _: Effort) -> Result<()> {
        self.inner.change(|inner| inner.log.purge())
    }

    fn seek_suffix(&self, prefix: &[u8], suffix: [u8; SUFFIX_LEN]) -> Result<Option<([u8; SUFFIX_LEN], Bytes)>> {
        self.inner.check_read()?;
        let live = self.inner.live.read();
        Ok(seek_suffix(&live, prefix, suffix, live.sequence()))
    }

    fn health(&self) -> Result<()> {
        self.inner.check()
    }
}

impl Pressure for MemoryEngine {
    fn is_stalled(&self) -> bool {
        self.inner.disk.is_stalled()
    }
}

impl Stats for MemoryEngine {
    fn free_space(&self) -> Option<FreeSpace> {
        self.inner.disk.free_space()
    }

    fn approximate_bytes(&self, family: Family, start: &[u8], end: &[u8]) -> Result<u64> {
        let snapshot = self.snapshot();
        let mut iter = snapshot.iter(family, start, end);
        let mut bytes = 0;
        iter.seek(start)?;
        while iter.valid() {
            bytes += (iter.key().len() + iter.value().len()) as u64;
            iter.next()?;
        }
        Ok(bytes)
    }
}

impl LogStore for Inner {
    fn state(&self, range: u64) -> Result<LogState> {
        self.check()?;
        self.disk.check(self.generation)?;
        self.log.state(range)
    }

    fn entries(&self, range: u64, indexes: Range<u64>, bytes_max: u64) -> Result<Vec<LogEntry>> {
        self.check_read()?;
        self.log.entries(range, indexes, bytes_max)
    }

    fn bytes_through(&self, range: u64, index: u64) -> u64 {
        self.log.bytes_through(range, index)
    }
}

impl Inner {
    fn write(&self, batch: &Batch, durability: Durability) -> Result<()> {
        if durability == Durability::Logged && !batch.operations().is_empty() {
            self.disk.begin_sync(self.generation)?;
        }
        self.disk.begin_write(self.generation, batch.log_changes())?;
        if durability == Durability::Unlogged {
            assert!(batch.log_changes().is_empty(), "changes of a raft log are logged");
            return self.apply(batch, Origin::Unlogged);
        }
        self.log.write(batch, |position| self.apply(batch, Origin::Logged(position)))?;
        // Any part of an unsynced batch may survive a crash, as it may while a real sync is running.
        self.log.write_out()
    }

    fn apply(&self, batch: &Batch, origin: Origin) -> Result<()> {
        // The disk and the live state must see batches in the same order, so this lock is held for both.
        let mut live = self.live.write();
        self.disk.write(self.generation, batch, origin)?;
        live.apply(batch);
        Ok(())
    }

    /// Runs a change, unless the engine has failed. A crash on another thread meanwhile fails it too.
    fn change(&self, change: impl FnOnce(&Inner) -> Result<()>) -> Result<()> {
        self.check()?;
        change(self).and_then(|()| self.disk.check(self.generation)).map_err(|error| self.fail(error))
    }

    fn check(&self) -> Result<()> {
        match &*self.poison.lock() {
            Some(error) => Err(error.clone()),
            None => Ok(()),
        }
    }

    fn check_read(&self) -> Result<()> {
        self.check()?;
        self.disk.read(self.generation)
    }

    fn fail(&self, error: Error) -> Error {
        if error.is_fatal() {
            self.poison.lock().get_or_insert_with(|| error.clone());
        }
        error
    }
}

struct MemorySnapshot {
    inner: Arc<Inner>,
    sequence: u64,
}

impl Drop for MemorySnapshot {
    fn drop(&mut self) {
        self.inner.live.write().close_snapshot(self.sequence);
    }
}

impl Snapshot for MemorySnapshot {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        self.inner.check_read()?;
        Ok(self.inner.live.read().get(family, key, self.sequence).cloned())
    }

    fn seek_suffix(&self, prefix: &[u8], suffix: [u8; SUFFIX_LEN]) -> Result<Option<([u8; SUFFIX_LEN], Bytes)>> {
        self.inner.check_read()?;
        Ok(seek_suffix(&self.inner.live.read(), prefix, suffix, self.sequence))
    }

    fn iter(&self, family: Family, start: &[u8], end: &[u8]) -> Box<dyn Iter + '_> {
        Box::new(MemoryIter {
            snapshot: self,
            family,
            start: start.into(),
            end: end.into(),
            entry: None,
            ahead: VecDeque::new(),
            page: 1,
        })
    }
}

fn seek_suffix(
    live: &Versioned,
    prefix: &[u8],
    suffix: [u8; SUFFIX_LEN],
    sequence: u64,
) -> Option<([u8; SUFFIX_LEN], Bytes)> {
    let from = [prefix, &suffix].concat();
    let (key, value) = live.first_with_prefix(Family::Data, prefix, &from, sequence)?;
    Some((*key.last_chunk().filter(|_| key.len() == prefix.len() + SUFFIX_LEN)?, value.clone()))
}

/// The most entries that an iterator prefetches at a time.
const PAGE_MAX: usize = 64;

/// An iterator that prefetches from its snapshot in growing batches.
struct MemoryIter<'s> {
    snapshot: &'s MemorySnapshot,
    family: Family,
    start: Box<[u8]>,
    end: Box<[u8]>,
    entry: Option<(Bytes, Bytes)>,
    /// The entries after `entry` that were read ahead.
    ahead: VecDeque<(Bytes, Bytes)>,
    page: usize,
}

impl MemoryIter<'_> {
    fn read_page(&mut self, from: Bound<&[u8]>) -> Result<()> {
        self.snapshot.inner.check_read()?;
        let live = self.snapshot.inner.live.read();
        let entries = live.from(self.family, from, Bound::Excluded(&self.end), self.snapshot.sequence);
        self.ahead.clear();
        self.ahead.extend(entries.take(self.page).map(|(key, value)| (key.clone(), value.clone())));
        self.page = (2 * self.page).min(PAGE_MAX);
        self.entry = self.ahead.pop_front();
        Ok(())
    }

    fn move_to_last(&mut self, to: Bound<&[u8]>) -> Result<()> {
        self.snapshot.inner.check_read()?;
        self.ahead.clear();
        let live = self.snapshot.inner.live.read();
        let found = live.last(self.family, &self.start, to, self.snapshot.sequence);
        self.entry = found.map(|(key, value)| (key.clone(), value.clone()));
        Ok(())
    }

    fn entry(&self) -> &(Bytes, Bytes) {
        self.entry.as_ref().expect("a cursor is asked only while it is valid")
    }
}

impl Iter for MemoryIter<'_> {
    fn seek(&mut self, key: &[u8]) -> Result<()> {
        let from = key.max(&self.start).to_vec();
        self.page = 1;
        self.read_page(Bound::Included(&from))
    }

    fn seek_for_prev(&mut self, key: &[u8]) -> Result<()> {
        if *key >= *self.end {
            let end = self.end.clone();
            return self.move_to_last(Bound::Excluded(&end));
        }
        self.move_to_last(Bound::Included(key))
    }

    fn next(&mut self) -> Result<()> {
        if let Some(next) = self.ahead.pop_front() {
            self.snapshot.inner.check_read()?;
            self.entry = Some(next);
            return Ok(());
        }
        let key = self.entry().0.clone();
        self.read_page(Bound::Excluded(&key))
    }

    fn prev(&mut self) -> Result<()> {
        let key = self.entry().0.clone();
        self.move_to_last(Bound::Excluded(&key))
    }

    fn valid(&self) -> bool {
        self.entry.is_some()
    }

    fn key(&self) -> &[u8] {
        &self.entry().0
    }

    fn value(&self) -> &[u8] {
        &self.entry().1
    }
}
