//! Carries the requests of shuffles and of pipelines between the executors of two nodes.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::sync::Mutex;
use env::{BoxFuture, Mono};
use executor::peers::{Distribution, Peers, Service};
use keyspace::NodeId;

use crate::Server;

/// The first bytes of these requests.
pub(crate) const SHUFFLE_FORMAT: u8 = 32;
pub(crate) const PIECES_FORMAT: u8 = 33;

/// A node that has not responded gets no work for this long. Each step of a statement would otherwise wait for it again.
const AVOIDED_TIME: Duration = Duration::from_secs(10);

/// The time of each node's last failure to respond.
#[derive(Default)]
pub(crate) struct Unresponsive(Mutex<BTreeMap<NodeId, Mono>>);

impl Server {
    pub fn distribution(self: &Arc<Self>, shuffle_rows: u64, resource_group: Option<Arc<str>>) -> Distribution {
        Distribution { shuffle_rows, resource_group, workers: self.shuffle_workers.clone(), peers: self.clone() }
    }
}

impl Peers for Server {
    fn own_node(&self) -> NodeId {
        self.config.node
    }

    fn available(&self) -> Vec<NodeId> {
        let mut nodes = self.views().cluster.as_ref().map(|cluster| cluster.peers_in_region()).unwrap_or_default();
        let (now, mut failures) = (self.config.env.now(), self.unresponsive.0.lock());
        failures.retain(|_, failed_at| now.since(*failed_at) < AVOIDED_TIME);
        nodes.retain(|node| !failures.contains_key(node));
        nodes
    }

    fn request(&self, node: NodeId, to: Service, request: &[u8], timeout: Duration) -> BoxFuture<'_, Option<Bytes>> {
        let format = match to {
            Service::Shuffle => SHUFFLE_FORMAT,
            Service::Pieces => PIECES_FORMAT,
        };
        let (env, request) = (&self.config.env, [&[format], request].concat().into());
        Box::pin(async move {
            let response = env.timeout(timeout, self.views().cluster.as_ref()?.ask_sessions(node, request)).await;
            let response = response.and_then(Result::ok);
            if response.is_none() {
                self.unresponsive.0.lock().insert(node, env.now());
            }
            response
        })
    }
}
