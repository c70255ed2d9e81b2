//! What the layers above the runner keep in a session.

use std::any::Any;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use env::sync::Mutex;

use super::StatementContext;

/// One value of each type.
#[derive(Default)]
pub(super) struct Caches(Mutex<Vec<Arc<dyn Any + Send + Sync>>>);

impl Caches {
    pub fn get<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        let mut caches = self.0.lock();
        let known = caches.iter().find(|cache| cache.is::<T>()).and_then(|cache| cache.clone().downcast().ok());
        known.unwrap_or_else(|| {
            let cache = Arc::new(T::default());
            caches.push(cache.clone());
            cache
        })
    }

    pub fn clear(&self) {
        let _dropped_without_the_lock = std::mem::take(&mut *self.0.lock());
    }
}

/// The caches of compiled routines and their plans. They are emptied whenever the session has made as much for them as it may
/// keep, so the work of filling them again is proportional to the work that has emptied them.
#[derive(Default)]
pub(super) struct CompiledRoutines {
    caches: Caches,
    /// The size of all that was made since the caches were empty, including what has been replaced.
    made_bytes: AtomicUsize,
}

impl CompiledRoutines {
    pub fn clear(&self) {
        self.made_bytes.store(0, Relaxed);
        self.caches.clear();
    }
}

impl StatementContext {
    /// The session's cache of compiled routines of type `T`, which [`StatementContext::charge_routine_caches`] may replace by an empty one.
    pub fn routine_cache<T: Default + Send + Sync + 'static>(&self) -> Arc<T> {
        self.session.compiled_routines.caches.get()
    }

    /// Notes that a routine cache has grown by `bytes`. A running routine keeps its plans until it returns.
    pub fn charge_routine_caches(&self, bytes: usize) {
        let routines = &self.session.compiled_routines;
        if routines.made_bytes.fetch_add(bytes, Relaxed) + bytes > self.state().memory.limit_bytes() {
            routines.clear();
        }
    }
}
