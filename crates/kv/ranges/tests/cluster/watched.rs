//! An engine that records its calls that may wait for the disk, and whether a thread that may block has made them.

use std::ops::Range;
use std::sync::Arc;

use bytes::Bytes;
use env::sync::Mutex;
use kv_cluster::host::MAY_BLOCK;
use storage::{
    Batch, Durability, Effort, Engine, Family, FreeSpace, LogEntry, LogState, LogStore, MemoryEngine, Pressure, Result,
    SUFFIX_LEN, Snapshot, SortedBatch, Stats,
};

pub struct WatchedEngine {
    engine: MemoryEngine,
    calls: Mutex<Vec<(&'static str, bool)>>,
}

impl WatchedEngine {
    pub fn new(engine: MemoryEngine) -> Arc<WatchedEngine> {
        Arc::new(WatchedEngine { engine, calls: Mutex::default() })
    }

    pub fn count(&self, call: &str) -> usize {
        self.calls.lock().iter().filter(|(name, _)| *name == call).count()
    }

    /// The calls that were made outside of `Env::blocking`.
    pub fn waits_in_place(&self) -> Vec<&'static str> {
        self.calls.lock().iter().filter(|(_, may_block)| !may_block).map(|(name, _)| *name).collect()
    }

    fn record(&self, call: &'static str) -> &MemoryEngine {
        self.calls.lock().push((call, MAY_BLOCK.get()));
        &self.engine
    }
}

impl Engine for WatchedEngine {
    fn get(&self, family: Family, key: &[u8]) -> Result<Option<Bytes>> {
        self.engine.get(family, key)
    }

    fn seek_suffix(&self, prefix: &[u8], suffix: [u8; SUFFIX_LEN]) -> Result<Option<([u8; SUFFIX_LEN], Bytes)>> {
        self.engine.seek_suffix(prefix, suffix)
    }

    fn snapshot(&self) -> Box<dyn Snapshot> {
        self.engine.snapshot()
    }

    fn logs(&self) -> &dyn LogStore {
        self
    }

    fn write(&self, batch: &Batch, durability: Durability) -> Result<()> {
        if durability == Durability::Logged && !batch.operations().is_empty() {
            self.record("logged write");
        }
        self.engine.write(batch, durability)
    }

    fn ingest(&self, sorted: &SortedBatch) -> Result<()> {
        self.record("ingest").ingest(sorted)
    }

    fn sync(&self) -> Result<()> {
        self.record("sync").sync()
    }

    fn flush(&self) -> Result<()> {
        self.record("flush").flush()
    }

    fn reclaim(&self, effort: Effort) -> Result<()> {
        self.record("reclaim").reclaim(effort)
    }

    fn health(&self) -> Result<()> {
        self.record("health").health()
    }
}

impl Pressure for WatchedEngine {
    fn is_stalled(&self) -> bool {
        self.record("is_stalled").is_stalled()
    }
}

impl Stats for WatchedEngine {
    fn free_space(&self) -> Option<FreeSpace> {
        self.engine.free_space()
    }

    fn approximate_bytes(&self, family: Family, start: &[u8], end: &[u8]) -> Result<u64> {
        self.engine.approximate_bytes(family, start, end)
    }
}

impl LogStore for WatchedEngine {
    fn state(&self, range: u64) -> Result<LogState> {
        self.engine.logs().state(range)
    }

    fn entries(&self, range: u64, indexes: Range<u64>, bytes_max: u64) -> Result<Vec<LogEntry>> {
        self.record("entries").logs().entries(range, indexes, bytes_max)
    }

    fn bytes_through(&self, range: u64, index: u64) -> u64 {
        self.engine.logs().bytes_through(range, index)
    }
}
