//! Raft snapshots, which bring the whole state of a range to a new or lagging replica.
//!
//! ```text
//!   leader                                     replica
//!   raft asks for one: snapshot the engine
//!     ── Chunk 0 ─────────────────────────►  stored separately, in the local family
//!     ◄─────────────────────── Received 1 ──
//!     ── Chunk 1 … n-1 ───────────────────►  several at a time
//!     ── Finish (head, raft's message) ───►  if raft accepts it, in one synced batch:
//!                                             log reset + marker "installing"
//!     ◄─────────────────────── Received ∞ ──  clear the spans, copy the chunks   (not on the loop)
//! ```
//!
//! * The old state stays valid until all chunks have arrived. An interrupted transfer resumes at the missing chunk. It
//!   is sent again from the first chunk after ten seconds without a response, a restart or an election. A receiver that
//!   waits for its disk responds with `Received 0`, and then has two minutes.
//! * Received chunks are deleted when the snapshot is declined or abandoned, or at the next start.
//! * Installation takes several steps. A durable marker makes a restart redo them, until a flush covers the last (rule 28).
//! * The engine is flushed first if a crash could replay a split or undo a removal within the snapshot's spans, and for the chunks
//!   of a large snapshot. Concurrent snapshots share that flush. A move of a small replica needs none.
//! * Chunks are kept in the engine and not in a file of their own, so that they are encrypted, checked and simulated like all data.
//! * Only a few large snapshots are sent at a time, together at `Knobs::snapshot_rate` at most. A saturated node sends more
//!   slowly, unless the range lacks a voter. Neither side's log loop waits for a snapshot.

use std::collections::BTreeSet;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use env::{Mono, hesitate, moment, probe};
use keyspace::{RangeId, ReplicaId, SYSTEM_RANGE};
use storage::{Batch, Durability};
use tokio::sync::oneshot;

use super::log_size::LogSize;
use super::peer::{Halt, Incoming, Peer};
use super::replicas::Replicas;
use super::snapshot_install::install_chunks;
use super::snapshot_sender::{ALL, BUSY, TRIES_MAX};
use super::stepper::Stepper;
use super::sync_pipeline::Unsynced;
use crate::consensus::{RaftMessage, SnapshotAt, Volume};
use crate::format::merging::Merging;
use crate::format::state::{self, Installing};
use crate::input::Input;
use crate::peer_message::PeerMessage;

/// After this many RPC timeouts without a message, the sender has certainly abandoned the transfer.
const ABANDONED_AFTER: u32 = 2 * TRIES_MAX;

/// The first chunks of a new replica are written to the log. The rest of a larger one would delay the syncs of commits for too long,
/// and is enough to be worth a flush.
const LOGGED_CHUNKS_MAX: u64 = 32;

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
        // A split or merge waits until no write of its right range is queued. A series of transfers would starve it.
        if number == 0 && self.replicas.peers.values().any(|peer| peer.next_right_range() == Some(range)) {
            return self.decline(range, from, id);
        }
        let Some(peer) = self.replicas.peers.get_mut(&range) else { return };
        if range != SYSTEM_RANGE && self.replicas.shared.disk_space.low().is_some() {
            probe!("snapshot_declined_on_low_disk");
            return self.decline(range, from, id);
        }
        // A snapshot that raft has accepted is needed at the next poll, so an older leader's must not replace it.
        if peer.halted.is_some() || peer.consensus.is_leader() || peer.consensus.holds_snapshot() {
            return self.decline(range, from, id);
        }
        // An initialized replica may have the marker of an earlier snapshot, whose removal is not durable yet. A restart must not
        // find these chunks under it.
        let is_logged = !peer.is_initialized() && number < LOGGED_CHUNKS_MAX;
        let mut batch = Batch::new();
        if number == 0 && peer.incoming.as_ref().is_none_or(|incoming| incoming.id != id) {
            state::clear_chunks(&mut batch, range);
            peer.incoming = Some(Incoming {
                id,
                next: 0,
                ahead: BTreeSet::new(),
                heard_at,
                head: None,
                outlived: Vec::new(),
                span_version: 0,
                has_unlogged_chunks: false,
                is_ready: false,
            });
        }
        let Some(incoming) = peer.incoming.as_mut().filter(|incoming| incoming.id == id && incoming.head.is_none())
        else {
            return self.replicas.enqueue(range, from, &PeerMessage::Declined { id });
        };
        incoming.heard_at = heard_at;
        let is_new = number >= incoming.next && incoming.ahead.insert(number);
        if is_new {
            incoming.has_unlogged_chunks |= !is_logged;
            // Only a flush frees the log, even if the snapshot is abandoned.
            self.replicas.flushes.note_applied(if is_logged { data.len() as u64 } else { 0 });
            state::put_chunk(&mut batch, range, number, data);
        }
        while incoming.ahead.remove(&incoming.next) {
            incoming.next += 1;
        }
        let next = incoming.next;
        if !is_new && self.replicas.writer.holds(range) {
            self.replicas.enqueue(range, from, &PeerMessage::Received { id, next: BUSY });
        }
        let durability = if is_logged { Durability::Logged } else { Durability::Unlogged };
        let respond = move |replicas: &mut Replicas| replicas.enqueue(range, from, &PeerMessage::Received { id, next });
        self.replicas.writer.write(vec![range], batch, durability, respond);
    }

    /// Handles the end of a transfer. Raft decides whether the snapshot is wanted.
    pub fn finish(&mut self, range: RangeId, from: ReplicaId, id: u64, chunks: u64, head: Bytes, accept: RaftMessage) {
        let Some(peer) = self.replicas.peers.get(&range) else { return };
        if matches!(peer.halted, Some(Halt::Installing))
            && peer.incoming.as_ref().is_some_and(|incoming| incoming.id == id)
        {
            return self.replicas.enqueue(range, from, &PeerMessage::Received { id, next: ALL });
        }
        let (span_version, is_initialized) = (peer.descriptor().epoch.span, peer.is_initialized());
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
        let outlived = self.replicas.outlived_by(&head.identity.descriptor).unwrap_or_default();
        let Some(incoming) = self.replicas.peers.get_mut(&range).and_then(|peer| peer.incoming.as_mut()) else {
            return;
        };
        incoming.heard_at = heard_at;
        if incoming.is_ready {
            return self.offer_snapshot(range, from, id, accept);
        }
        let spans = head.identity.descriptor.spans.clone();
        if incoming.head.replace(head).is_some() {
            // The message was repeated while the flush is under way.
            return self.replicas.enqueue(range, from, &PeerMessage::Received { id, next: BUSY });
        }
        let needs_flush = is_initialized || !outlived.is_empty() || incoming.has_unlogged_chunks;
        (incoming.outlived, incoming.span_version) = (outlived, span_version);
        let (waiter, flushed) = oneshot::channel();
        // The queue may have the removal of a replica that had these keys.
        self.replicas.writer.after_queued(move |replicas| {
            if needs_flush || replicas.flushes.are_vacated(&spans) {
                replicas.flushes.request().waiters.push(waiter);
            } else {
                probe!("snapshot_needed_no_flush");
                let _stopped = waiter.send(());
            }
        });
        let inbox = self.replicas.shared.inbox.clone();
        self.replicas.shared.env.spawn("flush before a snapshot", async move {
            if flushed.await.is_ok() {
                let _stopped = inbox.send(Input::ReadyForSnapshot { range, from, id, accept: Box::new(accept) });
            }
        });
    }

    pub fn offer_snapshot(&mut self, range: RangeId, from: ReplicaId, id: u64, accept: RaftMessage) {
        let incoming = self.replicas.peers.get_mut(&range).and_then(|peer| peer.incoming.as_mut());
        let Some(incoming) = incoming.filter(|incoming| incoming.id == id) else { return };
        let Some(head) = incoming.head.clone() else { return };
        incoming.is_ready = true;
        // The flush may have missed a removal, or a split or merge of this replica. A crash would undo it beside the snapshot.
        let (outlived, span_version) = (incoming.outlived.clone(), incoming.span_version);
        let has_changed = self.replicas.outlived_by(&head.identity.descriptor).unwrap_or_default() != outlived
            || self.replicas.peers[&range].descriptor().epoch.span != span_version
            || self.replicas.flushes.are_vacated(&head.identity.descriptor.spans);
        if has_changed || !self.is_of_use(range, &head) || !self.has_no_overlap(range, &head) {
            return self.decline(range, from, id);
        }
        let now = self.replicas.shared.env.now();
        self.stepper.step(self.replicas, range, from, accept, now);
        // Raft may have ignored the snapshot because the log has caught up.
        self.replicas.drop_parts(range);
        self.replicas.enqueue(range, from, &PeerMessage::Received { id, next: ALL });
    }

    /// False for a snapshot of an already frozen range, which may be subsumed at any moment and must not be half
    /// installed then. That ends when the left range has cancelled the merge here, and the thaw may need this replica.
    fn is_of_use(&self, range: RangeId, head: &Installing) -> bool {
        let merging = self.replicas.peers.get(&range).and_then(|peer| peer.identity.merging.as_ref());
        let Some(Merging::Right { attempt, .. }) = merging.filter(|_| merging == head.identity.merging.as_ref()) else {
            return true;
        };
        let mut mergings = self.replicas.peers.values().filter_map(|peer| peer.identity.merging.as_ref());
        mergings.any(|left| left.is_canceled(*attempt)) && !env::sabotage("decline_snapshots_until_the_thaw")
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

/// Deletes the chunks of transfers whose sender has died or abandoned them.
pub fn drop_abandoned_parts(replicas: &mut Replicas, now: Mono) {
    let timeout = replicas.shared.env.knobs().rpc_timeout * ABANDONED_AFTER;
    let is_abandoned =
        |peer: &Peer| peer.incoming.as_ref().is_some_and(|incoming| now.since(incoming.heard_at) > timeout);
    let abandoned = replicas.awake.iter().copied().filter(|range| replicas.peers.get(range).is_some_and(is_abandoned));
    for range in abandoned.collect::<Vec<_>>() {
        replicas.drop_parts(range);
    }
}

/// Writes `log`, which resets the log, together with the installation marker, once raft has accepted the snapshot. The replica's
/// `output` takes effect after that.
pub fn accept_snapshot(replicas: &mut Replicas, range: RangeId, at: SnapshotAt, mut log: Batch, output: Unsynced) {
    let head = replicas.peers[&range].incoming.as_ref().and_then(|incoming| incoming.head.clone());
    let installing = head.filter(|head| (head.index, head.term) == (at.index, at.term));
    let installing = installing.expect("raft accepts a snapshot only from the message that came with its state");
    let descriptor = &installing.identity.descriptor;
    let mut ranges = replicas.outlived_by(descriptor).unwrap_or_default();
    replicas.remove_subsumed(ranges.clone(), descriptor.epoch.span, &mut log);
    state::put_installing(&mut log, range, &installing);
    let peer = replicas.peers.get_mut(&range).expect("a snapshot does not subsume its own range");
    peer.halted = Some(Halt::Installing);
    peer.replica.last_snapshot.store(at.index, Ordering::Relaxed);
    peer.unapplied.clear();
    peer.ingestion = None;
    peer.log_size = LogSize::new(at.index, 0);
    peer.replica.leadership.pause();
    ranges.push(range);
    replicas.writer.write(ranges, log, Durability::Logged, move |replicas| {
        if replicas.peers.get(&range).is_some_and(|peer| matches!(peer.halted, Some(Halt::Installing))) {
            // It must follow the replica's earlier output.
            replicas.syncs.add(range, Unsynced { snapshot: Some(Box::new(installing)), ..output }, Volume::default());
        }
    });
}

/// Installs the snapshot in the background, once the marker is durable.
pub fn install(replicas: &mut Replicas, range: RangeId, installing: Box<Installing>) {
    let old_spans =
        replicas.peers.get(&range).filter(|peer| peer.is_initialized()).map(|peer| peer.descriptor().spans.clone());
    let (shared, env) = (replicas.shared.clone(), replicas.shared.env.clone());
    replicas.shared.env.spawn("install snapshot", async move {
        moment!(&env, "snapshot_accepted");
        hesitate!(&env, "hesitated_with_a_snapshot", 0.1);
        let inbox = shared.inbox.clone();
        let outcome =
            env.blocking(move || install_chunks(&shared, &installing, old_spans.as_ref()).map(|()| installing));
        let outcome = outcome.await;
        let _stopped = inbox.send(Input::Installed { range, outcome });
    });
}

pub fn installed(replicas: &mut Replicas, range: RangeId, outcome: storage::Result<Box<Installing>>) {
    let Some(peer) = replicas.peers.get_mut(&range) else { return };
    let loaded = outcome.and_then(|installing| {
        let snapshot = replicas.shared.engine.snapshot();
        let intents = crate::replica::intents::load(&*snapshot, &installing.identity.descriptor.spans)?;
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
    // A crash before the next flush installs the snapshot again. For a new replica, that flush only frees the chunks.
    if peer.is_initialized() {
        replicas.flushes.note_vacated(peer.descriptor().spans.difference(&installing.identity.descriptor.spans));
        replicas.flushes.request();
    } else if installing.chunks > 1 {
        replicas.flushes.expect();
    }
    replicas.flushes.note_applied(installing.applied.bytes);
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
