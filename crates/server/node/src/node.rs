//! One node, from its start to its stop.

mod exposition;
mod health;
mod metrics;
mod recovery_point;
mod regions;
mod report;
mod settings;
mod setup;
mod start;
mod table_locks;

use std::sync::Arc;
use std::time::Duration;

use env::sync::Mutex;
use env::{Env, Mono};
use futures::future::join_all;
use keyspace::{Key, NodeId, SpanSet};
use maintenance::collect_now::Steps;
use maintenance::history::History;
use maintenance::moves::Mover;
use membership::{Contact, Generations};
use monitor::proto::EventKind;
use pgfront::Gateway;
use placement::{Peers, Placement};
use ranges::Store;
use rpc::cluster::NodeInfo;
use rpc::{KvResult, Transport};
use storage::Engine;
use timeline::{Collector, Traffic};
use tokio::sync::watch;
use txn::TxnClient;

use crate::checks::Checks;
use crate::directory::StoreClusterAccess;
use crate::form::Place;
use crate::quorum::Quorums;

/// How long a stopping node waits for its leader transfers.
const HAND_OVER: Duration = Duration::from_secs(3);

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
    engine: Arc<dyn Engine>,
    store: Store,
    outside: Arc<StoreClusterAccess>,
    placement: Placement,
    peers: Peers,
    txn: TxnClient,
    sql: Arc<gateway::Server>,
    contact: Arc<Contact>,
    quorums: Arc<Quorums>,
    /// `txn` refers to it weakly.
    _residency: Arc<dyn txn::PlacementGuard>,
    generations: Arc<Generations>,
    arrival: Mutex<health::Arrival>,
    founding: setup::Founding,
    mover: Mover,
    history: History,
    collection_steps: Arc<Steps>,
    traffic: Arc<Traffic>,
    timeline: Arc<Collector>,
    checks: Checks,
    lifecycle: Mutex<Lifecycle>,
    ready: watch::Sender<bool>,
    stopping: watch::Sender<bool>,
    failure: watch::Receiver<Option<storage::Error>>,
}

/// The lifecycle state of the node.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Lifecycle {
    /// The node is not ready yet, for this reason.
    Starting(String),
    Ready,
    Stopping,
}

impl Node {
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

    /// Merges the range that holds `key` with the following one.
    pub async fn merge(&self, key: &Key) -> KvResult<()> {
        self.0.mover.merges.merge_with_next(key).await.map(drop)
    }

    /// Makes `spans` a part of the range that holds `to`.
    pub async fn move_spans(&self, spans: SpanSet, to: Key) -> KvResult<()> {
        self.0.mover.move_spans(spans, to).await
    }

    pub fn sql(&self) -> &Arc<gateway::Server> {
        &self.0.sql
    }

    /// The error says why the node does not accept clients.
    pub fn ready(&self) -> Result<(), String> {
        if let Some(why) = self.0.contact.refusal() {
            return Err(why);
        }
        match &*self.0.lifecycle.lock() {
            Lifecycle::Ready if self.0.sql.gate.is_refusing() => Err("the node is being drained".into()),
            Lifecycle::Ready => Ok(()),
            Lifecycle::Starting(why) => Err(why.clone()),
            Lifecycle::Stopping => Err("the node is stopping".into()),
        }
    }

    /// The gateway for sessions. It exists from when the node is first ready until it stops.
    pub(crate) fn gateway(&self) -> Option<Gateway> {
        self.0.ready.borrow().then(|| Gateway { server: self.0.sql.clone(), cluster: self.cluster() })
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

    /// The highest generation of a node's directory that this node has seen.
    pub fn generation_of(&self, node: NodeId) -> u64 {
        self.0.generations.of(node)
    }

    /// Waits until the disk fails, or the directory turns out to be an older copy. The process must stop then.
    pub async fn failed(&self) -> storage::Error {
        tokio::select! {
            biased;
            error = self.until_disk_fails() => error,
            error = self.0.generations.until_outdated() => error,
        }
    }

    async fn until_disk_fails(&self) -> storage::Error {
        let mut failure = self.0.failure.clone();
        let failed = failure.wait_for(Option::is_some).await;
        match failed.map(|error| error.clone()) {
            Ok(Some(error)) => error,
            Ok(None) | Err(_) => std::future::pending().await,
        }
    }

    /// The cluster version, as far as this node knows. Newer formats and messages must not be used yet
    /// ([`placement::version`]).
    pub fn cluster_version(&self) -> u32 {
        self.0.contact.version()
    }

    /// Greets all peers, so that those whose links to this node are backing off reconnect at once.
    async fn greet_peers(self) {
        let peers = self.0.peers.list();
        join_all(peers.iter().map(|peer| self.0.quorums.greet(peer.node))).await;
    }

    /// Transfers leadership, makes everything durable, and stops. The caller has stopped accepting clients.
    pub async fn stop(&self) {
        *self.0.lifecycle.lock() = Lifecycle::Stopping;
        self.0.ready.send_replace(false);
        if let Some(jobs) = self.0.sql.jobs() {
            let _or_their_leases_expire = self.0.env.timeout(HAND_OVER / 3, Box::pin(jobs.hand_over(self.id()))).await;
        }
        self.0.stopping.send_replace(true);
        let left = self.0.store.transfer_leaders(HAND_OVER).await;
        if left > 0 {
            tracing::info!(ranges = left, "some leaders could not be transferred");
        }
        self.0.sql.monitor.events.record(EventKind::Node, false, &format!("Node {} has stopped.", self.id()));
        self.0.placement.stop().await;
        self.0.timeline.own.save().await;
        self.0.store.stop().await;
        self.break_cycles();
    }

    /// Breaks the reference cycles of a stopped node, so that its memory is freed. That matters in simulations, which
    /// stop many nodes in one process.
    pub fn break_cycles(&self) {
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
                Ok(()) => Lifecycle::Ready,
                Err(why) => Lifecycle::Starting(format!("the node waits for a quorum: {why}")),
            };
            if self.enter(next) {
                return;
            }
            self.0.env.sleep(Duration::from_millis(200)).await;
        }
    }

    /// The steps that precede the first session.
    async fn prepare(&self) -> Result<(), String> {
        if let Some(why) = self.0.contact.refusal() {
            return Err(why);
        }
        let life = self.0.placement.timestamps().fresh().await.map_err(|error| error.to_string())?;
        self.0.contact.set_life(life.first);
        self.0.contact.note_response(self.0.env.now());
        self.bootstrap().await?;
        // Table locks skip this node until its first heartbeat, so those that it has missed are fetched after that.
        let leased = self.0.env.timeout(self.0.env.knobs().node_heartbeat, self.0.txn.lease().confirm(life.first));
        leased.await.ok_or("no heartbeat has been acknowledged")?.map_err(|error| error.to_string())?;
        self.0.sql.prepare_for_sessions().await.map_err(|error| error.to_string())?;
        match catalog_store::store_conversions(self.0.sql.catalogs()).await {
            Ok(0) => {}
            Ok(descriptors) => tracing::info!(descriptors, "converted the catalog of an older release"),
            Err(error) => {
                tracing::info!(%error, "the converted catalog is stored by another node or at the next start")
            }
        }
        self.0.txn.accept_forwarded(life.first);
        Ok(())
    }

    /// True when there is nothing more to wait for.
    fn enter(&self, next: Lifecycle) -> bool {
        let mut lifecycle = self.0.lifecycle.lock();
        if *lifecycle == Lifecycle::Stopping {
            return true;
        }
        let is_ready = next == Lifecycle::Ready;
        if is_ready {
            tracing::info!(node = %self.id(), "ready");
        }
        *lifecycle = next;
        self.0.ready.send_replace(is_ready);
        is_ready
    }
}

impl std::fmt::Debug for Node {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Node({})", self.id())
    }
}
