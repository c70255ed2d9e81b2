//! Point reads beside TPC-H clients, with and without a resource group of low priority.

use std::time::{Duration, Instant};

use clap::value_parser;
use workloads::percentile;

use super::server::{CLIENTS, Server, create_database};
use super::tpch;
use crate::error::{Result, ensure};
use crate::load::psql;
use crate::scenarios::bed::Bed;
use crate::system::daemon::Lifetime;
use crate::system::job::Job;
use crate::system::wait;

/// The start of a client takes a core for many reads, so it should not happen during a measurement.
const ROUNDS: usize = 20;

/// Measure point reads on an idle cluster, and beside eight TPC-H clients of each priority
#[derive(clap::Args)]
#[group(skip)]
pub struct Arguments {
    /// The scale factor of TPC-H
    #[arg(long, default_value_t = 0.1)]
    scale: f64,
    /// Seconds of each measurement
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u64).range(1..=3600))]
    seconds: u64,
    /// The number of nodes
    #[arg(long, default_value_t = 1, value_parser = value_parser!(u8).range(1..=5))]
    nodes: u8,
    /// Start each node in a session of its own, where Linux may let its reports delay the measuring client
    #[arg(long)]
    own_session: bool,
}

pub fn run(bed: &Bed, arguments: &Arguments) -> Result<()> {
    let data = bed.dir().join("tpch");
    tpch::generate(&arguments.scale.to_string(), &data)?;
    let lifetime = if arguments.own_session { Lifetime::Attached } else { Lifetime::InSession };
    let cluster = bed.create_with(bed.shape(arguments.nodes), lifetime)?;
    cluster.up()?;
    create_database(&cluster.shape.url(1))?;
    // Only a superuser may choose the resource group of a session.
    let server = Server::of_cairn(&cluster).with_superuser();
    tpch::statements("create ").try_for_each(|statement| server.run(statement).map(drop))?;
    tpch::load(&server, &data)?;
    let measure = |what: &str, reports: &mut [Report]| point_reads(bed, &server, arguments.seconds, what, reports);
    // Compactions after the load would make the idle cluster look slow.
    measure("warm-up", &mut [])?;
    let idle = measure("idle", &mut [])?;
    for priority in ["low", "normal"] {
        server.run(&format!("CALL cairn.set_resource_group('{priority}', '{priority}')"))?;
        let reports = (0..CLIENTS).map(|client| Report::start(&server, priority, client));
        let mut reports: Vec<Report> = reports.collect::<Result<_>>()?;
        wait::seconds(1.0)?;
        let ratio = measure(&format!("beside {priority} priority"), &mut reports)? / idle;
        let ended = format!("SELECT admitted - running FROM cairn.resource_groups WHERE name = '{priority}'");
        let queries: u64 = server.session()?.value(&ended)?;
        bed.expect(
            queries > 0,
            format_args!("{priority} priority: {queries} queries, p99 {ratio:.1} times that of idle"),
        );
        if priority == "low" {
            bed.bar("p99 beside the low priority", ratio, 3.0, " times");
        } else {
            bed.figure("p99 beside the normal priority", ratio, "times");
        }
        drop(reports);
        server.run("SELECT pg_terminate_backend(session_id) FROM cairn.sessions WHERE resource_group IS NOT NULL")?;
    }
    Ok(())
}

/// A client that runs all queries [`ROUNDS`] times. Each client begins with another one.
struct Report {
    job: Job,
    group: &'static str,
}

impl Report {
    fn start(server: &Server, group: &'static str, client: usize) -> Result<Report> {
        let mut queries: Vec<&str> = tpch::statements("select").collect();
        queries.rotate_left(2 * client);
        let mut command = psql(&server.url());
        command.env("PGOPTIONS", format!("-c cairn.resource_group={group}"));
        Ok(Report {
            job: Job::start(command.args(queries.repeat(ROUNDS).into_iter().flat_map(|query| ["-c", query])))?,
            group,
        })
    }
}

/// Returns the 99th percentile in seconds. The pause lets each read arrive while the reports occupy the processor.
fn point_reads(bed: &Bed, server: &Server, seconds: u64, what: &str, reports: &mut [Report]) -> Result<f64> {
    let session = server.session()?;
    let read = session.prepare("select c_name from customer where c_custkey = $1")?;
    let (end, mut latencies) = (Instant::now() + Duration::from_secs(seconds), Vec::new());
    while Instant::now() < end {
        for (client, report) in reports.iter_mut().enumerate() {
            if !report.job.is_running()? {
                let next = Report::start(server, report.group, client)?;
                std::mem::replace(report, next).job.finish()?;
            }
        }
        wait::seconds(0.001)?;
        let began = Instant::now();
        session.execute_prepared(&read, bed.random(1..1000))?;
        latencies.push(began.elapsed());
    }
    ensure(!latencies.is_empty(), "no read was measured")?;
    bed.latencies(&format!("point reads, {what}"), &mut latencies);
    Ok(percentile(&latencies, 99).as_secs_f64())
}
