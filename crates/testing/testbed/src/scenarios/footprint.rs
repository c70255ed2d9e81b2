//! The processor time and the memory of idle nodes, ranges and connections.

use std::time::Instant;

use futures::{StreamExt, TryStreamExt, stream};
use rustix::process::{Resource, Rlimit, getrlimit, setrlimit};
use tokio_postgres::{Client, Config};
use workloads::Connector;

use super::bed::Bed;
use super::scaling::expect_balance;
use crate::cluster::{Cluster, Node, Shape};
use crate::error::{Context, Error, Result, ensure};
use crate::load::Pgbench;
use crate::system::wait;

const SPLITS_PER_STATEMENT: usize = 500;

#[derive(clap::Args)]
struct Timing {
    /// Seconds without load before the measurement
    #[arg(long, default_value_t = 20)]
    settle: u32,
    /// Seconds over which the processor time is measured
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u32).range(1..))]
    seconds: u32,
}

/// Measure idle nodes after ten seconds of pgbench
#[derive(clap::Args)]
pub struct IdleArguments {
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(Node).range(1..=9))]
    nodes: Node,
    #[command(flatten)]
    timing: Timing,
}

/// Measure three nodes with many idle ranges, and how long they take to restart
#[derive(clap::Args)]
pub struct RangesArguments {
    #[arg(long, default_value_t = 10_000)]
    count: u32,
    #[command(flatten)]
    timing: Timing,
}

pub fn idle(bed: &Bed, arguments: &IdleArguments) -> Result<()> {
    let cluster = bed.start_nodes(arguments.nodes)?;
    Pgbench::initialize(&cluster.shape.url(1), 1)?;
    bed.say(Pgbench::new(&cluster.shape.url(1), "-M prepared -c 8 -T 10").run()?);
    measure_idle(bed, &cluster, &arguments.timing, 150.0)
}

pub fn ranges(bed: &Bed, arguments: &RangesArguments) -> Result<()> {
    let cluster = bed.start_nodes(3)?;
    let session = cluster.session(1)?;
    session.execute("CREATE TABLE many (id int PRIMARY KEY, what text)")?;
    let keys: Vec<String> = (1..=arguments.count).map(|key| format!("({key})")).collect();
    for keys in keys.chunks(SPLITS_PER_STATEMENT) {
        session.execute(&format!("ALTER TABLE many SPLIT AT VALUES {}", keys.join(", ")))?;
    }
    bed.say(format_args!("created {} ranges", arguments.count));
    expect_balance(bed, &cluster, 300)?;
    measure_idle(bed, &cluster, &arguments.timing, 600.0)?;

    let began = Instant::now();
    cluster.restart(&[3])?;
    bed.time_bar("restart of one node", began.elapsed(), 20.0);
    cluster.kill(&cluster.nodes())?;
    let began = Instant::now();
    cluster.start(&cluster.nodes())?;
    bed.time_bar("start of all three after SIGKILL", began.elapsed(), 20.0);
    cluster.session(1)?.execute("SELECT count(*) FROM many")?;
    let seconds = began.elapsed().as_secs_f64();
    bed.say(format_args!("a scan of every range has finished {seconds:.1} s after the start"));
    bed.figure("that start and a scan of every range", seconds, "s");
    Ok(())
}

fn measure_idle(bed: &Bed, cluster: &Cluster, timing: &Timing, memory_bar_mib: f64) -> Result<()> {
    wait::seconds(timing.settle.into())?;
    let before = cluster.cpu_seconds()?;
    wait::seconds(timing.seconds.into())?;
    for (node, before) in cluster.shape.nodes().zip(before) {
        let process = cluster.process(node);
        let share = (process.cpu_seconds()? - before) / f64::from(timing.seconds);
        bed.bar(format_args!("node {node}, share of a core"), 100.0 * share, 5.0, "%");
        bed.bar(format_args!("node {node}, resident memory"), process.resident_mib()?, memory_bar_mib, " MiB");
    }
    Ok(())
}

/// Each connection has run one query.
pub fn connections(bed: &Bed, count: u32) -> Result<()> {
    raise_file_limit(u64::from(count) + 100)?;
    let cluster = bed.start(Shape { flags: vec![format!("--max-connections={}", count + 10)], ..bed.shape(1) })?;
    let (config, process, runtime) = (cluster.shape.url(1).parse::<Config>()?, cluster.process(1), wait::runtime()?);
    cluster.session(1)?.execute("CREATE TABLE t (id int PRIMARY KEY); INSERT INTO t VALUES (1); TABLE t")?;
    let open = async |_| {
        let client = Connector::connect(&config).await?;
        client.simple_query("SELECT * FROM t WHERE id = 1").await?;
        Ok::<Client, Error>(client)
    };
    // The allocator returns freed memory within a second.
    wait::seconds(2.0)?;
    let before = process.resident_mib()?;
    let clients: Vec<Client> =
        wait::block_on(&runtime, stream::iter(0..count).map(open).buffer_unordered(16).try_collect())?;
    wait::seconds(3.0)?;
    let after = process.resident_mib()?;
    bed.say(format_args!(
        "resident memory: {before:.0} MiB without connections, {after:.0} MiB with {}",
        clients.len()
    ));
    bed.bar("memory of an idle connection", (after - before) * 1024.0 / f64::from(count), 50.0, " KiB");
    Ok(())
}

fn raise_file_limit(needed: u64) -> Result<()> {
    let Rlimit { current, maximum } = getrlimit(Resource::Nofile);
    let hard_limit = maximum.unwrap_or(u64::MAX);
    ensure(hard_limit >= needed, format_args!("it is {hard_limit}"))
        .or_unsupported("the limit on open files is too low")?;
    let raised = Rlimit { current: current.map(|current| current.max(needed)), maximum };
    Ok(setrlimit(Resource::Nofile, raised)?)
}
