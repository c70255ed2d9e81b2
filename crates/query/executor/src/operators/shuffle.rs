//! Joins and aggregations of large scans that several nodes compute together.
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
mod stage;
mod task;
mod workers;

mod proto {
    include!(concat!(env!("OUT_DIR"), "/cairn.shuffle.v1.rs"));
}

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::{BoxFuture, Budget};
use keyspace::NodeId;
use sqlstate::{SqlError, SqlResult};
use tokio::sync::mpsc;
use types::stored::Malformed;

pub(super) use self::adaptive::Adaptive;
pub(super) use self::stage::Stage;
pub use self::workers::Workers;

/// What a statement needs to shuffle.
pub struct Shuffling {
    /// The fewest rows that a join must hash, or the fewest groups. With 0, a node without peers shuffles too.
    pub rows_min: u64,
    /// The group whose priority and memory the tasks have on other nodes.
    pub resource_group: Option<Arc<str>>,
    pub workers: Arc<dyn LocalTasks>,
    pub peers: Arc<dyn Peers>,
}

/// The node of the statement, which runs one partition and repeats those that fail elsewhere.
pub trait LocalTasks: Send + Sync {
    /// Starts a task. It ends when the receiver is dropped.
    fn start(self: Arc<Self>, task: proto::Task, memory: Budget)
    -> mpsc::Receiver<SqlResult<proto::response::Message>>;
}

/// The other nodes of the cluster.
pub trait Peers: Send + Sync {
    fn live(&self) -> Vec<NodeId>;

    /// Delivers a request to [`Workers::serve`] on that node.
    fn request(&self, node: NodeId, request: Vec<u8>) -> BoxFuture<'_, SqlResult<Bytes>>;
}

fn malformed(_: Malformed) -> SqlError {
    SqlError::new(sqlstate::INTERNAL_ERROR, "a message of a shuffle is malformed")
}

/// A request waits this long for a message, so that the gateway can tell a slow task from a dead node.
const POLL_TIME: Duration = Duration::from_millis(500);
