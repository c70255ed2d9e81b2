//! The groups of published figures, each with the scenario that one round of it runs.

pub struct Group {
    pub name: &'static str,
    /// The arguments of `testbed`, separated by spaces.
    pub arguments: &'static str,
    /// A variable for the nodes.
    pub variable: Option<(&'static str, &'static str)>,
    /// A row that is not published, because another group has it too.
    pub omitted_row: Option<&'static str>,
}

const fn group(name: &'static str, arguments: &'static str) -> Group {
    Group { name, arguments, variable: None, omitted_row: None }
}

/// Every round has new servers, so a benchmark needs no rounds of its own. A round takes minutes, so that one commit can be measured
/// as a whole. Longer runs and comparisons with older releases are tests.
pub const GROUPS: &[Group] = &[
    Group { omitted_row: Some("load"), ..group("pgbench", "bench --rounds 1 --seconds 8 pgbench") },
    group("sysbench", "bench --rounds 1 --seconds 8 sysbench"),
    group("orm", "bench --rounds 1 --seconds 8 orm"),
    group("queue", "bench --rounds 1 --seconds 8 queue"),
    group("tpcc", "bench --rounds 1 --seconds 20 tpcc"),
    group("pgbench-3", "bench --nodes 3 --rounds 1 --seconds 8 pgbench"),
    group("orm-3", "bench --nodes 3 --rounds 1 --seconds 8 orm"),
    group("queue-3", "bench --nodes 3 --rounds 1 --seconds 8 queue"),
    Group { omitted_row: Some("load"), ..group("scan", "bench scan") },
    group("tpch", "bench tpch"),
    group("bulk", "bench bulk"),
    group("bulk-scattered", "bench bulk-scattered"),
    group("backup", "bench backup"),
    group("growth-transactions", "bench --rounds 1 --seconds 8 --cache 6GiB growth-transactions"),
    group("growth-queries", "bench --cache 6GiB growth-queries"),
    group("rewrite", "rewrite"),
    group("branch", "branch --seconds 5"),
    group("views", "views"),
    group("encryption", "encryption --rounds 0"),
    group("priorities", "groups --seconds 8"),
    group("priorities-own-session", "groups --seconds 8 --own-session"),
    group("regions", "regions"),
    group("contention", "contention --rounds 1 --seconds 8"),
    group("rounds", "rounds"),
    group("pgbench-checked", "pgbench --seconds 8 --scale 2"),
    group("ddl", "ddl"),
    group("hotkey", "hotkey --seconds 20"),
    group("read-committed", "read-committed --scale 2"),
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
