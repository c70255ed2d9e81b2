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
mod workload;

use clap::ValueEnum;

pub use self::append::Append;
pub use self::run::Options;
pub use self::workload::Isolation;
use self::workload::Workload;
use crate::session::create_tables;
use crate::{Control, Error, Report, Servers};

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
