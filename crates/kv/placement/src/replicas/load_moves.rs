//! Searches for the moves that the load model rewards: first of leaders, which copy nothing, and then of replicas.
//!
//! A plan looks at each range a few times and tries a few targets, so it is linear in the ranges.

use std::collections::{BTreeMap, BTreeSet};

use keyspace::{NodeId, RangeId};
use rpc::range::ReplicaRole;

use super::load_model::{MovePhase, Shift, Verdict, main_gateway};
use super::node_model::{NodeModel, has_replica};
use super::{Action, Decision};
use crate::directory::Entry;

/// The idlest nodes that are tried as the target of a replica.
const TARGETS_MAX: usize = 3;
/// The busiest ranges of an overloaded node whose replicas one plan tries to move.
const RELOCATIONS_MAX: usize = 64;
/// The multiple of the mean size above which a node gets no replica for load.
const FULLNESS_MAX: f64 = 1.5;

/// See [`NodeModel::judge_relocation`].
const DOMINANT_SHARE: f64 = 2.0 / 3.0;
/// The factor by which the gain of a move counts more if it leads into an existing copyset.
const COPYSET_BONUS: f64 = 1.1;

type Candidate = (Shift, Verdict);

fn best(candidates: impl Iterator<Item = Candidate>) -> Option<Candidate> {
    candidates.max_by(|(_, a), (_, b)| a.gain.total_cmp(&b.gain))
}

fn nodes_with(entry: &Entry, role: ReplicaRole) -> impl Iterator<Item = NodeId> {
    entry.descriptor.replicas.iter().filter(move |replica| replica.role == role).map(|replica| replica.node)
}

impl<'a> NodeModel<'a> {
    /// The placement after a replica has moved between these nodes, if the leader stays where it can. `None` if the range is idle.
    pub(super) fn shift_of(&self, entry: &Entry, from: NodeId, to: NodeId) -> Option<Shift> {
        let leader = self.loads.of_range(entry.descriptor.id).and(self.live_leader(entry))?;
        let leader = if leader == from { self.successor(entry, leader).unwrap_or(to) } else { leader };
        Some(Shift { leader, replica: Some((from, to)) })
    }

    /// True if load balancing might undo the move of a replica between these nodes.
    pub(super) fn would_undo_move(&self, entry: &Entry, from: NodeId, to: NodeId) -> bool {
        self.shift_of(entry, from, to).is_some_and(|shift| self.loads.would_undo(entry, shift))
    }

    /// Counts the load of a replica's move, unless one is planned for the range already.
    pub(super) fn assume_move(&mut self, entry: &Entry, from: NodeId, to: NodeId) {
        let range = entry.descriptor.id;
        if let Some(shift) = self.shift_of(entry, from, to).filter(|_| self.loads.planned(range).is_none()) {
            self.loads.assume(range, shift);
        }
    }

    pub(super) fn move_leaders_for_load(&mut self, busy: &mut BTreeSet<RangeId>, decisions: &mut Vec<Decision>) {
        let mut movable = self.movable_for_load(busy);
        movable.retain(|(entry, leader)| {
            self.loads.is_overloaded(*leader) || !self.attractors(entry.descriptor.id, *leader).is_empty()
        });
        for (entry, leader) in movable {
            if self.leader_moves_left == 0 {
                return;
            }
            let judge = |shift| Some((shift, self.loads.judge(entry, Shift::led_by(leader), shift, MovePhase::Start)?));
            let Some((shift, verdict)) = best(self.takers(entry, leader).map(Shift::led_by).filter_map(judge)) else {
                continue;
            };
            let (range, action) = (entry.descriptor.id, Action::TransferLeader { to: shift.leader });
            let why = self.loads.explain(range, shift, verdict);
            self.note(entry, leader, &action);
            busy.insert(range);
            decisions.push(Decision { range, leader, action, why });
        }
    }

    pub(super) fn move_replicas_for_load(&mut self, busy: &mut BTreeSet<RangeId>, decisions: &mut Vec<Decision>) {
        let (mut idlest, mut tried) = (self.idlest_targets(), BTreeMap::<NodeId, usize>::new());
        for (entry, leader) in self.movable_for_load(busy) {
            if idlest.is_empty() {
                return;
            }
            if !self.may_send_copy(leader) {
                continue;
            }
            let range = entry.descriptor.id;
            let mut needs_relief = false;
            for voter in nodes_with(entry, ReplicaRole::Voter).filter(|voter| self.loads.is_overloaded(*voter)) {
                let count = tried.entry(voter).or_default();
                *count += 1;
                needs_relief |= *count <= RELOCATIONS_MAX;
            }
            let fits = |to: &NodeId| !has_replica(entry, *to) && self.topology.may_hold(range, *to);
            let mut targets = self.attractors(range, leader);
            targets.retain(|to| fits(to) && idlest.contains(to));
            if needs_relief {
                let admissible = |to: &NodeId| fits(to) && !self.relocations(entry, leader, *to).is_empty();
                targets.extend(idlest.iter().copied().filter(admissible).take(TARGETS_MAX));
            }
            let shifts = targets.into_iter().flat_map(|to| self.relocations(entry, leader, to));
            let chosen = best(shifts.filter_map(|shift| Some((shift, self.judge_relocation(entry, leader, shift)?))));
            if let Some((shift @ Shift { replica: Some(replica), .. }, verdict)) = chosen {
                let why = self.loads.explain(range, shift, verdict);
                self.begin(entry, replica, shift.leader != leader, why, busy, decisions);
                idlest = self.idlest_targets();
            }
        }
    }

    fn judge_relocation(&self, entry: &Entry, leader: NodeId, shift: Shift) -> Option<Verdict> {
        let (from, to) = shift.replica?;
        let verdict = self.loads.judge(entry, Shift::led_by(leader), shift, MovePhase::Start)?;
        // The leader reads and sends the copy, so an overloaded one does not relieve a node that has less to do.
        let burdens_leader = self.loads.is_overloaded(leader) && self.loads.of_node(leader) > self.loads.of_node(from);
        // A range that is most of its leader's load is about to be split, and its parts would be copied in vain.
        let is_dominant = self.load(entry) as f64 > DOMINANT_SHARE * self.loads.of_node(leader);
        if verdict.relieved.is_some() && burdens_leader && (shift.leader == leader || is_dominant) {
            return None;
        }
        // A transfer of the leader must be worth making by itself.
        if shift.leader != leader && from != leader {
            self.loads.judge(entry, Shift { leader, ..shift }, shift, MovePhase::Start)?;
        }
        let bonus = if self.joins_copyset(entry, Some(from), to) { COPYSET_BONUS } else { 1.0 };
        Some(Verdict { gain: bonus * verdict.gain, ..verdict })
    }

    /// The placements with a replica on `to` that are no worse for the topology. The leader's replica leaves only if no other
    /// can, because that takes two transfers.
    fn relocations(&self, entry: &Entry, leader: NodeId, to: NodeId) -> Vec<Shift> {
        let may_lead = self.topology.may_lead(entry.descriptor.id, to);
        let mut shifts = Vec::new();
        // The main gateway would get its replica back.
        let gateway = self.loads.of_range(entry.descriptor.id).and_then(main_gateway);
        for from in nodes_with(entry, ReplicaRole::Voter).filter(|from| *from != leader && Some(*from) != gateway) {
            if self.lies_no_worse(entry, from, to) {
                let replica = Some((from, to));
                shifts.push(Shift { leader, replica });
                shifts.extend(may_lead.then_some(Shift { leader: to, replica }));
            }
        }
        let has_followers = nodes_with(entry, ReplicaRole::Voter).count() > 1;
        if shifts.is_empty() && may_lead && has_followers && self.lies_no_worse(entry, leader, to) {
            shifts.push(Shift { leader: to, replica: Some((leader, to)) });
        }
        shifts
    }

    /// The other nodes for which a range may have an affinity.
    fn attractors(&self, range: RangeId, leader: NodeId) -> Vec<NodeId> {
        let gateway = self.loads.of_range(range).and_then(main_gateway);
        let partners = self.loads.partners(range).map(|(_, node, _)| node);
        let nodes: BTreeSet<NodeId> = gateway.into_iter().chain(partners).filter(|node| *node != leader).collect();
        nodes.into_iter().collect()
    }

    /// The nodes that can get a replica for load now, with the idlest first.
    fn idlest_targets(&self) -> Vec<NodeId> {
        let (_, bytes_mean) = self.means();
        let roomy = self.node_states.iter().filter(|(_, state)| state.bytes as f64 <= FULLNESS_MAX * bytes_mean);
        let mut nodes: Vec<NodeId> =
            roomy.map(|(node, _)| *node).filter(|node| self.takes_leaders(*node) && self.is_open(*node)).collect();
        nodes.sort_by_cached_key(|node| self.loads.of_node(*node) as u64);
        nodes
    }

    fn ranges_in_use(&self) -> impl Iterator<Item = &'a Entry> + use<'a> {
        let situation = self.situation;
        situation.loads.keys().filter_map(move |range| situation.directory.get(*range))
    }

    /// The ranges that may move, each with its leader, and the busiest first. A leader that its table does not prefer moves for
    /// that reason first.
    fn movable_for_load(&self, busy: &BTreeSet<RangeId>) -> Vec<(&'a Entry, NodeId)> {
        let movable = |entry: &'a Entry| {
            let (range, leader) = (entry.descriptor.id, self.live_leader(entry)?);
            let is_free = !busy.contains(&range) && self.is_movable(entry);
            (is_free && self.move_by_preference(entry, leader).is_none()).then_some((entry, leader))
        };
        let mut ranges: Vec<_> = self.ranges_in_use().filter_map(movable).collect();
        ranges.sort_by_cached_key(|(entry, _)| std::cmp::Reverse(self.load(entry)));
        ranges
    }
}
