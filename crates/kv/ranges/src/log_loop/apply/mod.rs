//! Applying committed entries: one batch for all replicas of a turn, followed by the effects in memory.
//!
//! Apply is deterministic and never skips an entry, so an undecodable entry stops the replica. A command takes effect
//! only if its term and epoch are those of its evaluation and its sequence number is new (protocol.md, rule 6).
//!
//! The engine is updated first, then the indexes, and only then are in-flight writes removed and proposers notified.
//! Readers rely on that order (`replica/intents.rs`).

mod checksum;
mod job;
mod merge;
mod run;

use std::collections::VecDeque;
use std::sync::Arc;
use std::sync::atomic::Ordering;

use bytes::Bytes;
use env::{Mono, buggify, cork, moment, probe};
use keyspace::{Epoch, Key, RangeId, ReplicaId, SYSTEM_RANGE, SpanSet, TxnId};
use rpc::KvError;
use rpc::range::RangeDescriptor;
use smallvec::SmallVec;
use storage::{Batch, Durability, Family, Operation, RaftLog, SUFFIX_LEN};

use super::changes::{ApplyResult, Changes, Effect};
use super::election;
use super::lifecycle::{self, Lifecycle};
use super::peer::{IngestedRun, Ingestion, Peer, content_bytes};
use super::range_set::RangeSet;
use super::replicas::Replicas;
use super::state_writer::StateWriter;
use crate::consensus::{Committed, Content, Defect, MemberChange, begin_log};
use crate::format::command::{self, Body, Command, MetadataChange, sets_metadata};
use crate::format::size::{COUNTED, Counted};
use crate::format::state::{self, Applied, INITIAL_INDEX, INITIAL_TERM, Identity, Members};
use crate::proposal::Completion;
use crate::replica::Replica;
use crate::replica::checksums::{COMPARED, ChecksumRequest};
use crate::replica::intents::IntentHead;
use crate::shared::Shared;
pub use job::{ApplyJob, detach, finish_job, is_worth_a_thread, run_jobs};

/// The weight of freed bytes towards the next flush. Disk space is reclaimed only after the deletions are flushed,
/// which should happen soon even if little else is written.
const FREED_WEIGHT: u64 = 4;

/// The bytes of one range's entries that are applied in a turn, so that a backlog does not delay ticks.
const BYTES_PER_TURN: usize = 4 << 20;
/// The bytes of its log that a restarted follower loads ahead of an ingestion.
const REPLAY_BYTES_MAX: usize = 2 * BYTES_PER_TURN;
/// The capacity that the queue of unapplied entries keeps.
const ENTRIES_KEPT: usize = 16;
/// The capacity that a thread's list of effects keeps.
const EFFECTS_KEPT: usize = 256;

#[derive(Default)]
pub struct Applier {
    /// The tick from which the engine has taken no writes, if that was still so at the last one.
    stalled_since: Option<Mono>,
}

impl Applier {
    pub fn is_stalled(&self) -> bool {
        self.stalled_since.is_some()
    }

    pub fn stalled_since(&self) -> Option<Mono> {
        self.stalled_since
    }

    pub fn check_write_stall(&mut self, shared: &Shared, is_engine_stalled: bool) {
        let chance = if self.is_stalled() { 0.8 } else { 0.005 };
        let is_stalled = is_engine_stalled || buggify!(&shared.env, "writes_are_stalled", chance);
        match (self.is_stalled(), is_stalled) {
            (false, true) => {
                tracing::warn!("flushes or compactions are too far behind: postponing writes");
                self.stalled_since = Some(shared.env.now());
            }
            (true, false) => {
                tracing::info!("flushes and compactions have caught up: writing again");
                self.stalled_since = None;
            }
            _ => {}
        }
    }

    /// Applies the committed entries of many ranges with one write, unless the engine ingests a file. A write stall postpones
    /// most ranges. Returns the ranges that splits have created.
    pub fn apply(&self, replicas: &mut Replicas, lifecycle: &mut Lifecycle) -> storage::Result<Vec<RangeId>> {
        if replicas.to_apply.is_empty() {
            return Ok(Vec::new());
        }
        if self.is_stalled() {
            return apply_in_stall(replicas, lifecycle);
        }
        let created = apply_now(replicas, Some(lifecycle))?;
        let waiting = replicas.to_apply.iter().filter_map(|range| replicas.peers.get(range));
        let followers = waiting.filter(|peer| !peer.consensus.is_leader());
        replicas.shared.inflow.set_unapplied(followers.map(Peer::unapplied_bytes).sum());
        Ok(created)
    }
}

/// True for the system range, which is small, and without which the oracle issues no timestamps (rule 44).
pub fn ignores_stalls(range: RangeId) -> bool {
    range == SYSTEM_RANGE && !env::sabotage("oracle_waits_for_the_engine")
}

/// Applies the system range, and the leaders that serve no requests. Those accept no further writes, and can be transferred only
/// after they have applied their logs. A run always waits, because its ingestion would block all writes until a flush ends.
fn apply_in_stall(replicas: &mut Replicas, lifecycle: &mut Lifecycle) -> storage::Result<Vec<RangeId>> {
    // Followers drop appends now. The transport must keep reading them, because those of the system range are among them.
    replicas.shared.inflow.set_unapplied(0);
    let is_urgent = |peer: &Peer| {
        let is_paused = peer.consensus.is_leader() && peer.replica.leadership.ticket().is_none();
        let next = peer.unapplied.front().map(|entry| &entry.content);
        let must_ingest = peer.ingestion.is_none() && matches!(next, Some(Content::Command(it)) if command::is_run(it));
        (is_paused || ignores_stalls(peer.replica.range)) && !must_ingest
    };
    let (urgent, mut postponed): (RangeSet, RangeSet) =
        replicas.to_apply.iter().copied().partition(|range| replicas.peers.get(range).is_some_and(is_urgent));
    if !postponed.is_empty() {
        probe!("apply_postponed_by_write_stall");
    }
    if urgent.is_empty() {
        return Ok(Vec::new());
    }
    probe!("applied_during_write_stall");
    replicas.to_apply = urgent;
    let created = apply_now(replicas, Some(lifecycle));
    replicas.to_apply.absorb(&mut postponed);
    created
}

/// Schedules the entries that followers have postponed. Raft does not campaign while a membership change is unapplied,
/// so they must not wait for a leader's next message.
///
/// With `has_pool`, ranges with only plain writes are returned instead, for the Raft threads.
pub fn schedule_postponed(replicas: &mut Replicas, has_pool: bool) -> Vec<RangeId> {
    let mut for_pool = Vec::new();
    for range in replicas.awake.iter().filter(|_| !env::sabotage("apply_only_after_a_message")) {
        let Some(peer) = replicas.peers.get(range).filter(|peer| !peer.unapplied.is_empty()) else { continue };
        if has_pool && has_only_plain_writes(peer) {
            for_pool.push(*range);
        } else {
            replicas.to_apply.insert(*range);
        }
    }
    for_pool
}

/// True if a replica with entries to apply is a leader.
pub fn serves_a_leader(replicas: &Replicas) -> bool {
    replicas.to_apply.iter().filter_map(|range| replicas.peers.get(range)).any(|peer| peer.consensus.is_leader())
}

/// True if a restarted follower must not be polled before its ingestion ends. Raft would load its whole log meanwhile.
pub fn throttles_replay(peer: &Peer) -> bool {
    peer.ingestion.is_some()
        && !peer.consensus.is_leader()
        && !peer.consensus.holds_snapshot()
        && peer.unapplied.back().is_some_and(|entry| entry.index < peer.opened_at)
        && peer.unapplied_bytes() >= REPLAY_BYTES_MAX
}

/// Applies on a Raft thread. A range with other entries than plain writes stays scheduled, for the log loop.
pub fn apply_plain_writes(replicas: &mut Replicas) -> storage::Result<()> {
    if replicas.to_apply.is_empty() { Ok(()) } else { apply_now(replicas, None).map(drop) }
}

/// True if the unapplied entries change only the data of their own range.
fn has_only_plain_writes(peer: &Peer) -> bool {
    peer.unapplied.iter().all(|entry| matches!(&entry.content, Content::Command(it) if command::is_writes(it)))
}

/// Only the log loop has the `lifecycle`.
fn apply_now(replicas: &mut Replicas, mut lifecycle: Option<&mut Lifecycle>) -> storage::Result<Vec<RangeId>> {
    let shared = replicas.shared.clone();
    let Some(_no_ingestion) = shared.ingesting.try_read() else { return Ok(Vec::new()) };
    let mut changes = std::mem::take(&mut replicas.changes);
    let (mut applied, mut defects) = (SmallVec::<[(RangeId, u64); 4]>::new(), Vec::new());
    for range in replicas.to_apply.take() {
        let Some(peer) = replicas.peers.get_mut(&range).filter(|peer| peer.halted.is_none()) else { continue };
        if peer.consensus.is_applying() {
            // The range is scheduled again when its job ends.
            continue;
        }
        let is_ready = match lifecycle {
            Some(_) => prepare_next(&shared, &mut replicas.writer, peer),
            None => has_only_plain_writes(peer),
        };
        let entries = if is_ready { take_for_one_turn(&mut peer.unapplied) } else { SmallVec::new() };
        if !peer.unapplied.is_empty() {
            replicas.to_apply.insert(range);
        }
        let Some(last) = entries.last().map(|entry| entry.index) else { continue };
        replicas.shared.metrics.entries_applied.inc_by(entries.len() as u64);
        if lifecycle.is_some() {
            shared.metrics.entries_applied_serially.inc_by(entries.len() as u64);
        }
        match apply_entries(&replicas.shared.engine, peer, &entries, &mut changes) {
            Ok(()) => applied.push((range, last)),
            Err(defect) => defects.push((range, defect)),
        }
    }
    for (range, defect) in defects {
        replicas.quarantine(range, &defect);
    }
    let Changes { mut batch, logs, mut effects, subsumed, freed_bytes } = changes;
    // Last, so that it also removes what those replicas wrote in this turn.
    subsumed.iter().for_each(|(replica, gone)| state::subsume(&mut batch, *replica, gone));
    if !logs.is_empty() {
        // A crash may lose this and keep the state. `lifecycle::open` then begins the log again.
        replicas.shared.engine.write(&logs, Durability::Logged)?;
        replicas.syncs.request();
    }
    if !batch.is_empty() {
        replicas.flushes.note_applied(batch.bytes() as u64 + freed_bytes.saturating_mul(FREED_WEIGHT));
        replicas.shared.engine.write(&batch, Durability::Unlogged)?;
    }
    for (range, index) in applied {
        let Some(peer) = replicas.peers.get_mut(&range) else { continue };
        peer.replica.set_applied(&peer.applied);
        match peer.consensus.applied(index) {
            Ok(()) => replicas.mark_dirty(range),
            Err(defect) => replicas.quarantine(range, &defect),
        }
    }
    // The cork lets the responses of this turn leave in one write for each connection.
    let created = cork::with_cork(|| {
        let mut created = Vec::new();
        for effect in effects.drain(..) {
            if let Effect::Split { right, .. } = &effect {
                created.push(right.id);
            }
            take_effect(replicas, lifecycle.as_deref_mut(), effect)?;
        }
        Ok(created)
    });
    batch.clear();
    effects.shrink_to(EFFECTS_KEPT);
    (replicas.changes.batch, replicas.changes.effects) = (batch, effects);
    created
}

fn take_effect(replicas: &mut Replicas, lifecycle: Option<&mut Lifecycle>, effect: Effect) -> storage::Result<()> {
    match effect {
        Effect::Intent { range, key, head } => {
            if let Some(peer) = replicas.peers.get(&range) {
                note_intent(&peer.replica, &key, head);
            }
        }
        Effect::Record { range, txn, is_decided } => {
            if let Some(peer) = replicas.peers.get(&range) {
                peer.replica.records.changed(txn, is_decided);
            }
        }
        Effect::Described { range, index } => {
            lifecycle.expect("only the log loop changes ranges").described(replicas, range, index)
        }
        Effect::Split { left, right, right_replica } => {
            lifecycle::split(replicas, left, right, right_replica)?;
            moment!(&replicas.shared.env, "split_applied");
        }
        Effect::Subsumed { left, right, low_water } => {
            lifecycle::merge(replicas, left, &right, low_water)?;
            moment!(&replicas.shared.env, "merge_applied");
        }
        Effect::Compare { range, request } => {
            if let Some(peer) = replicas.peers.get(&range) {
                checksum::take_checksum(&replicas.shared, &peer.replica, &peer.identity, request);
            }
        }
        Effect::BroadcastCommit { range } => replicas.broadcast_commit(range),
        Effect::Done { range, index, term, response } => {
            done(replicas, range, index, term, response);
            // Otherwise the commit of a later entry is yet to come.
            let is_last = |peer: &Peer| peer.consensus.last_index() == index;
            if replicas.shared.has_far_readers.load(Ordering::Relaxed)
                && replicas.peers.get(&range).is_some_and(is_last)
            {
                replicas.broadcast_commit(range);
            }
        }
    }
    Ok(())
}

fn done(replicas: &mut Replicas, range: RangeId, index: u64, term: u64, response: ApplyResult) {
    let Some(peer) = replicas.peers.get_mut(&range) else { return };
    while let Some(completion) = peer.take_completion(index, term) {
        conclude(completion, response.clone());
        moment!(&replicas.shared.env, "acknowledged");
    }
    peer.unpause(index);
    if peer.halted.is_some() {
        return;
    }
    if peer.consensus.is_leader() && term == peer.consensus.term() && !peer.replica.leadership.view().leads {
        election::own_entry_applied(&replicas.shared, peer, term, index);
    } else if peer.may_serve == Some(peer.consensus.term()) && peer.replica.leadership.ticket().is_none() {
        peer.serve_if_possible();
    }
}

/// True if the next entry can be applied now. Otherwise it waits for the state writer, to which a run is given here.
fn prepare_next(shared: &Arc<Shared>, writer: &mut StateWriter<Replicas>, peer: &mut Peer) -> bool {
    if let Some(ingestion) = &peer.ingestion {
        return matches!(ingestion, Ingestion::Done(_));
    }
    let Some(entry @ Committed { content: Content::Command(encoded), .. }) = peer.unapplied.front() else {
        return true;
    };
    if !command::is_run(encoded) {
        return command::right_range(encoded).is_none_or(|right| !writer.holds(right));
    }
    let takes_effect = command::header(encoded).is_ok_and(|header| refusal(peer, entry, header).is_none());
    if takes_effect {
        let (entry, encoded) = (entry.clone(), encoded.clone());
        let task = run::begin(shared.clone(), peer, &entry, encoded);
        writer.run(peer.replica.range, task);
    }
    !takes_effect
}

fn needs_preparation(entry: &Committed) -> bool {
    matches!(&entry.content, Content::Command(it) if command::is_run(it) || command::right_range(it).is_some())
}

/// The oldest entries, up to [`BYTES_PER_TURN`]. Only the first is prepared. A checksum must be taken at exactly its entry, so
/// that one is the last.
fn take_for_one_turn(unapplied: &mut VecDeque<Committed>) -> SmallVec<[Committed; 1]> {
    let mut bytes = 0;
    let last = unapplied.iter().zip(unapplied.iter().skip(1)).position(|(entry, next)| {
        bytes += content_bytes(&entry.content);
        bytes >= BYTES_PER_TURN || asks_for_checksum(entry) || needs_preparation(next)
    });
    let entries = unapplied.drain(..last.map_or(unapplied.len(), |last| last + 1)).collect();
    unapplied.shrink_to(ENTRIES_KEPT);
    entries
}

fn asks_for_checksum(entry: &Committed) -> bool {
    matches!(&entry.content, Content::Command(command) if sets_metadata(command, COMPARED))
}

fn conclude(completion: Completion, response: ApplyResult) {
    match response {
        ApplyResult::Applied => completion.applied(),
        ApplyResult::NoOp(error) => completion.failed(error),
    }
}

fn note_intent(replica: &Replica, key: &Key, head: Option<IntentHead>) {
    match head {
        Some(head) => replica.intents.insert(key, head),
        None => replica.intents.remove(key),
    }
}

fn txn_of_record(key: &[u8]) -> TxnId {
    TxnId(u64::from_be_bytes(*key.last_chunk().expect("`written_key` has checked its length")))
}

fn apply_entries(
    engine: &Arc<dyn storage::Engine>,
    peer: &mut Peer,
    entries: &[Committed],
    changes: &mut Changes,
) -> Result<(), Defect> {
    let range = peer.replica.range;
    for entry in entries {
        assert!(entry.index == peer.applied.index + 1, "entries are applied one after the other");
        assert!(entry.term >= peer.applied.term, "terms never decrease in a log");
        peer.applied.index = entry.index;
        peer.applied.term = entry.term;
        peer.log_size.add(entry.index, content_bytes(&entry.content));
        let response = apply_entry(engine, peer, entry, changes)?;
        changes.effects.push(Effect::Done { range, index: entry.index, term: entry.term, response });
    }
    peer.applied_at_tick = peer.ticks();
    state::put_applied_at(&mut changes.batch, &peer.applied_key, &peer.applied);
    Ok(())
}

fn apply_entry(
    engine: &Arc<dyn storage::Engine>,
    peer: &mut Peer,
    entry: &Committed,
    changes: &mut Changes,
) -> Result<ApplyResult, Defect> {
    let (change, bytes) = match &entry.content {
        // A new leader's empty entry, or a proposal that raft dropped.
        Content::Empty => return Ok(ApplyResult::NoOp(peer.replica.not_leader())),
        Content::Command(bytes) => (None, bytes),
        Content::Members { change, command } => (Some(change), command),
    };
    if let Some(ingestion) = peer.ingestion.take() {
        let Ingestion::Done(run) = ingestion else { unreachable!("an entry waits for its ingestion") };
        let header = command::header(bytes).map_err(|error| Defect::Unreadable(error.to_string()))?;
        let refusal = take_sequence(peer, entry, header);
        assert!(refusal.is_none(), "only a run that takes effect is ingested");
        apply_run(peer, run, changes);
        return Ok(ApplyResult::Applied);
    }
    let command = (!bytes.is_empty()).then(|| match peer.take_proposed_writes(entry) {
        Some(writes) => command::header(bytes).map(|(term, epoch, sequence)| Command {
            term,
            epoch,
            sequence,
            body: Body::Writes(writes),
        }),
        None => Command::decode(bytes.clone()),
    });
    let command = command.transpose().map_err(|error| Defect::Unreadable(error.to_string()))?;
    let refusal = command.as_ref().and_then(|it| take_sequence(peer, entry, (it.term, it.epoch, it.sequence)));
    if let Some(change) = change {
        return apply_members(peer, entry, change, command.filter(|_| refusal.is_none()), refusal, changes);
    }
    if let Some(refusal) = refusal {
        return Ok(ApplyResult::NoOp(refusal));
    }
    let Some(command) = command else { return Ok(ApplyResult::Applied) };
    if !matches!(command.body, Body::Writes(_)) {
        changes.effects.push(Effect::BroadcastCommit { range: peer.replica.range });
    }
    match command.body {
        Body::Writes(writes) => apply_writes(peer, writes, changes)?,
        Body::Run(_) | Body::NamedRun { .. } => unreachable!("a run that takes effect is ingested first"),
        Body::Locks(part) => peer.note_left_locks(entry.index, part),
        Body::Metadata { name, change } => apply_metadata(engine, peer, &name, change, changes)?,
        Body::Split { spans, right, right_replicas } => {
            return apply_split(engine, peer, entry, &spans, right, &right_replicas, changes);
        }
        Body::GcThreshold(threshold) => {
            // Set in memory before any version is removed. Readers check it after reading.
            peer.identity.gc_threshold = peer.identity.gc_threshold.max(threshold);
            peer.replica.set_gc_threshold(threshold);
            state::put_identity(&mut changes.batch, &peer.identity);
        }
        Body::Merge(step) => return merge::apply_step(engine, peer, entry, step, changes),
        Body::Members { .. } => {
            return Err(Defect::Unreadable("a change of members that raft does not know of".to_owned()));
        }
    }
    Ok(ApplyResult::Applied)
}

/// The reason why a command with this header is a no-op on every replica, if there is one.
fn refusal(peer: &Peer, entry: &Committed, (term, epoch, sequence): (u64, Epoch, u64)) -> Option<KvError> {
    if term != entry.term && !env::sabotage("forward_proposals") {
        return Some(peer.replica.not_leader());
    }
    if epoch != peer.descriptor().epoch && !env::sabotage("apply_under_another_epoch") {
        return Some(peer.stale_epoch());
    }
    let last = if peer.applied.sequence_term == entry.term { peer.applied.sequence } else { 0 };
    (sequence <= last).then_some(KvError::Ambiguous { range: peer.replica.range })
}

/// Records the command's sequence number, or returns its [`refusal`].
fn take_sequence(peer: &mut Peer, entry: &Committed, header: (u64, Epoch, u64)) -> Option<KvError> {
    let refusal = refusal(peer, entry, header);
    if refusal.is_none() {
        (peer.applied.sequence_term, peer.applied.sequence) = (entry.term, header.2);
    }
    refusal
}

fn apply_run(peer: &mut Peer, run: IngestedRun, changes: &mut Changes) {
    let range = peer.replica.range;
    peer.applied.bytes += run.bytes;
    peer.applied.versions += run.versions;
    changes.effects.push(Effect::BroadcastCommit { range });
    if let Some(key) = run.intent {
        mvcc::remove_intent(&mut changes.batch, &key);
        changes.effects.push(Effect::Intent { range, key, head: None });
    }
}

fn apply_writes(peer: &mut Peer, writes: Batch, changes: &mut Changes) -> Result<(), Defect> {
    let range = peer.replica.range;
    for operation in writes.operations() {
        // A command that was evaluated under another span has been rejected by its epoch.
        let Some(span) = peer.identity.descriptor.spans.span_at(written_key(operation)?) else {
            return Err(Defect::Unreadable("a command writes outside of its range".to_owned()));
        };
        match operation {
            Operation::Put { family: Family::Intents, key, value } => {
                let intent =
                    mvcc::Intent::decode_without_value(value).map_err(|error| Defect::Unreadable(error.to_string()))?;
                changes.effects.push(Effect::Intent {
                    range,
                    key: Key::new(key.clone()),
                    head: Some(IntentHead::from(&intent)),
                });
            }
            Operation::Delete { family: Family::Intents, key } => {
                changes.effects.push(Effect::Intent { range, key: Key::new(key.clone()), head: None });
            }
            Operation::Put { family: Family::Txns, key, value } => {
                let is_decided =
                    mvcc::Record::is_stored_decided(value).map_err(|error| Defect::Unreadable(error.to_string()))?;
                changes.effects.push(Effect::Record { range, txn: txn_of_record(key), is_decided });
            }
            Operation::Delete { family: Family::Txns, key } => {
                changes.effects.push(Effect::Record { range, txn: txn_of_record(key), is_decided: true });
            }
            Operation::Put { family: Family::Data, key, value } => {
                peer.applied.bytes += (key.len() + value.len()) as u64;
                peer.applied.versions += 1;
            }
            Operation::Delete { family: Family::Data, key } => {
                peer.applied.bytes = peer.applied.bytes.saturating_sub(key.len() as u64);
                peer.applied.versions = peer.applied.versions.saturating_sub(1);
            }
            // The leader corrects the size with its next command.
            Operation::DeleteRange { family: Family::Data, end, .. } => {
                // The end is the successor of the last entry.
                let last_key = end.split_last_chunk::<{ SUFFIX_LEN + 1 }>().map(|(key, _)| key);
                if !last_key.is_some_and(|key| span.contains(key)) {
                    return Err(Defect::Unreadable("a command deletes outside of its range".to_owned()));
                }
            }
            Operation::Put { .. } | Operation::Delete { .. } | Operation::DeleteRange { .. } => {
                return Err(Defect::Unreadable("a command writes what is not replicated".to_owned()));
            }
        }
    }
    if peer.consensus.is_leader() && !env::sabotage("forget_recent_writes") {
        for version in mvcc::written_versions(&writes) {
            let (key, head) = version.map_err(|error| Defect::Unreadable(error.to_string()))?;
            peer.replica.recent_writes.note(key, head);
        }
    }
    changes.batch.append(writes);
    Ok(())
}

/// The key that an operation writes, without the eight-byte suffix of a version or record.
fn written_key(operation: &Operation) -> Result<&[u8], Defect> {
    let (family, key) = match operation {
        Operation::Put { family, key, .. } | Operation::Delete { family, key } => (*family, key),
        Operation::DeleteRange { family, start, .. } => (*family, start),
    };
    match family {
        Family::Data | Family::Txns => key.split_last_chunk::<SUFFIX_LEN>().map(|(key, _)| key),
        _ => Some(&key[..]),
    }
    .ok_or_else(|| Defect::Unreadable("a command writes to a key that is too short".to_owned()))
}

fn apply_metadata(
    engine: &Arc<dyn storage::Engine>,
    peer: &mut Peer,
    name: &Bytes,
    change: MetadataChange,
    changes: &mut Changes,
) -> Result<(), Defect> {
    let range = peer.replica.range;
    let batch = &mut changes.batch;
    if name == COUNTED
        && let MetadataChange::Put(value) = &change
    {
        let counted = Counted::decode(value.clone()).map_err(|error| Defect::Unreadable(error.to_string()))?;
        counted.add_to(&mut peer.applied);
        changes.freed_bytes += counted.bytes.min(0).unsigned_abs();
    }
    // A replayed entry computes no checksum, because the engine may already have the runs of later entries.
    if name == COMPARED
        && peer.applied.index > peer.opened_at
        && let MetadataChange::Put(value) = &change
        && let Some(request) = ChecksumRequest::decode(value)
    {
        changes.effects.push(Effect::Compare { range, request });
    }
    let value = match change {
        MetadataChange::Put(value) => value,
        MetadataChange::Maximum(value) => {
            let unreadable = |error: storage::Error| Defect::Unreadable(error.to_string());
            // The only command that reads existing state, including earlier entries of this batch.
            let known = match state::metadata_in(batch, range, name) {
                Some(known) => Some(known),
                None => state::metadata(&**engine, range, name).map_err(unreadable)?,
            };
            let known = known.and_then(|known| known[..].try_into().ok()).map_or(0, u64::from_be_bytes);
            Bytes::copy_from_slice(&known.max(value).to_be_bytes())
        }
    };
    state::put_metadata(batch, range, name, value);
    Ok(())
}

/// Changes raft's configuration and the descriptor together. If the command is a no-op, neither changes.
fn apply_members(
    peer: &mut Peer,
    entry: &Committed,
    change: &MemberChange,
    command: Option<Command>,
    refusal: Option<KvError>,
    changes: &mut Changes,
) -> Result<ApplyResult, Defect> {
    if let Some(refusal) = refusal {
        return Ok(ApplyResult::NoOp(refusal));
    }
    peer.replica.leadership.pause();
    if !env::sabotage("lease_of_other_voters") {
        peer.void_lease();
    }
    if let Some(members) = peer.consensus.apply_members(change)? {
        peer.identity.members = members;
        if let Some(Command { body: Body::Members { descriptor }, .. }) = command {
            assert!(
                descriptor.id == peer.replica.range && descriptor.spans == peer.descriptor().spans,
                "members change, nothing else"
            );
            peer.identity.descriptor = descriptor;
            peer.learn_addresses();
        }
    }
    state::put_identity(&mut changes.batch, &peer.identity);
    changes.effects.push(Effect::Described { range: peer.replica.range, index: entry.index });
    Ok(ApplyResult::Applied)
}

/// The left-hand side keeps the log. The right-hand side starts a new one from the current state, which is the same on
/// every replica.
fn apply_split(
    engine: &Arc<dyn storage::Engine>,
    peer: &mut Peer,
    entry: &Committed,
    spans: &SpanSet,
    right: RangeId,
    right_replicas: &[ReplicaId],
    changes: &mut Changes,
) -> Result<ApplyResult, Defect> {
    let left = peer.descriptor().clone();
    let (kept, given) = (left.spans.difference(spans), left.spans.intersection(spans));
    let fits = !given.is_empty()
        && given.start() > left.spans.start()
        && left.replicas.len() == right_replicas.len()
        && !peer.consensus.is_joint();
    if !fits {
        let why = "a split that does not fit the range".to_owned();
        return Ok(ApplyResult::NoOp(KvError::NotSupported { what: why }));
    }
    peer.replica.leadership.pause();
    divide_locks(&peer.replica, &kept, &given, changes);
    let mut right_side = left.clone();
    right_side.id = right;
    right_side.spans = given;
    right_side.epoch.span += 1;
    for (replica, id) in right_side.replicas.iter_mut().zip(right_replicas) {
        replica.replica = *id;
    }
    let place = left.replicas.iter().position(|replica| replica.replica == peer.replica.id);
    peer.identity.descriptor.spans = kept;
    peer.identity.descriptor.epoch.span += 1;
    // Each side gets half of the size until its leader measures it (`format/size.rs`).
    peer.applied.bytes /= 2;
    peer.applied.versions /= 2;
    state::put_identity(&mut changes.batch, &peer.identity);
    changes.effects.push(Effect::Described { range: peer.replica.range, index: entry.index });
    if let Some(right_replica) = place.map(|place| right_replicas[place])
        && !has_left(engine, right, right_replica)?
    {
        begin_right_side(engine, peer, right_side.clone(), right_replica, right_replicas, &left, changes)?;
        changes.effects.push(Effect::Split { left: peer.replica.range, right: right_side, right_replica });
    } else {
        // This node's replica was removed from either range before the split was applied here.
        state::clear_data(&mut changes.batch, &right_side.spans);
    }
    Ok(ApplyResult::Applied)
}

/// Replaces each durable lock that has keys on both sides of a split by one for each span. The index is current, because a split is
/// the first entry of its turn.
fn divide_locks(replica: &Replica, kept: &SpanSet, given: &SpanSet, changes: &mut Changes) {
    let range = replica.range;
    for (txn, lock) in
        replica.intents.locks(usize::MAX, |_, lock| kept.overlaps(&lock.span) && given.overlaps(&lock.span))
    {
        probe!("durable_lock_split");
        let (key, anchor) = (lock.key(txn), rpc::prepared::decision_key(txn));
        mvcc::remove_intent(&mut changes.batch, &key);
        changes.effects.push(Effect::Intent { range, key, head: None });
        for (key, intent) in kept.iter().chain(given).filter_map(|span| lock.intent_within(span, txn, &anchor)) {
            mvcc::put_intent(&mut changes.batch, &key, &intent);
            changes.effects.push(Effect::Intent { range, key, head: Some(IntentHead::from(&intent)) });
        }
    }
}

/// Writes the initial state of the right-hand side. If the split is replayed after a crash, its log and vote already
/// exist and must be kept.
fn begin_right_side(
    engine: &Arc<dyn storage::Engine>,
    left: &Peer,
    descriptor: RangeDescriptor,
    replica: ReplicaId,
    replicas: &[ReplicaId],
    before: &RangeDescriptor,
    changes: &mut Changes,
) -> Result<(), Defect> {
    let unreadable = |error: storage::Error| Defect::Unreadable(error.to_string());
    let counterpart = |ids: &[u64]| -> Vec<u64> {
        let place = |id: &u64| before.replicas.iter().position(|replica| replica.replica.0 == *id);
        let mut ids: Vec<u64> = ids.iter().filter_map(place).map(|place| replicas[place].0).collect();
        ids.sort_unstable();
        ids
    };
    let members = &left.identity.members;
    let members = Members {
        voters: counterpart(&members.voters),
        learners: counterpart(&members.learners),
        ..Members::default()
    };
    let range = descriptor.id;
    let gc_threshold = left.identity.gc_threshold;
    let identity = Identity { replica, descriptor, members, gc_threshold, merging: None };
    let applied = Applied {
        index: INITIAL_INDEX,
        term: INITIAL_TERM,
        bytes: left.applied.bytes,
        versions: left.applied.versions,
        ..Applied::default()
    };
    state::put_identity(&mut changes.batch, &identity);
    state::put_applied(&mut changes.batch, range, &applied);
    let mut log = RaftLog::open(engine.clone(), range.0).map_err(unreadable)?;
    if log.last_index() == 0 || env::sabotage("begin_the_right_log_again") {
        begin_log(&mut log, &mut changes.logs);
    }
    Ok(())
}

/// True if that replica was removed, or a later replica of its range is here and waits for this split to free its keys.
fn has_left(engine: &Arc<dyn storage::Engine>, range: RangeId, replica: ReplicaId) -> Result<bool, Defect> {
    let unreadable = |error: storage::Error| Defect::Unreadable(error.to_string());
    let gone = state::gone(&**engine, range).map_err(unreadable)?;
    let here = state::identity(&*engine.snapshot(), range).map_err(unreadable)?;
    let is_replaced = here.is_some_and(|identity| identity.replica > replica);
    if is_replaced {
        probe!("later_replica_waited_for_split");
    }
    Ok(is_replaced || gone.is_some_and(|gone| gone >= replica))
}
