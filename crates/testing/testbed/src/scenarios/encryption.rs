//! Encryption at rest: what the files reveal, power losses beside key rotations, and the cost under pgbench.

use std::fs;
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};

use clap::value_parser;
use rustix::process::Signal;

use super::bed::Bed;
use crate::cluster::{Cluster, Shape, capabilities};
use crate::error::{Context, Error, Result, ensure};
use crate::load::{Bank, Pgbench, checked};

/// It has no repetition, so compression leaves its first occurrence as it is.
const MARKER: &str = "qzj7Kx2VbN9w";
const PGBENCH_ROUNDS: u32 = 3;

/// Search an encrypted node's files for a marker, compare its speed with an unencrypted one, and cut its power (as root)
#[derive(clap::Args)]
#[group(skip)]
pub struct Arguments {
    /// Rows with the marker
    #[arg(long, default_value_t = 50_000, value_parser = value_parser!(u32).range(5000..))]
    rows: u32,
    /// Scale of pgbench
    #[arg(long, default_value_t = 10, value_parser = value_parser!(u32).range(1..=1000))]
    scale: u32,
    /// Duration of each run of pgbench. 0 omits them
    #[arg(long, default_value_t = 10)]
    seconds: u32,
    /// Power losses
    #[arg(long, default_value_t = 20)]
    rounds: u32,
}

pub fn run(bed: &Bed, arguments: &Arguments) -> Result<()> {
    let (keys, mut shape) = (bed.dir().join("store.key"), bed.shape(1));
    write_keys(&keys, 0)?;
    shape.flags.push(format!("--encryption-key-file={}", keys.display()));
    search(bed, &shape, arguments.rows)?;
    if arguments.seconds > 0 {
        compare_speed(bed, &shape, arguments)?;
    }
    if arguments.rounds > 0 {
        capabilities::power_loss().or_unsupported("this machine cannot simulate a power loss")?;
        lose_power(bed, &bed.start(Shape { disk_mib: Some(2048), ..shape })?, &keys, arguments.rounds)?;
    }
    Ok(())
}

/// Writes the key with the number `newest`, followed by all earlier ones.
fn write_keys(path: &Path, newest: u32) -> Result<()> {
    fs::write(path, (0..=newest).rev().map(|key| format!("{key:064x}\n")).collect::<String>())?;
    Ok(fs::set_permissions(path, fs::Permissions::from_mode(0o600))?)
}

/// The node runs without a key first, which shows that the search finds the marker.
fn search(bed: &Bed, encrypted: &Shape, rows: u32) -> Result<()> {
    let mut cluster = bed.start_nodes(1)?;
    let [stored, spilled] = write_marker(&cluster, "plain", rows)?;
    ensure(stored > 0 && spilled > 0, format_args!("the marker is in {stored} stored and {spilled} temporary files"))?;
    cluster.shape.flags.clone_from(&encrypted.flags);
    cluster.restart(&[1])?;
    let [stored, spilled] = write_marker(&cluster, "sealed", rows)?;
    cluster.session(1)?.execute("CHECK TABLE")?;
    cluster.stop(&[1])?;
    bed.none("files with the marker", stored + spilled + revealing(&files_below(&cluster.data_dir(1))));
    Ok(())
}

/// Returns how many stored files and how many temporary files have the marker afterwards.
fn write_marker(cluster: &Cluster, table: &str, rows: u32) -> Result<[u64; 2]> {
    let session = cluster.session(1)?;
    for statement in [
        format!("CREATE TABLE {table} (id int PRIMARY KEY, note text)"),
        format!(
            "INSERT INTO {table} SELECT g, '{MARKER}' || repeat(md5(g::text), 8) FROM generate_series(1, {rows}) g"
        ),
        format!("CREATE INDEX ON {table} (note)"),
        format!("ANALYZE {table}"),
        format!(
            "BEGIN; SET statement_memory = '1MB'; DECLARE c CURSOR FOR SELECT note FROM {table} ORDER BY md5(note); FETCH c"
        ),
    ] {
        session.execute(&statement)?;
    }
    // Temporary files have no names, so they are read through the node's descriptors.
    let pid = cluster.process(1).pid().ok_or_else(|| Error::Failed("the node has ended".to_owned()))?;
    let is_temporary =
        |link: &PathBuf| fs::read_link(link).is_ok_and(|to| to.parent().is_some_and(|it| it.ends_with("scratch")));
    let open = fs::read_dir(format!("/proc/{pid}/fd"))?.flatten().map(|entry| entry.path());
    let temporary: Vec<PathBuf> = open.filter(is_temporary).collect();
    ensure(!temporary.is_empty(), format_args!("the sort of {table} did not spill"))?;
    Ok([revealing(&files_below(&cluster.data_dir(1))), revealing(&temporary)])
}

fn files_below(path: &Path) -> Vec<PathBuf> {
    let Ok(entries) = fs::read_dir(path) else { return vec![path.to_owned()] };
    entries.flatten().flat_map(|entry| files_below(&entry.path())).collect()
}

fn revealing(files: &[PathBuf]) -> u64 {
    let contents = files.iter().filter_map(|file| fs::read(file).ok());
    contents.filter(|bytes| bytes.windows(MARKER.len()).any(|window| window == MARKER.as_bytes())).count() as u64
}

/// The two kinds take turns, so that a change of the machine's speed affects both.
fn compare_speed(bed: &Bed, encrypted: &Shape, arguments: &Arguments) -> Result<()> {
    let mut rates = [0.0_f64; 2];
    for _ in 0..PGBENCH_ROUNDS {
        for (rate, shape) in rates.iter_mut().zip([bed.shape(1), encrypted.clone()]) {
            let cluster = bed.start(shape)?;
            let url = cluster.shape.url(1);
            Pgbench::initialize(&url, arguments.scale)?;
            let summary = Pgbench::new(&url, &format!("-c 8 -M prepared -T {}", arguments.seconds)).run()?;
            *rate += summary.tps / f64::from(PGBENCH_ROUNDS);
            cluster.stop(&[1])?;
        }
    }
    bed.figure("pgbench, unencrypted", rates[0], "tps");
    bed.figure("pgbench, encrypted", rates[1], "tps");
    bed.bar("cost of encryption", 100.0 * (1.0 - rates[1] / rates[0]), 10.0, "%");
    Ok(())
}

fn lose_power(bed: &Bed, cluster: &Cluster, keys: &Path, rounds: u32) -> Result<()> {
    let (bank, mut transfers) = (Bank::create(cluster, 1000, 1)?, 0);
    for round in 1..=rounds {
        let load = bank.start(cluster, &[1], 8, Some(200))?;
        bed.linger(1.0, 2.0)?;
        write_keys(keys, round)?;
        cluster.process(1).signal(Signal::HUP);
        bed.linger(0.0, 0.05)?;
        cluster.lose_power(&[1])?;
        load.stop();
        cluster.start(&[1])?;
        transfers += checked(load.finish()?)?.acknowledged;
    }
    bed.say(bank.audit(cluster)?);
    bed.figure("transfers, none of them lost", transfers as f64, "");
    Ok(())
}
