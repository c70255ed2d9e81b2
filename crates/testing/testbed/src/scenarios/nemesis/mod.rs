//! Self-checking workloads under random faults of every kind. Everything is healed before the final reads.

mod fault;
mod workload;

use std::collections::BTreeMap;
use std::time::Instant;

use clap::builder::BoolishValueParser;
use clap::{ArgAction, ValueEnum, value_parser};

use self::fault::{Fault, Injector};
use self::workload::Workload;
use super::bed::Bed;
use crate::cluster::{Cluster, Node, Shape, capabilities};
use crate::error::{Error, Result};
use crate::load::Load;
use crate::system::{remove_file, wait};

/// No fault begins in this last part of a run.
const CALM_SECONDS: f64 = 10.0;

/// Run self-checking workloads while nodes, networks and disks fail (as root)
#[derive(clap::Args)]
#[group(skip)]
pub struct Arguments {
    /// bank, shop or the recorded workloads of `cairn workload`
    #[arg(long, env = "WORKLOADS", num_args = 1.., value_delimiter = ' ')]
    #[arg(default_value = "append bank set register causal g2 ddl-append")]
    workloads: Vec<Workload>,
    /// So many workloads share a run
    #[arg(long, env = "TOGETHER", default_value_t = 1, value_parser = value_parser!(u8).range(1..))]
    together: u8,
    /// Seconds of each run
    #[arg(long, env = "SECONDS_EACH", default_value_t = 120, value_parser = value_parser!(u32).range(1..))]
    seconds: u32,
    /// Repeat all runs so many times
    #[arg(long, env = "ROUNDS", default_value_t = 1)]
    rounds: u32,
    /// Clients of each workload
    #[arg(long, env = "CLIENTS", default_value_t = 3, value_parser = value_parser!(u32).range(1..=1000))]
    clients: u32,
    /// Pause of each client between two operations
    #[arg(long, env = "PAUSE_MS", default_value_t = 0)]
    pause_ms: u32,
    /// The faults to choose from [default: all]
    #[arg(long, env = "FAULTS", value_enum, num_args = 1.., value_delimiter = ' ')]
    faults: Vec<Fault>,
    #[arg(long, env = "NODES", default_value_t = 3, value_parser = value_parser!(Node).range(3..=9))]
    nodes: Node,
    /// With no, the nodes are on loopback and the network has no faults
    #[arg(long, env = "NETNS", default_value = "yes", value_name = "yes|no", action = ArgAction::Set)]
    #[arg(value_parser = BoolishValueParser::new(), hide_possible_values = true)]
    netns: bool,
    /// Size of each node's file system. With 0 they share this machine's, which neither fills up nor loses power
    #[arg(long, env = "DISKS", default_value_t = 2048, value_name = "MIB")]
    disks: u32,
    /// Keep the histories of valid runs too, with --out
    #[arg(long, env = "KEEP", value_parser = BoolishValueParser::new())]
    keep: bool,
}

struct Nemesis<'a> {
    bed: &'a Bed,
    arguments: &'a Arguments,
    cluster: Cluster,
    /// How often each fault was injected.
    counts: BTreeMap<Fault, u32>,
    /// The faults that this machine cannot inject, with the reason.
    unsupported: BTreeMap<Fault, String>,
    /// The faults whose turn has not come yet. It is refilled when it is empty.
    bag: Vec<Fault>,
    /// The resident memory of the largest node before each fault, in MiB.
    memory: Vec<f64>,
    verdicts: Vec<String>,
    invalid_histories: u32,
}

pub fn run(bed: &Bed, arguments: &Arguments) -> Result<()> {
    let shape = if arguments.netns { bed.networked_shape(arguments.nodes) } else { bed.shape(arguments.nodes) };
    let disk_mib = Some(arguments.disks.into()).filter(|mib| *mib > 0 && capabilities::power_loss().is_ok());
    let faults = if arguments.faults.is_empty() { Fault::value_variants() } else { &arguments.faults };
    let mut nemesis = Nemesis {
        bed,
        arguments,
        cluster: bed.start_varied(Shape { disk_mib, ..shape })?,
        counts: faults.iter().map(|fault| (*fault, 0)).collect(),
        unsupported: BTreeMap::new(),
        bag: Vec::new(),
        memory: Vec::new(),
        verdicts: Vec::new(),
        invalid_histories: 0,
    };
    let runs = (0..arguments.rounds).flat_map(|_| arguments.workloads.chunks(arguments.together.into()));
    let outcome = (1..).zip(runs).try_for_each(|(number, workloads)| nemesis.run_once(number, workloads));
    nemesis.summarize();
    outcome
}

/// Waits for a workload's check. Returns whether it has passed, and a line for the summary.
fn conclude(bed: &Bed, workload: Workload, load: Load) -> Result<(bool, String)> {
    let (error, tally) = match load.finish() {
        Ok(report) => match &report.verdict {
            Ok(_) => return Ok((true, format!("valid      {}", report.tally))),
            Err(error) => {
                println!("{report}");
                (error.clone(), report.tally.to_string())
            }
        },
        Err(Error::Workload(error)) => (error, String::new()),
        Err(error) => return Err(error),
    };
    bed.fail(format_args!("{workload}: {error}"));
    let verdict = if matches!(error, workloads::Error::Violation(_)) { "VIOLATION" } else { "NOT VALID" };
    Ok((false, format!("{verdict}  {tally}")))
}

impl Nemesis<'_> {
    fn run_once(&mut self, number: u64, workloads: &[Workload]) -> Result<()> {
        let (bed, arguments, seconds) = (self.bed, self.arguments, f64::from(self.arguments.seconds));
        let history = |workload: Workload| bed.dir().join(format!("{workload}.{number}.history"));
        let seed = bed.seed.wrapping_mul(1000).wrapping_add(number);
        workloads.iter().try_for_each(|workload| workload.init(&self.cluster))?;
        let start = |workload: &Workload| {
            workload.start(&self.cluster, arguments.clients, arguments.pause_ms, seed, history(*workload))
        };
        let loads = workloads.iter().map(start).collect::<Result<Vec<_>>>()?;
        bed.say(format_args!(
            "run {number}: {}",
            workloads.iter().map(Workload::to_string).collect::<Vec<_>>().join(" ")
        ));

        let began = Instant::now();
        while began.elapsed().as_secs_f64() < seconds - CALM_SECONDS
            && let Some(fault) = self.next_fault()
        {
            self.inject_and_heal(fault, workloads)?;
        }
        wait::seconds(seconds - began.elapsed().as_secs_f64())?;
        loads.iter().for_each(|load| load.stop());
        for (&workload, load) in workloads.iter().zip(loads) {
            let (is_valid, summary) = conclude(bed, workload, load)?;
            self.invalid_histories += u32::from(!is_valid);
            if is_valid && !arguments.keep {
                remove_file(&history(workload))?;
            }
            self.verdicts.push(format!("{workload:11} run {number:<3} {summary}"));
        }
        self.check_ranges()
    }

    fn next_fault(&mut self) -> Option<Fault> {
        if self.bag.is_empty() {
            self.bag = self.counts.keys().copied().filter(|fault| !self.unsupported.contains_key(fault)).collect();
        }
        self.bed.pick(&mut self.bag)
    }

    fn inject_and_heal(&mut self, fault: Fault, workloads: &[Workload]) -> Result<()> {
        let (bed, cluster) = (self.bed, &self.cluster);
        self.memory.push(
            cluster.shape.nodes().filter_map(|node| cluster.process(node).resident_mib().ok()).fold(0.0, f64::max),
        );
        let mut injector = Injector { bed, cluster, workloads, fault, may_be_dead: Vec::new() };
        match injector.inject() {
            Ok(has_happened) => *self.counts.entry(fault).or_default() += u32::from(has_happened),
            Err(Error::Unsupported(why)) => {
                self.unsupported.insert(fault, why);
                return cluster.heal();
            }
            Err(Error::Interrupted) => return Err(Error::Interrupted),
            Err(error) => bed.fail(format_args!("{fault}: {error}")),
        }
        cluster.heal()?;
        for node in cluster.shape.nodes().filter(|node| !injector.may_be_dead.contains(node)) {
            if !cluster.process(node).is_alive() {
                bed.fail(format_args!("node {node} ended by itself:{}", cluster.log_tail(node)));
            }
        }
        cluster.start(&cluster.nodes())?;
        bed.linger(2.0, 6.0)
    }

    /// After everything is healed, the ranges must have their replicas, and cover all keys without overlap.
    fn check_ranges(&self) -> Result<()> {
        const GAPS: &str = "SELECT count(*) FROM cairn.range_spans a
            WHERE end_key <> 'Max' AND (SELECT count(*) FROM cairn.range_spans b WHERE b.start_key = a.end_key) <> 1";
        for node in self.cluster.shape.nodes().filter(|node| !self.cluster.process(*node).is_alive()) {
            self.bed.fail(format_args!("node {node} ended by itself:{}", self.cluster.log_tail(node)));
        }
        self.cluster.until_replicated()?;
        self.bed.none("gaps or overlaps between ranges", self.cluster.session(1)?.value(GAPS)?);
        Ok(())
    }

    fn summarize(&self) {
        println!("\nVerdicts\n{}\n\nFaults", self.verdicts.join("\n"));
        for (fault, count) in &self.counts {
            match self.unsupported.get(fault) {
                Some(why) => println!("{fault:16} NOT DONE: {why}"),
                None if *count == 0 => println!("{fault:16} NOT DONE: its turn did not come, or it had no effect"),
                None => println!("{fault:16} {count}"),
            }
        }
        let sixths = self.memory.chunks(self.memory.len().div_ceil(6).max(1));
        let peaks: Vec<f64> = sixths.map(|samples| samples.iter().copied().fold(0.0, f64::max)).collect();
        println!("\nPeak memory of a node in each sixth of the faults: {peaks:.0?} MiB");
        self.bed.figure("invalid histories", self.invalid_histories.into(), "");
        self.bed.figure("faults", self.counts.values().sum::<u32>().into(), "");
        self.bed.figure("kinds of faults", self.counts.values().filter(|count| **count > 0).count() as f64, "");
        if let [first, .., last] = peaks[..] {
            self.bed.figure("peak memory of a node at the start", first, "MiB");
            self.bed.figure("peak memory of a node at the end", last, "MiB");
        }
    }
}
