//! Runs the [history workloads](crate::history) on real servers.
//!
//! `tables.rs` maps their statements to SQL tables. `run.rs` has the clients, which reconnect, record each invocation and its
//! outcome, and never treat an unknown outcome as a failure.

mod ddl;
mod run;
mod tables;

use std::fmt;

use checker::Level;
use clap::ValueEnum;

pub use self::run::Options;
pub use self::tables::Schema;
use crate::history::{self, Causal, G2, Isolation, LongFork, Monotonic, Register, Sequential, Set, Upsert};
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

#[derive(Clone, Copy, Default, clap::Args)]
#[group(skip)]
pub struct Append {
    /// Isolation level of the transactions; the history is checked against its guarantee
    #[arg(long, value_enum, default_value_t)]
    pub isolation: Isolation,
    /// Check only serializability, ignoring real-time and session order
    #[arg(long)]
    pub not_strict: bool,
}

impl Name {
    pub fn schema(self) -> Schema {
        match self {
            Name::Append | Name::DdlAppend => Schema::of::<history::Append>(self),
            Name::Register => Schema::of::<Register>(self),
            Name::Set => Schema::of::<Set>(self),
            Name::LongFork => Schema::of::<LongFork>(self),
            Name::Causal => Schema::of::<Causal>(self),
            Name::G2 => Schema::of::<G2>(self),
            Name::Monotonic => Schema::of::<Monotonic>(self),
            Name::Sequential => Schema::of::<Sequential>(self),
            Name::Upsert => Schema::of::<Upsert>(self),
        }
    }
}

impl fmt::Display for Name {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.pad(self.to_possible_value().unwrap_or_default().get_name())
    }
}

/// Returns a sentence that says what was created.
pub async fn init(servers: &Servers, name: Name) -> Result<String, Error> {
    let is_split = create_tables(&servers.connect().await?, &name.schema().statements()).await?;
    Ok(format!("tables are ready{}", if is_split { ", and split into ranges" } else { "" }))
}

pub async fn run(servers: &Servers, name: Name, options: &Options, control: &Control) -> Result<Report, Error> {
    let plan = run::Plan { name, guarantee: Level::StrictSerializable, servers, options, control };
    match name {
        Name::Append | Name::DdlAppend => plan.run(history::Append { isolation: Isolation::Serializable }).await,
        Name::Register => plan.run(Register).await,
        Name::Set => plan.run(Set).await,
        Name::LongFork => plan.run(LongFork).await,
        Name::Causal => plan.run(Causal).await,
        Name::G2 => plan.run(G2).await,
        Name::Monotonic => plan.run(Monotonic).await,
        Name::Sequential => plan.run(Sequential).await,
        Name::Upsert => plan.run(Upsert).await,
    }
}

/// Runs `append` at a chosen isolation level.
pub async fn run_append(
    servers: &Servers,
    Append { isolation, not_strict }: Append,
    options: &Options,
    control: &Control,
) -> Result<Report, Error> {
    let is_relaxed = not_strict && isolation == Isolation::Serializable;
    let guarantee = if is_relaxed { Level::Serializable } else { isolation.guarantee() };
    run::Plan { name: Name::Append, guarantee, servers, options, control }.run(history::Append { isolation }).await
}
