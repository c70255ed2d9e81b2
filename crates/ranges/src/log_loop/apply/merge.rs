//! Applying the steps of a merge in either range (`format/merging.rs`).

use std::sync::Arc;

use env::probe;
use keyspace::{RangeId, Timestamp};
use rpc::KvError;
use rpc::range::RangeDescriptor;
use storage::{Batch, Engine, RaftLog};

use super::{ApplyResult, Changes, Effect};
use crate::consensus::{Committed, Defect};
use crate::format::merging::{Merging, Step, voting_nodes};
use crate::format::state::{self, Identity};
use crate::log_loop::LogLoop;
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
    let nodes = voting_nodes(left);
    let fits = left.span.end == right.span.start && nodes.is_some() && nodes == voting_nodes(&right);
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
    descriptor.span.end = right.span.end.clone();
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

impl LogLoop {
    /// Updates the in-memory state after the engine has merged `right` into `left`.
    pub(super) fn subsumed(
        &mut self,
        left: RangeId,
        right: &RangeDescriptor,
        low_water: Timestamp,
    ) -> storage::Result<()> {
        self.let_go(right.id);
        self.subsumed.insert(right.id, right.clone());
        // Its log is needed until the merge is flushed.
        self.flushes.erase_after_flush(right.id);
        let Some(peer) = self.peers.get(&left) else { return Ok(()) };
        let snapshot = self.shared.engine.snapshot();
        let intents = crate::replica::intents::load(&*snapshot, &right.span)?;
        if !intents.is_empty() {
            probe!("merged_with_intents");
        }
        if !env::sabotage("merge_without_intents") {
            peer.replica.intents.extend(intents);
        }
        if !env::sabotage("forget_reads_of_the_right_range") {
            peer.replica.cache.raise_low_water(low_water);
        }
        peer.replica.recent_writes.raise_horizon(low_water);
        probe!("ranges_were_merged");
        tracing::info!(%left, right = %right.id, "a range was taken in");
        Ok(())
    }

    /// The local ranges that overlap `descriptor` only because this node has missed their merge: it contains their
    /// start key under a later epoch. `None` if any other range overlaps it.
    pub(in crate::log_loop) fn outlived_by(&self, descriptor: &RangeDescriptor) -> Option<Vec<RangeId>> {
        let peers = self.peers.values().flat_map(Peer::holdings);
        let broken = self.broken.values().filter(|identity| identity.has_state());
        let broken = broken.map(|identity| (&identity.descriptor, false));
        let conflicting =
            peers.chain(broken).filter(|(other, _)| other.id != descriptor.id && other.span.overlaps(&descriptor.span));
        let is_outlived = |other: &RangeDescriptor| {
            let heir = self.heir(other.id, descriptor.epoch.span);
            // An heir that is also replaced no longer needs it.
            let is_needed =
                heir.is_some_and(|heir| heir.id != descriptor.id && !descriptor.span.contains(&heir.span.start));
            descriptor.span.contains(&other.span.start) && other.epoch.span < descriptor.epoch.span && !is_needed
        };
        conflicting.map(|(other, is_busy)| (is_outlived(other) && !is_busy).then_some(other.id)).collect()
    }

    /// The local range that may still need a frozen range's data, because it or a range split from it has yet to apply
    /// the merge. It contains the left range's start key, and its span has not reached `version`, by which the merge
    /// was applied elsewhere.
    pub(in crate::log_loop) fn heir(&self, frozen: RangeId, version: u64) -> Option<&RangeDescriptor> {
        let Some(Merging::Right { left_start, .. }) = &self.identity(frozen)?.merging else { return None };
        let identities = self.peers.values().map(|peer| &peer.identity).chain(self.broken.values());
        let mut others = identities.map(|identity| &identity.descriptor).filter(|other| other.id != frozen);
        others.find(|other| other.span.contains(left_start) && other.epoch.span < version)
    }

    /// Removes ranges that an incoming snapshot covers, whose span has this `version`. `log` must be synced before the
    /// snapshot is installed.
    pub(in crate::log_loop) fn remove_subsumed(&mut self, ranges: Vec<RangeId>, version: u64, log: &mut Batch) {
        for range in ranges {
            let Some(identity) = self.identity(range).cloned() else { continue };
            probe!("snapshot_subsumed_ranges");
            self.let_go(range);
            let gone = state::gone_descriptor(&identity.descriptor, version);
            state::subsume(log, identity.replica, &gone);
            RaftLog::erase(range.0, log);
            self.subsumed.insert(range, gone);
        }
    }
}
