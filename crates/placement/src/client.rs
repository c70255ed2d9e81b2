//! Finding the leader of the system range, and asking it.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use env::{Env, Mono};
use keyspace::{NodeId, SYSTEM_RANGE};
use parking_lot::{Mutex, RwLock};
use rpc::cluster::{ClusterReply, ClusterRequest, NodeInfo};
use rpc::{KvError, KvResult, Network, NetworkError, Request, Response};

use crate::SystemRange;

/// The nodes this node knows of. Shared by everyone on the node; cheap to clone.
#[derive(Clone, Debug, Default)]
pub struct Neighbours(Arc<RwLock<BTreeMap<NodeId, NodeInfo>>>);

impl Neighbours {
    pub fn list(&self) -> Vec<NodeInfo> {
        self.0.read().values().cloned().collect()
    }

    pub fn get(&self, node: NodeId) -> Option<NodeInfo> {
        self.0.read().get(&node).cloned()
    }

    /// Adds nodes and replaces what was known of them. True if an address is new.
    pub fn learn(&self, nodes: &[NodeInfo]) -> bool {
        let mut known = self.0.write();
        let mut is_news = false;
        for info in nodes {
            let before = known.insert(info.node, info.clone());
            is_news |= before.is_none_or(|before| addresses(&before) != addresses(info));
        }
        is_news
    }

    /// The first node after `node`, in a circle. `living_first`: one that was last said to be dead only if all were.
    fn after(&self, node: Option<NodeId>, living_first: bool) -> Option<NodeId> {
        let known = self.0.read();
        let next = known.values().min_by_key(|info| (living_first && !info.live, Some(info.node) <= node, info.node));
        next.map(|info| info.node)
    }
}

fn addresses(info: &NodeInfo) -> [&str; 3] {
    [&info.rpc_address, &info.sql_address, &info.http_address]
}

const PAUSE_MIN: Duration = Duration::from_millis(2);
const PAUSE_MAX: Duration = Duration::from_millis(100);

/// Sends requests to the leader of the system range, wherever it is. Cheap to clone.
#[derive(Clone)]
pub struct LeaderClient(Arc<Shared>);

struct Shared {
    env: Env,
    network: Arc<dyn Network>,
    neighbours: Neighbours,
    range: Arc<dyn SystemRange>,
    guess: Mutex<Guess>,
}

#[derive(Default)]
struct Guess {
    /// Who led when we last heard, or is asked next.
    leader: Option<NodeId>,
    /// When the first request failed, if none has been answered since.
    lost_at: Option<Mono>,
}

impl LeaderClient {
    pub fn new(
        env: Env,
        network: Arc<dyn Network>,
        neighbours: Neighbours,
        range: Arc<dyn SystemRange>,
    ) -> LeaderClient {
        LeaderClient(Arc::new(Shared { env, network, neighbours, range, guess: Mutex::default() }))
    }

    pub fn leader(&self) -> Option<NodeId> {
        self.0.guess.lock().leader
    }

    /// A replica of the system range on this node knows who leads.
    pub fn hint(&self, leader: NodeId) {
        self.0.guess.lock().leader = Some(leader);
    }

    /// Asks again, and others, until there is an answer or `range_unavailable` has passed. `request` must be
    /// harmless to repeat.
    pub async fn ask(&self, request: impl Fn() -> ClusterRequest) -> KvResult<ClusterReply> {
        self.ask_within(self.0.env.knobs().range_unavailable, request).await
    }

    pub async fn ask_within(&self, limit: Duration, request: impl Fn() -> ClusterRequest) -> KvResult<ClusterReply> {
        let shared = &self.0;
        let deadline = shared.env.now() + limit;
        let mut pause = PAUSE_MIN;
        loop {
            let asked =
                self.leader().or_else(|| shared.neighbours.after(None, true)).ok_or(KvError::OracleUnavailable)?;
            match self.ask_node(asked, request()).await {
                Ok(Ok(reply)) => {
                    *shared.guess.lock() = Guess { leader: Some(asked), lost_at: None };
                    return Ok(reply);
                }
                Ok(Err(KvError::NotLeader { leader, .. })) => self.try_next(asked, leader),
                Ok(Err(error))
                    if error.is_routing()
                        || matches!(error, KvError::Stopping { .. } | KvError::Unavailable { .. }) =>
                {
                    self.try_next(asked, None);
                }
                Ok(Err(error)) => return Err(error),
                Err(_) => self.try_next(asked, None),
            }
            if shared.env.now() >= deadline {
                return Err(KvError::OracleUnavailable);
            }
            shared.env.sleep(pause).await;
            pause = (pause * 2).min(PAUSE_MAX);
        }
    }

    /// Says what may get lost, once. A leader of an older version may refuse it: that is no reason to look for another.
    pub async fn tell(&self, request: ClusterRequest) {
        if let Some(leader) = self.leader() {
            let _may_be_lost = self.ask_node(leader, request).await;
        }
    }

    async fn ask_node(&self, node: NodeId, request: ClusterRequest) -> Result<KvResult<ClusterReply>, NetworkError> {
        let Shared { env, network, range, .. } = &*self.0;
        // A node that stands still does not say that another one leads now.
        let another = || range.leader_hint().filter(|leader| *leader != node);
        let call = network.call(node, Request::Cluster(request));
        match env.timeout_unless(env.knobs().rpc_timeout, call, another).await {
            Ok(Ok(Response::Cluster(response))) => Ok(response),
            Ok(Ok(Response::Range(_))) => Err(NetworkError::Refused { node, why: "an answer of another kind".into() }),
            Ok(Err(error)) => Err(error),
            Err(Some(leader)) => Ok(Err(KvError::NotLeader { range: SYSTEM_RANGE, leader: Some(leader) })),
            Err(None) => Err(NetworkError::Timeout(node)),
        }
    }

    /// A cluster remembers every node that it ever had, and each that is gone costs a timeout. So the dead are left out, until
    /// the search has taken so long that what was last said of them is out of date.
    fn try_next(&self, asked: NodeId, leader: Option<NodeId>) {
        let Shared { env, neighbours, guess, .. } = &*self.0;
        let (mut guess, now) = (guess.lock(), env.now());
        // Somebody else may have found it meanwhile.
        if guess.leader.is_none_or(|guess| guess == asked) {
            let living_first = now.since(*guess.lost_at.get_or_insert(now)) < env.knobs().node_expiry;
            guess.leader =
                leader.filter(|leader| *leader != asked).or_else(|| neighbours.after(Some(asked), living_first));
        }
    }
}

impl std::fmt::Debug for LeaderClient {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "LeaderClient({:?})", self.leader())
    }
}
