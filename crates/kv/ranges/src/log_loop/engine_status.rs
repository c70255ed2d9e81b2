//! Reads the engine's status on another thread. It takes RocksDB's mutex, which a compaction may hold at a low priority.

use storage::{Engine, Family};

use super::job::Job;
use crate::shared::{HOUSEKEEPING_TICKS, Shared};

/// The memtables cannot grow by this much between two housekeeping readings.
const GROWTH_BYTES_MAX: u64 = 4 << 30;

#[derive(Clone, Copy, Default)]
pub struct EngineStatus {
    pub is_stalled: bool,
    /// The free disk space, if that is known and a flush fits into it.
    pub space_for_flush: Option<u64>,
    /// The size of the memtables. While the disk has much more free space, it is read only once a second.
    unflushed_bytes: u64,
}

#[derive(Default)]
pub struct EngineMonitor {
    pub status: EngineStatus,
    job: Job<storage::Result<EngineStatus>>,
    is_housekeeping_due: bool,
    entries_applied: u64,
}

impl EngineMonitor {
    /// Starts a reading: at each tick while entries are applied, and otherwise once a second.
    pub fn tick(&mut self, shared: &Shared, tick: u64) {
        self.is_housekeeping_due |= tick.is_multiple_of(HOUSEKEEPING_TICKS);
        let entries_applied = shared.metrics.entries_applied.get();
        let is_due = self.is_housekeeping_due || self.status.is_stalled || entries_applied != self.entries_applied;
        if is_due && !self.job.is_running() {
            self.entries_applied = entries_applied;
            let (engine, housekeeping) = (shared.engine.clone(), std::mem::take(&mut self.is_housekeeping_due));
            let unflushed_bytes = self.status.unflushed_bytes;
            self.job.start(&shared.env, move || read(&*engine, housekeeping, unflushed_bytes));
        }
    }

    /// Waits for the running reading. It fails with the error that a reader or a flush has met, which the loop may never hit itself.
    pub async fn finished(&mut self) -> storage::Result<()> {
        self.status = self.job.finished().await?;
        Ok(())
    }
}

fn read(engine: &dyn Engine, housekeeping: bool, mut unflushed_bytes: u64) -> storage::Result<EngineStatus> {
    engine.health()?;
    if housekeeping {
        engine.release_stale();
    }
    let free_bytes = engine.free_space().map(|space| space.free_bytes);
    if housekeeping || free_bytes.is_some_and(|free| free < unflushed_bytes + GROWTH_BYTES_MAX) {
        let in_memory = |family| engine.property(family, "rocksdb.cur-size-all-mem-tables");
        unflushed_bytes = Family::ALL.into_iter().filter_map(in_memory).sum();
    }
    let space_for_flush = free_bytes.filter(|free| *free > unflushed_bytes);
    Ok(EngineStatus { is_stalled: engine.is_stalled(), space_for_flush, unflushed_bytes })
}
