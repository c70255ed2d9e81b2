//! The other nodes, as a statement sees them that divides its work among them.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::{BoxFuture, Budget, TaskPriority};
use keyspace::NodeId;

use crate::shuffle::LocalTasks;

/// What a statement needs to use other nodes.
pub struct Distribution {
    /// The fewest rows that a shuffled join must hash, or the fewest groups. With 0, a node without peers shuffles too.
    pub shuffle_rows: u64,
    /// The group whose priority and memory the work has on other nodes.
    pub resource_group: Option<Arc<str>>,
    pub workers: Arc<dyn LocalTasks>,
    pub peers: Arc<dyn Peers>,
}

/// The receiver of a request on another node.
#[derive(Clone, Copy)]
pub enum Service {
    /// [`Workers::serve`](crate::shuffle::Workers::serve).
    Shuffle,
    /// [`PieceWorker::serve`](crate::PieceWorker::serve).
    Pieces,
}

pub trait Peers: Send + Sync {
    fn own_node(&self) -> NodeId;

    /// The other nodes of this one's region that are alive, and have not just failed to respond.
    fn available(&self) -> Vec<NodeId>;

    /// `None` if the node does not respond in time.
    fn request(&self, node: NodeId, to: Service, request: &[u8], timeout: Duration) -> BoxFuture<'_, Option<Bytes>>;
}

/// Gives the work of another node its priority and its budget, by its resource group and the bytes that it requests.
pub type Resources = Arc<dyn Fn(&str, usize) -> (TaskPriority, Budget) + Send + Sync>;
