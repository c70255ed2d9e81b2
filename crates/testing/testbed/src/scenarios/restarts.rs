//! Orderly restarts, which clients at other nodes must not notice.

use std::time::Duration;

use workloads::Tally;

use super::bed::{Bed, in_turn};
use crate::cluster::{Cluster, Node};
use crate::error::Result;
use crate::load::{Bank, checked};
use crate::system::wait;

pub fn rolling(bed: &Bed, rounds: u32) -> Result<()> {
    let cluster = bed.start_nodes(3)?;
    let bank = Bank::create(&cluster, 1000, 4)?;
    let (mut worst, mut errors) = (Duration::ZERO, 0);
    for node in (0..rounds).map(in_turn) {
        let tally = restart_under_load(bed, &cluster, &bank, node, 400, || wait::seconds(2.0))?;
        worst = worst.max(tally.worst_outage);
        // Two transfers in opposite directions may deadlock at any time.
        errors += tally.errors_except(&["40P01"]);
    }
    bed.say(bank.audit(&cluster)?);
    bed.none("errors", errors);
    bed.time_bar("worst write outage", worst, 0.5);
    Ok(())
}

/// Restarts a node while the other ones serve `rate` transfers a second. The load goes on until `afterwards` returns.
pub fn restart_under_load(
    bed: &Bed,
    cluster: &Cluster,
    bank: &Bank,
    node: Node,
    rate: u32,
    afterwards: impl FnOnce() -> Result<()>,
) -> Result<Tally> {
    let load = bank.start(cluster, &cluster.shape.others(node), 4, Some(rate))?;
    bed.linger(1.0, 2.0)?;
    cluster.restart(&[node])?;
    cluster.until_healthy(node)?;
    afterwards()?;
    let tally = checked(load.finish()?)?;
    bed.say(format_args!("restarted node {node}: {tally}"));
    tally.errors.iter().for_each(|(error, count)| bed.say(format_args!("  {count} x {error}")));
    Ok(tally)
}
