//! Non-voters: the replicas that far nodes keep of every range, and all nodes of a global table (protocol.md, rule 68).
//!
//! The planner of voters treats each learner as a move in progress, so it is shown a directory without the non-voters. If it then
//! asks for a learner on a node that has one, it is shown that one and asked again. So it promotes a replica that has the data. A
//! voter that it removes from such a node is demoted instead.

use std::collections::BTreeSet;

use env::Mono;
use keyspace::{NodeId, RangeId};
use rpc::cluster::NodeMode;
use rpc::range::{ReplicaDescriptor, ReplicaRole};

use super::node_model::{NodeModel, has_replica};
use super::topology::Topology;
use super::{Action, Decision, Situation, Step};
use crate::directory::Entry;

/// The most plans of voters in a row. Each shows one more non-voter of a range, and a sole voter may need six.
const PLANS_MAX: usize = 7;

type Shown = BTreeSet<(RangeId, NodeId)>;

/// Calls `planner` with the situation as it would be without non-voters.
pub(super) fn without_non_voters<T>(situation: &Situation<'_>, planner: impl FnOnce(&Situation<'_>) -> T) -> T {
    with_only(&Shown::new(), situation, &Topology::new(situation), planner)
}

fn with_only<T>(
    shown: &Shown,
    situation: &Situation<'_>,
    topology: &Topology<'_>,
    planner: impl FnOnce(&Situation<'_>) -> T,
) -> T {
    if !topology.has_copies() {
        return planner(situation);
    }
    let is_hidden = |range, replica: &ReplicaDescriptor| {
        is_non_voter(topology, range, replica) && !shown.contains(&(range, replica.node))
    };
    planner(&Situation { directory: &situation.directory.without(is_hidden), ..*situation })
}

/// The decisions of `plan_voters`, and then those about the non-voters of the other ranges.
pub(super) fn plan(situation: &Situation<'_>, plan_voters: fn(&Situation<'_>) -> Vec<Decision>) -> Vec<Decision> {
    if situation.regions.primary.is_none() && !situation.rules.iter().any(|(_, rules)| rules.is_global) {
        return plan_voters(situation);
    }
    let mut model = NodeModel::new(situation);
    let wanted_non_voter = |decision: &Decision| match decision.action {
        Action::AddLearner { node, .. } if has_replica(situation.directory.get(decision.range)?, node) => {
            Some((decision.range, node))
        }
        _ => None,
    };
    let (mut moves, mut decisions) = (situation.moves.clone(), Vec::new());
    // A move to a non-voter cannot be abandoned by removing that replica, so it is only forgotten.
    moves.retain(|range, begun| {
        let is_sound = |entry| model.takes_leaders(begun.to) && model.lies_no_worse(entry, begun.from, begun.to);
        !model.topology.keeps_copy(range, begun.to) || situation.directory.get(range).is_some_and(is_sound)
    });
    let mut shown: Shown = moves.iter().map(|(range, begun)| (range, begun.to)).collect();
    for _ in 0..PLANS_MAX {
        decisions = with_only(&shown, &Situation { moves: &moves, ..*situation }, &model.topology, plan_voters);
        let to_non_voters = decisions.iter().filter(|decision| wanted_non_voter(decision).is_some());
        moves.record(to_non_voters, situation.directory, Mono::default());
        let before = shown.len();
        shown.extend(decisions.iter().filter_map(wanted_non_voter));
        if shown.len() == before {
            break;
        }
    }
    decisions.retain_mut(|decision| wanted_non_voter(decision).is_none() && keep_copies(&model, decision));
    let busy: BTreeSet<RangeId> = decisions.iter().map(|decision| decision.range).collect();
    for entry in situation.directory.entries().filter(|entry| !busy.contains(&entry.descriptor.id)) {
        let Some(leader) = model.live_leader(entry) else { continue };
        let Some((action, why)) = removal(&model, entry).or_else(|| addition(&model, entry)) else { continue };
        model.note(entry, leader, &action);
        decisions.push(Decision { range: entry.descriptor.id, leader, action, why });
    }
    decisions
}

/// Turns the removal of a replica that must stay into a demotion. Returns false if nothing is left to do.
fn keep_copies(model: &NodeModel<'_>, decision: &mut Decision) -> bool {
    let (Action::Change { promote, demote, remove }, Some(entry)) =
        (&mut decision.action, model.situation.directory.get(decision.range))
    else {
        return true;
    };
    let stays = |replica: &mut ReplicaDescriptor| {
        model.topology.keeps_copy(decision.range, replica.node) && reason_to_leave(model, entry, replica).is_none()
    };
    demote.extend(remove.extract_if(.., stays).filter(|replica| replica.role == ReplicaRole::Voter));
    !(promote.is_empty() && demote.is_empty() && remove.is_empty())
}

fn is_non_voter(topology: &Topology<'_>, range: RangeId, replica: &ReplicaDescriptor) -> bool {
    replica.role == ReplicaRole::Learner && topology.keeps_copy(range, replica.node)
}

/// Silence is no reason, because no other node could take the replica's place.
fn reason_to_leave(model: &NodeModel<'_>, entry: &Entry, replica: &ReplicaDescriptor) -> Option<String> {
    if model.mode(replica.node) == NodeMode::Decommissioning
        || model.must_drain(replica.node) && env::sabotage("remove_silent_non_voters")
    {
        return Some(model.drain_reason(replica.node));
    }
    entry.damaged.contains(&replica.replica).then(|| format!("its replica on {} is damaged", replica.node))
}

fn removal(model: &NodeModel<'_>, entry: &Entry) -> Step {
    let replicas = entry.descriptor.replicas.iter();
    let mut non_voters = replicas.filter(|replica| is_non_voter(&model.topology, entry.descriptor.id, replica));
    non_voters.find_map(|replica| Some((Action::remove(vec![*replica]), reason_to_leave(model, entry, replica)?)))
}

fn addition(model: &NodeModel<'_>, entry: &Entry) -> Step {
    let range = entry.descriptor.id;
    let mut nodes = model.node_states.keys().copied();
    let node = nodes
        .find(|node| model.topology.keeps_copy(range, *node) && model.is_open(*node) && !has_replica(entry, *node))?;
    let why = match model.topology.rules(range).is_some_and(|eligible| eligible.rules.is_global) {
        true => format!("its table is global, so {node} keeps a non-voting replica"),
        false => format!("{node} is outside the primary region, and keeps a non-voting replica"),
    };
    Some((Action::add_learner(node), why))
}
