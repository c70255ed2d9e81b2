//! The locks of a busy range in a merge (protocol.md, rule 29).
//!
//! Locks are only in a leader's memory, so they can move only if one node leads both ranges from the freeze to the merge. Neither
//! leadership is transferred meanwhile. If one is lost anyway, so are the right range's locks, which their holders detect at commit.

use env::probe;
use keyspace::{RangeId, SpanSet};

use super::peer::Peer;
use super::replicas::Replicas;
use crate::format::merging::Merging;

/// True if `left` can take over the locks of a range that is frozen for it now.
pub fn may_move_to(replicas: &Replicas, left: RangeId) -> bool {
    replicas.peers.get(&left).is_some_and(|left| leads(left) && left.leader_transfer.is_none())
}

/// True if `left` is about to subsume a range that has locks on this node.
pub fn are_expected(replicas: &Replicas, left: RangeId) -> bool {
    let merging = replicas.identity(left).and_then(|identity| identity.merging.as_ref());
    let Some(Merging::Left { right, canceled: false, .. }) = merging else { return false };
    replicas.shared.replica_of(right).is_some_and(|right| !right.locks.is_empty())
}

/// Moves the locks of `right`, which `left` has just subsumed together with the keys in `gained`.
pub fn move_to(replicas: &Replicas, left: RangeId, right: RangeId, gained: &SpanSet) {
    // A leader that applies the merge from an earlier term does not know what its predecessor has granted since.
    let Some(left) = replicas.peers.get(&left).filter(|left| leads(left)) else { return };
    let right = replicas.peers.get(&right).filter(|right| leads(right) && !env::sabotage("merge_without_locks"));
    let right = right.map(|right| &right.replica.locks);
    if right.is_some_and(|locks| !locks.is_empty()) {
        probe!("locks_moved_with_a_merge");
    }
    left.replica.locks.merge(&left.descriptor().spans.difference(gained), gained, right);
}

/// True if the replica is the leader, and has applied all entries of earlier terms.
fn leads(peer: &Peer) -> bool {
    peer.consensus.is_leader() && peer.replica.leadership.view().leading_term() == Some(peer.consensus.term())
}
