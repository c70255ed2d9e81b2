//! An engine whose writes pass through an observer, which keeps derived state current.

use std::sync::Arc;

use bytes::Bytes;

use crate::{
    Batch, DiskUsage, Durability, Effort, Engine, Family, FreeSpace, LogStore, Pressure, Result, SUFFIX_LEN, Snapshot,
    SortedBatch, Stats,
};

/// It makes the writes itself, so that it can act before and after each.
pub trait WriteObserver: Send + Sync + 'static {
    fn write(&self, engine: &dyn Engine, batch: &Batch, durability: Durability) -> Result<()>;

    fn ingest(&self, engine: &dyn Engine, sorted: &SortedBatch) -> Result<()>;
}

pub struct ObservedEngine<O> {
    pub engine: Arc<dyn Engine>,
    pub observer: Arc<O>,
}

impl<O: WriteObserver> Engine for ObservedEngine<O> {
    fn write(&self, batch: &Batch, durability: Durability) -> Result<()> {
        self.observer.write(&*self.engine, batch, durability)
    }

    fn ingest(&self, sorted: &SortedBatch) -> Result<()> {
        self.observer.ingest(&*self.engine, sorted)
    }

    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        self.engine.get(family, key)
    }

    fn seek_suffix(&self, prefix: &[u8], suffix: [u8; SUFFIX_LEN]) -> Result<Option<([u8; SUFFIX_LEN], Bytes)>> {
        self.engine.seek_suffix(prefix, suffix)
    }

    fn release_stale(&self) {
        self.engine.release_stale();
    }

    fn snapshot(&self) -> Box<dyn Snapshot> {
        self.engine.snapshot()
    }

    fn logs(&self) -> &dyn LogStore {
        self.engine.logs()
    }

    fn prepare(&self, sorted: SortedBatch) -> SortedBatch {
        self.engine.prepare(sorted)
    }

    fn sync(&self) -> Result<()> {
        self.engine.sync()
    }

    fn flush(&self) -> Result<()> {
        self.engine.flush()
    }

    fn reclaim(&self, effort: Effort) -> Result<()> {
        self.engine.reclaim(effort)
    }

    fn compact(&self, start: &[u8], end: &[u8]) {
        self.engine.compact(start, end);
    }

    fn health(&self) -> Result<()> {
        self.engine.health()
    }
}

impl<O> Pressure for ObservedEngine<O> {
    fn is_behind(&self) -> bool {
        self.engine.is_behind()
    }

    fn is_stalled(&self) -> bool {
        self.engine.is_stalled()
    }

    fn reads_from_disk(&self) -> bool {
        self.engine.reads_from_disk()
    }
}

impl<O> Stats for ObservedEngine<O> {
    fn property(&self, family: Family, name: &str) -> Option<u64> {
        self.engine.property(family, name)
    }

    fn free_space(&self) -> Option<FreeSpace> {
        self.engine.free_space()
    }

    fn disk_usage(&self) -> Option<DiskUsage> {
        self.engine.disk_usage()
    }

    fn approximate_bytes(&self, family: Family, start: &[u8], end: &[u8]) -> Result<u64> {
        self.engine.approximate_bytes(family, start, end)
    }
}
