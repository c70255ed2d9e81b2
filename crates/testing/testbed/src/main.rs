//! Measures and breaks clusters of real Cairn processes (docs/internals/testing.md).
//!
//! Exit codes: 0 success, 1 a failure or a missed bar, 2 wrong usage, 3 this machine cannot do it, 130 interrupted.
//!
//! The test bed is a program of its own, so that the server ships no code that breaks file systems. Nodes inherit
//! `CAIRN_*` variables. `--seed` fixes the choice of faults, but real processes do not repeat a run exactly.
#![allow(clippy::disallowed_methods, clippy::disallowed_types, reason = "it drives real processes in real time")]

mod cluster;
mod error;
mod load;
mod measure;
mod report;
mod scenarios;
mod system;

use std::net::Ipv4Addr;
use std::path::PathBuf;
use std::process::ExitCode;
use std::time::Duration;

use clap::{Parser, Subcommand};

use crate::error::{Context, Result};

/// Measures and breaks clusters of real Cairn processes
///
/// A scenario starts its own cluster and removes it afterwards. As root it runs in private network and mount namespaces,
/// so several can run at once.
#[derive(Parser)]
#[command(name = "testbed", max_term_width = 100, args_override_self = true)]
struct Arguments {
    /// The binary under test [default: `cairn` beside this program; `measure` builds one]
    #[arg(long, global = true, env = "CAIRN", value_name = "FILE")]
    binary: Option<PathBuf>,
    /// On loopback, node N listens at this port plus N, plus 100 + N and plus 200 + N [default: 17400 for `cluster`,
    /// 25400 for `bench`, 31700 for `training`, else 27400]
    #[arg(long, global = true, env = "BASE", value_name = "PORT", value_parser = clap::value_parser!(u16).range(1024..65_000))]
    base_port: Option<u16>,
    #[command(flatten)]
    options: scenarios::Options,
    #[command(subcommand)]
    verb: Verb,
}

#[derive(Subcommand)]
enum Verb {
    #[command(flatten)]
    Scenario(scenarios::Scenario),
    Measure(measure::Arguments),
    Cluster(cluster::cli::Arguments),
    /// The helper process of the `delay` fault
    #[command(hide = true)]
    DelayLine {
        milliseconds: u64,
        peers: Vec<Ipv4Addr>,
    },
}

fn run(Arguments { binary, base_port, options, verb }: Arguments) -> Result<()> {
    // reqwest needs one even for plain HTTP.
    let _is_installed_already = rustls::crypto::ring::default_provider().install_default();
    let given = binary.map(std::path::absolute).transpose()?;
    let this_program = std::env::current_exe().context("cannot find this program")?;
    let binary = given.clone().unwrap_or_else(|| this_program.with_file_name("cairn"));
    match verb {
        Verb::Scenario(scenario) => scenarios::run(scenario, options, binary, base_port),
        Verb::Measure(arguments) => measure::run(&arguments, &options, given, base_port),
        Verb::Cluster(arguments) => cluster::cli::run(arguments, binary, base_port.unwrap_or(17400)),
        Verb::DelayLine { milliseconds, peers } => {
            cluster::delay_line::run(Duration::from_millis(milliseconds), &peers)
        }
    }
}

fn main() -> ExitCode {
    let Err(error) = run(Arguments::parse()) else { return ExitCode::SUCCESS };
    eprintln!("testbed: {error}");
    ExitCode::from(error.exit_code())
}

#[cfg(test)]
mod tests {
    use clap::CommandFactory;

    #[test]
    fn the_command_line_is_consistent() {
        super::Arguments::command().debug_assert();
    }

    #[test]
    fn every_group_of_measurements_is_a_valid_command() {
        for group in crate::measure::GROUPS {
            let words = ["testbed"].into_iter().chain(group.arguments.split(' '));
            if let Err(error) = super::Arguments::command().try_get_matches_from(words) {
                panic!("{}: {error}", group.name);
            }
        }
    }
}
