//! Brings the voters of two ranges onto the same nodes, so that the ranges can be merged.

use keyspace::{Locality, NodeId};
use rpc::range::{RangeDescriptor, ReplicaRole};

use super::topology::pair_crowding;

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
