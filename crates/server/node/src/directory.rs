//! Finds ranges: among the local replicas, or else through the system range's leader.

use std::sync::Arc;

use env::sync::RwLock;
use env::{Env, POLL_INTERVAL};
use futures::stream::{FuturesUnordered, StreamExt};
use keyspace::{Key, NodeId, RangeId, TxnId};
use placement::Placement;
use ranges::{ClusterAccess, Store};
use rpc::cluster::{ClusterReply, ClusterRequest, TimestampReply};
use rpc::fetch_log::FetchLog;
use rpc::range::{RangeBody, RangeDescriptor, RangeResponse};
use rpc::{BoxFuture, KvError, KvResult, Network, NetworkError, Request, Response};
use txn::{TxnClient, TxnError, TxnResult};

/// A gateway is gone when this many requests in a row have found no process there, which takes 600 ms.
const REFUSALS_MAX: u32 = 12;

#[derive(Clone)]
pub struct ClusterDirectory {
    pub store: Store,
    pub placement: Placement,
}

impl ClusterDirectory {
    async fn find(&self, key: &Key) -> KvResult<(RangeDescriptor, Option<NodeId>)> {
        // A local replica that knows its leader is as reliable as the directory.
        if let Some((descriptor, Some(leader))) = self.store.lookup(key) {
            return Ok(((*descriptor).clone(), Some(leader)));
        }
        match self.placement.leader().ask(|| ClusterRequest::Locate { key: key.clone() }).await? {
            ClusterReply::Located { descriptor, leader } => Ok((descriptor, leader)),
            _ => Err(KvError::NotSupported { what: "unexpected kind of response".into() }),
        }
    }
}

impl txn::Directory for ClusterDirectory {
    fn locate(&self, key: &Key) -> env::BoxFuture<'_, TxnResult<(RangeDescriptor, Option<NodeId>)>> {
        let key = key.clone();
        Box::pin(async move { self.find(&key).await.map_err(TxnError::unavailable) })
    }

    fn leader_here(&self, range: RangeId) -> Option<NodeId> {
        self.store.leader_view(range)?.leader
    }

    fn is_replaying(&self) -> bool {
        self.store.is_replaying()
    }

    fn cluster_version(&self) -> u32 {
        self.store.cluster_version()
    }
}

/// The store's access to the cluster. It is cleared when the node stops, because the two refer to each other.
pub struct StoreClusterAccess {
    clients: RwLock<Option<Arc<Clients>>>,
    fetches: Arc<FetchLog>,
}

struct Clients {
    env: Env,
    network: Arc<dyn Network>,
    placement: Placement,
    txn: TxnClient,
}

impl StoreClusterAccess {
    pub fn new(env: Env, network: Arc<dyn Network>, placement: Placement, txn: TxnClient) -> StoreClusterAccess {
        let fetches = placement.timestamps().log().clone();
        StoreClusterAccess { clients: RwLock::new(Some(Arc::new(Clients { env, network, placement, txn }))), fetches }
    }

    pub fn close(&self) {
        *self.clients.write() = None;
    }

    fn clients(&self) -> KvResult<Arc<Clients>> {
        self.clients.read().clone().ok_or_else(|| KvError::Stopping { why: "the node is stopping".into() })
    }
}

impl ClusterAccess for StoreClusterAccess {
    fn fresh_timestamp(&self) -> BoxFuture<'_, KvResult<TimestampReply>> {
        Box::pin(async move { self.clients()?.placement.timestamps().fresh().await })
    }

    fn fetches(&self) -> &FetchLog {
        &self.fetches
    }

    fn ask(&self, key: Key, body: RangeBody) -> BoxFuture<'_, RangeResponse> {
        Box::pin(async move { self.clients()?.txn.ask(&key, body).await })
    }

    fn may_hold_locks(&self, node: NodeId, txn: TxnId) -> BoxFuture<'_, Option<bool>> {
        Box::pin(async move {
            let Ok(clients) = self.clients() else { return Some(true) };
            clients.may_hold_locks(node, txn).await
        })
    }

    fn has_coordinator(&self, txn: TxnId) -> BoxFuture<'_, bool> {
        Box::pin(async move {
            let Ok(clients) = self.clients() else { return true };
            if clients.txn.may_hold_locks(txn) {
                return true;
            }
            let mut claims = FuturesUnordered::new();
            for info in clients.placement.peers().list() {
                claims.extend(info.live.then(|| clients.may_hold_locks(info.node, txn)));
            }
            claims.any(|claim| std::future::ready(claim == Some(true))).await
        })
    }

    fn implicit_locks(&self, node: NodeId, txn: TxnId, keys: Vec<Key>) -> BoxFuture<'_, KvResult<Option<Vec<Key>>>> {
        Box::pin(async move {
            match self.clients()?.ask_gateway(node, ClusterRequest::ImplicitLocks { txn, keys }).await {
                Some(ClusterReply::ImplicitLocks { keys }) => Ok(keys),
                _ => Err(no_response(node)),
            }
        })
    }
}

impl Clients {
    /// Asks until the node responds or is gone (rule 47). A process that has ended refuses connections. A node that is only silent
    /// may be stalled, so it gets as long as it has before it is declared dead.
    async fn may_hold_locks(&self, node: NodeId, txn: TxnId) -> Option<bool> {
        let (env, knobs) = (&self.env, self.env.knobs());
        let ask = async {
            let mut refusals = 0;
            while refusals < REFUSALS_MAX {
                let call = self.network.call(node, Request::Cluster(ClusterRequest::MayHoldLocks { txn }));
                match env.timeout(knobs.rpc_timeout, call).await {
                    Some(Ok(Response::Cluster(Ok(ClusterReply::MayHoldLocks { may })))) => return Some(may),
                    None | Some(Err(NetworkError::Timeout(_))) => refusals = 0,
                    Some(_) => refusals += 1,
                }
                env.sleep(POLL_INTERVAL).await;
            }
            None
        };
        let is_impatient = env::sabotage("take_a_stalled_gateway_for_gone");
        env.timeout(if is_impatient { POLL_INTERVAL * REFUSALS_MAX } else { knobs.node_expiry }, ask).await.flatten()
    }

    async fn ask_gateway(&self, node: NodeId, request: ClusterRequest) -> Option<ClusterReply> {
        let call = self.network.call(node, Request::Cluster(request));
        match self.env.timeout(self.env.knobs().rpc_timeout, call).await {
            Some(Ok(Response::Cluster(Ok(reply)))) => Some(reply),
            _ => None,
        }
    }
}

fn no_response(node: NodeId) -> KvError {
    KvError::Unavailable { range: keyspace::SYSTEM_RANGE, why: format!("{node} does not respond") }
}
