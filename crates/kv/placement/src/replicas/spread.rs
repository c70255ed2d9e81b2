//! Moves badly placed replicas (`topology`), then balances the load (`load_moves`), and last balances replicas by
//! count and size.
//!
//! A balancing move never worsens a range's placement, and every other move improves it, so neither undoes the other.
//! If localities have different node counts, the nodes of the small ones stay fuller.
//!
//! A balancing move requires two nodes that differ by more than [`knobs::SPREAD_TOLERANCE`], and must lower the sum over all nodes of
//! (replicas / mean)² + (bytes / mean)². So balancing terminates, and small changes in size move nothing.
//!
//! A move begins with a learner, and `moves` finishes it.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};

use keyspace::{NodeId, RangeId, SYSTEM_RANGE};
use rpc::range::ReplicaRole;

use super::node_model::{NodeModel, NodeState, has_replica};
use super::topology::{PlacementPenalty, after_move};
use super::{Action, Decision, Replaced, leads_all};
use crate::directory::Entry;
use crate::knobs;

/// The least differences, in replicas and in bytes, in a busy cluster. Each move for load would otherwise be followed by another.
const BUSY_GAPS_MIN: (f64, f64) = (6.0, (256 << 20) as f64);

/// The difference in size, as a fraction of the mean and in bytes, from which disk space goes before the load.
const URGENT_GAP: f64 = 0.25;
const URGENT_GAP_BYTES_MIN: f64 = (1 << 30) as f64;

/// The factor by which the gain of a move counts more if it leads into an existing copyset.
const COPYSET_BONUS: f64 = 2.0;

/// The most ranges in one plan that wait for a node which accepts no replicas now.
const WAITING_MAX: usize = 1_000;

/// A replica move from the first node to the second.
type Move = (NodeId, NodeId);

/// For each locality, the fullest node and the emptiest one that accepts replicas. The most extreme come first.
struct Extremes {
    fullest: Vec<(NodeId, NodeState)>,
    emptiest: Vec<(NodeId, NodeState)>,
}

/// The candidate pairs of source and target.
fn pairs(extremes: &[Extremes]) -> impl Iterator<Item = ((NodeId, NodeState), (NodeId, NodeState))> {
    extremes.iter().flat_map(|Extremes { fullest, emptiest }| {
        fullest.iter().flat_map(move |from| emptiest.iter().map(move |to| (*from, *to)))
    })
}

impl<'a> NodeModel<'a> {
    /// Replicas move for balance only when no repair is needed and no badly placed replica can be moved.
    pub(super) fn repair_and_balance(&mut self, busy: &mut BTreeSet<RangeId>, decisions: &mut Vec<Decision>) {
        let is_repairing = |decisions: &[Decision]| {
            decisions.iter().any(|decision| matches!(decision.action, Action::AddLearner { .. }))
        };
        if !is_repairing(decisions) {
            self.repair(busy, decisions);
        }
        self.move_leaders_for_load(busy, decisions);
        if !is_repairing(decisions) {
            self.move_replicas_for_load(busy, decisions);
            if self.is_uneven() {
                self.spread_replicas(busy, decisions);
            }
        }
    }

    /// Starts moves of replicas that would be better placed elsewhere.
    fn repair(&mut self, busy: &mut BTreeSet<RangeId>, decisions: &mut Vec<Decision>) {
        if self.topology.is_flat() {
            return;
        }
        let (mut settled, mut waiting) = (BTreeSet::new(), 0);
        for entry in self.situation.directory.entries() {
            let id = entry.descriptor.id;
            if busy.contains(&id) || !self.is_whole(entry) {
                continue;
            }
            let nodes = entry.descriptor.replicas.iter().map(|replica| replica.node);
            let now = self.topology.penalty(id, nodes.clone());
            if now == PlacementPenalty::default() {
                continue;
            }
            let arrangement = (now, self.topology.arrangement(id, nodes));
            if settled.contains(&arrangement) {
                continue;
            }
            let Some((after, moves)) = self.better_moves(entry, now) else {
                settled.insert(arrangement);
                continue;
            };
            let open = moves.into_iter().filter(|(_, to)| self.is_open(*to));
            let next = open.min_by_key(|(from, to)| {
                let relief = |node: NodeId| self.relief(node, entry.size_bytes);
                (leads_all(entry, *from), relief(*to), Reverse(relief(*from)), *to, *from)
            });
            match next {
                Some(next) => {
                    let why = self.why_moved(entry, next.0, now, after);
                    self.begin(entry, next, false, why, busy, decisions);
                }
                None if waiting == WAITING_MAX => return,
                None => waiting += 1,
            }
        }
    }

    /// The best placement that one move can reach, with the moves that reach it. `None` if it is no improvement.
    fn better_moves(&self, entry: &Entry, now: PlacementPenalty) -> Option<(PlacementPenalty, Vec<Move>)> {
        let (id, replicas) = (entry.descriptor.id, &entry.descriptor.replicas);
        let (mut best, mut moves) = (now, Vec::new());
        // Nodes of one locality with the same leader preference are interchangeable.
        let mut known: BTreeMap<_, Vec<(NodeId, PlacementPenalty)>> = BTreeMap::new();
        for (to, _) in self.free_nodes(entry).filter(|(_, state)| state.takes_replicas()) {
            let planner = || {
                let nodes = replicas.iter().map(|replica| replica.node);
                nodes.map(|from| (from, self.topology.penalty(id, after_move(replicas, from, to)))).collect()
            };
            let alike = (self.topology.place(to), self.topology.may_lead(id, to));
            for (from, after) in known.entry(alike).or_insert_with(planner).iter().copied() {
                if after < best {
                    (best, moves) = (after, Vec::new());
                }
                if after == best && best < now {
                    moves.push((from, to));
                }
            }
        }
        (best < now).then_some((best, moves))
    }

    /// Adds the learner of a move. See [`Replaced::takes_lead`].
    pub(super) fn begin(
        &mut self,
        entry: &Entry,
        (from, to): Move,
        takes_lead: bool,
        why: String,
        busy: &mut BTreeSet<RangeId>,
        decisions: &mut Vec<Decision>,
    ) {
        let Some(leader) = self.live_leader(entry) else { return };
        let action = Action::AddLearner { node: to, replaces: Some(Replaced { node: from, takes_lead }) };
        self.note(entry, leader, &action);
        busy.insert(entry.descriptor.id);
        decisions.push(Decision { range: entry.descriptor.id, leader, action, why });
    }

    /// Starts balancing moves, up to each target's limit of arrivals.
    fn spread_replicas(&mut self, busy: &mut BTreeSet<RangeId>, decisions: &mut Vec<Decision>) {
        let mut by_node: BTreeMap<NodeId, Vec<&'a Entry>> = BTreeMap::new();
        for entry in self.situation.directory.entries().filter(|entry| self.is_movable(entry)) {
            for replica in &entry.descriptor.replicas {
                by_node.entry(replica.node).or_default().push(entry);
            }
        }
        let limits = self.situation.limits;
        let moves_max = (self.node_states.len() * limits.arrivals).max(limits.small_arrivals());
        let mut hopeless = BTreeSet::new();
        for _ in 0..moves_max {
            let Some((entry, from, to)) = self.best_move(&by_node, busy, &mut hopeless) else { return };
            let why = format!("{} and {}", self.describe(from), self.describe(to));
            self.begin(entry, (from, to), false, why, busy, decisions);
        }
    }

    fn describe(&self, node: NodeId) -> String {
        let state = &self.node_states[&node];
        format!("{node} has {} replicas of {} MiB", state.replicas, state.bytes >> 20)
    }

    fn is_uneven(&self) -> bool {
        let extremes = self.extremes();
        pairs(&extremes).any(|((_, from), (_, to))| self.differ(&from, &to))
    }

    /// The extremes by count and by size.
    fn extremes(&self) -> [Extremes; 2] {
        [self.extremes_by(|state| state.replicas as u64), self.extremes_by(|state| state.bytes)]
    }

    fn extremes_by(&self, load: impl Fn(&NodeState) -> u64) -> Extremes {
        let (mut fullest, mut emptiest) = (BTreeMap::new(), BTreeMap::new());
        for (node, state) in
            self.node_states.iter().filter(|(_, state)| state.is_in_use()).map(|(node, state)| (*node, *state))
        {
            let place = self.topology.place(node);
            let most = fullest.entry(place).or_insert((node, state));
            if load(&state) > load(&most.1) {
                *most = (node, state);
            }
            if self.is_open(node) {
                let least = emptiest.entry(place).or_insert((node, state));
                if load(&state) < load(&least.1) {
                    *least = (node, state);
                }
            }
        }
        let mut fullest: Vec<_> = fullest.into_values().collect();
        let mut emptiest: Vec<_> = emptiest.into_values().collect();
        fullest.sort_by_key(|(node, state)| (Reverse(load(state)), *node));
        emptiest.sort_by_key(|(node, state)| (load(state), *node));
        Extremes { fullest, emptiest }
    }

    fn differ(&self, from: &NodeState, to: &NodeState) -> bool {
        let (replicas_mean, bytes_mean) = self.means();
        let needs_more = self.loads.has_heavy_ranges() && !self.is_nearly_empty(to);
        let (replicas_min, bytes_min) = if needs_more { BUSY_GAPS_MIN } else { (2.0, 0.0) };
        let by_number = from.replicas as f64 - to.replicas as f64
            >= (knobs::SPREAD_TOLERANCE.get() * replicas_mean).max(replicas_min);
        by_number || from.bytes as f64 - to.bytes as f64 >= (knobs::SPREAD_TOLERANCE.get() * bytes_mean).max(bytes_min)
    }

    /// True if two nodes differ so much in size that disk space goes before the load.
    fn is_urgent(&self, from_bytes: u64, to_bytes: u64) -> bool {
        from_bytes as f64 - to_bytes as f64 >= (URGENT_GAP * self.means().1).max(URGENT_GAP_BYTES_MIN)
    }

    /// The leader reads and sends the copy, and stays until that is done. So an overloaded one copies only to shed load.
    fn has_leader_with_room(&self, entry: &Entry) -> bool {
        self.live_leader(entry).is_some_and(|leader| !self.loads.is_overloaded(leader) && self.may_send_copy(leader))
    }

    /// Such a node gets replicas even if the load is too small to call for that.
    fn is_nearly_empty(&self, node: &NodeState) -> bool {
        (node.replicas as f64) < self.means().0 / 2.0
    }

    /// True if the range has all its voters, is not moving, and was not placed manually.
    fn is_whole(&self, entry: &Entry) -> bool {
        let replicas = &entry.descriptor.replicas;
        replicas.len() == self.wanted(entry)
            && replicas.iter().all(|replica| replica.role == ReplicaRole::Voter && self.is_live(replica.node))
            && self.live_leader(entry).is_some()
            && self.situation.moves.get(entry.descriptor.id).is_none()
            && !self.situation.pinned.contains(&entry.descriptor.id)
            && !self.situation.manual_moves.contains_key(&entry.descriptor.id)
    }

    /// The leader of the system range is the oracle, and is not moved for balancing.
    pub(super) fn is_movable(&self, entry: &Entry) -> bool {
        entry.descriptor.id != SYSTEM_RANGE && self.is_whole(entry)
    }

    /// `hopeless` collects the pairs of nodes between which this plan has found no move.
    fn best_move(
        &self,
        by_node: &BTreeMap<NodeId, Vec<&'a Entry>>,
        busy: &BTreeSet<RangeId>,
        hopeless: &mut BTreeSet<Move>,
    ) -> Option<(&'a Entry, NodeId, NodeId)> {
        let extremes = self.extremes();
        for ((from, from_state), (to, to_state)) in pairs(&extremes).filter(|(from, to)| self.differ(&from.1, &to.1)) {
            if hopeless.contains(&(from, to)) {
                continue;
            }
            let is_urgent = self.is_urgent(from_state.bytes, to_state.bytes);
            if !is_urgent && self.loads.is_adapting(from) {
                continue;
            }
            let takes_heavy = is_urgent || self.is_nearly_empty(&to_state);
            let candidates = by_node.get(&from).into_iter().flatten().copied();
            let candidates = candidates
                .filter(|entry| !busy.contains(&entry.descriptor.id) && !has_replica(entry, to))
                .filter(|entry| is_urgent || self.has_leader_with_room(entry))
                .filter(|entry| takes_heavy || !self.loads.is_heavy(entry.descriptor.id))
                .map(|entry| (entry, self.gain(&from_state, &to_state, entry.size_bytes)))
                .filter(|(entry, gain)| *gain > 0.0 && self.lies_no_worse(entry, from, to));
            let mut best: Option<(&Entry, f64)> = None;
            for (entry, gain) in candidates.rev() {
                let is_better = |gain: f64| best.is_none_or(|(_, most)| gain > most);
                let is_preferred = is_better(COPYSET_BONUS * gain) && self.joins_copyset(entry, Some(from), to);
                let gain = if is_preferred { COPYSET_BONUS * gain } else { gain };
                if is_better(gain) && !self.would_undo_move(entry, from, to) {
                    best = Some((entry, gain));
                }
            }
            if let Some((entry, _)) = best {
                return Some((entry, from, to));
            }
            // The pair is skipped from now on, unless the nodes are uniform. Then there are at most two pairs, and the
            // next move may change the gains.
            if !self.topology.is_flat() {
                hopeless.insert((from, to));
            }
        }
        None
    }

    pub(super) fn lies_no_worse(&self, entry: &Entry, from: NodeId, to: NodeId) -> bool {
        if self.topology.is_flat() {
            return true;
        }
        let id = entry.descriptor.id;
        let voters = entry.descriptor.replicas.iter().filter(|replica| replica.role == ReplicaRole::Voter);
        let voters = voters.map(|replica| replica.node);
        let after = voters.clone().filter(|node| *node != from).chain([to]);
        self.topology.penalty(id, after) <= self.topology.penalty(id, voters)
    }
}
