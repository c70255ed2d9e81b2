//! Measures one piece of work on both servers, and prints and records a row of the table.

use std::cell::{Cell, RefCell};
use std::fmt::Display;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::time::{Duration, Instant};

use super::cost::{self, Counters};
use super::options::Options;
use super::server::Server;
use crate::cluster::Cluster;
use crate::error::{Context, Error, Result, ensure};
use crate::load::Pgbench;
use crate::report::{CAIRN, POSTGRES, RATIO, geometric_mean, median, quantity};
use crate::scenarios::bed::Bed;
use crate::system::procfs;

/// The column of the ratio of the first runs, for work that is repeated.
pub const FIRST_RUN: &str = "ratio of the first runs";

const MEMORY_SAMPLE_INTERVAL: Duration = Duration::from_millis(20);

pub struct Comparison<'a> {
    pub bed: &'a Bed,
    pub options: &'a Options,
    pub cluster: &'a Cluster,
    pub postgres: Server,
    pub cairn: Server,
    ratios: RefCell<Vec<f64>>,
    failed: Cell<u32>,
    has_accounts: Cell<bool>,
}

/// PostgreSQL's time as a multiple of Cairn's.
pub struct Ratios {
    pub of_fastest_runs: f64,
    pub of_first_runs: f64,
}

impl<'a> Comparison<'a> {
    pub fn new(bed: &'a Bed, options: &'a Options, cluster: &'a Cluster, postgres: Server, cairn: Server) -> Self {
        let (ratios, failed, has_accounts) = Default::default();
        Comparison { bed, options, cluster, postgres, cairn, ratios, failed, has_accounts }
    }

    pub fn servers(&self) -> [&Server; 2] {
        [&self.postgres, &self.cairn]
    }

    /// Runs a statement on both servers, without timing it.
    pub fn prepare(&self, statement: &str) -> Result<()> {
        self.servers().into_iter().try_for_each(|server| server.run(statement).map(drop).context(server.name))
    }

    /// Loads pgbench's tables, unless an earlier group has.
    pub fn load_accounts(&self) -> Result<()> {
        if !self.has_accounts.replace(true) {
            self.duration("load", 1, |server| Pgbench::initialize(&server.url(), self.options.scale))?;
            // This keeps the load's checkpoints and compactions out of the next measurement.
            self.options.pause(10.0)?;
        }
        Ok(())
    }

    /// Compares rates. `load` runs for the given seconds and returns its rate. The median ratio of the rounds counts.
    pub fn rate(&self, name: &str, load: impl Fn(&Server, u32) -> Result<f64>) -> Result<()> {
        let seconds = self.options.seconds;
        let (mut rates, mut cpu_times, mut costs) = ([Vec::new(), Vec::new()], [Vec::new(), Vec::new()], Vec::new());
        for (side, server) in (0..self.options.rounds).flat_map(|_| self.servers().into_iter().enumerate()) {
            let counters = server.is_cairn().then(|| Counters::read(self.cluster)).transpose()?;
            let cpu_before = procfs::cpu_seconds_with_children(&server.pids);
            let outcome =
                load(server, seconds).and_then(|rate| ensure(rate > 0.0, "no transaction ended").map(|()| rate));
            let Some(rate) = self.unless_failed(name, outcome.context(server.name))? else { return Ok(()) };
            let transactions = rate * f64::from(seconds);
            rates[side].push(rate);
            cpu_times[side].push((procfs::cpu_seconds_with_children(&server.pids) - cpu_before) * 1e6 / transactions);
            if let Some(before) = counters {
                costs.push(Counters::read(self.cluster)?.cost_since(&before, transactions));
            }
        }
        let ratios: Vec<f64> = rates[0].iter().zip(&rates[1]).map(|(postgres, cairn)| cairn / postgres).collect();
        let [[postgres, cairn], cpu_times] = [rates, cpu_times].map(|sides| sides.map(|side| median(&side)));
        let remark = format!("server CPU µs: {:.0} and {:.0}", cpu_times[0], cpu_times[1]);
        self.row(name, Some(postgres), cairn, "/s", median(&ratios), &remark);
        for (server, time) in self.servers().into_iter().zip(cpu_times) {
            self.bed.record(name, &format!("CPU time in {}", server.name), time, "µs");
        }
        cost::report(self.bed, name, &costs);
        Ok(())
    }

    /// Compares durations. The fastest of the repeats counts, and both servers must return the same result.
    pub fn duration<T: PartialEq>(
        &self,
        name: &str,
        repeats: u32,
        work: impl Fn(&Server) -> Result<T>,
    ) -> Result<Option<Ratios>> {
        let (mut times, mut results) = ([Vec::new(), Vec::new()], [None, None]);
        for (side, server) in self.servers().into_iter().enumerate() {
            for _ in 0..repeats {
                let began = Instant::now();
                let Some(result) = self.unless_failed(name, work(server).context(server.name))? else {
                    return Ok(None);
                };
                times[side].push(began.elapsed().as_secs_f64() * 1000.0);
                results[side] = Some(result);
            }
        }
        if results[0] != results[1] {
            self.fail(name, "the results differ");
            return Ok(None);
        }
        let of_first_runs = times[0][0] / times[1][0];
        let [postgres, cairn] = times.map(|side| side.into_iter().fold(f64::INFINITY, f64::min));
        let remark = if repeats > 1 { format!("first run: {of_first_runs:.2}") } else { String::new() };
        self.row(name, Some(postgres), cairn, "ms", postgres / cairn, &remark);
        if repeats > 1 {
            self.bed.record(name, FIRST_RUN, of_first_runs, "");
        }
        Ok(Some(Ratios { of_fastest_runs: postgres / cairn, of_first_runs }))
    }

    /// Compares the durations of a statement, each time in a new session.
    pub fn statement(&self, name: &str, repeats: u32, statement: &str) -> Result<()> {
        self.duration(name, repeats, |server| server.run(statement)).map(drop)
    }

    /// Like [`Comparison::duration`] for one run, and records the most by which the memory of a Cairn node has risen.
    /// Returns whether the work has succeeded.
    pub fn duration_and_memory<T: PartialEq>(&self, name: &str, work: impl Fn(&Server) -> Result<T>) -> Result<bool> {
        let pids = &self.cairn.pids;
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
            self.duration(name, 1, work)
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
        self.failed.update(|count| count + 1);
        self.bed.fail(format_args!("{name}: {why}"));
    }

    /// Prints and records a row whose ratio counts towards the summary.
    pub fn row(&self, name: &str, postgres: Option<f64>, cairn: f64, unit: &str, ratio: f64, remark: &str) {
        println!("{}{ratio:8.2}  {remark}", self.record_sides(name, postgres, cairn, unit));
        self.bed.record(name, RATIO, ratio, "");
        self.ratios.borrow_mut().push(ratio);
    }

    /// Prints and records a row without a ratio.
    pub fn detail(&self, name: &str, postgres: Option<f64>, cairn: f64, unit: &str) {
        println!("{}", self.record_sides(name, postgres, cairn, unit));
    }

    /// Returns the first three columns of the printed table.
    fn record_sides(&self, name: &str, postgres: Option<f64>, cairn: f64, unit: &str) -> String {
        if let Some(postgres) = postgres {
            self.bed.record(name, POSTGRES, postgres, unit);
        }
        self.bed.record(name, CAIRN, cairn, unit);
        let postgres = postgres.map(|value| quantity(value, unit)).unwrap_or_default();
        format!("{name:30}{postgres:>13}{:>13}", quantity(cairn, unit))
    }

    pub fn print_heading(&self) {
        let (nodes, postgres) =
            (format!("{} node(s)", self.options.nodes), format!("{POSTGRES} {}", self.bed.postgres_version()));
        println!("{nodes:26}{postgres:>17}{CAIRN:>13}{RATIO:>8}");
    }

    pub fn print_summary(&self) {
        let (ratios, failed) = (self.ratios.borrow(), self.failed.get());
        let mean = if ratios.is_empty() { 0.0 } else { geometric_mean(&ratios) };
        let worst = ratios.iter().copied().reduce(f64::min).filter(|_| failed == 0).unwrap_or(0.0);
        println!("geometric mean {mean:.2}, worst {worst:.2}, {failed} failed");
    }
}
