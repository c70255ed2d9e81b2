//! The `cairn` binary: `cairn start` runs a node, and most other verbs are clients of one.
//!
//! Exit codes: 0 success, 1 failure (one sentence on stderr), 2 wrong usage.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "the binary is where the outside world is")]

mod allocator;
mod backups;
mod branch;
mod cert;
mod connect;
mod debug;
mod demo;
mod enrol;
mod exit;
mod generate;
mod job;
mod listing;
mod migrate;
#[cfg(not(all(feature = "sim", feature = "workloads")))]
mod omitted;
mod operate;
mod peer;
mod properties;
mod recover;
mod shell;
#[cfg(feature = "sim")]
mod sim;
mod start;
mod status;
mod store_key;
mod table;
mod tenant;
mod transfer;
mod verb;
#[cfg(feature = "workloads")]
mod workload;

use std::ffi::OsString;
use std::io::Write;

use clap::{CommandFactory, Parser, Subcommand};

use crate::exit::{end, exit_quietly_when_output_closes};
use crate::verb::Failure;

/// The version and the commit, as in `0.2.0 (aaf1604012ab)`. `build.rs` finds the commit.
const VERSION: &str = concat!(env!("CARGO_PKG_VERSION"), " (", env!("CAIRN_COMMIT"), ")");

/// A distributed, PostgreSQL-compatible SQL database.
///
/// Start a node with `cairn start --data DIR`, then connect with `cairn sql` or
/// `psql -h 127.0.0.1 -p 15432 -U root cairn`. Add nodes by starting them with `--join HOST:PORT`.
/// `--like-postgres` gives a new cluster PostgreSQL's defaults. `cairn demo` runs three nodes on this machine.
/// `cairn cert` sets up TLS.
#[derive(Parser)]
#[command(name = "cairn", version = VERSION, about, max_term_width = 100)]
struct Arguments {
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Subcommand)]
enum Verb {
    Start(Box<start::Arguments>),
    Sql(shell::Arguments),
    Demo(demo::Arguments),
    Status(status::Arguments),
    Node(operate::NodeArguments),
    Range(operate::RangeArguments),
    Cert(cert::Arguments),
    Backup(backups::Arguments),
    Restore(backups::RestoreArguments),
    Branch(branch::Arguments),
    Tenant(tenant::Arguments),
    Job(job::Arguments),
    Import(Box<transfer::ImportArguments>),
    Export(transfer::ExportArguments),
    Migrate(migrate::Arguments),
    Recover(recover::Arguments),
    Debug(debug::Arguments),
    #[cfg(feature = "workloads")]
    Workload(workload::Arguments),
    #[cfg(not(feature = "workloads"))]
    Workload(omitted::Arguments),
    #[cfg(feature = "sim")]
    Sim(sim::Arguments),
    #[cfg(not(feature = "sim"))]
    Sim(omitted::Arguments),
    Generate(generate::Arguments),
}

/// In client verbs `-h` names the host, as in psql. Without a value it still asks for help.
fn command_line() -> Vec<OsString> {
    let mut words: Vec<OsString> = std::env::args_os().collect();
    if let Some(last) = words.last_mut().filter(|last| *last == "-h") {
        *last = "--help".into();
    }
    words
}

fn main() {
    let verb = Arguments::parse_from(command_line()).verb;
    if !matches!(verb, Verb::Start(_) | Verb::Demo(_)) {
        exit_quietly_when_output_closes();
    }
    // A simulation has no RocksDB, and its profile is written by an exit handler (scripts/fast-sim).
    let end = if matches!(verb, Verb::Sim(_)) { std::process::exit } else { end };
    let result = match verb {
        Verb::Start(arguments) => start::run(*arguments),
        Verb::Sql(arguments) => shell::run(arguments),
        Verb::Demo(arguments) => demo::run(arguments),
        Verb::Status(arguments) => status::run(arguments),
        Verb::Node(arguments) => operate::run_node(arguments),
        Verb::Range(arguments) => operate::run_range(arguments),
        Verb::Cert(arguments) => cert::run(arguments),
        Verb::Backup(arguments) => backups::run(arguments),
        Verb::Restore(arguments) => backups::restore(arguments),
        Verb::Branch(arguments) => branch::run(arguments),
        Verb::Tenant(arguments) => tenant::run(arguments),
        Verb::Job(arguments) => job::run(arguments),
        Verb::Import(arguments) => transfer::import(*arguments),
        Verb::Export(arguments) => transfer::export(arguments),
        Verb::Migrate(arguments) => migrate::run(arguments),
        Verb::Recover(arguments) => recover::run(arguments),
        Verb::Debug(arguments) => debug::run(arguments),
        #[cfg(feature = "workloads")]
        Verb::Workload(arguments) => workload::run(arguments),
        #[cfg(not(feature = "workloads"))]
        Verb::Workload(_) => Err(omitted::failure("workloads")),
        #[cfg(feature = "sim")]
        Verb::Sim(arguments) => sim::run(arguments),
        #[cfg(not(feature = "sim"))]
        Verb::Sim(_) => Err(omitted::failure("sim")),
        Verb::Generate(arguments) => generate::run(arguments, Arguments::command()),
    };
    end(match result {
        Ok(()) => 0,
        Err(Failure(sentence)) => {
            // The terminal may be gone.
            let _may_be_closed = writeln!(std::io::stderr(), "cairn: {sentence}");
            1
        }
    })
}
