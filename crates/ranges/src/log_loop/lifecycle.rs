//! Opening, creating, splitting, quarantining and removing replicas.

use env::probe;
use keyspace::{RangeId, ReplicaId};
use rpc::range::RangeDescriptor;
use rpc::{KvError, KvResult};
use storage::{Batch, Durability, RaftLog};

use super::LogLoop;
use super::peer::{Halt, Peer};
use crate::consensus::{Consensus, Defect, begin_log};
use crate::format::state::{self, Applied, INITIAL_INDEX, Identity, Members};
use crate::peer_message::PeerMessage;

impl LogLoop {
    /// Opens the replicas that are on disk.
    pub(super) fn load(&mut self) -> storage::Result<()> {
        for descriptor in state::subsumed(&*self.shared.engine)? {
            // The process may have stopped before the range's log was erased.
            self.subsumed.insert(descriptor.id, descriptor);
        }
        for range in state::left(&*self.shared.engine)? {
            if RaftLog::open(self.shared.engine.clone(), range.0).is_ok_and(|log| log.last_index() > 0) {
                self.flushes.erase_now(range);
            }
        }
        let before = self.shared.engine.snapshot();
        for identity in state::identities(&*self.shared.engine)? {
            let range = identity.descriptor.id;
            let installing = state::installing(&*self.shared.engine, range)?;
            let identity = match installing.filter(|_| !env::sabotage("forget_an_interrupted_snapshot")) {
                None => {
                    if state::has_chunks(&*before, range)? {
                        // The sender will start the snapshot over.
                        let mut batch = Batch::new();
                        state::clear_chunks(&mut batch, range);
                        self.shared.engine.write(&batch, Durability::Unlogged)?;
                    }
                    identity
                }
                Some(installing) => {
                    probe!("snapshot_reinstalled_after_crash");
                    // The span in an uninitialized replica's descriptor may belong to other ranges by now.
                    let old_span = identity.has_state().then_some(&identity.descriptor.span);
                    super::snapshot::install_chunks(&*self.shared.engine, &installing, old_span)?;
                    installing.identity
                }
            };
            self.open(identity)?;
        }
        Ok(())
    }

    fn open(&mut self, identity: Identity) -> storage::Result<()> {
        let range = identity.descriptor.id;
        let snapshot = self.shared.engine.snapshot();
        let applied = state::applied(&*snapshot, range)?;
        let log = match RaftLog::open(self.shared.engine.clone(), range.0) {
            Ok(log) => log,
            Err(storage::Error::Corrupt(what)) => {
                tracing::error!(%range, what, "a replica is out of use: its log cannot be read");
                self.shared.add_replica(&identity).set_defect(what);
                self.broken.insert(range, identity);
                return Ok(());
            }
            Err(error) => return Err(error),
        };
        if self.add_peer(identity, applied, log).is_err() {
            return Ok(());
        }
        let peer = self.peers.get_mut(&range).expect("it was just added");
        if let Some(why) = state::defect(&*self.shared.engine, range)? {
            // Without other replicas, retrying this one is the only option.
            if peer.replica.can_be_spared() {
                peer.quarantine(&Defect::Damaged(why));
                return Ok(());
            }
            let mut forget = Batch::new();
            state::forget_defect(&mut forget, range);
            self.shared.engine.write(&forget, Durability::Logged)?;
        }
        if !env::sabotage("forget_intents") {
            peer.replica.intents.replace(crate::replica::intents::load(&*snapshot, &peer.identity.descriptor.span)?);
        }
        if !peer.replica.intents.is_empty() {
            probe!("replica_opened_with_intents");
        }
        self.campaign_if_alone(range);
        Ok(())
    }

    /// Starts driving a replica whose log and state are on disk or are being written.
    pub(super) fn add_peer(&mut self, identity: Identity, applied: Applied, log: RaftLog) -> Result<(), Defect> {
        let env = self.shared.env.clone();
        let replica = self.shared.add_replica(&identity);
        let timing = self.shared.timing();
        let members = identity.members.clone();
        let opened = Consensus::open(
            identity.replica,
            self.shared.engine.clone(),
            log,
            members,
            applied.index,
            timing,
            env.now(),
            &mut |bound| env.random_below(bound),
        );
        match opened {
            Ok(consensus) => {
                let peer = Peer::new(replica, identity, applied, consensus, self.shared.lease());
                self.awake.insert(peer.replica.range);
                let previous = self.peers.insert(peer.replica.range, peer);
                assert!(previous.is_none(), "a node has one replica of a range");
                Ok(())
            }
            Err(defect) => {
                tracing::error!(range = %replica.range, %defect, "a replica is out of use");
                replica.set_defect(defect.to_string());
                self.broken.insert(replica.range, identity);
                Err(defect)
            }
        }
    }

    /// Takes a replica out of service, also across restarts. Its data may be wrong, and so may its vote.
    pub(super) fn quarantine(&mut self, range: RangeId, defect: &Defect) {
        let Some(peer) = self.peers.get_mut(&range) else { return };
        peer.quarantine(defect);
        self.awake.insert(range);
        let mut note = Batch::new();
        state::put_defect(&mut note, range, &defect.to_string());
        let noted = self.shared.engine.write(&note, Durability::Logged).and_then(|()| self.shared.engine.sync());
        if let Err(error) = noted {
            tracing::error!(%range, %error, "it could not be noted that a replica is out of use");
        }
    }

    /// A sole voter campaigns at once.
    pub(super) fn campaign_if_alone(&mut self, range: RangeId) {
        let now = self.shared.env.now();
        let Some(peer) = self.touch(range) else { return };
        if peer.consensus.is_sole_voter()
            && let Err(defect) = peer.consensus.campaign(now)
        {
            self.quarantine(range, &defect);
        }
    }

    /// Creates a replica of a new range, if `applied` has a state, or an uninitialized replica of an existing range.
    pub(super) fn create(&mut self, identity: Identity, applied: Applied) -> KvResult<()> {
        let (range, replica) = (identity.descriptor.id, identity.replica);
        if let Some(peer) = self.peers.get(&range) {
            return if peer.replica.id == replica {
                Ok(())
            } else {
                Err(refused(range, "another replica of it is here"))
            };
        }
        if self.broken.contains_key(&range) {
            return Err(refused(range, "a damaged replica of it is here"));
        }
        if self.flushes.has_obsolete_log(range) {
            return Err(refused(range, "the log of an earlier replica is still here"));
        }
        let engine = self.shared.engine.clone();
        if state::gone(&*engine, range)
            .map_err(|error| self.cannot_create(range, error))?
            .is_some_and(|gone| gone >= replica)
        {
            return Err(refused(range, "this replica was here and left"));
        }
        // An uninitialized replica may overlap ranges that its first snapshot will replace.
        let in_its_place = self.outlived_by(&identity.descriptor);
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
        // Logged, so that it precedes all later writes of this replica.
        let written = engine.write(&batch, Durability::Logged).and_then(|()| engine.sync());
        written.map_err(|error| self.cannot_create(range, error))?;
        self.add_peer(identity, applied, log).map_err(|defect| refused(range, &defect.to_string()))?;
        self.campaign_if_alone(range);
        Ok(())
    }

    /// Stops the node. A corrupt block outlives its replica and would fail every replacement, so the range would
    /// permanently lack a voter.
    fn cannot_create(&mut self, range: RangeId, error: storage::Error) -> KvError {
        let why = error.to_string();
        self.fatal = Some(match error {
            storage::Error::Corrupt(what) => storage::Error::Corrupt(format!(
                "no replica of {range} can be made in these files (see docs/operations/operating.md, \"Disks\"): {what}"
            )),
            other => other,
        });
        KvError::Stopping { why }
    }

    /// Handles a leader's message that `replica` of its range belongs on this node.
    pub(super) fn introduced(&mut self, descriptor: &RangeDescriptor, replica: ReplicaId) {
        let names_us =
            descriptor.replicas.iter().any(|known| known.replica == replica && known.node == self.shared.node);
        let here = self.identity(descriptor.id).map(|identity| identity.replica);
        if !names_us || here.is_some_and(|here| here >= replica) {
            return;
        }
        // Replica ids increase, so an older replica here has been removed or never became a member.
        if here.is_some() {
            probe!("replica_replaced_by_introduction");
            self.destroy(descriptor.id);
        }
        probe!("replica_created_by_introduction");
        match self.create(waiting_identity(descriptor, replica), Applied::default()) {
            Ok(()) => {
                tracing::info!(range = %descriptor.id, %replica, "a replica begins, waiting for its first snapshot")
            }
            Err(error) => tracing::debug!(range = %descriptor.id, %replica, %error, "not created"),
        }
    }

    /// Publishes a changed descriptor to requests. All tickets are revoked first.
    pub(super) fn described(&mut self, range: RangeId, index: u64) {
        let silence = self.shared.env.knobs().election_ticks;
        let Some(peer) = self.peers.get_mut(&range) else { return };
        peer.replica.leadership.pause();
        peer.replica.set_merging(peer.identity.merging.clone());
        if peer.consensus.is_leader() {
            self.removals.note_change(&peer.replica.descriptor(), &peer.identity.descriptor, self.ticks);
        }
        peer.replica.set_descriptor(peer.identity.descriptor.clone());
        self.shared.reindex(&peer.replica);
        peer.note_caught_up(silence);
        tracing::debug!(%range, index, epoch = %peer.identity.descriptor.epoch, "the range changed");
        if peer.is_member() {
            peer.serve_if_possible();
        } else if let Some(kept) = &self.kept {
            if !kept.contains(&range) {
                self.destroy(range);
            }
        } else if env::sabotage("leave_at_once") {
            self.destroy(range);
        } else {
            // It steps down, but keeps voting until it is released.
            peer.consensus.step_down();
            self.mark_dirty(range);
        }
    }

    /// Starts the right-hand side of a split, whose state is in the engine.
    pub(super) fn split(
        &mut self,
        left: RangeId,
        right: RangeDescriptor,
        right_replica: ReplicaId,
    ) -> storage::Result<()> {
        let Some(left) = self.peers.get(&left) else { return Ok(()) };
        let (left_replica, led_here) = (left.replica.clone(), left.consensus.is_leader());
        let range = right.id;
        self.drop_parts(range);
        if let Some(waiting) = self.peers.remove(&range) {
            // An uninitialized replica was created before the split was applied here. It now has its state.
            assert!(
                waiting.replica.id == right_replica && !waiting.is_initialized(),
                "the right-hand side begins here and now"
            );
            self.shared.remove_replica(range);
            self.syncs.reset_numbers(range);
        }
        let at = right.span.start.clone();
        let snapshot = self.shared.engine.snapshot();
        let identity =
            state::identity(&*snapshot, range)?.expect("the right-hand side was written together with the split");
        let applied = state::applied(&*snapshot, range)?;
        let log = RaftLog::open(self.shared.engine.clone(), range.0)?;
        if self.add_peer(identity, applied, log).is_err() {
            return Ok(());
        }
        let now = self.shared.env.now();
        let peer = self.touch(range).expect("it was just added");
        if !env::sabotage("split_without_intents") {
            peer.replica.intents.replace(left_replica.intents.split_off(&at));
        }
        if !peer.replica.intents.is_empty() {
            probe!("split_with_intents");
        }
        if !led_here {
            probe!("split_applied_by_a_follower");
        }
        // Locks move along if the leader stays the same, and otherwise fail validation at commit. Earlier reads are
        // covered by the new leader's low-water mark.
        left_replica.locks.split_into(&at, &peer.replica.locks);
        if !peer.replica.locks.is_empty() {
            probe!("locks_moved_with_a_split");
        }
        peer.inherits_locks_in = led_here.then(|| peer.consensus.term() + 1);
        if led_here && let Err(defect) = peer.consensus.campaign(now) {
            self.quarantine(range, &defect);
        }
        for (from, message) in self.early.take(range) {
            probe!("message_buffered_until_split");
            self.step(range, from, message, now);
        }
        Ok(())
    }

    /// The identity of a local replica, including a quarantined one.
    pub(super) fn identity(&self, range: RangeId) -> Option<&Identity> {
        self.peers.get(&range).map(|peer| &peer.identity).or_else(|| self.broken.get(&range))
    }

    /// Asks peers whether local replicas are still members. That is needed by removed replicas, which stay until they
    /// are released ([`Peer::release`]), by quarantined ones, by non-voters without a leader, and occasionally by
    /// sleeping ones, which may have missed their removal.
    pub(super) fn check_memberships(&mut self) {
        let sleepers_ask = self.ticks.is_multiple_of(SLEEPERS_ASK_TICKS);
        let asks = |peer: &&Peer| {
            matches!(peer.halted, Some(Halt::Defect))
                || peer.consensus.is_orphaned_learner()
                || !peer.is_member()
                || peer.is_told_to_go()
        };
        let awake = self.awake.iter().filter_map(|range| self.peers.get(range)).filter(asks);
        let all = sleepers_ask.then(|| self.peers.values()).into_iter().flatten();
        let sleepers = all.filter(|peer| peer.is_asleep() && !peer.consensus.is_leader());
        let asking = awake.chain(sleepers).map(|peer| (&peer.identity, peer.others()));
        let broken = self.broken.values().map(|identity| (identity, &identity.descriptor));
        for (identity, others) in asking.chain(broken) {
            let mut alone = identity.descriptor.clone();
            alone.replicas.retain(|replica| replica.replica == identity.replica);
            let question = PeerMessage::Introduce(alone);
            for other in others.replicas.iter().filter(|other| other.replica != identity.replica) {
                self.outbox.push(identity.descriptor.id, identity.replica, (other.node, other.replica), &question);
            }
        }
    }

    /// Handles a peer's descriptor that does not list this replica.
    pub(super) fn retire(&mut self, range: RangeId, replica: ReplicaId, from: ReplicaId, descriptor: &RangeDescriptor) {
        let Some(identity) = self.identity(range).filter(|identity| identity.replica == replica) else { return };
        // The same epoch counts too: this replica may have applied its removal and missed the end of the joint
        // configuration.
        let is_current = descriptor.id == range && descriptor.epoch.config >= identity.descriptor.epoch.config;
        let is_in = descriptor.replicas.iter().any(|member| member.replica == replica);
        // A descriptor without replicas means that the range was subsumed. The local merge may still need this replica.
        let is_needed = descriptor.replicas.is_empty() && self.heir(range, descriptor.epoch.span).is_some();
        if !is_current || is_in || is_needed || env::sabotage("stay_when_removed") {
            return;
        }
        probe!("removal_learned_from_peer");
        self.mark_active(range);
        if self.peers.get_mut(&range).is_none_or(|peer| peer.release(from, descriptor)) {
            self.destroy(range);
        }
    }

    /// Deletes a removed replica with all its data.
    fn destroy(&mut self, range: RangeId) {
        if self.peers.get(&range).is_some_and(|peer| matches!(peer.halted, Some(Halt::Installing))) {
            // Another task is installing a snapshot. The replica asks again afterwards.
            return;
        }
        if self.broken.contains_key(&range) {
            return self.destroy_broken(range);
        }
        let Some(peer) = self.let_go(range) else { return };
        tracing::info!(%range, replica = %peer.replica.id, "a replica was removed from its range and goes");
        let mut batch = Batch::new();
        let durability = if peer.is_initialized() {
            // After a crash, ranges split from this one are recreated from its log until they are flushed. So the log
            // stays until the next flush, and the state is deleted atomically with that flush.
            mvcc::clear_span(&peer.identity.descriptor.span, &mut batch);
            self.flushes.erase_after_flush(range);
            Durability::Unlogged
        } else {
            peer.consensus.into_log().destroy(&mut batch);
            Durability::Logged
        };
        state::destroy(&mut batch, range, peer.replica.id);
        if let Err(error) = self.shared.engine.write(&batch, durability) {
            tracing::error!(%error, "the engine refuses the removal of a replica");
        }
    }

    /// Stops driving a replica, and leaves its state on disk.
    pub(super) fn let_go(&mut self, range: RangeId) -> Option<Peer> {
        self.shared.remove_replica(range);
        self.broken.remove(&range);
        self.dirty.remove(&range);
        self.awake.remove(&range);
        self.syncs.remove(range);
        let mut peer = self.peers.remove(&range)?;
        peer.lose_leadership();
        peer.replica.change_view(|view| *view = Default::default());
        Some(peer)
    }

    fn destroy_broken(&mut self, range: RangeId) {
        let Some(identity) = self.broken.remove(&range) else { return };
        tracing::info!(%range, replica = %identity.replica, "a damaged replica goes");
        self.shared.remove_replica(range);
        let mut batch = Batch::new();
        if identity.has_state() {
            mvcc::clear_span(&identity.descriptor.span, &mut batch);
        }
        state::destroy(&mut batch, range, identity.replica);
        RaftLog::erase(range.0, &mut batch);
        if let Err(error) = self.shared.engine.write(&batch, Durability::Logged) {
            tracing::error!(%error, "the engine refuses the removal of a damaged replica");
        }
    }
}

/// The interval at which sleeping replicas check their membership: ten minutes.
const SLEEPERS_ASK_TICKS: u64 = 6_000;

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
