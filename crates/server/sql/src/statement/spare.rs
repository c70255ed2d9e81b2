//! The allocations that a session's transactions hand on to each other.

use std::sync::Arc;
use std::sync::atomic::AtomicU64;

use executor::Ctids;
use executor::write::DeferredChecks;
use gateway::uncommitted_statistics::UncommittedStatistics;

#[derive(Default)]
pub(super) struct Spares {
    pub deferred: Spare<DeferredChecks>,
    pub statistics: Spare<UncommittedStatistics>,
    pub row_ids: Spare<AtomicU64>,
    pub ctids: Spare<Ctids>,
}

/// An allocation that holds the default value, and that nothing else refers to.
#[derive(Default)]
pub(super) struct Spare<T>(Option<Arc<T>>);

impl<T: Default> Spare<T> {
    pub fn take(&mut self) -> Arc<T> {
        self.0.take().unwrap_or_default()
    }

    /// Empties the value and keeps its allocation, unless it is still shared.
    pub fn keep(&mut self, mut used: Arc<T>) {
        if let Some(value) = Arc::get_mut(&mut used) {
            *value = T::default();
            self.0 = Some(used);
        }
    }
}
