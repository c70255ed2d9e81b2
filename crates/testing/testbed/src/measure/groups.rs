//! The groups of published figures, each with the scenario that one round of it runs.
//!
//! `testbed SCENARIO --help` describes a scenario and its sizes.

pub struct Group {
    pub name: &'static str,
    /// The arguments of `testbed`, separated by spaces.
    pub arguments: &'static str,
}

/// Every round has new servers, so a benchmark needs no rounds of its own. There are few groups, so that all are measured at one commit.
pub const GROUPS: &[Group] = &[
    Group { name: "pgbench", arguments: "bench --rounds 1 --seconds 8 pgbench" },
    Group { name: "pgbench-3", arguments: "bench --nodes 3 --rounds 1 --seconds 8 pgbench" },
    Group { name: "spread-3", arguments: "bench --nodes 3 --rounds 1 --seconds 8 spread" },
    Group { name: "throughput", arguments: "throughput --warm 70 --seconds 20" },
    Group { name: "tpch", arguments: "bench tpch" },
];

impl Group {
    /// The command of one round, as it is published.
    pub fn command(&self) -> String {
        format!("testbed {}", self.arguments)
    }
}
