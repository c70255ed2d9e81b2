//! The state of the system range's leader in one term.

mod disks;
mod retention;
mod rules;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use env::sync::Mutex;
use env::{Env, Mono};
use keyspace::{Key, Locality, NodeId, PlacementRules, RangeId, ReplicaId, SYSTEM_RANGE, Span, SpanSet, Timestamp};
use rpc::cluster::{
    ClusterReply, ClusterResponse, ClusterState, IDS_PER_REQUEST_MAX, IdKind, JoinRequest, ManualMove, NodeInfo,
    NodeMode, NodeModeStatus, NodeStatus, Versions, WaitEdge,
};
use rpc::codec::{self, Wire};
use rpc::load::{ClusterLoads, NodeShare, NodeUsage, WorkReport};
use rpc::range::{RangeDescriptor, ReplicaDescriptor, ReplicaRole};
use rpc::{KvError, KvResult};

use super::Shared;
use crate::backoff::TransferBackoff;
use crate::directory::{Entry, RANGES};
use crate::ids::Allocated;
use crate::knobs;
use crate::loads::Loads;
use crate::protections::Protections;
use crate::registry::{DEATHS, LOCALITIES, LOST_NODES, LastTimestamps, NODE_MODES, NODES, NodeUpdate};
use crate::replicas::{
    Alignments, Moves, Regions, first_rules, lacking_voters, node_loads, rules_for, violations, why_it_stays,
};
use crate::slow_nodes::SlowNodes;
use crate::usage::Usages;
use crate::version::{self, VERSION};
use crate::{
    Action, Cycle, Deadlocks, Decision, Directory, Ids, Limits, Registry, Situation, SystemRange, plan, recovery,
};

/// The interval between two checks for distributed deadlocks and dead nodes.
pub const WATCH_INTERVAL: Duration = Duration::from_millis(500);

/// How long a manual placement is exempt from balancing, and how long a manual move may take.
const MANUAL_PLACEMENT_TIME: Duration = Duration::from_secs(600);

/// `Knobs::range_load_max`, in keys per second, divided by this is [`Limits::load_floor`].
const LOAD_FLOOR_DIVISOR: u64 = 5;

pub struct Leading {
    term: u64,
    state: Mutex<State>,
    /// Serializes the changes of metadata keys, so that a later write includes the earlier ones.
    changing: tokio::sync::Mutex<()>,
    /// Held while a block of ids is reserved, which the waiting requests then share.
    reserving_ids: tokio::sync::Mutex<()>,
    /// Serializes the orders to refuse and to accept sessions, so that an earlier one does not arrive after a later one.
    pub session_orders: tokio::sync::Mutex<()>,
}

struct State {
    ids: Ids,
    registry: Registry,
    slow_nodes: SlowNodes,
    transfers: TransferBackoff,
    directory: Directory,
    /// The ranges whose newest descriptor is not persisted yet.
    unsaved: BTreeSet<RangeId>,
    loads: Loads,
    usages: Usages,
    moves: Moves,
    deadlocks: Deadlocks,
    protections: Protections,
    /// The timestamp up to which history has expired, fixed at the first attempt to store it.
    fixed_expiry: Option<Timestamp>,
    /// The replica moves that operators have requested, each with its start time. They are not persisted.
    manual_moves: BTreeMap<RangeId, (NodeId, NodeId, Mono)>,
    /// The ranges that an operator has placed, each with the time.
    pinned: BTreeMap<RangeId, Mono>,
    alignments: Alignments,
    /// In key order.
    rules: Vec<(Span, PlacementRules)>,
    regions: Regions,
    /// The open sessions of the nodes that reject new ones.
    sessions: BTreeMap<NodeId, u64>,
    /// The cluster version, which may not be persisted yet. A build that does not support it cannot join.
    version: u32,
}

impl State {
    /// True for a decommissioned node that is silent and has no replicas.
    fn has_left(&self, node: NodeId, now: Mono) -> bool {
        let holds = |entry: &Entry| entry.descriptor.replicas.iter().any(|replica| replica.node == node);
        self.registry.effective_modes(now).get(&node) == Some(&NodeMode::Decommissioning)
            && !self.registry.list(now).iter().any(|info| info.node == node && info.live)
            && !self.directory.entries().any(holds)
    }

    fn check_version(&self, build: Versions) -> KvResult<()> {
        version::check(build, self.version).map_err(|why| KvError::Refused { why })
    }

    /// Calls `planner` with the inputs of a plan.
    fn situation<T>(&self, shared: &Shared, planner: impl FnOnce(&Situation<'_>) -> T) -> T {
        let of_operators = self.manual_moves.iter().map(|(range, (from, to, _))| (*range, (*from, *to)));
        let aligning = self.alignments.moves(&self.directory, &self.registry.localities());
        let manual_moves = aligning.into_iter().chain(of_operators).collect();
        let pinned: BTreeSet<RangeId> = self.pinned.keys().copied().chain(self.alignments.ranges()).collect();
        let floor_share = if self.usages.is_busy() { knobs::SATURATED_FLOOR_SHARE.get() } else { 1.0 };
        let load_floor = (floor_share * (shared.env.knobs().range_load_max.get() / LOAD_FLOOR_DIVISOR) as f64) as u64;
        planner(&Situation {
            nodes: &self.registry.list(shared.env.now()),
            modes: &self.registry.effective_modes(shared.env.now()),
            localities: &self.registry.localities(),
            low_disks: &self.registry.low_disks(shared.env.now()).into_keys().collect(),
            slow: &self.slow(shared.env.now()),
            penalised: &self.slow_nodes.penalised(shared.env.now()),
            unheard: &self.registry.unheard(),
            rules: &self.rules,
            regions: &self.regions,
            directory: &self.directory,
            loads: &self.loads.current(&self.directory, shared.env.now()),
            usages: &self.usages,
            repair_after: shared.env.knobs().repair_after,
            moves: &self.moves,
            manual_moves: &manual_moves,
            pinned: &pinned,
            // A new leader learns of some ranges later than of others.
            may_balance: self.registry.have_all_reported(shared.env.now())
                && !self.directory.awaits_leaders(shared.env.now()),
            limits: Limits { load_floor, ..Limits::default() },
        })
    }

    /// Forgets manual moves that have finished or timed out, and expired manual placements.
    fn tidy(&mut self, now: Mono) {
        self.alignments.expire(now);
        let State { manual_moves, pinned, directory, .. } = self;
        manual_moves.retain(|range, (from, to, since)| {
            let votes = |node: NodeId| {
                let Some(entry) = directory.get(*range) else { return false };
                let mut voters = entry.descriptor.replicas.iter().filter(|replica| replica.role == ReplicaRole::Voter);
                voters.any(|replica| replica.node == node)
            };
            let is_true = votes(*to) && !votes(*from);
            if is_true {
                pinned.insert(*range, now);
            }
            !is_true && now.since(*since) < MANUAL_PLACEMENT_TIME
        });
        pinned.retain(|_, since| now.since(*since) < MANUAL_PLACEMENT_TIME);
    }
}

fn corrupt(error: codec::DecodeError) -> KvError {
    KvError::Corrupt { what: format!("the system range's metadata: {error}") }
}

impl Leading {
    pub fn load(term: u64, range: &dyn SystemRange, env: &Env, build: Versions) -> KvResult<Leading> {
        let ids = Ids::load(|kind| range.number(Ids::metadata(kind)))?;
        let mut registry =
            Registry::load(range.metadata(NODES)?, env.knobs().node_expiry, env.now()).map_err(corrupt)?;
        if let Some(modes) = range.metadata(NODE_MODES)? {
            registry.load_modes(modes).map_err(corrupt)?;
        }
        if let Some(localities) = range.metadata(LOCALITIES)? {
            registry.load_localities(localities).map_err(corrupt)?;
        }
        if let Some(lost_nodes) = range.metadata(LOST_NODES)? {
            registry.load_lost_nodes(lost_nodes).map_err(corrupt)?;
        }
        if let Some(deaths) = range.metadata(DEATHS)? {
            registry.note_persisted_deaths(codec::decode_record(deaths).map_err(corrupt)?);
        }
        registry.mark_lost(range.lost_nodes());
        let mut directory = Directory::default();
        for (_, descriptor) in range.metadata_entries(RANGES)? {
            directory.load(descriptor).map_err(corrupt)?;
        }
        let version = match range.number(VERSION)? {
            // This node has just created the cluster.
            0 => {
                let limit = u32::try_from(env.knobs().cluster_version_max.get()).unwrap_or(u32::MAX);
                version::offer(build, build.min, Some(limit)).max
            }
            version => u32::try_from(version).unwrap_or(u32::MAX),
        };
        version::check(build, version).map_err(|why| KvError::Refused { why })?;
        let state = State {
            ids,
            registry,
            slow_nodes: SlowNodes::default(),
            transfers: TransferBackoff::default(),
            directory,
            unsaved: BTreeSet::new(),
            loads: Loads::default(),
            usages: Usages::default(),
            moves: Moves::default(),
            deadlocks: Deadlocks::default(),
            protections: retention::load(range)?,
            fixed_expiry: None,
            manual_moves: BTreeMap::new(),
            pinned: BTreeMap::new(),
            alignments: Alignments::default(),
            rules: rules::load_rules(range)?,
            regions: rules::load_regions(range)?,
            sessions: BTreeMap::new(),
            version,
        };
        Ok(Leading {
            term,
            state: Mutex::new(state),
            changing: tokio::sync::Mutex::new(()),
            reserving_ids: tokio::sync::Mutex::new(()),
            session_orders: tokio::sync::Mutex::new(()),
        })
    }

    pub fn term(&self) -> u64 {
        self.term
    }

    pub async fn allocate(&self, shared: &Shared, kind: IdKind, count: u32) -> KvResult<u64> {
        if count > IDS_PER_REQUEST_MAX {
            return Err(KvError::NotSupported { what: "so many ids at once".into() });
        }
        if let Allocated::First(first) = self.state.lock().ids.allocate(kind, count) {
            return Ok(first);
        }
        let _turn = shared.queue_for("a block of ids", self.reserving_ids.lock()).await?;
        loop {
            let bound = match self.state.lock().ids.allocate(kind, count) {
                Allocated::First(first) => return Ok(first),
                Allocated::Exhausted { bound } => bound,
            };
            shared.range.raise(self.term, Ids::metadata(kind), bound).await?;
            self.state.lock().ids.bound_persisted(kind, bound);
        }
    }

    /// Raises the cluster version to the highest one that all members support.
    pub async fn settle_version(&self, shared: &Shared) -> KvResult<()> {
        let version = {
            let (mut state, now) = (self.state.lock(), shared.env.now());
            let common = state.registry.common_version(|node| state.has_left(node, now));
            state.version = state.version.max(common.unwrap_or_default());
            state.version
        };
        if shared.range.number(VERSION)? < u64::from(version) {
            shared.range.raise(self.term, VERSION, u64::from(version)).await?;
            tracing::info!(version, "the cluster works at a new version");
        }
        Ok(())
    }

    /// Persists the members if they have changed. A write can fail within a term, during a membership change or leader
    /// transfer.
    pub async fn settle_members(&self, shared: &Shared) -> KvResult<()> {
        self.state.lock().registry.note_silences(shared.env.knobs().repair_after, shared.env.now());
        self.persist_registry(shared).await?;
        self.persist_modes(shared).await
    }

    /// Persists the nodes that an offline recovery has excluded, for later leaders.
    pub async fn persist_lost_nodes(&self, shared: &Shared) -> KvResult<()> {
        let cluster_version = shared.cluster_version()?;
        let lost_nodes = self.state.lock().registry.encode_lost_nodes(cluster_version);
        let Some(lost_nodes) = lost_nodes else { return Ok(()) };
        if shared.range.metadata(LOST_NODES)?.as_ref() == Some(&lost_nodes) {
            return Ok(());
        }
        shared.range.put(self.term, LOST_NODES.into(), lost_nodes).await?;
        self.persist_registry(shared).await
    }

    /// Records this node's addresses before any response lists the members. A node that got a list without them could not
    /// reach the leader again. The founder becomes a member here, because it never joins.
    pub async fn register_self(&self, shared: &Shared) -> KvResult<()> {
        let Some(own) = shared.peers.get(shared.node) else { return Ok(()) };
        let has_changed = {
            let State { registry, version, .. } = &mut *self.state.lock();
            if own.node == NodeId(1) && !registry.knows(own.node) {
                let NodeInfo { node, rpc_address, sql_address, http_address, .. } = own;
                // It holds the version until a heartbeat reports its limit.
                let versions = version::offer(shared.versions, *version, None);
                let request = JoinRequest { token: 0, rpc_address, sql_address, http_address, versions };
                registry.join(node, &request, shared.env.now())
            } else {
                registry.set_addresses(own.node, &own)
            }
        };
        if has_changed { self.persist_registry(shared).await } else { Ok(()) }
    }

    /// Assigns a node id to a process. A retry gets the same id.
    pub async fn join(&self, shared: &Shared, request: JoinRequest) -> ClusterResponse {
        self.state.lock().check_version(request.versions)?;
        let known = self.state.lock().registry.with_token(request.token);
        let node = match known {
            Some(node) => node,
            None => NodeId(self.allocate(shared, IdKind::Node, 1).await?),
        };
        let (node, has_changed) = {
            let state = &mut *self.state.lock();
            // The version may have been raised meanwhile. A node that joins now counts for the next raise.
            state.check_version(request.versions)?;
            let registry = &mut state.registry;
            // A concurrent join with the same token may have been first.
            let node = registry.with_token(request.token).unwrap_or(node);
            (node, registry.join(node, &request, shared.env.now()))
        };
        // Persisted even without a change, because an earlier attempt may have failed before its write.
        self.persist_registry(shared).await?;
        if has_changed {
            tracing::info!(%node, address = request.rpc_address, "a node joined");
        }
        let nodes = self.state.lock().registry.list(shared.env.now());
        Ok(ClusterReply::Joined { cluster: shared.cluster, node, nodes })
    }

    pub async fn heartbeat(&self, shared: &Shared, status: &NodeStatus, usage: Option<NodeUsage>) -> ClusterResponse {
        let now = shared.env.now();
        let update = {
            let mut state = self.state.lock();
            if state.registry.is_lost(status.node) {
                return Err(KvError::Refused { why: recovery::refusal(status.node) });
            }
            state.check_version(status.versions)?;
            state.registry.heartbeat(status, now)
        };
        let Some(NodeUpdate { addresses: addresses_have_changed, modes: modes_changed }) = update else {
            return Err(not_a_member(status.node));
        };
        if addresses_have_changed || modes_changed {
            self.settle_members(shared).await?;
        }
        // The response is a lease, which a deposed leader must not grant.
        shared.range.confirm(self.term).await?;
        let mut changed = Vec::new();
        let next = shared.oracle.next();
        let version = u32::try_from(shared.range.number(VERSION)?).unwrap_or(u32::MAX);
        let reply = {
            let mut state = self.state.lock();
            let expired = state.expired_at(shared, next)?;
            state.usages.note(status.node, usage, now);
            for replica in &status.replicas {
                if state.directory.observe(status.node, replica, now) {
                    changed.push(replica.descriptor.clone());
                }
            }
            let unread = state.registry.gc_threshold(expired);
            let jumps = crate::jumps::load(&*shared.range)?;
            ClusterReply::Heartbeat {
                nodes: state.registry.list(now),
                sessions_over: state.registry.sessions_over(status.node),
                gc_threshold: state.protections.allow_for(&jumps).publish(unread, next).common_threshold(),
                version,
            }
        };
        if addresses_have_changed || !changed.is_empty() {
            shared.update.notify_one();
        }
        self.persist_descriptors(shared, changed).await?;
        self.persist_gone(shared).await?;
        Ok(reply)
    }

    /// The reported replicas that no longer belong to their ranges.
    pub fn removed_replicas(&self, status: &NodeStatus) -> Vec<(ReplicaId, RangeDescriptor)> {
        let directory = &self.state.lock().directory;
        status.replicas.iter().filter_map(|status| Some((status.replica, directory.removal_of(status)?))).collect()
    }

    /// Records a node's locality, and returns those of all nodes.
    pub async fn set_locality(&self, shared: &Shared, node: NodeId, locality: Locality) -> ClusterResponse {
        let has_changed = self.state.lock().registry.set_locality(node, locality).ok_or_else(|| not_a_member(node))?;
        self.keep(shared, LOCALITIES, |state| state.registry.localities().into_iter().collect()).await?;
        if has_changed {
            shared.update.notify_one();
        }
        Ok(ClusterReply::Localities { nodes: self.state.lock().registry.localities().into_iter().collect() })
    }

    /// The missing split keys that would give all keys of each range of one span the same rules.
    pub fn missing_splits(&self) -> Vec<(RangeId, Key)> {
        let state = self.state.lock();
        let borders = state.rules.iter().flat_map(|(span, _)| [&span.start, &span.end]);
        let uncut = |border: &Key| {
            let descriptor = &state.directory.locate(border)?.descriptor;
            let is_inside = descriptor.spans.len() == 1 && descriptor.spans.start() != border;
            (is_inside && rules_for(&state.rules, &descriptor.spans).is_none()).then(|| (descriptor.id, border.clone()))
        };
        let mut cuts: Vec<_> = borders.filter_map(uncut).collect();
        // Adjacent tables with rules share a boundary.
        cuts.dedup();
        cuts
    }

    /// The ranges of several spans whose keys have different rules, each with the keys that have the first ones.
    pub fn mixed_ranges(&self) -> Vec<(RangeId, SpanSet)> {
        let state = self.state.lock();
        let ranges = state.directory.entries().map(|entry| &entry.descriptor).filter(|range| range.spans.len() > 1);
        let ruled = ranges.filter_map(|range| Some((range, first_rules(&state.rules, &range.spans)?.1)));
        ruled.filter(|(range, keys)| *keys != range.spans).map(|(range, keys)| (range.id, keys)).collect()
    }

    pub fn violations(&self, shared: &Shared) -> Vec<(RangeId, String)> {
        self.state.lock().situation(shared, violations)
    }

    pub fn lacking_voters(&self, shared: &Shared) -> Vec<(RangeId, u64)> {
        self.state.lock().situation(shared, lacking_voters)
    }

    pub fn lagging_voters(&self) -> Vec<(RangeId, NodeId)> {
        self.state.lock().directory.lagging_voters()
    }

    pub fn newly_dead(&self, last_timestamps: &LastTimestamps, now: Mono) -> Vec<NodeId> {
        self.state.lock().registry.newly_dead(last_timestamps, now)
    }

    pub fn bury(&self, dead: &[NodeId], before: Timestamp, now: Mono) {
        self.state.lock().registry.bury(dead, before, now);
    }

    pub async fn persist_deaths(&self, shared: &Shared) -> KvResult<()> {
        let Some(deaths) = self.state.lock().registry.deaths_to_persist() else { return Ok(()) };
        self.keep(shared, DEATHS, |state| state.registry.deaths()).await?;
        self.state.lock().registry.note_persisted_deaths(deaths);
        Ok(())
    }

    pub fn locate(&self, key: &Key) -> KvResult<(RangeDescriptor, Option<NodeId>)> {
        let state = self.state.lock();
        let entry = state.directory.locate(key).ok_or_else(|| KvError::Unavailable {
            range: SYSTEM_RANGE,
            why: format!("no range has reported yet that it holds {key}"),
        })?;
        Ok((entry.descriptor.clone(), entry.leader.map(|(_, node)| node)))
    }

    /// Omits decommissioned nodes that are silent and have no replicas, as soon as they can have no lease.
    pub fn cluster_state(&self, now: Mono) -> ClusterState {
        let state = self.state.lock();
        let mut nodes = state.registry.list(now);
        let holds_something =
            |node| state.directory.entries().any(|entry| entry.descriptor.replicas.iter().any(|r| r.node == node));
        nodes.retain_mut(|info| {
            let is_gone = !info.responds(state.registry.expiry())
                && state.registry.is_leaving(info.node)
                && !holds_something(info.node);
            info.silent_ms = if is_gone { NodeInfo::GONE } else { info.silent_ms };
            info.live || !is_gone
        });
        ClusterState { nodes, ranges: state.directory.cluster_state() }
    }

    pub fn plan(&self, shared: &Shared) -> Vec<Decision> {
        let (state, now) = (&mut *self.state.lock(), shared.env.now());
        state.tidy(now);
        state.directory.note_leaderless(now);
        state.loads.forget_the_idle(now);
        state.moves.forget_finished(&state.directory, now);
        let (mut decisions, nodes) = state.situation(shared, |situation| (plan(situation), node_loads(situation)));
        state.usages.compare_with(&nodes.nodes, now);
        state.loads.set_nodes(nodes, now);
        state.alignments.explain(&mut decisions);
        let decisions = state.transfers.admit(decisions, now);
        state.moves.record(&decisions, &state.directory, now);
        decisions
    }

    // ---- operator requests ----

    pub async fn set_mode(&self, shared: &Shared, node: NodeId, mode: NodeMode) -> ClusterResponse {
        let has_changed = {
            let mut state = self.state.lock();
            state.sessions.remove(&node);
            state.registry.set_mode(node, mode)
        };
        let Some(has_changed) = has_changed else {
            return Err(KvError::Refused { why: format!("{node} is not a member of this cluster") });
        };
        if has_changed {
            tracing::info!(%node, ?mode, "an operator changed the mode of a node");
        }
        // Persisted even without a change, because an earlier attempt may have failed before its write.
        self.persist_modes(shared).await?;
        // If nothing was written, the leadership is unconfirmed, and a later leader may have set another mode.
        shared.range.confirm(self.term).await?;
        shared.update.notify_one();
        Ok(ClusterReply::Done)
    }

    pub fn modes(&self, shared: &Shared) -> Vec<NodeModeStatus> {
        let state = self.state.lock();
        let modes = state.registry.effective_modes(shared.env.now()).into_iter();
        let status = |(node, mode): (NodeId, NodeMode)| NodeModeStatus {
            node,
            mode,
            sessions: state.sessions.get(&node).copied(),
            why_it_stays: match mode {
                NodeMode::Decommissioning => state.situation(shared, |situation| why_it_stays(situation, node)),
                NodeMode::Active | NodeMode::Draining { .. } => None,
            },
        };
        modes.map(status).collect()
    }

    /// The nodes that must reject new sessions.
    pub fn refusing(&self, now: Mono) -> Vec<NodeId> {
        let state = self.state.lock();
        let modes = state.registry.modes();
        state
            .registry
            .list(now)
            .iter()
            .filter(|info| info.live)
            .map(|info| info.node)
            .filter(|node| modes.contains_key(node))
            .collect()
    }

    pub fn note_sessions(&self, node: NodeId, open: u64) {
        self.state.lock().sessions.insert(node, open);
    }

    /// Accepts a manual move, or explains why it is impossible. A leader transfer is returned as a decision.
    pub fn manual_move(&self, now: Mono, range: RangeId, manual_move: ManualMove) -> KvResult<Option<Decision>> {
        let mut state = self.state.lock();
        let refused = |why: String| KvError::Refused { why };
        let entry = state.directory.get(range).ok_or_else(|| refused(format!("{range} does not exist")))?;
        let votes = |node: NodeId| {
            let mut voters = entry.descriptor.replicas.iter().filter(|replica| replica.role == ReplicaRole::Voter);
            voters.any(|replica| replica.node == node)
        };
        let unknown = || KvError::Unavailable { range, why: "its leader is unknown".into() };
        let (_, leader) = entry.leader.ok_or_else(unknown)?;
        let modes = state.registry.modes();
        let live = state.registry.list(now).into_iter().filter(|info| info.live).map(|info| info.node);
        let in_use: BTreeSet<NodeId> = live.filter(|node| !modes.contains_key(node)).collect();
        let low_disks = state.registry.low_disks(now);
        let must_take_it = |node: NodeId| match in_use.contains(&node) {
            true if low_disks.contains_key(&node) => Err(refused(format!("the disk of {node} is nearly full"))),
            true => Ok(()),
            false => Err(refused(format!("{node} is no live node in use"))),
        };
        match manual_move {
            ManualMove::Beside { other } => {
                let State { alignments, directory, .. } = &mut *state;
                Ok(alignments.renew(range, other, directory, now))
            }
            ManualMove::Leader { on } => {
                must_take_it(on)?;
                if let Some(slowness) = state.slow(now).get(&on) {
                    return Err(refused(format!("{on} is slow: {slowness}")));
                }
                if !votes(on) {
                    return Err(refused(format!("{on} has no replica of {range} that votes")));
                }
                state.pinned.insert(range, now);
                let why = "an operator moves it".to_owned();
                let decision = Decision { range, leader, action: Action::TransferLeader { to: on }, why };
                Ok((leader != on).then_some(decision))
            }
            ManualMove::Replica { from, to } => {
                must_take_it(to)?;
                match (votes(from), votes(to)) {
                    // A repeated request may find the move finished.
                    (false, true) if state.registry.knows(from) => return Ok(None),
                    (false, _) => return Err(refused(format!("{from} has no replica of {range} that votes"))),
                    (true, true) => return Err(refused(format!("{to} has a replica of {range} already"))),
                    (true, false) => {}
                }
                let locality = state.registry.localities().remove(&to).unwrap_or_default();
                let own = rules_for(&state.rules, &entry.descriptor.spans);
                if state.regions.rules(own).is_some_and(|rules| !rules.constraints.are_met(&locality)) {
                    return Err(refused(format!("{to} is outside the primary region")));
                }
                if let Some(rules) = own
                    && !rules.constraints.are_met(&locality)
                {
                    return Err(refused(format!(
                        "the table of {range} wants {}, and {to} is not there",
                        rules.constraints
                    )));
                }
                let voters = entry.descriptor.replicas.iter().filter(|replica| replica.role == ReplicaRole::Voter);
                if voters.clone().count() == 1 {
                    return Err(refused(format!(
                        "{range} has no other replica that votes: it needs three nodes for that"
                    )));
                }
                if range == SYSTEM_RANGE && leader == from {
                    // Manual moves end with the term, so the next leader must be asked. See `Shared::take_manual_move`.
                    let can_lead = |voter: &&ReplicaDescriptor| {
                        voter.node != from && in_use.contains(&voter.node) && entry.caught_up.contains(&voter.replica)
                    };
                    let next = voters.clone().find(can_lead);
                    let next = next.ok_or_else(|| refused(format!("no other replica of {range} can lead it now")))?;
                    let why = "an operator moves its replica".to_owned();
                    return Ok(Some(Decision { range, leader, action: Action::TransferLeader { to: next.node }, why }));
                }
                state.manual_moves.insert(range, (from, to, now));
                Ok(None)
            }
        }
    }

    pub fn range(&self, range: RangeId) -> Option<Entry> {
        self.state.lock().directory.get(range).cloned()
    }

    /// Records a range's current descriptor.
    pub async fn observe(&self, shared: &Shared, descriptors: Vec<RangeDescriptor>) -> KvResult<()> {
        let changed = {
            let mut state = self.state.lock();
            let has_changed = |descriptor: &RangeDescriptor| state.directory.observe_descriptor(descriptor);
            let mut descriptors = descriptors;
            descriptors.retain(has_changed);
            descriptors
        };
        if !changed.is_empty() {
            shared.update.notify_one();
        }
        self.persist_descriptors(shared, changed).await
    }

    /// Records quarantined replicas. Returns true if any is new.
    pub fn note_damaged(&self, replicas: &[(RangeId, ReplicaId)]) -> bool {
        let directory = &mut self.state.lock().directory;
        replicas.iter().filter(|(range, replica)| directory.note_damaged(*range, *replica)).count() > 0
    }

    pub fn note_work(&self, shared: &Shared, leader: NodeId, reports: Vec<WorkReport>) -> Option<NodeShare> {
        let (State { loads, directory, .. }, now) = (&mut *self.state.lock(), shared.env.now());
        loads.add(leader, reports, directory, now);
        loads.share(leader, Duration::from_secs(shared.env.knobs().range_load_seconds as u64), now)
    }

    pub fn loads(&self, now: Mono) -> ClusterLoads {
        let state = self.state.lock();
        state.loads.list(&state.directory, now)
    }

    pub fn report_waits(&self, node: NodeId, edges: Vec<WaitEdge>, now: Mono) {
        self.state.lock().deadlocks.report(node, edges, now);
    }

    pub fn deadlocks(&self, now: Mono) -> Vec<Cycle> {
        self.state.lock().deadlocks.find(now)
    }

    /// Writes a list to its metadata key, unless that is unchanged.
    async fn keep<T: Wire>(&self, shared: &Shared, metadata: &str, list: fn(&State) -> Vec<T>) -> KvResult<()> {
        let _one_at_a_time = self.changing.lock().await;
        let cluster_version = shared.cluster_version()?;
        let (record, is_empty) = {
            let list = list(&self.state.lock());
            (codec::encode_record(&list, cluster_version), list.is_empty())
        };
        if shared.range.metadata(metadata)?.map_or(is_empty, |written| written == record) {
            return Ok(());
        }
        shared.range.put(self.term, metadata.into(), record).await
    }

    async fn persist_registry(&self, shared: &Shared) -> KvResult<()> {
        let _one_at_a_time = self.changing.lock().await;
        let cluster_version = shared.cluster_version()?;
        let nodes = self.state.lock().registry.encode(cluster_version);
        if shared.range.metadata(NODES)?.as_ref() == Some(&nodes) {
            return Ok(());
        }
        shared.range.put(self.term, NODES.into(), nodes).await
    }

    async fn persist_modes(&self, shared: &Shared) -> KvResult<()> {
        self.keep(shared, NODE_MODES, |state| state.registry.modes().into_iter().collect()).await
    }

    async fn persist_gone(&self, shared: &Shared) -> KvResult<()> {
        let gone = self.state.lock().directory.take_gone();
        if gone.is_empty() {
            return Ok(());
        }
        // Waits for a concurrent write of their old descriptors.
        let _one_at_a_time = self.changing.lock().await;
        for range in gone {
            shared.range.put(self.term, Directory::metadata(range), Bytes::new()).await?;
        }
        Ok(())
    }

    async fn persist_descriptors(&self, shared: &Shared, changed: Vec<RangeDescriptor>) -> KvResult<()> {
        if changed.is_empty() {
            return Ok(());
        }
        self.state.lock().unsaved.extend(changed.iter().map(|descriptor| descriptor.id));
        let _one_at_a_time = self.changing.lock().await;
        // The first of many concurrent callers writes the newest descriptors for all.
        let unsaved = self.state.lock().unsaved.clone();
        let newest: Vec<_> = unsaved.into_iter().filter_map(|range| Some(self.range(range)?.descriptor)).collect();
        let cluster_version = shared.cluster_version()?;
        let put = |now: RangeDescriptor| {
            shared.range.put(self.term, Directory::metadata(now.id), codec::encode_record(&now, cluster_version))
        };
        // They are written concurrently, because a heartbeat that waited for thousands of sequential writes would time
        // out.
        futures::future::join_all(newest.clone().into_iter().map(put)).await.into_iter().collect::<KvResult<()>>()?;
        let saved: BTreeMap<RangeId, RangeDescriptor> = newest.into_iter().map(|saved| (saved.id, saved)).collect();
        let State { unsaved, directory, .. } = &mut *self.state.lock();
        unsaved.retain(|range| directory.get(*range).is_some_and(|entry| saved.get(range) != Some(&entry.descriptor)));
        Ok(())
    }
}

fn not_a_member(node: NodeId) -> KvError {
    KvError::NotSupported { what: format!("{node} is not a member of this cluster") }
}
