//! Benchmarks of short transactions, which compare rates.

use super::comparison::Comparison;
use super::server::{CLIENTS, Rate};
use crate::error::{Error, Result};
use crate::system::job;

pub fn pgbench(comparison: &Comparison) -> Result<()> {
    comparison.load_accounts()?;
    for (name, clients, flags) in [
        ("select-simple", CLIENTS, "-S -M simple"),
        ("select-extended", CLIENTS, "-S -M extended"),
        ("select-prepared", CLIENTS, "-S -M prepared"),
        ("simple-update", CLIENTS, "-N -M prepared"),
        ("tpcb", CLIENTS, "-M prepared"),
        ("tpcb-1-client", 1, "-M prepared"),
        ("tpcb-64-clients", 64, "-M prepared"),
    ] {
        comparison.rate(name, |server, seconds| server.pgbench(seconds, clients, flags, None))?;
    }
    Ok(())
}

pub fn sysbench(comparison: &Comparison) -> Result<()> {
    let rows = comparison.options.rows(50_000);
    comparison.duration("sysbench-load", 1, |server| server.prepare_sysbench(rows))?;
    for test in ["read_only", "read_write", "write_only", "update_index", "insert"] {
        comparison.rate(&format!("sysbench-{test}"), |server, seconds| server.sysbench(seconds, rows, test))?;
    }
    Ok(())
}

/// Order entry without think times, at SERIALIZABLE on both servers and at the first node. The rate counts new orders.
pub fn tpcc(comparison: &Comparison) -> Result<()> {
    let (options, warehouses) = (comparison.options, comparison.options.warehouses);
    let workload = |arguments: String| job::run(&mut comparison.cluster().cairn(&format!("workload {arguments}")));
    let size =
        format!("--warehouses={warehouses} --customers={} --items={}", options.rows(3000), options.rows(100_000));
    comparison.duration("tpcc-load", 1, |server| workload(format!("init tpcc {size} {}", server.url())).map(drop))?;
    comparison.rate("tpcc", |server, seconds| {
        let output =
            workload(format!("run tpcc --clients={warehouses} --seconds={seconds} --no-check {}", server.url()))?;
        let per_minute = output.split_once(" new orders per minute").and_then(|(before, _)| before.rsplit(' ').next());
        let per_minute = per_minute.and_then(|word| word.parse::<f64>().ok());
        let per_minute = per_minute.ok_or_else(|| Error::Failed(format!("the workload printed no rate: {output}")))?;
        Ok(Rate::lasting(seconds, per_minute / 60.0))
    })
}
