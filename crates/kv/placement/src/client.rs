//! The client for requests to the leader of the system range.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use env::sync::{Mutex, RwLock};
use env::{Env, Mono};
use keyspace::{NodeId, RangeId, SYSTEM_RANGE, Timestamp};
use rpc::cluster::{ClusterReply, ClusterRequest, NodeInfo, Protection};
use rpc::leader::{Backoff, Failure, LeaderSearch, Next, call_leader, call_once};
use rpc::load::{ClusterLoads, NodeShare, WorkReport};
use rpc::retention::retention_request::Change;
use rpc::retention::{Retention, RetentionRequest};
use rpc::{KvError, KvResult, Network, Request, Response};

use crate::SystemRange;

/// The nodes that this node knows of. It is shared by the whole node, and cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Peers(Arc<RwLock<BTreeMap<NodeId, NodeInfo>>>);

impl Peers {
    pub fn list(&self) -> Vec<NodeInfo> {
        self.0.read().values().cloned().collect()
    }

    pub fn get(&self, node: NodeId) -> Option<NodeInfo> {
        self.0.read().get(&node).cloned()
    }

    /// Adds or updates nodes. Returns true if an address is new.
    pub fn learn(&self, nodes: &[NodeInfo]) -> bool {
        let mut known = self.0.write();
        let mut has_changed = false;
        for info in nodes {
            let before = known.insert(info.node, info.clone());
            has_changed |= before.is_none_or(|before| addresses(&before) != addresses(info));
        }
        has_changed
    }

    /// The next node after `node`, cyclically. With `living_first`, a dead node is chosen only if all are dead.
    fn after(&self, node: Option<NodeId>, living_first: bool) -> Option<NodeId> {
        let known = self.0.read();
        let next = known.values().min_by_key(|info| (living_first && !info.live, Some(info.node) <= node, info.node));
        next.map(|info| info.node)
    }
}

fn addresses(info: &NodeInfo) -> [&str; 3] {
    [&info.rpc_address, &info.sql_address, &info.http_address]
}

/// Sends requests to the leader of the system range, wherever it is. Cheap to clone.
#[derive(Clone)]
pub struct LeaderClient(Arc<Shared>);

struct Shared {
    env: Env,
    network: Arc<dyn Network>,
    peers: Peers,
    range: Arc<dyn SystemRange>,
    last_leader: Mutex<LeaderHint>,
}

#[derive(Default)]
struct LeaderHint {
    /// The last known leader, or the next node to try.
    leader: Option<NodeId>,
    /// The time of the first failure since the last success.
    lost_at: Option<Mono>,
}

impl LeaderClient {
    pub fn new(env: Env, network: Arc<dyn Network>, peers: Peers, range: Arc<dyn SystemRange>) -> LeaderClient {
        LeaderClient(Arc::new(Shared { env, network, peers, range, last_leader: Mutex::default() }))
    }

    pub fn leader(&self) -> Option<NodeId> {
        self.0.last_leader.lock().leader
    }

    /// Sets the leader that the local replica of the system range knows.
    pub fn hint(&self, leader: NodeId) {
        self.0.last_leader.lock().leader = Some(leader);
    }

    /// Retries until the leader responds or `range_unavailable` has passed. `request` must be idempotent.
    pub async fn ask(&self, request: impl Fn() -> ClusterRequest) -> KvResult<ClusterReply> {
        self.ask_within(self.0.env.knobs().range_unavailable, request).await
    }

    pub async fn ask_within(&self, limit: Duration, request: impl Fn() -> ClusterRequest) -> KvResult<ClusterReply> {
        let Shared { env, network, .. } = &*self.0;
        let mut backoff = Backoff::until(env.now() + limit);
        let reply = call_leader(env, &**network, &mut self.search(request), &mut backoff).await?;
        Ok(reply.expect("requests to the system range are never rerouted"))
    }

    fn search<F: Fn() -> ClusterRequest>(&self, request: F) -> SystemSearch<'_, F> {
        SystemSearch { shared: &self.0, request }
    }

    /// See [`ClusterRequest::Protect`].
    pub async fn protect(&self, owner: &str, at: Timestamp, ttl: Duration) -> KvResult<()> {
        self.ask(|| ClusterRequest::Protect { owner: owner.to_owned(), at, ttl }).await.map(drop)
    }

    /// See [`ClusterRequest::Retention`].
    pub async fn retention(&self, change: Option<Change>) -> KvResult<Retention> {
        match self.ask(|| ClusterRequest::Retention(Box::new(RetentionRequest { change: change.clone() }))).await? {
            ClusterReply::Retention(retention) => Ok(*retention),
            _ => Err(KvError::NotSupported { what: "unexpected kind of response".into() }),
        }
    }

    pub async fn unprotect(&self, owner: &str) -> KvResult<()> {
        self.ask(|| ClusterRequest::Unprotect { owner: owner.to_owned() }).await.map(drop)
    }

    pub async fn protections(&self) -> KvResult<Vec<Protection>> {
        match self.ask(|| ClusterRequest::Protections).await? {
            ClusterReply::Protections { protections } => Ok(protections),
            _ => Err(KvError::NotSupported { what: "unexpected kind of response".into() }),
        }
    }

    /// See [`ClusterRequest::ListLoads`].
    pub async fn loads(&self, limit: Duration) -> KvResult<ClusterLoads> {
        match self.ask_within(limit, || ClusterRequest::ListLoads).await? {
            ClusterReply::Loads(loads) => Ok(loads),
            _ => Err(KvError::NotSupported { what: "unexpected kind of response".into() }),
        }
    }

    /// See [`ClusterRequest::Work`]. A lost report is not repeated.
    pub async fn report_work(&self, reports: Vec<WorkReport>) -> Option<NodeShare> {
        match self.tell(ClusterRequest::Work { reports }).await? {
            ClusterReply::Share(share) => share,
            _ => None,
        }
    }

    /// Sends a request to any node once, without a timeout. `None` if it has failed.
    pub(crate) async fn ask_node(&self, node: NodeId, request: ClusterRequest) -> Option<ClusterReply> {
        match self.0.network.call(node, Request::Cluster(request)).await {
            Ok(Response::Cluster(reply)) => reply.ok(),
            _ => None,
        }
    }

    /// Sends a request once. `None` if it has failed.
    async fn tell(&self, request: ClusterRequest) -> Option<ClusterReply> {
        let mut search = self.search(|| request.clone());
        call_once(&self.0.env, &*self.0.network, &mut search, self.leader()?).await.ok()?.ok()
    }
}

/// Searches all known nodes, since finding the replicas of a range takes the system range itself.
struct SystemSearch<'s, F> {
    shared: &'s Shared,
    request: F,
}

impl<F: Fn() -> ClusterRequest> LeaderSearch for SystemSearch<'_, F> {
    type Reply = ClusterReply;

    fn range(&self) -> RangeId {
        SYSTEM_RANGE
    }

    fn candidate(&self, _failures: u32) -> KvResult<NodeId> {
        let last_leader = self.shared.last_leader.lock().leader;
        last_leader.or_else(|| self.shared.peers.after(None, true)).ok_or(KvError::OracleUnavailable)
    }

    fn request(&mut self) -> Request {
        Request::Cluster((self.request)())
    }

    fn reply(response: Response) -> Option<KvResult<ClusterReply>> {
        match response {
            Response::Cluster(reply) => Some(reply),
            Response::Range(_) => None,
        }
    }

    fn timeout(&self, _node: NodeId) -> Option<Duration> {
        Some(self.shared.env.knobs().rpc_timeout)
    }

    fn local_hint(&self) -> Option<NodeId> {
        self.shared.range.leader_hint()
    }

    fn on_success(&self, node: NodeId) {
        *self.shared.last_leader.lock() = LeaderHint { leader: Some(node), lost_at: None };
    }

    /// A cluster remembers every node that it ever had, and each dead one costs a timeout. So dead nodes are skipped until
    /// the search has taken so long that their liveness may have changed.
    async fn on_failure(&mut self, node: NodeId, failure: &Failure) -> Next {
        let Shared { env, peers, last_leader, .. } = self.shared;
        let (mut last_leader, now) = (last_leader.lock(), env.now());
        let is_busy = matches!(failure, Failure::Node(KvError::Unavailable { .. })) && self.local_hint() == Some(node);
        // A concurrent request may have found the leader.
        if !is_busy && last_leader.leader.is_none_or(|last_leader| last_leader == node) {
            let living_first = now.since(*last_leader.lost_at.get_or_insert(now)) < env.knobs().node_expiry;
            last_leader.leader = failure.redirect(node).or_else(|| peers.after(Some(node), living_first));
        }
        Next::Retry
    }

    async fn unavailable(&self, _last: Failure) -> KvError {
        KvError::OracleUnavailable
    }
}

impl std::fmt::Debug for LeaderClient {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "LeaderClient({:?})", self.leader())
    }
}
