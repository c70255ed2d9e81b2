//! A node's copy of the statistics of the tables that it uses, and its count of the changes to them.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicI64, AtomicU64, Ordering::Relaxed};

use catalog::TableDescriptor;
use env::sync::{Mutex, RwLock};
use keyspace::{TableId, TxnId};
use planner::statistics::{RowChanges, TableStatistics};
use types::Oid;

use super::{Baseline, Extrapolation};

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
    current: Mutex<Option<Arc<Baseline>>>,
    /// Counts the replacements of `current`. A plan is valid for one generation.
    generation: AtomicU64,
    is_loaded: AtomicBool,
    was_used: AtomicBool,
    /// The two counts of [`StatisticsEntry::total`].
    changed: AtomicI64,
    added: AtomicI64,
    /// The value of `changed` from which rows count towards the next ANALYZE, and how many make the statistics stale.
    counted_from: AtomicI64,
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
        Some((entry.current()?, entry.changes()))
    }

    /// The statistics for planning. A transaction's `own` ones take precedence.
    pub fn extrapolated(&self, table: &TableDescriptor, own: Option<Arc<Baseline>>) -> Option<Arc<TableStatistics>> {
        Some(self.entry_of(table)?.extrapolate(own)?.statistics)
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
        let (current, generation, is_loaded, was_used, writer, was_analyzed, is_wanted) = Default::default();
        let (changed, added, counted_from) = Default::default();
        let changes_max = AtomicU64::new(STALE_ROWS);
        StatisticsEntry {
            table,
            storage,
            current,
            generation,
            is_loaded,
            was_used,
            changed,
            added,
            counted_from,
            changes_max,
            writer,
            was_analyzed,
            is_wanted,
        }
    }

    pub fn current(&self) -> Option<Arc<TableStatistics>> {
        self.current.lock().as_ref().map(|baseline| baseline.statistics.clone())
    }

    /// Adapts a transaction's `own` statistics, or else the current ones, to the changes since.
    pub fn extrapolate(&self, own: Option<Arc<Baseline>>) -> Option<Extrapolation> {
        let baseline = own.or_else(|| self.current.lock().clone())?;
        Some(baseline.extrapolate(self.total()))
    }

    pub fn generation(&self) -> u64 {
        self.generation.load(Relaxed)
    }

    /// Whether the node has looked for stored statistics.
    pub fn is_loaded(&self) -> bool {
        self.is_loaded.load(Relaxed)
    }

    /// Records what is stored, unless the node has something newer. The first load may find statistics of any age.
    pub fn set_loaded(&self, stored: Option<TableStatistics>, has_open_writer: bool) {
        if let Some(stored) = stored.filter(|stored| self.current().is_none_or(|own| own.read_at < stored.read_at)) {
            self.set(self.baseline(Arc::new(stored), has_open_writer || !self.is_loaded()));
        }
        self.is_loaded.store(true, Relaxed);
    }

    /// New statistics reflect all changes so far, unless they `may_lack_rows`. The rows by which they fall short of the
    /// expected size then still count as added.
    pub fn baseline(&self, statistics: Arc<TableStatistics>, may_lack_rows: bool) -> Arc<Baseline> {
        let total = self.total();
        let uncounted = self.current.lock().as_ref().map_or(0.0, |old| old.statistics.rows - old.seen.added as f64);
        let lacking =
            if may_lack_rows { (uncounted + total.added as f64 - statistics.rows).max(0.0) as i64 } else { 0 };
        Baseline::new(statistics, total - RowChanges { changed: lacking, added: lacking })
    }

    pub fn set(&self, baseline: Arc<Baseline>) {
        self.changes_max.store(STALE_ROWS + (baseline.statistics.rows * STALE_FRACTION) as u64, Relaxed);
        self.counted_from.store(baseline.seen.changed, Relaxed);
        *self.current.lock() = Some(baseline);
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

    /// All changes that this node has counted.
    #[inline]
    pub fn total(&self) -> RowChanges {
        RowChanges { changed: self.changed.load(Relaxed), added: self.added.load(Relaxed) }
    }

    /// The rows that this node has changed since the last ANALYZE.
    pub fn changes(&self) -> u64 {
        self.changes_since(None)
    }

    /// The same for a transaction that may have run its `own` ANALYZE.
    pub fn changes_since(&self, own: Option<&Baseline>) -> u64 {
        let from = own.map_or_else(|| self.counted_from.load(Relaxed), |own| own.seen.changed);
        (self.changed.load(Relaxed) - from).max(0).cast_unsigned()
    }

    pub fn count_changes(&self, changes: RowChanges, writer: TxnId) {
        if changes.added != 0 {
            self.added.fetch_add(changes.added, Relaxed);
        }
        let stale_at = self.counted_from.load(Relaxed).saturating_add_unsigned(self.changes_max.load(Relaxed));
        let before = self.changed.fetch_add(changes.changed, Relaxed);
        if before < stale_at && before + changes.changed >= stale_at {
            self.writer.store(writer.0, Relaxed);
        }
    }

    /// If the statistics are stale, the transaction that made them so.
    pub fn stale_since(&self) -> Option<TxnId> {
        (self.changes() >= self.changes_max.load(Relaxed)).then(|| TxnId(self.writer.load(Relaxed)))
    }

    /// Whether an automatic ANALYZE should wait, because the last one was recent.
    pub fn is_too_early(&self, now_micros: i64) -> bool {
        let last = self.current().and_then(|statistics| statistics.auto_analyzed_at);
        last.is_some_and(|last| (0..INTERVAL_MICROS).contains(&(now_micros - last)))
            && self.changes() < self.changes_max.load(Relaxed) * VERY_STALE_FACTOR
    }

    /// Whether an automatic ANALYZE is to start now: the table has changed much, or nothing is known about it. One that
    /// then fails is not repeated before the table changes again.
    pub fn begin_analysis(&self) -> bool {
        let is_unknown = !self.was_analyzed.swap(true, Relaxed) && self.current().is_none();
        let is_due = is_unknown || self.stale_since().is_some();
        if is_due {
            self.counted_from.store(self.changed.load(Relaxed), Relaxed);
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
