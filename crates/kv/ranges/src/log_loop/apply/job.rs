//! Applying plain writes without holding their replica, so that another thread can run its raft meanwhile.
//!
//! ```text
//!   detach       with the replica      decide which entries take effect, and take their completions
//!   run_jobs     on any Raft thread    write the engine, update the indexes, notify the proposers
//!   finish_job   with the replica      tell raft
//! ```
//!
//! A range has at most one job, and applies nothing else before it is finished, so its entries stay in order. In between,
//! `Peer::applied` is ahead of the engine. The log loop never sees that, because it waits for all jobs.

use std::sync::Arc;

use env::{cork, moment, probe};
use keyspace::RangeId;
use storage::{Batch, Durability};

use super::{
    ApplyResult, Changes, Effect, apply_entries, conclude, has_only_plain_writes, note_intent, take_for_one_turn,
};
use crate::consensus::{Committed, Defect, entry_weight};
use crate::format::state::Applied;
use crate::log_loop::peer::{Peer, content_bytes};
use crate::log_loop::replicas::Replicas;
use crate::proposal::Completion;
use crate::replica::Replica;
use crate::shared::Shared;

pub struct ApplyJob {
    pub replica: Arc<Replica>,
    /// The sum of the [`entry_weight`]s.
    pub weight: usize,
    applied: Applied,
    batch: Batch,
    effects: Vec<Effect>,
    completions: Vec<(Completion, ApplyResult)>,
}

/// True if the scheduled entries are enough to be worth another thread.
pub fn is_worth_a_thread(replicas: &Replicas) -> bool {
    let entries = detachable(replicas).flat_map(|peer| &peer.unapplied);
    weight(entries) >= replicas.shared.env.knobs().turn_entries
}

/// Turns the scheduled entries into jobs.
pub fn detach(replicas: &mut Replicas) -> Vec<ApplyJob> {
    let ranges: Vec<RangeId> = detachable(replicas).map(|peer| peer.replica.range).collect();
    let mut jobs = Vec::with_capacity(ranges.len());
    for range in ranges {
        match new_job(&replicas.shared, replicas.peers.get_mut(&range).expect("it was just found")) {
            Ok(job) => {
                replicas.flushes.note_applied(job.batch.bytes() as u64);
                jobs.push(job);
            }
            Err(defect) => replicas.quarantine(range, &defect),
        }
    }
    jobs
}

fn weight<'e>(entries: impl Iterator<Item = &'e Committed>) -> usize {
    entries.map(|entry| entry_weight(content_bytes(&entry.content))).sum()
}

fn detachable(replicas: &Replicas) -> impl Iterator<Item = &Peer> {
    replicas.to_apply.iter().filter_map(|range| replicas.peers.get(range)).filter(|peer| may_detach(peer))
}

/// True if the replica's entries may be applied by a job. That excludes a leader that does not serve yet or is
/// transferring its leadership, because those act on their applied index.
fn may_detach(peer: &Peer) -> bool {
    peer.halted.is_none()
        && !peer.unapplied.is_empty()
        && !peer.consensus.is_applying()
        && peer.leader_transfer.is_none()
        && (!peer.consensus.is_leader() || peer.replica.leadership.ticket().is_some())
        && has_only_plain_writes(peer)
}

fn new_job(shared: &Shared, peer: &mut Peer) -> Result<ApplyJob, Defect> {
    let (mut changes, taken) = (Changes::default(), take_for_one_turn(&mut peer.unapplied));
    let weight = weight(taken.iter());
    shared.metrics.entries_applied.inc_by(taken.len() as u64);
    apply_entries(&shared.engine, peer, &taken, &mut changes)?;
    peer.consensus.begin_applying();
    let (mut effects, mut completions) = (Vec::new(), Vec::new());
    for effect in changes.effects {
        match effect {
            Effect::Done { index, term, response, .. } => {
                while let Some(completion) = peer.take_completion(index, term) {
                    completions.push((completion, response.clone()));
                }
            }
            effect => effects.push(effect),
        }
    }
    Ok(ApplyJob {
        replica: peer.replica.clone(),
        weight,
        applied: peer.applied,
        batch: changes.batch,
        effects,
        completions,
    })
}

/// Applies the jobs with one write.
pub fn run_jobs(shared: &Shared, mut jobs: Vec<ApplyJob>) -> storage::Result<()> {
    probe!("applied_beside_raft");
    let mut batch = Batch::new();
    jobs.iter_mut().for_each(|job| batch.append(std::mem::take(&mut job.batch)));
    shared.engine.write(&batch, Durability::Unlogged)?;
    cork::with_cork(|| jobs.into_iter().for_each(|job| publish(shared, job)));
    Ok(())
}

/// Updates the replica's state in memory, and notifies the proposers.
fn publish(shared: &Shared, ApplyJob { replica, applied, effects, completions, .. }: ApplyJob) {
    replica.set_applied(&applied);
    for effect in effects {
        match effect {
            Effect::Intent { key, head, .. } => note_intent(&replica, &key, head),
            Effect::Record { txn, is_decided, .. } => replica.records.changed(txn, is_decided),
            _ => unreachable!("plain writes have no other effects"),
        }
    }
    for (completion, response) in completions {
        conclude(completion, response);
        moment!(&shared.env, "acknowledged");
    }
}

pub fn finish_job(replicas: &mut Replicas, range: RangeId) {
    let peer = replicas.touch(range).expect("only the log loop removes a replica");
    if peer.halted.is_some() {
        return;
    }
    assert!(peer.consensus.is_applying(), "a job is finished once");
    if let Err(defect) = peer.consensus.applied(peer.applied.index) {
        replicas.quarantine(range, &defect);
    } else if !peer.unapplied.is_empty() {
        replicas.to_apply.insert(range);
    }
}
