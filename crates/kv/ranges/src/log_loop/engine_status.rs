//! Reads the engine's status on another thread. It takes RocksDB's mutex, which a compaction may hold at a low priority.

use storage::{Engine, Family};

use super::job::Job;
use crate::shared::{HOUSEKEEPING_TICKS, Shared};

#[derive(Clone, Copy, Default)]
pub struct EngineStatus {
    pub is_stalled: bool,
    /// The free disk space, if that is known and a flush fits into it.
    pub space_for_flush: Option<u64>,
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
            self.job.start(&shared.env, move || read(&*engine, housekeeping));
        }
    }

    /// Waits for the running reading. It fails with the error that a reader or a flush has met, which the loop may never hit itself.
    pub async fn finished(&mut self) -> storage::Result<()> {
        self.status = self.job.finished().await?;
        Ok(())
    }
}

fn read(engine: &dyn Engine, housekeeping: bool) -> storage::Result<EngineStatus> {
    engine.health()?;
    if housekeeping {
        engine.release_stale();
    }
    let in_memory = |family| engine.property(family, "rocksdb.cur-size-all-mem-tables");
    let unflushed: u64 = Family::ALL.into_iter().filter_map(in_memory).sum();
    let space_for_flush = engine.free_space().map(|space| space.free_bytes).filter(|free| *free > unflushed);
    Ok(EngineStatus { is_stalled: engine.is_stalled(), space_for_flush })
}
