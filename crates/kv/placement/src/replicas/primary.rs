//! The primary region: all voters are in it, and each node elsewhere has a non-voting replica
//! (docs/internals/decisions/0092-primary-region.md).
//!
//! It applies to the system range, and to every table without constraints or a leader preference. A *non-voter* is a
//! learner on a node that may hold no voter. The rest of the planner treats each learner as a move in progress, so it
//! is shown a directory without them. When another region becomes the primary one, its learners reappear there and are
//! promoted.

use std::collections::BTreeSet;

use keyspace::{Constraint, Constraints, NodeId, PlacementRules, RangeId};
use rpc::range::{ReplicaDescriptor, ReplicaRole};

use super::node_model::{NodeModel, has_replica};
use super::topology::Topology;
use super::{Action, Decision, REPLICAS, Situation, Step, target_voters};
use crate::directory::Entry;

/// The rules of a range under a primary region. `None` if its table has chosen its own nodes.
pub(crate) fn rules_in(region: &str, own: Option<&PlacementRules>) -> Option<PlacementRules> {
    if own.is_some_and(|own| !own.constraints.is_empty() || !own.leader_preference.is_empty()) {
        return None;
    }
    let constraints = Constraints { all: vec![Constraint::region(region)] };
    Some(PlacementRules {
        replicas: own.and_then(|own| own.replicas),
        leader_preference: constraints.clone(),
        constraints,
    })
}

/// The nodes outside the region that hold voters because the region has too few nodes.
pub(super) fn substitutes(situation: &Situation<'_>, rules: &PlacementRules, region: &BTreeSet<NodeId>) -> Vec<NodeId> {
    let staying = situation.nodes.iter().filter(|info| !situation.must_drain(info)).map(|info| info.node);
    let (inside, mut outside): (Vec<NodeId>, Vec<NodeId>) = staying.partition(|node| region.contains(node));
    outside.sort_unstable();
    let asked = rules.replicas.map_or(REPLICAS, |replicas| replicas as usize);
    outside.truncate(target_voters(asked, inside.len() + outside.len()).saturating_sub(inside.len()));
    outside
}

/// Calls `planner` with the situation as it would be without non-voters.
pub(super) fn without_non_voters<T>(situation: &Situation<'_>, planner: impl FnOnce(&Situation<'_>) -> T) -> T {
    if situation.primary_region.is_none() {
        return planner(situation);
    }
    let topology = Topology::new(situation);
    let directory = situation.directory.without(|range, replica| is_non_voter(&topology, range, replica));
    planner(&Situation { directory: &directory, ..*situation })
}

/// Adds and removes non-voters in the ranges that have no decision yet.
pub(super) fn plan_non_voters(situation: &Situation<'_>, decisions: &mut Vec<Decision>) {
    let mut model = NodeModel::new(situation);
    let busy: BTreeSet<RangeId> = decisions.iter().map(|decision| decision.range).collect();
    for entry in situation.directory.entries().filter(|entry| !busy.contains(&entry.descriptor.id)) {
        let Some(leader) = model.live_leader(entry) else { continue };
        let Some((action, why)) = removal(&model, entry).or_else(|| addition(&model, entry)) else { continue };
        model.note(entry, leader, &action);
        decisions.push(Decision { range: entry.descriptor.id, leader, action, why });
    }
}

fn wants_non_voter(topology: &Topology<'_>, range: RangeId, node: NodeId) -> bool {
    topology.rules(range).is_some_and(|eligible| eligible.is_primary && !eligible.may_hold.contains(&node))
}

fn is_non_voter(topology: &Topology<'_>, range: RangeId, replica: &ReplicaDescriptor) -> bool {
    replica.role == ReplicaRole::Learner && wants_non_voter(topology, range, replica.node)
}

fn removal(model: &NodeModel<'_>, entry: &Entry) -> Step {
    let replicas = entry.descriptor.replicas.iter();
    replicas.filter(|replica| is_non_voter(&model.topology, entry.descriptor.id, replica)).find_map(|replica| {
        let why = match model.must_drain(replica.node) {
            true => model.drain_reason(replica.node),
            false if entry.damaged.contains(&replica.replica) => format!("its replica on {} is damaged", replica.node),
            false => return None,
        };
        Some((Action::Change { promote: vec![], remove: vec![*replica] }, why))
    })
}

fn addition(model: &NodeModel<'_>, entry: &Entry) -> Step {
    let node = model.node_states.keys().copied().find(|node| {
        wants_non_voter(&model.topology, entry.descriptor.id, *node)
            && model.is_open(*node)
            && !has_replica(entry, *node)
    })?;
    Some((Action::AddLearner { node }, format!("{node} is outside the primary region, and keeps a non-voting replica")))
}
