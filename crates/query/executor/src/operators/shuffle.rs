//! Joins and aggregations of large scans that several nodes compute together (decision 58).
//!
//! ```text
//!   map       the ranges filter their rows, and keep those of one hash partition      expr::fragment::Partition
//!   shuffle   the task of each partition pulls its rows from all ranges               task.rs
//!   reduce    it joins or groups them, and reduces the result like a range does       task.rs, workers.rs
//!   gather    the gateway collects the results, and repeats a task that has failed    gather.rs
//! ```

mod adaptive;
mod gather;
mod host;
mod stage;
mod task;
mod workers;

mod proto {
    include!(concat!(env!("OUT_DIR"), "/cairn.shuffle.v1.rs"));
}

use std::sync::Arc;

use bytes::Bytes;
use catalog::SqlResult;
use env::BoxFuture;
use keyspace::NodeId;

pub(super) use self::adaptive::Adaptive;
pub(super) use self::stage::Stage;
pub use self::workers::Workers;

/// What a statement needs to shuffle.
pub struct Shuffling {
    /// The fewest rows that a join must hash, or the fewest groups. With 0, a node without peers shuffles too.
    pub rows_min: u64,
    pub workers: Arc<Workers>,
    pub peers: Arc<dyn Peers>,
}

/// The other nodes of the cluster.
pub trait Peers: Send + Sync {
    fn live(&self) -> Vec<NodeId>;

    /// Delivers a request to [`Workers::serve`] on that node.
    fn request(&self, node: NodeId, request: Vec<u8>) -> BoxFuture<'_, SqlResult<Bytes>>;
}
