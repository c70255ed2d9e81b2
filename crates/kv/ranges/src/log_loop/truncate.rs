//! Log truncation. The log is the write-ahead log of the applied state, so only flushed entries may be removed. Some
//! more are kept for lagging followers, to avoid snapshots.

use env::{Knobs, probe};
use keyspace::RangeId;
use storage::{Batch, RaftLog};

use super::peer::Peer;
use super::replicas::Replicas;
use crate::disk_space::DiskSpace;
use crate::input::Input;

/// Begins a flush of the engine when enough has been applied since the last one.
pub fn flush_if_due(replicas: &mut Replicas) {
    if !replicas.flushes.begin_if_due(&replicas.shared.env) {
        return;
    }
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
        // The engine fails all calls from now on, and the next tick ends the loop.
        tracing::error!(%error, "a flush failed");
        return;
    }
    for (range, index) in applied {
        if let Some(peer) = replicas.touch(range) {
            peer.durable = peer.durable.max(index);
        }
    }
}

/// Truncates and erases logs after a flush, in the batch of this turn. Returns false if there was no flush.
pub fn truncate_logs(replicas: &mut Replicas, batch: &mut Batch) -> storage::Result<bool> {
    let Some(erasable) = replicas.flushes.take_erasable() else { return Ok(false) };
    for range in erasable {
        RaftLog::erase(range.0, batch);
    }
    for peer in replicas.peers.values_mut().filter(|peer| peer.halted.is_none()) {
        let through = truncation_index(peer, replicas.shared.env.knobs(), &replicas.shared.disk_space);
        if through >= peer.consensus.first_index() {
            assert!(through <= peer.applied.index, "only applied entries are truncated");
            probe!("log_truncated");
            peer.consensus.truncate_log(through, batch)?;
            peer.log_size.cut(through);
        }
    }
    Ok(true)
}

/// Frees the space of truncated entries and flushed deletions in the background.
pub fn reclaim_space(replicas: &Replicas) {
    let engine = replicas.shared.engine.clone();
    let reclaimed = replicas.shared.env.blocking(move || engine.reclaim());
    replicas.shared.env.spawn("reclaim space", async move {
        let _the_next_tick_meets_the_error = reclaimed.await;
    });
}

/// The last entry that may be removed.
fn truncation_index(peer: &Peer, knobs: &Knobs, disks: &DiskSpace) -> u64 {
    let mut durable = peer.durable.min(peer.applied.index);
    if env::sabotage("truncate_the_unflushed_log") {
        durable = peer.applied.index;
    }
    // This includes unresponsive followers, which may return.
    let slowest = peer.consensus.peers().values().map(|peer| peer.matched).min();
    // A node with a full disk responds but does not catch up. It must not fill the other disks.
    let all_have_space = || !peer.descriptor().replicas.iter().any(|replica| disks.is_low(replica.node));
    let needed = match peer.log_size.bytes().saturating_sub(knobs.log_keep_bytes) {
        0 => slowest,
        // The log is still cheaper than a snapshot, which under a steady load would be outdated on arrival.
        excess if excess <= knobs.flush_bytes.saturating_add(peer.applied.bytes) && all_have_space() => {
            peer.slowest_to_catch_up(knobs.election_ticks)
        }
        _ => None,
    };
    let through = needed.map_or(durable, |needed| needed.min(durable));
    if slowest.is_some_and(|slowest| slowest < through) {
        probe!("log_truncated_past_slow_follower");
    }
    through
}
