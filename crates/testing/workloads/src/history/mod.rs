//! The workloads that record a history for `checker`, whichever client runs them.
//!
//! A load of `checker` chooses the next operation, and a [`Workload`] carries it out as [`Statement`]s of a [`Client`]. The
//! simulator has clients of the key-value interface and of SQL sessions, and [`recorded`](crate::recorded) has one of real servers.

mod append;
mod causal;
mod client;
mod g2;
mod long_fork;
mod monotonic;
mod register;
mod sequential;
mod set;
pub mod sql;
mod statement;
mod upsert;

use checker::{Checked, Level, Load};

pub use self::append::Append;
pub use self::causal::Causal;
pub use self::client::{Body, Client, Transaction};
pub use self::g2::G2;
pub use self::long_fork::LongFork;
pub use self::monotonic::Monotonic;
pub use self::register::Register;
pub use self::sequential::Sequential;
pub use self::set::Set;
use self::statement::Spread;
pub use self::statement::{Numbers, RowKey, Statement, Table, Uniqueness};
pub use self::upsert::Upsert;
pub use crate::session::Ended;

pub trait Workload: Send + Sync + 'static {
    type Op: Checked + Send + Sync + 'static;
    type Load: Load<Op = Self::Op> + Default + Send + 'static;

    /// The SQLSTATEs that its operations may fail with, beside those of any faulty cluster.
    const ERRORS: &'static [&'static str];
    /// False if an operation has several transactions. Their reads then cannot be stale.
    const IS_ONE_TRANSACTION: bool = true;

    /// Keys at which the tables are split before anything happens.
    fn split_keys() -> Vec<RowKey>;

    /// More of them, for splits during the run. Every table has some.
    fn more_split_keys() -> Vec<RowKey>;

    fn only_reads(op: &Self::Op) -> bool;

    /// Returns the operation with what it has read.
    fn perform(&self, client: &mut impl Client, op: Self::Op) -> impl Future<Output = Result<Self::Op, Ended>> + Send;

    /// The isolation level of this run's transactions.
    fn isolation(&self) -> Isolation {
        Isolation::Serializable
    }
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, clap::ValueEnum)]
pub enum Isolation {
    #[default]
    Serializable,
    RepeatableRead,
    ReadCommitted,
}

impl Isolation {
    pub fn sql(self) -> &'static str {
        match self {
            Isolation::Serializable => "serializable",
            Isolation::RepeatableRead => "repeatable read",
            Isolation::ReadCommitted => "read committed",
        }
    }

    /// What a history at this level must satisfy.
    pub fn guarantee(self) -> Level {
        match self {
            Isolation::Serializable => Level::StrictSerializable,
            Isolation::RepeatableRead => Level::SnapshotIsolation,
            Isolation::ReadCommitted => Level::ReadCommitted,
        }
    }
}
