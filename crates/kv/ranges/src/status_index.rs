//! A summary of each replica's status, for tasks that poll all replicas every second.
//!
//! Visiting ten thousand sleeping replicas costs several cache misses each, which would dominate an idle node's CPU time.
//! A replica therefore flags its entry when it changes, and only flagged entries are rebuilt.

use std::collections::BTreeMap;
use std::sync::Arc;

use env::sync::{Mutex, MutexGuard};
use keyspace::RangeId;

use crate::replica::stale_flag::{StaleFlag, StaleRanges};
use crate::replica::{Replica, StatusMark};

pub struct StatusEntry {
    pub mark: StatusMark,
    pub has_defect: bool,
}

#[derive(Default)]
pub struct StatusIndex {
    entries: Mutex<BTreeMap<RangeId, StatusEntry>>,
    stale: StaleRanges,
}

impl StatusIndex {
    pub fn flag_for(&self, range: RangeId) -> StaleFlag {
        StaleFlag::new(range, self.stale.clone())
    }

    /// Records that a replica was added or removed.
    pub fn invalidate(&self, range: RangeId) {
        self.stale.lock().push(range);
    }

    pub fn entries(
        &self,
        find: impl Fn(RangeId) -> Option<Arc<Replica>>,
    ) -> MutexGuard<'_, BTreeMap<RangeId, StatusEntry>> {
        let mut entries = self.entries.lock();
        let stale = std::mem::take(&mut *self.stale.lock());
        for range in stale {
            let Some(replica) = find(range) else {
                entries.remove(&range);
                continue;
            };
            replica.stale_flag.reset();
            entries.insert(range, StatusEntry { mark: replica.status_mark(), has_defect: replica.defect().is_some() });
        }
        entries
    }
}
