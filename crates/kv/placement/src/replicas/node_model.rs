//! The planner's model of each node, which it updates as it adds actions.

use std::collections::{BTreeMap, BTreeSet};

use keyspace::NodeId;
use rpc::cluster::NodeMode;
use rpc::range::{ReplicaDescriptor, ReplicaRole};

use super::copysets::{Copyset, copyset_of};
use super::load_model::{LoadModel, Shift};
use super::topology::Topology;
use super::{Action, Situation};
use crate::directory::Entry;
use crate::knobs;

/// The least mean size that balancing assumes, so that small ranges are not moved for their size.
const BYTES_MIN: f64 = (64 << 20) as f64;

/// A repair prefers a node that is up to this many times as full as the emptiest, if that leads into an existing copyset.
const COPYSET_SLACK: f64 = 1.1;

pub(super) struct NodeModel<'a> {
    pub situation: &'a Situation<'a>,
    pub topology: Topology<'a>,
    pub loads: LoadModel<'a>,
    pub node_states: BTreeMap<NodeId, NodeState>,
    pub copysets: BTreeSet<Copyset>,
    /// The count of members, live or not, that are not decommissioning.
    pub members_that_stay: usize,
    pub leader_moves_left: usize,
    pub drain_moves_left: usize,
    /// The means over the nodes that accept replicas. The mean size is at least [`BYTES_MIN`].
    replicas_mean: f64,
    bytes_mean: f64,
}

#[derive(Clone, Copy, Debug, PartialEq)]
pub(super) struct NodeState {
    pub is_live: bool,
    /// True if its replicas must move, because it is dead or decommissioning.
    pub must_drain: bool,
    /// True if it has reported its replicas to this leader.
    pub has_reported: bool,
    /// Its disk is not nearly full.
    pub has_space: bool,
    pub is_slow: bool,
    pub mode: NodeMode,
    pub replicas: usize,
    pub bytes: u64,
    pub leaders: usize,
    /// The weight of its learners that have not caught up.
    pub arriving: usize,
    /// The count of such learners in the ranges that it leads.
    pub departing: usize,
}

impl NodeState {
    /// True if it is live and neither draining nor decommissioning.
    pub fn is_in_use(&self) -> bool {
        self.is_live && self.mode == NodeMode::Active
    }

    pub fn takes_leaders(&self) -> bool {
        self.has_room() && !self.is_slow
    }

    fn has_room(&self) -> bool {
        self.is_in_use() && self.has_space
    }

    /// A node that has not reported yet has no known locality either.
    pub fn takes_replicas(&self) -> bool {
        self.has_room() && self.has_reported
    }
}

impl<'a> NodeModel<'a> {
    pub fn new(situation: &'a Situation<'a>) -> NodeModel<'a> {
        let state = |node: &rpc::cluster::NodeInfo| {
            let mode = situation.modes.get(&node.node).copied().unwrap_or(NodeMode::Active);
            let state = NodeState {
                is_live: node.live,
                must_drain: situation.must_drain(node),
                has_reported: !situation.unheard.contains(&node.node),
                has_space: !situation.low_disks.contains(&node.node),
                is_slow: situation.slow.contains_key(&node.node),
                mode,
                replicas: 0,
                bytes: 0,
                leaders: 0,
                arriving: 0,
                departing: 0,
            };
            (node.node, state)
        };
        let node_states: BTreeMap<NodeId, NodeState> = situation.nodes.iter().map(state).collect();
        let sharing = Vec::from_iter(node_states.keys().copied().filter(|node| node_states[node].takes_leaders()));
        let mut node_model = NodeModel {
            situation,
            topology: Topology::new(situation),
            loads: LoadModel::new(situation, &sharing),
            node_states,
            copysets: BTreeSet::new(),
            members_that_stay: 0,
            leader_moves_left: situation.limits.leader_moves,
            drain_moves_left: situation.limits.drain_moves,
            replicas_mean: 0.0,
            bytes_mean: 0.0,
        };
        node_model.members_that_stay =
            node_model.node_states.values().filter(|state| state.mode != NodeMode::Decommissioning).count();
        node_model.count();
        node_model
    }

    fn count(&mut self) {
        for entry in self.situation.directory.entries() {
            let mut copies = 0;
            for replica in &entry.descriptor.replicas {
                let Some(state) = self.node_states.get_mut(&replica.node) else { continue };
                state.replicas += 1;
                state.bytes += entry.size_bytes;
                let arrives = replica.role == ReplicaRole::Learner && !entry.caught_up.contains(&replica.replica);
                state.arriving += usize::from(arrives) * self.situation.limits.weight(entry);
                copies += usize::from(arrives && state.is_live);
            }
            if let Some(state) = entry.leader.and_then(|(_, node)| self.node_states.get_mut(&node)) {
                state.leaders += 1;
                state.departing += copies;
            }
            self.copysets.insert(copyset_of(entry));
        }
        let in_use: Vec<&NodeState> = self.node_states.values().filter(|state| state.is_in_use()).collect();
        let mean = |sum: f64| sum / in_use.len().max(1) as f64;
        self.replicas_mean = mean(in_use.iter().map(|state| state.replicas as f64).sum()).max(1.0);
        self.bytes_mean = mean(in_use.iter().map(|state| state.bytes as f64).sum()).max(BYTES_MIN);
    }

    /// Updates the model as if the action had been executed.
    pub fn note(&mut self, entry: &Entry, leader: NodeId, action: &Action) {
        match action {
            Action::AddLearner { node, replaces } => {
                if let Some(state) = self.node_states.get_mut(node) {
                    state.replicas += 1;
                    state.bytes += entry.size_bytes;
                    state.arriving += self.situation.limits.weight(entry);
                }
                self.node_states.entry(leader).and_modify(|state| state.departing += 1);
                match replaces {
                    Some(replaced) => self.count_move(entry, *replaced, *node),
                    None => drop(self.copysets.insert(self.copyset_after(entry, None, *node))),
                }
            }
            Action::Change { promote, remove, .. } => {
                if let ([new], [old]) = (&promote[..], &remove[..]) {
                    self.assume_move(entry, old.node, new.node);
                }
                for replica in remove {
                    if !self.is_leaving(entry, replica.node) {
                        self.subtract_replica(entry, replica.node);
                    }
                }
            }
            Action::TransferLeader { to } => {
                let left = match self.takes_leaders(leader) {
                    true => &mut self.leader_moves_left,
                    false => &mut self.drain_moves_left,
                };
                *left = left.saturating_sub(1);
                if self.loads.planned(entry.descriptor.id).is_none() {
                    self.loads.assume(entry.descriptor.id, Shift::led_by(*to));
                }
                for (node, change) in [(leader, -1), (*to, 1)] {
                    if let Some(state) = self.node_states.get_mut(&node) {
                        state.leaders = state.leaders.saturating_add_signed(change);
                    }
                }
            }
        }
    }

    pub fn subtract_replica(&mut self, entry: &Entry, node: NodeId) {
        if let Some(state) = self.node_states.get_mut(&node) {
            state.replicas -= 1;
            state.bytes -= entry.size_bytes;
        }
    }

    // ---- queries about a node ----

    /// True if the node may begin to copy another replica for balancing. A saturated one copies slowly, so a few at a time are
    /// finished sooner, and leave the other leaders free to move.
    pub fn may_send_copy(&self, node: NodeId) -> bool {
        self.situation.usages.is_saturated(node) != Some(true)
            || self.node_states.get(&node).is_some_and(|state| state.departing < knobs::DEPARTURES_MAX.get())
    }

    pub fn mode(&self, node: NodeId) -> NodeMode {
        self.node_states.get(&node).map_or(NodeMode::Active, |state| state.mode)
    }

    pub fn is_live(&self, node: NodeId) -> bool {
        self.node_states.get(&node).is_some_and(|state| state.is_live)
    }

    pub fn is_in_use(&self, node: NodeId) -> bool {
        self.node_states.get(&node).is_some_and(NodeState::is_in_use)
    }

    /// True if the node is in use, is not slow, and its disk is not low.
    pub fn takes_leaders(&self, node: NodeId) -> bool {
        self.node_states.get(&node).is_some_and(NodeState::takes_leaders)
    }

    /// True if leaders may move to the node by choice. A penalised node would lose them again once there is a majority without
    /// it, as there seems to be whenever the system range has a new leader.
    pub fn attracts_leaders(&self, node: NodeId) -> bool {
        self.takes_leaders(node) && !self.situation.penalised.contains(&node)
    }

    /// A node that is no longer a member counts too.
    pub fn must_drain(&self, node: NodeId) -> bool {
        self.node_states.get(&node).is_none_or(|state| state.must_drain)
    }

    pub fn drain_reason(&self, node: NodeId) -> String {
        match self.mode(node) {
            NodeMode::Decommissioning => format!("{node} is taken out of use"),
            _ => format!("{node} is gone"),
        }
    }

    /// True if another replica may be sent to the node now.
    pub fn is_open(&self, node: NodeId) -> bool {
        self.node_states
            .get(&node)
            .is_some_and(|state| state.takes_replicas() && state.arriving < self.situation.limits.small_arrivals())
    }

    /// How much the balance improves if this node loses a replica of that size. It is the slope of the sum that
    /// [`NodeModel::gain`] lowers, scaled to an integer so that it can be sorted.
    pub fn relief(&self, node: NodeId, bytes: u64) -> u64 {
        let Some(state) = self.node_states.get(&node) else { return u64::MAX };
        let by_number = state.replicas as f64 / self.replicas_mean / self.replicas_mean;
        let by_size = state.bytes as f64 / self.bytes_mean * (bytes as f64 / self.bytes_mean);
        ((by_number + by_size) * 1e9) as u64
    }

    /// How much a move of a replica of that size lowers the sum over all nodes of (replicas / mean)² + (bytes / mean)².
    pub fn gain(&self, from: &NodeState, to: &NodeState, bytes: u64) -> f64 {
        let fall = |from: f64, to: f64, moved: f64, mean: f64| 2.0 * moved * (from - to - moved) / mean / mean;
        fall(from.replicas as f64, to.replicas as f64, 1.0, self.replicas_mean)
            + fall(from.bytes as f64, to.bytes as f64, bytes as f64, self.bytes_mean)
    }

    pub fn means(&self) -> (f64, f64) {
        (self.replicas_mean, self.bytes_mean)
    }

    // ---- queries about a range ----

    /// The load of the range's leader, if all gateways are remote.
    pub fn load(&self, entry: &Entry) -> u64 {
        self.loads.of_range(entry.descriptor.id).map_or(0, |load| (load.leader + load.requests) as u64)
    }

    pub fn live_leader(&self, entry: &Entry) -> Option<NodeId> {
        entry.leader.map(|(_, node)| node).filter(|node| self.is_live(*node))
    }

    /// The eligible nodes with free space that have no replica of the range.
    pub fn free_nodes(&self, entry: &Entry) -> impl Iterator<Item = (NodeId, &NodeState)> {
        let with_room =
            self.node_states.iter().filter(|(_, state)| state.has_room()).map(|(node, state)| (*node, state));
        with_room
            .filter(move |(node, _)| !has_replica(entry, *node) && self.topology.may_hold(entry.descriptor.id, *node))
    }

    /// The node for an additional replica: one of the emptiest of those that give the best placement. `None` if none of those
    /// accepts a replica now.
    pub fn place_for(&self, entry: &Entry) -> Option<NodeId> {
        let range = entry.descriptor.id;
        let others = entry.descriptor.replicas.iter().map(|replica| replica.node);
        let stay: Vec<NodeId> =
            others.filter(|node| !self.must_drain(*node) && self.topology.may_hold(range, *node)).collect();
        let with = |node: NodeId| (self.topology.penalty(range, stay.iter().copied().chain([node])), node);
        let free = self.free_nodes(entry).filter(|(_, state)| state.takes_replicas());
        let free: Vec<_> = free.map(|(node, _)| with(node)).collect();
        let best = free.iter().map(|(penalty, _)| *penalty).min()?;
        let open = free.iter().filter(|(penalty, node)| *penalty == best && self.is_open(*node));
        let mut open: Vec<_> = open.map(|(_, node)| (self.relief(*node, entry.size_bytes), *node)).collect();
        open.sort_unstable();
        let (least, emptiest) = *open.first()?;
        let nearly_as_empty = open.into_iter().take_while(|(relief, _)| *relief as f64 <= COPYSET_SLACK * least as f64);
        nearly_as_empty.map(|(_, node)| node).find(|node| self.joins_copyset(entry, None, *node)).or(Some(emptiest))
    }

    /// The range's copyset with a voter on `to`, and without those on `from` and on nodes that leave.
    pub fn copyset_after(&self, entry: &Entry, from: Option<NodeId>, to: NodeId) -> Copyset {
        let mut nodes = copyset_of(entry);
        nodes.retain(|node| Some(*node) != from && !self.must_drain(*node));
        nodes.insert(nodes.partition_point(|node| *node < to), to);
        nodes
    }

    pub fn joins_copyset(&self, entry: &Entry, from: Option<NodeId>, to: NodeId) -> bool {
        self.copysets.contains(&self.copyset_after(entry, from, to))
    }

    /// The next leader of a range: a voter that has caught up, on the preferred node with the fewest leaders. If
    /// necessary it is on a draining or slow node or one with a low disk, but never on an unresponsive one.
    pub fn successor(&self, entry: &Entry, leader: NodeId) -> Option<NodeId> {
        let others = entry.descriptor.replicas.iter().filter(|replica| replica.node != leader);
        let willing = others.filter(|replica| self.can_lead(entry, replica)).map(|replica| replica.node);
        let gives_up_too = self.mode(leader) != NodeMode::Active;
        let willing = willing.filter(|node| self.is_in_use(*node) || !gives_up_too);
        let is_preferred = |node: NodeId| self.topology.may_lead(entry.descriptor.id, node);
        let is_last_resort = |node: NodeId| (!self.is_in_use(node), !self.takes_leaders(node));
        willing.min_by_key(|node| (is_last_resort(*node), !is_preferred(*node), self.node_states[node].leaders, *node))
    }

    pub fn can_lead(&self, entry: &Entry, replica: &ReplicaDescriptor) -> bool {
        replica.role == ReplicaRole::Voter
            && self.is_live(replica.node)
            && entry.caught_up.contains(&replica.replica)
            && !entry.damaged.contains(&replica.replica)
    }
}

pub(super) fn has_replica(entry: &Entry, node: NodeId) -> bool {
    entry.descriptor.replicas.iter().any(|replica| replica.node == node)
}
