//! What the leader of one term knows.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use env::{Env, Mono};
use keyspace::{Key, Locality, NodeId, PlacementRules, RangeId, ReplicaId, SYSTEM_RANGE, Span, Timestamp};
use parking_lot::Mutex;
use rpc::cluster::{
    ClusterReply, ClusterResponse, Duty, DutyStatus, IdKind, JoinRequest, NodeStatus, Survey, Versions, WaitEdge, Wish,
};
use rpc::codec::{self, Wire};
use rpc::range::{RangeDescriptor, ReplicaDescriptor, ReplicaRole};
use rpc::{KvError, KvResult};

use super::Shared;
use crate::directory::{Entry, RANGES};
use crate::ids::Allocated;
use crate::loads::Loads;
use crate::registry::{DUTIES, GIVEN_UP, LOCALITIES, LastNumbers, NODES};
use crate::replicas::{lacking_voters, rules_for, violations, why_it_stays};
use crate::version::{self, VERSION};
use crate::{
    Action, Cycle, Deadlocks, Decision, Directory, Ids, Limits, Registry, Situation, SystemRange, plan, recovery,
};

/// Time between two searches for deadlocks over nodes, and for nodes that died.
pub const WATCH: Duration = Duration::from_millis(500);

/// What an operator moved by hand stays there so long, and a move that cannot be made is given up then.
const BY_HAND: Duration = Duration::from_secs(600);

/// What tables want of the nodes that have their ranges, from the catalog: a new leader begins with what the one before
/// knew.
const RULES: &str = "rules";

/// Of the load at which a range is split, so much is worth the move of a leader.
const LOAD_MARGIN_DIVISOR: u64 = 10;

/// Ids in one request at most.
const IDS_MAX: u32 = 1 << 20;

pub struct Leading {
    term: u64,
    state: Mutex<State>,
    /// Changes of registers go into the log one after the other, so that a later one holds what an earlier
    /// one put there.
    changing: tokio::sync::Mutex<()>,
}

struct State {
    ids: Ids,
    registry: Registry,
    directory: Directory,
    loads: Loads,
    deadlocks: Deadlocks,
    /// Replicas that an operator moves, and since when. They are not persisted: with the leader's term they end.
    wishes: BTreeMap<RangeId, (NodeId, NodeId, Mono)>,
    /// Ranges that an operator has placed, and when.
    pinned: BTreeMap<RangeId, Mono>,
    /// In the order of their keys.
    rules: Vec<(Span, PlacementRules)>,
    /// Open sessions of nodes that take no new ones.
    sessions: BTreeMap<NodeId, u64>,
    /// What the cluster works at, or will as soon as it is persisted: who does not know it is not let in any more.
    version: u32,
}

impl State {
    /// Nodes that left for good do not count: they are silent, and hold nothing.
    fn has_left(&self, node: NodeId, now: Mono) -> bool {
        let holds = |entry: &Entry| entry.descriptor.replicas.iter().any(|replica| replica.node == node);
        self.registry.duties().get(&node) == Some(&Duty::Leaves)
            && !self.registry.list(now).iter().any(|info| info.node == node && info.live)
            && !self.directory.entries().any(holds)
    }

    fn check_version(&self, build: Versions) -> KvResult<()> {
        version::check(build, self.version).map_err(|why| KvError::Refused { why })
    }

    /// Plans anew what is known: with `judge`.
    fn situation<T>(&self, shared: &Shared, judge: impl FnOnce(&Situation<'_>) -> T) -> T {
        let wishes = self.wishes.iter().map(|(range, (from, to, _))| (*range, (*from, *to))).collect();
        let pinned: BTreeSet<RangeId> = self.pinned.keys().copied().collect();
        judge(&Situation {
            nodes: &self.registry.list(shared.env.now()),
            duties: &self.registry.duties(),
            localities: &self.registry.localities(),
            low_disks: &self.registry.low_disks(shared.env.now()).into_keys().collect(),
            unheard: &self.registry.unheard(),
            rules: &self.rules,
            directory: &self.directory,
            loads: &self.loads.rates(shared.env.now()),
            repair_after: shared.env.knobs().repair_after,
            wishes: &wishes,
            pinned: &pinned,
            // A leader that has just begun is told of some ranges later than of others.
            may_balance: self.registry.has_heard_everybody(shared.env.now())
                && self.directory.entries().all(|entry| entry.leader.is_some()),
            limits: Limits {
                load_margin: shared.env.knobs().range_load_max.get() / LOAD_MARGIN_DIVISOR,
                ..Limits::default()
            },
        })
    }

    /// Forgets wishes that came true or take too long, and where operators put things long ago.
    fn tidy(&mut self, now: Mono) {
        let State { wishes, pinned, directory, .. } = self;
        wishes.retain(|range, (from, to, since)| {
            let votes = |node: NodeId| {
                let Some(entry) = directory.get(*range) else { return false };
                let mut voters = entry.descriptor.replicas.iter().filter(|replica| replica.role == ReplicaRole::Voter);
                voters.any(|replica| replica.node == node)
            };
            let is_true = votes(*to) && !votes(*from);
            if is_true {
                pinned.insert(*range, now);
            }
            !is_true && now.since(*since) < BY_HAND
        });
        pinned.retain(|_, since| now.since(*since) < BY_HAND);
    }
}

impl Leading {
    pub fn load(term: u64, range: &dyn SystemRange, env: &Env, build: Versions) -> KvResult<Leading> {
        let corrupt =
            |error: codec::DecodeError| KvError::Corrupt { what: format!("the system range's registers: {error}") };
        let ids = Ids::load(|kind| range.number(Ids::register(kind)))?;
        let mut registry =
            Registry::load(range.register(NODES)?, env.knobs().node_expiry, env.now()).map_err(corrupt)?;
        if let Some(duties) = range.register(DUTIES)? {
            registry.load_duties(duties).map_err(corrupt)?;
        }
        if let Some(localities) = range.register(LOCALITIES)? {
            registry.load_localities(localities).map_err(corrupt)?;
        }
        if let Some(given_up) = range.register(GIVEN_UP)? {
            registry.load_given_up(given_up).map_err(corrupt)?;
        }
        registry.give_up(range.given_up());
        let rules: Option<Vec<(Span, PlacementRules)>> =
            range.register(RULES)?.map(codec::decode_record).transpose().map_err(corrupt)?;
        let mut directory = Directory::default();
        for (_, descriptor) in range.registers(RANGES)? {
            directory.load(descriptor).map_err(corrupt)?;
        }
        let version = match range.number(VERSION)? {
            // Nobody has joined or reported yet: the cluster has just been made, by a node of this build.
            0 if registry.is_empty() => build.max,
            // It was made before there was such a register.
            0 => 1,
            version => u32::try_from(version).unwrap_or(u32::MAX),
        };
        version::check(build, version).map_err(|why| KvError::Refused { why })?;
        let state = State {
            ids,
            registry,
            directory,
            loads: Loads::default(),
            deadlocks: Deadlocks::default(),
            wishes: BTreeMap::new(),
            pinned: BTreeMap::new(),
            rules: rules.unwrap_or_default(),
            sessions: BTreeMap::new(),
            version,
        };
        Ok(Leading { term, state: Mutex::new(state), changing: tokio::sync::Mutex::new(()) })
    }

    pub fn term(&self) -> u64 {
        self.term
    }

    pub async fn allocate(&self, shared: &Shared, kind: IdKind, count: u32) -> KvResult<u64> {
        if count > IDS_MAX {
            return Err(KvError::NotSupported { what: "so many ids at once".into() });
        }
        loop {
            let bound = match self.state.lock().ids.allocate(kind, count) {
                Allocated::First(first) => return Ok(first),
                Allocated::Exhausted { bound } => bound,
            };
            shared.range.raise(self.term, Ids::register(kind), bound).await?;
            self.state.lock().ids.bound_persisted(kind, bound);
        }
    }

    /// Sees to it that the cluster works at the highest version that all its members know.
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

    /// Writes down what is known of the members, unless it is written. A write fails also in a term that goes on: while
    /// the range changes its replicas, or tries to hand over.
    pub async fn settle_members(&self, shared: &Shared) -> KvResult<()> {
        self.persist_registry(shared).await?;
        self.persist_duties(shared).await
    }

    /// Whom the recovered nodes have given up, all later leaders have to know, too.
    pub async fn settle_given_up(&self, shared: &Shared) -> KvResult<()> {
        let cluster_version = shared.cluster_version()?;
        let given_up = self.state.lock().registry.encode_given_up(cluster_version);
        let Some(given_up) = given_up else { return Ok(()) };
        if shared.range.register(GIVEN_UP)?.as_ref() == Some(&given_up) {
            return Ok(());
        }
        shared.range.put(self.term, GIVEN_UP.into(), given_up).await?;
        self.persist_registry(shared).await
    }

    /// Gives a process its node id; the same one again when it asks again.
    pub async fn join(&self, shared: &Shared, request: JoinRequest) -> ClusterResponse {
        self.state.lock().check_version(request.versions)?;
        let known = self.state.lock().registry.with_token(request.token);
        let node = match known {
            Some(node) => node,
            None => NodeId(self.allocate(shared, IdKind::Node, 1).await?),
        };
        let (node, is_news) = {
            let state = &mut *self.state.lock();
            // It may have been raised since: who is let in now counts the next time.
            state.check_version(request.versions)?;
            let registry = &mut state.registry;
            // A concurrent join with the same token may have been first.
            let node = registry.with_token(request.token).unwrap_or(node);
            (node, registry.join(node, &request, shared.env.now()))
        };
        // Also where it is no news: an earlier try may have ended before it was written.
        self.persist_registry(shared).await?;
        if is_news {
            tracing::info!(%node, address = request.rpc_address, "a node joined");
        }
        let nodes = self.state.lock().registry.list(shared.env.now());
        Ok(ClusterReply::Joined { cluster: shared.cluster, node, nodes })
    }

    pub async fn heartbeat(&self, shared: &Shared, status: NodeStatus) -> ClusterResponse {
        let now = shared.env.now();
        let is_member = {
            let mut state = self.state.lock();
            if state.registry.is_given_up(status.node) {
                return Err(KvError::Refused { why: recovery::refusal(status.node) });
            }
            state.check_version(status.versions)?;
            // The node that made the cluster registers itself with its first heartbeat; others may have joined before.
            let is_founder = status.node == NodeId(1) && !state.registry.knows(status.node);
            if is_founder {
                state.registry.join(status.node, &founder(&status), now);
            }
            let news = state.registry.heartbeat(&status, now);
            news.map(|news| (news.addresses || is_founder, news.duties))
        };
        let Some((addresses_are_news, duties_are_news)) = is_member else {
            return Err(not_a_member(status.node));
        };
        if addresses_are_news || duties_are_news {
            self.settle_members(shared).await?;
        }
        let mut changed = Vec::new();
        // What was readable `gc_ttl` ago is below this, as near as the numbers tell the time.
        let ttl_ms = u64::try_from(shared.env.knobs().gc_ttl.as_millis()).unwrap_or(u64::MAX);
        let wanted = shared.oracle.next().0.saturating_sub(ttl_ms.saturating_mul(1 << Timestamp::COUNTER_BITS));
        let version = u32::try_from(shared.range.number(VERSION)?).unwrap_or(u32::MAX);
        let reply = {
            let mut state = self.state.lock();
            for replica in &status.replicas {
                if state.directory.observe(status.node, replica, now) {
                    changed.push(replica.descriptor.clone());
                }
            }
            ClusterReply::Heartbeat {
                nodes: state.registry.list(now),
                sessions_over: state.registry.sessions_over(),
                garbage_floor: state.registry.garbage_floor(Timestamp(wanted)),
                version,
            }
        };
        if addresses_are_news || !changed.is_empty() {
            shared.news.notify_one();
        }
        self.persist_descriptors(shared, changed).await?;
        self.persist_gone(shared).await?;
        Ok(reply)
    }

    /// A node says where it is, and hears where all are.
    pub async fn set_locality(&self, shared: &Shared, node: NodeId, locality: Locality) -> ClusterResponse {
        let is_news = self.state.lock().registry.set_locality(node, locality).ok_or_else(|| not_a_member(node))?;
        self.keep(shared, LOCALITIES, |state| state.registry.localities().into_iter().collect()).await?;
        if is_news {
            shared.news.notify_one();
        }
        Ok(ClusterReply::Localities { nodes: self.state.lock().registry.localities().into_iter().collect() })
    }

    /// A node says whether its disk is nearly full, and hears which ones are.
    pub fn note_disk(&self, shared: &Shared, node: NodeId, free_bytes: Option<u64>) -> ClusterResponse {
        let mut state = self.state.lock();
        if state.registry.set_low_disk(node, free_bytes).ok_or_else(|| not_a_member(node))? {
            tracing::info!(%node, free_bytes, "a disk is nearly full, or no longer");
            shared.news.notify_one();
        }
        Ok(ClusterReply::LowDisks { nodes: state.registry.low_disks(shared.env.now()).into_iter().collect() })
    }

    /// From now on these rules hold, and no others.
    pub async fn govern(&self, shared: &Shared, rules: Vec<(Span, PlacementRules)>) -> KvResult<()> {
        let is_news = {
            let mut state = self.state.lock();
            let is_news = state.rules != rules;
            state.rules = rules;
            is_news
        };
        if is_news {
            shared.news.notify_one();
        }
        self.keep(shared, RULES, |state| state.rules.clone()).await
    }

    /// Where ranges have to end so that each has the rules of one table, and do not.
    pub fn missing_cuts(&self) -> Vec<(RangeId, Key)> {
        let state = self.state.lock();
        let borders = state.rules.iter().flat_map(|(span, _)| [&span.start, &span.end]);
        let uncut = |border: &Key| {
            let descriptor = &state.directory.locate(border)?.descriptor;
            (descriptor.span.start != *border).then(|| (descriptor.id, border.clone()))
        };
        let mut cuts: Vec<_> = borders.filter_map(uncut).collect();
        // Where tables with rules stand side by side.
        cuts.dedup();
        cuts
    }

    pub fn violations(&self, shared: &Shared) -> Vec<(RangeId, String)> {
        self.state.lock().situation(shared, violations)
    }

    pub fn lacking_voters(&self, shared: &Shared) -> Vec<(RangeId, u64)> {
        self.state.lock().situation(shared, lacking_voters)
    }

    pub fn newly_dead(&self, last_numbers: &LastNumbers, now: Mono) -> Vec<NodeId> {
        self.state.lock().registry.newly_dead(last_numbers, now)
    }

    pub fn bury(&self, dead: &[NodeId], before: Timestamp, now: Mono) {
        self.state.lock().registry.bury(dead, before, now);
    }

    pub fn locate(&self, key: &Key) -> KvResult<(RangeDescriptor, Option<NodeId>)> {
        let state = self.state.lock();
        let entry = state.directory.locate(key).ok_or_else(|| KvError::Unavailable {
            range: SYSTEM_RANGE,
            why: format!("no range has reported yet that it holds {key}"),
        })?;
        Ok((entry.descriptor.clone(), entry.leader.map(|(_, node)| node)))
    }

    /// Without nodes that have left: they hold nothing and are silent.
    pub fn survey(&self, now: Mono) -> Survey {
        let state = self.state.lock();
        let duties = state.registry.duties();
        let mut nodes = state.registry.list(now);
        let holds_something =
            |node| state.directory.entries().any(|entry| entry.descriptor.replicas.iter().any(|r| r.node == node));
        nodes.retain(|info| info.live || duties.get(&info.node) != Some(&Duty::Leaves) || holds_something(info.node));
        Survey { nodes, ranges: state.directory.survey() }
    }

    pub fn plan(&self, shared: &Shared) -> Vec<Decision> {
        let mut state = self.state.lock();
        state.tidy(shared.env.now());
        state.loads.forget_the_idle(shared.env.now());
        state.situation(shared, plan)
    }

    // ---- what operators decide ----

    pub async fn set_duty(&self, shared: &Shared, node: NodeId, duty: Duty) -> ClusterResponse {
        let is_news = {
            let mut state = self.state.lock();
            state.sessions.remove(&node);
            state.registry.set_duty(node, duty)
        };
        let Some(is_news) = is_news else {
            return Err(KvError::Refused { why: format!("{node} is not a member of this cluster") });
        };
        if is_news {
            tracing::info!(%node, ?duty, "an operator decided what a node does");
        }
        // Also where it is no news: an earlier try may have ended before it was written.
        self.persist_duties(shared).await?;
        // Where nothing had to be written, nothing has shown that no later leader has decided otherwise.
        shared.range.confirm(self.term).await?;
        shared.news.notify_one();
        Ok(ClusterReply::Done)
    }

    pub fn duties(&self, shared: &Shared) -> Vec<DutyStatus> {
        let state = self.state.lock();
        let duties = state.registry.duties().into_iter();
        let status = |(node, duty): (NodeId, Duty)| DutyStatus {
            node,
            duty,
            sessions: state.sessions.get(&node).copied(),
            why_it_stays: match duty {
                Duty::Leaves => state.situation(shared, |situation| why_it_stays(situation, node)),
                Duty::Serves | Duty::Drains { .. } => None,
            },
        };
        duties.map(status).collect()
    }

    /// Nodes that are to take no new sessions.
    pub fn refusing(&self, now: Mono) -> Vec<NodeId> {
        let state = self.state.lock();
        let duties = state.registry.duties();
        state
            .registry
            .list(now)
            .iter()
            .filter(|info| info.live)
            .map(|info| info.node)
            .filter(|node| duties.contains_key(node))
            .collect()
    }

    pub fn note_sessions(&self, node: NodeId, open: u64) {
        self.state.lock().sessions.insert(node, open);
    }

    /// Takes a wish on, or says why it cannot come true. A leader is moved by the decision that is returned.
    pub fn wish(&self, now: Mono, range: RangeId, wish: Wish) -> KvResult<Option<Decision>> {
        let mut state = self.state.lock();
        let refused = |why: String| KvError::Refused { why };
        let entry = state.directory.get(range).ok_or_else(|| refused(format!("{range} does not exist")))?;
        let votes = |node: NodeId| {
            let mut voters = entry.descriptor.replicas.iter().filter(|replica| replica.role == ReplicaRole::Voter);
            voters.any(|replica| replica.node == node)
        };
        let unknown = || KvError::Unavailable { range, why: "nobody is known to lead it".into() };
        let (_, leader) = entry.leader.ok_or_else(unknown)?;
        let duties = state.registry.duties();
        let live = state.registry.list(now).into_iter().filter(|info| info.live).map(|info| info.node);
        let in_use: BTreeSet<NodeId> = live.filter(|node| !duties.contains_key(node)).collect();
        let low_disks = state.registry.low_disks(now);
        let must_take_it = |node: NodeId| match in_use.contains(&node) {
            true if low_disks.contains_key(&node) => Err(refused(format!("the disk of {node} is nearly full"))),
            true => Ok(()),
            false => Err(refused(format!("{node} is no live node in use"))),
        };
        match wish {
            Wish::Leader { on } => {
                must_take_it(on)?;
                if !votes(on) {
                    return Err(refused(format!("{on} has no replica of {range} that votes")));
                }
                state.pinned.insert(range, now);
                let why = "an operator moves it".to_owned();
                let decision = Decision { range, leader, action: Action::TransferLeader { to: on }, why };
                Ok((leader != on).then_some(decision))
            }
            Wish::Replica { from, to } => {
                must_take_it(to)?;
                match (votes(from), votes(to)) {
                    (false, true) => return Ok(None),
                    (false, false) => return Err(refused(format!("{from} has no replica of {range} that votes"))),
                    (true, true) => return Err(refused(format!("{to} has a replica of {range} already"))),
                    (true, false) => {}
                }
                let locality = state.registry.localities().remove(&to).unwrap_or_default();
                if let Some(rules) = rules_for(&state.rules, &entry.descriptor.span)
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
                    // Wishes end with the term, so whoever leads next has to be asked. See `Shared::take_wish`.
                    let can_lead = |voter: &&ReplicaDescriptor| {
                        voter.node != from && in_use.contains(&voter.node) && entry.caught_up.contains(&voter.replica)
                    };
                    let next = voters.clone().find(can_lead);
                    let next = next.ok_or_else(|| refused(format!("no other replica of {range} can lead it now")))?;
                    let why = "an operator moves its replica".to_owned();
                    return Ok(Some(Decision { range, leader, action: Action::TransferLeader { to: next.node }, why }));
                }
                state.wishes.insert(range, (from, to, now));
                Ok(None)
            }
        }
    }

    pub fn range(&self, range: RangeId) -> Option<Entry> {
        self.state.lock().directory.get(range).cloned()
    }

    /// A range said what it is now.
    pub async fn observe(&self, shared: &Shared, descriptors: Vec<RangeDescriptor>) -> KvResult<()> {
        let changed = {
            let mut state = self.state.lock();
            let is_news = |descriptor: &RangeDescriptor| state.directory.observe_descriptor(descriptor);
            let mut descriptors = descriptors;
            descriptors.retain(is_news);
            descriptors
        };
        if !changed.is_empty() {
            shared.news.notify_one();
        }
        self.persist_descriptors(shared, changed).await
    }

    /// Replicas are out of use. True if it is news.
    pub fn note_damaged(&self, replicas: &[(RangeId, ReplicaId)]) -> bool {
        let directory = &mut self.state.lock().directory;
        replicas.iter().filter(|(range, replica)| directory.note_damaged(*range, *replica)).count() > 0
    }

    pub fn note_loads(&self, counted: &[(RangeId, u64)], now: Mono) {
        self.state.lock().loads.add(counted, now);
    }

    pub fn report_waits(&self, node: NodeId, edges: Vec<WaitEdge>, now: Mono) {
        self.state.lock().deadlocks.report(node, edges, now);
    }

    pub fn deadlocks(&self, now: Mono) -> Vec<Cycle> {
        self.state.lock().deadlocks.find(now)
    }

    /// Writes a list into its register, unless that holds it already.
    async fn keep<T: Wire>(&self, shared: &Shared, register: &str, list: fn(&State) -> Vec<T>) -> KvResult<()> {
        let _one_at_a_time = self.changing.lock().await;
        let cluster_version = shared.cluster_version()?;
        let (record, is_empty) = {
            let list = list(&self.state.lock());
            (codec::encode_record(&list, cluster_version), list.is_empty())
        };
        if shared.range.register(register)?.map_or(is_empty, |written| written == record) {
            return Ok(());
        }
        shared.range.put(self.term, register.into(), record).await
    }

    async fn persist_registry(&self, shared: &Shared) -> KvResult<()> {
        let _one_at_a_time = self.changing.lock().await;
        let cluster_version = shared.cluster_version()?;
        let nodes = self.state.lock().registry.encode(cluster_version);
        if shared.range.register(NODES)?.as_ref() == Some(&nodes) {
            return Ok(());
        }
        shared.range.put(self.term, NODES.into(), nodes).await
    }

    async fn persist_duties(&self, shared: &Shared) -> KvResult<()> {
        self.keep(shared, DUTIES, |state| state.registry.duties().into_iter().collect()).await
    }

    async fn persist_gone(&self, shared: &Shared) -> KvResult<()> {
        let gone = self.state.lock().directory.take_gone();
        if gone.is_empty() {
            return Ok(());
        }
        // Behind whoever is writing down what they were.
        let _one_at_a_time = self.changing.lock().await;
        for range in gone {
            shared.range.put(self.term, Directory::register(range), Bytes::new()).await?;
        }
        Ok(())
    }

    async fn persist_descriptors(&self, shared: &Shared, changed: Vec<RangeDescriptor>) -> KvResult<()> {
        if changed.is_empty() {
            return Ok(());
        }
        let _one_at_a_time = self.changing.lock().await;
        // The newest that is known, which a concurrent report may have replaced.
        let newest = changed.iter().filter_map(|descriptor| self.range(descriptor.id)).map(|entry| entry.descriptor);
        let cluster_version = shared.cluster_version()?;
        let put = |now: RangeDescriptor| {
            shared.range.put(self.term, Directory::register(now.id), codec::encode_record(&now, cluster_version))
        };
        // In one round: a heartbeat that waited for thousands, one after the other, would come too late.
        futures::future::join_all(newest.map(put)).await.into_iter().collect()
    }
}

fn not_a_member(node: NodeId) -> KvError {
    KvError::NotSupported { what: format!("{node} is not a member of this cluster") }
}

fn founder(status: &NodeStatus) -> JoinRequest {
    let info = &status.info;
    JoinRequest {
        token: 0,
        rpc_address: info.rpc_address.clone(),
        sql_address: info.sql_address.clone(),
        http_address: info.http_address.clone(),
        versions: status.versions,
    }
}
