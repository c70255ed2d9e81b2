//! The replica moves for balancing that have begun. Each is recorded with its purpose, and is finished whatever the load does
//! meanwhile, because its copy is the expensive part.
//!
//! ```text
//!   add a learner ──► it catches up ──► it replaces the voter ──► it takes the lead, if that was the purpose
//! ```
//!
//! The records are not persisted, and a split or merge ends them. A learner without one is used or removed when it has caught up, and
//! removed before that if its leader is overloaded.

use std::collections::BTreeMap;
use std::time::Duration;

use env::Mono;
use keyspace::{NodeId, RangeId};
use rpc::range::ReplicaRole;

use super::decision::{Action, Decision, Replaced};
use crate::directory::{Directory, Entry};

/// How long a learner may take to catch up.
const COPY_TIME_MAX: Duration = Duration::from_secs(1_800);
/// How long the new voter may take to become able to lead.
const TRANSFER_TIME_MAX: Duration = Duration::from_secs(10);

#[derive(Clone, Debug)]
pub(super) struct Move {
    pub from: NodeId,
    pub to: NodeId,
    pub takes_lead: bool,
    pub why: String,
    span_version: u64,
    expires: Mono,
}

#[derive(Clone, Debug, Default)]
pub struct Moves(BTreeMap<RangeId, Move>);

fn role_on(entry: &Entry, node: NodeId) -> Option<ReplicaRole> {
    entry.descriptor.replicas.iter().find(|replica| replica.node == node).map(|replica| replica.role)
}

impl Move {
    /// True until the learner has replaced the voter.
    pub fn is_copying(&self, entry: &Entry) -> bool {
        (role_on(entry, self.from), role_on(entry, self.to)) == (Some(ReplicaRole::Voter), Some(ReplicaRole::Learner))
    }

    pub fn awaits_lead(&self, entry: &Entry) -> bool {
        let is_voter = |node| role_on(entry, node) == Some(ReplicaRole::Voter);
        let leads = entry.leader.is_some_and(|(_, leader)| leader == self.to);
        self.takes_lead && is_voter(self.to) && !is_voter(self.from) && !leads
    }
}

impl Moves {
    /// Records the moves that these decisions begin or continue. One whose learner is not added is forgotten before the next plan.
    pub fn record<'d>(&mut self, decisions: impl IntoIterator<Item = &'d Decision>, directory: &Directory, now: Mono) {
        for Decision { range, action, why, .. } in decisions {
            match (action, self.0.get_mut(range), directory.get(*range)) {
                (Action::AddLearner { node, replaces: Some(Replaced { node: from, takes_lead }) }, _, Some(entry)) => {
                    let (span_version, expires) = (entry.descriptor.epoch.span, now + COPY_TIME_MAX);
                    let (from, to, takes_lead) = (*from, *node, *takes_lead);
                    self.0.insert(*range, Move { from, to, takes_lead, why: why.clone(), span_version, expires });
                }
                (Action::Change { promote, .. }, Some(begun), _) if promote.iter().any(|new| new.node == begun.to) => {
                    begun.expires = now + TRANSFER_TIME_MAX;
                }
                _ => {}
            }
        }
    }

    pub fn forget_finished(&mut self, directory: &Directory, now: Mono) {
        self.0.retain(|range, begun| {
            let entry = directory.get(*range).filter(|entry| entry.descriptor.epoch.span == begun.span_version);
            now < begun.expires && entry.is_some_and(|entry| begun.is_copying(entry) || begun.awaits_lead(entry))
        });
    }

    pub(super) fn retain(&mut self, keep: impl Fn(RangeId, &Move) -> bool) {
        self.0.retain(|range, begun| keep(*range, begun));
    }

    pub(super) fn get(&self, range: RangeId) -> Option<&Move> {
        self.0.get(&range)
    }

    pub(super) fn iter(&self) -> impl Iterator<Item = (RangeId, &Move)> {
        self.0.iter().map(|(range, begun)| (*range, begun))
    }
}
