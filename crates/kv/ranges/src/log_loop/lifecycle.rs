//! Opening, creating, splitting, merging and removing replicas.

use std::collections::BTreeSet;

use env::probe;
use keyspace::{RangeId, ReplicaId, Timestamp};
use rpc::range::RangeDescriptor;
use rpc::{KvError, KvResult};
use storage::{Batch, Durability, RaftLog};

use super::merge_locks;
use super::peer::{Halt, Peer};
use super::removals::RemovalNotices;
use super::replicas::Replicas;
use crate::consensus::{Defect, begin_log};
use crate::format::state::{self, Applied, INITIAL_INDEX, Identity, Members};
use crate::peer_message::PeerMessage;
use crate::replica::timestamp_cache::Read;

#[derive(Default)]
pub struct Lifecycle {
    removals: RemovalNotices,
    /// Set during an offline replay: the ranges whose replica stays even if its log removes it, because it is the last one.
    kept: Option<BTreeSet<RangeId>>,
    /// An error that ends the loop before its next turn.
    fatal: Option<storage::Error>,
}

impl Lifecycle {
    pub fn for_replay(kept: BTreeSet<RangeId>) -> Lifecycle {
        Lifecycle { kept: Some(kept), ..Lifecycle::default() }
    }

    pub fn is_replaying(&self) -> bool {
        self.kept.is_some()
    }

    pub fn fail(&mut self, error: storage::Error) {
        self.fatal = Some(error);
    }

    pub fn check_health(&mut self) -> storage::Result<()> {
        self.fatal.take().map_or(Ok(()), Err)
    }

    pub fn run_maintenance(&mut self, replicas: &mut Replicas) {
        check_memberships(replicas);
        self.removals.notify(replicas);
    }

    /// Creates a replica of a new range, if `applied` has a state, or an uninitialized replica of an existing range. It is
    /// halted until the state writer has made it durable.
    pub fn create(&mut self, replicas: &mut Replicas, identity: Identity, applied: Applied) -> KvResult<()> {
        let (range, replica) = (identity.descriptor.id, identity.replica);
        if let Some(peer) = replicas.peers.get(&range) {
            return if peer.replica.id == replica {
                Ok(())
            } else {
                Err(refused(range, "another replica of it is here"))
            };
        }
        if replicas.broken.contains_key(&range) {
            return Err(refused(range, "a damaged replica of it is here"));
        }
        if replicas.flushes.has_obsolete_log(range) || replicas.writer.holds(range) {
            replicas.flushes.request();
            return Err(refused(range, "the log of an earlier replica is still here"));
        }
        let engine = replicas.shared.engine.clone();
        if state::gone(&*engine, range)
            .map_err(|error| self.cannot_create(range, error))?
            .is_some_and(|gone| gone >= replica)
        {
            return Err(refused(range, "this replica was here and left"));
        }
        // An uninitialized replica may overlap ranges that its first snapshot will replace.
        let in_its_place = replicas.outlived_by(&identity.descriptor);
        if in_its_place.is_none_or(|ranges| identity.has_state() && !ranges.is_empty()) {
            return Err(refused(range, "its keys still belong to another range on this node"));
        }
        let mut log = RaftLog::open(engine.clone(), range.0).map_err(|error| self.cannot_create(range, error))?;
        let mut batch = Batch::new();
        if applied.index == INITIAL_INDEX && log.last_index() == 0 {
            begin_log(&mut log, &mut batch);
        }
        state::put_identity(&mut batch, &identity);
        state::put_applied(&mut batch, range, &applied);
        replicas.writer.write(vec![range], batch, Durability::Logged, move |replicas| {
            let peer = replicas.peers.get_mut(&range);
            if peer.and_then(|peer| peer.halted.take_if(|halt| matches!(halt, Halt::Creating))).is_some() {
                replicas.campaign_if_alone(range);
            }
        });
        replicas.add_peer(identity, applied, log).map_err(|defect| refused(range, &defect.to_string()))?;
        replicas.peers.get_mut(&range).expect("it was just added").halted = Some(Halt::Creating);
        Ok(())
    }

    /// Stops the node. A corrupt block outlives its replica and would fail every replacement, so the range would
    /// permanently lack a voter.
    fn cannot_create(&mut self, range: RangeId, error: storage::Error) -> KvError {
        let why = error.to_string();
        self.fatal = Some(match error {
            storage::Error::Corrupt(what) => storage::Error::Corrupt(format!(
                "no replica of {range} can be made in these files (see \"Disks\" in the manual, under \"Recovery\"): {what}"
            )),
            other => other,
        });
        KvError::Stopping { why }
    }

    /// Handles a leader's message that `replica` of its range belongs on this node.
    pub fn introduced(&mut self, replicas: &mut Replicas, descriptor: &RangeDescriptor, replica: ReplicaId) {
        let names_us =
            descriptor.replicas.iter().any(|known| known.replica == replica && known.node == replicas.shared.node);
        let here = replicas.identity(descriptor.id).map(|identity| identity.replica);
        if !names_us || here.is_some_and(|here| here >= replica) {
            return;
        }
        // Replica ids increase, so an older replica here has been removed or never became a member.
        if here.is_some() {
            probe!("replica_replaced_by_introduction");
            destroy(replicas, descriptor.id);
        }
        probe!("replica_created_by_introduction");
        match self.create(replicas, waiting_identity(descriptor, replica), Applied::default()) {
            Ok(()) => {
                tracing::info!(range = %descriptor.id, %replica, "created a replica, which waits for its first snapshot")
            }
            Err(error) => tracing::debug!(range = %descriptor.id, %replica, %error, "not created"),
        }
    }

    /// Publishes a changed descriptor to requests. All tickets are revoked first.
    pub fn described(&mut self, replicas: &mut Replicas, range: RangeId, index: u64) {
        let silence = replicas.shared.env.knobs().election_ticks;
        let Some(peer) = replicas.peers.get_mut(&range) else { return };
        peer.replica.leadership.pause();
        peer.replica.set_merging(peer.identity.merging.clone());
        // Followers note it too, because the leader may change before the removed replica has heard.
        self.removals.note_change(&peer.replica.descriptor(), &peer.identity.descriptor, replicas.ticks);
        let given_up = peer.replica.descriptor().spans.difference(&peer.identity.descriptor.spans);
        if !given_up.is_empty() {
            replicas.flushes.note_vacated(given_up);
        }
        peer.replica.set_descriptor(peer.identity.descriptor.clone());
        replicas.shared.reindex(&peer.replica);
        peer.note_caught_up(silence);
        tracing::debug!(%range, index, epoch = %peer.identity.descriptor.epoch, "the range changed");
        if peer.is_member() {
            peer.serve_if_possible();
        } else if let Some(kept) = &self.kept {
            if !kept.contains(&range) {
                destroy(replicas, range);
            }
        } else if env::sabotage("leave_at_once") {
            destroy(replicas, range);
        } else {
            // It has stepped down, but keeps voting until it is released.
            replicas.mark_dirty(range);
        }
    }
}

/// Opens the replicas that are on disk.
pub fn load(replicas: &mut Replicas) -> storage::Result<()> {
    for descriptor in state::subsumed(&*replicas.shared.engine)? {
        replicas.subsumed.insert(descriptor.id, descriptor);
    }
    // The process may have stopped before the logs of removed replicas were erased.
    for range in state::left(&*replicas.shared.engine)? {
        if !RaftLog::open(replicas.shared.engine.clone(), range.0).is_ok_and(|log| log.last_index() == 0) {
            replicas.flushes.erase_now(range);
        }
    }
    let before = replicas.shared.engine.snapshot();
    for identity in state::identities(&*replicas.shared.engine)? {
        let range = identity.descriptor.id;
        let installing = state::installing(&*replicas.shared.engine, range)?;
        let identity = match installing.filter(|_| !env::sabotage("forget_an_interrupted_snapshot")) {
            None => {
                if state::has_chunks(&*before, range)? {
                    // The sender will restart the snapshot.
                    let mut batch = Batch::new();
                    state::clear_chunks(&mut batch, range);
                    replicas.shared.engine.write(&batch, Durability::Unlogged)?;
                }
                identity
            }
            Some(installing) => {
                probe!("snapshot_reinstalled_after_crash");
                // The spans in an uninitialized replica's descriptor may belong to other ranges by now.
                let old_spans = identity.has_state().then_some(&identity.descriptor.spans);
                super::snapshot_install::install_chunks(&replicas.shared, &installing, old_spans)?;
                replicas.flushes.note_vacated(old_spans.cloned().unwrap_or_default());
                replicas.flushes.request();
                installing.identity
            }
        };
        open(replicas, identity)?;
    }
    Ok(())
}

fn open(replicas: &mut Replicas, identity: Identity) -> storage::Result<()> {
    let range = identity.descriptor.id;
    let snapshot = replicas.shared.engine.snapshot();
    let applied = state::applied(&*snapshot, range)?;
    let mut log = match RaftLog::open(replicas.shared.engine.clone(), range.0) {
        Ok(log) => log,
        Err(storage::Error::Corrupt(what)) => {
            tracing::error!(%range, what, "quarantined a replica: its log cannot be read");
            replicas.shared.add_replica(&identity).set_defect(what);
            replicas.broken.insert(range, identity);
            return Ok(());
        }
        Err(error) => return Err(error),
    };
    // The engine has flushed the right-hand side of a split before the start of its log was synced. The log loses only its end, so
    // the replica has promised nothing since.
    if applied.index == INITIAL_INDEX && log.last_index() == 0 && !env::sabotage("open_a_split_without_its_log") {
        let mut batch = Batch::new();
        begin_log(&mut log, &mut batch);
        replicas.shared.engine.write(&batch, Durability::Logged)?;
    }
    if replicas.add_peer(identity, applied, log).is_err() {
        return Ok(());
    }
    let peer = replicas.peers.get_mut(&range).expect("it was just added");
    if let Some(why) = state::defect(&*replicas.shared.engine, range)? {
        // Without other replicas, retrying this one is the only option.
        if peer.replica.can_be_spared() {
            peer.quarantine(&Defect::Damaged(why));
            return Ok(());
        }
        let mut forget = Batch::new();
        state::forget_defect(&mut forget, range);
        replicas.shared.engine.write(&forget, Durability::Logged)?;
    }
    if !env::sabotage("forget_intents") {
        peer.replica.intents.replace(crate::replica::intents::load(&*snapshot, &peer.identity.descriptor.spans)?);
    }
    if !peer.replica.intents.is_empty() {
        probe!("replica_opened_with_intents");
    }
    replicas.campaign_if_alone(range);
    Ok(())
}

/// Starts the right-hand side of a split, whose state is in the engine.
pub fn split(
    replicas: &mut Replicas,
    left: RangeId,
    right: RangeDescriptor,
    right_replica: ReplicaId,
) -> storage::Result<()> {
    let Some(left) = replicas.peers.get(&left) else { return Ok(()) };
    let (left_replica, led_here) = (left.replica.clone(), left.consensus.is_leader());
    let range = right.id;
    replicas.drop_parts(range);
    if let Some(waiting) = replicas.peers.remove(&range) {
        // An uninitialized replica was created before the split was applied here. It now has its state.
        assert!(
            waiting.replica.id == right_replica && !waiting.is_initialized(),
            "the right-hand side begins here and now"
        );
        replicas.shared.remove_replica(range);
        replicas.syncs.reset_numbers(range);
    }
    let snapshot = replicas.shared.engine.snapshot();
    let identity =
        state::identity(&*snapshot, range)?.expect("the right-hand side was written together with the split");
    let applied = state::applied(&*snapshot, range)?;
    let log = RaftLog::open(replicas.shared.engine.clone(), range.0)?;
    if replicas.add_peer(identity, applied, log).is_err() {
        return Ok(());
    }
    let now = replicas.shared.env.now();
    let peer = replicas.touch(range).expect("it was just added");
    if !env::sabotage("split_without_intents") {
        peer.replica.intents.replace(left_replica.intents.split_off(&right.spans));
    }
    if !peer.replica.intents.is_empty() {
        probe!("split_with_intents");
    }
    if !led_here {
        probe!("split_applied_by_a_follower");
    }
    // Locks move along if the leader stays the same, and otherwise fail validation at commit. Earlier reads are
    // covered by the new leader's low-water mark.
    left_replica.locks.split_into(&left_replica.descriptor().spans, &right.spans, &peer.replica.locks);
    if !peer.replica.locks.is_empty() {
        probe!("locks_moved_with_a_split");
    }
    peer.inherits_locks_in = led_here.then(|| peer.consensus.term() + 1);
    if led_here && let Err(defect) = peer.consensus.campaign(now) {
        replicas.quarantine(range, &defect);
    }
    Ok(())
}

/// Updates the in-memory state after the engine has merged `right` into `left`.
pub fn merge(
    replicas: &mut Replicas,
    left: RangeId,
    right: &RangeDescriptor,
    low_water: Timestamp,
) -> storage::Result<()> {
    merge_locks::move_to(replicas, left, right.id, &right.spans);
    replicas.unload(right.id);
    replicas.subsumed.insert(right.id, right.clone());
    // Its log is needed until the merge is flushed.
    replicas.flushes.erase_after_flush(right.id);
    let Some(peer) = replicas.peers.get(&left) else { return Ok(()) };
    let snapshot = replicas.shared.engine.snapshot();
    let intents = crate::replica::intents::load(&*snapshot, &right.spans)?;
    if !intents.is_empty() {
        probe!("merged_with_intents");
    }
    if !env::sabotage("merge_without_intents") {
        peer.replica.intents.extend(intents);
    }
    if !env::sabotage("forget_reads_of_the_right_range") {
        // Writers of the left range's keys are not pushed.
        right.spans.iter().for_each(|span| peer.replica.cache.raise(span, Read { at: low_water, reader: None }));
    }
    peer.replica.recent_writes.raise_horizon(low_water);
    probe!("ranges_merged");
    tracing::info!(%left, right = %right.id, "merged a range");
    Ok(())
}

/// Asks peers whether local replicas are still members. That is needed by removed replicas, which stay until they
/// are released ([`Peer::release`]), by quarantined ones, by non-voters without a leader, and occasionally by
/// sleeping ones, which may have missed their removal.
fn check_memberships(replicas: &mut Replicas) {
    let sleepers_ask = replicas.ticks.is_multiple_of(MEMBERSHIP_CHECK_TICKS);
    let asks = |peer: &&Peer| {
        matches!(peer.halted, Some(Halt::Defect))
            || peer.consensus.is_orphaned_learner()
            || !peer.is_member()
            || peer.is_told_to_go()
    };
    let awake = replicas.awake.iter().filter_map(|range| replicas.peers.get(range)).filter(asks);
    let all = sleepers_ask.then(|| replicas.peers.values()).into_iter().flatten();
    let sleepers = all.filter(|peer| peer.is_asleep() && !peer.consensus.is_leader());
    let asking = awake.chain(sleepers).map(|peer| (&peer.identity, peer.others()));
    let broken = replicas.broken.values().map(|identity| (identity, &identity.descriptor));
    for (identity, others) in asking.chain(broken) {
        let mut alone = identity.descriptor.clone();
        alone.replicas.retain(|replica| replica.replica == identity.replica);
        let question = PeerMessage::Introduce(alone);
        for other in others.replicas.iter().filter(|other| other.replica != identity.replica) {
            replicas.outbox.push(identity.descriptor.id, identity.replica, (other.node, other.replica), &question);
        }
    }
}

/// Handles a descriptor that does not list this replica. One that is not `from` a peer comes from the range directory. It does
/// not prove that the removal is durable, but it names the peers to ask.
pub fn retire(
    replicas: &mut Replicas,
    range: RangeId,
    replica: ReplicaId,
    from: Option<ReplicaId>,
    descriptor: &RangeDescriptor,
) {
    let Some(identity) = replicas.identity(range).filter(|identity| identity.replica == replica) else { return };
    // The same epoch counts too: this replica may have applied its removal and missed the end of the joint
    // configuration.
    let is_current = descriptor.id == range && descriptor.epoch.config >= identity.descriptor.epoch.config;
    let is_in = descriptor.replicas.iter().any(|member| member.replica == replica);
    // A descriptor without replicas means that the range was subsumed. The local merge may still need this replica.
    let is_needed = descriptor.replicas.is_empty() && replicas.heir(range, descriptor.epoch.span).is_some();
    if !is_current || is_in || is_needed || env::sabotage("stay_when_removed") {
        return;
    }
    probe!("removal_learned_from_peer");
    replicas.mark_active(range);
    if replicas.peers.get_mut(&range).is_none_or(|peer| peer.release(from, descriptor)) {
        destroy(replicas, range);
    }
}

/// Deletes a removed replica with all its data.
fn destroy(replicas: &mut Replicas, range: RangeId) {
    if replicas.peers.get(&range).is_some_and(|peer| matches!(peer.halted, Some(Halt::Installing))) {
        // Another task is installing a snapshot. The replica asks again afterwards.
        return;
    }
    if replicas.broken.contains_key(&range) {
        return destroy_broken(replicas, range);
    }
    let Some(peer) = replicas.unload(range) else { return };
    tracing::info!(%range, replica = %peer.replica.id, "destroying a replica that was removed from its range");
    let mut batch = Batch::new();
    state::destroy(&mut batch, range, peer.replica.id);
    if peer.is_initialized() {
        destroy_with_next_flush(replicas, &peer.identity.descriptor, batch);
    } else {
        peer.consensus.into_log().destroy(&mut batch);
        replicas.writer.write(vec![range], batch, Durability::Logged, |_| {});
    }
}

fn destroy_broken(replicas: &mut Replicas, range: RangeId) {
    let Some(identity) = replicas.broken.remove(&range) else { return };
    tracing::info!(%range, replica = %identity.replica, "destroying a damaged replica");
    replicas.shared.remove_replica(range);
    let mut batch = Batch::new();
    state::destroy(&mut batch, range, identity.replica);
    if identity.has_state() {
        destroy_with_next_flush(replicas, &identity.descriptor, batch);
    } else {
        RaftLog::erase(range.0, &mut batch);
        replicas.writer.write(vec![range], batch, Durability::Logged, |_| {});
    }
}

/// Deletes the data of a replica atomically with the next flush, and erases its log afterwards. Until a split is flushed, a restart
/// replays the log of its left-hand side, whose earlier entries may name intents in the right-hand side (rule 49).
fn destroy_with_next_flush(replicas: &mut Replicas, descriptor: &RangeDescriptor, mut batch: Batch) {
    let (range, spans) = (descriptor.id, descriptor.spans.clone());
    state::clear_data(&mut batch, &spans);
    replicas.writer.write(vec![range], batch, Durability::Unlogged, move |replicas| {
        replicas.flushes.erase_after_flush(range);
        replicas.flushes.note_vacated(spans);
    });
}

/// The interval at which sleeping replicas check their membership: ten minutes.
const MEMBERSHIP_CHECK_TICKS: u64 = 6_000;

/// The identity of an uninitialized replica.
pub fn waiting_identity(descriptor: &RangeDescriptor, replica: ReplicaId) -> Identity {
    Identity {
        replica,
        descriptor: descriptor.clone(),
        members: Members::default(),
        gc_threshold: keyspace::Timestamp::ZERO,
        merging: None,
    }
}

fn refused(range: RangeId, why: &str) -> KvError {
    KvError::Unavailable { range, why: why.to_owned() }
}
