//! How long the writes of a client at a healthy node are interrupted when another node fails.

use std::fmt;
use std::str::FromStr;
use std::time::Instant;

use clap::ValueEnum;
use workloads::{Tally, percentile};

use super::bed::{Bed, in_turn};
use crate::cluster::{Cluster, Node, Partition, SyncFault};
use crate::error::{Error, Result};
use crate::load::{Bank, Load, checked};
use crate::system::wait;

/// Writes count as resumed after so many transfers.
const TRANSFERS_TO_RESUME: u64 = 20;

/// An outage is measured up to this length.
const OUTAGE_MAX_SECONDS: u64 = 30;

/// Measure the write outage of a client that writes every 10 ms, when another node fails
#[derive(clap::Args)]
#[group(skip)]
pub struct Arguments {
    /// Each is FAULT-ROLE. Faults: kill, pause, one-way, disk-stall. The role of the node that fails: leader (of the data;
    /// the default), oracle, gateway (of a transaction that has locked the rows), or all three
    #[arg(long, num_args = 1.., value_delimiter = ' ')]
    #[arg(
        default_value = "kill-leader kill-oracle kill-gateway pause-leader pause-oracle pause-gateway one-way disk-stall"
    )]
    kinds: Vec<Kind>,
    /// Failures of each kind
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..))]
    tries: u32,
    /// Let so many nodes join and leave first
    #[arg(long, default_value_t = 0, value_parser = clap::value_parser!(Node).range(..=90))]
    gone: Node,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Fault {
    Kill,
    Pause,
    OneWay,
    DiskStall,
}

#[derive(Clone, Copy, PartialEq, Eq, ValueEnum)]
pub enum Role {
    Leader,
    Oracle,
    Gateway,
    All,
}

#[derive(Clone, Copy)]
pub struct Kind(pub Fault, pub Role);

impl FromStr for Kind {
    type Err = String;

    fn from_str(text: &str) -> std::result::Result<Kind, String> {
        let with_role =
            text.rsplit_once('-').and_then(|(fault, role)| Some((fault, Role::from_str(role, false).ok()?)));
        let (fault, role) = with_role.unwrap_or((text, Role::Leader));
        match Kind(Fault::from_str(fault, false)?, role) {
            Kind(Fault::OneWay | Fault::DiskStall, Role::Gateway | Role::All) => {
                Err("only a kill or a pause ends a gateway's transactions".to_owned())
            }
            kind => Ok(kind),
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [fault, role] = [self.0.to_possible_value(), self.1.to_possible_value()].map(Option::unwrap_or_default);
        write!(f, "{}-{}", fault.get_name(), role.get_name())
    }
}

pub fn run(bed: &Bed, arguments: &Arguments) -> Result<()> {
    let mut cluster = bed.start(bed.networked_shape(3))?;
    for node in 4..4 + arguments.gone {
        cluster.grow(node)?;
        cluster.decommission(node.into())?;
        cluster.stop(&[node])?;
    }
    for &kind in &arguments.kinds {
        let trials =
            Trials { bed, cluster: &cluster, bank: Bank::create(&cluster, 100, 1)?, clients: 1, rate: Some(100) };
        let outages = (0..arguments.tries).map(|round| Ok(trials.run(kind, in_turn(round))?.worst_outage));
        let mut outages = match outages.collect::<Result<Vec<_>>>() {
            Err(Error::Unsupported(why)) => {
                bed.skip(format!("{kind}: {why}"));
                continue;
            }
            outages => outages?,
        };
        outages.sort_unstable();
        trials.bank.audit(&cluster)?;
        let (median_bar, worst_bar) =
            if matches!(kind.0, Fault::Kill | Fault::Pause) { (1.0, 1.5) } else { (5.0, 5.0) };
        bed.time_bar(format_args!("{kind}, median of {}", outages.len()), percentile(&outages, 50), median_bar);
        bed.time_bar(format_args!("{kind}, worst of {}", outages.len()), percentile(&outages, 100), worst_bar);
    }
    Ok(())
}

/// Failures of one of the nodes 1 to 3, under the load of `clients` at another one.
pub struct Trials<'a> {
    pub bed: &'a Bed,
    pub cluster: &'a Cluster,
    pub bank: Bank,
    pub clients: u32,
    pub rate: Option<u32>,
}

impl Trials<'_> {
    /// Gives `victim` its role, makes it fail at a random moment, and brings it back.
    pub fn run(&self, kind @ Kind(fault, role): Kind, victim: Node) -> Result<Tally> {
        let Trials { bed, cluster, .. } = self;
        let (gateway, third) = (victim % 3 + 1, (victim + 1) % 3 + 1);
        let holder = |of: Role| u64::from(if role == of || role == Role::All { victim } else { third });
        let locker = matches!(role, Role::Gateway | Role::All).then(|| cluster.session(victim)).transpose()?;
        let load = self.arrange(gateway, holder(Role::Oracle), holder(Role::Leader))?;
        if let Some(session) = &locker {
            session
                .execute("BEGIN ISOLATION LEVEL READ COMMITTED; SELECT FROM bank_accounts FOR UPDATE SKIP LOCKED")?;
        }
        match fault {
            Fault::Kill => cluster.kill(&[victim])?,
            Fault::Pause => cluster.pause(&[victim]),
            Fault::OneWay => cluster.partition(Partition::OneWay { from: victim, to: gateway })?,
            Fault::DiskStall => cluster.break_syncs(victim, SyncFault::Delay { milliseconds: 30_000 })?,
        }
        let (failed_at, resumed) = (Instant::now(), load.acknowledged() + TRANSFERS_TO_RESUME);
        wait::poll(OUTAGE_MAX_SECONDS, || Ok((load.acknowledged() >= resumed).then_some(())))?;
        // The end of a lease or an election may still interrupt writes that went on at first.
        wait::seconds(2.0 - failed_at.elapsed().as_secs_f64())?;
        load.stop();
        drop(locker);

        cluster.heal()?;
        cluster.start(&[victim])?;
        let tally = checked(load.finish()?)?;
        bed.say(format_args!("{kind}, node {victim}: {tally}"));
        cluster.until_healthy(victim)?;
        Ok(tally)
    }

    /// Returns the load at a random moment at which the oracle and the data are led by the given nodes.
    fn arrange(&self, gateway: Node, oracle: u64, data: u64) -> Result<Load> {
        const LEADERS: &str = "SELECT leader FROM cairn.ranges ORDER BY range_id LIMIT 2";
        let Trials { bed, cluster, bank, .. } = self;
        wait::for_value("the leaders to stay in their places", 60, || {
            // The leader of range 1 keeps the pins in memory, so its own move loses them.
            cluster.pin_leaders("range_id = 1", oracle)?;
            cluster.pin_leaders("range_id = 1", oracle)?;
            cluster.pin_leaders("range_id > 1", data)?;
            let load = bank.start(cluster, &[gateway], self.clients, self.rate)?;
            bed.linger(0.3, 0.8)?;
            if cluster.try_anywhere(LEADERS).is_some_and(|rows| rows == [[oracle.to_string()], [data.to_string()]]) {
                return Ok(Some(load));
            }
            checked(load.finish()?).map(|_| None)
        })
    }
}
