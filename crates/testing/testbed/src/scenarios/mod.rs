//! Each scenario starts a cluster, does something to it under load, and compares its figures with their bars.
//!
//! Every scenario also fails if a node's log shows a panic. Scenarios are blocking code, in which every wait checks for
//! an interruption. Only the clients of the workloads are asynchronous, on their own threads.

mod bed;
mod bench;
mod branch;
mod damage;
mod encryption;
mod footprint;
mod hotkey;
mod nemesis;
mod outage;
mod regions;
mod restarts;
mod rewrite;
mod rollback;
mod scaling;
mod soak;
mod streams;
mod tls;
mod training;
mod transactions;
mod upgrade;
mod views;

use std::path::PathBuf;

use clap::value_parser;

use self::bed::Bed;
pub use self::bed::Options;
use crate::error::Result;

#[derive(clap::Subcommand)]
pub enum Scenario {
    Bench(bench::Arguments),
    Throughput(bench::throughput::Arguments),
    Nemesis(nemesis::Arguments),
    Soak(soak::Arguments),
    Outage(outage::Arguments),
    Syncs(damage::SyncsArguments),
    /// Flip a bit in a stopped node's files, or truncate one: no query may return a wrong result
    Flips {
        #[arg(long, default_value_t = 100)]
        rounds: u32,
    },
    /// Restart each of three nodes in turn, with clients at the others
    Rolling {
        #[arg(long, default_value_t = 30)]
        rounds: u32,
    },
    Upgrade(upgrade::Arguments),
    Rollback(rollback::Arguments),
    Encryption(encryption::Arguments),
    StreamUpgrade(streams::UpgradeArguments),
    Consumers(streams::ConsumersArguments),
    /// Move an insecure cluster to TLS node by node, and then replace its CA, under pgbench
    Tls,
    /// Grow from 1 to 3 to 5 nodes and shrink to 3, under 200 transfers a second
    Grow,
    /// Load data by COPY, 64 MiB at a time, beside a client that writes
    Load {
        #[arg(long, default_value_t = 2048, value_parser = value_parser!(u64).range(64..))]
        mib: u64,
    },
    Ranges(footprint::RangesArguments),
    Branch(branch::Arguments),
    Idle(footprint::IdleArguments),
    /// Measure the memory of an idle connection
    Connections {
        #[arg(long, default_value_t = 5000, value_parser = value_parser!(u32).range(1..))]
        count: u32,
    },
    Pgbench(transactions::PgbenchArguments),
    Views(views::Arguments),
    Groups(bench::groups::Arguments),
    /// Update one row while all three nodes read it
    Hotkey {
        #[arg(long, default_value_t = 30)]
        seconds: u64,
        /// Reads per second
        #[arg(long, default_value_t = 5000, value_parser = value_parser!(u32).range(3..))]
        reads: u32,
    },
    /// Run long statements, index builds, splits and leader transfers beside pgbench at READ COMMITTED: nothing may fail
    ReadCommitted {
        #[arg(long, default_value_t = 5, value_parser = value_parser!(u32).range(1..=1000))]
        scale: u32,
    },
    /// Count the message rounds, intents and timestamps of each kind of commit
    Rounds,
    Rewrite(rewrite::Arguments),
    Regions(regions::Arguments),
    /// Time CREATE TABLE, and change schemas from two nodes while pgbench runs on the third
    Ddl,
    /// Run the load whose profile guides scripts/pgo, on one node and then on three
    Training,
}

pub fn run(scenario: Scenario, options: Options, binary: PathBuf, base_port: Option<u16>) -> Result<()> {
    // A build needs the network, so it must precede the scenario, which finds the result in the cache.
    match &scenario {
        Scenario::Upgrade(arguments) => drop(arguments.previous.binary()?),
        Scenario::StreamUpgrade(arguments) => drop(arguments.old_binary()?),
        Scenario::Rollback(arguments) => drop(arguments.previous.binary()?),
        _ => {}
    }
    let default_port = match scenario {
        Scenario::Bench(_) => 25400,
        Scenario::Training => 31700,
        _ => 27400,
    };
    let bed = Bed::new(options, binary, base_port.unwrap_or(default_port))?;
    let outcome = match scenario {
        Scenario::Bench(arguments) => bench::run(&bed, &arguments),
        Scenario::Throughput(arguments) => bench::throughput::run(&bed, &arguments),
        Scenario::Nemesis(arguments) => nemesis::run(&bed, &arguments),
        Scenario::Soak(arguments) => soak::run(&bed, &arguments),
        Scenario::Outage(arguments) => outage::run(&bed, &arguments),
        Scenario::Syncs(arguments) => damage::syncs(&bed, &arguments),
        Scenario::Flips { rounds } => damage::flips(&bed, rounds),
        Scenario::Rolling { rounds } => restarts::rolling(&bed, rounds),
        Scenario::Upgrade(arguments) => upgrade::run(&bed, &arguments),
        Scenario::StreamUpgrade(arguments) => streams::upgrade(&bed, &arguments),
        Scenario::Consumers(arguments) => streams::consumers(&bed, &arguments),
        Scenario::Rollback(arguments) => rollback::run(&bed, &arguments),
        Scenario::Encryption(arguments) => encryption::run(&bed, &arguments),
        Scenario::Tls => tls::run(&bed),
        Scenario::Grow => scaling::grow(&bed),
        Scenario::Load { mib } => scaling::load(&bed, mib),
        Scenario::Ranges(arguments) => footprint::ranges(&bed, &arguments),
        Scenario::Branch(arguments) => branch::run(&bed, &arguments),
        Scenario::Idle(arguments) => footprint::idle(&bed, &arguments),
        Scenario::Connections { count } => footprint::connections(&bed, count),
        Scenario::Pgbench(arguments) => transactions::pgbench(&bed, &arguments),
        Scenario::Groups(arguments) => bench::groups::run(&bed, &arguments),
        Scenario::Views(arguments) => views::run(&bed, &arguments),
        Scenario::Hotkey { seconds, reads } => hotkey::run(&bed, seconds, reads),
        Scenario::ReadCommitted { scale } => transactions::read_committed(&bed, scale),
        Scenario::Rounds => transactions::rounds(&bed),
        Scenario::Rewrite(arguments) => rewrite::run(&bed, &arguments),
        Scenario::Regions(arguments) => regions::run(&bed, &arguments),
        Scenario::Ddl => transactions::ddl(&bed),
        Scenario::Training => training::run(&bed),
    };
    bed.conclude(outcome)
}
