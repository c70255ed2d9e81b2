//! The node registry: membership and liveness.
//!
//! Membership is persisted, and heartbeats are not. They are timed on the leader's monotonic clock, and a new leader
//! gives every node one full expiry period. The silence of a dead node is persisted with the members, so that a change of
//! leader does not postpone its repair. So is the fact that another member has taken its address.
//!
//! When a node is declared dead or restarts, its earlier sessions end, and their locks are released. A death is
//! persisted before other nodes learn of it, so that any later leader can tell the node itself (protocol.md, rule 59).
//!
//! A node that an offline recovery has excluded is no longer a member, and can never rejoin under its old id.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::time::Duration;

use bytes::Bytes;
use env::Mono;
use keyspace::{Locality, NodeId, Timestamp};
use rpc::cluster::{JoinRequest, NodeInfo, NodeMode, NodeStatus, Versions};
use rpc::codec::{self, DecodeError};

/// The highest timestamp that the local oracle has issued to each node, and the time of its last request.
pub type LastTimestamps = BTreeMap<NodeId, (Timestamp, Mono)>;

pub const NODES: &str = "nodes";

/// The metadata key of the nodes that operators drain or decommission.
pub const NODE_MODES: &str = "duties";

/// The metadata key of the nodes' localities.
pub const LOCALITIES: &str = "localities";

/// The metadata key of the nodes that an offline recovery has excluded.
pub const LOST_NODES: &str = "given up";

/// The metadata key of the nodes that have been declared dead, each with the timestamp of the last time.
pub const DEATHS: &str = "deaths";

/// The persisted silence of a dead member whose address another member has taken.
const REPLACED: u64 = u64::MAX;

#[derive(Clone, Debug)]
pub struct Registry {
    nodes: BTreeMap<NodeId, Member>,
    /// The sessions that began before a node's timestamp have ended, even if the node has returned.
    deaths: BTreeMap<NodeId, Timestamp>,
    /// Those of `deaths` that are known to be persisted.
    persisted_deaths: BTreeMap<NodeId, Timestamp>,
    lost_nodes: BTreeSet<NodeId>,
    expiry: Duration,
}

#[derive(Clone, Debug)]
struct Member {
    /// The random token with which the node joined, which identifies a repeated join.
    token: u64,
    info: NodeInfo,
    heard: Mono,
    /// Its silence under earlier leaders, until it reports to this one.
    earlier_silence: Duration,
    /// The `silent_ms` of its persisted record, which [`Registry::note_silences`] updates.
    recorded_silence_ms: u64,
    /// True if another member has reported from its address since its own last heartbeat.
    has_lost_address: bool,
    /// Its oldest read timestamp. `None` until it has reported to this leader.
    reads: Option<Reads>,
    /// True if it was declared dead and has not been heard since.
    is_declared_dead: bool,
    mode: NodeMode,
    locality: Locality,
    /// The free bytes on its disk, if it reports that as low.
    low_disk: Option<u64>,
    /// The incarnation of its process, once it has reported one. Earlier sessions have ended.
    life: Timestamp,
    /// The versions that its build supports. `None` until it has reported to this leader.
    versions: Option<Versions>,
}

/// The parts of a heartbeat that must be persisted.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct NodeUpdate {
    pub addresses: bool,
    pub modes: bool,
}

#[derive(Clone, Copy, Debug)]
struct Reads {
    oldest: Option<Timestamp>,
}

impl Member {
    fn new(token: u64, info: NodeInfo, now: Mono) -> Member {
        Member {
            token,
            info,
            heard: now,
            earlier_silence: Duration::ZERO,
            recorded_silence_ms: 0,
            has_lost_address: false,
            reads: None,
            is_declared_dead: false,
            mode: NodeMode::Active,
            locality: Locality::default(),
            low_disk: None,
            life: Timestamp::ZERO,
            versions: None,
        }
    }

    /// A member from its persisted record.
    fn load(token: u64, info: NodeInfo, now: Mono) -> Member {
        let recorded_silence_ms = info.silent_ms;
        let has_lost_address = recorded_silence_ms == REPLACED;
        let earlier_silence = Duration::from_millis(if has_lost_address { 0 } else { recorded_silence_ms });
        Member { earlier_silence, recorded_silence_ms, has_lost_address, ..Member::new(token, info, now) }
    }

    /// The time since its last heartbeat, under this leader and earlier ones.
    fn silence(&self, now: Mono) -> Duration {
        self.earlier_silence + now.since(self.heard)
    }

    /// Its sessions that began before this timestamp have ended.
    fn sessions_over(&self, deaths: &BTreeMap<NodeId, Timestamp>) -> Timestamp {
        deaths.get(&self.info.node).map_or(self.life, |death| self.life.max(*death))
    }
}

fn raise(deaths: &mut BTreeMap<NodeId, Timestamp>, node: NodeId, before: Timestamp) {
    let known = deaths.entry(node).or_insert(before);
    *known = before.max(*known);
}

fn millis(duration: Duration) -> u64 {
    u64::try_from(duration.as_millis()).unwrap_or(u64::MAX)
}

/// Identifies the lists in the response to a heartbeat, apart from how long each node has been silent.
pub fn members_digest(nodes: &[NodeInfo], sessions_over: &[(NodeId, Timestamp)], expiry: Duration) -> u64 {
    let mut hasher = DefaultHasher::new();
    for info @ NodeInfo { node, rpc_address, sql_address, http_address, live, silent_ms: _ } in nodes {
        (node, rpc_address, sql_address, http_address, live, info.responds(expiry)).hash(&mut hasher);
    }
    sessions_over.hash(&mut hasher);
    hasher.finish()
}

impl Registry {
    /// `persisted` is the output of [`Registry::encode`].
    pub fn load(persisted: Option<Bytes>, expiry: Duration, now: Mono) -> Result<Registry, DecodeError> {
        let members: Vec<(u64, NodeInfo)> = persisted.map(codec::decode_record).transpose()?.unwrap_or_default();
        let nodes = members.into_iter().map(|(token, info)| (info.node, Member::load(token, info, now))).collect();
        Ok(Registry {
            nodes,
            deaths: BTreeMap::new(),
            persisted_deaths: BTreeMap::new(),
            lost_nodes: BTreeSet::new(),
            expiry,
        })
    }

    pub fn encode(&self, cluster_version: u32) -> Bytes {
        let member = |member: &Member| {
            let info = NodeInfo { silent_ms: member.recorded_silence_ms, live: false, ..member.info.clone() };
            (member.token, info)
        };
        codec::encode_record(&self.nodes.values().map(member).collect::<Vec<_>>(), cluster_version)
    }

    /// Updates the silences of dead nodes for [`Registry::encode`]. They grow in steps of one expiry period and only up to
    /// `limit`, so that a death causes a bounded number of writes.
    pub fn note_silences(&mut self, limit: Duration, now: Mono) {
        let expiry = self.expiry;
        for member in self.nodes.values_mut().filter(|member| now.since(member.heard) >= expiry) {
            let silence_ms = millis(member.silence(now).min(limit));
            let rounded_ms = silence_ms - silence_ms % millis(expiry).max(1);
            member.recorded_silence_ms = if member.has_lost_address { REPLACED } else { rounded_ms };
        }
    }

    /// Loads the persisted output of [`Registry::modes`].
    pub fn load_modes(&mut self, persisted: Bytes) -> Result<(), DecodeError> {
        let modes: Vec<(NodeId, NodeMode)> = codec::decode_record(persisted)?;
        for (node, mode) in modes {
            if let Some(member) = self.nodes.get_mut(&node) {
                member.mode = mode;
            }
        }
        Ok(())
    }

    /// Loads the output of [`Registry::encode_lost_nodes`].
    pub fn load_lost_nodes(&mut self, persisted: Bytes) -> Result<(), DecodeError> {
        let nodes: Vec<NodeId> = codec::decode_record(persisted)?;
        self.mark_lost(nodes);
        Ok(())
    }

    /// `None`: there are no such nodes.
    pub fn encode_lost_nodes(&self, cluster_version: u32) -> Option<Bytes> {
        let nodes: Vec<NodeId> = self.lost_nodes.iter().copied().collect();
        (!nodes.is_empty()).then(|| codec::encode_record(&nodes, cluster_version))
    }

    pub fn mark_lost(&mut self, nodes: impl IntoIterator<Item = NodeId>) {
        for node in nodes {
            self.nodes.remove(&node);
            self.lost_nodes.insert(node);
        }
    }

    pub fn is_lost(&self, node: NodeId) -> bool {
        self.lost_nodes.contains(&node)
    }

    /// Adds a member that the persisted registry may have missed. A known member is not changed.
    pub(crate) fn admit(&mut self, token: u64, info: NodeInfo) {
        let node = info.node;
        self.nodes.entry(node).or_insert_with(|| Member::new(token, info, Mono::default()));
    }

    /// The nodes that are draining or decommissioning.
    pub fn modes(&self) -> BTreeMap<NodeId, NodeMode> {
        let decided = self.nodes.iter().filter(|(_, member)| member.mode != NodeMode::Active);
        decided.map(|(node, member)| (*node, member.mode)).collect()
    }

    /// [`Registry::modes`], in which a dead node also counts as decommissioning if another member has taken its address, even
    /// one that has since moved or left. Unlike an operator's decision, that ends if the node returns.
    pub fn effective_modes(&self, now: Mono) -> BTreeMap<NodeId, NodeMode> {
        let is_replaced = |old: &&Member| old.has_lost_address && now.since(old.heard) >= self.expiry;
        let mut modes = self.modes();
        modes.extend(self.nodes.values().filter(is_replaced).map(|old| (old.info.node, NodeMode::Decommissioning)));
        modes
    }

    /// True for a member that an operator has decommissioned, or whose address another member has taken.
    pub fn is_leaving(&self, node: NodeId) -> bool {
        self.nodes.get(&node).is_some_and(|member| member.has_lost_address || member.mode == NodeMode::Decommissioning)
    }

    pub fn expiry(&self) -> Duration {
        self.expiry
    }

    /// A drain applies to the node's current incarnation. Returns whether it is a change, or `None` for an unknown
    /// node.
    pub fn set_mode(&mut self, node: NodeId, mode: NodeMode) -> Option<bool> {
        let member = self.nodes.get_mut(&node)?;
        let mode = match mode {
            NodeMode::Draining { .. } => NodeMode::Draining { life: member.life },
            other => other,
        };
        Some(std::mem::replace(&mut member.mode, mode) != mode)
    }

    /// Loads the persisted output of [`Registry::localities`].
    pub fn load_localities(&mut self, persisted: Bytes) -> Result<(), DecodeError> {
        let localities: Vec<(NodeId, Locality)> = codec::decode_record(persisted)?;
        for (node, locality) in localities {
            self.set_locality(node, locality);
        }
        Ok(())
    }

    /// The localities of the nodes that have one.
    pub fn localities(&self) -> BTreeMap<NodeId, Locality> {
        let known = self.nodes.iter().filter(|(_, member)| !member.locality.tiers.is_empty());
        known.map(|(node, member)| (*node, member.locality.clone())).collect()
    }

    /// Returns whether it is a change, or `None` for an unknown node.
    pub fn set_locality(&mut self, node: NodeId, locality: Locality) -> Option<bool> {
        let member = self.nodes.get_mut(&node)?;
        let has_changed = member.locality != locality;
        member.locality = locality;
        Some(has_changed)
    }

    /// Records a node's disk status. Returns whether it has changed, or `None` for an unknown node.
    pub fn set_low_disk(&mut self, node: NodeId, free_bytes: Option<u64>) -> Option<bool> {
        let member = self.nodes.get_mut(&node)?;
        let before = std::mem::replace(&mut member.low_disk, free_bytes);
        Some(before.is_some() != free_bytes.is_some())
    }

    /// The live nodes whose disks are low, each with its free bytes.
    pub fn low_disks(&self, now: Mono) -> BTreeMap<NodeId, u64> {
        let live = self.nodes.iter().filter(|(_, member)| now.since(member.heard) < self.expiry);
        live.filter_map(|(node, member)| Some((*node, member.low_disk?))).collect()
    }

    /// The highest version that all members except `without` support. `None` until all have reported.
    pub fn common_version(&self, without: impl Fn(NodeId) -> bool) -> Option<u32> {
        let members = self.nodes.iter().filter(|(node, _)| !without(**node));
        let known = members.map(|(_, member)| member.versions.map(|versions| versions.max));
        known.min().flatten()
    }

    pub fn knows(&self, node: NodeId) -> bool {
        self.nodes.contains_key(&node)
    }

    /// The node that joined with this token.
    pub fn with_token(&self, token: u64) -> Option<NodeId> {
        self.nodes.values().find(|member| member.token == token).map(|member| member.info.node)
    }

    /// Adds or updates a member. Returns true if that must be persisted.
    pub fn join(&mut self, node: NodeId, request: &JoinRequest, now: Mono) -> bool {
        let info = NodeInfo {
            node,
            rpc_address: request.rpc_address.clone(),
            sql_address: request.sql_address.clone(),
            http_address: request.http_address.clone(),
            silent_ms: 0,
            live: true,
        };
        let member = Member { versions: Some(request.versions), ..Member::new(request.token, info.clone(), now) };
        let before = self.nodes.insert(node, member);
        if let (Some(before), Some(member)) = (&before, self.nodes.get_mut(&node)) {
            member.mode = before.mode;
            member.locality.clone_from(&before.locality);
        }
        self.claim_address(node, &request.rpc_address);
        before.is_none_or(|before| before.info.rpc_address != info.rpc_address || before.token != request.token)
    }

    /// Records a heartbeat, and returns what must be persisted. `None` if the node is not a member.
    pub fn heartbeat(&mut self, status: &NodeStatus, now: Mono) -> Option<NodeUpdate> {
        let member = self.nodes.get_mut(&status.node)?;
        member.heard = now;
        member.earlier_silence = Duration::ZERO;
        member.recorded_silence_ms = 0;
        member.is_declared_dead = false;
        member.reads = Some(Reads { oldest: status.oldest_read });
        member.versions = Some(status.versions);
        member.life = member.life.max(status.life);
        let mut modes = false;
        if let NodeMode::Draining { life } = &mut member.mode
            && status.life > *life
        {
            if *life == Timestamp::ZERO {
                // The drain was requested before the node reported its incarnation.
                *life = status.life;
            } else {
                member.mode = NodeMode::Active;
            }
            modes = true;
        }
        let addresses = self.set_addresses(status.node, &status.info);
        self.claim_address(status.node, &status.info.rpc_address);
        Some(NodeUpdate { addresses, modes })
    }

    /// Records that `node` has reported from its address, which any other member there has therefore lost.
    fn claim_address(&mut self, node: NodeId, rpc_address: &str) {
        for member in self.nodes.values_mut().filter(|member| member.info.rpc_address == rpc_address) {
            member.has_lost_address = member.info.node != node;
        }
    }

    /// Returns true if the node is a member and one of its addresses has changed.
    pub fn set_addresses(&mut self, node: NodeId, info: &NodeInfo) -> bool {
        let Some(Member { info: known, .. }) = self.nodes.get_mut(&node) else { return false };
        let addresses = known.rpc_address != info.rpc_address
            || known.sql_address != info.sql_address
            || known.http_address != info.http_address;
        if addresses {
            known.rpc_address.clone_from(&info.rpc_address);
            known.sql_address.clone_from(&info.sql_address);
            known.http_address.clone_from(&info.http_address);
        }
        addresses
    }

    /// True if every live node has reported to this leader.
    pub fn have_all_reported(&self, now: Mono) -> bool {
        self.nodes.values().all(|member| member.reads.is_some() || now.since(member.heard) >= self.expiry)
    }

    /// Nodes that have not reported to this leader yet.
    pub fn unheard(&self) -> BTreeSet<NodeId> {
        self.nodes.iter().filter(|(_, member)| member.reads.is_none()).map(|(node, _)| *node).collect()
    }

    /// The nodes whose heartbeats have expired and that are not declared dead yet. A dead node that has fetched
    /// timestamps since, without a heartbeat, is included again, so that its new locks are released too. The only member
    /// never dies, because no other node could want its locks.
    pub fn newly_dead(&self, last_timestamps: &LastTimestamps, now: Mono) -> Vec<NodeId> {
        if self.nodes.len() == 1 {
            return Vec::new();
        }
        let has_expired = |sign: Mono| now.since(sign) >= self.expiry;
        let was_back = |member: &Member| {
            let last = last_timestamps.get(&member.info.node);
            last.is_some_and(|(number, at)| *number >= member.sessions_over(&self.deaths) && has_expired(*at))
        };
        let is_dead = |member: &&Member| has_expired(member.heard) && (!member.is_declared_dead || was_back(member));
        self.nodes.values().filter(is_dead).map(|member| member.info.node).collect()
    }

    /// Declares nodes dead, which ends their sessions that began before `before`.
    pub fn bury(&mut self, nodes: &[NodeId], before: Timestamp, now: Mono) {
        for node in nodes {
            if let Some(member) = self.nodes.get_mut(node)
                && now.since(member.heard) >= self.expiry
            {
                member.is_declared_dead = true;
                raise(&mut self.deaths, *node, before);
            }
        }
    }

    pub fn deaths(&self) -> Vec<(NodeId, Timestamp)> {
        self.deaths.iter().map(|(node, before)| (*node, *before)).collect()
    }

    /// [`Registry::deaths`], unless all are persisted.
    pub fn deaths_to_persist(&self) -> Option<Vec<(NodeId, Timestamp)>> {
        (self.deaths != self.persisted_deaths).then(|| self.deaths())
    }

    /// Records deaths that this leader or an earlier one has persisted.
    pub fn note_persisted_deaths(&mut self, deaths: Vec<(NodeId, Timestamp)>) {
        for (node, before) in deaths {
            raise(&mut self.deaths, node, before);
            raise(&mut self.persisted_deaths, node, before);
        }
    }

    /// For each node, the timestamp before which its sessions have ended. `recipient` learns of its own death at once, and of
    /// the others only when they are persisted.
    pub fn sessions_over(&self, recipient: NodeId) -> Vec<(NodeId, Timestamp)> {
        let deaths = |node: NodeId| if node == recipient { &self.deaths } else { &self.persisted_deaths };
        let over = self.nodes.iter().map(|(node, member)| (*node, member.sessions_over(deaths(*node))));
        let lost_nodes = self.lost_nodes.iter().map(|node| (*node, Timestamp::MAX));
        over.filter(|(_, before)| *before > Timestamp::ZERO).chain(lost_nodes).collect()
    }

    /// The highest GC threshold up to `wanted` that is below the reads of all sessions. Zero while a node that may have
    /// sessions has not reported.
    pub fn gc_threshold(&self, wanted: Timestamp) -> Timestamp {
        self.oldest_read().map_or(wanted, |(oldest, _)| oldest.before().min(wanted))
    }

    /// The oldest timestamp at which a live node may read, with that node.
    pub fn oldest_read(&self) -> Option<(Timestamp, NodeId)> {
        let may_read = self.nodes.values().filter(|member| !member.is_declared_dead);
        let oldest = |member: &Member| member.reads.as_ref().map_or(Some(Timestamp::ZERO), |reads| reads.oldest);
        may_read.filter_map(|member| Some((oldest(member)?, member.info.node))).min()
    }

    /// Table locks rely on a node that is not `live` having no lease. So a new leader reports every node as live for
    /// one expiry period, even one that was decommissioned long ago. The silence of a node that was dead before tells it apart.
    pub fn list(&self, now: Mono) -> Vec<NodeInfo> {
        let seen_now = |member: &Member| {
            let live = now.since(member.heard) < self.expiry;
            let was_replaced = member.recorded_silence_ms == REPLACED;
            let silence = member.silence(now).max(if was_replaced { self.expiry } else { Duration::ZERO });
            NodeInfo { silent_ms: millis(silence), live, ..member.info.clone() }
        };
        self.nodes.values().map(seen_now).collect()
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::version::VERSIONS;

    fn request(token: u64) -> JoinRequest {
        JoinRequest {
            token,
            rpc_address: format!("host{token}:1"),
            sql_address: "s".into(),
            http_address: "h".into(),
            versions: VERSIONS,
        }
    }

    const EXPIRY: Duration = Duration::from_secs(5);

    fn with_two_nodes() -> Registry {
        let mut registry = Registry::load(None, EXPIRY, Mono(0)).unwrap();
        registry.join(NodeId(1), &request(1), Mono(0));
        registry.join(NodeId(2), &request(2), Mono(0));
        registry
    }

    #[test]
    fn members_survive_a_leader_change_and_liveness_does_not() {
        let mut registry = Registry::load(None, EXPIRY, Mono(0)).unwrap();
        assert!(registry.join(NodeId(1), &request(11), Mono(0)));
        assert!(registry.join(NodeId(2), &request(22), Mono(0)));
        assert!(!registry.join(NodeId(2), &request(22), Mono(0)), "a repeated join changes nothing");
        assert_eq!(registry.with_token(22), Some(NodeId(2)));

        let later = Mono(0) + Duration::from_secs(6);
        let status = |info: NodeInfo| NodeStatus {
            node: info.node,
            info,
            replicas: vec![],
            life: Timestamp(30),
            oldest_read: None,
            versions: VERSIONS,
        };
        let info = registry.list(later)[1].clone();
        assert_eq!(registry.heartbeat(&status(info.clone()), later), Some(NodeUpdate::default()));
        let live = |registry: &Registry, now| registry.list(now).iter().map(|info| info.live).collect::<Vec<_>>();
        assert_eq!(live(&registry, later), [false, true]);

        let loaded = Registry::load(Some(registry.encode(0)), EXPIRY, later).unwrap();
        assert_eq!(live(&loaded, later), [true, true]);
        assert_eq!(loaded.with_token(11), Some(NodeId(1)));

        let stranger = NodeInfo { node: NodeId(9), ..info };
        assert_eq!(registry.heartbeat(&status(stranger), later), None);
    }

    fn at(seconds: u64) -> Mono {
        Mono(0) + Duration::from_secs(seconds)
    }

    /// Records a heartbeat of `node` from the address of `host`.
    fn hear(registry: &mut Registry, node: u64, host: u64, now: Mono) {
        let JoinRequest { rpc_address, sql_address, http_address, versions, .. } = request(host);
        let node = NodeId(node);
        let info = NodeInfo { node, rpc_address, sql_address, http_address, silent_ms: 0, live: true };
        let status = NodeStatus { node, info, replicas: vec![], life: Timestamp::ZERO, oldest_read: None, versions };
        assert!(registry.heartbeat(&status, now).is_some());
    }

    /// The registry of a leader that takes over at `now`. Its own clock starts at zero.
    fn next_leader(mut registry: Registry, now: Mono) -> Registry {
        registry.note_silences(Duration::from_secs(300), now);
        Registry::load(Some(registry.encode(0)), EXPIRY, at(0)).unwrap()
    }

    #[test]
    fn the_silence_of_a_dead_node_adds_up_over_leaders() {
        let seen = |registry: &Registry, now: Mono| {
            let info = registry.list(now).remove(0);
            (info.live, info.silent_ms / 1000)
        };
        let mut registry = Registry::load(None, EXPIRY, at(0)).unwrap();
        registry.join(NodeId(1), &request(1), at(0));
        registry = next_leader(registry, at(102));
        assert_eq!(seen(&registry, at(1)), (true, 101), "it may still have a lease");
        assert_eq!(seen(&registry, at(5)), (false, 105));
        registry = next_leader(next_leader(registry, at(1)), at(100));
        assert_eq!(seen(&registry, at(100)), (false, 300));
        registry = next_leader(registry, at(1000));
        assert_eq!(seen(&registry, at(5)), (false, 305), "the record stops growing");

        hear(&mut registry, 1, 1, at(10));
        assert_eq!(seen(&registry, at(15)), (false, 5));
        assert_eq!(seen(&next_leader(registry, at(11)), at(5)), (false, 5));
    }

    #[test]
    fn a_replaced_node_stays_replaced_until_it_returns() {
        let replaced = BTreeMap::from([(NodeId(1), NodeMode::Decommissioning)]);
        let mut registry = Registry::load(None, EXPIRY, at(0)).unwrap();
        registry.join(NodeId(1), &request(1), at(0));
        registry.join(NodeId(2), &JoinRequest { token: 2, ..request(1) }, at(1));
        assert!(registry.effective_modes(at(1)).is_empty(), "it is not dead yet");
        hear(&mut registry, 2, 7, at(2));
        assert_eq!(registry.effective_modes(at(5)), replaced, "its replacement has moved");
        registry = next_leader(next_leader(registry, at(5)), at(1));
        assert_eq!(registry.effective_modes(at(5)), replaced);

        hear(&mut registry, 1, 1, at(6));
        assert!(registry.effective_modes(at(20)).is_empty());
        assert!(next_leader(registry, at(20)).effective_modes(at(5)).is_empty());
    }

    #[test]
    fn localities_survive_leaders_and_repeated_joins() {
        let mut registry = with_two_nodes();
        let zone = |text: &str| text.parse::<Locality>().unwrap();
        assert_eq!(registry.set_locality(NodeId(2), zone("region=eu,zone=a")), Some(true));
        assert_eq!(registry.set_locality(NodeId(2), zone("region=eu,zone=a")), Some(false));
        assert_eq!(registry.set_locality(NodeId(9), zone("region=eu")), None);
        registry.join(NodeId(2), &request(2), Mono(0));
        assert_eq!(registry.unheard(), BTreeSet::from([NodeId(1), NodeId(2)]));

        let written = codec::encode_record(&registry.localities().into_iter().collect::<Vec<_>>(), 0);
        let mut loaded = Registry::load(Some(registry.encode(0)), EXPIRY, Mono(0)).unwrap();
        assert!(loaded.localities().is_empty());
        loaded.load_localities(written).unwrap();
        assert_eq!(loaded.localities(), BTreeMap::from([(NodeId(2), zone("region=eu,zone=a"))]));
    }

    #[test]
    fn disks_are_low_until_their_nodes_say_otherwise_or_fall_silent() {
        let mut registry = Registry::load(None, EXPIRY, Mono(0)).unwrap();
        registry.join(NodeId(1), &request(1), Mono(0));
        assert_eq!(registry.set_low_disk(NodeId(9), Some(7)), None);
        assert_eq!(registry.set_low_disk(NodeId(1), Some(7)), Some(true));
        assert_eq!(registry.set_low_disk(NodeId(1), Some(6)), Some(false));
        assert_eq!(registry.low_disks(Mono(0)), BTreeMap::from([(NodeId(1), 6)]));
        assert!(registry.low_disks(Mono(0) + EXPIRY).is_empty());
        assert_eq!(registry.set_low_disk(NodeId(1), None), Some(true));
        assert!(registry.low_disks(Mono(0)).is_empty());
    }

    #[test]
    fn an_excluded_node_stays_excluded() {
        let mut registry = with_two_nodes();
        assert_eq!(registry.encode_lost_nodes(0), None);
        let before = registry.encode(0);
        registry.mark_lost([NodeId(2)]);
        assert!(!registry.knows(NodeId(2)) && registry.with_token(2).is_none());
        assert_eq!(registry.sessions_over(NodeId(2)), [(NodeId(2), Timestamp::MAX)]);

        // The persisted members may be older.
        let mut loaded = Registry::load(Some(before), EXPIRY, Mono(0)).unwrap();
        loaded.load_lost_nodes(registry.encode_lost_nodes(0).unwrap()).unwrap();
        assert!(loaded.is_lost(NodeId(2)) && !loaded.knows(NodeId(2)) && loaded.knows(NodeId(1)));
    }

    #[test]
    fn sessions_end_with_their_node_and_hold_the_gc_threshold_down() {
        let mut registry = with_two_nodes();
        let status = |node: u64, life: u64, oldest: Option<u64>| {
            let info = Registry::load(None, EXPIRY, Mono(0)).map(|mut empty| {
                empty.join(NodeId(node), &request(node), Mono(0));
                empty.list(Mono(0)).remove(0)
            });
            NodeStatus {
                node: NodeId(node),
                info: info.unwrap(),
                replicas: vec![],
                life: Timestamp(life),
                oldest_read: oldest.map(Timestamp),
                versions: VERSIONS,
            }
        };
        registry.heartbeat(&status(1, 100, None), Mono(0));
        assert_eq!(registry.gc_threshold(Timestamp(900)), Timestamp::ZERO, "node 2 has not spoken");
        registry.heartbeat(&status(2, 200, Some(500)), Mono(0));
        assert_eq!(registry.gc_threshold(Timestamp(900)), Timestamp(499));
        assert_eq!(registry.sessions_over(NodeId(2)), [(NodeId(1), Timestamp(100)), (NodeId(2), Timestamp(200))]);

        let later = Mono(0) + EXPIRY;
        let asked = |number| LastTimestamps::from([(NodeId(2), (Timestamp(number), later))]);
        registry.heartbeat(&status(1, 100, None), later);
        assert_eq!(registry.newly_dead(&asked(700), later), [NodeId(2)]);
        registry.bury(&[NodeId(2)], Timestamp(800), later);
        assert!(registry.newly_dead(&asked(700), later).is_empty());
        assert_eq!(registry.sessions_over(NodeId(2))[1], (NodeId(2), Timestamp(800)));
        assert_eq!(registry.gc_threshold(Timestamp(900)), Timestamp(900));
        assert_eq!(registry.sessions_over(NodeId(1))[1], (NodeId(2), Timestamp(200)), "it is not persisted yet");
        registry.note_persisted_deaths(registry.deaths_to_persist().unwrap());
        assert_eq!(registry.sessions_over(NodeId(1))[1], (NodeId(2), Timestamp(800)));
        assert_eq!(registry.deaths_to_persist(), None);

        let dies_again = |number, now| registry.newly_dead(&asked(number), now).contains(&NodeId(2));
        assert!(!dies_again(700, later + EXPIRY), "it has begun nothing since");
        assert!(!dies_again(810, later), "its heartbeat may still come");
        assert!(dies_again(810, later + EXPIRY));

        registry.heartbeat(&status(2, 850, None), later);
        assert_eq!(registry.sessions_over(NodeId(2))[1], (NodeId(2), Timestamp(850)), "it lives another life");
    }

    #[test]
    fn draining_ends_with_the_process_and_leaving_does_not() {
        let mut registry = with_two_nodes();
        let infos = registry.list(Mono(0));
        let status = |node: usize, life: u64| NodeStatus {
            node: infos[node - 1].node,
            info: infos[node - 1].clone(),
            replicas: vec![],
            life: Timestamp(life),
            oldest_read: None,
            versions: VERSIONS,
        };
        registry.heartbeat(&status(1, 10), Mono(0));
        registry.heartbeat(&status(2, 20), Mono(0));
        assert_eq!(registry.set_mode(NodeId(1), NodeMode::Draining { life: Timestamp::ZERO }), Some(true));
        assert_eq!(registry.set_mode(NodeId(1), NodeMode::Draining { life: Timestamp::ZERO }), Some(false));
        assert_eq!(registry.set_mode(NodeId(2), NodeMode::Decommissioning), Some(true));
        assert_eq!(registry.set_mode(NodeId(3), NodeMode::Decommissioning), None);

        let mut loaded = Registry::load(Some(registry.encode(0)), EXPIRY, Mono(0)).unwrap();
        loaded.load_modes(codec::encode_record(&Vec::from_iter(registry.modes()), 0)).unwrap();
        assert_eq!(loaded.modes(), registry.modes());
        assert_eq!(loaded.heartbeat(&status(1, 10), Mono(0)), Some(NodeUpdate::default()));
        assert_eq!(loaded.modes()[&NodeId(1)], NodeMode::Draining { life: Timestamp(10) });
        let update = Some(NodeUpdate { addresses: false, modes: true });
        assert_eq!(loaded.heartbeat(&status(1, 11), Mono(0)), update, "it lives another life");
        assert_eq!(loaded.heartbeat(&status(2, 21), Mono(0)), Some(NodeUpdate::default()));
        assert_eq!(loaded.modes(), BTreeMap::from([(NodeId(2), NodeMode::Decommissioning)]));
    }
}
