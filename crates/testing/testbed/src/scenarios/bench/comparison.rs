//! Measures one piece of work on both sides, and prints and records a row of the table.

use std::cell::{Cell, RefCell};
use std::fmt::{self, Display};
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use super::cost::{self, Counters};
use super::options::Options;
use super::server::{Rate, Server};
use super::sides::{Setup, Sides};
use crate::cluster::Cluster;
use crate::error::{Context, Error, Result, ensure};
use crate::load::Pgbench;
use crate::report::{CAIRN, POSTGRES, RATIO, Role, geometric_mean, median, quantity};
use crate::scenarios::bed::Bed;
use crate::system::procfs;

/// The column of the ratio of the first runs, for work that is repeated.
pub const FIRST_RUN: &str = "ratio of the first runs";

const MEMORY_SAMPLE_INTERVAL: Duration = Duration::from_millis(20);

pub struct Comparison<'a> {
    pub bed: &'a Bed,
    pub options: &'a Options,
    pub sides: Sides,
    totals: &'a Totals,
}

/// What the last line says about all rows.
#[derive(Default)]
pub struct Totals {
    ratios: RefCell<Vec<f64>>,
    failed: Cell<u32>,
}

/// The baseline's time as a multiple of Cairn's.
pub struct Ratios {
    pub of_fastest_runs: f64,
    pub of_first_runs: f64,
}

impl<'a> Comparison<'a> {
    /// Starts the servers, and prints the heading of the table.
    pub fn start(bed: &'a Bed, options: &'a Options, setup: &Setup, totals: &'a Totals) -> Result<Self> {
        let sides = Sides::start(bed, options, setup)?;
        bed.record_role(if setup.is_superuser { Role::Superuser } else { Role::Ordinary });
        let baseline = match sides.baseline.name {
            POSTGRES => format!("{POSTGRES} {}", bed.postgres_version()),
            name => name.to_owned(),
        };
        println!("{:26}{baseline:>17}{CAIRN:>13}{RATIO:>8}", format!("{} node(s)", sides.clusters[0].shape.count));
        Ok(Comparison { bed, options, sides, totals })
    }

    /// The cluster under test.
    pub fn cluster(&self) -> &Cluster {
        &self.sides.clusters[0]
    }

    /// Runs a statement on both servers, without timing it.
    pub fn prepare(&self, statement: &str) -> Result<()> {
        self.sides.both().into_iter().try_for_each(|server| server.run(statement).map(drop).context(server.name))
    }

    /// Loads pgbench's tables.
    pub fn load_accounts(&self) -> Result<()> {
        self.duration("load", 1, |server| Pgbench::initialize(&server.url(), self.options.scale))?;
        // This keeps the load's checkpoints and compactions out of the next measurement.
        self.options.pause(10.0)
    }

    /// Compares rates. `load` runs for the given seconds. The median ratio of the rounds counts.
    pub fn rate(&self, name: &str, load: impl Fn(&Server, u32) -> Result<Rate>) -> Result<()> {
        let (mut rates, mut cpu_times, mut costs) = ([Vec::new(), Vec::new()], [Vec::new(), Vec::new()], Vec::new());
        for (side, server) in (0..self.options.rounds).flat_map(|_| self.sides.both().into_iter().enumerate()) {
            let counters = (server.name == CAIRN).then(|| Counters::read(self.cluster())).transpose()?;
            let cpu_before = procfs::cpu_seconds_with_children(&server.pids);
            let outcome = load(server, self.options.seconds)
                .and_then(|rate| ensure(rate.per_second > 0.0, "no transaction ended").map(|()| rate));
            let Some(Rate { per_second, transactions }) = self.unless_failed(name, outcome.context(server.name))?
            else {
                return Ok(());
            };
            rates[side].push(per_second);
            cpu_times[side].push((procfs::cpu_seconds_with_children(&server.pids) - cpu_before) * 1e6 / transactions);
            if let Some(before) = counters {
                costs.push(Counters::read(self.cluster())?.cost_since(&before, transactions));
            }
        }
        let ratios: Vec<f64> = rates[0].iter().zip(&rates[1]).map(|(baseline, cairn)| cairn / baseline).collect();
        let [[baseline, cairn], cpu_times] = [rates, cpu_times].map(|sides| sides.map(|side| median(&side)));
        let remark = format!("server CPU µs: {:.0} and {:.0}", cpu_times[0], cpu_times[1]);
        self.row(name, baseline, cairn, "/s", median(&ratios), &remark);
        for (server, time) in self.sides.both().into_iter().zip(cpu_times) {
            self.bed.record(name, &format!("CPU time in {}", server.name), time, "µs");
        }
        cost::report(self.bed, name, &costs);
        Ok(())
    }

    /// Compares durations. The fastest of the repeats counts, and both sides must return the same result.
    pub fn duration<T: PartialEq>(
        &self,
        name: &str,
        repeats: u32,
        work: impl Fn(&Server) -> Result<T>,
    ) -> Result<Option<Ratios>> {
        self.timed(name, repeats, |server| {
            let began = Instant::now();
            work(server).map(|result| (began.elapsed().as_secs_f64() * 1000.0, result))
        })
    }

    /// Like [`Comparison::duration`], for work that measures its own milliseconds.
    pub fn timed<T: PartialEq>(
        &self,
        name: &str,
        repeats: u32,
        work: impl Fn(&Server) -> Result<(f64, T)>,
    ) -> Result<Option<Ratios>> {
        let (mut times, mut results, mut cpu_ms) = ([Vec::new(), Vec::new()], [None, None], [0.0; 2]);
        for (side, server) in (0..repeats).flat_map(|_| self.sides.both().into_iter().enumerate()) {
            let cpu_before = procfs::cpu_seconds_with_children(&server.pids);
            let outcome = work(server).and_then(|run| ensure(run.0 > 0.0, "no statement was timed").map(|()| run));
            let Some((time, result)) = self.unless_failed(name, outcome.context(server.name))? else { return Ok(None) };
            cpu_ms[side] += (procfs::cpu_seconds_with_children(&server.pids) - cpu_before) * 1e3 / f64::from(repeats);
            times[side].push(time);
            results[side] = Some(result);
        }
        if results[0] != results[1] {
            self.fail(name, "the results differ");
            return Ok(None);
        }
        let of_first_runs = times[0][0] / times[1][0];
        let [baseline, cairn] = times.map(|side| side.into_iter().fold(f64::INFINITY, f64::min));
        let first = if repeats > 1 { format!("first run: {of_first_runs:.2}; ") } else { String::new() };
        let remark = format!("{first}server CPU ms: {:.0} and {:.0}", cpu_ms[0], cpu_ms[1]);
        self.row(name, baseline, cairn, "ms", baseline / cairn, &remark);
        if repeats > 1 {
            self.bed.record(name, FIRST_RUN, of_first_runs, "");
        }
        Ok(Some(Ratios { of_fastest_runs: baseline / cairn, of_first_runs }))
    }

    /// Like [`Comparison::duration`] for one run, within [`Comparison::with_memory`].
    pub fn duration_and_memory<T: PartialEq>(&self, name: &str, work: impl Fn(&Server) -> Result<T>) -> Result<bool> {
        self.with_memory(name, || self.duration(name, 1, work))
    }

    /// Records the most by which the memory of a Cairn node rises during a measurement. Returns whether that has succeeded.
    pub fn with_memory(&self, name: &str, measure: impl FnOnce() -> Result<Option<Ratios>>) -> Result<bool> {
        let pids = &self.sides.cairn.pids;
        let sample = || pids.iter().map(|pid| procfs::status(*pid, "RssAnon:").unwrap_or(0)).collect::<Vec<_>>();
        let (before, mut rise_kib) = (sample(), 0);
        let ratios = std::thread::scope(|scope| {
            // The sampler ends when the sender is dropped, at the end of this closure.
            let (_sender, receiver) = mpsc::channel::<()>();
            let (before, rise_kib) = (&before, &mut rise_kib);
            scope.spawn(move || {
                while receiver.recv_timeout(MEMORY_SAMPLE_INTERVAL) == Err(RecvTimeoutError::Timeout) {
                    let rises = sample().into_iter().zip(before).map(|(now, before)| now.saturating_sub(*before));
                    *rise_kib = rises.fold(*rise_kib, u64::max);
                }
            });
            measure()
        })?;
        if ratios.is_some() {
            let [rise, before] = [rise_kib, before.into_iter().max().unwrap_or(0)].map(|kib| kib as f64 / 1024.0);
            println!("{:43}{:>13}  from at most {before:.0} MiB", "  memory of a node", format!("+{rise:.0} MiB"));
            self.bed.record(name, "rise of memory", rise, "MiB");
            self.bed.record(name, "memory before", before, "MiB");
        }
        Ok(ratios.is_some())
    }

    /// Turns a failure of the work into a failed row, so that the other benchmarks still run.
    pub fn unless_failed<T>(&self, name: &str, outcome: Result<T>) -> Result<Option<T>> {
        match outcome {
            Ok(value) => Ok(Some(value)),
            Err(error @ (Error::Interrupted | Error::Unsupported(_))) => Err(error),
            Err(error) => {
                self.fail(name, error);
                Ok(None)
            }
        }
    }

    pub fn fail(&self, name: &str, why: impl Display) {
        self.totals.failed.update(|count| count + 1);
        self.bed.fail(format_args!("{name}: {why}"));
    }

    /// Prints and records a row whose ratio counts towards the summary.
    fn row(&self, name: &str, baseline: f64, cairn: f64, unit: &str, ratio: f64, remark: &str) {
        println!("{}{ratio:8.2}  {remark}", self.record_sides(name, Some(baseline), cairn, unit));
        self.bed.record(name, RATIO, ratio, "");
        self.totals.ratios.borrow_mut().push(ratio);
    }

    /// Prints and records a row without a ratio.
    pub fn detail(&self, name: &str, baseline: Option<f64>, cairn: f64, unit: &str) {
        println!("{}", self.record_sides(name, baseline, cairn, unit));
    }

    /// Returns the first three columns of the printed table.
    fn record_sides(&self, name: &str, baseline: Option<f64>, cairn: f64, unit: &str) -> String {
        if let Some(baseline) = baseline {
            self.bed.record(name, self.sides.baseline.name, baseline, unit);
        }
        self.bed.record(name, CAIRN, cairn, unit);
        let baseline = baseline.map(|value| quantity(value, unit)).unwrap_or_default();
        format!("{name:30}{baseline:>13}{:>13}", quantity(cairn, unit))
    }
}

impl Display for Totals {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let (ratios, failed) = (self.ratios.borrow(), self.failed.get());
        let mean = if ratios.is_empty() { 0.0 } else { geometric_mean(&ratios) };
        let worst = ratios.iter().copied().reduce(f64::min).filter(|_| failed == 0).unwrap_or(0.0);
        write!(f, "geometric mean {mean:.2}, worst {worst:.2}, {failed} failed")
    }
}
