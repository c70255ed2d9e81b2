//! Runs pgbench, by default with one try for each transaction, and reads its summary.

use std::ffi::OsStr;
use std::fmt;
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use rustix::process::Signal;

use super::client::client;
use crate::error::{Context, Error, Result, ensure};
use crate::system::job::Job;
use crate::system::wait;

pub struct Pgbench {
    command: Command,
    url: String,
    /// A custom script, which it reads from standard input.
    script: String,
}

pub struct Running(Job);

/// What a running pgbench had done at its latest report.
#[derive(Default)]
pub struct Progress {
    seconds: f64,
    transactions: f64,
}

pub struct Summary {
    pub transactions: u64,
    pub failed: u64,
    pub tps: f64,
    pub latency_ms: f64,
    /// The lines that report an error or an aborted client.
    pub errors: Vec<String>,
}

impl Pgbench {
    pub fn initialize(url: &str, scale: u32) -> Result<()> {
        Pgbench::initialize_by_steps(url, scale, "dtgvp")
    }

    /// `steps` are the letters of pgbench's `--init-steps`.
    pub fn initialize_by_steps(url: &str, scale: u32, steps: &str) -> Result<()> {
        let job = Job::start(client("pgbench").args(["-i", "-q", "-I", steps, "-s", &scale.to_string(), url]));
        job.or_unsupported("pgbench is missing (apt-get install postgresql)")?.finish().map(drop)
    }

    /// `flags` are separated by spaces.
    pub fn new(url: &str, flags: &str) -> Pgbench {
        let mut command = client("pgbench");
        command.args(["-n", "--max-tries=1"]).args(flags.split(' '));
        Pgbench { command, url: url.to_owned(), script: String::new() }
    }

    pub fn script(mut self, script: &str) -> Pgbench {
        self.command.args(["-f", "-"]);
        Pgbench { script: script.to_owned(), ..self }
    }

    pub fn variables<V: AsRef<OsStr>>(mut self, variables: impl IntoIterator<Item = (&'static str, V)>) -> Pgbench {
        self.command.envs(variables);
        self
    }

    /// Logs each transaction to files whose names begin with `prefix`.
    pub fn log_to(mut self, prefix: &Path) -> Pgbench {
        self.command.args(["--log", "--log-prefix"]).arg(prefix);
        self
    }

    /// The longest latency in a directory of such logs.
    pub fn longest_logged(directory: &Path) -> Result<Duration> {
        let mut longest: Option<u64> = None;
        for entry in std::fs::read_dir(directory)? {
            let log = std::fs::read_to_string(entry?.path())?;
            longest = longest.max(log.lines().filter_map(|line| line.split(' ').nth(2)?.parse::<u64>().ok()).max());
        }
        longest.map(Duration::from_micros).ok_or_else(|| Error::Failed("pgbench has logged no transaction".to_owned()))
    }

    fn spawn(mut self, flags: &[&str]) -> Result<Job> {
        Job::with_input(self.command.args(flags).arg(&self.url), &self.script)
    }

    /// Runs for the time or the number of transactions that its flags give.
    pub fn run(self) -> Result<Summary> {
        Summary::of(self.spawn(&[])?)
    }

    /// Like [`Pgbench::run`], for several at the same time.
    pub fn run_all(all: impl IntoIterator<Item = Pgbench>) -> Result<Vec<Summary>> {
        let jobs: Vec<Job> = all.into_iter().map(|pgbench| pgbench.spawn(&[])).collect::<Result<_>>()?;
        jobs.into_iter().map(Summary::of).collect()
    }

    /// Runs all of them until they are stopped. Returns when they have worked for a second.
    pub fn start_all(all: impl IntoIterator<Item = Pgbench>) -> Result<Vec<Running>> {
        let spawn = |pgbench: Pgbench| pgbench.spawn(&["-T", "86400", "-P", "1", "--verbose-errors"]);
        let mut jobs: Vec<Job> = all.into_iter().map(spawn).collect::<Result<_>>()?;
        for job in &mut jobs {
            wait::until("pgbench to begin", 60, || Ok(job.output()?.contains("progress:") || !job.is_running()?))?;
            ensure(job.is_running()?, format_args!("pgbench ended at once: {}", job.output()?))?;
        }
        Ok(jobs.into_iter().map(Running).collect())
    }
}

impl Running {
    /// Adds up lines such as `progress: 3.0 s, 971.5 tps`.
    pub fn progress(&self) -> Result<Progress> {
        let report = |line: &str| {
            let (seconds, rest) = line.strip_prefix("progress: ")?.split_once(" s, ")?;
            Some((seconds.parse::<f64>().ok()?, rest.split_once(" tps")?.0.parse::<f64>().ok()?))
        };
        let add = |sum: Progress, (seconds, rate): (f64, f64)| Progress {
            seconds,
            transactions: sum.transactions + rate * (seconds - sum.seconds),
        };
        Ok(self.0.output()?.lines().filter_map(report).fold(Progress::default(), add))
    }

    pub fn stop(mut self) -> Result<Summary> {
        // This is the signal of its own timer. Any other one would end it without a summary.
        self.0.signal(Signal::ALARM)?;
        Summary::of(self.0)
    }
}

impl Progress {
    /// In transactions per second.
    pub fn rate_since(&self, earlier: &Progress) -> f64 {
        (self.transactions - earlier.transactions) / (self.seconds - earlier.seconds).max(f64::MIN_POSITIVE)
    }
}

impl Summary {
    fn of(job: Job) -> Result<Summary> {
        let (_, output) = job.outcome()?;
        Summary::parse(&output).ok_or_else(|| Error::Failed(format!("pgbench failed: {output}")))
    }

    fn parse(output: &str) -> Option<Summary> {
        let after = |label: &str| output.lines().find_map(|line| line.strip_prefix(label))?.split([' ', '/']).next();
        let is_error = |line: &&str| line.to_lowercase().contains("error");
        Some(Summary {
            transactions: after("number of transactions actually processed: ")?.parse().ok()?,
            failed: after("number of failed transactions: ")?.parse().ok()?,
            tps: after("tps = ")?.parse().ok()?,
            latency_ms: after("latency average = ")?.parse().ok()?,
            errors: output.lines().filter(is_error).map(str::to_owned).collect(),
        })
    }

    /// True if transactions ran, and none failed.
    pub fn is_clean(&self) -> bool {
        self.transactions > 0 && self.failed == 0 && self.errors.is_empty()
    }
}

impl fmt::Display for Summary {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Summary { transactions, failed, tps, latency_ms, errors } = self;
        write!(f, "{transactions} transactions ({tps:.0}/s, {latency_ms:.2} ms each), {failed} failed")?;
        errors.iter().take(3).try_for_each(|line| write!(f, "\n  {line}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_aborted_client_is_a_failure_though_pgbench_does_not_count_it() {
        let summary = "number of transactions actually processed: 498/500\nnumber of failed transactions: 0 (0.000%)
latency average = 1.250 ms\ntps = 800.000000 (without initial connection time)\n";
        assert!(Summary::parse(summary).is_some_and(|it| it.is_clean() && it.transactions == 498 && it.tps == 800.0));
        let aborted = format!("pgbench: error: client 0 aborted in command 4 (SQL) of script 0\n{summary}");
        assert!(!Summary::parse(&aborted).unwrap().is_clean());
    }
}
