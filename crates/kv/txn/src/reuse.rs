//! Passes the [`Core`] of an ended transaction, with the memory of its lists, to the next one that begins on the same worker.
//!
//! A core is reused only if its last reference is a [`CoreHandle`]. Any other, such as that of a background task, frees it.

use std::ops::Deref;
use std::sync::{Arc, Weak};

use env::sync::{Mutex, PerWorker};

use crate::shared::Client;
use crate::state::{Core, CoreStack};

const SPARES_PER_WORKER_MAX: usize = 32;

/// Cleared cores, to which nothing else refers. They keep their [`Client`] alive, so that must not own them.
#[derive(Default)]
pub(crate) struct SpareCores(PerWorker<Arc<CoreStack>>);

impl SpareCores {
    pub fn take(&self, client: &Arc<Client>) -> Arc<Core> {
        let stack = self.0.local();
        let spare = stack.0.lock().pop();
        spare.unwrap_or_else(|| Core::new(client, Arc::downgrade(stack)))
    }
}

/// A reference that makes its core a spare if it is the last one. It is `None` only while it is dropped.
pub(crate) struct CoreHandle(Option<Arc<Core>>);

impl CoreHandle {
    pub fn new(core: Arc<Core>) -> CoreHandle {
        CoreHandle(Some(core))
    }
}

impl Deref for CoreHandle {
    type Target = Arc<Core>;

    #[inline]
    fn deref(&self) -> &Arc<Core> {
        self.0.as_ref().expect("the handle has not been dropped")
    }
}

impl Drop for CoreHandle {
    fn drop(&mut self) {
        let Some(mut core) = self.0.take().filter(|core| Arc::strong_count(core) == 1) else { return };
        let Some(stack) = core.home.upgrade() else { return };
        *core.link.lock() = Weak::new();
        let Some(unshared) = Arc::get_mut(&mut core) else { return };
        unshared.clear();
        let mut spares = stack.0.lock();
        if spares.len() < SPARES_PER_WORKER_MAX {
            spares.push(core);
        }
    }
}

/// Like a [`Weak`] reference, but it does not prevent reuse. It never leads to a later transaction.
#[derive(Clone)]
pub(crate) struct WeakCore {
    link: Arc<Mutex<Weak<Core>>>,
    generation: u64,
}

impl WeakCore {
    pub fn of(core: &Arc<Core>) -> WeakCore {
        *core.link.lock() = Arc::downgrade(core);
        WeakCore { link: core.link.clone(), generation: core.generation }
    }

    pub fn upgrade(&self) -> Option<Arc<Core>> {
        let core = self.link.lock().upgrade();
        core.filter(|core| core.generation == self.generation)
    }
}
