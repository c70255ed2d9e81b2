//! Ends a run and shows its progress, also from another thread.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::time::{Duration, Instant};

/// The default has no limit.
#[derive(Default)]
pub struct Control {
    deadline: Option<Instant>,
    operations_max: Option<u64>,
    is_stopped: AtomicBool,
    acknowledged: AtomicU64,
}

impl Control {
    /// Ends the run when `duration` has passed from now, or when so many operations have been acknowledged.
    pub fn with_limits(duration: Duration, operations_max: Option<u64>) -> Control {
        Control { deadline: Instant::now().checked_add(duration), operations_max, ..Control::default() }
    }

    /// The clients finish their current operations, and then the run is checked.
    pub fn stop(&self) {
        self.is_stopped.store(true, Ordering::Relaxed);
    }

    pub fn is_over(&self) -> bool {
        self.is_stopped.load(Ordering::Relaxed)
            || self.operations_max.is_some_and(|limit| self.acknowledged() >= limit)
            || self.deadline.is_some_and(|deadline| Instant::now() >= deadline)
    }

    /// The number of operations that have been acknowledged so far.
    pub fn acknowledged(&self) -> u64 {
        self.acknowledged.load(Ordering::Relaxed)
    }

    pub(crate) fn count_acknowledgement(&self) {
        self.acknowledged.fetch_add(1, Ordering::Relaxed);
    }
}
