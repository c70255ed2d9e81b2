//! A rolling upgrade from the previous release, under the bank workload and schema changes.

use std::path::{Path, PathBuf};
use std::process::Command;

use super::bed::Bed;
use super::restarts::restart_under_load;
use crate::cluster::{Cluster, Shape};
use crate::error::{Context, Result, ensure};
use crate::load::{Bank, CONFLICTS};
use crate::system::{build_cache, job, wait};

/// The commit of the only release that runs beside this one.
pub const PREVIOUS_RELEASE: &str = "af5cf96";

/// The cluster version at which an upgrade to this build ends.
const NEWEST_VERSION: u32 = 10;

const VERSION: &str = "SELECT setting FROM cairn.settings WHERE name = 'cluster_version'";

/// Upgrade three nodes of the previous release one at a time, with clients at the others
#[derive(clap::Args)]
#[group(skip)]
pub struct Arguments {
    #[command(flatten)]
    pub previous: PreviousRelease,
    /// Transfers per second
    #[arg(long, default_value_t = 50, value_parser = clap::value_parser!(u32).range(1..))]
    rate: u32,
}

#[derive(clap::Args)]
#[group(skip)]
pub struct PreviousRelease {
    /// The binary of the previous release [default: build it from --commit, once]
    #[arg(long, value_name = "FILE")]
    old: Option<PathBuf>,
    /// The commit of the previous release, in the repository of the current directory
    #[arg(long, default_value = PREVIOUS_RELEASE, conflicts_with = "old")]
    commit: String,
}

impl PreviousRelease {
    pub fn binary(&self) -> Result<PathBuf> {
        release_binary(self.old.as_deref(), &self.commit)
    }
}

pub fn release_binary(given: Option<&Path>, commit: &str) -> Result<PathBuf> {
    given.map_or_else(|| build(commit), |path| Ok(std::path::absolute(path)?))
}

/// Returns the binary of a commit, which is kept in the build cache.
fn build(commit: &str) -> Result<PathBuf> {
    let git = |arguments: &[&str]| job::run(Command::new("git").args(arguments)).map(|output| output.trim().to_owned());
    let top = git(&["rev-parse", "--show-toplevel"])
        .context("name the older binary with --old, or run this in a checkout")?;
    let hash = git(&["rev-parse", "--verify", "--end-of-options", &format!("{commit}^{{commit}}")])?;
    let release = build_cache().join("releases").join(&hash);
    let (source, binary) = (release.join("source"), release.join("cairn"));
    if !binary.exists() {
        eprintln!("testbed: building commit {commit} in {}", source.display());
        std::fs::create_dir_all(&source)?;
        let archive = source.join("source.tar");
        job::run(Command::new("git").args(["-C", &top, "archive", "-o"]).arg(&archive).arg(&hash))?;
        job::run(Command::new("tar").arg("-xf").arg(&archive).current_dir(&source))?;
        // The shared target directory holds the binary under test.
        let target = source.join("target");
        let status = job::command("make build").env("CARGO_TARGET_DIR", &target).current_dir(&source).status()?;
        ensure(status.success(), format_args!("cannot build commit {commit}"))?;
        std::fs::rename(target.join("release/cairn"), &binary)?;
        std::fs::remove_dir_all(&source)?;
    }
    Ok(binary)
}

pub fn run(bed: &Bed, arguments: &Arguments) -> Result<()> {
    let mut cluster = bed.start(Shape { binary: arguments.previous.binary()?, ..bed.shape(3) })?;
    let bank = Bank::create(&cluster, 1000, 4)?;
    change_schemas(&cluster, "old")?;

    cluster.shape.binary = bed.shape(3).binary;
    let mut errors = 0;
    for node in cluster.nodes() {
        let afterwards = || change_schemas(&cluster, &format!("mixed{node}"));
        errors += restart_under_load(bed, &cluster, &bank, node, arguments.rate, afterwards)?.errors_except(CONFLICTS);
    }
    until_upgraded(&cluster)?;
    change_schemas(&cluster, "new")?;
    cluster.session(1)?.execute("CHECK TABLE")?;
    bed.say(bank.audit(&cluster)?);
    bed.claim(cluster.replicas_agree()?, "the replicas agree");
    bed.none("errors at the other gateways, other than conflicts", errors);
    Ok(())
}

/// The cluster version that each node reports.
pub fn versions(cluster: &Cluster) -> Result<Vec<u32>> {
    cluster.shape.nodes().map(|node| cluster.session(node)?.value(VERSION)).collect()
}

pub fn until_upgraded(cluster: &Cluster) -> Result<()> {
    let is_upgraded = || Ok(versions(cluster)?.iter().all(|version| *version == NEWEST_VERSION));
    wait::until("the newest cluster version", 60, is_upgraded)?;
    Ok(())
}

/// Each node creates a table and a view, writes to all such tables, and must read what the others do.
pub fn change_schemas(cluster: &Cluster, step: &str) -> Result<()> {
    let sessions = cluster.shape.nodes().map(|node| cluster.session(node)).collect::<Result<Vec<_>>>()?;
    for (creator, session) in (1..).zip(&sessions) {
        let table = format!("{step}_by_{creator}");
        session.execute(&format!(
            "CREATE TABLE {table} (id serial PRIMARY KEY, node int CHECK (node > 0), note text DEFAULT lower('A'));
             CREATE INDEX ON {table} (node, note);
             CREATE VIEW {table}_view AS SELECT node, note FROM {table} WHERE node > 0"
        ))?;
        for (node, session) in (1..).zip(&sessions) {
            session.execute(&format!("INSERT INTO {table} (node) VALUES ({node})"))?;
        }
        for (node, session) in (1..).zip(&sessions) {
            let rows = session.rows(&format!("SELECT * FROM {table}_view ORDER BY node"))?;
            ensure(
                rows == [["1", "a"], ["2", "a"], ["3", "a"]],
                format_args!("node {node} reads {rows:?} in {table}_view"),
            )?;
        }
    }
    Ok(())
}
