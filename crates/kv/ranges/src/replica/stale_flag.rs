//! How a replica marks its entry in the status index as stale.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};

use env::sync::Mutex;
use keyspace::RangeId;

/// The ranges whose entries are stale.
pub type StaleRanges = Arc<Mutex<Vec<RangeId>>>;

/// Adds its range to the stale ranges at most once until it is reset.
#[derive(Debug)]
pub struct StaleFlag {
    range: RangeId,
    is_set: AtomicBool,
    stale: StaleRanges,
}

impl StaleFlag {
    pub fn new(range: RangeId, stale: StaleRanges) -> StaleFlag {
        StaleFlag { range, is_set: AtomicBool::new(false), stale }
    }

    /// Call this after the change.
    pub fn set(&self) {
        if !self.is_set.swap(true, Ordering::AcqRel) {
            self.stale.lock().push(self.range);
        }
    }

    /// Call this before reading the status, so that a concurrent change sets the flag again.
    pub fn reset(&self) {
        self.is_set.swap(false, Ordering::AcqRel);
    }
}
