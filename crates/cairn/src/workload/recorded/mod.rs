//! Workloads that record a history for `checker`.
//!
//! `checker` generates the operations. One file per workload maps them to tables and statements. `run.rs` has the clients, which
//! reconnect, record each invocation and its outcome, and never treat an unknown outcome as a failure.

mod append;
mod causal;
mod ddl_append;
mod g2;
mod long_fork;
mod monotonic;
mod register;
mod run;
mod sequential;
mod set;
mod upsert;

use std::path::PathBuf;

use crate::workload::session::{Ended, Session, Stop};
use checker::{Checked, Level, Load, Operation};
use clap::ValueEnum;
use rand::rngs::StdRng;

use crate::connect::{self, Target};
use crate::{Failure, SECONDS_MAX};

pub const HELP: &str = "\
Each operation is recorded in the history file as `ok`, `fail` (it had no effect) or `info` (the outcome \
is unknown, as when the connection is lost after COMMIT was sent). At the end all keys are read \
once more and the history is checked. An anomaly is printed with its transactions, and the exit code is 1.

Run `cairn workload init NAME` before each run, and inject faults meanwhile: kill -9, SIGSTOP, \
partitions, leader moves. Give the URL of each node, so that clients can fail over:

    cairn workload init append
    cairn workload run append URL1 URL2 URL3 --seconds 120
    cairn workload check-history append.history";

#[derive(clap::Args)]
pub struct InitArguments {
    #[command(flatten)]
    target: Target,
}

#[derive(clap::Args)]
pub struct RunArguments {
    /// Where to connect to, as `postgresql://USER@HOST:PORT/DATABASE`; several for the nodes of a cluster [default: from PGHOST,
    /// PGPORT, …, else root@127.0.0.1:15432/cairn]
    #[arg(value_name = "URL")]
    urls: Vec<String>,
    /// Concurrent connections
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u32).range(1..))]
    clients: u32,
    /// Seconds to run
    #[arg(long, default_value_t = 30, value_parser = clap::value_parser!(u64).range(1..=SECONDS_MAX))]
    seconds: u64,
    /// Seed of the operations
    #[arg(long, default_value_t = 1)]
    seed: u64,
    /// Pause of each client between two operations, in milliseconds
    #[arg(long, default_value_t = 0)]
    pause_ms: u64,
    /// Where the history goes [default: NAME.history]
    #[arg(long, value_name = "FILE")]
    history: Option<PathBuf>,
}

#[derive(clap::Args)]
pub struct AppendArguments {
    #[command(flatten)]
    run: RunArguments,
    /// Isolation level of the transactions; the history is checked against its guarantee
    #[arg(long, value_enum, default_value_t = Isolation::Serializable)]
    isolation: Isolation,
    /// Check only serializability, ignoring real-time and session order
    #[arg(long)]
    not_strict: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Isolation {
    Serializable,
    RepeatableRead,
    ReadCommitted,
}

impl Isolation {
    fn sql(self) -> &'static str {
        match self {
            Isolation::Serializable => "SERIALIZABLE",
            Isolation::RepeatableRead => "REPEATABLE READ",
            Isolation::ReadCommitted => "READ COMMITTED",
        }
    }
}

#[derive(clap::Args)]
pub struct CheckArguments {
    /// Written by `cairn workload run` or `cairn sim --histories`
    #[arg(value_name = "FILE")]
    file: PathBuf,
}

#[derive(Clone, Copy)]
pub enum Name {
    Append,
    DdlAppend,
    Register,
    Set,
    LongFork,
    Causal,
    G2,
    Monotonic,
    Sequential,
    Upsert,
}

/// The SQL that carries out a workload's operations.
trait Workload {
    type Op: Checked;
    type Load: Load<Op = Self::Op>;

    /// The statements that create the tables. `ALTER TABLE … SPLIT AT` may fail, since PostgreSQL has no ranges.
    fn schema() -> Vec<String>;

    /// The name on the command line.
    const NAME: &'static str = Self::Op::WORKLOAD;

    /// One of the tables, which is empty after `init`.
    const TABLE: &'static str;

    fn load(&self) -> Self::Load;

    /// Returns the operation with the values that it read.
    async fn perform(&self, session: &Session, op: Self::Op, rng: &mut StdRng) -> Result<Self::Op, Ended>;

    fn guarantee(&self) -> Level {
        Level::StrictSerializable
    }

    /// True if a further client runs [`Workload::change_schema`].
    const CHANGES_SCHEMA: bool = false;

    /// Makes one schema change, which the operations must not notice. Returns the violations that it found.
    async fn change_schema(&self, session: &Session, rng: &mut StdRng) -> Result<Vec<String>, Stop> {
        let _ = (session, rng);
        Ok(Vec::new())
    }

    /// Inspects the final state. Returns the violations that it found.
    async fn inspect(&self, session: &Session) -> Result<Vec<String>, Stop> {
        let _ = session;
        Ok(Vec::new())
    }
}

pub async fn init(name: Name, arguments: InitArguments) -> Result<(), Failure> {
    let schema = match name {
        Name::Append => append::Append::schema(),
        Name::DdlAppend => ddl_append::DdlAppend::schema(),
        Name::Register => register::Register::schema(),
        Name::Set => set::Set::schema(),
        Name::LongFork => long_fork::LongFork::schema(),
        Name::Causal => causal::Causal::schema(),
        Name::G2 => g2::G2::schema(),
        Name::Monotonic => monotonic::Monotonic::schema(),
        Name::Sequential => sequential::Sequential::schema(),
        Name::Upsert => upsert::Upsert::schema(),
    };
    let client = connect::connect(&arguments.target.config()?).await?;
    let mut is_split = true;
    for statement in &schema {
        match client.batch_execute(statement).await {
            Ok(()) => {}
            // PostgreSQL has no ranges.
            Err(error) if statement.contains("SPLIT AT") && error.as_db_error().is_some() => is_split = false,
            Err(error) => return Err(connect::describe(&error)),
        }
    }
    println!("tables are ready{}", if is_split { ", each split into ranges" } else { "" });
    Ok(())
}

pub async fn run(name: Name, arguments: RunArguments) -> Result<(), Failure> {
    match name {
        Name::Append => unreachable!("it has arguments of its own"),
        Name::DdlAppend => run::run(ddl_append::DdlAppend, arguments).await,
        Name::Register => run::run(register::Register, arguments).await,
        Name::Set => run::run(set::Set, arguments).await,
        Name::LongFork => run::run(long_fork::LongFork, arguments).await,
        Name::Causal => run::run(causal::Causal, arguments).await,
        Name::G2 => run::run(g2::G2, arguments).await,
        Name::Monotonic => run::run(monotonic::Monotonic, arguments).await,
        Name::Sequential => run::run(sequential::Sequential, arguments).await,
        Name::Upsert => run::run(upsert::Upsert, arguments).await,
    }
}

pub async fn run_append(arguments: AppendArguments) -> Result<(), Failure> {
    let AppendArguments { run, isolation, not_strict } = arguments;
    run::run(append::Append { isolation, not_strict }, run).await
}

pub fn check_history(arguments: &CheckArguments) -> Result<(), Failure> {
    let file = arguments.file.display();
    let text = std::fs::read_to_string(&arguments.file)
        .map_err(|error| Failure::new(format!("cannot read {file}: {error}")))?;
    let verdict = checker::judge_text(&text).map_err(|error| Failure::new(format!("{file}: {error}")))?;
    println!("{verdict}");
    match verdict.is_valid() {
        true => Ok(()),
        false => Err(Failure::new(format!("{file} breaks strict serializability, or the check was inconclusive"))),
    }
}
