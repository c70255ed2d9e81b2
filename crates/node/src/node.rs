//! One node, from its start to its end.

mod health;

use std::sync::Arc;
use std::time::Duration;

use env::{Budget, Env, Mono};
use futures::future::join_all;
use keyspace::{Epoch, Key, NodeId, RangeId, ReplicaId, SYSTEM_RANGE, Span, system_span};
use parking_lot::Mutex;
use placement::{Peers, Placement, version};
use ranges::{Store, StoreConfig};
use rpc::cluster::{ClusterReply, ClusterRequest, NodeInfo, RangeSurvey, ReplicaStatus, Survey};
use rpc::range::{RangeDescriptor, ReplicaDescriptor, ReplicaRole};
use rpc::{KvResult, Network, Request, Transport, codec};
use storage::{Engine, RowCache};
use tokio::sync::watch;
use txn::TxnClient;

use crate::clearing::Clearing;
use crate::consistency::Consistency;
use crate::detours::Detours;
use crate::directory::{ClusterDirectory, StoreClusterAccess};
use crate::form::{self, Place};
use crate::garbage::GarbageCollection;
use crate::heartbeat::{Contact, Heartbeat, keep_peers, load_peers, load_version};
use crate::job_runner::JobRunner;
use crate::merges::Merges;
use crate::oracle::ClusterOracle;
use crate::service::{Membership, NodeService};
use crate::splits::Splits;
use crate::status::Outlook;
use crate::system_range::LocalSystemRange;
use crate::table_rules::TableRules;
use crate::view::ClusterSight;
use crate::{Home, NodeConfig, NodeError};

/// Time a stopping node gives its leaders to move.
const HAND_OVER: Duration = Duration::from_secs(3);

/// The write buffers of all transactions of a node together hold as much as this many full ones before they spill.
const FULL_WRITE_BUFFERS: usize = 8;

/// Time between two log lines of a node that is not ready yet.
const NOT_READY_LOG_INTERVAL: Duration = Duration::from_secs(10);

/// Cheap to clone; every clone is the same node.
#[derive(Clone)]
pub struct Node(Arc<Inner>);

struct Inner {
    env: Env,
    place: Place,
    info: NodeInfo,
    transport: Arc<dyn Transport>,
    store: Store,
    outside: Arc<StoreClusterAccess>,
    placement: Placement,
    peers: Peers,
    txn: TxnClient,
    sql: Arc<sql::session::Server>,
    contact: Arc<Contact>,
    merges: Merges,
    stage: Mutex<Stage>,
    ready: watch::Sender<bool>,
    stopping: watch::Sender<bool>,
    failure: watch::Receiver<Option<storage::Error>>,
}

/// Where the node is in its life.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Stage {
    /// What it waits for.
    Starting(String),
    Ready,
    Stopping,
}

impl Node {
    /// Finds its cluster or makes one, opens its replicas, and goes to work. Returns before the node is ready
    /// for clients ([`Node::until_ready`]): that takes a quorum.
    pub async fn start(
        config: NodeConfig,
        env: Env,
        engine: Arc<dyn Engine>,
        home: Arc<dyn Home>,
        transport: Arc<dyn Transport>,
    ) -> Result<Node, NodeError> {
        let engine: Arc<dyn Engine> = Arc::new(RowCache::new(engine, config.cache_bytes / 2));
        let known = load_version(&*engine)?;
        if known > 0 {
            version::check(config.versions, known).map_err(NodeError::Config)?;
        }
        let direct: Arc<dyn Network> = transport.clone();
        let detours = Detours::new(env.clone(), transport);
        let transport: Arc<dyn Transport> = detours.clone();
        let service = Arc::new(NodeService::default());
        transport.serve(service.clone());
        let place = form::find_place(&config, &env, &*home, &transport).await?;
        transport.identify(place.cluster, place.node);

        let info = config.addresses.info(place.node);
        let peers = Peers::default();
        peers.learn(&load_peers(&*engine)?);
        peers.learn(&place.nodes);
        peers.learn(std::slice::from_ref(&info));
        transport.learn(&peers.list());
        if !place.nodes.is_empty() {
            keep_peers(&env, engine.clone(), &peers).await?;
            // Only now, because a member does not join again, and after a crash it would know no peer.
            form::settle(&*home, &place)?;
        }

        let (failed, failure) = watch::channel(None);
        let network: Arc<dyn Network> = transport.clone();
        let store = Store::open(StoreConfig {
            env: env.clone(),
            node: place.node,
            engine: engine.clone(),
            network: network.clone(),
            on_fatal: Box::new(move |error| {
                failed.send_replace(Some(error));
            }),
        })?;
        store.learn_cluster_version(known);
        if place.founder {
            found(&store, place.node).await?;
            form::settle(&*home, &place)?;
        }

        let system_range = Arc::new(LocalSystemRange(store.clone()));
        let placement = Placement::new(
            env.clone(),
            place.cluster,
            place.node,
            config.versions,
            system_range,
            network.clone(),
            peers.clone(),
        );
        let directory = ClusterDirectory { store: store.clone(), placement: placement.clone() };
        let oracle = Arc::new(ClusterOracle(placement.clone()));
        let seen_network = network.clone();
        let txn = TxnClient::new(env.clone(), place.node, network.clone(), oracle, Arc::new(directory))
            .with_scratch(home.scratch())
            .with_budget(Budget::new(FULL_WRITE_BUFFERS.saturating_mul(env.knobs().write_buffer_bytes)));
        let outside = Arc::new(StoreClusterAccess::new(env.clone(), network, placement.clone(), txn.clone()));
        store.connect(outside.clone());
        let sql = sql::session::Server::new(sql::session::ServerConfig {
            env: env.clone(),
            node: place.node,
            txn: txn.clone(),
            version: config.version.clone(),
            memory: Budget::new(config.statement_memory_bytes),
        });
        let contact = Arc::new(Contact::new(known));
        let merges = Merges {
            env: env.clone(),
            store: store.clone(),
            txn: txn.clone(),
            placement: placement.clone(),
            network: seen_network.clone(),
            contact: contact.clone(),
        };
        contact.set_localities(vec![(place.node, config.locality.clone())]);
        sql.register_cluster(Arc::new(ClusterSight {
            env: env.clone(),
            node: place.node,
            locality: config.locality.clone(),
            store: store.clone(),
            placement: placement.clone(),
            peers: peers.clone(),
            network: seen_network,
            txn: txn.clone(),
            contact: contact.clone(),
            merges: merges.clone(),
        }));
        service.begin(Membership {
            cluster: place.cluster,
            node: place.node,
            store: store.clone(),
            placement: placement.clone(),
            peers: peers.clone(),
            txn: txn.clone(),
            sql: sql.clone(),
            network: direct,
            refusal: env.knobs().node_expiry,
        });
        placement.start();
        let (ready, stopping) = (watch::Sender::new(false), watch::Sender::new(false));
        let heartbeat = Heartbeat {
            env: env.clone(),
            node: place.node,
            info: info.clone(),
            locality: config.locality.clone(),
            versions: config.versions,
            store: store.clone(),
            placement: placement.clone(),
            peers: peers.clone(),
            transport: transport.clone(),
            engine,
            contact: contact.clone(),
            sql: sql.clone(),
        };
        env.spawn("heartbeat", heartbeat.run(stopping.subscribe()));
        env.spawn("detours", detours.run(stopping.subscribe()));
        let garbage = GarbageCollection { env: env.clone(), store: store.clone(), contact: contact.clone() };
        env.spawn("garbage", garbage.run(stopping.subscribe()));
        let clearing = Clearing { env: env.clone(), store: store.clone(), txn: txn.clone(), contact: contact.clone() };
        env.spawn("clearing", clearing.run(stopping.subscribe()));
        let splits = Splits { env: env.clone(), store: store.clone(), txn: txn.clone(), placement: placement.clone() };
        env.spawn("splits", splits.run(stopping.subscribe()));
        env.spawn("merges", merges.clone().run(stopping.subscribe()));
        let rules = TableRules {
            env: env.clone(),
            store: store.clone(),
            txn: txn.clone(),
            placement: placement.clone(),
            sql: sql.clone(),
        };
        env.spawn("table rules", rules.run(stopping.subscribe()));
        let consistency = Consistency { env: env.clone(), store: store.clone(), placement: placement.clone() };
        env.spawn("consistency", consistency.run(stopping.subscribe()));
        let external_dir = config.external_dir.clone();
        JobRunner { sql: sql.clone(), placement: placement.clone(), cluster: place.cluster, external_dir }
            .start(stopping.subscribe());
        let stage = Mutex::new(Stage::Starting("the node is starting".into()));
        let node = Node(Arc::new(Inner {
            env,
            place,
            info,
            transport,
            store,
            outside,
            placement,
            peers,
            txn,
            sql,
            contact,
            merges,
            stage,
            ready,
            stopping,
            failure,
        }));
        node.0.env.spawn("greeting", node.clone().greet_peers());
        node.0.env.spawn("node start", node.clone().become_ready());
        Ok(node)
    }

    pub fn id(&self) -> NodeId {
        self.0.place.node
    }

    pub fn cluster(&self) -> u64 {
        self.0.place.cluster
    }

    pub fn info(&self) -> &NodeInfo {
        &self.0.info
    }

    pub fn env(&self) -> &Env {
        &self.0.env
    }

    pub fn store(&self) -> &Store {
        &self.0.store
    }

    pub fn placement(&self) -> &Placement {
        &self.0.placement
    }

    pub fn txn(&self) -> &TxnClient {
        &self.0.txn
    }

    /// Lets the range that holds `key` take its right neighbour in.
    pub async fn merge(&self, key: &Key) -> KvResult<()> {
        self.0.merges.merge(key, None).await.map(drop)
    }

    pub fn sql(&self) -> &Arc<sql::session::Server> {
        &self.0.sql
    }

    /// Why the node takes no clients (yet, or any more).
    pub fn ready(&self) -> Result<(), String> {
        if let Some(why) = self.0.contact.refusal() {
            return Err(why);
        }
        match &*self.0.stage.lock() {
            Stage::Ready if self.0.sql.is_refusing() => Err("the node is being drained".into()),
            Stage::Ready => Ok(()),
            Stage::Starting(why) => Err(why.clone()),
            Stage::Stopping => Err("the node is stopping".into()),
        }
    }

    /// True from when the node first became ready until it is stopped.
    pub(crate) fn has_started(&self) -> bool {
        *self.0.ready.borrow()
    }

    /// Waits until clients can be served. False if the node was stopped before.
    pub async fn until_ready(&self) -> bool {
        let (mut ready, mut stopping) = (self.0.ready.subscribe(), self.0.stopping.subscribe());
        tokio::select! {
            biased;
            ready = ready.wait_for(|ready| *ready) => ready.is_ok(),
            _stopped = stopping.wait_for(|stopping| *stopping) => false,
        }
    }

    /// Waits until the disk fails; the process must stop then.
    pub async fn failed(&self) -> storage::Error {
        let mut failure = self.0.failure.clone();
        let failed = failure.wait_for(Option::is_some).await;
        match failed.map(|error| error.clone()) {
            Ok(Some(error)) => error,
            Ok(None) | Err(_) => std::future::pending().await,
        }
    }

    /// What the cluster works at, as far as this node knows: a format or message that is newer must not be used yet
    /// ([`placement::version`]).
    pub fn cluster_version(&self) -> u32 {
        self.0.contact.version()
    }

    /// Nodes and ranges as far as this node knows, without asking anybody.
    pub fn survey(&self) -> Survey {
        self.0.placement.survey().unwrap_or_else(|| Survey { nodes: self.0.peers.list(), ranges: self.local_ranges() })
    }

    /// The survey of the system range's leader, if it responds promptly. Only the leader knows all ranges and the
    /// decommissioned nodes.
    async fn best_survey(&self) -> Survey {
        let limit = self.0.env.knobs().node_heartbeat;
        let ask = self.0.placement.leader().ask_within(limit, || ClusterRequest::Survey);
        match self.0.env.timeout(limit, ask).await {
            Some(Ok(ClusterReply::Survey(survey))) => survey,
            _ => self.survey(),
        }
    }

    /// For `/status.json`: what this node can find out, and who answers it at this moment.
    pub async fn status(&self) -> serde_json::Value {
        let expiry = self.0.env.knobs().node_expiry;
        let mut survey = self.best_survey().await;
        let answers = join_all(survey.nodes.iter().map(|info| self.greet(info.node))).await;
        let silence = self.0.contact.last().map(|last| self.0.env.now().since(last));
        let has_leader = silence.is_some_and(|silence| silence < expiry);
        for (info, answers) in survey.nodes.iter_mut().zip(answers) {
            // What the leader said before it fell silent is old.
            info.live = answers == Some(true) && (info.live || !has_leader);
        }
        Outlook {
            survey: &survey,
            localities: &self.0.contact.localities(),
            low_disks: &self.0.contact.low_disks(),
            silence,
            expiry,
            not_ready: self.ready().err(),
            node: self.id(),
            version: self.0.contact.version(),
            tables: &self.0.sql.table_names(),
        }
        .to_json()
    }

    /// Peers whose links to this node are backing off reconnect when they are greeted.
    async fn greet_peers(self) {
        let peers = self.0.peers.list();
        join_all(peers.iter().map(|peer| self.greet(peer.node))).await;
    }

    /// Whether `node` responds; `None` if it neither responds nor fails within a heartbeat interval.
    async fn greet(&self, node: NodeId) -> Option<bool> {
        if node == self.id() {
            return Some(true);
        }
        let hello = ClusterRequest::Hello {
            cluster: Some(self.cluster()),
            protocol: u32::from(codec::VERSION),
            address: self.info().rpc_address.clone(),
        };
        let env = &self.0.env;
        let answer = env.timeout(env.knobs().node_heartbeat, self.0.transport.call(node, Request::Cluster(hello)));
        answer.await.map(|response| response.is_ok())
    }

    /// Hands leadership over, makes everything durable, and ends. The caller has stopped taking clients.
    pub async fn stop(&self) {
        *self.0.stage.lock() = Stage::Stopping;
        self.0.ready.send_replace(false);
        self.0.stopping.send_replace(true);
        let left = self.0.store.transfer_leaders(HAND_OVER).await;
        if left > 0 {
            tracing::info!(ranges = left, "some leaders could not be transferred");
        }
        self.0.placement.stop();
        self.0.store.stop().await;
        self.let_go();
    }

    /// Breaks the reference cycles of a stopped node, so that its memory is freed. That matters in simulations, which
    /// stop many nodes in one process.
    pub fn let_go(&self) {
        self.0.outside.close();
        self.0.transport.close();
    }

    async fn become_ready(self) {
        let mut stopping = self.0.stopping.subscribe();
        let mut log_from = Mono::default();
        loop {
            let attempt = tokio::select! {
                biased;
                _stopped = stopping.wait_for(|stopping| *stopping) => return,
                attempt = self.prepare() => attempt,
            };
            if let Err(why) = &attempt
                && self.0.env.now() >= log_from
            {
                tracing::info!(why, "not ready yet: the node waits for a quorum");
                log_from = self.0.env.now() + NOT_READY_LOG_INTERVAL;
            }
            let next = match attempt {
                Ok(()) => Stage::Ready,
                Err(why) => Stage::Starting(format!("the node waits for a quorum: {why}")),
            };
            if self.enter(next) {
                return;
            }
            self.0.env.sleep(Duration::from_millis(200)).await;
        }
    }

    /// What has to be done before the first session begins.
    async fn prepare(&self) -> Result<(), String> {
        if let Some(why) = self.0.contact.refusal() {
            return Err(why);
        }
        let life = self.0.placement.timestamps().fresh().await.map_err(|error| error.to_string())?;
        self.0.contact.set_life(life.first);
        self.0.contact.note_response(self.0.env.now());
        catalog::bootstrap(&self.0.txn).await.map_err(|error| error.to_string())?;
        self.0.sql.prepare_for_sessions().await.map_err(|error| error.to_string())
    }

    /// True when there is nothing more to wait for.
    fn enter(&self, next: Stage) -> bool {
        let mut stage = self.0.stage.lock();
        if *stage == Stage::Stopping {
            return true;
        }
        let is_ready = next == Stage::Ready;
        if is_ready {
            tracing::info!(node = %self.id(), "ready");
        }
        *stage = next;
        self.0.ready.send_replace(is_ready);
        is_ready
    }

    fn local_ranges(&self) -> Vec<RangeSurvey> {
        let survey = |status: ReplicaStatus| {
            let leader = self.0.store.leader_view(status.descriptor.id).and_then(|view| view.leader);
            RangeSurvey { leader, size_bytes: status.size_bytes, keys: status.keys, descriptor: status.descriptor }
        };
        self.0.store.statuses().into_iter().map(survey).collect()
    }
}

/// Makes the two ranges every cluster begins with, unless an earlier try has made them.
async fn found(store: &Store, node: NodeId) -> Result<(), NodeError> {
    if !store.is_empty() {
        return Ok(());
    }
    let range = |id: RangeId, span: Span| RangeDescriptor {
        id,
        epoch: Epoch { config: 1, span: 1 },
        span,
        replicas: vec![ReplicaDescriptor { node, replica: ReplicaId(id.0), role: ReplicaRole::Voter }],
    };
    let system = system_span();
    let user = Span::new(system.end.clone(), Key::MAX);
    let first = vec![range(SYSTEM_RANGE, system), range(RangeId(2), user)];
    store.bootstrap(first).await.map_err(|error| NodeError::NotBootstrapped(error.to_string()))
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Node({})", self.id())
    }
}
