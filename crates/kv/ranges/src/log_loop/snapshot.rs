//! Raft snapshots, which bring the whole state of a range to a new or lagging replica.
//!
//! ```text
//!   leader                                     replica
//!   raft wants one: the engine's state now
//!     ── Chunk 0 ─────────────────────────►  kept aside, in the local family
//!     ◄─────────────────────── Received 1 ──
//!     ── Chunk 1 … n-1 ───────────────────►  several at a time
//!     ── Finish (head, raft's message) ───►  flush; does raft want it? then, in one synced batch:
//!                                             log reset + marker "installing"
//!     ◄─────────────────────── Received ∞ ──  clear the span, copy the chunks, flush   (not on the loop)
//! ```
//!
//! * The old state stays valid until all chunks have arrived. An interrupted transfer resumes at the missing chunk. It
//!   starts over after ten seconds without a response, a restart or an election.
//! * Received chunks are deleted when the snapshot is declined or abandoned, or at the next start.
//! * Installation takes several steps. A durable marker makes a restart redo them (rule 28).
//! * The engine is flushed first, so that a crash cannot replay an earlier split over the snapshot's data.
//! * Only a few snapshots are sent at a time, together at `Knobs::snapshot_rate` at most. Neither side's log loop waits
//!   for one.

use std::collections::BTreeSet;

use bytes::Bytes;
use env::{Mono, hesitate, moment, probe};
use keyspace::{RangeId, ReplicaId, SYSTEM_RANGE};
use storage::{Batch, Durability, Engine, Family};

use super::peer::{Halt, Incoming, Peer};
use super::replicas::Replicas;
use super::snapshot_sender::{ALL, TRIES_MAX};
use super::stepper::Stepper;
use crate::consensus::{RaftMessage, SnapshotAt};
use crate::format::state::{self, Identity, Installing};
use crate::input::Input;
use crate::peer_message::PeerMessage;

/// After this many RPC timeouts without a message, the sender has certainly given up.
const ABANDONED_AFTER: u32 = 2 * TRIES_MAX;

/// The size of the runs in which a snapshot's versions are ingested.
const RUN_BYTES: usize = 16 << 20;

/// Handles the messages of incoming transfers. The state of each is in its replica.
pub struct Receiver<'l> {
    pub replicas: &'l mut Replicas,
    pub stepper: &'l mut Stepper,
}

impl Receiver<'_> {
    /// Stores a chunk. Chunk 0 must arrive first. The response names the first one that is missing.
    pub fn chunk(&mut self, range: RangeId, from: ReplicaId, id: u64, number: u64, data: Bytes) {
        let heard_at = self.replicas.shared.env.now();
        self.replicas.mark_active(range);
        let Some(peer) = self.replicas.peers.get_mut(&range) else { return };
        if range != SYSTEM_RANGE && self.replicas.shared.disk_space.low().is_some() {
            probe!("snapshot_declined_on_low_disk");
            return self.decline(range, from, id);
        }
        // A snapshot that raft has accepted is needed at the next poll, so an older leader's must not replace it.
        if peer.halted.is_some() || peer.consensus.is_leader() || peer.consensus.holds_snapshot() {
            return self.decline(range, from, id);
        }
        let mut batch = Batch::new();
        if number == 0 && peer.incoming.as_ref().is_none_or(|incoming| incoming.id != id) {
            state::clear_chunks(&mut batch, range);
            peer.incoming =
                Some(Incoming { id, next: 0, ahead: BTreeSet::new(), heard_at, head: None, is_ready: false });
        }
        let Some(incoming) = peer.incoming.as_mut().filter(|incoming| incoming.id == id && incoming.head.is_none())
        else {
            return self.replicas.enqueue(range, from, &PeerMessage::Declined { id });
        };
        incoming.heard_at = heard_at;
        if number >= incoming.next && incoming.ahead.insert(number) {
            state::put_chunk(&mut batch, range, number, data);
        }
        while incoming.ahead.remove(&incoming.next) {
            incoming.next += 1;
        }
        let next = incoming.next;
        // The flush that precedes the marker makes the chunks durable.
        if let Err(error) = self.replicas.shared.engine.write(&batch, Durability::Unlogged) {
            tracing::error!(%range, %error, "storing a snapshot chunk failed");
            return self.replicas.enqueue(range, from, &PeerMessage::Declined { id });
        }
        self.replicas.enqueue(range, from, &PeerMessage::Received { id, next });
    }

    /// Handles the end of a transfer. Raft decides whether the snapshot is wanted.
    pub fn finish(&mut self, range: RangeId, from: ReplicaId, id: u64, chunks: u64, head: Bytes, accept: RaftMessage) {
        let Some(peer) = self.replicas.peers.get(&range) else { return };
        if matches!(peer.halted, Some(Halt::Installing))
            && peer.incoming.as_ref().is_some_and(|incoming| incoming.id == id)
        {
            return self.replicas.enqueue(range, from, &PeerMessage::Received { id, next: ALL });
        }
        let fits = peer.incoming.as_ref().is_some_and(|incoming| incoming.id == id && incoming.next == chunks);
        let head = Installing::decode(head).ok().filter(|head| {
            fits && head.chunks == chunks && self.is_of_use(range, head) && self.has_no_overlap(range, head)
        });
        let Some(head) = head.filter(|head| {
            accept.snapshot.as_ref().is_some_and(|snapshot| snapshot.get_metadata().index == head.index)
        }) else {
            return self.decline(range, from, id);
        };
        let heard_at = self.replicas.shared.env.now();
        let Some(incoming) = self.replicas.peers.get_mut(&range).and_then(|peer| peer.incoming.as_mut()) else {
            return;
        };
        incoming.heard_at = heard_at;
        if incoming.is_ready {
            return self.offer_snapshot(range, from, id, accept, Ok(()));
        }
        if incoming.head.replace(head).is_some() {
            return; // sent again while the flush is under way
        }
        let (shared, env) = (self.replicas.shared.clone(), self.replicas.shared.env.clone());
        self.replicas.shared.env.spawn("flush before a snapshot", async move {
            let engine = shared.engine.clone();
            let outcome = env.blocking(move || engine.flush()).await;
            let ready = Input::ReadyForSnapshot { range, from, id, accept: Box::new(accept), outcome };
            let _stopped = shared.inbox.send(ready);
        });
    }

    pub fn offer_snapshot(
        &mut self,
        range: RangeId,
        from: ReplicaId,
        id: u64,
        accept: RaftMessage,
        flushed: storage::Result<()>,
    ) {
        let incoming = self.replicas.peers.get_mut(&range).and_then(|peer| peer.incoming.as_mut());
        let Some(incoming) = incoming.filter(|incoming| incoming.id == id) else { return };
        let Some(head) = incoming.head.clone() else { return };
        incoming.is_ready = flushed.is_ok();
        if !incoming.is_ready || !self.is_of_use(range, &head) || !self.has_no_overlap(range, &head) {
            return self.decline(range, from, id);
        }
        let now = self.replicas.shared.env.now();
        self.stepper.step(self.replicas, range, from, accept, now);
        // Raft may have ignored the snapshot because the log has caught up.
        self.replicas.drop_parts(range);
        self.replicas.enqueue(range, from, &PeerMessage::Received { id, next: ALL });
    }

    /// False for a snapshot of an already frozen range, which may be subsumed at any moment and must not be half
    /// installed then.
    fn is_of_use(&self, range: RangeId, head: &Installing) -> bool {
        let merging = self.replicas.peers.get(&range).and_then(|peer| peer.identity.merging.as_ref());
        !merging.is_some_and(|merging| merging.is_frozen() && head.identity.merging.as_ref() == Some(merging))
    }

    fn decline(&mut self, range: RangeId, from: ReplicaId, id: u64) {
        let incoming = self.replicas.peers.get(&range).and_then(|peer| peer.incoming.as_ref());
        if incoming.is_some_and(|incoming| incoming.id == id) {
            self.replicas.drop_parts(range);
        }
        self.replicas.enqueue(range, from, &PeerMessage::Declined { id });
    }

    /// True if no other local range overlaps the snapshot, as one with an unapplied split would. Ranges that it has
    /// subsumed do not count.
    fn has_no_overlap(&self, range: RangeId, head: &Installing) -> bool {
        let is_us = head.identity.descriptor.id == range
            && self.replicas.peers.get(&range).is_some_and(|peer| peer.replica.id == head.identity.replica);
        is_us
            && (self.replicas.outlived_by(&head.identity.descriptor).is_some()
                || env::sabotage("snapshot_over_other_ranges"))
    }
}

/// Deletes the chunks of transfers whose sender has died or given up.
pub fn drop_abandoned_parts(replicas: &mut Replicas, now: Mono) {
    let timeout = replicas.shared.env.knobs().rpc_timeout * ABANDONED_AFTER;
    let is_abandoned =
        |peer: &Peer| peer.incoming.as_ref().is_some_and(|incoming| now.since(incoming.heard_at) > timeout);
    let abandoned = replicas.awake.iter().copied().filter(|range| replicas.peers.get(range).is_some_and(is_abandoned));
    for range in abandoned.collect::<Vec<_>>() {
        replicas.drop_parts(range);
    }
}

/// Adds the installation marker to the batch that resets the log, once raft has accepted the snapshot.
pub fn accept_snapshot(
    replicas: &mut Replicas,
    range: RangeId,
    at: SnapshotAt,
    log: &mut Batch,
) -> Option<Box<Installing>> {
    let head = replicas.peers.get(&range)?.incoming.as_ref().and_then(|incoming| incoming.head.clone());
    if let Some(Installing { identity: Identity { descriptor, .. }, .. }) = &head {
        let outlived = replicas.outlived_by(descriptor).unwrap_or_default();
        replicas.remove_subsumed(outlived, descriptor.epoch.span, log);
    }
    let peer = replicas.peers.get_mut(&range)?;
    let installing = head.filter(|head| (head.index, head.term) == (at.index, at.term));
    let installing = installing.expect("raft accepts a snapshot only from the message that came with its state");
    state::put_installing(log, range, &installing);
    peer.halted = Some(Halt::Installing);
    peer.unapplied.clear();
    peer.replica.leadership.pause();
    Some(Box::new(installing))
}

/// Installs the snapshot in the background, once the marker is durable.
pub fn install(replicas: &mut Replicas, range: RangeId, installing: Box<Installing>) {
    let old_span =
        replicas.peers.get(&range).filter(|peer| peer.is_initialized()).map(|peer| peer.descriptor().span.clone());
    let (shared, env) = (replicas.shared.clone(), replicas.shared.env.clone());
    replicas.shared.env.spawn("install snapshot", async move {
        moment!(&env, "snapshot_accepted");
        hesitate!(&env, "hesitated_with_a_snapshot", 0.1);
        let engine = shared.engine.clone();
        let outcome =
            env.blocking(move || install_chunks(&*engine, &installing, old_span.as_ref()).map(|()| installing));
        let outcome = outcome.await;
        let _stopped = shared.inbox.send(Input::Installed { range, outcome });
    });
}

pub fn installed(replicas: &mut Replicas, range: RangeId, outcome: storage::Result<Box<Installing>>) {
    let Some(peer) = replicas.peers.get_mut(&range) else { return };
    let loaded = outcome.and_then(|installing| {
        let snapshot = replicas.shared.engine.snapshot();
        let intents = crate::replica::intents::load(&*snapshot, &installing.identity.descriptor.span)?;
        Ok((installing, intents))
    });
    let (installing, intents) = match loaded {
        Ok(loaded) => loaded,
        Err(error) => {
            let defect = crate::consensus::Defect::Unreadable(format!("a snapshot could not be put in place: {error}"));
            return replicas.quarantine(range, &defect);
        }
    };
    probe!("snapshot_installed");
    tracing::info!(%range, index = installing.index, "installed a snapshot");
    assert!(installing.index >= peer.applied.index, "a snapshot never moves the applied index back");
    peer.halted = None;
    peer.incoming = None;
    peer.applied = installing.applied;
    peer.identity = installing.identity;
    peer.learn_addresses();
    if !env::sabotage("overlook_the_intents_of_a_snapshot") {
        peer.replica.intents.replace(intents);
    }
    peer.replica.set_merging(peer.identity.merging.clone());
    peer.replica.set_descriptor(peer.identity.descriptor.clone());
    peer.replica.set_gc_threshold(peer.identity.gc_threshold);
    peer.replica.set_applied(&peer.applied);
    replicas.shared.reindex(&peer.replica);
    if let Err(defect) = peer.consensus.applied(installing.index) {
        replicas.quarantine(range, &defect);
    }
    replicas.mark_dirty(range);
}

fn clear(engine: &dyn Engine, span: Option<&keyspace::Span>) -> storage::Result<()> {
    let Some(span) = span.filter(|_| !env::sabotage("keep_what_a_snapshot_replaces")) else { return Ok(()) };
    let mut batch = Batch::new();
    mvcc::clear_span(span, &mut batch);
    engine.write(&batch, Durability::Unlogged)
}

/// Clears the old and the new span, and copies the chunks into place. It starts over if it is interrupted.
pub fn install_chunks(
    engine: &dyn Engine,
    installing: &Installing,
    old_span: Option<&keyspace::Span>,
) -> storage::Result<()> {
    let range = installing.identity.descriptor.id;
    let span = &installing.identity.descriptor.span;
    clear(engine, old_span)?;
    clear(engine, Some(span))?;
    copy_chunks(engine, installing)?;
    let mut batch = Batch::new();
    state::put_identity(&mut batch, &installing.identity);
    state::put_applied(&mut batch, range, &installing.applied);
    if !env::sabotage("leave_metadata_out_of_snapshots") {
        state::replace_metadata(&mut batch, range, &installing.metadata_entries);
    }
    state::clear_installing(&mut batch, range);
    engine.write(&batch, Durability::Unlogged)?;
    engine.flush()
}

/// Chunks have the versions first and in order, so these are ingested as runs.
fn copy_chunks(engine: &dyn Engine, installing: &Installing) -> storage::Result<()> {
    let (range, span) = (installing.identity.descriptor.id, &installing.identity.descriptor.span);
    let (mut run, mut is_flushed) = (Batch::new(), false);
    for number in 0..installing.chunks {
        let missing = || storage::Error::Corrupt(format!("part {number} of a snapshot of {range} is missing"));
        let chunk = state::chunk(engine, range, number)?.ok_or_else(missing)?;
        let mut batch = Batch::new();
        mvcc::import_chunk(&chunk, span, &mut batch)?;
        if batch.operations().iter().all(|operation| operation.family() == Family::Data) {
            run.append(batch);
        } else {
            engine.write(&batch, Durability::Unlogged)?;
        }
        if run.bytes() >= RUN_BYTES {
            // A file cannot be ingested beside the unflushed deletion that has cleared the span.
            if !std::mem::replace(&mut is_flushed, true) {
                engine.flush()?;
            }
            engine.ingest(&std::mem::take(&mut run).into())?;
        }
        if engine.is_stalled() {
            // Writes do not wait by themselves, so the memtables would grow without a limit.
            engine.flush()?;
        }
    }
    engine.ingest(&run.into())
}
