//! How soon new nodes take their share of a busy cluster's work.

use std::time::{Duration, Instant};

use clap::value_parser;

use super::cost::cpu_seconds_by_node;
use super::server::create_database;
use super::tpcc::Tpcc;
use crate::cluster::{Cluster, Node};
use crate::error::Result;
use crate::report::Role;
use crate::scenarios::bed::Bed;
use crate::system::wait;

const NODES_BEFORE: Node = 5;
const NODES_AFTER: Node = 7;

/// The busiest node's processor time, as a multiple of the mean, up to which the work counts as balanced.
const BALANCED: f64 = 1.3;

const PERIOD_SECONDS: f64 = 10.0;

/// One period proves nothing, because a node that receives replicas is busy too.
const BALANCED_PERIODS_MIN: u32 = 3;

const BAR_SECONDS: f64 = 180.0;

/// Let two nodes join five under TPC-C, and time how long the busiest works more than 1.3 times the mean
///
/// Work is the processor time of a node's process. Once the new nodes have started, the clients connect again and spread
/// over all nodes, as behind a load balancer. No transaction may fail, except by a conflict that a retry resolves.
#[derive(clap::Args)]
#[group(skip)]
pub struct Arguments {
    /// Seconds for which the five nodes work before the others join
    #[arg(long, default_value_t = 60)]
    warm: u32,
    /// Seconds after which the wait for a balance ends
    #[arg(long, default_value_t = 300, value_parser = value_parser!(u64).range(1..))]
    timeout: u64,
    #[command(flatten)]
    tpcc: Tpcc,
}

pub fn run(bed: &Bed, Arguments { warm, timeout, tpcc }: &Arguments) -> Result<()> {
    let mut cluster = bed.start_nodes(NODES_BEFORE)?;
    create_database(&cluster.shape.url(1))?;
    bed.record_role(Role::Ordinary);
    tpcc.init(&cluster)?;
    let first_clients = tpcc.start(&cluster)?;
    wait::seconds((*warm).into())?;

    let began = Instant::now();
    cluster.grow(NODES_AFTER)?;
    bed.say(first_clients.finish()?);
    let clients = tpcc.start(&cluster)?;
    let balanced_after = until_balanced(bed, &cluster, began, Duration::from_secs(*timeout))?;
    bed.say(clients.finish()?);
    bed.say(format_args!("no transaction has failed; {}", Tpcc::check(&cluster)?));
    match balanced_after {
        Some(time) => bed.time_bar("time until balanced", time, BAR_SECONDS),
        None => bed.fail(format_args!("the work was not balanced within {timeout} s")),
    }
    Ok(())
}

/// The time from `began` to the end of the first of several balanced periods in a row.
fn until_balanced(bed: &Bed, cluster: &Cluster, began: Instant, timeout: Duration) -> Result<Option<Duration>> {
    let (mut since, mut periods) = (None, 0);
    while periods < BALANCED_PERIODS_MIN && (periods > 0 || began.elapsed() < timeout) {
        let before = cpu_seconds_by_node(cluster)?;
        wait::seconds(PERIOD_SECONDS)?;
        let used: Vec<f64> =
            cpu_seconds_by_node(cluster)?.iter().zip(before).map(|(now, before)| now - before).collect();
        let busiest = used.iter().copied().fold(0.0, f64::max) * used.len() as f64 / used.iter().sum::<f64>();
        bed.say(format_args!("the busiest node has {busiest:.2} times the mean; seconds by node {used:.2?}"));
        (since, periods) = if busiest <= BALANCED { (since.or(Some(began.elapsed())), periods + 1) } else { (None, 0) };
    }
    Ok(since)
}
