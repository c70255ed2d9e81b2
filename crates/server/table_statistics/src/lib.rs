//! Stores and loads table statistics, and refreshes them in the background.
//!
//! A refresh is scheduled only when a statement uses a table, so an idle node does nothing. It reloads the statistics of
//! the tables in use, which another node may have replaced, and analyses those that this node has changed much.

mod uncommitted;

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use catalog::{Catalog, ColumnId, Table, TableDescriptor};
use catalog_store::CatalogCache;
use env::{BoxFuture, Budget, Env};
use executor::statistics::{Analysis, Baseline, StatisticsCache, StatisticsEntry};
use executor::{CancelToken, Pace};
use keyspace::{Key, TableId, TxnId};
use planner::statistics::{RowChanges, TableStatistics, key_of, parse_key, span};
use sqlstate::SqlResult;
use statement_cache::PlanStatistics;
use txn::{Isolation, LockMode, LockSpec, LockWait, ScanSpec, Transaction, TxnClient, TxnOptions, TxnResult};
use types::datetime::from_unix_micros;

pub use self::uncommitted::{NewStatistics, StatisticsMark, UncommittedStatistics};

const REFRESH_DELAY: Duration = Duration::from_secs(10);

/// A statement waits no longer than this for statistics. It can do without them.
const LOAD_TIMEOUT: Duration = Duration::from_secs(1);

/// Statistics of a table that the catalog lacks are kept this long, because its transaction may still commit.
const ORPHAN_MICROS: i64 = 3600 * 1_000_000;

/// The memory of an automatic ANALYZE.
const ANALYSIS_BYTES: usize = 128 << 20;

/// The size of a table when it was last analysed.
pub struct SizeEstimate {
    pub rows: f64,
    pub bytes: f64,
}

/// Keeps a node's cache of statistics and the stored ones in step.
pub struct StatisticsStore {
    pub cache: Arc<StatisticsCache>,
    env: Env,
    txn: TxnClient,
    catalogs: Arc<CatalogCache>,
    /// An automatic ANALYZE takes its memory from this budget.
    memory: Budget,
}

impl StatisticsStore {
    pub fn new(env: Env, txn: TxnClient, catalogs: Arc<CatalogCache>, memory: Budget) -> StatisticsStore {
        StatisticsStore { cache: Arc::default(), env, txn, catalogs, memory }
    }

    /// `None` if this node has no statistics of the table.
    pub fn estimated_size(&self, table: &TableDescriptor) -> Option<SizeEstimate> {
        let (statistics, _) = self.cache.get(table)?;
        Some(SizeEstimate { rows: statistics.rows, bytes: statistics.bytes })
    }

    /// Loads what [`PlanStatistics::must_load`] asks for.
    pub fn load_for<'a>(&'a self, plan: &'a PlanStatistics) -> BoxFuture<'a, ()> {
        Box::pin(async move {
            let missing: Vec<_> = plan.missing().cloned().collect();
            let load = async { if plan.shows_statistics { self.load_all().await } else { self.load(&missing).await } };
            if let Some(Err(error)) = self.env.timeout(LOAD_TIMEOUT, load).await {
                tracing::debug!(%error, "could not load table statistics");
            }
            missing.iter().for_each(|entry| entry.set_loaded(None, false));
        })
    }

    /// The newest statistics of a table, on this node or in storage.
    pub fn stored<'a>(self: &'a Arc<Self>, table: &'a Table) -> BoxFuture<'a, SqlResult<Option<Arc<TableStatistics>>>> {
        Box::pin(async move {
            let Some(entry) = self.cache.entry_of(table) else { return Ok(None) };
            self.load(std::slice::from_ref(&entry)).await?;
            self.schedule_refresh();
            Ok(entry.current())
        })
    }

    /// The statistics of a table as a transaction sees them: its own, or else the stored ones.
    pub async fn visible(
        self: &Arc<Self>,
        own: &UncommittedStatistics,
        table: &Table,
    ) -> SqlResult<Option<Arc<TableStatistics>>> {
        match own.get(table) {
            Some(statistics) => Ok(Some(statistics)),
            None => self.stored(table).await,
        }
    }

    /// Loads the statistics of a table, unless the background refresh keeps them recent.
    pub async fn ensure_cached(self: &Arc<Self>, table: &Table) -> SqlResult<()> {
        if self.cache.entry_of(table).is_some_and(|entry| entry.current().is_none() || entry.note_use()) {
            self.stored(table).await?;
        }
        Ok(())
    }

    /// Publishes the statistics of a transaction that has committed. A failure to store them is only logged.
    pub async fn commit(&self, all: Vec<NewStatistics>) {
        for NewStatistics { table, baseline } in all {
            let Some(entry) = self.cache.entry_of(&table) else { continue };
            if let Err(error) = self.publish_baseline(&table, &entry, baseline).await {
                tracing::warn!(table = %table.name, %error, "could not store table statistics");
            }
        }
    }

    /// Makes new statistics those of a table: on this node at once, and on the others at their next refresh.
    pub fn publish<'a>(
        &'a self,
        table: &'a TableDescriptor,
        statistics: Arc<TableStatistics>,
    ) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            let Some(entry) = self.cache.entry_of(table) else { return Ok(()) };
            let baseline = entry.baseline(statistics, self.open_writer(&entry).is_some());
            self.publish_baseline(table, &entry, baseline).await
        })
    }

    async fn publish_baseline(
        &self,
        table: &TableDescriptor,
        entry: &StatisticsEntry,
        baseline: Arc<Baseline>,
    ) -> SqlResult<()> {
        entry.set(baseline.clone());
        if table.is_temporary() {
            return Ok(());
        }
        // The table may have got constraints since it was sampled, and may get them while the row is written.
        let earlier = self.constrained_table(entry).await?;
        self.store(entry.storage, Some(baseline.statistics.encode_for(earlier.as_deref().unwrap_or(table)))).await?;
        if earlier.is_none()
            && let Some(later) = self.constrained_table(entry).await?
        {
            self.store(entry.storage, Some(baseline.statistics.encode_for(&later))).await?;
        }
        Ok(())
    }

    /// The latest version of an entry's table, if that has constraints.
    async fn constrained_table(&self, entry: &StatisticsEntry) -> TxnResult<Option<Table>> {
        let catalog = self.catalogs.latest(None).await?;
        Ok(table_of(&catalog, entry).filter(|table| table.is_constrained()).cloned())
    }

    /// The transaction that has made the statistics stale, if it is still open. Another one's ANALYZE cannot see its rows.
    pub fn open_writer(&self, entry: &StatisticsEntry) -> Option<TxnId> {
        entry.stale_since().filter(|writer| self.txn.may_hold_locks(*writer))
    }

    /// Keeps the statistics of a table that `writer` has rewritten, except those of the `changed` columns. They are
    /// published at once, because no other transaction knows the new storage before the commit.
    pub fn inherit<'a>(
        self: &'a Arc<Self>,
        own: &'a UncommittedStatistics,
        old: &'a Table,
        new: &'a Table,
        rows: u64,
        changed: &'a [ColumnId],
        writer: TxnId,
    ) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            let Some(earlier) = self.visible(own, old).await?.filter(|earlier| earlier.rows > 0.0) else {
                return Ok(());
            };
            let mut statistics = TableStatistics::clone(&earlier);
            (statistics.rows, statistics.bytes) = (rows as f64, earlier.bytes / earlier.rows * rows as f64);
            statistics.retain(|known| known.used_columns().iter().all(|column| !changed.contains(column)));
            // A column without statistics calls for an automatic ANALYZE, as if all rows had changed.
            let is_complete = new.visible_columns().all(|column| statistics.column(column).is_some());
            let counted = self.cache.entry_of(old).filter(|_| is_complete);
            let changed = counted.map_or(rows, |entry| entry.changes_since(own.find(old).as_deref())).cast_signed();
            self.publish(new, Arc::new(statistics)).await?;
            if let Some(entry) = self.cache.entry_of(new) {
                entry.count_changes(RowChanges { changed, added: 0 }, writer);
            }
            Ok(())
        })
    }

    /// `changed` has the inserted, the updated and the deleted rows.
    pub fn count_writes(self: &Arc<Self>, table: &TableDescriptor, changed: [u64; 3], writer: TxnId) {
        let Some(entry) = self.cache.entry_of(table) else { return };
        let [inserted, updated, deleted] = changed.map(u64::cast_signed);
        entry.count_changes(RowChanges { changed: inserted + updated + deleted, added: inserted - deleted }, writer);
        if entry.note_use() {
            self.schedule_refresh();
        }
    }

    pub fn schedule_refresh(self: &Arc<Self>) {
        if self.cache.is_refreshing.swap(true, Ordering::SeqCst) {
            return;
        }
        let (store, delay) = (Arc::downgrade(self), self.env.sleep(REFRESH_DELAY));
        self.env.spawn("statistics refresh", async move {
            delay.await;
            let Some(store) = store.upgrade() else { return };
            if let Err(error) = store.refresh().await {
                tracing::debug!(%error, "could not refresh table statistics");
            }
            store.cache.is_refreshing.store(false, Ordering::SeqCst);
            if store.cache.entries().iter().any(|entry| entry.was_used()) {
                store.schedule_refresh();
            }
        });
    }

    async fn refresh(&self) -> TxnResult<()> {
        let (used, idle): (Vec<_>, Vec<_>) = self.cache.entries().into_iter().partition(|entry| entry.take_use());
        self.load(&used).await?;
        let catalog = self.catalogs.latest(None).await?;
        for entry in &used {
            if self.open_writer(entry).is_some()
                || entry.stale_since().is_some() && entry.is_too_early(self.now_micros())
            {
                entry.note_use();
            } else if let Some(table) = table_of(&catalog, entry).filter(|_| entry.begin_analysis())
                && let Err(error) = self.analyze_automatically(entry).await
            {
                tracing::warn!(table = %table.name, %error, "automatic ANALYZE failed");
            }
        }
        for entry in idle.iter().filter(|entry| table_of(&catalog, entry).is_none()) {
            self.forget(entry).await?;
        }
        Ok(())
    }

    async fn analyze_automatically(&self, entry: &StatisticsEntry) -> SqlResult<()> {
        let txn = self.begin_reading().await?;
        let catalog = self.catalogs.at(txn.timestamp(), None).await?;
        let Some(table) = table_of(&catalog, entry) else { return Ok(()) };
        let (memory, cancel) = (self.memory.child(ANALYSIS_BYTES), CancelToken::new());
        let analysis = Analysis {
            env: &self.env,
            txn: &txn,
            snapshot: txn.snapshot(),
            catalog: &catalog,
            memory: &memory,
            cancel: &cancel,
            pace: Pace::default(),
            is_automatic: true,
        };
        let mut statistics = analysis.run(table, table.row_columns().collect()).await?;
        statistics.analyzed_at = entry.current().and_then(|earlier| earlier.analyzed_at);
        statistics.auto_analyzed_at = Some(self.now_micros());
        if entry.is_worth_keeping(&statistics) { self.publish(table, Arc::new(statistics)).await } else { Ok(()) }
    }

    async fn forget(&self, entry: &StatisticsEntry) -> TxnResult<()> {
        if let Some(statistics) = entry.current() {
            let made_at = statistics.analyzed_at.max(statistics.auto_analyzed_at).unwrap_or(0);
            if self.now_micros() - made_at < ORPHAN_MICROS {
                return Ok(());
            }
            self.store(entry.storage, None).await?;
        }
        self.cache.remove(entry.storage);
        Ok(())
    }

    async fn load(&self, entries: &[Arc<StatisticsEntry>]) -> TxnResult<()> {
        let txn = self.begin_reading().await?;
        let keys: Vec<Key> = entries.iter().map(|entry| key_of(entry.storage)).collect();
        for (entry, value) in entries.iter().zip(txn.reads().get(txn.snapshot(), &keys, None).await?) {
            entry
                .set_loaded(value.and_then(|value| TableStatistics::decode(&value)), self.open_writer(entry).is_some());
        }
        Ok(())
    }

    async fn load_all(&self) -> TxnResult<()> {
        let txn = self.begin_reading().await?;
        let mut scan = txn.reads().scan(ScanSpec::new(txn.snapshot(), span()));
        while let page @ [_, ..] = &scan.next_page().await?[..] {
            let stored = page.iter().filter_map(|row| parse_key(&row.key).zip(TableStatistics::decode(&row.value)));
            for (storage, statistics) in stored {
                let entry = self.cache.entry(statistics.table, storage);
                entry.set_loaded(Some(statistics), self.open_writer(&entry).is_some());
            }
        }
        Ok(())
    }

    async fn store(&self, storage: TableId, value: Option<Vec<u8>>) -> TxnResult<()> {
        let txn = self.txn.begin(TxnOptions { isolation: Isolation::ReadCommitted, ..TxnOptions::default() }).await?;
        txn.begin_statement().await?;
        let key = key_of(storage);
        let lock = LockSpec { mode: LockMode::Update, wait: LockWait::Block { timeout: None }, absent_too: true };
        txn.reads().get_latest(txn.snapshot(), std::slice::from_ref(&key), Some(lock)).await?;
        txn.writes().put(key, value.map(Into::into), false)?;
        txn.commit().await.map(drop)
    }

    async fn begin_reading(&self) -> TxnResult<Transaction> {
        self.txn.begin(TxnOptions { read_only: true, ..TxnOptions::default() }).await
    }

    fn now_micros(&self) -> i64 {
        from_unix_micros(self.env.wall_micros())
    }
}

/// The table of an entry, unless it has been dropped or rewritten.
fn table_of<'c>(catalog: &'c Catalog, entry: &StatisticsEntry) -> Option<&'c Table> {
    catalog.table(entry.table).filter(|table| table.storage() == Some(entry.storage))
}
