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

use checker::{Checked, Level, Load, Operation};
use clap::ValueEnum;
use rand::rngs::StdRng;

pub use self::append::Append;
use crate::session::{Ended, Session, Stop, create_tables};
use crate::{Control, Error, Report, Servers};

#[derive(Clone, clap::Args)]
#[group(skip)]
pub struct Options {
    /// Concurrent connections
    #[arg(long, default_value_t = 8, value_parser = clap::value_parser!(u32).range(1..))]
    pub clients: u32,
    /// Seed of the operations
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// Pause of each client between two operations, in milliseconds
    #[arg(long, default_value_t = 0)]
    pub pause_ms: u64,
    /// Where the history goes [default: NAME.history]
    #[arg(long, value_name = "FILE")]
    pub history: Option<PathBuf>,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Isolation {
    #[default]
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

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum Name {
    Append,
    DdlAppend,
    Register,
    Set,
    #[value(name = "longfork")]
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

/// Returns a sentence that says what was created.
pub async fn init(servers: &Servers, name: Name) -> Result<String, Error> {
    let schema = match name {
        Name::Append => Append::schema(),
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
    let is_split = create_tables(&servers.connect().await?, &schema).await?;
    Ok(format!("tables are ready{}", if is_split { ", each split into ranges" } else { "" }))
}

pub async fn run(servers: &Servers, name: Name, options: &Options, control: &Control) -> Result<Report, Error> {
    match name {
        Name::Append => run_append(servers, Append::default(), options, control).await,
        Name::DdlAppend => run::run(servers, ddl_append::DdlAppend, options, control).await,
        Name::Register => run::run(servers, register::Register, options, control).await,
        Name::Set => run::run(servers, set::Set, options, control).await,
        Name::LongFork => run::run(servers, long_fork::LongFork, options, control).await,
        Name::Causal => run::run(servers, causal::Causal, options, control).await,
        Name::G2 => run::run(servers, g2::G2, options, control).await,
        Name::Monotonic => run::run(servers, monotonic::Monotonic, options, control).await,
        Name::Sequential => run::run(servers, sequential::Sequential, options, control).await,
        Name::Upsert => run::run(servers, upsert::Upsert, options, control).await,
    }
}

/// Runs `append` at a chosen isolation level.
pub async fn run_append(
    servers: &Servers,
    append: Append,
    options: &Options,
    control: &Control,
) -> Result<Report, Error> {
    run::run(servers, append, options, control).await
}
