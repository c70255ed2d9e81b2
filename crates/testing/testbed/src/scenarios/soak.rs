//! Repeated crashes under the bank or the shop.

use std::time::{Duration, Instant};

use workloads::shop;

use super::bed::{Bed, in_turn};
use super::outage::{Fault, Kind, Role, Trials};
use crate::cluster::{Cluster, Node, Shape, capabilities};
use crate::error::{Context, Result};
use crate::load::{self, Bank, Load, checked};
use crate::system::wait;

const ACCOUNTS: u32 = 200;

/// Crash nodes again and again: no acknowledged commit may be lost
#[derive(clap::Args)]
#[group(skip)]
pub struct Arguments {
    #[arg(long, env = "MODE", value_enum, default_value_t = Mode::Leaders)]
    mode: Mode,
    #[arg(long, env = "ROUNDS", default_value_t = 20)]
    rounds: u32,
    /// Transfers per second [default: as many as possible]
    #[arg(long, env = "RATE", value_parser = clap::value_parser!(u32).range(1..))]
    rate: Option<u32>,
}

#[derive(Clone, Copy, clap::ValueEnum)]
enum Mode {
    /// Kill the leader of the data and that of the oracle in turn
    Leaders,
    /// Kill all three nodes at once
    All,
    /// All three nodes lose power, and what they have not synced (as root)
    Power,
    /// Kill one node after the other during a flash sale with 64 clients
    Shop,
}

pub fn run(bed: &Bed, arguments: &Arguments) -> Result<()> {
    match arguments.mode {
        Mode::Leaders => kill_leaders(bed, arguments),
        Mode::All => crash_all(bed, arguments, &bed.start_varied(bed.shape(3))?, Cluster::kill),
        Mode::Power => {
            capabilities::power_loss().or_unsupported("this machine cannot simulate a power loss")?;
            crash_all(
                bed,
                arguments,
                &bed.start_varied(Shape { disk_mib: Some(2048), ..bed.shape(3) })?,
                Cluster::lose_power,
            )
        }
        Mode::Shop => flash_sale(bed, arguments.rounds),
    }
}

fn kill_leaders(bed: &Bed, &Arguments { rounds, rate, .. }: &Arguments) -> Result<()> {
    let cluster = bed.start_varied(bed.shape(3))?;
    let trials = Trials { bed, cluster: &cluster, bank: Bank::create(&cluster, ACCOUNTS, 1)?, clients: 4, rate };
    let (mut worst, mut transfers) = (Duration::ZERO, 0);
    for round in 0..rounds {
        let role = if round % 2 == 0 { Role::Leader } else { Role::Oracle };
        let tally = trials.run(Kind(Fault::Kill, role), in_turn(round))?;
        worst = worst.max(tally.worst_outage);
        transfers += tally.acknowledged;
    }
    bed.say(trials.bank.audit(&cluster)?);
    bed.figure("transfers, none of them lost", transfers as f64, "");
    bed.time_bar("worst write outage", worst, 5.0);
    Ok(())
}

fn crash_all(
    bed: &Bed,
    arguments: &Arguments,
    cluster: &Cluster,
    crash: fn(&Cluster, &[Node]) -> Result<()>,
) -> Result<()> {
    let (bank, nodes) = (Bank::create(cluster, ACCOUNTS, 1)?, cluster.nodes());
    let (mut slowest, mut all_transfers) = (Duration::ZERO, 0);
    for round in 1..=arguments.rounds {
        let load = bank.start(cluster, &[1], 8, arguments.rate)?;
        bed.linger(1.0, 2.0)?;
        crash(cluster, &nodes)?;
        load.stop();
        let began = Instant::now();
        cluster.start(&nodes)?;
        let took = began.elapsed();
        slowest = slowest.max(took);
        let transfers = checked(load.finish()?)?.acknowledged;
        all_transfers += transfers;
        bed.say(format_args!("round {round}: back in {:.1} s, with all of {transfers} transfers", took.as_secs_f64()));
    }
    bed.say(bank.audit(cluster)?);
    bed.figure("transfers, none of them lost", all_transfers as f64, "");
    bed.time_bar("slowest recovery", slowest, 10.0);
    Ok(())
}

fn flash_sale(bed: &Bed, rounds: u32) -> Result<()> {
    let cluster = bed.start_varied(bed.shape(3))?;
    let (servers, options) =
        (load::servers(&cluster, &cluster.nodes())?, shop::Options { clients: 64, seed: bed.seed });
    load::init(shop::init(&servers, shop::Size { items: 20, stock: 500, customers: 1000 }))?;
    let load = Load::start(async move |control| shop::run(&servers, options, control).await)?;
    for victim in (0..rounds).map(in_turn) {
        wait::seconds(4.0)?;
        cluster.kill(&[victim])?;
        wait::seconds(3.0)?;
        cluster.start(&[victim])?;
        bed.say(format_args!("killed and restarted node {victim}"));
    }
    let report = load.finish()?;
    bed.say(&report);
    bed.figure("acknowledged operations", report.tally.acknowledged as f64, "");
    Ok(report.verdict.map(drop)?)
}
