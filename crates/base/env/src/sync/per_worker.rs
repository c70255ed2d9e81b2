//! State of which each thread uses its own part.

use std::cell::Cell;
use std::sync::LazyLock;
use std::sync::atomic::{AtomicUsize, Ordering};

/// The count of parts, a power of two. Twice the number of cores allows for the threads that are not workers of the
/// runtime.
static PARTS: LazyLock<usize> = LazyLock::new(|| {
    let cores = std::thread::available_parallelism().map_or(1, usize::from);
    (2 * cores).next_power_of_two().clamp(4, 128)
});

static NEXT_WORKER: AtomicUsize = AtomicUsize::new(0);

thread_local! {
    pub(super) static WORKER: Cell<usize> = Cell::new(NEXT_WORKER.fetch_add(1, Ordering::Relaxed));
}

/// A value on cache lines of its own.
#[derive(Debug, Default)]
#[repr(align(128))]
pub struct CachePadded<T>(pub T);

/// One value for each thread, as long as there are few more threads than cores. Further threads share values.
#[derive(Debug)]
pub struct PerWorker<T>(Box<[CachePadded<T>]>);

impl<T: Default> Default for PerWorker<T> {
    fn default() -> PerWorker<T> {
        PerWorker((0..*PARTS).map(|_| CachePadded::default()).collect())
    }
}

impl<T> PerWorker<T> {
    /// The value of the current thread.
    #[inline]
    pub fn local(&self) -> &T {
        &self.0[WORKER.get() & (self.0.len() - 1)].0
    }

    pub fn iter(&self) -> impl Iterator<Item = &T> {
        self.0.iter().map(|padded| &padded.0)
    }
}
