//! Loads rows on a thread that may block, before a request needs them.
//!
//! Evaluation reads the engine synchronously, on a worker of the runtime. A worker that waits for the disk serves no other
//! session, and a node would have only as many disk reads in flight as it has cores. And a scan that runs in a single task, like
//! that of an UPDATE, would spend half of its time on loading rows while other cores are idle.

use std::sync::Arc;

use env::{Caching, TaskPriority, buggify};
use keyspace::Span;
use storage::Snapshot;

use super::RangeReader;
use crate::replica::Replica;

/// A scan whose page has visited this much will probably continue.
const LONG_SCAN_BYTES: usize = 256 << 10;

/// The leaves of the span cache that are loaded ahead of a scan, which is about four pages.
const LEAVES_AHEAD: usize = 512;

impl RangeReader {
    /// True while the data exceeds memory, so that rows which are not cached should be [prefetched](RangeReader::prefetch).
    #[inline]
    pub fn needs_prefetch(&self) -> bool {
        self.engine.reads_from_disk() && self.has(Caching::DiskPrefetch)
    }

    /// Runs `load` on another thread, and waits for it.
    pub async fn prefetch(self: &Arc<Self>, load: impl FnOnce(&dyn Snapshot) -> storage::Result<()> + Send + 'static) {
        let permits = self.prefetches[TaskPriority::current() as usize].clone();
        let permit = permits.acquire_owned().await.expect("it is never closed");
        let reader = self.clone();
        let work = move || {
            let _evaluation_reports_errors = load(&reader.latest());
            drop(permit);
        };
        self.env.blocking(work).await;
    }

    /// Begins to cache the start of `rest`, where a scan will continue whose page has visited so many bytes. A range does that
    /// for one scan at a time.
    pub fn read_ahead(&self, replica: &Replica, visited: usize, rest: &Span) {
        let Some(cached) = self.cached.as_ref().filter(|_| self.has(Caching::ScanAhead)) else { return };
        if visited < LONG_SCAN_BYTES && !buggify!(&self.env, "short_scan_reads_ahead", 0.1) {
            return;
        }
        let Ok(turn) = replica.reading_ahead.clone().try_lock_owned() else { return };
        let (cached, rest) = (cached.clone(), rest.clone());
        let loading = self.env.blocking(move || {
            cached.latest().leaves(&rest).map(|mut leaves| leaves.read_ahead(rest.start.clone(), LEAVES_AHEAD))
        });
        self.env.spawn("read ahead", async move {
            let _evaluation_reports_errors = loading.await;
            drop(turn);
        });
    }
}
