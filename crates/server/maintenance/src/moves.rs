//! Moves keys from one range to another: by a split, a change of replicas if needed, and a merge.
//!
//! Each step leaves valid ranges, so a move needs no record. If its caller dies, the keys stay in a range of their own, placement
//! forgets the alignment, and another node ends a merge that has begun.

use std::sync::Arc;
use std::time::Duration;

use env::BoxFuture;
use keyspace::{Key, NodeId, RANGE_SPANS_MAX, SYSTEM_RANGE, SpanSet};
use membership::Contact;
use placement::can_colocate;
use ranges::format::merging::are_colocated;
use rpc::KvResult;
use rpc::cluster::{ClusterReply, ClusterRequest, ManualMove};
use rpc::range::{AdminRequest, RangeBody, RangeDescriptor};

use super::merges::{Merges, by_first_key, changed, refused};

/// How long an alignment may go on without a change of the moving range.
const ALIGNMENT_TIMEOUT: Duration = Duration::from_secs(60);
/// A merge fails if a leader moves meanwhile, or if one of its ranges takes part in another.
const MERGE_ATTEMPTS: u32 = 3;

#[derive(Clone)]
pub struct Mover {
    pub merges: Merges,
    pub contact: Arc<Contact>,
}

impl Mover {
    /// Makes `spans` a part of the range that holds `to`, also while they are in use. Only their own replicas move.
    pub fn move_spans(&self, spans: SpanSet, to: Key) -> BoxFuture<'_, KvResult<()>> {
        Box::pin(async move {
            let mut failures = 0;
            loop {
                let target = self.merges.txn.describe(&to).await?;
                let missing = spans.difference(&target.spans);
                if missing.is_empty() {
                    return Ok(());
                }
                let piece = self.separate(missing, &target).await?;
                let (piece, target) = self.align(&piece, &target).await?;
                if let Err(error) = self.merge_keeping_splits(&piece, &target).await {
                    failures += 1;
                    if failures == MERGE_ATTEMPTS {
                        return Err(error);
                    }
                    self.merges.env.sleep(self.merges.env.knobs().node_heartbeat).await;
                }
            }
        })
    }

    /// Merges two ranges that have been idle for `quiet`. If their replicas differ, those of `small` move.
    pub async fn merge_idle(&self, small: &RangeDescriptor, large: &RangeDescriptor, quiet: Duration) -> KvResult<()> {
        if are_colocated(small, large) {
            return self.merges.merge(small, large, Some(quiet)).await;
        }
        self.check(small, &small.spans, large).await?;
        let (small, large) = self.align(small, large).await?;
        // A new leader does not know how long its range has been idle.
        self.merges.merge(&small, &large, Some(Duration::ZERO)).await
    }

    /// Refuses a move that could not be completed, before anything is changed for it.
    async fn check(&self, source: &RangeDescriptor, keys: &SpanSet, target: &RangeDescriptor) -> KvResult<()> {
        let placement = &self.merges.placement;
        if source.id == SYSTEM_RANGE || target.id == SYSTEM_RANGE {
            return Err(refused("the system range stays apart"));
        }
        if target.spans.union(keys).len().max(source.spans.difference(keys).len()) > RANGE_SPANS_MAX {
            return Err(refused("a range would have too many spans"));
        }
        let is_dead = |node: &NodeId| placement.peers().get(*node).is_some_and(|info| !info.live);
        if let Some(node) = target.replicas.iter().map(|replica| replica.node).find(is_dead) {
            return Err(refused(&format!("{} has a replica on {node}, which does not respond", target.id)));
        }
        if !can_colocate(target, source, &self.contact.localities()) {
            return Err(refused(&format!("the replicas of {} cannot move to the nodes of {}", source.id, target.id)));
        }
        self.merges.check_protections().await
    }

    /// Returns a range that has only keys of `missing`, among them the first.
    async fn separate(&self, missing: SpanSet, target: &RangeDescriptor) -> KvResult<RangeDescriptor> {
        let txn = &self.merges.txn;
        let source = txn.describe(missing.start()).await?;
        let keys = source.spans.intersection(&missing);
        self.check(&source, &keys, target).await?;
        if keys == source.spans {
            return Ok(source);
        }
        txn.split_off(keys).await.map_err(|error| refused(&error.to_string()))?;
        let piece = txn.describe(missing.start()).await?;
        if missing.contains_set(&piece.spans) { Ok(piece) } else { Err(changed()) }
    }

    /// Waits until `piece` has the replicas and the leader of `target`, and returns their new descriptors.
    async fn align(
        &self,
        piece: &RangeDescriptor,
        target: &RangeDescriptor,
    ) -> KvResult<(RangeDescriptor, RangeDescriptor)> {
        let Merges { env, txn, placement, .. } = &self.merges;
        let (mut epoch, mut deadline) = (piece.epoch, env.now() + ALIGNMENT_TIMEOUT);
        loop {
            let (own, other) = (txn.describe(piece.spans.start()).await?, txn.describe(target.spans.start()).await?);
            if own.id != piece.id || other.id != target.id || !piece.spans.contains_set(&own.spans) {
                return Err(changed());
            }
            // The directory learns of a new range from a heartbeat, and refuses the request until then.
            let beside = || ClusterRequest::Move { range: own.id, manual_move: ManualMove::Beside { other: other.id } };
            let asked = placement.leader().ask(beside).await.map(drop);
            if are_colocated(&own, &other) && (own.replicas.len() == 1 || self.have_one_leader(&own, &other).await) {
                return Ok((own, other));
            }
            if own.epoch != epoch {
                (epoch, deadline) = (own.epoch, env.now() + ALIGNMENT_TIMEOUT);
            } else if env.now() >= deadline {
                asked?;
                return Err(refused(&format!("{} has not reached the nodes of {}", own.id, other.id)));
            }
            env.sleep(env.knobs().node_heartbeat / 2).await;
        }
    }

    async fn have_one_leader(&self, one: &RangeDescriptor, other: &RangeDescriptor) -> bool {
        let leader = self.leader_of(one).await;
        leader.is_some() && leader == self.leader_of(other).await
    }

    async fn leader_of(&self, range: &RangeDescriptor) -> Option<NodeId> {
        let locate = || ClusterRequest::Locate { key: range.spans.start().clone() };
        match self.merges.placement.leader().ask(locate).await {
            Ok(ClusterReply::Located { descriptor, leader }) if descriptor.id == range.id => leader,
            _ => None,
        }
    }

    /// The sticky bit of a manual split would vanish with the subsumed range, so the other range gets it first.
    async fn merge_keeping_splits(&self, piece: &RangeDescriptor, target: &RangeDescriptor) -> KvResult<()> {
        let (merges, (left, right)) = (&self.merges, by_first_key(piece, target));
        let inherits = merges.is_sticky(right).await? && !merges.is_sticky(left).await?;
        if inherits {
            merges.txn.ask(left.spans.start(), RangeBody::Admin(AdminRequest::KeepApart)).await?;
        }
        let outcome = merges.merge(left, right, None).await;
        if inherits && outcome.is_err() && merges.txn.describe(left.spans.start()).await?.spans == left.spans {
            merges.txn.ask(left.spans.start(), RangeBody::Admin(AdminRequest::LetMerge)).await?;
        }
        outcome
    }
}
