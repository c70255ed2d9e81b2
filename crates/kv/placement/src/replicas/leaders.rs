//! Leader transfers that are not for load: to the nodes that a table prefers, of the oracle, and by count.
//!
//! The oracle follows the node that fetches most timestamps. That is the main gateway, or the leader of the data in use, which
//! fetches them for its gateways. In a small cluster no leader is moved for the count, which would only take the data away from the
//! oracle.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};

use keyspace::{NodeId, RangeId, SYSTEM_RANGE};
use rpc::range::ReplicaRole;

use super::load_model::Shift;
use super::node_model::NodeModel;
use super::{Action, Decision};
use crate::directory::Entry;
use crate::knobs;

/// The most ranges of a small cluster.
const FEW_RANGES: usize = 4;

/// The ranges whose leaders could move from the first node to the second, with the idlest first.
type Transfers<'a> = BTreeMap<(NodeId, NodeId), VecDeque<&'a Entry>>;

pub(super) struct Move<'a> {
    entry: &'a Entry,
    from: NodeId,
    to: NodeId,
    why: String,
}

impl<'a> NodeModel<'a> {
    pub(super) fn spread_leaders(&mut self, busy: &BTreeSet<RangeId>, decisions: &mut Vec<Decision>) {
        let mut led = Vec::new();
        for entry in self.situation.directory.entries() {
            let id = entry.descriptor.id;
            // During a replica move the leader stays, because it may just have been transferred for that move.
            let moves = self.situation.manual_moves.contains_key(&id)
                || self.situation.moves.get(id).is_some()
                || entry.descriptor.replicas.iter().any(|replica| replica.role == ReplicaRole::Learner);
            let stays = busy.contains(&id) || moves || self.situation.pinned.contains(&id);
            let Some(leader) = self.live_leader(entry).filter(|_| !stays) else { continue };
            let next = self.move_by_preference(entry, leader).or_else(|| self.move_of_oracle(entry, leader));
            match next.filter(|_| self.leader_moves_left > 0) {
                Some(next) => decisions.push(self.decide(next)),
                None if id == SYSTEM_RANGE => {}
                None => led.push((entry, leader)),
            }
        }
        let is_small = self.situation.directory.entries().nth(FEW_RANGES).is_none();
        if !is_small && self.uneven_pairs().next().is_some() {
            self.balance_counts(led, decisions);
        }
    }

    fn decide(&mut self, Move { entry, from, to, why }: Move<'_>) -> Decision {
        let action = Action::TransferLeader { to };
        self.note(entry, from, &action);
        Decision { range: entry.descriptor.id, leader: from, action, why }
    }

    pub(super) fn move_by_preference(&self, entry: &'a Entry, from: NodeId) -> Option<Move<'a>> {
        let id = entry.descriptor.id;
        if self.topology.may_lead(id, from) {
            return None;
        }
        let to =
            self.successor(entry, from).filter(|to| self.attracts_leaders(*to) && self.topology.may_lead(id, *to))?;
        let eligible = self.topology.rules(id)?;
        let owner = if eligible.follows_regions { "the cluster" } else { "its table" };
        let why = format!("{owner} prefers {}", eligible.rules.leader_preference);
        Some(Move { entry, from, to, why })
    }

    fn move_of_oracle(&self, entry: &'a Entry, from: NodeId) -> Option<Move<'a>> {
        if entry.descriptor.id != SYSTEM_RANGE {
            return None;
        }
        let (client, percent) = self.loads.main_oracle_client()?;
        let to = self.takers(entry, from).find(|to| *to == client)?;
        Some(Move { entry, from, to, why: format!("{percent} % of its requests come from {to}") })
    }

    fn balance_counts(&mut self, mut led: Vec<(&'a Entry, NodeId)>, decisions: &mut Vec<Decision>) {
        led.retain(|(entry, from)| !self.loads.is_heavy(entry.descriptor.id) && !self.loads.is_adapting(*from));
        led.sort_by_cached_key(|(entry, _)| self.load(entry));
        let (mut transfers, mut moved) = (Transfers::new(), BTreeSet::new());
        for (entry, from) in led {
            self.takers(entry, from).for_each(|to| transfers.entry((from, to)).or_default().push_back(entry));
        }
        while self.leader_moves_left > 0 {
            let next = self.uneven_pairs().find_map(|((from, most), (to, fewest))| {
                let entries = transfers.get_mut(&(from, to))?;
                let entry = std::iter::from_fn(|| entries.pop_front()).find(|entry| {
                    !moved.contains(&entry.descriptor.id) && !self.loads.would_undo(entry, Shift::led_by(to))
                })?;
                Some(Move { entry, from, to, why: format!("{from} leads {most} ranges, and {to} leads {fewest}") })
            });
            let Some(next) = next else { return };
            moved.insert(next.entry.descriptor.id);
            decisions.push(self.decide(next));
        }
    }

    /// The pairs of nodes of which the first leads too many more ranges, each with its count. The most uneven come first.
    fn uneven_pairs(&self) -> impl Iterator<Item = ((NodeId, usize), (NodeId, usize))> + use<> {
        let in_use = self.node_states.iter().filter(|(_, state)| state.is_in_use());
        let mut donors: Vec<(NodeId, usize)> = in_use.map(|(node, state)| (*node, state.leaders)).collect();
        let mean = donors.iter().map(|(_, leaders)| *leaders as f64).sum::<f64>() / donors.len().max(1) as f64;
        let gap = (knobs::SPREAD_TOLERANCE.get() * mean).max(2.0);
        let mut targets = donors.clone();
        donors.sort_by_key(|(node, leaders)| (Reverse(*leaders), *node));
        targets.sort_by_key(|(node, leaders)| (*leaders, *node));
        donors.into_iter().flat_map(move |from| {
            let poorer = targets.iter().take_while(|to| from.1 as f64 - to.1 as f64 >= gap);
            poorer.map(|to| (from, *to)).collect::<Vec<_>>()
        })
    }

    /// The nodes that can lead a range instead of `from`, and are at least as preferred.
    pub(super) fn takers(&self, entry: &Entry, from: NodeId) -> impl Iterator<Item = NodeId> {
        let is_preferred = |node: NodeId| self.topology.may_lead(entry.descriptor.id, node);
        let able = entry.descriptor.replicas.iter().filter(|replica| self.can_lead(entry, replica));
        able.map(|replica| replica.node)
            .filter(move |to| *to != from && self.attracts_leaders(*to) && (is_preferred(*to) || !is_preferred(from)))
    }
}
