//! Tuning constants. The simulator randomizes them for each seed, so that rare sizes and timings become common.

use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use crate::caches::CacheSwitches;

/// A knob that an operator can change while the node runs. Read it at each use. A clone is independent.
#[derive(Debug)]
pub struct Reloadable {
    own: AtomicU64,
    of_cluster: AtomicU64,
}

const UNSET: u64 = u64::MAX;

impl Reloadable {
    fn new(value: u64) -> Reloadable {
        Reloadable { own: AtomicU64::new(value), of_cluster: AtomicU64::new(UNSET) }
    }

    /// The value in effect.
    pub fn get(&self) -> u64 {
        match self.of_cluster.load(Ordering::Relaxed) {
            UNSET => self.own(),
            value => value,
        }
    }

    /// The value of this node's configuration.
    pub fn own(&self) -> u64 {
        self.own.load(Ordering::Relaxed)
    }

    pub fn set(&self, value: u64) {
        self.own.store(value, Ordering::Relaxed);
    }

    /// Sets the value of ALTER SYSTEM, which overrides the node's own.
    pub fn set_for_cluster(&self, value: Option<u64>) {
        self.of_cluster.store(value.unwrap_or(UNSET), Ordering::Relaxed);
    }
}

impl Clone for Reloadable {
    fn clone(&self) -> Reloadable {
        Reloadable {
            of_cluster: AtomicU64::new(self.of_cluster.load(Ordering::Relaxed)),
            ..Reloadable::new(self.own())
        }
    }
}

/// One field per constant; the defaults are production's.
#[derive(Clone, Debug)]
pub struct Knobs {
    /// Length of one raft tick.
    pub raft_tick: Duration,
    /// The election timeout in raft ticks, from which the followers' promise and the lease are derived. A candidate waits
    /// a random time between this and twice this before it tries again.
    pub election_ticks: u64,
    /// Raft ticks between two heartbeats of a leader.
    pub heartbeat_ticks: u64,
    /// The raft ticks without a write after which a replicated range sleeps, which stops its ticks and heartbeats. 0 disables
    /// sleeping.
    pub sleep_ticks: u64,
    /// Below this much free disk space, or a sixteenth of a small disk, the node sheds leadership and takes no new
    /// replicas (`ranges/src/disk_space.rs`). 0 disables the check.
    pub disk_reserve: Reloadable,
    /// How long the disk may stall before the node stops, so that its replicas are replaced.
    pub disk_stall_timeout: Duration,
    /// The switch of all leases. Without them every statement and every read asks a quorum, and nothing is assumed about clocks.
    pub leader_lease: bool,
    /// Appends that no commit waits for are sent in batches.
    pub defers_appends: bool,
    /// The ticks by which a lease is shorter than the followers' vote refusal, before the allowance for drift.
    pub lease_spare_ticks: u64,
    /// The largest difference between the rates of two nodes' monotonic clocks, in thousandths. chrony slews by at most
    /// 83.
    pub clock_drift_permille: u32,
    /// How far the oracle's persisted bound runs ahead of the issued timestamps.
    pub oracle_window: Duration,
    /// The size limit of a raft log entry. A larger commit is split.
    pub entry_bytes_max: usize,
    /// Locks go to the next leader in log entries of about this size.
    pub lock_part_bytes: usize,
    /// Other work may wait for a sync of up to this many small entries, if no heartbeat depends on it. With 0 it always runs beside
    /// the sync.
    pub inline_sync_entries: usize,
    /// The threads that run raft and apply writes at a time. One more may sync the log. With 0 the log loop does that itself.
    pub raft_threads: usize,
    /// The small entries of work, at least 1, beyond which a Raft thread leaves ranges and their apply to further threads.
    pub turn_entries: usize,
    /// The bytes of applied log that are kept for lagging followers, so that they need no snapshot.
    pub log_keep_bytes: u64,
    /// The same for all ranges of a node. Unresponsive followers get at most half of it.
    pub log_total_bytes: u64,
    /// The bytes of applied data after which the engine is flushed and the log truncated.
    pub flush_bytes: u64,
    /// The approximate size of one chunk of a snapshot.
    pub snapshot_part_bytes: usize,
    /// The total bytes per second at which a node sends snapshots.
    pub snapshot_rate: Reloadable,
    /// The node offers no higher cluster version, unless that is active already.
    pub cluster_version_max: Reloadable,
    /// The most bytes in one page of a scan.
    pub scan_page_bytes: usize,
    /// The most rows in one page of a scan.
    pub scan_page_rows: usize,
    /// A value of this many bytes is stored outside its row.
    pub large_value_bytes: usize,
    /// The parts of one large scan that are read at the same time, and the jobs of a [`Pipeline`](crate::Pipeline).
    pub scan_tasks: usize,
    /// The memory for the decoded columns of spans that large scans have read.
    pub column_cache_bytes: usize,
    /// The disk space for the same columns. `None` stands for a tenth of the disk.
    pub column_file_bytes: Option<u64>,
    /// Which caches and read-aheads are on.
    pub caches: CacheSwitches,
    /// True also checks the invariants that cost time, and compares some hits of each cache with the engine. It is set in debug
    /// builds and in the simulator.
    pub checks_invariants: bool,
    /// The spans that one range's timestamp cache holds before it evicts.
    pub timestamp_cache_spans: usize,
    /// The age of a transaction's last heartbeat after which others may abort it.
    pub txn_expiry: Duration,
    /// The heartbeat interval of a transaction that has intents.
    pub txn_heartbeat: Duration,
    /// Bytes of buffered writes a transaction holds in memory before they spill.
    pub write_buffer_bytes: usize,
    /// Memory one statement may hold before it fails with 53200, in sessions that do not set `statement_memory`.
    pub statement_bytes: usize,
    /// The disk space that the temporary files of all queries on a node may take.
    pub spill_bytes_max: usize,
    /// The time after which a request to another node is sent again.
    pub rpc_timeout: Duration,
    /// The time after which an unresponsive range is reported to the client.
    pub range_unavailable: Duration,
    /// Reads at least this far in the past may be served by a follower. A commit at such an old timestamp may be
    /// pushed.
    pub follower_read_age: Duration,
    /// Time between two heartbeats of a node to the system range's leader.
    pub node_heartbeat: Duration,
    /// The age of a node's last heartbeat after which its sessions end and their locks are released.
    pub node_expiry: Duration,
    /// Age of a node's last heartbeat after which its replicas are replaced.
    pub repair_after: Duration,
    /// The size at which a range is split in the middle.
    pub range_bytes_max: Reloadable,
    /// The keys per second at which a replicated range is split even if its node is not overloaded. The load below which no node
    /// counts as overloaded is proportional to it, and by default a fiftieth of a core.
    pub range_load_max: Reloadable,
    /// The consecutive seconds for which a load must last before a range is split for it.
    pub range_load_seconds: usize,
    /// The idle time after which small adjacent ranges are merged. 0 disables merging.
    pub merge_after: Duration,
    /// A table without a key gets slices once this many transactions of one gateway have lacked one within about half a minute.
    pub slice_demand_min: u32,
    /// Versions older than this may be collected.
    pub gc_ttl: Duration,
    /// The interval between two consistency checks of a range.
    pub compare_every: Duration,
    /// Test setting: split each new table into this many ranges.
    pub split_new_tables: u32,
}

impl Knobs {
    /// Silence of a leader after which it may be replaced.
    pub fn election_timeout(&self) -> Duration {
        ticks(self.raft_tick, self.election_ticks)
    }

    /// The ticks after a leader's message in which a follower promises not to vote.
    pub fn promise_ticks(&self) -> u64 {
        (self.election_ticks * 3).div_ceil(5)
    }

    pub fn promise(&self) -> Duration {
        ticks(self.raft_tick, self.promise_ticks())
    }

    /// The duration of a leader lease, from the request for it, or `None` if leases are off. It is shorter than the
    /// followers' vote refusal at any permitted clock drift.
    pub fn lease(&self) -> Option<Duration> {
        let longest = ticks(self.raft_tick, self.promise_ticks().saturating_sub(self.lease_spare_ticks));
        let lease = longest * 1000u32.saturating_sub(self.clock_drift_permille) / 1000;
        (self.leader_lease && !lease.is_zero()).then_some(lease)
    }
}

fn ticks(tick: Duration, count: u64) -> Duration {
    tick * u32::try_from(count).unwrap_or(u32::MAX)
}

impl Default for Knobs {
    fn default() -> Knobs {
        Knobs {
            raft_tick: Duration::from_millis(100),
            election_ticks: 10,
            disk_stall_timeout: Duration::from_secs(20),
            heartbeat_ticks: 2,
            sleep_ticks: 100,
            disk_reserve: Reloadable::new(256 << 20),
            leader_lease: true,
            defers_appends: true,
            lease_spare_ticks: 1,
            clock_drift_permille: 100,
            oracle_window: Duration::from_secs(3),
            entry_bytes_max: 1 << 20,
            lock_part_bytes: 512 << 10,
            inline_sync_entries: 16,
            raft_threads: 2,
            turn_entries: 32,
            log_keep_bytes: 64 << 20,
            log_total_bytes: 1 << 30,
            flush_bytes: 256 << 20,
            snapshot_part_bytes: 512 << 10,
            snapshot_rate: Reloadable::new(64 << 20),
            cluster_version_max: Reloadable::new(i32::MAX as u64),
            scan_page_bytes: 1 << 20,
            scan_page_rows: 10_000,
            large_value_bytes: 8 << 10,
            scan_tasks: 4,
            column_cache_bytes: 64 << 20,
            column_file_bytes: None,
            caches: CacheSwitches::default(),
            checks_invariants: cfg!(debug_assertions),
            timestamp_cache_spans: 4096,
            txn_expiry: Duration::from_secs(5),
            txn_heartbeat: Duration::from_secs(1),
            write_buffer_bytes: 64 << 20,
            statement_bytes: 256 << 20,
            spill_bytes_max: 32 << 30,
            rpc_timeout: Duration::from_secs(2),
            range_unavailable: Duration::from_secs(15),
            follower_read_age: Duration::from_secs(3),
            node_heartbeat: Duration::from_millis(500),
            node_expiry: Duration::from_secs(5),
            repair_after: Duration::from_secs(300),
            range_bytes_max: Reloadable::new(512 << 20),
            range_load_max: Reloadable::new(100_000),
            range_load_seconds: 10,
            merge_after: Duration::from_secs(600),
            slice_demand_min: 128,
            gc_ttl: Duration::from_secs(600),
            compare_every: Duration::from_secs(24 * 3600),
            split_new_tables: 1,
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_lease_ends_before_a_follower_may_vote() {
        let knobs = Knobs::default();
        let lease = knobs.lease().unwrap();
        assert_eq!(lease, Duration::from_millis(450));
        // Even where one clock is slewed as fast as chrony does and the other as slowly.
        assert!(lease.div_f64(1.0 - 0.083) < knobs.promise().div_f64(1.0 + 0.083));
        assert_eq!(Knobs { leader_lease: false, ..knobs.clone() }.lease(), None);
        assert_eq!(Knobs { lease_spare_ticks: 99, ..knobs }.lease(), None);
    }
}
