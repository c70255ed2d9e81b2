//! Brings the voters and the leaders of two ranges onto the same nodes, so that the ranges can be merged.

use std::collections::BTreeMap;
use std::time::Duration;

use env::Mono;
use keyspace::{Locality, NodeId, RangeId};
use rpc::range::{RangeDescriptor, ReplicaRole};

use super::topology::pair_crowding;
use super::{Action, Decision};
use crate::directory::Directory;

/// How long an alignment lasts after its last request. A coordinator that has died leaves nothing behind for longer.
const ALIGNMENT_TIME: Duration = Duration::from_secs(5);

/// The ranges that follow another range until they are merged with it, each with that range and the time of the last request.
#[derive(Default)]
pub struct Alignments(BTreeMap<RangeId, (RangeId, Mono)>);

impl Alignments {
    /// Starts or prolongs an alignment. Returns the leader transfer that completes it, once the voters are on the same nodes.
    pub fn renew(&mut self, range: RangeId, other: RangeId, directory: &Directory, now: Mono) -> Option<Decision> {
        self.0.insert(range, (other, now));
        let (follower, followed) = (directory.get(range)?, directory.get(other)?);
        let ((_, leader), (_, to)) = (follower.leader?, followed.leader?);
        let is_due = leader != to && have_same_voters(&follower.descriptor, &followed.descriptor);
        is_due.then(|| Decision { range, leader, action: Action::TransferLeader { to }, why: reason(other) })
    }

    pub fn expire(&mut self, now: Mono) {
        self.0.retain(|_, (_, renewed)| now.since(*renewed) < ALIGNMENT_TIME);
    }

    /// The ranges on both sides, which balancing must not move apart again.
    pub fn ranges(&self) -> impl Iterator<Item = RangeId> {
        self.0.iter().flat_map(|(range, (other, _))| [*range, *other])
    }

    /// The next replica move of each range that needs one.
    pub fn moves(
        &self,
        directory: &Directory,
        localities: &BTreeMap<NodeId, Locality>,
    ) -> Vec<(RangeId, (NodeId, NodeId))> {
        let next = |(range, (other, _)): (&RangeId, &(RangeId, Mono))| {
            let (follower, followed) = (&directory.get(*range)?.descriptor, &directory.get(*other)?.descriptor);
            let nodes = follower.replicas.iter().chain(&followed.replicas).map(|replica| replica.node);
            let located: BTreeMap<_, _> =
                nodes.filter_map(|node| Some((node, localities.get(&node)?.clone()))).collect();
            Some((*range, colocating_move(followed, follower, &Vec::from_iter(located))?))
        };
        self.0.iter().filter_map(next).collect()
    }

    /// Gives the decisions about aligned ranges their reason. The planner takes these moves for an operator's.
    pub fn explain(&self, decisions: &mut [Decision]) {
        for decision in decisions {
            if let Some((other, _)) = self.0.get(&decision.range) {
                decision.why = reason(*other);
            }
        }
    }
}

fn reason(other: RangeId) -> String {
    format!("it is to be merged with {other}")
}

/// True if a series of [`colocating_move`]s brings the voters of `follower` to the nodes of `followed`. A sole voter is not moved.
pub fn can_colocate(followed: &RangeDescriptor, follower: &RangeDescriptor, localities: &[(NodeId, Locality)]) -> bool {
    let mut moved = follower.clone();
    while let Some((from, to)) = colocating_move(followed, &moved, localities).filter(|_| voters(follower).len() > 1) {
        moved.replicas.iter_mut().filter(|replica| replica.node == from).for_each(|replica| replica.node = to);
    }
    have_same_voters(followed, &moved)
}

fn have_same_voters(one: &RangeDescriptor, other: &RangeDescriptor) -> bool {
    let (one, other) = (voters(one), voters(other));
    one.len() == other.len() && one.iter().all(|node| other.contains(node))
}

/// The next move of a voter of `right`, from the first node to the second, that brings it closer to `left`. `None` if there is
/// no such move, or if each would spread `right` less well over the localities.
pub fn colocating_move(
    left: &RangeDescriptor,
    right: &RangeDescriptor,
    localities: &[(NodeId, Locality)],
) -> Option<(NodeId, NodeId)> {
    let (left, right) = (voters(left), voters(right));
    let mut moves = Vec::new();
    for from in right.iter().filter(|node| !left.contains(node)) {
        for to in left.iter().filter(|node| !right.contains(node)) {
            let after: Vec<NodeId> = right.iter().map(|node| if node == from { *to } else { *node }).collect();
            moves.push((crowding(&after, localities), *from, *to));
        }
    }
    let (after, from, to) = moves.into_iter().min_by_key(|(after, ..)| *after)?;
    (after <= crowding(&right, localities)).then_some((from, to))
}

fn voters(range: &RangeDescriptor) -> Vec<NodeId> {
    range.replicas.iter().filter(|replica| replica.role == ReplicaRole::Voter).map(|replica| replica.node).collect()
}

/// The weighted count of the pairs of these nodes that share a locality.
fn crowding(nodes: &[NodeId], localities: &[(NodeId, Locality)]) -> u64 {
    let located: Vec<&Locality> =
        localities.iter().filter(|(node, _)| nodes.contains(node)).map(|(_, locality)| locality).collect();
    let mut sum = 0;
    for (at, one) in located.iter().enumerate() {
        sum += located[..at].iter().map(|other| pair_crowding(&one.tiers, &other.tiers)).sum::<u64>();
    }
    sum
}
