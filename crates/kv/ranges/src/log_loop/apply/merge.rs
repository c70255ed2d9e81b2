//! Applying the steps of a merge in either range (`format/merging.rs`).

use std::sync::Arc;

use keyspace::Timestamp;
use rpc::KvError;
use rpc::range::RangeDescriptor;
use storage::Engine;

use super::{ApplyResult, Changes, Effect};
use crate::consensus::{Committed, Defect};
use crate::format::merging::{Step, are_colocated};
use crate::format::state::{self, Identity};
use crate::log_loop::peer::Peer;

pub(super) fn apply_step(
    engine: &Arc<dyn Engine>,
    peer: &mut Peer,
    entry: &Committed,
    step: Step,
    changes: &mut Changes,
) -> Result<ApplyResult, Defect> {
    if let Step::Subsume { right, low_water, attempt } = step {
        return subsume(engine, peer, entry, right, low_water, attempt, changes);
    }
    let Some(merging) = step.applied_to(peer.identity.merging.as_ref()) else { return Ok(too_late()) };
    peer.replica.leadership.pause();
    // A delayed request of a finished attempt must not start it again.
    if matches!(step, Step::Freeze { .. } | Step::Thaw { .. } | Step::Forget { .. }) {
        peer.identity.descriptor.epoch.span += 1;
    }
    peer.identity.merging = merging;
    describe(peer, entry, changes);
    Ok(ApplyResult::Applied)
}

/// Subsumes the right range's replica on this node.
fn subsume(
    engine: &Arc<dyn Engine>,
    peer: &mut Peer,
    entry: &Committed,
    right: RangeDescriptor,
    low_water: Timestamp,
    attempt: u64,
    changes: &mut Changes,
) -> Result<ApplyResult, Defect> {
    let left = peer.descriptor();
    let is_allowed = peer.identity.merging.as_ref().is_some_and(|merging| merging.allows(&right, attempt));
    let fits = left.spans.start() < right.spans.start() && are_colocated(left, &right);
    // An earlier entry of this turn has removed this replica, so it must not grow.
    let is_member = left.replicas.iter().any(|replica| replica.replica == peer.replica.id);
    if !is_allowed || !fits || !is_member || peer.consensus.is_joint() {
        return Ok(too_late());
    }
    // The state from before this turn is current, because the range is frozen.
    let snapshot = engine.snapshot();
    let unreadable = |error: storage::Error| Defect::Unreadable(error.to_string());
    let beside = state::identity(&*snapshot, right.id).map_err(unreadable)?;
    let is_whole = state::defect(&**engine, right.id).map_err(unreadable)?.is_none()
        && state::installing(&**engine, right.id).map_err(unreadable)?.is_none();
    let is_frozen = |identity: &Identity| {
        identity.descriptor == right && identity.merging.as_ref().is_some_and(|merging| merging.is_frozen_by(attempt))
    };
    let Some(beside) = beside.filter(|identity| is_whole && is_frozen(identity)) else {
        return Err(Defect::Damaged(format!("{} is not here as it was when it was taken in", right.id)));
    };
    let counted = state::applied(&*snapshot, right.id).map_err(unreadable)?;
    peer.replica.leadership.pause();
    peer.applied.bytes += counted.bytes;
    peer.applied.versions += counted.versions;
    let threshold = peer.identity.gc_threshold.max(beside.gc_threshold);
    peer.identity.gc_threshold = threshold;
    peer.replica.set_gc_threshold(threshold);
    peer.identity.merging = None;
    let descriptor = &mut peer.identity.descriptor;
    assert!(!descriptor.spans.overlaps_set(&right.spans), "the replicas of a node share no key");
    descriptor.spans = descriptor.spans.union(&right.spans);
    // Of two ranges that have held a key, the later one has the higher epoch.
    descriptor.epoch.span = descriptor.epoch.span.max(right.epoch.span) + 1;
    let gone = state::gone_descriptor(&right, descriptor.epoch.span);
    changes.subsumed.push((beside.replica, gone.clone()));
    changes.effects.push(Effect::Subsumed { left: peer.replica.range, right: gone, low_water });
    describe(peer, entry, changes);
    Ok(ApplyResult::Applied)
}

fn describe(peer: &Peer, entry: &Committed, changes: &mut Changes) {
    state::put_identity(&mut changes.batch, &peer.identity);
    changes.effects.push(Effect::Described { range: peer.replica.range, index: entry.index });
}

fn too_late() -> ApplyResult {
    ApplyResult::NoOp(KvError::Refused { why: "the merge has ended, or its ranges have changed meanwhile".to_owned() })
}
