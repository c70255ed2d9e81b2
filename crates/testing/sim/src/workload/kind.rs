//! The workloads of which each seed has one or two.

use std::fmt;
use std::str::FromStr;

use checker::append::{Generator, Sizes};
use checker::load::{Comments, Forks, Numbers, Parts, Registers, Sets, Skews, Upserts};
use workloads::history::{Append, Causal, G2, Isolation, LongFork, Monotonic, Register, Sequential, Set, Upsert};

use super::backups::Backups;
use super::branches;
use super::bulk;
use super::client::Interface;
use super::families::Families;
use super::feed::Feed;
use super::listen::Listen;
use super::migrations;
use super::notices::Notices;
use super::prepared::Prepared;
use super::queue::Queue;
use super::recorder::{Recorded, Recorder};
use super::regions::Regions;
use super::replicas;
use super::reports::Reports;
use super::residency;
use super::revocations::Revocations;
use super::rewrites;
use super::scripted::Scripted;
use super::sequence::Sequence;
use super::serials::Serials;
use super::slot::Slot;
use super::tenants;
use super::triggers::Triggers;
use super::undated::Undated;
use super::vectors;
use super::views;
use crate::{Random, World};

/// The workloads that record a history.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum History {
    Append,
    Register,
    Set,
    LongFork,
    Causal,
    G2,
    Monotonic,
    Sequential,
    Upsert,
}

impl History {
    pub const ALL: [History; 9] = [
        History::Append,
        History::Register,
        History::Set,
        History::LongFork,
        History::Causal,
        History::G2,
        History::Monotonic,
        History::Sequential,
        History::Upsert,
    ];

    fn name(self, interface: Interface) -> &'static str {
        let sql_name = match self {
            History::Append => "sql-append",
            History::Register => "sql-register",
            History::Set => "sql-set",
            History::LongFork => "sql-longfork",
            History::Causal => "sql-causal",
            History::G2 => "sql-g2",
            History::Monotonic => "sql-monotonic",
            History::Sequential => "sql-sequential",
            History::Upsert => "sql-upsert",
        };
        match interface {
            Interface::KeyValue => sql_name.trim_start_matches("sql-"),
            Interface::Sql => sql_name,
        }
    }

    /// Chooses one or two. Append finds the most anomalies, so half of all seeds have it.
    fn draw(random: &mut Random) -> Vec<History> {
        let others = &History::ALL[1..];
        let other = *random.pick(others).expect("there are others");
        match random.below(4) {
            0 => vec![History::Append],
            1 => vec![History::Append, other],
            2 => vec![other],
            _ => {
                let more = *random.pick(others).expect("there are others");
                if more == other { vec![other] } else { vec![other, more] }
            }
        }
    }

    fn prepare(self, interface: Interface, world: &World, random: &mut Random) -> Box<dyn Recorded> {
        let name = self.name(interface);
        match self {
            History::Append => {
                let isolation = match random.below(8) {
                    0 => Isolation::ReadCommitted,
                    1 => Isolation::RepeatableRead,
                    _ => Isolation::Serializable,
                };
                let (keys, appends_max) = (random.between(4, 12) as u32, random.between(8, 64) as u32);
                let generator = Generator::new(Sizes { keys, steps_max: 4, appends_max });
                Recorder::boxed(world, name, interface, Append { isolation }, generator)
            }
            History::Register => Recorder::boxed(world, name, interface, Register, Registers::default()),
            History::Set => Recorder::boxed(world, name, interface, Set, Sets::default()),
            History::LongFork => Recorder::boxed(world, name, interface, LongFork, Forks::default()),
            History::Causal => Recorder::boxed(world, name, interface, Causal, Comments::default()),
            History::G2 => Recorder::boxed(world, name, interface, G2, Skews::default()),
            History::Monotonic => Recorder::boxed(world, name, interface, Monotonic, Numbers),
            History::Sequential => Recorder::boxed(world, name, interface, Sequential, Parts::default()),
            History::Upsert => Recorder::boxed(world, name, interface, Upsert, Upserts::default()),
        }
    }
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Kind {
    History(History, Interface),
    Families,
    Notices,
    Queue,
    Sequence,
    Listen,
    Triggers,
    Backups,
    Reports,
    Bulk,
    Feed,
    Views,
    Migrations,
    Rewrites,
    Slot,
    Vectors,
    Regions,
    Prepared,
    Branches,
    Replicas,
    Residency,
    Revocations,
    Serials,
    Tenants,
    Undated,
}

impl Kind {
    /// Workloads that check their invariants as they run, and record no history. They are listed in pairs.
    pub const WATCHED: [Kind; 6] =
        [Kind::Families, Kind::Notices, Kind::Queue, Kind::Sequence, Kind::Listen, Kind::Triggers];

    /// Workloads that only some seeds have, each with its share of them. `Bulk` is rare because it is slow.
    const OCCASIONAL: &[(Kind, f64)] = &[
        (Kind::Backups, 0.25),
        (Kind::Reports, 0.2),
        (Kind::Bulk, 0.04),
        (Kind::Feed, 0.2),
        (Kind::Migrations, 0.15),
        (Kind::Slot, 0.15),
        (Kind::Regions, 0.3),
        (Kind::Prepared, 0.3),
        (Kind::Vectors, 0.1),
        (Kind::Branches, 0.15),
        (Kind::Views, 0.15),
        (Kind::Rewrites, 0.15),
        (Kind::Revocations, 0.15),
        (Kind::Serials, 0.25),
        (Kind::Tenants, 0.25),
        (Kind::Undated, 0.2),
    ];

    pub fn name(self) -> &'static str {
        match self {
            Kind::History(history, interface) => history.name(interface),
            Kind::Families => "families",
            Kind::Notices => "notices",
            Kind::Queue => "queue",
            Kind::Sequence => "sequence",
            Kind::Listen => "listen",
            Kind::Triggers => "triggers",
            Kind::Backups => "backups",
            Kind::Reports => "reports",
            Kind::Bulk => "bulk",
            Kind::Branches => "branches",
            Kind::Feed => "feed",
            Kind::Views => "views",
            Kind::Migrations => "migrations",
            Kind::Rewrites => "rewrites",
            Kind::Slot => "slot",
            Kind::Vectors => "vectors",
            Kind::Regions => "regions",
            Kind::Prepared => "prepared",
            Kind::Replicas => "replicas",
            Kind::Residency => "residency",
            Kind::Revocations => "revocations",
            Kind::Serials => "serials",
            Kind::Tenants => "tenants",
            Kind::Undated => "undated",
        }
    }

    /// Chooses one or two workloads with a history, and one of each pair of the others.
    pub(crate) fn draw(random: &mut Random, interface: Interface) -> Vec<Kind> {
        let mut drawn: Vec<Kind> =
            History::draw(random).into_iter().map(|history| Kind::History(history, interface)).collect();
        drawn.extend(Kind::WATCHED.chunks(2).filter_map(|pair| random.pick(pair)));
        drawn.extend(Kind::OCCASIONAL.iter().filter(|(_, share)| random.chance(*share)).map(|(kind, _)| *kind));
        drawn
    }

    /// Creates the workload. Its clients can start after [`Recorded::set_up`].
    pub fn prepare(self, world: &World, random: &mut Random) -> Box<dyn Recorded> {
        match self {
            Kind::History(history, interface) => history.prepare(interface, world, random),
            Kind::Families => Families::boxed(world),
            Kind::Notices => Notices::boxed(world),
            Kind::Queue => Queue::boxed(world),
            Kind::Sequence => Sequence::boxed(world),
            Kind::Listen => Listen::boxed(world),
            Kind::Triggers => Triggers::boxed(world),
            Kind::Backups => Backups::boxed(world),
            Kind::Reports => Reports::boxed(world),
            Kind::Bulk => Scripted::boxed(world, &bulk::BULK),
            Kind::Branches => Scripted::boxed(world, &branches::BRANCHES),
            Kind::Feed => Feed::boxed(world),
            Kind::Views => Scripted::boxed(world, &views::VIEWS),
            Kind::Migrations => Scripted::boxed(world, &migrations::MIGRATIONS),
            Kind::Rewrites => Scripted::boxed(world, &rewrites::REWRITES),
            Kind::Slot => Slot::boxed(world),
            Kind::Vectors => Scripted::boxed(world, &vectors::VECTORS),
            Kind::Regions => Regions::boxed(world),
            Kind::Prepared => Prepared::boxed(world),
            Kind::Replicas => Scripted::boxed(world, &replicas::REPLICAS),
            Kind::Residency => Scripted::boxed(world, &residency::RESIDENCY),
            Kind::Revocations => Revocations::boxed(world),
            Kind::Serials => Serials::boxed(world),
            Kind::Tenants => Scripted::boxed(world, &tenants::TENANTS),
            Kind::Undated => Undated::boxed(world),
        }
    }
}

impl fmt::Display for Kind {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Kind {
    type Err = String;

    fn from_str(name: &str) -> Result<Kind, String> {
        let occasional = || Kind::OCCASIONAL.iter().map(|(kind, _)| *kind);
        let through = |interface| History::ALL.map(|history| Kind::History(history, interface));
        let histories = || [Interface::KeyValue, Interface::Sql].into_iter().flat_map(through);
        let all = || histories().chain(Kind::WATCHED).chain(occasional()).chain([Kind::Replicas, Kind::Residency]);
        all().find(|kind| kind.name() == name).ok_or_else(|| {
            let names: Vec<&str> = all().map(Kind::name).collect();
            format!("there are {}", names.join(", "))
        })
    }
}
