//! Transactions that compete for the same rows.

use std::path::PathBuf;
use std::time::{Duration, Instant};

use clap::value_parser;
use workloads::percentile;

use super::bed::Bed;
use super::bench::{Server, create_database};
use crate::cluster::Session;
use crate::error::Result;
use crate::load::Pgbench;
use crate::report::{CAIRN, POSTGRES, RATIO, Role};
use crate::system::wait;

/// Compare commits and failures under contention with PostgreSQL's, both at SERIALIZABLE
#[derive(clap::Args)]
#[group(skip)]
pub struct Arguments {
    /// Seconds of each run
    #[arg(long, default_value_t = 15, value_parser = value_parser!(u32).range(1..))]
    seconds: u32,
    #[arg(long, default_value_t = 16, value_parser = value_parser!(u32).range(1..=90))]
    clients: u32,
    /// Runs of each workload on each server, in turn
    #[arg(long, default_value_t = 2, value_parser = value_parser!(u32).range(1..))]
    rounds: u32,
    /// Directory of PostgreSQL's programs
    #[arg(long, env = "PG_BIN", default_value = "/usr/lib/postgresql/15/bin", value_name = "DIR")]
    postgres: PathBuf,
}

pub fn compare(bed: &Bed, arguments: &Arguments) -> Result<()> {
    let (postgres, cluster) =
        (bed.start_postgres(&arguments.postgres, bed.shape(1).base_port, 1)?, bed.start_nodes(1)?);
    create_database(&cluster.shape.url(1))?;
    create_database(&postgres.url())?;
    bed.record_role(Role::Ordinary);
    let urls = [Server::of_cairn(&cluster).url(), Server::of_postgres(&postgres).url()];
    for scale in [1, 10] {
        urls.iter().try_for_each(|url| Pgbench::initialize(url, scale))?;
        measure(bed, &format!("tpcb-like, scale {scale}"), arguments, &urls, |pgbench| pgbench)?;
    }
    for rows in [100, 10_000] {
        let table = format!(
            "CREATE TABLE t{rows} (id int PRIMARY KEY, n int); INSERT INTO t{rows} SELECT generate_series(1, {rows}), 0"
        );
        urls.iter().try_for_each(|url| Session::connect(url)?.execute(&table))?;
        let script = format!(
            "\\set i random(1, {rows})
            BEGIN; SELECT n FROM t{rows} WHERE id = :i; UPDATE t{rows} SET n = n + 1 WHERE id = :i; COMMIT;"
        );
        measure(bed, &format!("read and write one row of {rows}"), arguments, &urls, |pgbench| {
            pgbench.script(&script)
        })?;
    }
    Ok(())
}

/// `urls` are those of Cairn and of PostgreSQL.
fn measure(
    bed: &Bed,
    name: &str,
    arguments: &Arguments,
    urls: &[String; 2],
    choose_script: impl Fn(Pgbench) -> Pgbench,
) -> Result<()> {
    let flags = format!("-M prepared -j 2 -c {} -T {}", arguments.clients, arguments.seconds);
    let (mut tps, mut failed) = ([0.0; 2], [0.0; 2]);
    for server in (0..arguments.rounds).flat_map(|_| [0, 1]) {
        let pgbench = Pgbench::new(&urls[server], &flags)
            .variables([("PGOPTIONS", "-c default_transaction_isolation=serializable")]);
        let summary = choose_script(pgbench).run()?;
        tps[server] += summary.tps / f64::from(arguments.rounds);
        failed[server] += summary.failed as f64 / summary.transactions.max(1) as f64 / f64::from(arguments.rounds);
    }
    let [cairn, postgres] =
        [0, 1].map(|server| format!("{:.0}/s, {:.3} failures per commit", tps[server], failed[server]));
    bed.say(format_args!("{name}: Cairn {cairn}; PostgreSQL {postgres}; ratio {:.2}", tps[0] / tps[1]));
    for (server, column) in [CAIRN, POSTGRES].into_iter().enumerate() {
        bed.record(name, column, tps[server], "/s");
        bed.record(name, &format!("failures in {column}"), failed[server], "");
    }
    bed.record(name, RATIO, tps[0] / tps[1], "");
    Ok(())
}

/// Every read raises the timestamp that an update must exceed. Updates must still commit, and soon.
pub fn hotkey(bed: &Bed, seconds: u64, reads: u32) -> Result<()> {
    let cluster = bed.start_nodes(3)?;
    let writer = cluster.session(2)?;
    writer.execute("CREATE TABLE hot (id int PRIMARY KEY, n int); INSERT INTO hot VALUES (1, 0)")?;
    let flags = format!("-M prepared -c 4 -R {}", reads / 3);
    let reader = |node| Pgbench::new(&cluster.shape.url(node), &flags).script("SELECT n FROM hot WHERE id = 1;");
    let readers = Pgbench::start_all(cluster.shape.nodes().map(reader))?;
    let (began, mut latencies, mut failed) = (Instant::now(), Vec::new(), 0);
    while began.elapsed() < Duration::from_secs(seconds) {
        let sent = Instant::now();
        failed += u64::from(writer.execute("UPDATE hot SET n = n + 1 WHERE id = 1").is_err());
        latencies.push(sent.elapsed());
        wait::check_interrupt()?;
    }
    for (node, reader) in cluster.shape.nodes().zip(readers) {
        let summary = reader.stop()?;
        bed.expect(summary.is_clean(), format_args!("reads at node {node}: {summary}"));
    }
    bed.figure("updates", latencies.len() as f64, "");
    bed.latencies("update", &mut latencies);
    bed.none("failed updates", failed);
    bed.bar("update, p99", percentile(&latencies, 99).as_secs_f64() * 1000.0, 50.0, " ms");
    Ok(())
}
