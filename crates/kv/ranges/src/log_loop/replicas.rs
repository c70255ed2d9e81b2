//! The replicas that one thread holds, and the work that is queued for them.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use env::probe;
use keyspace::{NodeId, RangeId, ReplicaId};
use rpc::LinkHealth;
use rpc::range::RangeDescriptor;
use smallvec::SmallVec;
use storage::{Batch, Durability, RaftLog};

use super::changes::Changes;
use super::flushes::Flushes;
use super::node_ranking::NodeRanking;
use super::outbox::Outbox;
use super::peer::Peer;
use super::peers::Peers;
use super::range_set::RangeSet;
use super::state_writer::StateWriter;
use super::sync_pipeline::SyncPipeline;
use crate::consensus::{Consensus, Defect, Outgoing, RaftMessage};
use crate::format::merging::Merging;
use crate::format::state::{self, Applied, Identity};
use crate::peer_message::PeerMessage;
use crate::proposal::Proposal;
use crate::shared::Shared;

/// The table that the other parts of the log loop work on. That of a Raft thread has only the replicas of its
/// current turn, and the log loop [absorbs](Replicas::absorb) what is queued in it.
pub struct Replicas {
    pub shared: Arc<Shared>,
    pub peers: Peers,
    /// Replicas whose log cannot be opened.
    pub broken: BTreeMap<RangeId, Identity>,
    /// Ranges that were merged into others, with the descriptor to send to their remaining replicas.
    pub subsumed: BTreeMap<RangeId, RangeDescriptor>,
    /// Replicas to poll in the next turn.
    pub dirty: RangeSet,
    /// Replicas with entries to apply.
    pub to_apply: RangeSet,
    /// Replicas that tick.
    pub awake: BTreeSet<RangeId>,
    /// The ticks since the loop started.
    pub ticks: u64,
    /// True if this node leads a range with other voters. It is reset only by a tick.
    pub has_followers: bool,
    pub outbox: Outbox,
    pub ranking: NodeRanking,
    pub syncs: SyncPipeline,
    pub writer: StateWriter<Replicas>,
    pub flushes: Flushes,
    /// Empty between turns, which reuse its buffers.
    pub changes: Changes,
    pub snapshot_requests: Vec<SnapshotRequest>,
    /// The followers that need old entries.
    pub backfill_requests: Vec<(NodeId, RangeId, ReplicaId)>,
}

/// A snapshot that raft wants to send.
pub struct SnapshotRequest {
    pub range: RangeId,
    pub message: RaftMessage,
    pub state: Option<Outgoing>,
}

impl Replicas {
    pub fn new(shared: Arc<Shared>) -> Replicas {
        Replicas {
            peers: Peers::default(),
            broken: BTreeMap::new(),
            subsumed: BTreeMap::new(),
            dirty: RangeSet::default(),
            to_apply: RangeSet::default(),
            awake: BTreeSet::new(),
            ticks: 0,
            has_followers: false,
            outbox: Outbox::new(shared.node),
            ranking: NodeRanking::default(),
            syncs: SyncPipeline::default(),
            writer: StateWriter::default(),
            flushes: Flushes::default(),
            changes: Changes::default(),
            snapshot_requests: Vec::new(),
            backfill_requests: Vec::new(),
            shared,
        }
    }

    /// An empty table for another thread, which shares the syncs of the log and the ranking of nodes.
    pub fn sibling(&self) -> Replicas {
        Replicas { syncs: self.syncs.sibling(), ranking: self.ranking.sibling(), ..Replicas::new(self.shared.clone()) }
    }

    /// Takes the replicas of `other`, and everything that a turn can queue there.
    pub fn absorb(&mut self, other: &mut Replicas) {
        self.peers.absorb(&mut other.peers);
        self.dirty.absorb(&mut other.dirty);
        self.to_apply.absorb(&mut other.to_apply);
        self.awake.extend(std::iter::from_fn(|| other.awake.pop_last()));
        self.has_followers |= std::mem::take(&mut other.has_followers);
        self.outbox.absorb(&mut other.outbox);
        self.writer.absorb(&mut other.writer);
        self.flushes.absorb(&mut other.flushes);
        self.snapshot_requests.append(&mut other.snapshot_requests);
        self.backfill_requests.append(&mut other.backfill_requests);
    }

    /// True if a Raft thread has left work that only the log loop can do, and that should not wait for its next tick.
    pub fn needs_log_loop(&self) -> bool {
        !self.to_apply.is_empty()
            || !self.writer.is_idle()
            || !self.snapshot_requests.is_empty()
            || !self.backfill_requests.is_empty()
    }

    /// Hands a proposal to its replica, after the deferred ones that have waited for it.
    pub fn propose(&mut self, proposal: Proposal, how: impl FnOnce(&mut Peer, Proposal)) {
        let range = proposal.range;
        self.mark_active(range);
        let Some(peer) = self.peers.get_mut(&range) else {
            return proposal.completion.failed(rpc::KvError::RangeNotFound { range });
        };
        self.dirty.insert(range);
        for deferred in self.shared.deferred.take(range) {
            probe!("deferred_proposal_taken_along");
            peer.propose(deferred);
        }
        how(peer, proposal);
    }

    /// Returns a replica and schedules it for the next turn.
    pub fn touch(&mut self, range: RangeId) -> Option<&mut Peer> {
        let peer = self.peers.get_mut(&range)?;
        self.dirty.insert(range);
        Some(peer)
    }

    pub fn mark_dirty(&mut self, range: RangeId) {
        self.dirty.insert(range);
    }

    /// Wakes the range and records that it is in use.
    pub fn mark_active(&mut self, range: RangeId) {
        if let Some(peer) = self.peers.get_mut(&range) {
            peer.mark_active();
            self.awake.insert(range);
        }
    }

    /// Wakes a range whose read has found no lease. Reads keep it awake only if it would have no lease while it sleeps.
    pub fn wake_for_read(&mut self, range: RangeId) {
        match self.peers.get_mut(&range) {
            Some(peer) if self.shared.has_node_leases() && peer.may_have_lease() => {
                peer.wake();
                self.awake.insert(range);
            }
            _ => self.mark_active(range),
        }
    }

    /// The identity of a local replica, including a quarantined one.
    pub fn identity(&self, range: RangeId) -> Option<&Identity> {
        self.peers.get(&range).map(|peer| &peer.identity).or_else(|| self.broken.get(&range))
    }

    /// Starts driving a replica whose log and state are on disk or are being written.
    pub fn add_peer(&mut self, identity: Identity, applied: Applied, log: RaftLog) -> Result<(), Defect> {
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
            Ok(mut consensus) => {
                consensus.pace_backfill();
                let log_bytes = self.shared.engine.logs().bytes_through(replica.range.0, applied.index);
                let peer = Peer::new(env, replica, identity, applied, consensus, log_bytes);
                self.awake.insert(peer.replica.range);
                self.peers.insert(Box::new(peer));
                Ok(())
            }
            Err(defect) => {
                tracing::error!(range = %replica.range, %defect, "quarantined a replica");
                replica.set_defect(defect.to_string());
                self.syncs.remove(replica.range);
                self.broken.insert(replica.range, identity);
                Err(defect)
            }
        }
    }

    /// A sole voter campaigns at once.
    pub fn campaign_if_alone(&mut self, range: RangeId) {
        let now = self.shared.env.now();
        let Some(peer) = self.touch(range) else { return };
        if peer.consensus.is_sole_voter()
            && let Err(defect) = peer.consensus.campaign(now)
        {
            self.quarantine(range, &defect);
        }
    }

    /// Takes a replica out of service, also across restarts. Its data may be wrong, and so may its vote.
    pub fn quarantine(&mut self, range: RangeId, defect: &Defect) {
        let Some(peer) = self.peers.get_mut(&range) else { return };
        peer.quarantine(defect);
        self.awake.insert(range);
        let mut note = Batch::new();
        state::put_defect(&mut note, range, &defect.to_string());
        self.writer.write(vec![range], note, Durability::Logged, |_| {});
    }

    /// Stops driving a replica, and leaves its state on disk.
    pub fn unload(&mut self, range: RangeId) -> Option<Box<Peer>> {
        self.shared.remove_replica(range);
        self.broken.remove(&range);
        self.dirty.remove(range);
        self.awake.remove(&range);
        self.syncs.remove(range);
        let mut peer = self.peers.remove(&range)?;
        peer.lose_leadership();
        peer.replica.change_view(|view| *view = Default::default());
        Some(peer)
    }

    /// Deletes the received chunks, unless raft has accepted the snapshot. They are then needed until it is installed,
    /// even across a restart.
    pub fn drop_parts(&mut self, range: RangeId) {
        let Some(peer) = self.peers.get_mut(&range) else { return };
        if peer.halted.is_some() || peer.consensus.holds_snapshot() || peer.incoming.take().is_none() {
            return;
        }
        let mut batch = Batch::new();
        state::clear_chunks(&mut batch, range);
        self.writer.write(vec![range], batch, Durability::Unlogged, |_| {});
    }

    /// Fails all waiting requests when the loop ends.
    pub fn abandon(&mut self) {
        for peer in self.peers.values_mut() {
            peer.lose_leadership();
            peer.replica.change_view(|view| *view = Default::default());
        }
    }

    /// The local ranges that overlap `descriptor` only because this node has missed their merge: it has a later epoch,
    /// and contains their lowest key or has subsumed them itself. `None` if any other range overlaps it.
    pub fn outlived_by(&self, descriptor: &RangeDescriptor) -> Option<Vec<RangeId>> {
        let peers = self.peers.values().flat_map(Peer::holdings);
        let broken = self.broken.values().filter(|identity| identity.has_state());
        let broken = broken.map(|identity| (&identity.descriptor, false));
        let conflicting = peers
            .chain(broken)
            .filter(|(other, _)| other.id != descriptor.id && other.spans.overlaps_set(&descriptor.spans));
        let is_outlived = |other: &RangeDescriptor| {
            let heir = self.heir(other.id, descriptor.epoch.span);
            // The heir does not need the frozen range if the snapshot replaces the heir too.
            let is_needed =
                heir.is_some_and(|heir| heir.id != descriptor.id && !descriptor.spans.contains(heir.spans.start()));
            // The heir may have split off that lowest key again. While it has a replica here, it can gain keys only from a range that
            // is frozen here.
            let is_heir = heir.is_some_and(|heir| heir.id == descriptor.id)
                && self.identity(descriptor.id).is_some_and(Identity::has_state);
            let is_subsumed = is_heir || descriptor.spans.contains(other.spans.start());
            is_subsumed && other.epoch.span < descriptor.epoch.span && !is_needed
        };
        conflicting.map(|(other, is_busy)| (is_outlived(other) && !is_busy).then_some(other.id)).collect()
    }

    /// The local range that may still need a frozen range's data, because it or a range split from it has yet to apply
    /// the merge. It contains the left range's start key, and its span has not reached `version`, by which the merge
    /// was applied elsewhere.
    pub fn heir(&self, frozen: RangeId, version: u64) -> Option<&RangeDescriptor> {
        let Some(Merging::Right { left_start, .. }) = &self.identity(frozen)?.merging else { return None };
        let identities = self.peers.values().map(|peer| &peer.identity).chain(self.broken.values());
        let mut others = identities.map(|identity| &identity.descriptor).filter(|other| other.id != frozen);
        others.find(|other| other.spans.contains(left_start) && other.epoch.span < version)
    }

    /// Removes ranges that an incoming snapshot covers, whose span has this `version`. `log` must be synced before the
    /// snapshot is installed.
    pub fn remove_subsumed(&mut self, ranges: Vec<RangeId>, version: u64, log: &mut Batch) {
        for range in ranges {
            let Some(identity) = self.identity(range).cloned() else { continue };
            probe!("snapshot_subsumed_ranges");
            self.unload(range);
            let gone = state::gone_descriptor(&identity.descriptor, version);
            state::subsume(log, identity.replica, &gone);
            RaftLog::erase(range.0, log);
            self.subsumed.insert(range, gone);
        }
    }

    /// Leaders stop streaming entries into a lossy link, and resend what is missing as soon as it is restored. Sleeping
    /// ranges have nothing to resend.
    pub fn link_changed(&mut self, node: NodeId, health: LinkHealth) {
        for range in &self.awake {
            let Some(peer) = self.peers.get_mut(range).filter(|peer| peer.halted.is_none()) else { continue };
            let Some(follower) = peer.lagging_follower_on(node) else { continue };
            peer.consensus.report_unreachable(follower);
            if health == LinkHealth::Restored {
                peer.consensus.heartbeat_now();
                self.dirty.insert(*range);
            }
        }
    }

    pub fn broadcast_commit(&mut self, range: RangeId) {
        if let Some(peer) = self.touch(range).filter(|peer| peer.halted.is_none()) {
            peer.consensus.broadcast_commit();
        }
    }

    pub fn enqueue(&mut self, range: RangeId, to: ReplicaId, message: &PeerMessage) {
        let Some(peer) = self.peers.get(&range) else { return };
        let Some(node) = peer.node_of(to) else { return };
        self.outbox.push(range, peer.replica.id, (node, to), message);
        if self.shared.env.knobs().defers_appends
            && matches!(message, PeerMessage::Raft(message) if peer.consensus.may_defer(message))
        {
            let voters: SmallVec<[NodeId; 4]> = peer.responsive_voters().map(|(node, _)| node).collect();
            if self.ranking.may_defer(node, &voters, peer.consensus.acknowledgements_needed()) {
                self.outbox.defer_last(node);
            }
        }
    }

    pub fn send(&mut self) {
        self.outbox.flush(&self.shared.env, &*self.shared.network);
        self.ranking.sent();
    }
}
