//! Raft snapshots, which bring the whole state of a range to a new or lagging replica.
//!
//! ```text
//!   leader                                     replica
//!   raft wants one: the engine's state now
//!     ── Chunk 0 ─────────────────────────►  kept aside, in the local family
//!     ◄─────────────────────── Received 1 ──
//!     ── Chunk 1 … n-1 ───────────────────►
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

use std::sync::Arc;

use bytes::Bytes;
use env::{Mono, hesitate, moment, probe};
use keyspace::{NodeId, RangeId, ReplicaId, SYSTEM_RANGE};
use storage::{Batch, Durability, Engine};

use super::LogLoop;
use super::peer::{Halt, Incoming, Peer};
use super::snapshot_sender::{ALL, TRIES_MAX};
use crate::consensus::{Outgoing, RaftMessage, SnapshotAt};
use crate::format::state::{self, Identity, Installing};
use crate::input::Input;
use crate::peer_message::PeerMessage;

/// After this many RPC timeouts without a message, the sender has certainly given up.
const ABANDONED_AFTER: u32 = 2 * TRIES_MAX;
impl LogLoop {
    /// Starts sending the snapshot that raft has requested. `state` is the range at that point.
    pub(super) fn send_snapshot(
        &mut self,
        range: RangeId,
        to: ReplicaId,
        accept: RaftMessage,
        state: Option<Outgoing>,
    ) {
        let Some(peer) = self.peers.get_mut(&range) else { return };
        let head = state.and_then(|outgoing| {
            let head = head_of(&*outgoing.state, peer, to, outgoing.index).ok()?;
            Some((head, outgoing.state, peer.node_of(to)?))
        });
        let may_go = |node: NodeId| {
            let has_space = range == SYSTEM_RANGE || !self.shared.disk_space.is_low(node);
            has_space && self.transfers.has_capacity()
        };
        let Some((head, state, node)) = head.filter(|(_, _, node)| may_go(*node)) else {
            peer.consensus.report_snapshot(to, false);
            return self.mark_dirty(range);
        };
        peer.snapshots_sent.insert(to, head.index);
        self.transfers.start(&self.shared, peer.replica.id, node, head, Arc::from(state), accept);
        self.allow_snapshots();
    }

    pub(super) fn snapshot_sent(&mut self, range: RangeId, to: ReplicaId, id: u64, arrived: bool) {
        self.transfers.finish(id);
        self.allow_snapshots();
        tracing::info!(%range, %to, arrived, "a snapshot has been sent");
        if let Some(peer) = self.touch(range) {
            peer.consensus.report_snapshot(to, arrived);
            if !arrived {
                peer.snapshots_sent.remove(&to);
            }
        }
    }

    fn allow_snapshots(&mut self) {
        let allowed = self.transfers.has_capacity();
        for peer in self.peers.values_mut() {
            peer.consensus.allow_snapshots(allowed);
        }
    }

    /// Stores a chunk. Chunks must arrive in order, and the response names the next one expected.
    pub(super) fn chunk(&mut self, range: RangeId, from: ReplicaId, id: u64, number: u64, data: Bytes) {
        let heard_at = self.shared.env.now();
        self.mark_active(range);
        let Some(peer) = self.peers.get_mut(&range) else { return };
        if self.is_stalled {
            // The sender repeats the chunk.
            return;
        }
        if range != SYSTEM_RANGE && self.shared.disk_space.low().is_some() {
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
            peer.incoming = Some(Incoming { id, next: 0, heard_at, head: None, is_ready: false });
        }
        let Some(incoming) = peer.incoming.as_mut().filter(|incoming| incoming.id == id && incoming.head.is_none())
        else {
            return self.enqueue(range, from, &PeerMessage::Declined { id });
        };
        incoming.heard_at = heard_at;
        if number == incoming.next {
            incoming.next += 1;
            state::put_chunk(&mut batch, range, number, data);
        }
        let next = incoming.next;
        // The flush that precedes the marker makes the chunks durable.
        if let Err(error) = self.shared.engine.write(&batch, Durability::Unlogged) {
            tracing::error!(%range, %error, "a part of a snapshot could not be kept");
            return self.enqueue(range, from, &PeerMessage::Declined { id });
        }
        self.enqueue(range, from, &PeerMessage::Received { id, next });
    }

    /// Handles the end of a transfer. Raft decides whether the snapshot is wanted.
    pub(super) fn finish(
        &mut self,
        range: RangeId,
        from: ReplicaId,
        id: u64,
        chunks: u64,
        head: Bytes,
        accept: RaftMessage,
    ) {
        let Some(peer) = self.peers.get(&range) else { return };
        if matches!(peer.halted, Some(Halt::Installing))
            && peer.incoming.as_ref().is_some_and(|incoming| incoming.id == id)
        {
            return self.enqueue(range, from, &PeerMessage::Received { id, next: ALL });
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
        let heard_at = self.shared.env.now();
        let Some(incoming) = self.peers.get_mut(&range).and_then(|peer| peer.incoming.as_mut()) else { return };
        incoming.heard_at = heard_at;
        if incoming.is_ready {
            return self.offer_snapshot(range, from, id, accept, Ok(()));
        }
        if incoming.head.replace(head).is_some() {
            return; // sent again while the flush is under way
        }
        let (shared, env) = (self.shared.clone(), self.shared.env.clone());
        self.shared.env.spawn("flush before a snapshot", async move {
            let engine = shared.engine.clone();
            let outcome = env.blocking(move || engine.flush()).await;
            let ready = Input::ReadyForSnapshot { range, from, id, accept: Box::new(accept), outcome };
            let _stopped = shared.inbox.send(ready);
        });
    }

    pub(super) fn offer_snapshot(
        &mut self,
        range: RangeId,
        from: ReplicaId,
        id: u64,
        accept: RaftMessage,
        flushed: storage::Result<()>,
    ) {
        let incoming = self.peers.get_mut(&range).and_then(|peer| peer.incoming.as_mut());
        let Some(incoming) = incoming.filter(|incoming| incoming.id == id) else { return };
        let Some(head) = incoming.head.clone() else { return };
        incoming.is_ready = flushed.is_ok();
        if !incoming.is_ready || !self.is_of_use(range, &head) || !self.has_no_overlap(range, &head) {
            return self.decline(range, from, id);
        }
        self.step(range, from, accept, self.shared.env.now());
        // Raft may have ignored the snapshot because the log has caught up.
        self.drop_parts(range);
        self.enqueue(range, from, &PeerMessage::Received { id, next: ALL });
    }

    /// False for a snapshot of an already frozen range, which may be subsumed at any moment and must not be half
    /// installed then.
    fn is_of_use(&self, range: RangeId, head: &Installing) -> bool {
        let merging = self.peers.get(&range).and_then(|peer| peer.identity.merging.as_ref());
        !merging.is_some_and(|merging| merging.is_frozen() && head.identity.merging.as_ref() == Some(merging))
    }

    fn decline(&mut self, range: RangeId, from: ReplicaId, id: u64) {
        let incoming = self.peers.get(&range).and_then(|peer| peer.incoming.as_ref());
        if incoming.is_some_and(|incoming| incoming.id == id) {
            self.drop_parts(range);
        }
        self.enqueue(range, from, &PeerMessage::Declined { id });
    }

    /// Deletes the received chunks, unless raft has accepted the snapshot. They are then needed until it is installed,
    /// even across a restart.
    pub(super) fn drop_parts(&mut self, range: RangeId) {
        let Some(peer) = self.peers.get_mut(&range) else { return };
        if peer.halted.is_some() || peer.consensus.holds_snapshot() || peer.incoming.take().is_none() {
            return;
        }
        let mut batch = Batch::new();
        state::clear_chunks(&mut batch, range);
        if let Err(error) = self.shared.engine.write(&batch, Durability::Unlogged) {
            tracing::error!(%range, %error, "parts of a snapshot could not be removed");
        }
    }

    /// Deletes the chunks of transfers whose sender has died or given up.
    pub(super) fn drop_abandoned_parts(&mut self, now: Mono) {
        let timeout = self.shared.env.knobs().rpc_timeout * ABANDONED_AFTER;
        let is_abandoned =
            |peer: &Peer| peer.incoming.as_ref().is_some_and(|incoming| now.since(incoming.heard_at) > timeout);
        let abandoned = self.awake.iter().copied().filter(|range| self.peers.get(range).is_some_and(is_abandoned));
        for range in abandoned.collect::<Vec<_>>() {
            self.drop_parts(range);
        }
    }

    /// True if no other local range overlaps the snapshot, as one with an unapplied split would. Ranges that it has
    /// subsumed do not count.
    fn has_no_overlap(&self, range: RangeId, head: &Installing) -> bool {
        let is_us = head.identity.descriptor.id == range
            && self.peers.get(&range).is_some_and(|peer| peer.replica.id == head.identity.replica);
        is_us && (self.outlived_by(&head.identity.descriptor).is_some() || env::sabotage("snapshot_over_other_ranges"))
    }

    /// Adds the installation marker to the batch that resets the log, once raft has accepted the snapshot.
    pub(super) fn accept_snapshot(
        &mut self,
        range: RangeId,
        at: SnapshotAt,
        log: &mut Batch,
    ) -> Option<Box<Installing>> {
        let head = self.peers.get(&range)?.incoming.as_ref().and_then(|incoming| incoming.head.clone());
        if let Some(Installing { identity: Identity { descriptor, .. }, .. }) = &head {
            let outlived = self.outlived_by(descriptor).unwrap_or_default();
            self.remove_subsumed(outlived, descriptor.epoch.span, log);
        }
        let peer = self.peers.get_mut(&range)?;
        let installing = head.filter(|head| (head.index, head.term) == (at.index, at.term));
        let installing = installing.expect("raft accepts a snapshot only from the message that came with its state");
        state::put_installing(log, range, &installing);
        peer.halted = Some(Halt::Installing);
        peer.unapplied.clear();
        peer.replica.leadership.pause();
        Some(Box::new(installing))
    }

    /// Installs the snapshot in the background, once the marker is durable.
    pub(super) fn install(&mut self, range: RangeId, installing: Box<Installing>) {
        let old_span =
            self.peers.get(&range).filter(|peer| peer.is_initialized()).map(|peer| peer.descriptor().span.clone());
        let (shared, env) = (self.shared.clone(), self.shared.env.clone());
        self.shared.env.spawn("install snapshot", async move {
            moment!(&env, "snapshot_accepted");
            hesitate!(&env, "hesitated_with_a_snapshot", 0.1);
            let engine = shared.engine.clone();
            let outcome =
                env.blocking(move || install_chunks(&*engine, &installing, old_span.as_ref()).map(|()| installing));
            let outcome = outcome.await;
            let _stopped = shared.inbox.send(Input::Installed { range, outcome });
        });
    }

    pub(super) fn installed(&mut self, range: RangeId, outcome: storage::Result<Box<Installing>>) {
        let Some(peer) = self.peers.get_mut(&range) else { return };
        let loaded = outcome.and_then(|installing| {
            let snapshot = self.shared.engine.snapshot();
            let intents = crate::replica::intents::load(&*snapshot, &installing.identity.descriptor.span)?;
            Ok((installing, intents))
        });
        let (installing, intents) = match loaded {
            Ok(loaded) => loaded,
            Err(error) => {
                let defect =
                    crate::consensus::Defect::Unreadable(format!("a snapshot could not be put in place: {error}"));
                return self.quarantine(range, &defect);
            }
        };
        probe!("snapshot_installed");
        tracing::info!(%range, index = installing.index, "a snapshot is in place");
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
        self.shared.reindex(&peer.replica);
        if let Err(defect) = peer.consensus.applied(installing.index) {
            self.quarantine(range, &defect);
        }
        self.mark_dirty(range);
    }
}

/// The header of a snapshot for replica `to`.
fn head_of(state: &dyn storage::Snapshot, peer: &Peer, to: ReplicaId, index: u64) -> storage::Result<Installing> {
    let applied = state::applied(state, peer.replica.range)?;
    assert!(applied.index == index, "the engine's state and its applied index are one");
    // Read from the snapshot, because later entries may have changed it.
    let identity = state::identity(state, peer.replica.range)?;
    let missing = || storage::Error::Corrupt(format!("{} has no identity", peer.replica.range));
    let identity = Identity { replica: to, ..identity.ok_or_else(missing)? };
    let metadata_entries = state::metadata_entries(state, peer.replica.range)?;
    Ok(Installing { index, term: applied.term, chunks: 0, identity, applied, metadata_entries })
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
    for number in 0..installing.chunks {
        let missing = || storage::Error::Corrupt(format!("part {number} of a snapshot of {range} is missing"));
        let chunk = state::chunk(engine, range, number)?.ok_or_else(missing)?;
        let mut batch = Batch::new();
        mvcc::import_chunk(&chunk, span, &mut batch)?;
        engine.write(&batch, Durability::Unlogged)?;
        if engine.is_stalled() {
            // Writes do not wait by themselves, so the memtables would grow without a limit.
            engine.flush()?;
        }
    }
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
