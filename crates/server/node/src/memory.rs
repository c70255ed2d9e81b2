//! Divides a node's memory among its budgets.

/// With less, ordinary statements would fail.
pub const SQL_MEMORY_MIN: usize = 16 << 20;

/// By default the budgets and the memtables add up to two thirds of the total. The rest is for sessions, messages, values
/// that are being computed, and the allocator's free pages.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MemoryPlan {
    pub total_bytes: usize,
    pub cache_bytes: usize,
    pub sql_bytes: usize,
    pub lock_bytes: usize,
}

impl MemoryPlan {
    /// The total defaults to the memory of the machine or container. The other budgets share what the cache leaves.
    pub fn new(total_bytes: Option<usize>, cache_bytes: Option<usize>) -> MemoryPlan {
        let total_bytes = total_bytes.unwrap_or_else(storage::memory_bytes);
        let cache_bytes = cache_bytes.unwrap_or(total_bytes / 4);
        let rest = total_bytes.saturating_sub(cache_bytes).max(total_bytes / 4);
        MemoryPlan { total_bytes, cache_bytes, sql_bytes: (rest / 3).max(SQL_MEMORY_MIN), lock_bytes: rest / 6 }
    }

    /// The sum of the budgets and the memtables.
    pub fn budgeted_bytes(&self) -> usize {
        [self.cache_bytes, self.cache_bytes / 8, self.sql_bytes, self.lock_bytes]
            .into_iter()
            .fold(0, usize::saturating_add)
    }

    /// The size of the heap at which large statements fail. The heap excludes RocksDB's block cache and memtables.
    pub fn heap_bytes_max(&self) -> usize {
        // Caches do not shrink for a statement, so a large cache must leave room for the other budgets.
        let usable_bytes = self.budgeted_bytes().min(self.total_bytes / 16 * 15).max(self.total_bytes / 4 * 3);
        usable_bytes - self.cache_bytes.min(self.total_bytes) / 16 * 5
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_large_cache_leaves_statements_their_budget() {
        let plan = MemoryPlan::new(Some(3 << 30), Some(2 << 30));
        assert!(plan.heap_bytes_max() >= plan.cache_bytes / 16 * 13 + plan.sql_bytes);
    }

    #[test]
    fn the_budgets_fit_into_any_machine() {
        for total in [256 << 20, 1 << 30, 1 << 40] {
            assert_eq!(MemoryPlan::new(Some(total), None).budgeted_bytes(), total / 32 * 21);
            for cache in [0, total / 2] {
                assert!(MemoryPlan::new(Some(total), Some(cache)).budgeted_bytes() < total / 6 * 5);
            }
        }
    }
}
