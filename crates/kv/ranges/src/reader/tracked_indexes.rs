//! Keeps the lists of changed keys of all ranges alive, within one memory limit.

use std::collections::BTreeMap;
use std::sync::Arc;

use env::Budget;
use env::sync::Mutex;
use keyspace::{Key, RangeId, Span, index_prefix};

use crate::replica::Replica;
use crate::replica::changed_keys::ChangedKeys;

/// The memory of one list, which is about 200,000 keys.
const LIST_BYTES_MAX: usize = 16 << 20;
const BUDGET_BYTES_MIN: usize = 64 << 10;

pub struct TrackedIndexes {
    budget: Budget,
    lists: Mutex<Lists>,
}

#[derive(Default)]
struct Lists {
    /// By range and index, with the number of their last use.
    by_index: BTreeMap<(RangeId, Key), (u64, Arc<ChangedKeys>)>,
    last_use: u64,
}

impl TrackedIndexes {
    pub fn new(bytes: usize) -> TrackedIndexes {
        TrackedIndexes { budget: Budget::new(bytes.max(BUDGET_BYTES_MIN)), lists: Mutex::default() }
    }

    /// The changed keys of the index that contains `span`, which are tracked from now on if they were not.
    pub fn changes_of(&self, replica: &Replica, span: &Span) -> Option<Arc<ChangedKeys>> {
        let index = Key::from(index_prefix(&span.start)?);
        if span.end > index.prefix_end() {
            return None;
        }
        self.evict();
        let (recent, bytes_max) = (&replica.recent_writes, LIST_BYTES_MAX.min(self.budget.limit_bytes() / 2));
        let list = recent.tracked(&index).or_else(|| recent.track(&index, &self.budget.child(bytes_max)))?;
        let _dropped_without_the_lock = {
            let lists = &mut *self.lists.lock();
            lists.last_use += 1;
            lists.by_index.insert((replica.range, index), (lists.last_use, list.clone()))
        };
        Some(list)
    }

    /// Leaves a quarter of the memory free for writes. Lost lists are dropped first, and then the least recently used.
    fn evict(&self) {
        while self.budget.available_bytes() < self.budget.limit_bytes() / 4 {
            let mut lists = self.lists.lock();
            let victim = lists.by_index.iter().min_by_key(|(_, (last_use, list))| (!list.is_lost(), *last_use));
            let Some(id) = victim.map(|(id, _)| id.clone()) else { return };
            let _dropped_without_the_lock = lists.by_index.remove(&id);
            drop(lists);
        }
    }
}
