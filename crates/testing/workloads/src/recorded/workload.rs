//! The interface between a recorded workload and the clients that run it.

use checker::{Checked, Level, Load, Operation};
use clap::ValueEnum;
use rand::rngs::StdRng;

use crate::session::{Ended, Session, Stop};

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, ValueEnum)]
pub enum Isolation {
    #[default]
    Serializable,
    RepeatableRead,
    ReadCommitted,
}

impl Isolation {
    pub(super) fn sql(self) -> &'static str {
        match self {
            Isolation::Serializable => "SERIALIZABLE",
            Isolation::RepeatableRead => "REPEATABLE READ",
            Isolation::ReadCommitted => "READ COMMITTED",
        }
    }
}

/// The SQL that carries out a workload's operations.
pub(super) trait Workload {
    type Op: Checked;
    type Load: Load<Op = Self::Op> + Default;

    /// The statements that create the tables. `ALTER TABLE … SPLIT AT` may fail, since PostgreSQL has no ranges.
    fn schema() -> Vec<String>;

    /// The name on the command line.
    const NAME: &'static str = Self::Op::WORKLOAD;

    /// One of the tables, which is empty after `init`.
    const TABLE: &'static str;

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
