//! The async shell of the services: follows the system range's leadership, serves requests and executes decisions.
//!
//! A leader's state belongs to one term ([`Leading`]) and is discarded with it. A new leader loads the persisted part
//! and learns the rest from heartbeats.

mod carry_out;
mod clocks;
mod leading;
mod succession;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

use env::sync::Mutex;
use env::{BoxFuture, Env, Mono};
use keyspace::{Key, NodeId, PlacementRules, RangeId, SYSTEM_RANGE, Span, SpanSet};
use rpc::cluster::{
    ClusterReply, ClusterRequest, ClusterResponse, ClusterState, ManualMove, NodeMode, NodeStatus, PlacementLine,
    Versions,
};
use rpc::leader::queue_briefly;
use rpc::load::NodeUsage;
use rpc::retention::Hold;
use rpc::{KvError, KvResult, Network};
use tokio::sync::{Notify, watch};

use crate::registry::{LastTimestamps, members_digest};
use crate::replicas::Regions;
use crate::timestamps::TIMESTAMPS_MAX;
use crate::{LeaderClient, LocalOracle, Peers, SystemRange, TimestampClient};
use leading::Leading;

/// After a planning pass that finds nothing to do, the next pass waits this many times as long as that one took, or
/// until a change. There is no such wait soon after a decision, because a learner that catches up is not reported as a
/// change.
const PAUSE_FACTOR: u32 = 400;
const PAUSE_MAX: Duration = Duration::from_secs(4);

/// Time between two attempts to begin leading in one term.
const BEGIN_RETRY: Duration = Duration::from_millis(50);
/// The failed attempts after which the leadership is transferred, since another node's build may be able to read the
/// state.
const BEGIN_ATTEMPTS: u32 = 40;

/// The count of decisions that the placement log keeps.
const LOG_LENGTH: usize = 1000;

/// One per node. Cheap to clone.
#[derive(Clone)]
pub struct Placement(Arc<Shared>);

struct Shared {
    env: Env,
    cluster: u64,
    node: NodeId,
    /// The cluster versions that this build supports.
    versions: Versions,
    range: Arc<dyn SystemRange>,
    network: Arc<dyn Network>,
    peers: Peers,
    oracle: Arc<LocalOracle>,
    leader: LeaderClient,
    timestamps: TimestampClient,
    leading: Mutex<Option<Arc<Leading>>>,
    log: Mutex<VecDeque<PlacementLine>>,
    /// Notified of events that may need a decision.
    update: Notify,
    /// Separate from the leader's state, which is locked during planning.
    last_timestamps: Mutex<LastTimestamps>,
    clock_offset_ms: AtomicU64,
    stopping: watch::Sender<bool>,
}

impl Placement {
    /// `versions` is [`VERSIONS`](crate::version::VERSIONS) except in tests.
    pub fn new(
        env: Env,
        cluster: u64,
        node: NodeId,
        versions: Versions,
        range: Arc<dyn SystemRange>,
        network: Arc<dyn Network>,
        peers: Peers,
    ) -> Placement {
        let oracle = Arc::new(LocalOracle::new(env.clone(), range.clone()));
        let leader = LeaderClient::new(env.clone(), network.clone(), peers.clone(), range.clone());
        let timestamps = TimestampClient::new(env.clone(), node, oracle.clone(), leader.clone());
        let (leading, log, update, stopping) =
            (Mutex::default(), Mutex::default(), Notify::new(), watch::Sender::new(false));
        Placement(Arc::new(Shared {
            env,
            cluster,
            node,
            versions,
            range,
            network,
            peers,
            oracle,
            leader,
            timestamps,
            leading,
            log,
            update,
            last_timestamps: Mutex::default(),
            clock_offset_ms: AtomicU64::new(0),
            stopping,
        }))
    }

    /// Begins to follow the leadership of the system range.
    pub fn start(&self) {
        let shared = self.0.clone();
        self.0.env.spawn("placement", async move { shared.follow_leadership().await });
    }

    /// Stops the tasks of [`Placement::start`], and with them the leader's services.
    pub async fn stop(&self) {
        let Shared { env, oracle, stopping, .. } = &*self.0;
        let _or_the_next_leader_waits = env.timeout(env.knobs().node_heartbeat, oracle.release_window()).await;
        stopping.send_replace(true);
    }

    pub fn timestamps(&self) -> &TimestampClient {
        &self.0.timestamps
    }

    pub fn peers(&self) -> &Peers {
        &self.0.peers
    }

    pub fn leader(&self) -> &LeaderClient {
        &self.0.leader
    }

    /// The last decisions of this node, oldest first.
    pub fn log(&self) -> Vec<PlacementLine> {
        self.0.log.lock().iter().cloned().collect()
    }

    /// Logs a decision of this node about a range that it leads.
    pub fn note(&self, range: RangeId, action: String, why: String) {
        self.0.remember(range, action, why, None);
    }

    /// Nodes and ranges as the leader sees them; `None` when this node does not lead.
    pub fn cluster_state(&self) -> Option<ClusterState> {
        self.0.leading().map(|leading| leading.cluster_state(self.0.env.now()))
    }

    /// The largest difference between a node's wall clock and the cluster's time. Only the leader measures it.
    pub fn clock_offset(&self) -> Duration {
        Duration::from_millis(self.0.clock_offset_ms.load(Ordering::Relaxed))
    }

    /// Sets the placement rules of tables, in key order. Only the leader of the system range accepts them.
    pub async fn govern(&self, rules: Vec<(Span, PlacementRules)>) -> KvResult<()> {
        self.0.must_lead()?.govern(&self.0, rules).await
    }

    /// Only the leader of the system range accepts them.
    pub async fn set_regions(&self, regions: Regions) -> KvResult<()> {
        self.0.must_lead()?.set_regions(&self.0, regions).await
    }

    /// What [`Placement::set_regions`] has last stored. Only the leader of the system range knows it.
    pub fn regions(&self) -> KvResult<Regions> {
        Ok(self.0.must_lead()?.regions())
    }

    /// The split keys that the rules require, each with the range that contains it.
    pub fn missing_splits(&self) -> Vec<(RangeId, Key)> {
        self.0.leading().map_or_else(Vec::new, |leading| leading.missing_splits())
    }

    /// The keys that ranges of several spans must split off because of the rules, each with its range.
    pub fn mixed_ranges(&self) -> Vec<(RangeId, SpanSet)> {
        self.0.leading().map_or_else(Vec::new, |leading| leading.mixed_ranges())
    }

    /// Serves a request to the leader of the system range.
    pub fn call(&self, from: NodeId, request: ClusterRequest) -> BoxFuture<'_, ClusterResponse> {
        Box::pin(async move { self.0.response(from, request).await })
    }
}

impl Shared {
    async fn response(self: &Arc<Self>, from: NodeId, request: ClusterRequest) -> ClusterResponse {
        match request {
            ClusterRequest::Timestamps { count }
            | ClusterRequest::TimestampsFor { count, .. }
            | ClusterRequest::RelayTimestamps { count }
                if count > TIMESTAMPS_MAX =>
            {
                Err(KvError::NotSupported { what: "so many timestamps at once".into() })
            }
            ClusterRequest::Timestamps { count } => self.issue_timestamps(count, &[from]).await,
            ClusterRequest::TimestampsFor { count, nodes } => self.issue_timestamps(count, &nodes).await,
            ClusterRequest::RelayTimestamps { count } => {
                self.timestamps.relay(from, count).await.map(ClusterReply::Timestamps)
            }
            ClusterRequest::AnnounceCatalogChange { txn } => self.oracle.announce(txn).map(|()| ClusterReply::Done),
            ClusterRequest::AllocateIds { kind, count } => {
                let first = self.must_lead()?.allocate(self, kind, count).await?;
                Ok(ClusterReply::Ids { first })
            }
            ClusterRequest::Join(request) => match self.leading() {
                Some(leading) => leading.join(self, request).await,
                // A seed node forwards a join to the leader.
                None if from == NodeId(0) => self.leader.ask(|| ClusterRequest::Join(request.clone())).await,
                None => Err(self.not_leader()),
            },
            ClusterRequest::Heartbeat(status) => self.heartbeat(&status, None).await,
            ClusterRequest::DeltaHeartbeat { status, members, usage } => {
                let mut reply = self.heartbeat(&status, usage).await?;
                if let ClusterReply::Heartbeat { nodes, sessions_over, .. } = &mut reply
                    && members == Some(members_digest(nodes, sessions_over, self.env.knobs().node_expiry))
                {
                    (*nodes, *sessions_over) = Default::default();
                }
                Ok(reply)
            }
            ClusterRequest::Locate { key } => {
                let (descriptor, leader) = self.must_lead()?.locate(&key)?;
                Ok(ClusterReply::Located { descriptor, leader })
            }
            ClusterRequest::ClusterState => match self.leading() {
                Some(leading) => self.confirmed_state(&leading).await.map(ClusterReply::ClusterState),
                // A node outside the cluster learns which other nodes it can ask.
                None if from == NodeId(0) => {
                    Ok(ClusterReply::ClusterState(ClusterState { nodes: self.peers.list(), ranges: Vec::new() }))
                }
                None => Err(self.not_leader()),
            },
            ClusterRequest::WaitsFor { edges } => {
                self.must_lead()?.report_waits(from, edges, self.env.now());
                Ok(ClusterReply::Done)
            }
            ClusterRequest::Work { reports } => {
                Ok(ClusterReply::Share(self.must_lead()?.note_work(self, from, reports)))
            }
            ClusterRequest::ListLoads => Ok(ClusterReply::Loads(self.must_lead()?.loads(self.env.now()))),
            ClusterRequest::Damaged { replicas } => {
                if self.must_lead()?.note_damaged(&replicas) {
                    self.update.notify_one();
                }
                Ok(ClusterReply::Done)
            }
            ClusterRequest::Locality { node, locality } => self.must_lead()?.set_locality(self, node, locality).await,
            ClusterRequest::Disk { node, free_bytes } => self.must_lead()?.note_disk(self, node, free_bytes),
            ClusterRequest::DiskReport(report) => self.must_lead()?.note_disk_report(self, &report),
            ClusterRequest::Protect { owner, at, ttl } => {
                self.must_lead()?.protect(self, Hold { owner, at: at.0, ..Hold::default() }, ttl).await
            }
            ClusterRequest::Retention(request) => self.must_lead()?.retention(self, *request).await,
            ClusterRequest::Unprotect { owner } => self.must_lead()?.unprotect(self, &owner).await,
            ClusterRequest::Protections => self.must_lead()?.protections(self).await,
            ClusterRequest::Violations => Ok(ClusterReply::Violations { ranges: self.must_lead()?.violations(self) }),
            ClusterRequest::LackingVoters => {
                Ok(ClusterReply::LackingVoters { ranges: self.must_lead()?.lacking_voters(self) })
            }
            ClusterRequest::LaggingVoters => {
                Ok(ClusterReply::LaggingVoters { voters: self.must_lead()?.lagging_voters() })
            }
            ClusterRequest::SetNodeMode { node, mode } => {
                let leading = self.must_lead()?;
                let reply = leading.set_mode(self, node, mode).await?;
                if mode == NodeMode::Active {
                    self.accept_new_sessions(&leading, node).await;
                }
                Ok(reply)
            }
            ClusterRequest::NodeModes => Ok(ClusterReply::NodeModes { modes: self.must_lead()?.modes(self) }),
            ClusterRequest::Move { range, manual_move } => self.take_manual_move(range, manual_move).await,
            ClusterRequest::WallClock => Ok(ClusterReply::WallClock { unix_ms: self.env.wall_ms() }),
            ClusterRequest::HandOverOracle { term } => {
                Ok(ClusterReply::OracleHandedOver { next: self.oracle.hand_over(term) })
            }
            ClusterRequest::PlacementLog => {
                Ok(ClusterReply::PlacementLog { lines: self.log.lock().iter().cloned().collect() })
            }
            _ => Err(KvError::NotSupported { what: "a request for the node itself".into() }),
        }
    }

    async fn issue_timestamps(&self, count: u32, recipients: &[NodeId]) -> ClusterResponse {
        let reply = self.oracle.timestamps(count).await?;
        let (mut last_timestamps, now) = (self.last_timestamps.lock(), self.env.now());
        for node in recipients {
            let last = last_timestamps.entry(*node).or_default();
            *last = (reply.first.max(last.0), now);
        }
        Ok(ClusterReply::Timestamps(reply))
    }

    async fn heartbeat(self: &Arc<Self>, status: &NodeStatus, usage: Option<NodeUsage>) -> ClusterResponse {
        let leading = self.must_lead()?;
        let reply = leading.heartbeat(self, status, usage).await?;
        self.notify_removed(status.node, leading.removed_replicas(status));
        Ok(reply)
    }

    /// The cluster's state, in which every node that is not live has been declared dead durably. Table locks skip such a node.
    async fn confirmed_state(&self, leading: &Leading) -> KvResult<ClusterState> {
        let now = self.env.now();
        self.expire_dead_nodes(leading, now).await?;
        self.range.confirm(leading.term()).await?;
        Ok(leading.cluster_state(now))
    }

    async fn take_manual_move(&self, range: RangeId, manual_move: ManualMove) -> ClusterResponse {
        let leading = self.must_lead()?;
        let is_of_replica = matches!(manual_move, ManualMove::Replica { .. });
        if let Some(decision) = leading.manual_move(self.env.now(), range, manual_move)? {
            // The caller must not mistake another range's routing error for one of the system range.
            self.carry_out(&leading, decision).await.map_err(|error| match error.is_routing() {
                true => KvError::Unavailable { range, why: error.to_string() },
                false => error,
            })?;
            if is_of_replica {
                // The system range is about to get another leader, which the caller must ask.
                return Err(KvError::NotLeader { range: SYSTEM_RANGE, leader: None });
            }
        }
        self.update.notify_one();
        Ok(ClusterReply::Done)
    }

    /// Waits for a mutex whose every holder writes to the log. See [`queue_briefly`].
    async fn queue_for<F: Future>(&self, awaited: &str, turn: F) -> KvResult<F::Output> {
        if env::sabotage("serve_abandoned_requests") {
            return Ok(turn.await);
        }
        queue_briefly(&self.env, SYSTEM_RANGE, awaited, turn).await
    }

    fn leading(&self) -> Option<Arc<Leading>> {
        self.leading.lock().clone()
    }

    fn must_lead(&self) -> KvResult<Arc<Leading>> {
        self.leading().ok_or_else(|| self.not_leader())
    }

    fn not_leader(&self) -> KvError {
        KvError::NotLeader { range: SYSTEM_RANGE, leader: self.range.leader_hint() }
    }

    async fn follow_leadership(self: Arc<Self>) {
        let (mut terms, mut stopping) = (self.range.term(), self.stopping.subscribe());
        let mut failures = 0;
        loop {
            let term = *terms.borrow_and_update();
            if self.leading().map(|leading| leading.term()) != term {
                self.end();
                if let Some(term) = term {
                    match self.begin(term).await {
                        Ok(()) => tracing::info!(term, "leads the system range"),
                        Err(error) => {
                            failures += 1;
                            self.begin_failed(term, failures, &error);
                            self.env.sleep(BEGIN_RETRY).await;
                            // The term may still be current, so a retry may succeed.
                            if *terms.borrow() == Some(term) && !*stopping.borrow() {
                                continue;
                            }
                        }
                    }
                }
            }
            failures = 0;
            let has_ended = tokio::select! {
                biased;
                _stopped = stopping.wait_for(|stopping| *stopping) => true,
                changed = terms.changed() => changed.is_err(),
            };
            if has_ended {
                self.end();
                return;
            }
        }
    }

    /// The cluster has no oracle while this node holds the leadership without serving.
    fn begin_failed(&self, term: u64, failures: u32, error: &KvError) {
        if failures == 1 {
            tracing::warn!(term, %error, "could not begin to lead the system range");
        } else if failures.is_multiple_of(BEGIN_ATTEMPTS) {
            let is_handing_over = self.range.resign();
            tracing::error!(term, %error, is_handing_over, "cannot lead the system range");
        }
    }

    /// The persisted cluster version, which decides the format of records.
    fn cluster_version(&self) -> KvResult<u32> {
        Ok(u32::try_from(self.range.number(crate::version::VERSION)?).unwrap_or(u32::MAX))
    }

    fn end(&self) {
        self.oracle.follow();
        if let Some(leading) = self.leading.lock().take() {
            tracing::info!(term = leading.term(), "no longer leads the system range");
            self.update.notify_one();
        }
    }

    async fn begin(self: &Arc<Self>, term: u64) -> KvResult<()> {
        crate::upgrade::to_floor(&*self.range, term).await?;
        // It may wait, which must not count towards the expiry of nodes. That starts when the registry is loaded.
        let floor = self.timestamp_floor(term).await?;
        let leading = Arc::new(Leading::load(term, &*self.range, &self.env, self.versions)?);
        leading.settle_version(self).await?;
        leading.persist_lost_nodes(self).await?;
        leading.register_self(self).await?;
        let time = self.starting_time().await?;
        self.oracle.lead(term, floor, time).await?;
        leading.inherit_gc_threshold(self)?;
        *self.leading.lock() = Some(leading.clone());
        let (shared, timed) = (self.clone(), leading.clone());
        self.env.spawn("placement clocks", async move { shared.follow_clocks(timed, time).await });
        let (shared, watched) = (self.clone(), leading.clone());
        self.env.spawn("placement leader", async move { shared.lead(leading).await });
        let shared = self.clone();
        self.env.spawn("placement watch", async move { shared.watch(watched).await });
        Ok(())
    }

    fn still_leads(&self, leading: &Arc<Leading>) -> bool {
        self.leading().is_some_and(|now| Arc::ptr_eq(&now, leading))
    }

    /// The urgent tasks, which must not wait for a replica move: deadlocks, the sessions of dead nodes, and draining.
    async fn watch(&self, leading: Arc<Leading>) {
        while self.still_leads(&leading) {
            self.break_deadlocks(&leading).await;
            if let Err(error) = self.expire_dead_nodes(&leading, self.env.now()).await {
                tracing::debug!(%error, "declaring nodes dead failed, and will be retried");
            }
            self.reject_new_sessions(&leading).await;
            self.env.sleep(leading::WATCH_INTERVAL).await;
        }
    }

    /// Plans and executes decisions until the term ends.
    async fn lead(&self, leading: Arc<Leading>) {
        let mut busy_until = self.env.now();
        while self.still_leads(&leading) {
            if let Err(error) = leading.settle_version(self).await {
                tracing::debug!(%error, "raising the cluster version failed, and will be retried");
            }
            if let Err(error) = leading.settle_members(self).await {
                tracing::debug!(%error, "persisting the members failed, and will be retried");
            }
            let began = self.env.now();
            let decisions = leading.plan(self);
            if !decisions.is_empty() {
                busy_until = began + 2 * PAUSE_MAX;
            }
            let in_vain = if began >= busy_until { self.env.now().since(began) } else { Duration::ZERO };
            let rest = (in_vain * PAUSE_FACTOR).min(PAUSE_MAX).max(self.env.knobs().node_heartbeat);
            futures::future::join_all(decisions.into_iter().map(|decision| self.carry_out(&leading, decision))).await;
            let _news = self.env.timeout(rest, self.update.notified()).await;
        }
    }

    /// Ends the sessions of nodes whose heartbeats had expired by `now`, up to a fresh timestamp.
    async fn expire_dead_nodes(&self, leading: &Leading, now: Mono) -> KvResult<()> {
        let last_timestamps = self.last_timestamps.lock().clone();
        let dead = leading.newly_dead(&last_timestamps, now);
        if !dead.is_empty() {
            let before = self.oracle.timestamps(1).await?.first;
            tracing::warn!(?dead, "node heartbeats have expired: ending their sessions");
            leading.bury(&dead, before, now);
        }
        leading.persist_deaths(self).await
    }

    /// Returns false if the same decision for this range has just been executed or has just failed.
    fn remember(&self, range: RangeId, action: String, why: String, failure: Option<String>) -> bool {
        let mut log = self.log.lock();
        let last = log.iter().rev().find(|last| last.range == range);
        if last.is_some_and(|last| last.action == action && last.why == why && last.failure == failure) {
            return false;
        }
        if log.len() == LOG_LENGTH {
            log.pop_front();
        }
        log.push_back(PlacementLine { wall_ms: self.env.wall_ms(), node: self.node, range, action, why, failure });
        true
    }
}

impl std::fmt::Debug for Placement {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "Placement({:?})", self.0.leader)
    }
}
