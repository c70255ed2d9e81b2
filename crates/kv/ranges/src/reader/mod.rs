//! The owner of a store's caches and of its read-ahead. `docs/internals/caches.md` draws them.
//!
//! Requests read rows only through the [`RangeReader`], and the store writes only through [its engine](RangeReader::engine). The
//! engine below knows nothing of either.

pub mod column_cache;
mod read_ahead;

use std::sync::Arc;

use env::{Caching, Env};
use storage::{CachedEngine, Engine, Latest, ObservedEngine};
use tokio::sync::Semaphore;

use self::column_cache::ColumnCache;

/// The most threads that load rows for requests. A disk gains nothing from more, and flushes need threads too.
const PREFETCHES_MAX: usize = 128;

pub struct RangeReader {
    env: Env,
    engine: Arc<dyn Engine>,
    /// The engine below the column cache, if it has the span cache or the row cache.
    cached: Option<Arc<CachedEngine>>,
    pub columns: Arc<ColumnCache>,
    /// By priority, so that no request waits for the permit of a less important one.
    prefetches: [Arc<Semaphore>; 2],
}

impl RangeReader {
    pub fn new(env: &Env, mut engine: Arc<dyn Engine>, cache_bytes: usize) -> storage::Result<RangeReader> {
        let (knobs, mut cached) = (env.knobs(), None);
        let columns = Arc::new(ColumnCache::open(env, engine.clone(), engine.cache_files())?);
        if cache_bytes > 0 {
            let wrapper = CachedEngine::new(engine, cache_bytes / 2, cache_bytes / 16);
            let wrapper = Arc::new(wrapper.with_switches(knobs.caches).with_checks(knobs.checks_invariants));
            cached = Some(wrapper.clone());
            engine = wrapper;
        }
        Ok(RangeReader {
            env: env.clone(),
            engine: Arc::new(ObservedEngine { engine, observer: columns.clone() }),
            cached,
            columns,
            prefetches: [PREFETCHES_MAX, PREFETCHES_MAX / 4].map(|count| Arc::new(Semaphore::new(count))),
        })
    }

    /// The engine for all writes of rows, which keeps the caches current.
    pub fn engine(&self) -> Arc<dyn Engine> {
        self.engine.clone()
    }

    /// The current state, through the caches.
    #[inline]
    pub fn latest(&self) -> Latest<'_> {
        self.cached.as_ref().map_or_else(|| Latest::new(&*self.engine), |cached| cached.latest())
    }

    /// True if the newest version of `key` is known without a seek.
    pub fn has_cached(&self, key: &[u8]) -> bool {
        self.cached.as_ref().is_some_and(|cached| cached.has_cached(key))
    }

    /// `None` if there is no span cache.
    pub fn span_cache_bytes(&self) -> Option<usize> {
        self.cached.as_ref().map(|cached| cached.span_bytes())
    }

    fn has(&self, caching: Caching) -> bool {
        self.env.knobs().caches.has(caching)
    }
}
