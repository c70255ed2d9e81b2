//! The fuzzer's command line. Exit codes: 0 no finding, 1 findings, 2 the run could not be made.
#![expect(clippy::disallowed_methods, reason = "progress is reported by the real clock")]

use std::process::ExitCode;
use std::time::{Duration, Instant};

use clap::Parser;
use sqlfuzz::{Finding, Options, Reference, Report};

const DEFAULT_STATEMENTS: usize = 10_000;
const PROGRESS_INTERVAL: Duration = Duration::from_secs(15);

/// Runs random SQL on Cairn and on a reference, and prints a short script for each difference.
#[derive(Parser)]
struct Arguments {
    /// URL of the Cairn server under test. The fuzzer creates and drops databases of its own.
    #[arg(long)]
    cairn: String,
    /// Commands that configure Cairn's session, such as "SET cairn.fast_paths = eager".
    #[arg(long, default_value = "")]
    settings: String,
    /// Compare with PostgreSQL 15 at this URL. By default, the reference is Cairn with its optimiser off.
    #[arg(long)]
    postgres: Option<String>,
    /// Also generate what PostgreSQL 16 to 18 added. A PostgreSQL reference must then be version 18.
    #[arg(long)]
    additions: bool,
    /// Declare a tenant table in Cairn, and generate tables that can be its members.
    #[arg(long)]
    tenants: bool,
    /// Compare with Cairn with its fast paths off.
    #[arg(long, conflicts_with = "postgres")]
    fast_paths: bool,
    /// Seed of the first round; each further round adds one.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Number of statements to generate. The default is 10000, or no limit with --seconds.
    #[arg(long)]
    statements: Option<usize>,
    /// Start no round after this many seconds.
    #[arg(long)]
    seconds: Option<u64>,
    /// Stop after this many findings.
    #[arg(long, default_value_t = 10)]
    max_findings: usize,
    /// Number of statements that may run to shrink one finding.
    #[arg(long, default_value_t = 2500)]
    shrink_budget: usize,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let options = Options {
        cairn: arguments.cairn,
        settings: arguments.settings,
        reference: match arguments.postgres {
            Some(url) => Reference::Postgres(url),
            None if arguments.fast_paths => Reference::WithoutFastPaths,
            None => Reference::Unoptimised,
        },
        additions: arguments.additions,
        tenants: arguments.tenants,
        seed: arguments.seed,
        statements: arguments.statements.unwrap_or(arguments.seconds.map_or(DEFAULT_STATEMENTS, |_| usize::MAX)),
        time_limit: arguments.seconds.map(Duration::from_secs),
        shrink_budget: arguments.shrink_budget,
        max_findings: arguments.max_findings,
    };
    let mut reported = Instant::now();
    let observe = |report: &Report, finding: Option<&Finding>| {
        if let Some(finding) = finding {
            println!("{finding}");
        }
        if reported.elapsed() >= PROGRESS_INTERVAL {
            reported = Instant::now();
            eprintln!("-- {} statements, {} findings so far", report.statements, report.findings);
        }
    };
    match sqlfuzz::run(&options, observe).await {
        Ok(report) => {
            println!("{report}");
            if report.findings == 0 { ExitCode::SUCCESS } else { ExitCode::FAILURE }
        }
        Err(error) => {
            eprintln!("sqlfuzz: {error}");
            ExitCode::from(2)
        }
    }
}
