//! Log truncation. The log is the write-ahead log of the applied state, so only flushed entries may be removed. Some
//! more are kept for lagging followers, to avoid snapshots, within a limit for the range and one for the node.
//!
//! The entries that follow a snapshot are exempt from both limits until its receiver has caught up. Without them it would
//! need another snapshot, and under the same load that one would be outdated as well. The exemption ends early if disk space
//! is needed, or if the receiver stops responding or keeps falling behind.
//!
//! A frozen range keeps its log, which has stopped growing. Its replicas can then thaw it without a snapshot.

use std::cmp::Reverse;

use env::{Knobs, probe};
use keyspace::RangeId;
use storage::{Batch, Effort, RaftLog};

use super::flushes::AfterFlush;
use super::peer::Peer;
use super::replicas::Replicas;
use crate::disk_space::DiskSpace;
use crate::input::Input;

/// The fraction of `Knobs::log_total_bytes` that a node with a low disk keeps for followers that are catching up.
const LOW_DISK_DIVISOR: u64 = 128;

/// The followers for which entries are kept.
#[derive(Clone, Copy)]
enum KeptFor {
    /// This includes unresponsive followers, which may return.
    All,
    CatchingUp,
    None,
}

impl KeptFor {
    /// The lowest log position among these followers.
    fn slowest(self, peer: &Peer, knobs: &Knobs) -> Option<u64> {
        match self {
            KeptFor::All => peer.consensus.peers().values().map(|peer| peer.matched).min(),
            KeptFor::CatchingUp => peer.slowest_to_catch_up(knobs.election_ticks),
            KeptFor::None => None,
        }
    }
}

/// Begins a flush of the engine if one was requested, or enough has been applied since the last.
pub fn flush_if_due(replicas: &mut Replicas) {
    if !replicas.flushes.begin_if_due(&replicas.shared.env, replicas.ticks) {
        return;
    }
    replicas.peers.values_mut().for_each(|peer| peer.log_size.mark(peer.applied.index));
    let applied: Vec<(RangeId, u64)> =
        replicas.peers.iter().map(|(range, peer)| (*range, peer.applied.index)).collect();
    let (shared, env) = (replicas.shared.clone(), replicas.shared.env.clone());
    replicas.shared.env.spawn("flush", async move {
        let engine = shared.engine.clone();
        let outcome = env.blocking(move || engine.flush()).await;
        let _stopped = shared.inbox.send(Input::Flushed { applied, outcome });
    });
}

pub fn flushed(replicas: &mut Replicas, applied: Vec<(RangeId, u64)>, outcome: storage::Result<()>) {
    replicas.flushes.finish(outcome.is_ok());
    if let Err(error) = outcome {
        // The engine fails all calls from now on, and the next reading of its status ends the loop.
        tracing::error!(%error, "a flush failed");
        return;
    }
    for (range, index) in applied {
        if let Some(peer) = replicas.peers.get_mut(&range) {
            peer.durable = peer.durable.max(index);
        }
    }
}

/// Truncates and erases logs after a flush, in the batch of this turn. Returns `None` if there was no flush.
pub fn truncate_logs(replicas: &mut Replicas, batch: &mut Batch) -> storage::Result<Option<AfterFlush>> {
    let Some(flush) = replicas.flushes.take_finished() else { return Ok(None) };
    for range in &flush.erasable {
        RaftLog::erase(range.0, batch);
    }
    let (knobs, disks) = (replicas.shared.env.knobs(), &replicas.shared.disk_space);
    let needs_space = flush.frees_space || disks.low().is_some();
    // An exempt log does not count towards the node's limit, or it would displace the logs of all other ranges.
    let mut peers: Vec<&mut Peer> = Vec::new();
    for peer in replicas.peers.values_mut().filter(|peer| peer.halted.is_none()) {
        peer.forget_finished_snapshots();
        let exempt_after = peer.slowest_after_snapshot(knobs.election_ticks, disks).filter(|_| !needs_space);
        let needed = within_range_limit(peer, knobs, disks).slowest(peer, knobs);
        truncate(peer, needed.into_iter().chain(exempt_after).min(), batch)?;
        if exempt_after.is_none() {
            peers.push(peer);
        }
    }
    let (for_all, for_any) = match needs_space {
        true => (0, knobs.log_total_bytes / LOW_DISK_DIVISOR),
        false => (knobs.log_total_bytes / 2, knobs.log_total_bytes),
    };
    let mut total: u64 = peers.iter().map(|peer| peer.log_size.bytes()).sum();
    for (bytes_max, kept_for) in [(for_all, KeptFor::CatchingUp), (for_any, KeptFor::None)] {
        // The longest logs go first, so that few followers need a snapshot.
        peers.sort_by_key(|peer| Reverse(peer.log_size.bytes()));
        for peer in &mut peers {
            if total > bytes_max {
                let needed = kept_for.slowest(peer, knobs);
                total -= truncate(peer, needed, batch)?;
            }
        }
    }
    Ok(Some(flush))
}

/// Frees the space of truncated entries and flushed deletions in the background.
pub fn reclaim_space(replicas: &Replicas) {
    let engine = replicas.shared.engine.clone();
    let effort = if replicas.shared.disk_space.low().is_some() { Effort::Full } else { Effort::Proportionate };
    let reclaimed = replicas.shared.env.blocking(move || engine.reclaim(effort));
    replicas.shared.env.spawn("reclaim space", async move {
        let _the_monitor_meets_the_error = reclaimed.await;
    });
}

fn within_range_limit(peer: &Peer, knobs: &Knobs, disks: &DiskSpace) -> KeptFor {
    // A node with a full disk responds but does not catch up. It must not fill the other disks.
    let all_have_space = || !peer.descriptor().replicas.iter().any(|replica| disks.is_low(replica.node));
    match peer.log_size.bytes().saturating_sub(knobs.log_keep_bytes) {
        0 => KeptFor::All,
        // The log is still cheaper than a snapshot, which under a steady load would be outdated on arrival.
        excess if excess <= knobs.flush_bytes.saturating_add(peer.applied.bytes) && all_have_space() => {
            KeptFor::CatchingUp
        }
        _ => KeptFor::None,
    }
}

/// Removes the flushed entries, except for those after `needed`. Returns the bytes that it frees.
fn truncate(peer: &mut Peer, needed: Option<u64>, batch: &mut Batch) -> storage::Result<u64> {
    if peer.replica.is_frozen() && !env::sabotage("truncate_a_frozen_log") {
        return Ok(0);
    }
    let mut durable = peer.durable.min(peer.applied.index);
    if env::sabotage("truncate_the_unflushed_log") {
        durable = peer.applied.index;
    }
    let (through, before) = (needed.map_or(durable, |needed| needed.min(durable)), peer.log_size.bytes());
    if through >= peer.consensus.first_index() {
        assert!(through <= peer.applied.index, "only applied entries are truncated");
        probe!("log_truncated");
        if peer.consensus.peers().values().any(|follower| follower.matched < through) {
            probe!("log_truncated_past_slow_follower");
        }
        peer.consensus.truncate_log(through, batch)?;
        peer.log_size.truncate(through);
    }
    Ok(before - peer.log_size.bytes())
}
