//! Joins and aggregations whose tables are divided among several nodes, because they would not fit into the memory of
//! a [pipeline](super::pipeline).
//!
//! ```text
//!   map       the ranges filter their rows, and keep those of one hash partition      columnar::fragment::Partition
//!   shuffle   the task of each partition pulls its rows from all ranges               task.rs
//!   reduce    it joins or groups them, and reduces the result like a range does       task.rs, workers.rs
//!   gather    the gateway collects the results, and repeats a task that has failed    gather.rs
//! ```
//!
//! The ranges filter their rows once for each partition, so there are at most eight partitions. Only a step directly
//! above scans is shuffled. Pushing rows to the tasks would scan only once, but a dead node would then fail all
//! streams, and a slow task would stop all ranges.

mod adaptive;
mod gather;
mod host;
mod partitions;
mod plan;
mod task;
mod workers;

mod proto {
    include!(concat!(env!("OUT_DIR"), "/cairn.shuffle.v1.rs"));
}

use std::sync::Arc;
use std::time::Duration;

use env::Budget;
use sqlstate::{SqlError, SqlResult};
use tokio::sync::mpsc;
use types::stored::Malformed;

pub(super) use self::adaptive::Adaptive;
pub(super) use self::plan::ShuffledPlan;
pub use self::workers::Workers;

/// The node of the statement, which runs one partition and repeats those that fail elsewhere.
pub trait LocalTasks: Send + Sync {
    /// Starts a task. It ends when the receiver is dropped.
    fn start(self: Arc<Self>, task: proto::Task, memory: Budget)
    -> mpsc::Receiver<SqlResult<proto::response::Message>>;
}

fn malformed(_: Malformed) -> SqlError {
    SqlError::new(sqlstate::INTERNAL_ERROR, "a message of a shuffle is malformed")
}

/// A request waits this long for a message, so that the gateway can tell a slow task from a dead node.
const POLL_TIME: Duration = Duration::from_millis(500);
