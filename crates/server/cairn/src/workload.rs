//! `cairn workload`: the command line of the crate `workloads`.

use std::convert::Infallible;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use clap::Subcommand;
use futures::future::BoxFuture;
use indicatif::{ProgressBar, ProgressStyle};
use tokio::signal::unix::{Signal, SignalKind, signal};
use workloads::recorded::{self, Append, Name};
use workloads::{Connector, Control, Report, Servers, bank, shop, tpcc};

use crate::connect::{self, Config, ConnectionOptions, Target};
use crate::verb::{Failure, SECONDS_MAX};

const RECORDED_HELP: &str = "\
Each operation is recorded in the history file as `ok`, `fail` (it had no effect) or `info` (the outcome \
is unknown, as when the connection is lost after COMMIT was sent). At the end all keys are read \
once more and the history is checked. An anomaly is printed with its transactions, and the exit code is 1.

Run `cairn workload init NAME` before each run, and inject faults meanwhile: kill -9, SIGSTOP, \
partitions, leader moves. Give the URL of each node, so that clients can fail over:

    cairn workload init append
    cairn workload run append URL1 URL2 URL3 --seconds 120
    cairn workload check-history append.history";

/// Run a self-checking workload against Cairn or any other PostgreSQL server
#[derive(clap::Args)]
pub struct Arguments {
    #[command(subcommand)]
    action: Action,
}

#[derive(Subcommand)]
enum Action {
    /// Create and fill the workload's tables (drops them first if they exist)
    Init {
        #[command(subcommand)]
        workload: Init,
    },
    /// Run the workload, then check its invariants
    Run {
        #[command(subcommand)]
        workload: Run,
    },
    /// Check a workload's invariants without running it
    Check {
        #[command(subcommand)]
        workload: Check,
    },
    /// Check a history file written by `run` or by `cairn sim --histories`
    CheckHistory {
        /// Written by `cairn workload run` or `cairn sim --histories`
        file: PathBuf,
    },
}

#[derive(Subcommand)]
enum Init {
    /// Accounts and a ledger
    Bank {
        /// Number of accounts, each with 1000
        #[arg(long, default_value_t = 100, value_parser = clap::value_parser!(u32).range(2..=1_000_000_000))]
        accounts: u32,
        #[command(flatten)]
        target: Target,
    },
    /// Items, customers, orders and payments
    Shop {
        #[command(flatten)]
        size: shop::Size,
        #[command(flatten)]
        target: Target,
    },
    /// The nine tables of the TPC-C order-entry benchmark
    Tpcc {
        #[command(flatten)]
        size: tpcc::Size,
        #[command(flatten)]
        target: Target,
    },
    /// Lists, for transactions of reads and appends
    Append(Target),
    /// Lists as for append, in tables whose definitions will change
    DdlAppend(Target),
    /// Single values
    Register(Target),
    /// Sets of numbers
    Set(Target),
    /// Groups of keys, each written once
    Longfork(Target),
    /// Comments, in several tables
    Causal(Target),
    /// Two tables for predicate reads
    G2(Target),
    /// Increasing numbers
    Monotonic(Target),
    /// Keys that are written part by part
    Sequential(Target),
    /// Rows under a unique key
    Upsert(Target),
}

#[derive(Subcommand)]
enum Run {
    /// Transfers: no money is made or lost, every acknowledged transfer is in the ledger
    Bank(BankArguments),
    /// A flash sale: nothing is oversold, nothing is paid twice, sums are exact
    Shop {
        #[command(flatten)]
        run: RunArguments,
        #[command(flatten)]
        options: shop::Options,
    },
    /// Order entry derived from TPC-C, without think times: throughput, latencies and the consistency conditions
    Tpcc(TpccArguments),
    /// List reads and appends, checked for strict serializability; detects the most anomalies
    #[command(after_help = RECORDED_HELP)]
    Append {
        #[command(flatten)]
        recorded: RecordedArguments,
        #[command(flatten)]
        append: Append,
    },
    /// Like append, while indexes and columns are added and dropped; also compares each index with its table
    #[command(after_help = RECORDED_HELP)]
    DdlAppend(RecordedArguments),
    /// Reads, writes and compare-and-set of single keys: linearizability
    #[command(after_help = RECORDED_HELP)]
    Register(RecordedArguments),
    /// Inserts and full reads: an element that was acknowledged or read once is never missing
    #[command(after_help = RECORDED_HELP)]
    Set(RecordedArguments),
    /// Single writes, reads of groups: all readers see the writes in one order
    #[command(after_help = RECORDED_HELP)]
    Longfork(RecordedArguments),
    /// Blind inserts into several tables: a read that sees one sees all that were acknowledged before it began
    #[command(after_help = RECORDED_HELP)]
    Causal(RecordedArguments),
    /// Two transactions look for rows of a key and insert one if there is none: at most one commits
    #[command(after_help = RECORDED_HELP)]
    G2(RecordedArguments),
    /// Inserts of the highest number plus one: no gaps, no duplicates, and monotonic reads
    #[command(after_help = RECORDED_HELP)]
    Monotonic(RecordedArguments),
    /// Parts written one after the other, read in the opposite order: a later part is never seen without the earlier ones
    #[command(after_help = RECORDED_HELP)]
    Sequential(RecordedArguments),
    /// Reads, then inserts or updates of one unique key: there is one row, which counts every client
    #[command(after_help = RECORDED_HELP)]
    Upsert(RecordedArguments),
}

#[derive(Subcommand)]
enum Check {
    /// Check the sums, the ledger, and every transfer that a log says was acknowledged
    Bank {
        /// A log written by `run --log`
        #[arg(long, value_name = "FILE")]
        log: Option<PathBuf>,
        #[command(flatten)]
        target: Target,
    },
    /// Check the consistency conditions of TPC-C
    Tpcc(Target),
}

#[derive(clap::Args)]
struct RunArguments {
    /// postgresql://USER@HOST:PORT/DATABASE; with several, the clients are spread over them and fail over
    /// [default: from libpq's PG* variables, else root@127.0.0.1:15432/cairn]
    #[arg(value_name = "URL")]
    urls: Vec<String>,
    /// Seconds to run; Ctrl-C ends it sooner, with all checks
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=SECONDS_MAX))]
    seconds: u64,
    /// End sooner, when so many operations have been acknowledged
    #[arg(long, value_name = "COUNT", value_parser = clap::value_parser!(u64).range(1..))]
    operations: Option<u64>,
    #[command(flatten)]
    connection: ConnectionOptions,
}

#[derive(clap::Args)]
struct BankArguments {
    #[command(flatten)]
    run: RunArguments,
    #[command(flatten)]
    options: bank::Options,
    /// Fail if writes were ever interrupted for longer than this
    #[arg(long, value_name = "SECONDS")]
    outage_max: Option<f64>,
}

#[derive(clap::Args)]
struct TpccArguments {
    #[command(flatten)]
    run: RunArguments,
    #[command(flatten)]
    options: tpcc::Options,
    /// Skip the consistency checks at the end, which read the whole database
    #[arg(long)]
    no_check: bool,
    /// Format of the report
    #[arg(long, default_value = "text", value_parser = ["text", "json"])]
    format: String,
}

#[derive(clap::Args)]
struct RecordedArguments {
    #[command(flatten)]
    run: RunArguments,
    #[command(flatten)]
    options: recorded::Options,
}

pub fn run(arguments: Arguments) -> Result<(), Failure> {
    let runtime = tokio::runtime::Builder::new_multi_thread().worker_threads(2).enable_all().build()?;
    let summary = match arguments.action {
        Action::Init { workload } => runtime.block_on(init(workload))?,
        Action::Run { workload } => return runtime.block_on(run_one(workload)),
        Action::Check { workload: Check::Bank { log, target } } => {
            runtime.block_on(bank::check(&server(&target)?, log.as_deref()))?
        }
        Action::Check { workload: Check::Tpcc(target) } => runtime.block_on(tpcc::check(&server(&target)?))?,
        Action::CheckHistory { file } => return check_history(&file),
    };
    println!("{summary}");
    Ok(())
}

async fn init(workload: Init) -> Result<String, Failure> {
    let (name, target) = match workload {
        Init::Bank { accounts, target } => return Ok(bank::init(&server(&target)?, accounts).await?),
        Init::Shop { size, target } => return Ok(shop::init(&server(&target)?, size).await?),
        Init::Tpcc { size, target } => {
            let progress = progress_bar((size.warehouses * tpcc::DISTRICTS) as u64, "{bar:30} {pos}/{len} districts");
            return Ok(tpcc::init(&server(&target)?, size, || progress.inc(1)).await?);
        }
        Init::Append(target) => (Name::Append, target),
        Init::DdlAppend(target) => (Name::DdlAppend, target),
        Init::Register(target) => (Name::Register, target),
        Init::Set(target) => (Name::Set, target),
        Init::Longfork(target) => (Name::LongFork, target),
        Init::Causal(target) => (Name::Causal, target),
        Init::G2(target) => (Name::G2, target),
        Init::Monotonic(target) => (Name::Monotonic, target),
        Init::Sequential(target) => (Name::Sequential, target),
        Init::Upsert(target) => (Name::Upsert, target),
    };
    Ok(recorded::init(&server(&target)?, name).await?)
}

async fn run_one(workload: Run) -> Result<(), Failure> {
    let (name, RecordedArguments { run, options }) = match workload {
        Run::Bank(arguments) => return run_bank(arguments).await,
        Run::Tpcc(arguments) => return run_tpcc(arguments).await,
        Run::Shop { run, options } => {
            return conclude(run.drive(async |servers, control| shop::run(servers, options, control).await).await?);
        }
        Run::Append { recorded: RecordedArguments { run, options }, append } => {
            let report =
                run.drive(async |servers, control| recorded::run_append(servers, append, &options, control).await);
            return conclude(report.await?);
        }
        Run::DdlAppend(arguments) => (Name::DdlAppend, arguments),
        Run::Register(arguments) => (Name::Register, arguments),
        Run::Set(arguments) => (Name::Set, arguments),
        Run::Longfork(arguments) => (Name::LongFork, arguments),
        Run::Causal(arguments) => (Name::Causal, arguments),
        Run::G2(arguments) => (Name::G2, arguments),
        Run::Monotonic(arguments) => (Name::Monotonic, arguments),
        Run::Sequential(arguments) => (Name::Sequential, arguments),
        Run::Upsert(arguments) => (Name::Upsert, arguments),
    };
    conclude(run.drive(async |servers, control| recorded::run(servers, name, &options, control).await).await?)
}

async fn run_bank(BankArguments { run, options, outage_max }: BankArguments) -> Result<(), Failure> {
    let report = run.drive(async |servers, control| bank::run(servers, &options, control).await).await?;
    let outage = report.tally.worst_outage.as_secs_f64();
    conclude(report)?;
    match outage_max.filter(|limit| outage > *limit) {
        Some(limit) => Err(Failure::new(format!("writes were interrupted for {outage:.2} s, more than {limit} s"))),
        None => Ok(()),
    }
}

async fn run_tpcc(TpccArguments { run, options, no_check, format }: TpccArguments) -> Result<(), Failure> {
    let report = run.drive(async |servers, control| tpcc::run(servers, options, control).await).await?;
    println!("{}", if format == "json" { serde_json::to_string_pretty(&report)? } else { report.to_string() });
    if !no_check {
        tpcc::check(&run.servers()?).await?;
    }
    Ok(())
}

fn conclude(report: Report) -> Result<(), Failure> {
    println!("{report}");
    Ok(report.verdict.map(drop)?)
}

fn check_history(path: &Path) -> Result<(), Failure> {
    let file = path.display();
    let text = std::fs::read_to_string(path).map_err(|error| Failure::new(format!("cannot read {file}: {error}")))?;
    let verdict = checker::check_text(&text).map_err(|error| Failure::new(format!("{file}: {error}")))?;
    println!("{verdict}");
    match verdict.is_valid() {
        true => Ok(()),
        false => Err(Failure::new(format!("{file} breaks strict serializability, or the check was inconclusive"))),
    }
}

impl Connector for Config {
    fn connect(&self) -> BoxFuture<'_, Result<tokio_postgres::Client, workloads::Error>> {
        Box::pin(async { connect::connect(self).await.map_err(|Failure(why)| workloads::Error::Failed(why)) })
    }
}

fn server(target: &Target) -> Result<Servers, Failure> {
    Ok(Servers::new([target.config()?]))
}

impl RunArguments {
    fn servers(&self) -> Result<Servers, Failure> {
        let config = |url: Option<&String>| Target { url: url.cloned(), options: self.connection.clone() }.config();
        let configs = (0..self.urls.len().max(1)).map(|index| config(self.urls.get(index)));
        Ok(Servers::new(configs.collect::<Result<Vec<_>, _>>()?))
    }

    /// Runs a workload with a progress bar.
    async fn drive<T>(
        &self,
        workload: impl AsyncFnOnce(&Servers, &Control) -> Result<T, workloads::Error>,
    ) -> Result<T, Failure> {
        let (servers, interrupt) = (self.servers()?, signal(SignalKind::interrupt())?);
        let control = Control::with_limits(Duration::from_secs(self.seconds), self.operations);
        let progress = progress_bar(self.seconds, "{bar:30} {pos}/{len} s, {msg}");
        tokio::select! {
            outcome = workload(&servers, &control) => Ok(outcome?),
            never = show_progress(&progress, &control) => match never {},
            () = stop_on_interrupt(interrupt, &control) => Err(Failure::new("interrupted before the final check")),
        }
    }
}

/// It clears itself when it is dropped.
fn progress_bar(length: u64, template: &str) -> ProgressBar {
    ProgressBar::new(length).with_style(ProgressStyle::with_template(template).expect("the template is well formed"))
}

async fn show_progress(progress: &ProgressBar, control: &Control) -> Infallible {
    let began = Instant::now();
    loop {
        tokio::time::sleep(Duration::from_millis(500)).await;
        progress.set_message(format!("{} acknowledged", control.acknowledged()));
        progress.set_position(began.elapsed().as_secs());
    }
}

/// The first Ctrl-C ends the run. It returns at the second.
async fn stop_on_interrupt(mut interrupt: Signal, control: &Control) {
    interrupt.recv().await;
    control.stop();
    interrupt.recv().await;
}
