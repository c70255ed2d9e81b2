//! The contents of `/metrics`. Values that other components keep anyway are read at the time of the scrape, so that
//! they cost statements nothing. The other metrics are in the registry of `env`.

use background::health::Check;
use gateway::Server;
use monitor::StatementKind;
use prometheus_client::metrics::MetricType::{Counter, Gauge};
use rpc::cluster::{ClusterState, RangeSummary};
use rpc::disks::Slowness;
use rpc::range::ReplicaRole;
use storage::{Engine, Family};
use timeline::process;

use super::Node;
use super::exposition::Exposition;
use crate::checks::Findings;
use crate::status::{has_no_redundancy, missing};

/// The name, the help text and RocksDB's property of the metrics that are summed over the column families.
const OF_FAMILIES: [(&str, &str, &str); 5] = [
    ("rocksdb_sst_bytes", "Size of the live table files", "rocksdb.live-sst-files-size"),
    ("rocksdb_memtable_bytes", "Memory of all memtables", "rocksdb.size-all-mem-tables"),
    ("rocksdb_immutable_memtables", "Memtables that wait to be flushed", "rocksdb.num-immutable-mem-table"),
    (
        "rocksdb_pending_compaction_bytes",
        "Bytes that compactions have yet to rewrite",
        "rocksdb.estimate-pending-compaction-bytes",
    ),
    (
        "rocksdb_table_readers_bytes",
        "Memory of indexes and filters outside the block cache",
        "rocksdb.estimate-table-readers-mem",
    ),
];

/// The metrics that are the same in every column family.
const OF_DATABASE: [(&str, &str, &str); 3] = [
    ("rocksdb_block_cache_bytes", "Memory of the block cache", "rocksdb.block-cache-usage"),
    ("rocksdb_block_cache_limit_bytes", "Capacity of the block cache", "rocksdb.block-cache-capacity"),
    ("rocksdb_running_compactions", "Compactions in progress", "rocksdb.num-running-compactions"),
];

impl Node {
    /// It sends no message, so it works without a quorum.
    pub async fn metrics(&self) -> String {
        let engine = self.0.engine.clone();
        let read_files = move || {
            let mut out = Exposition::default();
            expose_process(&mut out);
            expose_storage(&*engine, &mut out);
            out
        };
        let mut out = self.0.env.blocking(read_files).await;
        if let Some(bytes) = self.0.store.span_cache_bytes() {
            out.gauge("span_cache_bytes", "Memory of the cached spans of rows", bytes);
        }
        expose_statements(&self.0.sql, &mut out);
        expose_sessions(&self.0.sql, &mut out);
        expose_resource_groups(&self.0.sql, &mut out);
        let pinned = self.0.txn.pinned_memory().used_bytes();
        out.gauge("lock_memory_bytes", "Memory that row locks and foreign key actions hold", pinned);
        self.expose_replicas(&mut out);
        self.expose_health(&mut out);
        if let Some(cluster_state) =
            self.0.placement.cluster_state().map(|it| it.as_observed(self.0.env.knobs().node_expiry))
        {
            expose_cluster(&cluster_state, !self.0.store.lost_nodes().is_empty(), &mut out);
            let help = "The largest difference between a node's wall clock and the cluster's time";
            out.gauge("cluster_clock_offset_seconds", help, self.0.placement.clock_offset().as_secs_f64());
        }
        out.followed_by(&self.0.env.metrics().render())
    }

    fn expose_health(&self, out: &mut Exposition) {
        let problems = self.0.checks.problems();
        let count = |check: Check| (check.name(), problems.iter().filter(|it| it.check == check).count() as u64);
        let help = "Problems that the health checks find in the cluster, by `check`";
        out.family(Gauge, "health_problems", help, "check", Check::ALL.map(count));
        let Findings { background, history_age, .. } = self.0.checks.findings();
        let help = "When the last successful backup ended, in Unix seconds; 0 if there is none";
        out.gauge("backup_last_success_timestamp_seconds", help, background.last_backup_ms / 1000);
        let help = "How far the slowest change feed is behind";
        out.gauge("changefeed_lag_seconds", help, background.feed_lag.as_secs_f64());
        let help = "How far the slowest incremental view is behind";
        out.gauge("incremental_view_lag_seconds", help, background.view_lag.as_secs_f64());
        let help = "The age of the oldest row versions that must be kept";
        out.gauge("gc_threshold_age_seconds", help, history_age.as_secs());
        let help = "The last round trip to the slowest peer that responds";
        out.gauge(
            "peer_round_trip_seconds",
            help,
            self.0.timeline.own.slowest_round_trip().unwrap_or_default().as_secs_f64(),
        );
        let help = "How far the replicas of a node outside the primary region are behind; 0 on other nodes";
        out.gauge("replication_lag_seconds", help, self.0.timeline.own.vitals().lag_ms.unwrap_or(0) as f64 / 1000.0);
        let help = "Always 1, with the version and commit of this node as `build`";
        out.family(Gauge, "build_info", help, "build", [(self.0.timeline.own.vitals().build, 1)]);
    }

    fn expose_replicas(&self, out: &mut Exposition) {
        let (env, store, contact) = (&self.0.env, &self.0.store, &self.0.contact);
        let has_quorum = contact.last().is_some_and(|last| env.now().since(last) < env.knobs().node_expiry);
        out.gauge("node_ready", "1 while the node accepts clients", u32::from(self.ready().is_ok()));
        out.gauge(
            "node_has_quorum",
            "1 while the leader of the system range responds to this node",
            u32::from(has_quorum),
        );
        let slowness = self.slowness();
        let causes = [
            ("syncs", u64::from(matches!(slowness, Some(Slowness::Syncs { .. })))),
            ("write_stall", u64::from(slowness == Some(Slowness::WriteStall))),
        ];
        out.family(
            Gauge,
            "node_slow",
            "1 while this node counts as much slower than its peers, by `cause`",
            "cause",
            causes,
        );
        out.gauge("cluster_version", "The active cluster version", contact.version());
        let statuses = store.statuses();
        out.gauge("replicas", "Replicas on this node", statuses.len());
        out.gauge("leaders", "Ranges that this node leads", statuses.iter().filter(|status| status.is_leader).count());
        let bytes: u64 = statuses.iter().map(|status| status.size_bytes).sum();
        out.gauge("replica_bytes", "Size of all row versions on this node, before compression", bytes);
        out.gauge("replicas_damaged", "Replicas on this node that were found to be damaged", store.defects().len());
        out.gauge(
            "lock_waits",
            "Waits of one transaction for another in the ranges that this node leads",
            store.wait_edges().len(),
        );
    }
}

/// A figure that cannot be read is left out.
fn expose_process(out: &mut Exposition) {
    if let Some(bytes) = process::resident_bytes() {
        out.gauge("process_resident_memory_bytes", "Memory of the process that is in RAM", bytes);
    }
    let help = "Memory of the machine, or the container's limit if it is lower";
    out.gauge("process_memory_limit_bytes", help, storage::memory_bytes());
    if let Some(seconds) = process::cpu_seconds() {
        out.counter("process_cpu_seconds", "Processor time of the process, in user and kernel mode", seconds);
    }
    if let Some(count) = process::open_files() {
        out.gauge("process_open_fds", "Open files and sockets", count);
    }
    if let Some(count) = process::open_files_limit() {
        out.gauge("process_max_fds", "The limit on open files and sockets", count);
    }
}

fn expose_statements(sql: &Server, out: &mut Exposition) {
    let totals = sql.totals();
    let by_kind = StatementKind::ALL.map(|(kind, label)| (label, totals.statements_of(kind)));
    out.family(Counter, "sql_statements", "Statements of clients that have ended, by `kind`", "kind", by_kind);
    out.histogram("sql_statement_seconds", "Time from the start of a statement to its result", &totals.latency);
    let help = "Errors that were sent to clients, by the `class` of their SQLSTATE, its first two characters";
    let mut errors = sql.monitor.errors_by_class();
    // A rate needs a sample from before the first error.
    for class in ["40", "53", "57", "XX"] {
        errors.entry(class.to_owned()).or_default();
    }
    out.family(Counter, "sql_errors", help, "class", errors);
    out.counter("sql_retries", "Restarts after a conflict that the client did not see", totals.retries);
    out.counter("sql_deadlocks", "Statements that were aborted to end a deadlock", totals.deadlocks);
    let outcomes = [("commit", totals.commits), ("rollback", totals.rollbacks)];
    out.family(
        Counter,
        "sql_transactions",
        "Transactions of clients that have ended, by `outcome`",
        "outcome",
        outcomes,
    );
    out.counter("sql_sessions_opened", "Sessions that were opened", totals.sessions);
}

fn expose_sessions(sql: &Server, out: &mut Exposition) {
    let load = sql.load_now();
    out.family(Gauge, "sql_sessions", "Open sessions, by `state` as in pg_stat_activity", "state", load.sessions);
    let age = load.oldest_transaction.as_secs_f64();
    out.gauge("sql_oldest_transaction_seconds", "Age of the oldest open transaction", age);
    out.gauge("sql_memory_bytes", "Memory that running statements and uncommitted writes hold", load.memory_bytes);
    out.gauge(
        "sql_memory_limit_bytes",
        "Memory that all statements and uncommitted writes together may hold",
        load.memory_bytes_max,
    );
    out.gauge("sql_spilled_bytes", "Size of the temporary files of running statements", load.spilled_bytes);
}

fn expose_resource_groups(sql: &Server, out: &mut Exposition) {
    let groups = sql.resource_groups.usage();
    let admitted = groups.iter().map(|group| (&group.name, group.admitted));
    out.family(
        Counter,
        "resource_group_admitted",
        "Admission requests that were granted, by `group`",
        "group",
        admitted,
    );
    let memory_bytes = groups.iter().map(|group| (&group.name, group.memory_bytes));
    out.family(
        Gauge,
        "resource_group_memory_bytes",
        "Memory that running statements hold, by `group`",
        "group",
        memory_bytes,
    );
    let queued = groups.iter().map(|group| (&group.name, group.queued));
    out.family(Gauge, "resource_group_queued", "Sessions that wait for admission, by `group`", "group", queued);
    let running = groups.iter().map(|group| (&group.name, group.running));
    out.family(Gauge, "resource_group_running", "Admitted sessions, by `group`", "group", running);
    let waits = groups.iter().map(|group| (&group.name, group.waits));
    out.family(Counter, "resource_group_waits", "Admission requests that had to wait, by `group`", "group", waits);
}

/// An engine in memory has none of these.
fn expose_storage(engine: &dyn Engine, out: &mut Exposition) {
    if let (Some(usage), Some(space)) = (engine.disk_usage(), engine.free_space()) {
        out.gauge("disk_used_bytes", "Size of the data directory", usage.used_bytes);
        out.gauge("disk_free_bytes", "Free space on the disk of the data directory", space.free_bytes);
        out.gauge("disk_size_bytes", "Size of the disk of the data directory", space.total_bytes);
        let help = "1 while writes are postponed because flushes or compactions lag";
        out.gauge("rocksdb_write_stall", help, u32::from(engine.is_stalled()));
    }
    let sum = |property| Family::ALL.iter().map(|family| engine.property(*family, property)).sum::<Option<u64>>();
    let summed = OF_FAMILIES.map(|(name, help, property)| (name, help, sum(property)));
    let shared = OF_DATABASE.map(|(name, help, property)| (name, help, engine.property(Family::Data, property)));
    for (name, help, value) in summed.into_iter().chain(shared) {
        if let Some(value) = value {
            out.gauge(name, help, value);
        }
    }
}

/// Only the leader of the system range knows the whole cluster, so only one node has these.
fn expose_cluster(ClusterState { nodes, ranges }: &ClusterState, is_recovered: bool, out: &mut Exposition) {
    let live = nodes.iter().filter(|info| info.live).count() as u64;
    let states = [("live", live), ("dead", nodes.len() as u64 - live)];
    out.family(Gauge, "cluster_nodes", "Nodes of the cluster, by `state`", "state", states);
    out.gauge("cluster_ranges", "Ranges of the cluster", ranges.len());
    let unavailable = ranges.iter().filter(|range| !missing(range, nodes).is_empty()).count();
    out.gauge("cluster_ranges_unavailable", "Ranges that have lost their quorum", unavailable);
    let lacks_voter = |range: &&RangeSummary| {
        let mut voters = range.descriptor.replicas.iter().filter(|replica| replica.role == ReplicaRole::Voter);
        voters.any(|voter| !nodes.iter().any(|info| info.node == voter.node && info.live))
            || is_recovered && has_no_redundancy(range)
    };
    let help = "Ranges with a voting replica on a dead node, or with fewer than three after a recovery";
    out.gauge("cluster_ranges_under_replicated", help, ranges.iter().filter(lacks_voter).count());
}
