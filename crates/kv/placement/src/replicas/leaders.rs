//! Leader placement: by the tables' preferences first, then by gateway, then by load, and last by count.
//!
//! A request to a remote leader costs its gateway about as much as evaluating it, and a round trip besides. So a leader moves
//! to the gateway that sends most of its requests, and stays while that sends more than half. The oracle follows all requests
//! together. In a small cluster no leader is moved for the count, which would only take the data away from the oracle.
//! If an election has separated the two, the oracle returns to the data.
//!
//! A node is *busy* if the load of its leaders exceeds the mean by a margin. It transfers the leader that best evens
//! out its load with another node, without making that one busy instead. A transfer by count takes the idlest range,
//! and keeps the target within half the margin. So each transfer by load lowers the sum of the squared excess loads, no
//! transfer by count raises it, and small fluctuations move nothing.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use keyspace::{NodeId, RangeId, SYSTEM_RANGE};
use rpc::range::ReplicaRole;

use super::node_model::{NodeModel, has_replica};
use super::spread::TOLERANCE;
use super::{Action, Decision};
use crate::directory::Entry;
use crate::loads::FOLLOWED_RATE_MIN;

/// The margin as a percentage of the mean load, unless `Limits::load_margin` is higher.
const LOAD_MARGIN_PERCENT: u64 = 20;

/// The share of a range's requests from which a gateway attracts its leader.
pub const FOLLOWED_PERCENT: u64 = 75;

/// The keys per second from which the oracle follows the data.
const FOLLOWED_LOAD_MIN: u64 = 100;

/// The most ranges of a small cluster.
const FEW_RANGES: usize = 4;

/// The ranges whose leaders may be moved, by leader, with the idlest first.
type Led<'a> = BTreeMap<NodeId, Vec<&'a Entry>>;

struct Move<'a> {
    entry: &'a Entry,
    from: NodeId,
    to: NodeId,
    why: String,
}

impl<'a> NodeModel<'a> {
    pub(super) fn spread_leaders(&mut self, busy: &BTreeSet<RangeId>, decisions: &mut Vec<Decision>) {
        let mut led = Led::new();
        let is_small = self.situation.directory.entries().nth(FEW_RANGES).is_none();
        for entry in self.situation.directory.entries() {
            let id = entry.descriptor.id;
            // During a replica move the leader stays, because it may just have been transferred for that move.
            let moves = self.situation.manual_moves.contains_key(&id)
                || entry.descriptor.replicas.iter().any(|replica| replica.role == ReplicaRole::Learner);
            let stays = busy.contains(&id) || moves || self.situation.pinned.contains(&id);
            let Some(leader) = self.live_leader(entry).filter(|_| !stays) else { continue };
            let is_at_gateway = self.situation.gateways.get(&id).is_some_and(|gateway| gateway.node == leader);
            let follows_data = id == SYSTEM_RANGE && is_small && !is_at_gateway;
            let next = self.move_by_preference(entry, leader).or_else(|| self.move_to_gateway(entry, leader));
            let next = next.or_else(|| follows_data.then(|| self.move_to_data(entry, leader))?);
            match next.filter(|_| self.leader_moves_left > 0) {
                Some(next) => decisions.push(self.decide(next)),
                None if id == SYSTEM_RANGE || is_at_gateway => {}
                None => led.entry(leader).or_default().push(entry),
            }
        }
        led.values_mut().for_each(|entries| entries.sort_by_cached_key(|entry| self.load(entry)));
        while self.leader_moves_left > 0 {
            let by_count = || if is_small { None } else { self.move_by_count(&led) };
            let Some(next) = self.move_by_load(&led).or_else(by_count) else { return };
            led.entry(next.from).or_default().retain(|other| other.descriptor.id != next.entry.descriptor.id);
            decisions.push(self.decide(next));
        }
    }

    fn decide(&mut self, Move { entry, from, to, why }: Move<'_>) -> Decision {
        let action = Action::TransferLeader { to };
        self.note(entry, from, &action);
        Decision { range: entry.descriptor.id, leader: from, action, why }
    }

    fn move_by_preference(&self, entry: &'a Entry, from: NodeId) -> Option<Move<'a>> {
        let id = entry.descriptor.id;
        if self.topology.may_lead(id, from) {
            return None;
        }
        let to = self.successor(entry, from).filter(|to| self.takes_leaders(*to) && self.topology.may_lead(id, *to))?;
        let eligible = self.topology.rules(id)?;
        let owner = if eligible.is_primary { "the cluster" } else { "its table" };
        let why = format!("{owner} prefers {}", eligible.rules.leader_preference);
        Some(Move { entry, from, to, why })
    }

    fn move_to_gateway(&self, entry: &'a Entry, from: NodeId) -> Option<Move<'a>> {
        let gateway = self.situation.gateways.get(&entry.descriptor.id)?;
        if gateway.percent < FOLLOWED_PERCENT || gateway.keys_per_second < FOLLOWED_RATE_MIN {
            return None;
        }
        let to = self.takers(entry, from).find(|to| *to == gateway.node)?;
        Some(Move { entry, from, to, why: format!("{} % of its requests come from {to}", gateway.percent) })
    }

    /// Moves the oracle to the node whose leaders serve most of the load.
    fn move_to_data(&self, system: &'a Entry, from: NodeId) -> Option<Move<'a>> {
        let data = || self.situation.directory.entries().filter(|entry| entry.descriptor.id != SYSTEM_RANGE);
        let total: u64 = data().map(|entry| self.load(entry)).sum();
        let led_by = |node| data().filter(move |entry| self.live_leader(entry) == Some(node));
        let serves_most =
            |node: &NodeId| 100 * led_by(*node).map(|entry| self.load(entry)).sum::<u64>() >= FOLLOWED_PERCENT * total;
        let to = self.takers(system, from).find(serves_most).filter(|_| total >= FOLLOWED_LOAD_MIN)?;
        Some(Move { entry: system, from, to, why: format!("{to} leads the data that is in use") })
    }

    fn move_by_load(&self, led: &Led<'a>) -> Option<Move<'a>> {
        let (mean, margin) = self.mean_load_and_margin();
        let load = |node: NodeId| self.node_states[&node].load;
        let mut busy: Vec<NodeId> = led.keys().copied().filter(|node| load(*node) > mean + margin).collect();
        busy.sort_by_key(|node| Reverse(load(*node)));
        busy.into_iter().find_map(|from| {
            let used = led[&from].iter().rev().take_while(|entry| self.load(entry) > 0);
            let moves = used.flat_map(|entry| self.takers(entry, from).map(move |to| (*entry, to)));
            let gain = |entry: &Entry, to: NodeId| {
                let (gap, moved) = (load(from).saturating_sub(load(to)), self.load(entry));
                (gap > margin && 3 * moved <= 2 * gap).then(|| moved.saturating_mul(gap - moved))
            };
            let gains = moves.filter_map(|(entry, to)| Some((gain(entry, to)?, entry, to)));
            let (_, entry, to) = gains.max_by_key(|(gain, ..)| *gain)?;
            let why = format!("{from} is asked for {} keys a second and {to} for {}", load(from), load(to));
            Some(Move { entry, from, to, why })
        })
    }

    fn move_by_count(&self, led: &Led<'a>) -> Option<Move<'a>> {
        let in_use: Vec<(NodeId, usize)> = self
            .node_states
            .iter()
            .filter(|(_, state)| state.is_in_use())
            .map(|(node, state)| (*node, state.leaders))
            .collect();
        let mean = in_use.iter().map(|(_, leaders)| *leaders as f64).sum::<f64>() / in_use.len().max(1) as f64;
        let gap = (TOLERANCE * mean).max(2.0);
        let (mut donors, mut targets) = (in_use.clone(), in_use);
        donors.sort_by_key(|(node, leaders)| (Reverse(*leaders), *node));
        targets.sort_by_key(|(node, leaders)| (*leaders, *node));
        let (mean_load, margin) = self.mean_load_and_margin();
        let pairs = donors.iter().flat_map(|from| targets.iter().map(move |to| (*from, *to)));
        let mut uneven = pairs.filter(|((_, most), (_, fewest))| *most as f64 - *fewest as f64 >= gap);
        uneven.find_map(|((from, most), (to, fewest))| {
            let spare = (mean_load + margin / 2).saturating_sub(self.node_states[&to].load);
            let mut light = led.get(&from)?.iter().take_while(|entry| self.load(entry) <= spare);
            let entry = light.find(|entry| has_replica(entry, to) && self.takers(entry, from).any(|it| it == to))?;
            Some(Move { entry, from, to, why: format!("{from} leads {most} ranges and {to} {fewest}") })
        })
    }

    /// The nodes that can lead a range instead of `from`, and are at least as preferred.
    fn takers(&self, entry: &Entry, from: NodeId) -> impl Iterator<Item = NodeId> {
        let is_preferred = |node: NodeId| self.topology.may_lead(entry.descriptor.id, node);
        let able = entry.descriptor.replicas.iter().filter(|replica| self.can_lead(entry, replica));
        able.map(|replica| replica.node)
            .filter(move |to| *to != from && self.takes_leaders(*to) && (is_preferred(*to) || !is_preferred(from)))
    }

    fn mean_load_and_margin(&self) -> (u64, u64) {
        let leading = self.node_states.values().filter(|state| state.takes_leaders());
        let mean = leading.clone().map(|state| state.load).sum::<u64>() / leading.count().max(1) as u64;
        (mean, (mean * LOAD_MARGIN_PERCENT / 100).max(self.situation.limits.load_margin))
    }
}
