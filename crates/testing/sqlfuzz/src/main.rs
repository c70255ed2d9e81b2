//! The fuzzer's command line. Exit codes: 0 no finding, 1 findings, 2 the run could not be made.

use std::process::ExitCode;

use clap::Parser;
use sqlfuzz::{Finding, Options, Reference, Report};

const PROGRESS_LINES: usize = 20;

/// Runs random SQL on Cairn and on a reference, and prints a short script for each difference.
#[derive(Parser)]
struct Arguments {
    /// URL of the Cairn server under test. The fuzzer creates and drops databases of its own.
    #[arg(long)]
    cairn: String,
    /// Commands that configure Cairn's session, such as "SET work_mem = '64kB'".
    #[arg(long, default_value = "")]
    settings: String,
    /// URL of PostgreSQL 15. Without it, the reference is Cairn with its optimiser off.
    #[arg(long)]
    postgres: Option<String>,
    /// Seed of the first round; each further round adds one.
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Number of statements to generate.
    #[arg(long, default_value_t = 10_000)]
    statements: usize,
    /// Stop after this many findings.
    #[arg(long, default_value_t = 10)]
    max_findings: usize,
}

#[tokio::main(flavor = "current_thread")]
async fn main() -> ExitCode {
    let arguments = Arguments::parse();
    let options = Options {
        cairn: arguments.cairn,
        settings: arguments.settings,
        reference: arguments.postgres.map_or(Reference::Unoptimised, Reference::Postgres),
        seed: arguments.seed,
        statements: arguments.statements,
        max_findings: arguments.max_findings,
    };
    let mut reported = 0;
    let observe = |report: &Report, finding: Option<&Finding>| {
        if let Some(finding) = finding {
            println!("{finding}");
        }
        if report.statements >= reported + options.statements.div_ceil(PROGRESS_LINES) {
            reported = report.statements;
            eprintln!("-- {reported} of {} statements", options.statements);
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
