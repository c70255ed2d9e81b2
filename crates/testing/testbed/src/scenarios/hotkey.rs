//! One row that is updated while all nodes read it.

use std::time::{Duration, Instant};

use workloads::percentile;

use super::bed::Bed;
use crate::error::Result;
use crate::load::Pgbench;
use crate::system::wait;

/// Every read raises the timestamp that an update must exceed. Updates must still commit, and soon.
pub fn run(bed: &Bed, seconds: u64, reads: u32) -> Result<()> {
    let cluster = bed.start_nodes(3)?;
    let writer = cluster.session(2)?;
    writer.execute("CREATE TABLE hot (id int PRIMARY KEY, n int); INSERT INTO hot VALUES (1, 0)")?;
    let flags = format!("-M prepared -c 4 -R {}", reads / 3);
    let reader = |node| Pgbench::new(&cluster.shape.url(node), &flags).script("SELECT n FROM hot WHERE id = 1;");
    let readers = Pgbench::start_all(cluster.shape.nodes().map(reader))?;
    let (began, mut latencies, mut failed) = (Instant::now(), Vec::new(), 0);
    while began.elapsed() < Duration::from_secs(seconds) {
        let sent = Instant::now();
        failed += u64::from(writer.execute("UPDATE hot SET n = n + 1 WHERE id = 1").is_err());
        latencies.push(sent.elapsed());
        wait::check_interrupt()?;
    }
    for (node, reader) in cluster.shape.nodes().zip(readers) {
        let summary = reader.stop()?;
        bed.expect(summary.is_clean(), format_args!("reads at node {node}: {summary}"));
    }
    bed.figure("updates", latencies.len() as f64, "");
    bed.latencies("update", &mut latencies);
    bed.none("failed updates", failed);
    bed.bar("update, p99", percentile(&latencies, 99).as_secs_f64() * 1000.0, 50.0, " ms");
    Ok(())
}
