//! `cairn recover`: the last resort after the permanent loss of a majority of the nodes, or of part of a node's log.
//! See docs/operations/recovery.md.

use std::io::{IsTerminal, Write};
use std::path::{Path, PathBuf};
use std::time::{SystemTime, UNIX_EPOCH};

use env::Env;
use recovery::{Changed, Left, Plan, RecoveryError, Report, Stopped};
use serde::Serialize;
use serde::de::DeserializeOwned;

use crate::store_key::KeySource;
use crate::verb::{Failure, block_on};

/// Continue after the permanent loss of a majority, as a last resort: writes are lost
///
/// Stop all surviving nodes. Run `look` on each, make one `plan` from the reports, read it, and `apply` it on each.
/// If one of the lost nodes can still be started, start it instead.
#[derive(clap::Args)]
pub struct Arguments {
    #[command(subcommand)]
    step: Step,
}

#[derive(clap::Subcommand)]
enum Step {
    /// Print a report of a stopped node's replicas, for `plan`. Run it on every surviving node
    ///
    /// Reads all of its keys, which takes a while, and changes nothing that a start would not change.
    Look {
        /// Folder of the node's data
        #[arg(long, env = "CAIRN_DATA", value_name = "DIR")]
        data: PathBuf,
        #[command(flatten)]
        keys: KeySource,
    },
    /// Choose the replicas that continue, and report what is lost. It changes nothing
    Plan {
        /// The reports of `look`, one for each surviving node
        #[arg(required = true, value_name = "FILE")]
        reports: Vec<PathBuf>,
        /// Replace a range that has no surviving replica with an empty one
        #[arg(long)]
        empty_lost_ranges: bool,
        /// After the loss of a primary region, keep the writes after the recovery point, although their transactions may be partial
        #[arg(long)]
        keep_latest_writes: bool,
    },
    /// Apply a plan to a stopped node. Run it on every surviving node
    Apply {
        /// Folder of the node's data
        #[arg(long, env = "CAIRN_DATA", value_name = "DIR")]
        data: PathBuf,
        #[command(flatten)]
        keys: KeySource,
        /// The output of `plan`
        #[arg(value_name = "FILE")]
        plan: PathBuf,
        /// Do not ask for confirmation
        #[arg(long)]
        yes: bool,
    },
    /// Accept that a damaged log has lost acknowledged writes, so that the node can start
    ///
    /// Use it only if no other node has the data. Otherwise remove the folder, and start a new node with --join.
    Log {
        /// Folder of the node's data
        #[arg(long, env = "CAIRN_DATA", value_name = "DIR")]
        data: PathBuf,
        #[command(flatten)]
        keys: KeySource,
        /// Do not ask for confirmation
        #[arg(long)]
        yes: bool,
    },
}

pub fn run(arguments: Arguments) -> Result<(), Failure> {
    match arguments.step {
        Step::Look { data, keys } => print(&with_store(&data, &keys, Stopped::look)?),
        Step::Plan { reports, empty_lost_ranges, keep_latest_writes } => plan(
            &reports,
            recovery::PlanOptions { empties_lost_ranges: empty_lost_ranges, keeps_latest_writes: keep_latest_writes },
        ),
        Step::Apply { data, keys, plan, yes } => apply(&data, &keys, &plan, yes),
        Step::Log { data, keys, yes } => accept_loss(&data, &keys, yes),
    }
}

fn plan(files: &[PathBuf], options: recovery::PlanOptions) -> Result<(), Failure> {
    let reports = files.iter().map(|file| read(file)).collect::<Result<Vec<Report>, Failure>>()?;
    let now = SystemTime::now().duration_since(UNIX_EPOCH)?;
    let wall_ms = u64::try_from(now.as_millis())?;
    let plan = recovery::plan(&reports, wall_ms, options).map_err(Failure::new)?;
    plan.notes.iter().for_each(|note| eprintln!("{note}"));
    print(&plan)
}

fn apply(data: &Path, keys: &KeySource, file: &Path, yes: bool) -> Result<(), Failure> {
    let plan: Plan = read(file)?;
    if !yes {
        plan.notes.iter().for_each(|note| eprintln!("{note}"));
        confirm(data)?;
    }
    match with_store(data, keys, |store| store.apply(&plan))? {
        None => println!("This plan was applied here before. Nothing has changed."),
        Some(Changed { alone, removed, made }) => println!(
            "Applied: {alone} ranges continue from this node, {removed} replicas were removed, {made} empty ranges were created."
        ),
    }
    Ok(())
}

fn accept_loss(data: &Path, keys: &KeySource, yes: bool) -> Result<(), Failure> {
    if !yes {
        eprintln!(
            "The last writes that this node acknowledged will be lost permanently. If another node has its data, stop \
             here: remove the folder, and start it with --join."
        );
        confirm(data)?;
    }
    match recovery::accept_loss(data, block_on(keys.load())?.as_ref())? {
        None => println!("Nothing is missing from its log. Nothing has changed."),
        Some(Left { alone, shared }) => {
            println!(
                "Start the node: {alone} ranges continue without the lost writes, {shared} replicas wait to be replaced."
            )
        }
    }
    Ok(())
}

/// The store is closed when this returns.
fn with_store<T>(
    data: &Path,
    keys: &KeySource,
    work: impl FnOnce(&Stopped) -> Result<T, RecoveryError>,
) -> Result<T, Failure> {
    let keys = block_on(keys.load())?;
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    let _inside = runtime.enter();
    Ok(work(&Stopped::open(data, keys.as_ref(), &Env::os())?)?)
}

fn confirm(data: &Path) -> Result<(), Failure> {
    if !std::io::stdin().is_terminal() {
        return Err(Failure::new("cannot ask for confirmation without a terminal: pass --yes to change the data"));
    }
    eprint!("Change {}? It cannot be undone. [y/N] ", data.display());
    std::io::stderr().flush()?;
    let mut answer = String::new();
    std::io::stdin().read_line(&mut answer)?;
    match answer.trim() {
        "y" | "Y" | "yes" => Ok(()),
        _ => Err(Failure::new("nothing has changed")),
    }
}

fn read<T: DeserializeOwned>(file: &Path) -> Result<T, Failure> {
    let failed = |why: &dyn std::fmt::Display| Failure::new(format!("{} cannot be read: {why}", file.display()));
    let text = std::fs::read_to_string(file).map_err(|error| failed(&error))?;
    serde_json::from_str(&text).map_err(|error| failed(&error))
}

fn print(value: &impl Serialize) -> Result<(), Failure> {
    println!("{}", serde_json::to_string_pretty(value)?);
    Ok(())
}
