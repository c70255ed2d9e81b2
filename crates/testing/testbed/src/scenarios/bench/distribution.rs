//! The distribution of large queries over the nodes.

use super::comparison::Comparison;
use crate::error::{Error, Result};
use crate::system::procfs;

const DISTRIBUTED: [(&str, &str); 2] = [
    ("aggregate", "select k % 100, count(*), sum(id) from facts group by 1 order by 1"),
    ("join", "select count(*), sum(a.id - b.id) from facts a join others b on a.k = b.k"),
];

/// Meant for three nodes. The traffic is all that crosses the loopback interface, which only root has to itself.
pub fn run(comparison: &Comparison) -> Result<()> {
    let rows = comparison.options.rows(1_000_000);
    for table in ["facts", "others"] {
        comparison.prepare(&format!("create table {table} (id int primary key, k bigint)"))?;
        for cairn in comparison.sides.both().into_iter().filter(|server| server.is_cairn()) {
            cairn.run(&format!("alter table {table} split at values ({}), ({})", rows / 3, rows / 3 * 2))?;
        }
        comparison.prepare(&format!(
            "insert into {table} select i, i * 7919::bigint % {rows} from generate_series(1, {rows}) i"
        ))?;
        comparison.prepare(&format!("analyze {table}"))?;
    }
    // The leaders spread over the nodes.
    comparison.options.pause(20.0)?;
    for (name, query) in DISTRIBUTED {
        let name = format!("distributed-{name}");
        if comparison.duration(&name, 3, |server| server.run(query))?.is_some() {
            measure_spread(comparison, &name, query)?;
        }
    }
    Ok(())
}

/// Measures the traffic of a query, and each node's share of its processor time.
fn measure_spread(comparison: &Comparison, name: &str, query: &str) -> Result<()> {
    const REPEATS: u32 = 5;
    let (bed, cluster, cairn) = (comparison.bed, comparison.cluster(), &comparison.sides.cairn);
    let bytes = || procfs::loopback_bytes().ok_or_else(|| Error::Unsupported("/proc has no network counters".into()));
    let (bytes_before, cpu_before) = (bytes()?, cluster.cpu_seconds()?);
    (0..REPEATS).try_for_each(|_| cairn.run(query).map(drop))?;
    let kilobytes = (bytes()? - bytes_before) as f64 / f64::from(REPEATS) / 1000.0;
    let used: Vec<f64> = cluster.cpu_seconds()?.iter().zip(cpu_before).map(|(after, before)| after - before).collect();
    let total = used.iter().sum::<f64>().max(f64::MIN_POSITIVE);
    let shares: Vec<f64> = used.iter().map(|seconds| 100.0 * seconds / total).collect();
    println!("  {kilobytes:.0} kB a query; shares of the CPU time: {shares:.0?}%");
    bed.record(name, "traffic", kilobytes, "kB");
    bed.record(name, "busiest node's share", shares.into_iter().fold(0.0, f64::max), "%");
    Ok(())
}
