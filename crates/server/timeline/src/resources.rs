//! Measures a node's processor, memory and disk.

use std::sync::Arc;

use env::{Env, Mono};
use gateway::Server;
use monitor::proto::{Gauge, ResourceSample, Vitals};
use ranges::Store;
use storage::{Engine, Family};
use txn::TxnClient;

use super::history::Sample;
use super::process;

/// In the order of [`ResourceSample::values`].
pub fn gauges() -> impl Iterator<Item = Gauge> {
    (0_i32..).map_while(|number| Gauge::try_from(number).ok())
}

impl Sample for ResourceSample {
    fn start_ms(&self) -> u64 {
        self.start_ms
    }

    fn end_ms(&self) -> u64 {
        self.end_ms
    }

    fn absorb(&mut self, later: &ResourceSample) {
        let length = |sample: &ResourceSample| sample.end_ms.saturating_sub(sample.start_ms).max(1) as f32;
        let share = length(later) / (length(self) + length(later));
        for (mean, value) in self.values.iter_mut().zip(&later.values).filter(|(_, value)| !value.is_nan()) {
            *mean = if mean.is_nan() { *value } else { *mean + (*value - *mean) * share };
        }
        self.end_ms = later.end_ms;
    }
}

pub struct Meters {
    pub env: Env,
    pub engine: Arc<dyn Engine>,
    pub store: Store,
    pub txn: TxnClient,
    pub sql: Arc<Server>,
    /// False in a simulation, whose results must not depend on the machine.
    pub measures_process: bool,
}

/// The totals whose growth a sample shows.
#[derive(Clone, Copy)]
pub struct Counters {
    at: Mono,
    cpu_seconds: Option<f64>,
    machine_ticks: Option<(u64, u64)>,
    syncs: (u64, u64),
}

/// What the sampling task has observed in an interval.
pub struct Observed {
    pub before: Counters,
    pub after: Counters,
    pub delay_ms: f64,
    pub round_trip_ms: Option<f64>,
}

impl Meters {
    pub fn counters(&self) -> Counters {
        Counters {
            at: self.env.now(),
            cpu_seconds: self.of_process(process::cpu_seconds),
            machine_ticks: self.of_process(process::machine_ticks),
            syncs: self.store.sync_totals(),
        }
    }

    /// The values of a sample. It also updates the disk space in `vitals`, and may block.
    pub fn read(&self, observed: &Observed, vitals: &mut Vitals) -> Vec<f32> {
        let (Observed { before, after, .. }, load, space) = (observed, self.sql.load_now(), self.engine.free_space());
        (vitals.disk_bytes, vitals.disk_free_bytes) = space.map_or((0, 0), |it| (it.total_bytes, it.free_bytes));
        vitals.store_bytes = self.sum_of_families("rocksdb.live-sst-files-size").unwrap_or(0);
        let core_seconds = after.at.since(before.at).as_secs_f64() * vitals.cores as f64;
        let growth = |after: u64, before: u64| after.saturating_sub(before) as f64;
        let value = |gauge: Gauge| -> Option<f64> {
            Some(match gauge {
                Gauge::Cpu => (after.cpu_seconds? - before.cpu_seconds?) / core_seconds,
                Gauge::MachineCpu => {
                    let (after, before) = (after.machine_ticks?, before.machine_ticks?);
                    growth(after.0, before.0) / growth(after.1, before.1)
                }
                Gauge::DelayMs => observed.delay_ms,
                Gauge::ResidentBytes => self.of_process(process::resident_bytes)? as f64,
                Gauge::SqlBytes => load.memory_bytes as f64,
                Gauge::LockBytes => self.txn.pinned_memory().used_bytes() as f64,
                Gauge::CacheBytes => {
                    let blocks = self.engine.property(Family::Data, "rocksdb.block-cache-usage").unwrap_or(0);
                    blocks as f64 + self.store.span_cache_bytes().unwrap_or(0) as f64
                }
                Gauge::MemtableBytes => self.sum_of_families("rocksdb.size-all-mem-tables")? as f64,
                Gauge::SpilledBytes => load.spilled_bytes as f64,
                Gauge::DiskFreeBytes => space?.free_bytes as f64,
                Gauge::SyncMs => growth(after.syncs.1, before.syncs.1) / growth(after.syncs.0, before.syncs.0) / 1000.0,
                Gauge::WriteStall => f64::from(u8::from(self.engine.is_stalled())),
                Gauge::RoundTripMs => observed.round_trip_ms?,
            })
        };
        gauges().map(|gauge| value(gauge).filter(|it| it.is_finite()).map_or(f32::NAN, |it| it as f32)).collect()
    }

    fn of_process<T>(&self, read: fn() -> Option<T>) -> Option<T> {
        self.measures_process.then(read).flatten()
    }

    fn sum_of_families(&self, property: &str) -> Option<u64> {
        Family::ALL.iter().map(|family| self.engine.property(*family, property)).sum()
    }
}
