//! An incremental materialized view over pgbench's tables: its lag, and what it costs.

use std::time::{Duration, Instant};

use clap::value_parser;
use workloads::percentile;

use super::bed::Bed;
use crate::cluster::Session;
use crate::error::{Result, ensure};
use crate::load::Pgbench;
use crate::report::median;
use crate::system::wait;

const CREATE: &str = "CREATE MATERIALIZED VIEW totals WITH (refresh = 'incremental') AS
    SELECT b.bid, count(*), sum(abalance), avg(abalance)
    FROM pgbench_accounts a JOIN pgbench_branches b ON a.bid = b.bid GROUP BY b.bid";
const REFRESH: &str = "REFRESH MATERIALIZED VIEW totals";

const CLIENTS: u32 = 4;
/// The transactions of each client before a timed REFRESH.
const BACKLOG: u32 = 250;

/// Measure an incremental view under TPC-B at half of the node's rate, and again with ten times the rows
#[derive(clap::Args)]
#[group(skip)]
pub struct Arguments {
    /// pgbench's scale of the smaller run
    #[arg(long, default_value_t = 2, value_parser = value_parser!(u32).range(1..=1000))]
    scale: u32,
    /// Seconds of each run of pgbench
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u32).range(1..))]
    seconds: u32,
}

pub fn run(bed: &Bed, arguments: &Arguments) -> Result<()> {
    let cluster = bed.start_nodes(1)?;
    let measurement =
        Measurement { bed, url: cluster.shape.url(1), session: cluster.session(1)?, seconds: arguments.seconds };
    let (small, large) = (measurement.at_scale(arguments.scale)?, measurement.at_scale(10 * arguments.scale)?);
    bed.bar("growth of the cost of a change", large / small, 2.0, " times");
    Ok(())
}

struct Measurement<'a> {
    bed: &'a Bed,
    url: String,
    session: Session,
    seconds: u32,
}

impl Measurement<'_> {
    /// Returns the cost of a change.
    fn at_scale(&self, scale: u32) -> Result<f64> {
        let (bed, session) = (self.bed, &self.session);
        Pgbench::initialize(&self.url, scale)?;
        let rate = self.pgbench(&format!("-T {}", self.seconds)).run()?.tps / 2.0;
        let (alone, _) = self.under_load(rate, &format!("scale {scale}, mean latency without the view"))?;
        let began = Instant::now();
        session.execute(CREATE)?;
        bed.figure(format_args!("scale {scale}, creation"), began.elapsed().as_secs_f64(), "s");
        wait::until("the job of the view", 60, || Ok(self.status("state = 'running' AND lag_seconds < 2")? == "t"))?;
        let computed = self.status("computed_as_of")?;
        let (beside, mut lags) = self.under_load(rate, &format!("scale {scale}, mean latency with the view"))?;
        bed.latencies(&format!("scale {scale}, lag"), &mut lags);
        bed.time_bar(format_args!("scale {scale}, greatest lag"), percentile(&lags, 100), 2.0);
        bed.bar(format_args!("scale {scale}, median latency of writers"), beside / alone, 1.2, " times");
        let cost = self.cost_micros()?;
        bed.say(format_args!("scale {scale}: {rate:.0} transactions a second, {cost:.1} µs of maintenance for each"));
        bed.figure(format_args!("scale {scale}, cost of a change"), cost, "µs");
        bed.claim(self.status("computed_as_of")? == computed, "the whole query ran only once");
        session.execute("CHECK TABLE totals")?;
        session.execute("DROP MATERIALIZED VIEW totals")?;
        Ok(cost)
    }

    /// The median latency of the writers, and samples of the view's lag if it exists. Their mean latency, which includes the
    /// wait behind pgbench's schedule, is recorded as `row`.
    fn under_load(&self, rate: f64, row: &str) -> Result<(f64, Vec<Duration>)> {
        let logs = tempfile::tempdir_in(self.bed.dir())?;
        let flags = format!("-R {rate:.1} -l --log-prefix={}/log", logs.path().display());
        let (writers, mut lags) = (Pgbench::start_all([self.pgbench(&flags)])?, Vec::new());
        // The timestamp of an idle view is older, although the view lacks nothing.
        wait::seconds(1.0)?;
        for _ in 0..10 * self.seconds {
            wait::seconds(0.1)?;
            let seconds: Vec<f64> = self.session.column("SELECT lag_seconds FROM cairn.incremental_views")?;
            lags.extend(seconds.into_iter().map(Duration::from_secs_f64));
        }
        for writer in writers {
            let summary = writer.stop()?;
            self.bed.expect(summary.is_clean(), &summary);
            self.bed.figure(row, summary.latency_ms, "ms");
        }
        let mut latencies = Vec::new();
        for log in logs.path().read_dir()? {
            latencies.extend(std::fs::read_to_string(log?.path())?.lines().filter_map(latency_micros));
        }
        ensure(!latencies.is_empty(), "pgbench has logged no transaction")?;
        Ok((median(&latencies), lags))
    }

    /// The time in which REFRESH applies one transaction, while the job is paused.
    fn cost_micros(&self) -> Result<f64> {
        self.session.execute(&format!("PAUSE JOB {}", self.status("job_id")?))?;
        wait::until("the job to pause", 60, || Ok(self.status("lag_seconds > 3")? == "t"))?;
        let mut costs = Vec::new();
        for _ in 0..7 {
            self.session.execute(REFRESH)?;
            let transactions = self.pgbench(&format!("-t {BACKLOG}")).run()?.transactions;
            let began = Instant::now();
            self.session.execute(REFRESH)?;
            costs.push(began.elapsed().as_secs_f64() * 1e6 / transactions as f64);
        }
        Ok(median(&costs))
    }

    fn status(&self, expression: &str) -> Result<String> {
        self.session.value(&format!("SELECT {expression} FROM cairn.incremental_views"))
    }

    fn pgbench(&self, flags: &str) -> Pgbench {
        Pgbench::new(&self.url, &format!("-M prepared -c {CLIENTS} {flags}"))
            .variables([("PGOPTIONS", r"-c default_transaction_isolation=read\ committed")])
    }
}

/// The third field of a line of pgbench's log counts from the scheduled start, and the seventh is the delay of the actual one.
fn latency_micros(line: &str) -> Option<f64> {
    let field = |position: usize| line.split(' ').nth(position)?.parse::<f64>().ok();
    Some(field(2)? - field(6)?)
}
