//! The table statistics that a transaction has collected or imported. They contain values of its uncommitted rows, so only
//! the transaction itself uses them until it commits.

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::{Table, TableDescriptor};
use env::sync::Mutex;
use executor::statistics::{Baseline, StatisticsCache};
use keyspace::TableId;
use planner::statistics::TableStatistics;

#[derive(Default)]
pub struct UncommittedStatistics {
    current: Mutex<StatisticsMark>,
}

/// The uncommitted statistics at one moment, to which a rollback can return.
#[derive(Clone, Default)]
pub struct StatisticsMark {
    version: u64,
    by_storage: Option<Arc<BTreeMap<TableId, NewStatistics>>>,
}

#[derive(Clone)]
pub struct NewStatistics {
    pub table: Table,
    pub baseline: Arc<Baseline>,
}

impl UncommittedStatistics {
    pub fn get(&self, table: &TableDescriptor) -> Option<Arc<TableStatistics>> {
        self.find(table).map(|baseline| baseline.statistics.clone())
    }

    pub fn find(&self, table: &TableDescriptor) -> Option<Arc<Baseline>> {
        let current = self.current.lock();
        current.by_storage.as_ref()?.get(&table.storage()?).map(|new| new.baseline.clone())
    }

    pub fn insert(&self, cache: &StatisticsCache, new: NewStatistics) {
        let Some(storage) = new.table.storage() else { return };
        let mut current = self.current.lock();
        current.version = cache.next_uncommitted_version();
        Arc::make_mut(current.by_storage.get_or_insert_default()).insert(storage, new);
    }

    /// Identifies the present contents on this node. It is 0 if there are none.
    pub fn version(&self) -> u64 {
        self.current.lock().version
    }

    pub fn mark(&self) -> StatisticsMark {
        self.current.lock().clone()
    }

    pub fn rollback_to(&self, mark: StatisticsMark) {
        *self.current.lock() = mark;
    }

    pub fn take(&self) -> Vec<NewStatistics> {
        let taken = std::mem::take(&mut *self.current.lock());
        taken.by_storage.map(|all| Arc::unwrap_or_clone(all).into_values().collect()).unwrap_or_default()
    }
}
