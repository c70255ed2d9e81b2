//! Records the locks that a thread acquires, so that a test can find those that different sessions have in common.

use std::cell::RefCell;
use std::panic::Location;
use std::sync::atomic::AtomicU32;
use std::sync::atomic::Ordering::Relaxed;

use super::per_worker::WORKER;

thread_local! {
    static TRACE: RefCell<Option<Vec<Acquisition>>> = const { RefCell::new(None) };
}

#[derive(Clone, Copy, Debug)]
pub struct Acquisition {
    /// The identity of the lock. Unlike an address, it is not reused.
    pub lock: u32,
    pub is_exclusive: bool,
    pub caller: &'static Location<'static>,
}

/// A recording on the current thread.
#[must_use]
pub struct LockTrace(());

impl LockTrace {
    /// From now on the thread also uses the [`PerWorker`](super::PerWorker) values of `worker`, so that one thread can stand for
    /// several.
    pub fn start(worker: usize) -> LockTrace {
        WORKER.set(worker);
        TRACE.set(Some(Vec::new()));
        LockTrace(())
    }

    pub fn finish(self) -> Vec<Acquisition> {
        TRACE.take().expect("the trace was started on this thread")
    }
}

/// Zero until the lock is first traced.
#[derive(Default)]
pub(super) struct LockId(AtomicU32);

impl LockId {
    pub const fn new() -> LockId {
        LockId(AtomicU32::new(0))
    }

    #[track_caller]
    pub fn record_exclusive(&self) {
        self.record(true, Location::caller());
    }

    #[track_caller]
    pub fn record_shared(&self) {
        self.record(false, Location::caller());
    }

    fn record(&self, is_exclusive: bool, caller: &'static Location<'static>) {
        static NEXT: AtomicU32 = AtomicU32::new(1);
        let _thread_is_ending = TRACE.try_with(|trace| {
            if let Some(trace) = &mut *trace.borrow_mut() {
                let new = NEXT.fetch_add(1, Relaxed);
                let lock = self.0.compare_exchange(0, new, Relaxed, Relaxed).err().unwrap_or(new);
                trace.push(Acquisition { lock, is_exclusive, caller });
            }
        });
    }
}
