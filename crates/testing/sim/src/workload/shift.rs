//! Starts, pauses and stops the clients of a run.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use tokio::sync::Notify;

use crate::world::spawn;

/// The signal to all clients of a run: work, pause until all resume together, or stop.
#[derive(Clone, Default)]
pub struct Shift {
    inner: Arc<Inner>,
    /// True while the clients of this group ignore the pauses.
    is_behind: Arc<AtomicBool>,
}

#[derive(Default)]
struct Inner {
    is_over: AtomicBool,
    is_resting: AtomicBool,
    rested: Notify,
    working: AtomicU64,
}

impl Shift {
    /// The same shift for a group of clients that can work while the others rest.
    pub fn group(&self) -> Shift {
        Shift { inner: self.inner.clone(), is_behind: Arc::default() }
    }

    pub fn set_behind(&self, is_behind: bool) {
        if !self.is_behind.swap(is_behind, Ordering::SeqCst) && is_behind {
            self.inner.rested.notify_waiters();
        }
    }

    /// Tells all clients to begin no further operation.
    pub fn end(&self) {
        self.inner.is_over.store(true, Ordering::SeqCst);
        self.go_on();
    }

    pub fn is_over(&self) -> bool {
        self.inner.is_over.load(Ordering::SeqCst)
    }

    /// Pauses a client between two operations.
    pub fn rest(&self) {
        self.inner.is_resting.store(!self.is_over(), Ordering::SeqCst);
    }

    pub fn go_on(&self) {
        self.inner.is_resting.store(false, Ordering::SeqCst);
        self.inner.rested.notify_waiters();
    }

    /// Waits while all clients are paused.
    pub(super) async fn turn(&self) {
        while self.inner.is_resting.load(Ordering::SeqCst) && !self.is_behind.load(Ordering::SeqCst) {
            self.inner.rested.notified().await;
        }
    }

    /// The count of clients that have not finished.
    pub fn working(&self) -> u64 {
        self.inner.working.load(Ordering::SeqCst)
    }

    pub(super) fn clock_in(&self) -> Working {
        self.inner.working.fetch_add(1, Ordering::SeqCst);
        Working { shift: self.clone() }
    }
}

pub(super) struct Working {
    shift: Shift,
}

impl Working {
    /// Starts the task of the client, which counts as working until the task ends.
    pub(super) fn spawn(self, work: impl Future<Output = ()> + Send + 'static) {
        spawn(async move {
            work.await;
            drop(self);
        });
    }
}

impl Drop for Working {
    fn drop(&mut self) {
        self.shift.inner.working.fetch_sub(1, Ordering::SeqCst);
    }
}
