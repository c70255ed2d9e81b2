//! The public interface to all replicas of one node.
//!
//! A [`Store`] opens the replicas on disk, runs the log loop and serves requests. It reaches the rest of the cluster
//! through [`rpc::Network`] for messages between replicas, and through [`ClusterAccess`] for routed requests and timestamps.

mod maintenance;
mod metadata;
mod orphaned_locks;
mod recovery_point;
mod watchdog;

use std::any::Any;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::Duration;

use env::Mono;
use futures::future::join_all;
use keyspace::{Epoch, Key, NodeId, RangeId, ReplicaId, Timestamp, TxnId};
use rpc::cluster::{ReplicaStatus, WaitEdge};
use rpc::disks::DiskSpeed;
use rpc::local::{
    CommitPart, Freshness, LocalGets, LocalPage, LocalRanges, LocalScan, LocalValue, RowVisitor, ValueVisitor,
};
use rpc::range::{
    Allocation, GetRequest, LockMode, RangeDescriptor, RangeRequest, RangeResponse, ReadReply, ReadRequest,
    ReplicaRole, SequenceRequest,
};
use rpc::{BoxFuture, KvError, KvResult, LinkHealth, RaftEnvelope};
use tokio::sync::oneshot;

use crate::evaluate::sequence::write_back_all;
use crate::evaluate::{engine_error, local};
use crate::format::merging::Merging;
use crate::format::state::{Applied, INITIAL_INDEX, INITIAL_TERM, Identity, Members};
use crate::input::{Input, RaftInput};
use crate::log_loop::{LogLoop, waiting_identity};
use crate::peer_message::{carries_data, is_between_nodes, is_raft};
use crate::replica::leadership::LeaderView;
use crate::replica::{Replica, StatusMark};
use crate::shared::{ClusterAccess, Shared, StoreConfig, stopping};
use crate::status_index::StatusEntry;
pub use metadata::KeyView;
pub use recovery_point::RecoveryRound;

/// A replica's leadership and lease.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LeaseView {
    pub range: RangeId,
    /// The term in which it was elected and, as far as it knows, leads.
    pub elected_in: Option<u64>,
    /// The term and the end of its lease.
    pub lease: Option<(u64, Mono)>,
}

/// The replicas of one node. Cheap to clone.
#[derive(Clone)]
pub struct Store {
    shared: Arc<Shared>,
}

impl Store {
    /// Opens the replicas on disk and starts the loop that drives them.
    ///
    /// # Errors
    /// The disk fails or is unreadable. A single damaged replica does not fail the store: see [`Store::defects`].
    pub fn open(config: StoreConfig) -> storage::Result<Store> {
        let (shared, inputs) = Shared::new(config)?;
        let mut log_loop = LogLoop::new(shared.clone(), inputs);
        log_loop.start()?;
        shared.env.spawn_thread("disk watchdog", watchdog::detect_stalls(Arc::downgrade(&shared)));
        shared.env.spawn("disk room", watchdog::track_free_space(Arc::downgrade(&shared)));
        shared.env.spawn("orphaned locks", orphaned_locks::sweep(Arc::downgrade(&shared)));
        shared.env.spawn_thread("log loop", log_loop.run());
        Ok(Store { shared })
    }

    /// Connects the store to the rest of the cluster. No range is served before that.
    pub fn connect(&self, cluster: Arc<dyn ClusterAccess>) {
        let first = self.shared.cluster.set(cluster).is_ok();
        assert!(first, "a store is connected once");
    }

    // ---- requests ----

    /// Serves a request from the node `from`.
    pub async fn handle(&self, from: NodeId, request: RangeRequest) -> RangeResponse {
        crate::evaluate::handle(&self.shared, from, request).await
    }

    /// Queues messages from other replicas. Does not block.
    pub fn raft(&self, mut envelopes: Vec<RaftEnvelope>) {
        for envelope in envelopes.extract_if(.., |envelope| is_between_nodes(&envelope.message)) {
            self.shared.receive_from_node(envelope);
        }
        if envelopes.is_empty() {
            return;
        }
        if !self.shared.inflow.admit(&envelopes) {
            self.shared.metrics.messages_dropped.inc_by(envelopes.len() as u64);
            return;
        }
        // A mixed batch stays whole, so that its messages keep their order.
        let _stopped = self.shared.send(match envelopes.iter().all(|envelope| is_raft(&envelope.message)) {
            true => Input::Raft(RaftInput::Messages(envelopes)),
            false => Input::Messages(envelopes),
        });
    }

    /// See [`rpc::Service::raft_capacity`].
    pub fn raft_capacity(&self, envelopes: &[RaftEnvelope]) -> Option<BoxFuture<'_, ()>> {
        let inflow = &self.shared.inflow;
        if inflow.is_full() && envelopes.iter().any(|envelope| carries_data(&envelope.message)) {
            return Some(Box::pin(inflow.until_not_full()));
        }
        None
    }

    /// The transport reports that appends to `node` are being lost, or get through again. Does not block.
    pub fn raft_link_changed(&self, node: NodeId, health: LinkHealth) {
        let _stopped = self.shared.inbox.send(Input::LinkChanged { node, health });
    }

    /// Raises the cluster version that gates the formats of log entries and messages. It must be durable already.
    pub fn learn_cluster_version(&self, version: u32) {
        self.shared.learn_cluster_version(version);
    }

    pub fn cluster_version(&self) -> u32 {
        self.shared.cluster_version()
    }

    /// The number of replicas here that have not caught up with a leader since this node started or was cut off.
    pub fn replicas_catching_up(&self) -> usize {
        self.shared.replicas_catching_up.load(Ordering::Relaxed)
    }

    /// True while the replicas make progress with the logs that they had at the start, and for the time of some elections after.
    pub fn is_replaying(&self) -> bool {
        let env = &self.shared.env;
        self.shared.replayed_at.lock().is_some_and(|at| env.now().since(at) < env.knobs().range_unavailable / 2)
    }

    /// The number of syncs of the Raft log, and their time in microseconds.
    pub fn sync_totals(&self) -> (u64, u64) {
        self.shared.metrics.sync_totals()
    }

    /// The free bytes on this node's disk, if it is low.
    pub fn low_disk(&self) -> Option<u64> {
        self.shared.disk_space.low()
    }

    /// Flushes the engine, truncates the logs past unresponsive followers, and frees the space of those logs and of deleted spans.
    /// A node does the same by itself when its disk becomes low.
    pub async fn reclaim_disk_space(&self) -> KvResult<()> {
        let (waiter, truncated) = oneshot::channel();
        self.shared.send(Input::FreeLogs(waiter))?;
        truncated.await.map_err(|_| stopping())?;
        let engine = self.shared.engine.clone();
        self.shared.env.blocking(move || engine.reclaim(storage::Effort::Full)).await.map_err(engine_error)
    }

    /// Sets the nodes whose disks are low, as reported by the leader of the system range.
    pub fn learn_low_disks(&self, nodes: BTreeSet<NodeId>) {
        self.shared.disk_space.learn(nodes);
    }

    /// How long writes have waited for the disk since the last call.
    pub fn take_disk_speed(&self) -> DiskSpeed {
        self.shared.disk_speed.take_reading(self.shared.env.now())
    }

    /// Sets the nodes that are slow, as reported by the leader of the system range.
    pub fn learn_slow_nodes(&self, nodes: BTreeSet<NodeId>) {
        self.shared.disk_speed.learn(nodes);
    }

    /// Sets the nodes that are unresponsive, as reported by the leader of the system range.
    pub fn learn_silent(&self, nodes: BTreeSet<NodeId>) {
        self.shared.disk_space.learn_silent(nodes);
    }

    /// The nodes that an offline recovery has excluded, whose messages are ignored.
    pub fn lost_nodes(&self) -> &BTreeSet<NodeId> {
        &self.shared.lost_nodes
    }

    // ---- replicas ----

    /// True if the store has no replica.
    pub fn is_empty(&self) -> bool {
        self.shared.all_replicas().is_empty()
    }

    /// Creates the first ranges of a cluster on this node, which must be among the replicas of each.
    pub async fn bootstrap(&self, ranges: Vec<RangeDescriptor>) -> KvResult<()> {
        for descriptor in ranges {
            let us = descriptor.replicas.iter().find(|replica| replica.node == self.shared.node);
            let replica = us.expect("a first range has a replica on the node that creates it").replica;
            let with_role = |role| {
                let mut ids: Vec<u64> = descriptor
                    .replicas
                    .iter()
                    .filter(|replica| replica.role == role)
                    .map(|replica| replica.replica.0)
                    .collect();
                ids.sort_unstable();
                ids
            };
            let members = Members {
                voters: with_role(ReplicaRole::Voter),
                learners: with_role(ReplicaRole::Learner),
                ..Members::default()
            };
            let identity = Identity { replica, descriptor, members, gc_threshold: Timestamp::ZERO, merging: None };
            let applied = Applied { index: INITIAL_INDEX, term: INITIAL_TERM, ..Applied::default() };
            self.create(identity, applied).await?;
        }
        Ok(())
    }

    /// Creates an uninitialized replica. It is idempotent.
    ///
    /// # Errors
    /// `Refused` if `range` does not list the replica, which would then conclude from its peers that it was removed.
    pub async fn create_replica(&self, range: RangeDescriptor, replica: ReplicaId) -> KvResult<()> {
        if !range.replicas.iter().any(|known| known.replica == replica) {
            return Err(KvError::Refused { why: format!("{replica} is no replica of {}", range.id) });
        }
        self.create(waiting_identity(&range, replica), Applied::default()).await
    }

    /// Reports a later descriptor that does not list a local replica. The replica is destroyed once its range can spare it.
    pub fn learn_removal(&self, replica: ReplicaId, descriptor: RangeDescriptor) {
        let _stopped = self.shared.send(Input::Removed { replica, descriptor });
    }

    async fn create(&self, identity: Identity, applied: Applied) -> KvResult<()> {
        let (reply, created) = oneshot::channel();
        self.shared.send(Input::Create { identity, applied, reply })?;
        created.await.unwrap_or_else(|_| Err(stopping()))
    }

    /// All replicas, in the order of their ranges.
    pub fn statuses(&self) -> Vec<ReplicaStatus> {
        self.replicas(|_| true).iter().map(|replica| replica.status()).collect()
    }

    /// The replicas that are leaders.
    pub fn leading(&self) -> Vec<ReplicaStatus> {
        self.replicas(|entry| entry.mark.leads).iter().map(|replica| replica.status()).collect()
    }

    pub fn status(&self, range: RangeId) -> Option<ReplicaStatus> {
        Some(self.shared.replica(range)?.status())
    }

    /// The applied index of the local replica.
    pub fn applied(&self, range: RangeId) -> Option<u64> {
        Some(self.shared.replica(range)?.applied())
    }

    /// True if the range has a local replica that neither waits for its first snapshot nor installs one.
    pub fn has_state(&self, range: RangeId) -> bool {
        self.shared.replica(range).is_some_and(|replica| replica.has_state())
    }

    /// A cheap fingerprint of each replica's status, which changes whenever the status does.
    pub fn marks(&self) -> Vec<(RangeId, StatusMark)> {
        let entries = self.shared.statuses.entries(|range| self.shared.replica(range));
        entries.iter().map(|(range, entry)| (*range, entry.mark.clone())).collect()
    }

    fn replicas(&self, counts: impl Fn(&StatusEntry) -> bool) -> Vec<Arc<Replica>> {
        let entries = self.shared.statuses.entries(|range| self.shared.replica(range));
        entries.iter().filter(|(_, entry)| counts(entry)).filter_map(|(range, _)| self.shared.replica(*range)).collect()
    }

    /// The quarantined replicas, each with the reason.
    pub fn defects(&self) -> Vec<(RangeId, ReplicaId, String)> {
        let replicas = self.replicas(|entry| entry.has_defect);
        replicas.iter().filter_map(|replica| Some((replica.range, replica.id, replica.defect()?))).collect()
    }

    /// The ranges that have a replica here, by their first keys, each with its leader as far as it is known.
    pub fn local_descriptors(&self) -> Vec<(RangeDescriptor, Option<NodeId>)> {
        let replicas = self.shared.replicas_by_key();
        replicas.iter().map(|replica| ((*replica.descriptor()).clone(), replica.leader())).collect()
    }

    /// The range here that holds `key`, and its leader as far as it is known.
    pub fn lookup(&self, key: &Key) -> Option<(Arc<RangeDescriptor>, Option<NodeId>)> {
        let replica = self.shared.replica_of(key)?;
        // A frozen range may have been subsumed on other nodes.
        let leader = if replica.is_frozen() { None } else { replica.leader() };
        Some((replica.descriptor(), leader))
    }

    /// The merges in progress of ranges that are led here.
    pub fn merging(&self) -> Vec<(RangeDescriptor, Merging)> {
        let replicas = self.shared.all_replicas();
        let merging = replicas.iter().filter_map(|replica| Some((replica, replica.merging()?)));
        let led = merging.filter(|(replica, _)| replica.leads());
        led.map(|(replica, merging)| ((*replica.descriptor()).clone(), merging)).collect()
    }

    /// How long a range that is led here has been idle.
    pub fn quiet_for(&self, range: RangeId) -> Duration {
        let now = self.shared.env.now();
        self.shared.replica(range).map_or(Duration::ZERO, |replica| replica.load.quiet_for(now))
    }

    // ---- leadership ----

    /// Says whether other regions read their own replicas. Leaders then tell their followers of each commit at once.
    pub fn set_has_far_readers(&self, has_far_readers: bool) {
        self.shared.has_far_readers.store(has_far_readers, Ordering::Relaxed);
    }

    /// The leadership of a range as its local replica sees it. `None` without a local replica.
    pub fn leader_view(&self, range: RangeId) -> Option<LeaderView> {
        Some(self.shared.replica(range)?.leadership.view())
    }

    /// True if this node leads `range` in `term` right now, as its sole voter or under a lease.
    pub fn leads_for_certain(&self, range: RangeId, term: u64) -> bool {
        let Some(replica) = self.shared.replica(range) else { return false };
        let is_sole = replica.leadership.ticket().is_some_and(|ticket| ticket.term == term && ticket.sole_voter);
        is_sole || replica.leadership.is_leased_in(term, || self.shared.env.lease_time())
    }

    /// The leases of all local replicas, including expired ones, for monitoring. They end on this node's monotonic clock.
    pub fn leases(&self) -> Vec<LeaseView> {
        let replicas = self.shared.all_replicas();
        let mut leases: Vec<LeaseView> = replicas
            .iter()
            .map(|replica| LeaseView {
                range: replica.range,
                elected_in: Some(replica.leadership.view()).filter(|view| view.elected).map(|view| view.term),
                lease: replica.leadership.lease().map(|(term, end)| (term, end.mono)),
            })
            .collect();
        leases.sort_unstable_by_key(|view| view.range);
        leases
    }

    /// True if this node leads `range` in `term` at some moment after this call began. Without a lease a quorum is
    /// asked. The oracle calls this before it issues a batch of timestamps.
    pub async fn confirm_leadership(&self, range: RangeId, term: u64) -> bool {
        if self.leads_for_certain(range, term) {
            return true;
        }
        let (reply, confirmed) = oneshot::channel();
        if self.shared.inbox.send(Input::Raft(RaftInput::Confirm { range, term, reply })).is_err() {
            return false;
        }
        confirmed.await.unwrap_or(false)
    }

    /// Begins to transfer the leadership of `range` to a random voter that has caught up. False if there is none.
    pub fn resign(&self, range: RangeId) -> bool {
        let Some(status) = self.status(range) else { return false };
        let voters = status.descriptor.replicas.iter().filter(|other| other.role == ReplicaRole::Voter);
        let ready: Vec<ReplicaId> =
            voters.map(|voter| voter.replica).filter(|id| status.caught_up.contains(id)).collect();
        let chosen = ready.get(self.shared.env.random_below(ready.len() as u64) as usize);
        chosen.is_some_and(|to| self.shared.send(Input::Transfer { range, to: *to }).is_ok())
    }

    // ---- locks ----

    /// The locks of all ranges that are led here, each with its key and its holder.
    pub fn held_locks(&self) -> Vec<(Key, TxnId, LockMode)> {
        self.shared.all_replicas().iter().flat_map(|replica| replica.locks.held()).collect()
    }

    /// Edges of the waits-for graph of this node, for the detection of deadlocks across nodes.
    pub fn wait_edges(&self) -> Vec<WaitEdge> {
        self.shared.deadlocks.edges()
    }

    /// Those of the earlier reported `edges` that still exist.
    pub fn standing_waits(&self, edges: &[WaitEdge]) -> Vec<WaitEdge> {
        let now: BTreeSet<WaitEdge> = self.wait_edges().into_iter().collect();
        edges.iter().filter(|edge| now.contains(edge)).cloned().collect()
    }

    /// Adds a waits-for edge between two transactions of one session. It exists as long as the returned future, which
    /// resolves to the cycle if this wait is chosen as a deadlock victim.
    pub fn link(&self, waiter: TxnId, holder: TxnId) -> BoxFuture<'static, Vec<TxnId>> {
        let wait = self.shared.deadlocks.wait_for(keyspace::SYSTEM_RANGE, waiter, holder, None);
        Box::pin(async move {
            let error = match wait {
                Ok(mut wait) => wait.broken().await,
                Err(error) => error,
            };
            match error {
                KvError::Deadlock { cycle } => cycle,
                _ => std::future::pending().await,
            }
        })
    }

    /// Like [`Store::link`] for an edge that may be outdated. A cycle removes the edge and completes the future, and has no victim.
    pub fn soft_link(&self, waiter: TxnId, holder: TxnId) -> BoxFuture<'static, ()> {
        self.shared.deadlocks.wait_softly(keyspace::SYSTEM_RANGE, waiter, holder)
    }

    /// See [`ClusterRequest::BypassQueue`](rpc::cluster::ClusterRequest::BypassQueue).
    pub fn hard_edge_or_bypass(&self, edge: WaitEdge, cycle: &[TxnId]) -> Option<WaitEdge> {
        self.shared.deadlocks.hard_edge_or_bypass(edge, cycle)
    }

    /// Aborts this wait of `txn` as a deadlock victim, if it still exists.
    pub fn break_wait(&self, txn: TxnId, wait: u64, cycle: Vec<TxnId>) -> bool {
        self.shared.deadlocks.break_wait(txn, wait, cycle)
    }

    /// Releases the locks of the sessions on `node` that began before `before`, after the node died or restarted. A
    /// transaction that is still running then fails validation.
    pub fn end_sessions(&self, node: NodeId, before: Timestamp) {
        for replica in self.shared.all_replicas() {
            replica.locks.end_session(node, before);
        }
    }

    // ---- shutdown ----

    /// Transfers the leadership of all ranges to other voters that have caught up, so that stopping this node causes no
    /// election. It returns when that is done or `limit` has passed, with the count of replicated ranges that are still
    /// led here.
    pub async fn transfer_leaders(&self, limit: Duration) -> usize {
        let env = self.shared.env.clone();
        let deadline = env.now() + limit;
        let led = self.leading().into_iter().filter_map(|status| self.shared.replica(status.descriptor.id));
        let led: Vec<Arc<Replica>> = led.collect();
        join_all(led.iter().map(|replica| write_back_all(&self.shared, replica))).await;
        let _stopped = self.shared.send(Input::Leave);
        // Other leaders learn of it from the response to their next heartbeat. Until then they may transfer leadership
        // to this node.
        let is_alone = self.replicas(|_| true).iter().all(|replica| replica.descriptor().replicas.len() <= 1);
        let ticks = if is_alone { 0 } else { env.knobs().heartbeat_ticks as u32 + 1 };
        let known_at = env.now() + env.knobs().raft_tick * ticks;
        loop {
            let left = self.ask_others_to_lead();
            if left == 0 && env.now() >= known_at || env.now() >= deadline {
                return left;
            }
            env.sleep(TRANSFER_RETRY).await;
        }
    }

    fn ask_others_to_lead(&self) -> usize {
        let (mut left, mut given) = (0, BTreeMap::<NodeId, usize>::new());
        for status in self.leading() {
            let others = status
                .descriptor
                .replicas
                .iter()
                .filter(|other| other.replica != status.replica && other.role == ReplicaRole::Voter);
            left += usize::from(others.clone().next().is_some());
            let ready = others.filter(|other| status.caught_up.contains(&other.replica));
            let is_unfit = |node| self.shared.disk_space.is_low(node) || self.shared.disk_speed.is_slow(node);
            if let Some(to) = ready.min_by_key(|other| (is_unfit(other.node), given.get(&other.node))) {
                *given.entry(to.node).or_default() += 1;
                let _stopped = self.shared.send(Input::Transfer { range: status.descriptor.id, to: to.replica });
            }
        }
        left
    }

    /// Flushes everything and ends the log loop. Requests in progress fail.
    pub async fn stop(&self) {
        let (reply, stopped) = oneshot::channel();
        if self.shared.inbox.send(Input::Stop(reply)).is_ok() {
            let _it_ended_by_itself = stopped.await;
        }
    }
}

impl LocalRanges for Store {
    fn get(&self, range: RangeId, epoch: Epoch, get: &GetRequest) -> Option<LocalValue> {
        local::get(&self.shared, range, epoch, get)
    }

    fn allocate(&self, range: RangeId, epoch: Epoch, wanted: &SequenceRequest) -> Option<Allocation> {
        local::allocate(&self.shared, range, epoch, wanted)
    }

    fn scan(&self, range: RangeId, epoch: Epoch, scan: LocalScan<'_>, visit: RowVisitor<'_>) -> Option<LocalPage> {
        local::scan(&self.shared, range, epoch, scan, visit)
    }

    fn scan_blocks(&self, range: RangeId, epoch: Epoch, scan: LocalScan<'_>, page: &mut dyn Any) -> Option<LocalPage> {
        local::scan_blocks(&self.shared, range, epoch, scan, page.downcast_mut()?)
    }

    fn catch_up(&self, range: RangeId, index: u64) -> BoxFuture<'_, bool> {
        Box::pin(local::catch_up(&self.shared, range, index))
    }

    fn scan_fenced(
        &self,
        range: RangeId,
        epoch: Epoch,
        index: u64,
        scan: LocalScan<'_>,
        page: &mut dyn Any,
    ) -> Option<LocalPage> {
        local::scan_fenced(&self.shared, range, epoch, index, scan, page.downcast_mut()?)
    }

    fn get_many(&self, range: RangeId, epoch: Epoch, gets: LocalGets<'_>, visit: ValueVisitor<'_>) -> Option<usize> {
        local::get_many(&self.shared, range, epoch, gets, visit)
    }

    fn read_replica(&self, read: ReadRequest, freshness: Freshness) -> BoxFuture<'_, KvResult<ReadReply>> {
        Box::pin(local::read_replica(&self.shared, read, freshness))
    }

    fn commit<'a>(&'a self, parts: &'a [CommitPart]) -> BoxFuture<'a, KvResult<Timestamp>> {
        Box::pin(local::commit(&self.shared, parts))
    }
}

const TRANSFER_RETRY: Duration = Duration::from_millis(100);
