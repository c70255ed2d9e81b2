//! What a branch of pgbench's tables costs, and how fast it is beside its parent.

use std::time::{Duration, Instant};

use super::Bed;
use crate::cluster::{Node, Session};
use crate::error::Result;
use crate::load::Pgbench;
use crate::report::median;
use crate::system::wait;

const SCANS: [(&str, &str); 3] = [
    ("aggregate", "SELECT count(*), sum(abalance) FROM pgbench_accounts"),
    ("filter", "SELECT aid FROM pgbench_accounts WHERE abalance < 0"),
    ("50,000 rows", "SELECT * FROM pgbench_accounts ORDER BY aid LIMIT 50000"),
];
const SCAN_RUNS: usize = 5;
const SPEED_MIN: f64 = 0.5;

/// Time a branch of a database, and compare its reads with those of the parent
#[derive(clap::Args)]
#[group(skip)]
pub struct Arguments {
    /// The scale of pgbench; 85 is about 1 GiB
    #[arg(long, default_value_t = 85, value_parser = clap::value_parser!(u32).range(1..))]
    scale: u32,
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(Node).range(1..=9))]
    nodes: Node,
    /// Seconds of each run of point reads
    #[arg(long, default_value_t = 10, value_parser = clap::value_parser!(u32).range(1..))]
    seconds: u32,
}

pub fn run(bed: &Bed, arguments: &Arguments) -> Result<()> {
    let cluster = bed.start_nodes(arguments.nodes)?;
    let urls = [cluster.shape.url(1), format!("{}_branch", cluster.shape.url(1))];
    Pgbench::initialize(&urls[0], arguments.scale)?;
    let parent = connect(&urls[0])?;
    let stored_mb = || -> Result<f64> {
        // The sizes of the ranges are estimates just after a split, and reach the view with the heartbeats.
        wait::seconds(10.0)?;
        parent.value("SELECT sum(size_bytes) / 1e6 FROM cairn.ranges")
    };
    let before = stored_mb()?;
    bed.figure("size of the parent", before, "MB");
    let began = Instant::now();
    parent.execute("CREATE DATABASE cairn_branch TEMPLATE cairn")?;
    bed.time_bar("creating the branch", began.elapsed(), 1.0);
    bed.bar("space of the branch", (stored_mb()? - before).max(0.0), 10.0, " MB");
    compare(bed, "new", &urls, arguments.seconds)?;

    for (remainder, url) in urls.iter().enumerate() {
        connect(url)?.execute(&format!("UPDATE pgbench_accounts SET abalance = 1 WHERE aid % 1000 = {remainder}"))?;
    }
    compare(bed, "0.1 % changed", &urls, arguments.seconds)?;

    let began = Instant::now();
    parent.execute("CALL cairn.detach_branch('cairn_branch')")?;
    bed.figure("detaching the branch", began.elapsed().as_secs_f64(), "s");
    let totals = connect(&urls[1])?.rows(SCANS[0].1)?;
    bed.claim(totals == parent.rows(SCANS[0].1)?, "the detached branch has all rows, and only its own changes");
    Ok(())
}

fn connect(url: &str) -> Result<Session> {
    Session::with_timeout(url, Duration::from_secs(3600))
}

fn compare(bed: &Bed, state: &str, [parent, branch]: &[String; 2], seconds: u32) -> Result<()> {
    let rate = |url: &str| Pgbench::new(url, &format!("-S -M prepared -c 4 -T {seconds}")).run().map(|run| run.tps);
    // The two share their caches, so a first run fills them.
    rate(parent)?;
    // A large table is still being cached then, so the parent is measured before and after the branch.
    let (before, own, after) = (rate(parent)?, rate(branch)?, rate(parent)?);
    let mut speeds = vec![("point reads", 2.0 * own / (before + after))];
    for (what, query) in SCANS {
        speeds.push((what, scan_seconds(parent, query)? / scan_seconds(branch, query)?));
    }
    for (what, speed) in speeds {
        bed.record(format_args!("{what}, speed against the parent"), state, speed, "");
        bed.expect(speed >= SPEED_MIN, format_args!("{state}, {what}: {speed:.2} times the speed of the parent"));
    }
    Ok(())
}

fn scan_seconds(url: &str, query: &str) -> Result<f64> {
    let (session, mut times) = (connect(url)?, Vec::new());
    for _ in 0..SCAN_RUNS {
        let began = Instant::now();
        session.execute(query)?;
        times.push(began.elapsed().as_secs_f64());
    }
    Ok(median(&times))
}
