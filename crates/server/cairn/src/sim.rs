//! `cairn sim`: the simulated cluster from the command line.
//!
//! `--seed` prints the events of one seed. `--seeds` stops at the first violation and prints the command that reproduces it.
//! Each seed runs twice, and both runs must have the same trace. A seed that completes too little work also fails, because it
//! would pass every check without testing anything.

mod totals;
mod watchdog;

use std::collections::BTreeMap;
use std::io::IsTerminal;
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::sync::mpsc;
use std::thread;
use std::time::{Duration, Instant};

use indicatif::{ProgressBar, ProgressDrawTarget, ProgressStyle};
use sim::workload::Kind;
use sim::{SimOptions, SimReport, simulate, simulate_twice};
use totals::Totals;
use watchdog::Unfinished;

use crate::verb::Failure;

/// The processor time that a run may take for each simulated minute: about a hundred times what is usual.
const PROCESSOR_TIME_MAX: Duration = Duration::from_secs(300);

/// Simulate a whole cluster with faults in one thread, from a seed
#[derive(clap::Args)]
pub struct Arguments {
    /// Run this seed only, and print what happened
    #[arg(long, conflicts_with_all = ["seeds", "first", "jobs"])]
    seed: Option<u64>,
    /// Run this many seeds from --first on
    #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u64).range(1..))]
    seeds: u64,
    /// The first seed
    #[arg(long, default_value_t = 1)]
    first: u64,
    /// Simulated minutes under faults per seed
    #[arg(long, default_value_t = 1.0)]
    minutes: f64,
    /// Seeds at a time [default: one per core]
    #[arg(long)]
    jobs: Option<NonZeroUsize>,
    /// With --seed: print what is logged, as `sim=trace,ranges=debug`, to standard error
    #[arg(long, value_name = "FILTER", requires = "seed")]
    log: Option<String>,
    /// Apply a mutation of docs/internals/sabotage.md, to test that the simulator detects it
    #[cfg(feature = "sabotage")]
    #[arg(long, value_name = "MUTATION", hide = true)]
    sabotage: Option<String>,
    /// The recorded workloads to run beside the standard ones: append, register, set, longfork, causal, g2, monotonic,
    /// sequential, upsert, families, notices, queue, sequence, listen, triggers, backups, reports, bulk, feed, slot, prepared,
    /// migrations, regions, rewrites, branches, views, vectors, replicas, residency, revocations, serials, tenants, undated; several with commas. The first
    /// nine run through SQL with the prefix `sql-` [default: two or three, chosen by the seed]
    #[arg(long, value_name = "NAME", value_delimiter = ',')]
    workload: Vec<Kind>,
    /// With --seed: after a violation, write the recorded histories into this folder, for `cairn workload check-history`
    #[arg(long, value_name = "DIR", requires = "seed")]
    histories: Option<PathBuf>,
    /// With --seed: inject only these faults of the seed, by index
    #[arg(long, value_name = "NUMBER", value_delimiter = ',', requires = "seed")]
    faults: Option<Vec<u64>>,
    /// Disable the `buggify!` points
    #[arg(long)]
    tame: bool,
    /// With --seed: after a violation, find a minimal set of faults that reproduces it
    #[arg(long, requires = "seed")]
    shrink: bool,
    /// Run each seed once only: faster, but determinism is not checked
    #[arg(long)]
    once: bool,
    /// Continue after a failing seed, and report each one
    #[arg(long, conflicts_with = "seed")]
    keep_going: bool,
}

pub fn run(mut arguments: Arguments) -> Result<(), Failure> {
    if !(arguments.minutes.is_finite() && arguments.minutes > 0.0 && arguments.minutes < 1e6) {
        return Err(Failure::new("--minutes takes a number above 0"));
    }
    if !sim::SEEDS_REPLAY {
        eprintln!(
            "cairn: this binary was built without RUSTFLAGS=\"--cfg tokio_unstable\", so seeds do not replay exactly and each runs once. `make build` in a checkout sets the flag."
        );
        arguments.once = true;
    }
    quiet_panics();
    match arguments.seed {
        Some(seed) if arguments.shrink => shrink(&arguments, seed),
        Some(seed) => one(&arguments, seed),
        None => many(&arguments),
    }
}

/// A panic in a simulated process is a violation, or the expected end of a replica. The report
/// lists both. `--log sim=debug` shows each.
fn quiet_panics() {
    std::panic::set_hook(Box::new(|panic| tracing::debug!(target: "sim", "{panic}")));
}

impl Arguments {
    fn options(&self, seed: u64) -> SimOptions {
        let duration = Duration::from_secs_f64(self.minutes * 60.0);
        let workloads = (!self.workload.is_empty()).then(|| self.workload.clone());
        let only_faults = self.faults.as_ref().map(|faults| faults.iter().copied().collect());
        let (wild, sabotage) = (!self.tame, self.sabotage());
        SimOptions { duration, workloads, only_faults, wild, sabotage, ..SimOptions::new(seed) }
    }

    fn simulator(&self) -> fn(&SimOptions) -> SimReport {
        if self.once { simulate } else { simulate_twice }
    }

    /// Runs a seed under the watchdog.
    fn simulate_watched(&self, seed: u64) -> Result<SimReport, Failure> {
        let (simulator, options) = (self.simulator(), self.options(seed));
        let limit = PROCESSOR_TIME_MAX.mul_f64(self.minutes.max(1.0)) * self.runs_per_seed();
        watchdog::run(limit, move || simulator(&options)).map_err(|unfinished| {
            let (again, seconds) = (self.again(seed), limit.as_secs());
            Failure::new(match unfinished {
                Unfinished::Panicked => format!("the simulator itself fails in `{again}`"),
                Unfinished::Spinning => format!(
                    "seed {seed} has not ended after {seconds} s of processor time; a task may spin: run `{again}` in a debugger"
                ),
                Unfinished::Blocked => format!("seed {seed} has stopped without ending: run `{again}` in a debugger"),
            })
        })
    }

    #[cfg(feature = "sabotage")]
    fn sabotage(&self) -> Option<&'static str> {
        self.sabotage.clone().map(|mutation| &*mutation.leak())
    }

    #[cfg(not(feature = "sabotage"))]
    fn sabotage(&self) -> Option<&'static str> {
        None
    }

    /// The command that reproduces a seed.
    fn again(&self, seed: u64) -> String {
        let minutes = if self.minutes == 1.0 { String::new() } else { format!(" --minutes {}", self.minutes) };
        let sabotage = self.sabotage().map_or_else(String::new, |mutation| format!(" --sabotage {mutation}"));
        let names: Vec<&str> = self.workload.iter().map(|kind| kind.name()).collect();
        let workload = if names.is_empty() { String::new() } else { format!(" --workload {}", names.join(",")) };
        let tame = if self.tame { " --tame" } else { "" };
        format!("cairn sim --seed {seed}{minutes}{workload}{sabotage}{tame}")
    }

    /// Fails with one sentence if the run found a violation or did too little.
    fn verdict(&self, report: &SimReport) -> Result<(), Failure> {
        let seed = report.options.seed;
        if let Some(first) = report.violations.first() {
            return Err(Failure::new(format!("seed {seed} violates {first}; repeat it with `{}`", self.again(seed))));
        }
        match report.too_thin() {
            Some(why) => {
                Err(Failure::new(format!("seed {seed} did too little work: {why}; see `{}`", self.again(seed))))
            }
            None => Ok(()),
        }
    }
}

fn one(arguments: &Arguments, seed: u64) -> Result<(), Failure> {
    if let Some(filter) = &arguments.log {
        let filter = tracing_subscriber::EnvFilter::try_new(filter)?;
        tracing_subscriber::fmt()
            .with_env_filter(filter)
            .without_time()
            .with_ansi(std::io::stderr().is_terminal())
            .with_writer(std::io::stderr)
            .init();
    }
    let begin = Instant::now();
    let report = arguments.simulator()(&arguments.options(seed));
    let (events, what) = match report.is_clean() {
        true => (&report.milestones, "faults and processes"),
        false => (&report.last_events, "the last events"),
    };
    println!("{what}:");
    for event in events {
        println!("{event}");
    }
    println!("\n{report}\n");
    if let Some(folder) = &arguments.histories {
        std::fs::create_dir_all(folder)?;
        for (name, history) in &report.histories {
            std::fs::write(folder.join(format!("{name}.history")), history)?;
        }
    }
    let mut totals = Totals::default();
    totals.add(&report);
    totals.print(begin.elapsed(), arguments.runs_per_seed());
    arguments.verdict(&report)
}

impl Arguments {
    fn runs_per_seed(&self) -> u32 {
        if self.once { 1 } else { 2 }
    }

    fn jobs(&self) -> usize {
        let cores = || thread::available_parallelism().map_or(1, NonZeroUsize::get);
        self.jobs.map_or_else(cores, NonZeroUsize::get)
    }
}

/// Repeats a failing seed with fewer and fewer faults.
fn shrink(arguments: &Arguments, seed: u64) -> Result<(), Failure> {
    let print = |report: &SimReport| {
        let first = report.violations.first().map(ToString::to_string).unwrap_or_default();
        let what: String = first.lines().next().unwrap_or_default().chars().take(120).collect();
        let wild = if report.options.wild { "" } else { ", tame" };
        println!("{} faults{wild}: {what}", report.faults.len());
    };
    let Some(shrunk) = sim::shrink(&arguments.options(seed), print) else {
        println!("seed {seed} has no violation");
        return Ok(());
    };
    let report = &shrunk.report;
    println!("\nafter {} runs no fault can be left out:", shrunk.runs);
    for event in &report.milestones {
        println!("{event}");
    }
    let mut numbers: Vec<String> = report.faults.iter().map(|(number, _)| number.to_string()).collect();
    if numbers.is_empty() {
        numbers.push("0".to_owned());
    }
    let tame = if report.options.wild || arguments.tame { "" } else { " --tame" };
    let again = format!("{}{tame} --faults {}", arguments.again(seed), numbers.join(","));
    Err(Failure::new(format!("repeat it with `{again}`")))
}

fn many(arguments: &Arguments) -> Result<(), Failure> {
    let begin = Instant::now();
    let progress = Progress::new(arguments.seeds);
    let (next, stop) = (AtomicU64::new(0), Arc::new(AtomicBool::new(false)));
    stop_when_interrupted(stop.clone());
    let mut totals = Totals::default();
    let bad = thread::scope(|scope| {
        let (send, reports) = mpsc::channel();
        for _ in 0..arguments.jobs() {
            let (send, next, stop) = (send.clone(), &next, &stop);
            scope.spawn(move || {
                while !stop.load(Ordering::Relaxed) {
                    let number = next.fetch_add(1, Ordering::Relaxed);
                    if number >= arguments.seeds {
                        return;
                    }
                    let seed = arguments.first.wrapping_add(number);
                    if send.send((seed, arguments.simulate_watched(seed))).is_err() {
                        return;
                    }
                }
            });
        }
        drop(send);
        // Other seeds are still running when one fails. The lowest failing seed is reported.
        let mut bad: BTreeMap<u64, Failure> = BTreeMap::new();
        for (seed, run) in reports {
            let verdict = run.and_then(|report| {
                totals.add(&report);
                progress.advance(&totals);
                arguments.verdict(&report)
            });
            if let Err(failure) = verdict {
                if arguments.keep_going {
                    progress.bar.suspend(|| eprintln!("{}", failure.0.lines().next().unwrap_or_default()));
                } else {
                    stop.store(true, Ordering::Relaxed);
                }
                bad.insert(seed, failure);
            }
        }
        bad
    });
    progress.finish();
    totals.print(begin.elapsed(), arguments.runs_per_seed());
    if let Some(failure) = bad.into_values().next() {
        return Err(failure);
    }
    // Every seed that was started has finished.
    let left = arguments.seeds - totals.seeds();
    if left > 0 {
        let first = arguments.first.wrapping_add(totals.seeds());
        return Err(Failure::new(format!("interrupted; continue with --first {first} --seeds {left}")));
    }
    Ok(())
}

/// Ctrl-C ends the run after the current seeds, so that their results are reported. A second Ctrl-C ends it at once.
fn stop_when_interrupted(stop: Arc<AtomicBool>) {
    thread::spawn(move || {
        let Ok(runtime) = tokio::runtime::Builder::new_current_thread().enable_io().build() else { return };
        runtime.block_on(async {
            if tokio::signal::ctrl_c().await.is_ok() {
                stop.store(true, Ordering::Relaxed);
                eprintln!("ending after the current seeds; Ctrl-C again to end at once");
            }
            if tokio::signal::ctrl_c().await.is_ok() {
                std::process::exit(130);
            }
        });
    });
}

/// Shows progress: as a bar on a terminal, and otherwise as a line for each tenth of the seeds.
struct Progress {
    bar: ProgressBar,
    seeds: u64,
    is_terminal: bool,
}

impl Progress {
    fn new(seeds: u64) -> Progress {
        let is_terminal = std::io::stderr().is_terminal();
        let target = if is_terminal { ProgressDrawTarget::stderr() } else { ProgressDrawTarget::hidden() };
        let style = ProgressStyle::with_template("{bar:30} {pos}/{len} seeds, {msg}, {eta} to go");
        let bar =
            ProgressBar::with_draw_target(Some(seeds), target).with_style(style.expect("the template is well formed"));
        Progress { bar, seeds, is_terminal }
    }

    fn advance(&self, totals: &Totals) {
        self.bar.set_message(totals.brief());
        self.bar.inc(1);
        if !self.is_terminal && totals.seeds().is_multiple_of(self.seeds.div_ceil(10)) {
            eprintln!("{} of {} seeds, {}", totals.seeds(), self.seeds, totals.brief());
        }
    }

    fn finish(&self) {
        self.bar.finish_and_clear();
    }
}
