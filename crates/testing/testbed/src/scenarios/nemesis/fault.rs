//! The faults of a nemesis run. Each lasts for a random time, and the caller then heals the cluster.

use std::fmt::{self, Display};

use clap::ValueEnum;

use super::workload::Workload;
use crate::cluster::{Cluster, Node, Partition, SyncFault};
use crate::error::{Result, ensure};
use crate::scenarios::bed::Bed;
use crate::system::wait;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, ValueEnum)]
pub enum Fault {
    Kill,
    KillMajority,
    KillAll,
    Restart,
    Pause,
    PauseMajority,
    Isolate,
    OneWay,
    Bridge,
    Ring,
    Loss,
    Rate,
    Delay,
    Move,
    Split,
    Merge,
    Colocate,
    Drain,
    DiskSlow,
    DiskFail,
    DiskLow,
    DiskFull,
    PowerLoss,
    PowerLossAll,
}

impl Display for Fault {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.to_possible_value().unwrap_or_default().get_name())
    }
}

pub struct Injector<'a> {
    pub bed: &'a Bed,
    pub cluster: &'a Cluster,
    pub workloads: &'a [Workload],
    pub fault: Fault,
    /// The nodes that the fault may have ended.
    pub may_be_dead: Vec<Node>,
}

impl Injector<'_> {
    /// Returns false if the fault had no effect.
    pub fn inject(&mut self) -> Result<bool> {
        let (bed, cluster) = (self.bed, self.cluster);
        let victims = self.choose_victims();
        let node = victims[0];
        match self.fault {
            Fault::Kill | Fault::KillMajority | Fault::KillAll => self.crash(victims, Cluster::kill)?,
            Fault::PowerLoss | Fault::PowerLossAll => self.crash(victims, Cluster::lose_power)?,
            Fault::Restart => {
                self.say(format_args!("node {node}"));
                cluster.restart(&victims)?;
            }
            Fault::Pause | Fault::PauseMajority => {
                cluster.pause(&victims);
                self.hold(format_args!("nodes {victims:?}"), 2.0, 9.0)?;
            }
            Fault::Isolate => self.partition(Partition::Isolate { node })?,
            Fault::OneWay => self.partition(Partition::OneWay { from: node, to: victims[1] })?,
            Fault::Bridge => self.partition(Partition::Bridge { node })?,
            Fault::Ring => self.partition(Partition::Ring)?,
            Fault::Loss => self.degrade(bed.random(5..30), "% of the packets", Cluster::lose_packets)?,
            Fault::Rate => self.degrade(bed.random(200..2000), " kbit/s", Cluster::limit_rate)?,
            Fault::Delay => self.degrade(bed.random(20..220), " ms", Cluster::delay)?,
            Fault::Move => return self.move_leaders(),
            Fault::Split => return self.split(),
            Fault::Merge => return Ok(self.merge()),
            Fault::Colocate => return self.colocate(),
            Fault::Drain => return self.drain(node),
            Fault::DiskSlow => {
                let milliseconds = bed.random(50..1000);
                cluster.break_syncs(node, SyncFault::Delay { milliseconds })?;
                self.hold(format_args!("node {node}, {milliseconds} ms for each sync"), 5.0, 12.0)?;
            }
            Fault::DiskFail => return self.fail_syncs(node),
            Fault::DiskLow => self.fill_disk(node, bed.random(20..100))?,
            Fault::DiskFull => self.fill_disk(node, 0)?,
        }
        Ok(true)
    }

    fn choose_victims(&self) -> Vec<Node> {
        let mut nodes = self.cluster.nodes();
        let count = match self.fault {
            Fault::KillAll | Fault::PowerLossAll => nodes.len(),
            Fault::KillMajority | Fault::PauseMajority => nodes.len() / 2 + 1,
            Fault::OneWay => 2,
            _ => 1,
        };
        (0..count).filter_map(|_| self.bed.pick(&mut nodes)).collect()
    }

    fn say(&self, what: impl Display) {
        self.bed.say(format_args!("{}: {what}", self.fault));
    }

    /// Announces the fault, and lets it last for a random number of seconds.
    fn hold(&self, what: impl Display, shortest: f64, longest: f64) -> Result<()> {
        self.say(what);
        self.bed.linger(shortest, longest)
    }

    fn crash(&mut self, victims: Vec<Node>, crash: fn(&Cluster, &[Node]) -> Result<()>) -> Result<()> {
        self.may_be_dead = victims;
        crash(self.cluster, &self.may_be_dead)?;
        self.hold(format_args!("nodes {:?}", self.may_be_dead), 0.0, 6.0)
    }

    fn partition(&self, partition: Partition) -> Result<()> {
        self.cluster.partition(partition)?;
        self.hold(format_args!("{partition:?}"), 4.0, 12.0)
    }

    fn degrade(&self, amount: u32, unit: &str, apply: fn(&Cluster, u32) -> Result<()>) -> Result<()> {
        apply(self.cluster, amount)?;
        self.hold(format_args!("{amount}{unit}"), 5.0, 10.0)
    }

    fn fill_disk(&mut self, node: Node, mib_left: u64) -> Result<()> {
        self.may_be_dead.push(node);
        self.cluster.fill_disk(node, mib_left)?;
        self.hold(format_args!("node {node} has {mib_left} MiB left"), 5.0, 12.0)
    }

    /// After a failed sync a node cannot know what is durable, so it must stop.
    fn fail_syncs(&mut self, node: Node) -> Result<bool> {
        self.may_be_dead.push(node);
        self.cluster.break_syncs(node, SyncFault::Fail { from_call: 1 })?;
        self.say(format_args!("node {node}"));
        let has_stopped = || Ok((!self.cluster.process(node).is_alive()).then_some(()));
        wait::poll(6, has_stopped)?;
        let has_failed = self.cluster.has_failed_sync(node);
        ensure(
            !has_failed || wait::poll(5, has_stopped)?.is_some(),
            format_args!("node {node} went on after a failed sync"),
        )?;
        Ok(has_failed)
    }

    /// Runs a statement, which the cluster may refuse, and announces it if it has not.
    fn attempt(&self, sql: &str) -> bool {
        self.cluster.try_anywhere(sql).inspect(|_| self.say(sql)).is_some()
    }

    fn drain(&self, node: Node) -> Result<bool> {
        let is_drained = self.attempt(&format!("CALL cairn.drain_node({node})"));
        self.bed.linger(2.0, 5.0)?;
        // A request that has timed out may take effect too, and only a restart ends that for certain.
        self.cluster.restart(&[node])?;
        Ok(is_drained)
    }

    /// The oracle moves first, and then four random leaders.
    fn move_leaders(&self) -> Result<bool> {
        const MOVES: &str = "SELECT range_id, voter FROM cairn.ranges, unnest(voters) AS voter WHERE voter <> leader";
        let mut has_moved = false;
        for condition in [" AND range_id = 1", "", "", "", ""] {
            let mut moves = self.cluster.try_anywhere(&format!("{MOVES}{condition} ORDER BY 1, 2")).unwrap_or_default();
            if let Some(row) = self.bed.pick(&mut moves) {
                has_moved |= self.attempt(&format!("ALTER RANGE {} MOVE LEADER TO {}", row[0], row[1]));
            }
            wait::seconds(0.4)?;
        }
        Ok(has_moved)
    }

    fn split(&self) -> Result<bool> {
        let mut splits = self.workloads.iter().filter_map(|workload| workload.split(self.bed)).collect();
        Ok(self.bed.pick(&mut splits).is_some_and(|statement| self.attempt(&statement)))
    }

    /// Puts two tables into a colocation group and splits one of them, so that rows of the other move between busy ranges.
    fn colocate(&self) -> Result<bool> {
        let mut pairs = self.workloads.iter().map(|workload| workload.tables_to_colocate()).collect();
        let Some((table, target)) = self.bed.pick(&mut pairs) else { return Ok(false) };
        let is_declared = self.attempt(&format!("ALTER TABLE {table} SET (colocate_with = '{target}')"));
        let is_split = self.split()?;
        self.bed.linger(2.0, 5.0)?;
        Ok(is_declared && is_split)
    }

    /// Tries up to five ranges, because a merge is refused while rows are locked.
    fn merge(&self) -> bool {
        const RANGES: &str = "SELECT range_id FROM cairn.ranges WHERE range_id > 1 AND end_key <> 'Max' ORDER BY 1";
        let mut ranges = self.cluster.try_anywhere(RANGES).unwrap_or_default();
        (0..5)
            .filter_map(|_| self.bed.pick(&mut ranges))
            .any(|row| self.attempt(&format!("CALL cairn.merge_range({})", row[0])))
    }
}
