//! What further nodes add to a small, busy database with the default settings.
//!
//! Nodes that share a machine cannot show a higher rate. So the measure is processor time, which predicts the rate on
//! machines of their own as long as the processors are the limit.

use clap::value_parser;

use super::cost::{self, Cost, Counters};
use super::server::{Server, create_database};
use super::tpcc::Tpcc;
use super::transactions::{SELECT, SIMPLE_UPDATE};
use crate::cluster::{Cluster, Node};
use crate::error::{Context, Result};
use crate::load::Pgbench;
use crate::report::Role;
use crate::scenarios::bed::Bed;
use crate::system::wait;

const SCALE: u32 = 2;

/// pgbench's clients grow with the cluster, so that each node has as much work to batch.
const CLIENTS_PER_NODE: usize = 16;

/// A single node has only to fill its caches of rows, routes and plans.
const SINGLE_NODE_WARM_UP_SECONDS: u32 = 1;

/// Measure the capacity of growing clusters for pgbench's reads and simple-update, and for TPC-C
///
/// Capacity is a single node's processor time for a transaction, divided by that of the busiest node of a cluster. No
/// range is split or moved by hand.
#[derive(clap::Args)]
#[group(skip)]
pub struct Arguments {
    /// Seconds of each measurement
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u32).range(1..))]
    seconds: u32,
    /// Seconds for which each workload runs before it is measured, so that the cluster adapts to it
    #[arg(long, default_value_t = 60, value_parser = value_parser!(u32).range(1..))]
    warm: u32,
    /// The cluster grows from one node to this many, two at a time
    #[arg(long, default_value_t = 9, value_parser = value_parser!(Node).range(3..=15))]
    nodes: Node,
    #[command(flatten)]
    tpcc: Tpcc,
}

struct Measurement {
    cost: Cost,
    /// The percentage of the writing transactions that committed in one range.
    in_one_range: f64,
    /// For each transaction.
    intents: f64,
}

pub fn run(bed: &Bed, Arguments { seconds, warm, nodes, tpcc }: &Arguments) -> Result<()> {
    let mut cluster = bed.start_nodes(1)?;
    create_database(&cluster.shape.url(1))?;
    bed.record_role(Role::Ordinary);
    Pgbench::initialize(&Server::of_cairn(&cluster).url(), SCALE)?;
    tpcc.init(&cluster)?;

    let mut single_node = [None; 3];
    for count in (1..*nodes).step_by(2).chain([*nodes]) {
        cluster.grow(count)?;
        let warm = if count == 1 { SINGLE_NODE_WARM_UP_SECONDS } else { *warm };
        let [of_pgbench @ .., of_tpcc] = &mut single_node;
        for ((name, flags), single_node) in [SELECT, SIMPLE_UPDATE].into_iter().zip(of_pgbench) {
            let measurement = measure_pgbench(&cluster, flags, warm, *seconds).context(name)?;
            report(bed, name, count, measurement, single_node);
        }
        report(bed, "tpcc", count, measure_tpcc(&cluster, tpcc, warm, *seconds).context("tpcc")?, of_tpcc);
    }
    bed.say(Tpcc::check(&cluster)?);
    Ok(())
}

/// `single_node` keeps the time of the workload's first measurement.
fn report(bed: &Bed, name: &str, count: Node, measurement: Measurement, single_node: &mut Option<f64>) {
    let Measurement { cost, in_one_range, intents } = measurement;
    let column = format!("cluster of {count}");
    let row = format!("{name}, {column}");
    let all: f64 = cost.cpu_by_node.iter().sum();
    let busiest = cost.cpu_by_node.iter().copied().fold(0.0, f64::max);
    let capacity = *single_node.get_or_insert(busiest) / busiest;
    bed.say(format_args!("{row}: capacity {capacity:.2}, µs by node {:.0?}", cost.cpu_by_node));
    bed.record(format_args!("{name}, all nodes"), &column, all, "µs");
    bed.record(format_args!("{name}, busiest node"), &column, busiest, "µs");
    bed.record(format_args!("{name}, capacity"), &column, capacity, "");
    if name != SELECT.0 {
        println!("  {in_one_range:.0}% of the commits in one range, {intents:.2} intents");
        bed.record(format_args!("{name}, commits in one range"), &column, in_one_range, "%");
        bed.record(format_args!("{name}, intents"), &column, intents, "");
    }
    cost::report(bed, &row, &[cost]);
}

fn measure_pgbench(cluster: &Cluster, flags: &str, warm: u32, seconds: u32) -> Result<Measurement> {
    let (server, clients) = (Server::of_cairn(cluster), CLIENTS_PER_NODE * usize::from(cluster.shape.count));
    server.pgbench(warm, clients, flags, None)?;
    measure(cluster, || {
        Ok(server.pgbench_summaries(seconds, clients, flags, None)?.iter().map(|summary| summary.transactions).sum())
    })
}

fn measure_tpcc(cluster: &Cluster, tpcc: &Tpcc, warm: u32, seconds: u32) -> Result<Measurement> {
    let load = tpcc.start(cluster)?;
    wait::seconds(warm.into())?;
    let measurement = measure(cluster, || {
        let before = load.acknowledged();
        wait::seconds(seconds.into())?;
        Ok(load.acknowledged() - before)
    });
    load.finish().and(measurement)
}

/// `work` returns the number of its transactions.
fn measure(cluster: &Cluster, work: impl FnOnce() -> Result<u64>) -> Result<Measurement> {
    let ([one_before, several_before, intents_before], before) = (commit_counts(cluster)?, Counters::read(cluster)?);
    let transactions = work()? as f64;
    let cost = Counters::read(cluster)?.cost_since(&before, transactions);
    let [one, several, intents] = commit_counts(cluster)?;
    let (one, several, intents) = (one - one_before, several - several_before, intents - intents_before);
    Ok(Measurement { cost, in_one_range: 100.0 * one / (one + several), intents: intents / transactions })
}

/// The commits in one range, those in several, and the intents.
fn commit_counts(cluster: &Cluster) -> Result<[f64; 3]> {
    let commits = |kind: &str| cluster.counter(&format!("txn_commits_{kind}"));
    let several = commits("colocated")? + commits("one_round")? + commits("two_rounds")?;
    Ok([commits("one_range")?, several, cluster.counter("txn_intents")?])
}
