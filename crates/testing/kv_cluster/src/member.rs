//! Connects stores and clients to the rest of the cluster, as `node` does in a server.

use std::sync::Arc;

use env::Env;
use keyspace::{Key, NodeId, TxnId};
use placement::version::VERSIONS;
use ranges::{ClusterAccess, Store};
use rpc::cluster::{NodeInfo, TimestampReply};
use rpc::fetch_log::FetchLog;
use rpc::range::{RangeBody, RangeDescriptor, RangeResponse};
use rpc::{BoxFuture, InProcessNetwork, KvError, KvResult, RaftEnvelope, Request, Response, Service, Transport};
use txn::{Directory, TxnResult};

use crate::Cluster;

/// The endpoint of `node`, which knows nodes 1 to `peers`. A node's address is its ID.
pub fn join(network: &InProcessNetwork, env: Env, node: NodeId, peers: u64) -> Arc<dyn Transport> {
    let info = |peer: u64| NodeInfo {
        node: NodeId(peer),
        rpc_address: peer.to_string(),
        sql_address: String::new(),
        http_address: String::new(),
        silent_ms: 0,
        live: true,
    };
    let endpoint = network.endpoint(&node.0.to_string(), env);
    endpoint.identify(1, node);
    endpoint.learn(&Vec::from_iter((1..=peers).map(info)));
    endpoint
}

/// Serves a node that has nothing but a store.
pub struct StoreService(pub Store);

impl Service for StoreService {
    fn call(&self, from: NodeId, request: Request) -> BoxFuture<'_, Response> {
        Box::pin(async move {
            match request {
                Request::Range(request) => Response::Range(self.0.handle(from, request).await),
                Request::Cluster(_) => {
                    Response::Cluster(Err(KvError::NotSupported { what: "cluster services".into() }))
                }
            }
        })
    }

    fn raft(&self, _from: NodeId, envelopes: Vec<RaftEnvelope>) {
        self.0.raft(envelopes);
    }
}

impl Directory for Cluster {
    fn locate(&self, key: &Key) -> BoxFuture<'_, TxnResult<(RangeDescriptor, Option<NodeId>)>> {
        Box::pin(std::future::ready(Ok(self.range_of(key))))
    }

    fn cluster_version(&self) -> u32 {
        VERSIONS.max
    }
}

/// The cluster as the store of `node` sees it.
pub(crate) struct Access {
    cluster: Arc<Cluster>,
    node: NodeId,
    fetches: FetchLog,
}

impl Access {
    pub fn new(cluster: Arc<Cluster>, node: NodeId) -> Access {
        Access { cluster, node, fetches: FetchLog::default() }
    }
}

impl ClusterAccess for Access {
    fn fresh_timestamp(&self) -> BoxFuture<'_, KvResult<TimestampReply>> {
        Box::pin(async move {
            let (fetch, reply) = (self.fetches.begin(), self.cluster.oracle().issue());
            self.fetches.finish(fetch, reply.first);
            self.fetches.note_response(self.cluster.env().now());
            Ok(reply)
        })
    }

    fn fetches(&self) -> &FetchLog {
        &self.fetches
    }

    fn ask(&self, key: Key, body: RangeBody) -> BoxFuture<'_, RangeResponse> {
        Box::pin(async move { self.cluster.client(self.node).ask(&key, body).await })
    }

    fn may_hold_locks(&self, node: NodeId, txn: TxnId) -> BoxFuture<'_, Option<bool>> {
        Box::pin(async move { Some(self.cluster.client(node).may_hold_locks(txn)) })
    }

    fn has_coordinator(&self, txn: TxnId) -> BoxFuture<'_, bool> {
        Box::pin(async move { self.cluster.clients().iter().any(|client| client.may_hold_locks(txn)) })
    }

    fn implicit_locks(&self, node: NodeId, txn: TxnId, keys: Vec<Key>) -> BoxFuture<'_, KvResult<Option<Vec<Key>>>> {
        Box::pin(async move { Ok(self.cluster.client(node).implicit_locks(txn, keys)) })
    }
}
