//! The metrics of a store.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use env::{Counter, Gauge, Histogram, Metrics};

/// The metrics of the log loop and the request path.
pub struct StoreMetrics {
    sync_seconds: Histogram,
    syncs: AtomicU64,
    sync_micros: AtomicU64,
    pub entries_synced: Counter,
    pub entries_applied: Counter,
    pub entries_applied_serially: Counter,
    pub messages_dropped: Counter,
    pub elections_won: Counter,
    pub follower_reads: Counter,
    pub column_rows_decoded: Counter,
    pub column_rows_patched: Counter,
    pub replicas_awake: Gauge,
}

impl StoreMetrics {
    pub fn new(metrics: &Metrics) -> StoreMetrics {
        StoreMetrics {
            sync_seconds: metrics.seconds("log_sync_seconds", "Duration of a sync of the Raft log"),
            syncs: AtomicU64::new(0),
            sync_micros: AtomicU64::new(0),
            entries_synced: metrics.counter("log_entries_synced", "Raft log entries written and synced"),
            entries_applied: metrics.counter("log_entries_applied", "Raft log entries applied"),
            entries_applied_serially: metrics
                .counter("log_entries_applied_serially", "Raft log entries applied while the Raft threads were paused"),
            messages_dropped: metrics
                .counter("raft_messages_dropped", "Raft messages dropped because a queue was full"),
            elections_won: metrics
                .counter("elections_won", "Times a replica on this node became leader, also by a transfer or a split"),
            replicas_awake: metrics.gauge("replicas_awake", "Replicas on this node that are not quiescent"),
            column_rows_decoded: metrics
                .counter("column_rows_decoded", "Rows that large scans read because their columns were not cached"),
            column_rows_patched: metrics
                .counter("column_rows_patched", "Changed rows that large scans read to update cached columns"),
            follower_reads: metrics.counter("follower_reads", "Historical reads that follower replicas served"),
        }
    }

    pub fn note_sync(&self, took: Duration) {
        self.sync_seconds.observe(took.as_secs_f64());
        self.syncs.fetch_add(1, Ordering::Relaxed);
        self.sync_micros.fetch_add(took.as_micros() as u64, Ordering::Relaxed);
    }

    pub fn sync_totals(&self) -> (u64, u64) {
        (self.syncs.load(Ordering::Relaxed), self.sync_micros.load(Ordering::Relaxed))
    }
}
