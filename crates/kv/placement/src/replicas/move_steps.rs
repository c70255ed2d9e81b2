//! How a plan counts the [moves](super::moves) that have begun, and takes their next steps.

use keyspace::NodeId;
use rpc::range::ReplicaDescriptor;

use super::load_model::Shift;
use super::moves::Move;
use super::node_model::NodeModel;
use super::{Action, Members, Replaced, Step};
use crate::directory::Entry;

impl<'a> NodeModel<'a> {
    /// Counts the moves that have begun as finished.
    pub(super) fn anticipate_moves(&mut self) {
        let situation = self.situation;
        for (range, begun) in situation.moves.iter() {
            let Some(entry) = situation.directory.get(range) else { continue };
            if begun.is_copying(entry) {
                self.count_move(entry, Replaced { node: begun.from, takes_lead: begun.takes_lead }, begun.to);
            } else if begun.awaits_lead(entry) {
                self.loads.assume(range, Shift::led_by(begun.to));
            }
        }
    }

    /// Counts a move whose learner is counted already.
    pub(super) fn count_move(&mut self, entry: &Entry, Replaced { node: from, takes_lead }: Replaced, to: NodeId) {
        if let Some(shift) = self.shift_of(entry, from, to) {
            self.loads.assume(entry.descriptor.id, if takes_lead { Shift { leader: to, ..shift } } else { shift });
        }
        self.copysets.insert(self.copyset_after(entry, Some(from), to));
        self.subtract_replica(entry, from);
    }

    /// True if [`NodeModel::anticipate_moves`] has subtracted the range's replica on this node.
    pub(super) fn is_leaving(&self, entry: &Entry, node: NodeId) -> bool {
        self.situation.moves.get(entry.descriptor.id).is_some_and(|begun| begun.from == node && begun.is_copying(entry))
    }

    /// The range's move, unless other rules or localities have made it a change for the worse.
    pub(super) fn move_of(&self, entry: &Entry) -> Option<&'a Move> {
        let begun = self.situation.moves.get(entry.descriptor.id)?;
        (!begun.is_copying(entry) || self.lies_no_worse(entry, begun.from, begun.to)).then_some(begun)
    }

    /// The next step of a move in a range that has all its voters.
    pub(super) fn continue_move(&self, entry: &Entry, leader: NodeId, begun: &Move, members: &Members) -> Step {
        let on = |replicas: &[ReplicaDescriptor], node| replicas.iter().find(|replica| replica.node == node).copied();
        let Some(old) = on(&members.voters, begun.from) else {
            let to = self.takers(entry, leader).find(|to| *to == begun.to)?;
            return Some((Action::TransferLeader { to }, begun.why.clone()));
        };
        let new = on(&members.ready, begun.to).filter(|_| self.may_replace(entry, leader, &members.voters, old))?;
        self.replace(entry, leader, old, new, begun.why.clone())
    }
}
