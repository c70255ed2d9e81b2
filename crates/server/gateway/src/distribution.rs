//! Carries the requests of shuffles and of pipelines between the executors of two nodes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::sync::Mutex;
use env::{BoxFuture, Budget, Mono};
use executor::peers::{Distribution, Peers, Resources, Service};
use executor::shuffle::Workers;
use executor::{PieceWorker, SpillSpace};
use keyspace::NodeId;
use peers::LocalNode;

/// The first bytes of these requests.
pub(crate) const SHUFFLE_FORMAT: u8 = 32;
pub(crate) const PIECES_FORMAT: u8 = 33;

/// A node that has not responded gets no work for this long. Each step of a statement would otherwise wait for it again.
const AVOIDED_TIME: Duration = Duration::from_secs(10);

/// The workers that run parts of the queries of other nodes, and the way to theirs.
pub struct QueryWorkers {
    /// The disk space for the temporary files of all queries.
    pub spill_quota: Budget,
    pub(crate) shuffles: Arc<Workers>,
    pub(crate) pieces: Arc<PieceWorker>,
    node: Arc<LocalNode>,
    /// The time of each node's last failure to respond.
    unresponsive: Mutex<BTreeMap<NodeId, Mono>>,
}

impl QueryWorkers {
    pub(crate) fn new(node: Arc<LocalNode>, resources: Resources) -> QueryWorkers {
        let spill_quota = Budget::new(node.env.knobs().spill_bytes_max);
        let spill_space = node.txn.scratch().map(|scratch| SpillSpace { scratch, quota: spill_quota.clone() });
        QueryWorkers {
            spill_quota,
            pieces: PieceWorker::new(node.env.clone(), node.txn.clone(), resources.clone()),
            shuffles: Workers::new(node.env.clone(), node.txn.clone(), resources, spill_space),
            node,
            unresponsive: Mutex::default(),
        }
    }

    pub fn distribution(self: &Arc<Self>, shuffle_rows: u64, resource_group: Option<Arc<str>>) -> Distribution {
        Distribution { shuffle_rows, resource_group, workers: self.shuffles.clone(), peers: self.clone() }
    }
}

impl Peers for QueryWorkers {
    fn own_node(&self) -> NodeId {
        self.node.id
    }

    fn available(&self) -> Vec<NodeId> {
        let mut nodes = self.node.cluster().map(|cluster| cluster.peers_in_region()).unwrap_or_default();
        let (now, mut failures) = (self.node.env.now(), self.unresponsive.lock());
        failures.retain(|_, failed_at| now.since(*failed_at) < AVOIDED_TIME);
        nodes.retain(|node| !failures.contains_key(node));
        nodes
    }

    fn request(&self, node: NodeId, to: Service, request: &[u8], timeout: Duration) -> BoxFuture<'_, Option<Bytes>> {
        let format = match to {
            Service::Shuffle => SHUFFLE_FORMAT,
            Service::Pieces => PIECES_FORMAT,
        };
        let (env, request) = (&self.node.env, [&[format], request].concat().into());
        Box::pin(async move {
            let response = env.timeout(timeout, self.node.cluster()?.ask_sessions(node, request)).await;
            let response = response.and_then(Result::ok);
            if response.is_none() {
                self.unresponsive.lock().insert(node, env.now());
            }
            response
        })
    }
}
