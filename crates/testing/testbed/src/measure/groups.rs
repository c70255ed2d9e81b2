//! The groups of published figures, each with the scenario that one round of it runs.
//!
//! `testbed SCENARIO --help` describes a scenario and its sizes. The comments say what else a reader of the raw results must know.

pub struct Group {
    pub name: &'static str,
    /// The arguments of `testbed`, separated by spaces.
    pub arguments: &'static str,
    /// A variable for the nodes.
    pub variable: Option<(&'static str, &'static str)>,
}

const fn group(name: &'static str, arguments: &'static str) -> Group {
    Group { name, arguments, variable: None }
}

/// Every round has new servers, so a benchmark needs no rounds of its own. A round takes minutes, so that one commit can be measured
/// as a whole. Longer runs and comparisons with older releases are tests.
pub const GROUPS: &[Group] = &[
    group("pgbench", "bench --rounds 1 --seconds 8 pgbench"),
    // Its read_write transactions scan the hot rows that others update, so Cairn retries many, and load control applies.
    group("sysbench", "bench --rounds 1 --seconds 8 sysbench"),
    group("orm", "bench --rounds 1 --seconds 8 orm"),
    group("queue", "bench --rounds 1 --seconds 8 queue"),
    // It counts new orders, at SERIALIZABLE on both servers. PostgreSQL's rate varies widely between short runs.
    group("tpcc", "bench --rounds 1 --seconds 20 tpcc"),
    group("pgbench-3", "bench --nodes 3 --rounds 1 --seconds 8 pgbench"),
    group("spread-3", "bench --nodes 3 --rounds 1 --seconds 8 spread"),
    // The busiest node depends on where the ranges and the oracle happen to be led, so rounds differ.
    group("capacity", "capacity --warm 40 --seconds 8"),
    group("join", "join"),
    group("orm-3", "bench --nodes 3 --rounds 1 --seconds 8 orm"),
    group("queue-3", "bench --nodes 3 --rounds 1 --seconds 8 queue"),
    group("scan", "bench scan"),
    group("tpch", "bench tpch"),
    // `create-index` reads a table that is not cached.
    group("bulk", "bench bulk"),
    group("bulk-scattered", "bench bulk-scattered"),
    // It moves 1 GiB. The increment follows a change of 1% of the rows.
    group("backup", "bench backup"),
    // Both sizes fit into the cache. The figures do not hold for larger tables, whose lookups go to RocksDB.
    group("growth-transactions", "bench --rounds 1 --seconds 8 --cache 6GiB growth-transactions"),
    group("growth-queries", "bench --cache 6GiB growth-queries"),
    // The job's node is killed midway, so a transaction with locks there can fail with 40001. That counts as a failed check.
    group("rewrite", "rewrite"),
    group("branch", "branch --seconds 5"),
    // The mean latency includes the wait behind pgbench's schedule, so one stall can multiply it, with or without the view.
    group("views", "views"),
    // The drift between two runs can exceed the cost, which then appears negative.
    group("encryption", "encryption --rounds 0"),
    group("priorities", "groups --seconds 8"),
    group("priorities-own-session", "groups --seconds 8 --own-session"),
    group("regions", "regions"),
    // Both servers run at SERIALIZABLE. The failures are failed transactions per commit.
    group("contention", "contention --rounds 1 --seconds 8"),
    group("rounds", "rounds"),
    group("pgbench-checked", "pgbench --seconds 8 --scale 2"),
    group("ddl", "ddl"),
    group("hotkey", "hotkey --seconds 20"),
    group("read-committed", "read-committed --scale 2"),
    // PostgreSQL keeps its 1 GiB of cache. A rise of memory is the largest rise of anonymous resident memory on any node.
    group("spill", "bench --cache 64MiB spill"),
    group("distribution", "bench --nodes 3 --cache 256MiB distribution"),
    group("large-copy", "bench --nodes 3 --cache 256MiB large-copy"),
    group("outage", "outage --tries 7"),
    group("outage-gone", "outage --gone 20 --tries 7 --kinds kill-oracle"),
    group("soak-leaders", "soak"),
    group("soak-all", "soak --mode all --rounds 40 --rate 100"),
    group("soak-power", "soak --mode power --rounds 20 --rate 100"),
    group("soak-shop", "soak --mode shop --rounds 4"),
    group("syncs", "syncs --rounds 30 --stride 3"),
    group("flips", "flips"),
    group("nemesis", "nemesis --together 7 --seconds 300 --clients 2 --pause-ms 200"),
    group(
        "nemesis-packets",
        "nemesis --together 7 --seconds 300 --clients 2 --pause-ms 200 --faults delay loss kill move split",
    ),
    Group {
        variable: Some(("CAIRN_CACHE", "24MiB")),
        ..group(
            "nemesis-small-cache",
            "nemesis --together 3 --seconds 300 --clients 2 --pause-ms 200 --workloads append bank set",
        )
    },
    group("tls", "tls"),
    group("rolling", "rolling"),
    group("grow", "grow"),
    // It runs beside transfers, so its time is not comparable with that of `large-copy`.
    group("load", "load"),
    group("idle", "idle"),
    group("connections", "connections"),
    group("ranges", "ranges"),
];

impl Group {
    /// The command of one round, as it is published.
    pub fn command(&self) -> String {
        let variable = self.variable.map(|(name, value)| format!("{name}={value} ")).unwrap_or_default();
        format!("{variable}testbed {}", self.arguments)
    }
}
