//! Measures what a transaction costs the nodes of a cluster.
//!
//! Packets, context switches and processor time come from the kernel, and the other counts from metrics that every release
//! has. All of them include the nodes' background work.

use std::collections::{BTreeMap, BTreeSet};
use std::net::SocketAddr;

use crate::cluster::{Cluster, Port};
use crate::error::Result;
use crate::report::{CONTEXT_SWITCHES, ENTRIES, PACKETS, SYNCS, median, number};
use crate::scenarios::bed::Bed;
use crate::system::connections::Connections;
use crate::system::threads::Threads;

/// The counters of all nodes at one moment.
pub struct Counters {
    /// On each replica.
    entries: f64,
    syncs: f64,
    connections: Connections,
    threads: Threads,
}

/// The cost of one transaction, with processor time in microseconds.
pub struct Cost {
    /// In the order of [`COUNTS`].
    counts: [f64; COUNTS.len()],
    cpu_by_thread: BTreeMap<String, f64>,
}

const COUNTS: [&str; 4] = [ENTRIES, PACKETS, SYNCS, CONTEXT_SWITCHES];

impl Counters {
    pub fn read(cluster: &Cluster) -> Result<Counters> {
        let shape = &cluster.shape;
        let listeners: Vec<SocketAddr> = shape.nodes().map(|node| shape.address(node, Port::Rpc)).collect();
        Ok(Counters {
            entries: cluster.counter("log_entries_synced")? / f64::from(shape.voters()),
            syncs: cluster.metric("log_sync_seconds_count")?,
            connections: if shape.count > 1 { Connections::to(&listeners)? } else { Connections::default() },
            threads: Threads::read(&cluster.pids()),
        })
    }

    /// Divides what has been used since `earlier` by the number of transactions.
    pub fn cost_since(self, earlier: &Counters, transactions: f64) -> Cost {
        let microseconds = |seconds: f64| seconds * 1e6 / transactions;
        let threads = self.threads.since(&earlier.threads);
        let counts = [
            self.entries - earlier.entries,
            self.connections.packets_since(&earlier.connections) as f64,
            self.syncs - earlier.syncs,
            threads.values().map(|usage| usage.context_switches).sum(),
        ];
        Cost {
            counts: counts.map(|count| count / transactions),
            cpu_by_thread: threads.into_iter().map(|(name, usage)| (name, microseconds(usage.cpu_seconds))).collect(),
        }
    }
}

/// Prints and records the medians of the counts, and of the time of each kind of thread unless that rounds to zero.
pub fn report(bed: &Bed, row: &str, rounds: &[Cost]) {
    let mut parts = Vec::new();
    for (position, column) in COUNTS.into_iter().enumerate() {
        let count = median_of(rounds, |cost| cost.counts[position]);
        bed.record(row, column, count, "");
        parts.push(format!("{} {column}", number(count)));
    }
    println!("  {}", parts.join(", "));

    parts.clear();
    for thread in rounds.iter().flat_map(|cost| cost.cpu_by_thread.keys()).collect::<BTreeSet<_>>() {
        let time = median_of(rounds, |cost| cost.cpu_by_thread.get(thread).copied().unwrap_or(0.0));
        if time >= 0.05 {
            bed.record(row, &format!("CPU time in the threads \"{thread}\""), time, "µs");
            parts.push(format!("{thread} {time:.1}"));
        }
    }
    println!("  µs by thread: {}", parts.join(", "));
}

fn median_of(rounds: &[Cost], figure: impl Fn(&Cost) -> f64) -> f64 {
    median(&rounds.iter().map(figure).collect::<Vec<_>>())
}
