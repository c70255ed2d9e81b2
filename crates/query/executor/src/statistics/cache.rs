//! A node's copy of the statistics of the tables that it uses, and its count of the changes to them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};

use catalog::TableDescriptor;
use env::sync::{Mutex, RwLock};
use keyspace::{TableId, TxnId};
use planner::statistics::TableStatistics;
use types::Oid;

/// A table is analysed again once this many rows, plus this fraction of all, have changed.
const STALE_ROWS: u64 = 500;
const STALE_FRACTION: f64 = 0.1;

/// Statistics that are younger than this are replaced only if they are very stale, so that a busy table is not read all the
/// time.
const INTERVAL_MICROS: i64 = 60 * 1_000_000;
const VERY_STALE_FACTOR: u64 = 10;

#[derive(Default)]
pub struct StatisticsCache {
    entries: RwLock<BTreeMap<TableId, Arc<StatisticsEntry>>>,
    /// Set while a background refresh is scheduled or running.
    pub is_refreshing: AtomicBool,
    uncommitted_versions: AtomicU64,
}

/// What the node knows about one table storage.
pub struct StatisticsEntry {
    pub table: Oid,
    pub storage: TableId,
    current: Mutex<Option<Arc<TableStatistics>>>,
    /// Counts the replacements of `current`. A plan is valid for one generation.
    generation: AtomicU64,
    is_loaded: AtomicBool,
    was_used: AtomicBool,
    /// The rows that this node has changed since `current` was set, and how many make it stale.
    changes: AtomicU64,
    changes_max: AtomicU64,
    /// The transaction whose changes made the statistics stale.
    writer: AtomicU64,
    was_analyzed: AtomicBool,
    /// A plan has joined the table with one that has statistics.
    is_wanted: AtomicBool,
}

impl StatisticsCache {
    /// `None` for a relation without rows of its own.
    pub fn entry_of(&self, table: &TableDescriptor) -> Option<Arc<StatisticsEntry>> {
        Some(self.entry(table.oid, table.storage().filter(|_| table.stores_rows())?))
    }

    pub fn entry(&self, table: Oid, storage: TableId) -> Arc<StatisticsEntry> {
        if let Some(entry) = self.entries.read().get(&storage) {
            return entry.clone();
        }
        self.entries.write().entry(storage).or_insert_with(|| Arc::new(StatisticsEntry::new(table, storage))).clone()
    }

    /// The statistics of a table, and the rows that have changed since.
    pub fn get(&self, table: &TableDescriptor) -> Option<(Arc<TableStatistics>, u64)> {
        let entries = self.entries.read();
        let entry = entries.get(&table.storage()?)?;
        Some((entry.current()?, entry.changes.load(Relaxed)))
    }

    /// A new positive number, which tells the plans that use a transaction's own statistics from all other plans.
    pub fn next_uncommitted_version(&self) -> u64 {
        self.uncommitted_versions.fetch_add(1, Relaxed) + 1
    }

    pub fn entries(&self) -> Vec<Arc<StatisticsEntry>> {
        self.entries.read().values().cloned().collect()
    }

    pub fn remove(&self, storage: TableId) {
        if let Some(entry) = self.entries.write().remove(&storage) {
            entry.generation.fetch_add(1, Relaxed);
        }
    }
}

impl StatisticsEntry {
    fn new(table: Oid, storage: TableId) -> StatisticsEntry {
        let (current, generation, is_loaded, was_used, changes, writer, was_analyzed, is_wanted) = Default::default();
        let changes_max = AtomicU64::new(STALE_ROWS);
        StatisticsEntry {
            table,
            storage,
            current,
            generation,
            is_loaded,
            was_used,
            changes,
            changes_max,
            writer,
            was_analyzed,
            is_wanted,
        }
    }

    pub fn current(&self) -> Option<Arc<TableStatistics>> {
        self.current.lock().clone()
    }

    pub fn generation(&self) -> u64 {
        self.generation.load(Relaxed)
    }

    /// Whether the node has looked for stored statistics.
    pub fn is_loaded(&self) -> bool {
        self.is_loaded.load(Relaxed)
    }

    /// Records what is stored, unless the node has something newer.
    pub fn set_loaded(&self, stored: Option<TableStatistics>) {
        if let Some(stored) = stored.filter(|stored| self.current().is_none_or(|own| own.read_at < stored.read_at)) {
            self.set(Arc::new(stored));
        }
        self.is_loaded.store(true, Relaxed);
    }

    pub fn set(&self, statistics: Arc<TableStatistics>) {
        self.changes_max.store(STALE_ROWS + (statistics.rows * STALE_FRACTION) as u64, Relaxed);
        *self.current.lock() = Some(statistics);
        self.changes.store(0, Relaxed);
        self.generation.fetch_add(1, Relaxed);
        self.is_loaded.store(true, Relaxed);
    }

    /// Returns true for the first use since [`StatisticsEntry::take_use`].
    pub fn note_use(&self) -> bool {
        !self.was_used.load(Relaxed) && !self.was_used.swap(true, Relaxed)
    }

    pub fn was_used(&self) -> bool {
        self.was_used.load(Relaxed)
    }

    pub fn take_use(&self) -> bool {
        self.was_used.swap(false, Relaxed)
    }

    /// The rows that this node has changed since the statistics were set.
    pub fn changes(&self) -> u64 {
        self.changes.load(Relaxed)
    }

    /// Counts changed rows, whether or not their transaction commits.
    pub fn count_changes(&self, rows: u64, writer: TxnId) {
        let (before, most) = (self.changes.fetch_add(rows, Relaxed), self.changes_max.load(Relaxed));
        if before < most && before + rows >= most {
            self.writer.store(writer.0, Relaxed);
        }
    }

    /// If the statistics are stale, the transaction that made them so.
    pub fn stale_since(&self) -> Option<TxnId> {
        (self.changes.load(Relaxed) >= self.changes_max.load(Relaxed)).then(|| TxnId(self.writer.load(Relaxed)))
    }

    /// Whether an automatic ANALYZE should wait, because the last one was recent.
    pub fn is_too_early(&self, now_micros: i64) -> bool {
        let last = self.current().and_then(|statistics| statistics.auto_analyzed_at);
        last.is_some_and(|last| (0..INTERVAL_MICROS).contains(&(now_micros - last)))
            && self.changes.load(Relaxed) < self.changes_max.load(Relaxed) * VERY_STALE_FACTOR
    }

    /// Whether an automatic ANALYZE is to start now: the table has changed much, or nothing is known about it. One that
    /// then fails is not repeated before the table changes again.
    pub fn begin_analysis(&self) -> bool {
        let is_unknown = !self.was_analyzed.swap(true, Relaxed) && self.current().is_none();
        let is_due = is_unknown || self.stale_since().is_some();
        if is_due {
            self.changes.store(0, Relaxed);
        }
        is_due
    }

    /// Asks for statistics however small the table is.
    pub fn want_statistics(&self) {
        if !self.is_wanted.swap(true, Relaxed) {
            self.was_analyzed.store(false, Relaxed);
        }
    }

    /// Whether the result of an automatic ANALYZE is worth storing. A small table does well without statistics, unless its
    /// guessed size is compared with the true sizes of others.
    pub fn is_worth_keeping(&self, statistics: &TableStatistics) -> bool {
        statistics.rows >= STALE_ROWS as f64 || self.current().is_some() || self.is_wanted.load(Relaxed)
    }
}
