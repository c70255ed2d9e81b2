//! What the node's background tasks ask of a store: garbage collection, sizes, load and consistency checks.
//!
//! The methods that write run at the range's leader. They fail with `NotLeader` elsewhere, and otherwise as any write may.

use std::sync::Arc;

use bytes::Bytes;
use keyspace::{Key, NodeId, RangeId, Span, Timestamp};
use mvcc::{Measured, Pins};
use rpc::{KvError, KvResult};

use super::Store;
use crate::evaluate::consistency::Checker;
use crate::evaluate::garbage::{self, Abandoned, Collected, Forecast};
use crate::evaluate::{Evaluation, engine_error, size};
use crate::format::state;
use crate::replica::checksums::Comparison;
use crate::replica::load::Window;

impl Store {
    /// The memory of the span cache, if there is one.
    pub fn span_cache_bytes(&self) -> Option<usize> {
        self.shared.reader.span_cache_bytes()
    }

    /// Counts a write that this node runs for `gateway` as that node's load, so that the leader can follow it.
    pub fn note_forwarded(&self, gateway: NodeId, key: &Key, requests: u64) {
        if let Some(replica) = self.shared.replica_of(key).filter(|replica| replica.leadership.ticket().is_some()) {
            replica.load.note_forwarded(gateway, self.shared.node, requests);
        }
    }

    /// Raises the GC threshold. Transactions that began at or below it can no longer write to the range.
    pub async fn raise_gc_threshold(&self, range: RangeId, threshold: Timestamp) -> KvResult<()> {
        let request = Evaluation::local(&self.shared, range)?;
        let ticket = request.admit().await?;
        garbage::raise_gc_threshold(&request, &ticket, threshold).await
    }

    /// The future garbage of the range, or `None` if it has some at `threshold`. It does not wake the range.
    pub async fn forecast_garbage(
        &self,
        range: RangeId,
        threshold: Timestamp,
        pins: &Arc<Pins>,
    ) -> KvResult<Option<Forecast>> {
        garbage::forecast(&Evaluation::local(&self.shared, range)?, threshold, pins).await
    }

    /// Raises the GC threshold and removes the garbage below it. After a failure the next call does the rest.
    pub async fn collect_garbage(&self, range: RangeId, threshold: Timestamp, pins: &Arc<Pins>) -> KvResult<Collected> {
        garbage::collect_garbage(&Evaluation::local(&self.shared, range)?, threshold, pins).await
    }

    /// Some of the transactions that must be finished before their records can be collected at `threshold`.
    pub async fn abandoned_transactions(&self, range: RangeId, threshold: Timestamp) -> KvResult<Vec<Abandoned>> {
        garbage::abandoned(&Evaluation::local(&self.shared, range)?, threshold).await
    }

    /// True if at least `versions` or `bytes` of a span in the range are garbage at `threshold`.
    pub async fn garbage_exceeds(
        &self,
        range: RangeId,
        span: Span,
        threshold: Timestamp,
        pins: &Arc<Pins>,
        versions: u64,
        bytes: u64,
    ) -> KvResult<bool> {
        garbage::exceeds(&Evaluation::local(&self.shared, range)?, span, threshold, pins, versions, bytes).await
    }

    /// Replicates the result of a garbage collection, for [`Store::last_gc_pass`] at later leaders.
    pub async fn store_gc_pass(&self, range: RangeId, pass: Bytes) -> KvResult<()> {
        garbage::store_pass(&Evaluation::local(&self.shared, range)?, pass).await
    }

    pub fn last_gc_pass(&self, range: RangeId) -> KvResult<Option<Bytes>> {
        state::metadata(&*self.shared.engine, range, garbage::LAST_PASS).map_err(engine_error)
    }

    /// True if the range's size is exact, false if it is the estimate that a split left.
    pub fn is_counted(&self, range: RangeId) -> KvResult<bool> {
        let replica = self.shared.replica(range).ok_or(KvError::RangeNotFound { range })?;
        Ok(size::counted_under(&*self.shared.engine, range)? == replica.descriptor().epoch.span)
    }

    /// Measures the range and replicates its exact size.
    pub async fn measure(&self, range: RangeId) -> KvResult<Measured> {
        size::measure(&Evaluation::local(&self.shared, range)?, env::Priority::Background).await
    }

    /// The load of a range since the last call.
    pub fn take_load(&self, range: RangeId) -> Window {
        let Some(replica) = self.shared.replica(range) else { return Window::default() };
        let window = replica.load.take();
        replica.load.note_quiet(window.samples.is_empty(), self.shared.env.now());
        window
    }

    /// The first row at or above `at` in one span of a local range, if it is a valid split key.
    pub fn row_at(&self, range: RangeId, at: &Key) -> KvResult<Option<Key>> {
        let replica = self.shared.replica(range).ok_or(KvError::RangeNotFound { range })?;
        let Some(span) = replica.descriptor().spans.spans_from(at).first().cloned() else { return Ok(None) };
        mvcc::row_at(&*self.shared.engine.snapshot(), &span, at).map_err(engine_error)
    }

    /// Runs a consistency check, which reads the whole range on every replica. See [`Checker::compare_replicas`].
    pub async fn compare_replicas(&self, range: RangeId) -> KvResult<Comparison> {
        Checker { shared: &self.shared }.compare_replicas(range).await
    }
}
