//! The command line of the fuzzer of concurrent sessions. It exits with 1 after a finding, and with 2 if it cannot run.

use std::process::ExitCode;
use std::time::Duration;

use clap::Parser;
use racefuzz::{Feature, Length, Options, Round, Symptom};

/// Interleaves random writes, routines and schema changes of several sessions, and prints a short script for each fault.
#[derive(Parser)]
struct Arguments {
    /// A superuser's URL for each gateway of a cluster, or for PostgreSQL. The fuzzer creates a database of its own.
    #[arg(required = true)]
    urls: Vec<String>,
    /// Commands that configure each session, such as "SET cairn.fast_paths = off".
    #[arg(long, default_value = "")]
    settings: String,
    /// Seed of the first round; each further round adds one.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Families of schema changes for every round. By default each round chooses some.
    #[arg(long, value_delimiter = ',')]
    features: Vec<Feature>,
    /// Number of rounds.
    #[arg(long, default_value_t = 100)]
    rounds: usize,
    /// Start new rounds for this long, instead of counting them.
    #[arg(long, conflicts_with = "rounds")]
    seconds: Option<u64>,
    /// Stop after this many findings.
    #[arg(long, default_value_t = 10)]
    max_findings: usize,
    /// The most scripts that are run to shrink one finding.
    #[arg(long, default_value_t = 200)]
    shrink_attempts: usize,
    /// Symptoms that are not reported.
    #[arg(long, value_delimiter = ',')]
    ignore: Vec<Symptom>,
    /// Print the rounds without a finding too.
    #[arg(long)]
    verbose: bool,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let Arguments { urls, settings, seed, features, rounds, seconds, max_findings, shrink_attempts, ignore, verbose } =
        Arguments::parse();
    let length = seconds.map_or(Length::Rounds(rounds), |seconds| Length::Time(Duration::from_secs(seconds)));
    let options = Options { urls, settings, seed, features, length, max_findings, shrink_attempts, ignored: ignore };
    let print = |round: &Round| {
        if verbose || round.violation.is_some() {
            println!("{round}");
        }
    };
    match racefuzz::run(&options, print).await {
        Ok(report) => {
            println!("{report}");
            ExitCode::from(u8::from(report.findings > 0))
        }
        Err(error) => {
            eprintln!("racefuzz: {error}");
            ExitCode::from(2)
        }
    }
}
