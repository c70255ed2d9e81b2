//! What further nodes add to a cluster whose ranges are spread.
//!
//! Nodes that share a machine cannot show a higher rate. So the measure is processor time, which predicts the rate on
//! machines of their own as long as the processors are the limit.

use clap::value_parser;

use super::cost::{self, Counters};
use super::server::{Server, create_database};
use super::spread::{split_pgbench_tables, until_spread};
use super::transactions::{SELECT, SIMPLE_UPDATE};
use crate::cluster::{Cluster, Node};
use crate::error::{Context, Result};
use crate::load::Pgbench;
use crate::report::Role;
use crate::scenarios::bed::Bed;

const SCALE: u32 = 2;

/// Each of seven nodes can lead six of them.
const ACCOUNT_RANGES: u64 = 42;

/// The clients grow with the cluster, so that each node has as much work to batch.
const CLIENTS_PER_NODE: usize = 16;

/// Fills the caches of rows, routes and plans.
const WARM_UP_SECONDS: u32 = 1;

/// Measure the capacity of growing clusters for pgbench's reads and simple-update, with the tables in many ranges
///
/// Capacity is a single node's processor time for a transaction, divided by that of the busiest node of a cluster.
#[derive(clap::Args)]
#[group(skip)]
pub struct Arguments {
    /// Seconds of each measurement
    #[arg(long, default_value_t = 5, value_parser = value_parser!(u32).range(1..))]
    seconds: u32,
    /// The cluster grows from one node to this many, two at a time
    #[arg(long, default_value_t = 7, value_parser = value_parser!(Node).range(3..=15))]
    nodes: Node,
}

pub fn run(bed: &Bed, arguments: &Arguments) -> Result<()> {
    let mut cluster = bed.start_nodes(1)?;
    create_database(&cluster.shape.url(1))?;
    bed.record_role(Role::Ordinary);
    let first = Server::of_cairn(&cluster);
    Pgbench::initialize(&first.url(), SCALE)?;
    split_pgbench_tables(&first, ACCOUNT_RANGES)?;

    let mut single_node = [None; 2];
    for count in (1..arguments.nodes).step_by(2).chain([arguments.nodes]) {
        cluster.grow(count)?;
        until_spread(bed, &cluster)?;
        let column = format!("cluster of {count}");
        for ((name, flags), single_node) in [SELECT, SIMPLE_UPDATE].into_iter().zip(&mut single_node) {
            let row = format!("{name}, {column}");
            let cost = measure(&cluster, arguments.seconds, flags).context(&row)?;
            let all: f64 = cost.cpu_by_node.iter().sum();
            let busiest = cost.cpu_by_node.iter().copied().fold(0.0, f64::max);
            let capacity = *single_node.get_or_insert(busiest) / busiest;
            bed.say(format_args!("{row}: capacity {capacity:.2}, µs by node {:.0?}", cost.cpu_by_node));
            bed.record(format_args!("{name}, all nodes"), &column, all, "µs");
            bed.record(format_args!("{name}, busiest node"), &column, busiest, "µs");
            bed.record(format_args!("{name}, capacity"), &column, capacity, "");
            cost::report(bed, &row, &[cost]);
        }
    }
    Ok(())
}

fn measure(cluster: &Cluster, seconds: u32, flags: &str) -> Result<cost::Cost> {
    let (server, clients) = (Server::of_cairn(cluster), CLIENTS_PER_NODE * usize::from(cluster.shape.count));
    server.pgbench(WARM_UP_SECONDS, clients, flags, None)?;
    let before = Counters::read(cluster)?;
    let summaries = server.pgbench_summaries(seconds, clients, flags, None)?;
    let transactions: u64 = summaries.iter().map(|summary| summary.transactions).sum();
    Ok(Counters::read(cluster)?.cost_since(&before, transactions as f64))
}
