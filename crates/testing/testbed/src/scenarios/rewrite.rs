//! An online rewrite under pgbench, which the death of its node must not disturb.

use std::thread;
use std::time::{Duration, Instant};

use clap::value_parser;

use super::bed::Bed;
use crate::cluster::{Cluster, Node, Session};
use crate::error::{Error, Result, ensure};
use crate::load::Pgbench;
use crate::system::wait;

const JOB: &str = "FROM cairn.jobs WHERE kind = 'table rewrite'";

const TIMEOUT_SECONDS: u64 = 3600;

/// Change a referenced primary key from int to bigint under pgbench, and kill the job's node midway
#[derive(clap::Args)]
#[group(skip)]
pub struct Arguments {
    /// Rows of the table, in units of 100,000
    #[arg(long, default_value_t = 20, value_parser = value_parser!(u32).range(1..=1000))]
    scale: u32,
    /// Move all leaders off the node before it is killed, so that only the job is lost and no row lock
    #[arg(long)]
    spare_leaders: bool,
}

pub fn run(bed: &Bed, arguments: &Arguments) -> Result<()> {
    let cluster = bed.start_nodes(3)?;
    Pgbench::initialize_by_steps(&cluster.shape.url(1), arguments.scale, "dtgvpf")?;
    let logs = bed.dir().join("latencies");
    std::fs::create_dir_all(&logs)?;
    let running = Pgbench::start_all([1, 2].map(|node| {
        Pgbench::new(&cluster.shape.url(node), "-M prepared -c 2").log_to(&logs.join(format!("node{node}")))
    }))?;
    let (session, url, began) = (cluster.session(1)?, cluster.shape.url(3), Instant::now());
    // The node that creates a job is the first to look for it. This client loses its connection with that node.
    thread::spawn(move || {
        let session = Session::with_timeout(&url, Duration::from_secs(TIMEOUT_SECONDS));
        drop(session.and_then(|it| it.execute("ALTER TABLE CONCURRENTLY pgbench_accounts ALTER aid TYPE bigint")));
    });
    until_job(&session, "true", 60)?;
    until_job(&session, "progress >= 0.4 OR finished IS NOT NULL", TIMEOUT_SECONDS)?;
    kill_runner(bed, &cluster, 3, arguments)?;
    until_job(&session, "finished IS NOT NULL", TIMEOUT_SECONDS)?;
    bed.figure("rewrite", began.elapsed().as_secs_f64(), "s");
    let outcome: String = session.value(&format!("SELECT concat_ws(': ', state, error) {JOB}"))?;
    bed.expect(outcome == "succeeded", format_args!("the job after {:.0} s: {outcome}", began.elapsed().as_secs_f64()));
    wait::seconds(2.0)?;
    let (mut transactions, mut failed) = (0, 0);
    for pgbench in running {
        let summary = pgbench.stop()?;
        transactions += summary.transactions;
        failed += summary.failed;
        bed.expect(summary.is_clean(), summary);
    }
    bed.figure("transactions", transactions as f64, "");
    bed.figure("failed transactions", failed as f64, "");
    bed.time_bar("longest transaction", Pgbench::longest_logged(&logs)?, 2.0);
    session.execute("CHECK TABLE pgbench_accounts, pgbench_history")?;
    let agree = format!(
        "SELECT count(*) = {} AND pg_typeof(min(aid)) = 'bigint'::regtype
            AND sum(abalance) = (SELECT sum(delta) FROM pgbench_history) FROM pgbench_accounts",
        arguments.scale * 100_000
    );
    bed.claim(session.value::<char>(&agree)? == 't', "the accounts have the new type, and agree with the history");
    Ok(())
}

fn kill_runner(bed: &Bed, cluster: &Cluster, node: Node, arguments: &Arguments) -> Result<()> {
    if arguments.spare_leaders {
        cluster.pin_leaders("true", cluster.id_of(1)?)?;
    }
    let runners: Vec<u64> = cluster.session(1)?.column(&format!("SELECT node_id {JOB} AND state = 'running'"))?;
    ensure(runners == [cluster.id_of(node)?], format_args!("the job has ended, or does not run on node {node}"))?;
    let led = format!("SELECT count(*) FROM cairn.ranges WHERE leader = {}", runners[0]);
    let led: u64 = cluster.session(1)?.value(&led)?;
    bed.say(format_args!("killing node {node}, which runs the job and leads {led} ranges"));
    cluster.kill(&[node])
}

fn until_job(session: &Session, condition: &str, seconds: u64) -> Result<()> {
    let query = format!("SELECT job_id {JOB} AND ({condition})");
    wait::until(format_args!("a job with {condition}"), seconds, || match session.rows(&query) {
        Err(Error::Interrupted) => Err(Error::Interrupted),
        rows => Ok(rows.is_ok_and(|rows| !rows.is_empty())),
    })
}
