//! How far the jobs of incremental views have found their sources unchanged.
//!
//! An idle view rarely stores its timestamp, so that it writes almost nothing. Its job keeps the later one in memory.

use std::collections::BTreeMap;

use env::sync::Mutex;
use keyspace::Timestamp;
pub use peers::IdleView;
use types::Oid;

#[derive(Default)]
pub struct IdleViews(Mutex<BTreeMap<Oid, IdleView>>);

impl IdleViews {
    pub fn insert(&self, idle: IdleView) {
        self.0.lock().insert(idle.view, idle);
    }

    pub fn retain(&self, exists: impl Fn(Oid) -> bool) {
        self.0.lock().retain(|view, _| exists(*view));
    }

    /// The latest timestamp at which `view` is known to have the rows that it has at its `stored` one.
    pub fn timestamp(&self, view: Oid, stored: Timestamp) -> Timestamp {
        self.0.lock().get(&view).filter(|idle| idle.stored == stored).map_or(stored, |idle| idle.unchanged_until)
    }

    pub(crate) fn list(&self) -> Vec<IdleView> {
        self.0.lock().values().copied().collect()
    }
}
