//! The load whose profile guides `scripts/pgo`: pgbench, TPC-C and reports, on one node and then on three.
//!
//! It leaves out sysbench and the orm, queue and tpch benchmarks, so that those can measure the gain.

use super::bed::Bed;
use crate::cluster::{Cluster, Node, Shape};
use crate::error::Result;
use crate::load::{Pgbench, psql};
use crate::system::job::{self, Job};

pub fn run(bed: &Bed) -> Result<()> {
    let mut cluster = bed.start(Shape { flags: vec!["--cache=512MiB".to_owned()], ..bed.shape(1) })?;
    let url = cluster.shape.url(1);
    Pgbench::initialize(&url, 4)?;
    transactions(bed, &cluster, 1)?;
    job::run(&mut cluster.cairn(&format!("workload init tpcc --warehouses 1 {url}")))?;
    job::run(&mut cluster.cairn(&format!("workload run tpcc --seconds 10 --clients 2 {url}")))?;
    Job::with_input(psql(&url).args(["-f", "-"]), include_str!("training.sql"))?.finish()?;
    bed.say("ran TPC-C, the reports and the bulk writes");

    cluster.grow(3)?;
    transactions(bed, &cluster, 2)?;
    transactions(bed, &cluster, 3)?;
    // A node writes its profile when it has shut down.
    cluster.stop(&cluster.nodes())
}

fn transactions(bed: &Bed, cluster: &Cluster, node: Node) -> Result<()> {
    for protocol in ["simple", "extended", "prepared"] {
        let flags = format!("-c 8 -T 3 -M {protocol} -b tpcb-like -b simple-update -b select-only@8 --max-tries=100");
        let summary = Pgbench::new(&cluster.shape.url(node), &flags).run()?;
        bed.expect(summary.errors.is_empty(), format_args!("node {node}, {protocol}: {summary}"));
    }
    Ok(())
}
