//! One replica as the log loop sees it: its consensus state, its pending proposals and what it knows of its peers.

mod invariants;

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use env::{Env, Mono, buggify, probe};
use keyspace::{Key, NodeId, RangeId, ReplicaId};
use rpc::KvError;
use rpc::range::{RangeDescriptor, ReplicaRole};
use smallvec::SmallVec;
use storage::Batch;
use tokio::sync::oneshot;

use super::leader_transfer::{LeaderTransfer, LeftLocks};
use super::lease_renewal::LeaseRenewal;
use super::log_size::LogSize;
use super::sleep::Sleep;
use crate::consensus::{Committed, Consensus, Content, Defect, MemberStep, NotProposed, RandomBelow, Role};
use crate::disk_space::DiskSpace;
use crate::format::command::{self, Command};
use crate::format::merging::Merging;
use crate::format::state::{self, Applied, Identity, Installing};
use crate::peer_message::PeerMessage;
use crate::proposal::{Completion, PreparedRun, Proposal};
use crate::replica::Replica;

pub struct SentSnapshot {
    pub index: u64,
    /// The count of entries that were written during its transfer and its installation. `None` while the transfer runs.
    pub backlog: Option<u64>,
}

pub struct Peer {
    env: Env,
    pub replica: Arc<Replica>,
    pub identity: Identity,
    pub applied: Applied,
    /// The key under which that is stored.
    pub applied_key: Bytes,
    /// The last index of the log when the replica was opened. Entries up to it may have been applied before a crash.
    pub opened_at: u64,
    /// The tick of this replica at which it last applied an entry.
    pub applied_at_tick: u64,
    /// Entries that are committed and not applied yet.
    pub unapplied: VecDeque<Committed>,
    /// Set if the first of them is a run that was given to the state writer.
    pub ingestion: Option<Ingestion>,
    pub consensus: Consensus,
    pub log_size: LogSize,
    /// The applied index that is flushed. This replica does not need the log below it.
    pub durable: u64,
    pub incoming: Option<Incoming>,
    /// The last snapshot that this leader has sent to each replica, until the transfer fails or the replica catches up.
    pub snapshots_sent: BTreeMap<ReplicaId, SentSnapshot>,
    /// Why the replica is not being driven.
    pub halted: Option<Halt>,
    /// The range serves nothing until the entry at this index is applied (rule 26).
    paused_until: Option<u64>,
    /// The term for which the low-water mark is set, so that the range may be served.
    pub may_serve: Option<u64>,
    /// The term in which the leader may use the locks that a split has moved here.
    pub inherits_locks_in: Option<u64>,
    /// The leader transfer in progress.
    pub leader_transfer: Option<LeaderTransfer>,
    pub sleep: Sleep,
    /// The highest commit index that a leader has sent since the last tick.
    pub heard_commit: Option<u64>,
    pub left_locks: Option<LeftLocks>,
    /// The node of each replica, including those that are being removed.
    addresses: BTreeMap<ReplicaId, NodeId>,
    /// This replica's tick count, and the tick at which each peer was last heard. Raft resets its own record at every
    /// quorum check.
    ticks: u64,
    heard: BTreeMap<ReplicaId, u64>,
    /// The commit index at each of the last ticks, the newest first.
    recent_commits: [u64; CLOSE_TICKS],
    /// The tick at which each peer last reported that it cannot take over.
    unready: BTreeMap<ReplicaId, u64>,
    /// The peers that have confirmed this replica's removal, and the latest descriptor that they sent.
    released: (BTreeSet<ReplicaId>, Option<RangeDescriptor>),
    sequence: u64,
    /// The proposals that arrived during this turn.
    queue: Vec<Proposal>,
    /// In the order of the log. The proposals of a merged entry have the same index.
    in_flight: VecDeque<InFlight>,
    lease_renewal: LeaseRenewal,
}

pub enum Halt {
    /// Quarantined, and kept for inspection.
    Defect,
    /// A snapshot is being installed.
    Installing,
    /// The replica is not durable yet.
    Creating,
}

pub enum Ingestion {
    Running,
    Done(IngestedRun),
}

pub struct IngestedRun {
    pub bytes: u64,
    pub versions: u64,
    /// The key of the intent that the run resolves.
    pub intent: Option<Key>,
}

struct InFlight {
    index: u64,
    term: u64,
    completion: Completion,
}

/// A snapshot that is being received.
pub struct Incoming {
    pub id: u64,
    /// The first chunk that is missing, and the later ones that have arrived.
    pub next: u64,
    pub ahead: BTreeSet<u64>,
    /// When its last message arrived.
    pub heard_at: Mono,
    /// Set once all chunks have arrived.
    pub head: Option<Installing>,
    /// The stale local ranges that the snapshot would replace, as of its last chunk.
    pub outlived: Vec<RangeId>,
    /// The span version of this replica's epoch, as of the last chunk.
    pub span_version: u64,
    pub has_unlogged_chunks: bool,
    /// True once the chunks are durable, and so is all that must precede the installation.
    pub is_ready: bool,
}

impl Peer {
    /// `log_bytes` is the size of the applied log.
    pub fn new(
        env: Env,
        replica: Arc<Replica>,
        identity: Identity,
        applied: Applied,
        consensus: Consensus,
        log_bytes: u64,
    ) -> Peer {
        let mut peer = Peer {
            opened_at: consensus.last_index(),
            recent_commits: [consensus.committed_index(); CLOSE_TICKS],
            log_size: LogSize::new(applied.index, log_bytes),
            applied_key: state::applied_key(replica.range),
            replica,
            durable: 0,
            applied_at_tick: 0,
            applied,
            unapplied: VecDeque::new(),
            ingestion: None,
            consensus,
            incoming: None,
            snapshots_sent: BTreeMap::new(),
            halted: None,
            paused_until: None,
            may_serve: None,
            inherits_locks_in: None,
            leader_transfer: None,
            sleep: Sleep::default(),
            heard_commit: None,
            left_locks: None,
            addresses: BTreeMap::new(),
            ticks: 0,
            heard: BTreeMap::new(),
            unready: BTreeMap::new(),
            released: Default::default(),
            sequence: 0,
            queue: Vec::new(),
            in_flight: VecDeque::new(),
            lease_renewal: LeaseRenewal::new(env.knobs().lease()),
            env,
            identity,
        };
        peer.learn_addresses();
        peer.replica.set_applied(&peer.applied);
        peer
    }

    pub fn descriptor(&self) -> &RangeDescriptor {
        &self.identity.descriptor
    }

    /// False while the replica waits for its first snapshot.
    pub fn is_initialized(&self) -> bool {
        self.applied.index > 0
    }

    /// The descriptors whose keys this replica holds or is about to hold, each with whether a snapshot is being
    /// installed. A first snapshot counts from when raft accepts it, so that two overlapping snapshots are never
    /// installed concurrently.
    pub fn holdings(&self) -> impl Iterator<Item = (&RangeDescriptor, bool)> {
        let is_busy = matches!(self.halted, Some(Halt::Installing)) || self.consensus.holds_snapshot();
        let arriving = self.incoming.as_ref().filter(|_| is_busy).and_then(|incoming| incoming.head.as_ref());
        let own = self.is_initialized().then_some(&self.identity.descriptor);
        let arriving = arriving.map(|head| &head.identity.descriptor);
        own.into_iter().chain(arriving).map(move |descriptor| (descriptor, is_busy))
    }

    pub fn unapplied_bytes(&self) -> usize {
        self.unapplied.iter().map(|entry| content_bytes(&entry.content)).sum()
    }

    pub fn learn_addresses(&mut self) {
        self.addresses.extend(self.identity.descriptor.replicas.iter().map(|replica| (replica.replica, replica.node)));
    }

    pub fn learn_address(&mut self, replica: ReplicaId, node: NodeId) {
        self.addresses.insert(replica, node);
    }

    pub fn heard_of(&mut self, replica: ReplicaId, node: NodeId) {
        self.learn_address(replica, node);
        self.heard.insert(replica, self.ticks);
    }

    pub fn tick(&mut self, now: Mono, draw: RandomBelow<'_>) -> Result<(), Defect> {
        self.ticks += 1;
        self.recent_commits.rotate_right(1);
        self.recent_commits[0] = self.consensus.committed_index();
        self.consensus.tick(now, draw)
    }

    /// True if the replica was heard within that many ticks.
    pub fn is_heard(&self, replica: ReplicaId, within: u64) -> bool {
        self.heard.get(&replica).is_some_and(|tick| self.ticks <= tick + within)
    }

    /// True if this replica is a member according to the applied log.
    pub fn is_member(&self) -> bool {
        let members = &self.identity.members;
        let mut all =
            members.voters.iter().chain(&members.learners).chain(&members.outgoing).chain(&members.learners_next);
        all.any(|member| *member == self.replica.id.0)
    }

    /// Records that a peer durably knows of this replica's removal. Returns true once a majority of the remaining
    /// voters does. Any other voter may still use the joint configuration, and need a majority of the old members to be
    /// elected.
    pub fn release(&mut self, by: Option<ReplicaId>, descriptor: &RangeDescriptor) -> bool {
        let (released_by, latest) = &mut self.released;
        released_by.extend(by);
        if latest.as_ref().is_none_or(|latest| latest.epoch.config < descriptor.epoch.config) {
            *latest = Some(descriptor.clone());
        }
        let voters = descriptor.replicas.iter().filter(|replica| replica.role == ReplicaRole::Voter);
        let voters: Vec<ReplicaId> = voters.map(|voter| voter.replica).collect();
        let know = voters.iter().filter(|voter| released_by.contains(voter)).count();
        // A quarantined replica does not vote anyway. A descriptor without voters means that the range was subsumed.
        self.halted.is_some() || voters.is_empty() || 2 * know > voters.len()
    }

    /// True if this replica has heard of its removal, and too few peers have confirmed it yet.
    pub fn is_told_to_go(&self) -> bool {
        self.released.1.is_some()
    }

    /// The descriptor that lists the peers to ask about this replica's membership.
    pub fn others(&self) -> &RangeDescriptor {
        self.released.1.as_ref().unwrap_or(&self.identity.descriptor)
    }

    /// Records that a peer cannot take over, because it has just restarted, is installing a snapshot or is about to stop.
    pub fn note_unready(&mut self, replica: ReplicaId, silence: u64) {
        if let Some(SentSnapshot { index, backlog: Some(backlog) }) = self.snapshots_sent.get_mut(&replica) {
            *backlog = self.consensus.last_index().saturating_sub(*index);
        }
        self.unready.insert(replica, self.ticks);
        self.note_caught_up(silence);
    }

    /// True if the replica could take over now, as far as we know.
    pub fn may_take_over(&self, replica: ReplicaId) -> bool {
        !self.is_unready(replica) && self.is_heard(replica, RECENT_TICKS)
    }

    /// True if the replica has reported that it cannot take over, and has not responded to a heartbeat without
    /// repeating that. One that falls silent stays unready, because it has stopped.
    fn is_unready(&self, replica: ReplicaId) -> bool {
        self.unready.get(&replica).is_some_and(|tick| self.heard.get(&replica).is_none_or(|heard| *heard <= tick + 1))
    }

    pub fn ticks(&self) -> u64 {
        self.ticks
    }

    /// True if other voters expect this replica's heartbeats.
    pub fn has_followers(&self) -> bool {
        self.consensus.is_leader() && !self.consensus.is_sole_voter()
    }

    /// True if no proposal of this replica is pending.
    pub fn has_nothing_in_flight(&self) -> bool {
        self.in_flight.is_empty() && self.queue.is_empty()
    }

    pub fn node_of(&self, replica: ReplicaId) -> Option<NodeId> {
        self.addresses.get(&replica).copied()
    }

    // ---- proposals ----

    /// Queues an evaluated command, to be proposed with the others of this turn.
    pub fn propose(&mut self, proposal: Proposal) {
        self.queue.push(proposal);
    }

    pub fn propose_queued(&mut self) {
        if !self.queue.is_empty() {
            let mut queue = std::mem::take(&mut self.queue);
            self.propose_now(queue.drain(..));
            queue.shrink_to(PROPOSALS_KEPT);
            self.queue = queue;
        }
    }

    /// True if [`Peer::propose_now`] would append the command after others of `bytes_before`, and it would take effect as soon as
    /// it is durable here. An earlier entry that changes the epoch either pauses the range or changes its members.
    pub fn is_sure_to_apply(&self, proposal: &Proposal, bytes_before: usize) -> bool {
        self.obstacle(proposal.term, proposal.epoch).is_none()
            && self.consensus.commits_alone(bytes_before + proposal.encoded.len())
    }

    /// Proposes commands in one step and ahead of the queued ones, except for those whose term or epoch has changed.
    /// Consecutive plain writes share an entry.
    pub fn propose_now(&mut self, proposals: impl ExactSizeIterator<Item = Proposal>) {
        let merges = proposals.len() > 1 && !buggify!(&self.env, "proposals_are_not_merged", 0.5);
        let merged_bytes_max = if merges { self.env.knobs().entry_bytes_max } else { 0 };
        let mut commands: SmallVec<[Vec<u8>; 2]> = SmallVec::new();
        let (last_index, earlier) = (self.consensus.last_index(), self.in_flight.len());
        for proposal in proposals {
            let Proposal { term, epoch, mut encoded, completion, .. } = proposal;
            if let Some(error) = self.obstacle(term, epoch) {
                match error {
                    KvError::StaleEpoch { .. } => probe!("proposal_with_stale_epoch"),
                    _ => probe!("proposed_when_no_longer_leading"),
                }
                completion.failed(error);
                continue;
            }
            if commands.last_mut().is_some_and(|last| command::merge(last, &encoded, merged_bytes_max)) {
                probe!("proposals_merged");
            } else {
                command::set_sequence(&mut encoded, self.next_sequence());
                commands.push(encoded);
            }
            self.in_flight.push_back(InFlight { index: last_index + commands.len() as u64, term, completion });
        }
        if commands.is_empty() {
            return;
        }
        match self.consensus.propose(commands) {
            Ok(_) if env::sabotage("acknowledge_before_quorum") => {
                self.in_flight.drain(earlier..).for_each(|proposed| proposed.completion.applied());
            }
            Ok(first) => assert!(first == last_index + 1, "the proposals wait for their own entries"),
            Err(NotProposed::NotLeader | NotProposed::Busy) => {
                for InFlight { completion, .. } in self.in_flight.drain(earlier..) {
                    completion.failed(self.replica.not_leader());
                }
            }
        }
    }

    /// Proposes a change of the range itself, and serves no request until it is applied.
    pub fn propose_and_pause(&mut self, proposal: Proposal) {
        self.propose_queued();
        let before = self.consensus.last_index();
        self.propose_now(std::iter::once(proposal));
        let last = self.consensus.last_index();
        if last > before && !env::sabotage("apply_under_another_epoch") {
            self.pause_until(last);
        }
    }

    /// Proposes to freeze the range for a merge. It fails if the range has locks that would be lost.
    pub fn propose_freeze(&mut self, proposal: Proposal, may_move_locks: bool) {
        // From here on, no granted lock reaches its client.
        self.replica.leadership.pause();
        if may_move_locks || self.replica.locks.is_empty() {
            self.propose_and_pause(proposal);
        } else {
            proposal.completion.failed(KvError::Refused { why: "rows of it are locked".to_owned() });
        }
        self.serve_if_possible();
    }

    pub fn propose_members(&mut self, proposal: Proposal, steps: &[MemberStep]) {
        self.propose_queued();
        let Proposal { term, epoch, mut encoded, completion, .. } = proposal;
        if let Some(error) = self.obstacle(term, epoch) {
            return completion.failed(error);
        }
        command::set_sequence(&mut encoded, self.next_sequence());
        match self.consensus.change_members(steps, encoded) {
            Ok(index) => {
                self.in_flight.push_back(InFlight { index, term, completion });
                if steps.iter().any(|step| matches!(step, MemberStep::Remove(_))) {
                    self.pause_until(index);
                }
            }
            Err(NotProposed::NotLeader) => completion.failed(self.replica.not_leader()),
            Err(NotProposed::Busy) => {
                let why = "another change of its replicas is under way".to_owned();
                completion.failed(KvError::Unavailable { range: self.replica.range, why });
            }
        }
    }

    fn obstacle(&self, term: u64, epoch: keyspace::Epoch) -> Option<KvError> {
        let leads = self.consensus.is_leader() && self.consensus.term() == term;
        let is_paused = self.paused_until.is_some() || self.is_paused_for_transfer() || self.halted.is_some();
        if !(leads || env::sabotage("forward_proposals")) || is_paused {
            return Some(self.replica.not_leader());
        }
        (epoch != self.descriptor().epoch).then(|| self.stale_epoch())
    }

    pub fn stale_epoch(&self) -> KvError {
        KvError::StaleEpoch { current: vec![self.descriptor().clone()] }
    }

    pub fn next_sequence(&mut self) -> u64 {
        self.sequence += 1;
        self.sequence
    }

    /// Takes the next completion of the entry being applied, if it was proposed here. A proposal at this index from another
    /// term has been replaced.
    pub fn take_completion(&mut self, index: u64, term: u64) -> Option<Completion> {
        while let Some(first) = self.in_flight.front() {
            if first.index > index {
                return None;
            }
            let InFlight { index: proposed, term: proposed_term, completion } = self.in_flight.pop_front()?;
            if proposed == index && proposed_term == term {
                return Some(completion);
            }
            completion.failed(KvError::Ambiguous { range: self.replica.range });
        }
        None
    }

    /// Takes the writes of the entry being applied from its proposers, if it was proposed here.
    pub fn take_proposed_writes(&mut self, entry: &Committed) -> Option<Batch> {
        let first = self.in_flight.partition_point(|proposed| proposed.index < entry.index);
        let proposals =
            self.in_flight.range_mut(first..).take_while(|it| (it.index, it.term) == (entry.index, entry.term));
        let mut batches = proposals.map(|proposed| proposed.completion.held.writes.take());
        let mut writes = batches.next()??;
        for batch in batches {
            writes.append(batch?);
        }
        if self.env.knobs().checks_invariants
            && let Content::Command(encoded) = &entry.content
        {
            let logged = Command::decode(encoded.clone()).ok().and_then(|command| command.body.into_writes());
            assert!(logged.as_ref() == Some(&writes), "a leader applies the writes that its log has");
        }
        Some(writes)
    }

    /// Takes what the proposer of this entry has prepared, if it was proposed here.
    pub fn take_prepared_run(&mut self, index: u64, term: u64) -> Option<Box<PreparedRun>> {
        let position = self.in_flight.binary_search_by_key(&index, |proposed| proposed.index).ok()?;
        Some(&mut self.in_flight[position]).filter(|proposed| proposed.term == term)?.completion.held.prepared.take()
    }

    // ---- leadership ----

    fn pause_until(&mut self, index: u64) {
        self.paused_until = Some(index);
        self.replica.leadership.pause();
    }

    /// Ends a pause that waited for the entry at `index`.
    pub fn unpause(&mut self, index: u64) {
        if self.paused_until.is_some_and(|until| until <= index) {
            self.paused_until = None;
        }
    }

    /// Starts to issue tickets if all conditions hold. Called after every change of the role, term or leader.
    pub fn serve_if_possible(&self) {
        let term = self.consensus.term();
        let may = self.consensus.is_leader()
            && self.may_serve == Some(term)
            && self.paused_until.is_none()
            && !self.is_paused_for_transfer()
            && self.halted.is_none()
            && (!self.identity.merging.as_ref().is_some_and(Merging::is_frozen) || env::sabotage("serve_while_frozen"));
        if may {
            self.replica.leadership.serve(term, self.descriptor().epoch, self.consensus.is_sole_voter());
        }
    }

    /// Fails all waiting requests, because another replica is or may be the leader.
    pub fn lose_leadership(&mut self) {
        if !self.in_flight.is_empty() {
            probe!("leadership_lost_with_pending_proposals");
        }
        if !self.replica.locks.is_empty() {
            probe!("locks_lost_with_leadership");
        }
        self.replica.forget_leadership();
        self.may_serve = None;
        self.paused_until = None;
        self.leader_transfer = None;
        self.sequence = 0;
        self.lease_renewal.clear();
        self.snapshots_sent.clear();
        for Proposal { completion, .. } in self.queue.drain(..) {
            completion.failed(self.replica.not_leader());
        }
        for InFlight { completion, .. } in self.in_flight.drain(..) {
            completion.failed(KvError::Ambiguous { range: self.replica.range });
        }
    }

    pub fn win_leadership(&mut self) {
        // A leader in between may have ended transactions whose locks a split had moved here.
        if self.inherits_locks_in.take() != Some(self.consensus.term()) {
            self.replica.locks.clear();
        }
        assert!(self.in_flight.is_empty(), "a new leader has proposed nothing yet");
        self.sequence = 0;
    }

    /// Stops driving this replica permanently.
    pub fn quarantine(&mut self, defect: &Defect) {
        tracing::error!(range = %self.replica.range, replica = %self.replica.id, %defect, "quarantined a replica");
        self.replica.set_defect(defect.to_string());
        self.lose_leadership();
        self.replica.change_view(|view| *view = Default::default());
        self.halted = Some(Halt::Defect);
        self.mark_active();
    }

    // ---- confirmations ----

    pub fn confirm(&mut self, term: u64, reply: oneshot::Sender<bool>) {
        let leads = self.consensus.is_leader() && self.consensus.term() == term && self.replica.leadership.view().leads;
        if leads && !self.consensus.is_sole_voter() {
            self.lease_renewal.wait(reply);
        } else {
            let _nobody_waits = reply.send(leads);
        }
    }

    /// Starts one read-index round for all requests since the last turn.
    pub fn ask_for_confirmation(&mut self) {
        if let Some(context) = self.lease_renewal.ask(|| self.env.lease_time()) {
            self.consensus.read_index(context);
        }
    }

    pub fn confirmed(&mut self, context: u64) {
        let term = self.consensus.term();
        // A leader that stepped down in this turn has already failed its requests.
        let leads = self.consensus.is_leader() && self.replica.leadership.view().leads;
        if let Some(until) = self.lease_renewal.answered(context, term, || self.env.lease_time()).filter(|_| leads) {
            probe!("lease_renewed");
            self.replica.leadership.renew_lease(term, until);
        }
    }

    // ---- the lease ----

    /// Renews the lease with each heartbeat, if it is in use and there are other voters. The two then share one message.
    /// Returns true if it does.
    pub fn renew_lease_if_used(&mut self) -> bool {
        let is_due = !self.consensus.is_between_heartbeats();
        let renews = is_due && self.replica.leadership.take_lease_use() && self.replica.leadership.view().leads;
        if renews {
            self.lease_renewal.renew(self.consensus.term());
        }
        renews
    }

    pub fn may_have_lease(&self) -> bool {
        self.lease_renewal.may_grant(self.consensus.term())
    }

    /// True if a request waits for a confirmation, which only further heartbeats would repeat.
    pub fn awaits_confirmation(&self) -> bool {
        self.lease_renewal.has_callers()
    }

    /// Drops the lease, because the voters have changed or this replica is stepping down. Only a later request can
    /// grant a new one.
    pub fn void_lease(&mut self) {
        self.lease_renewal.invalidate_requests();
        self.replica.leadership.void_lease();
    }

    /// Forfeits leases for the term, because a TimeoutNow overrides the followers' promises.
    pub fn forfeit_lease(&mut self, term: u64) {
        self.lease_renewal.forfeit(term);
        if !env::sabotage("lease_after_a_transfer") {
            self.replica.leadership.void_lease();
        }
    }

    /// Whether this leader has forfeited its lease and could win it back in a new term now.
    pub fn should_renew_term(&self) -> bool {
        self.lease_renewal.needs_new_term(self.consensus.term())
            && self.consensus.is_leader()
            && !self.consensus.is_sole_voter()
            && !self.consensus.is_joint()
            && self.consensus.can_be_elected(|voter| self.may_take_over(voter))
    }

    // ---- peers ----

    /// For a leader: the follower on `node`, if it has not acknowledged the whole log.
    pub fn lagging_follower_on(&self, node: NodeId) -> Option<ReplicaId> {
        let last = self.consensus.last_index();
        let mut followers = self.consensus.peers().into_iter();
        followers.find(|(id, peer)| peer.matched < last && self.node_of(*id) == Some(node)).map(|(id, _)| id)
    }

    /// For a leader: the nodes of the other voters that have what was committed a tick ago, with their matched indexes.
    pub fn responsive_voters(&self) -> impl Iterator<Item = (NodeId, u64)> {
        let responsive = self.consensus.other_voters().filter(|(_, matched)| *matched >= self.recent_commits[1]);
        responsive.filter_map(|(id, matched)| Some((self.node_of(id)?, matched)))
    }

    /// Messages for replicas that have not been heard, whose nodes may not have them yet. A candidate sends them too: a
    /// node that received a snapshot from beyond a split does not know the right-hand side, and its vote may be needed.
    pub fn introductions(&self, silence: u64) -> Vec<(ReplicaId, PeerMessage)> {
        let mut others: Vec<ReplicaId> = self.consensus.peers().into_keys().collect();
        if self.consensus.standing().role == Role::Candidate
            && self.ticks > silence
            && !env::sabotage("only_leaders_introduce")
        {
            others.extend(
                self.descriptor().replicas.iter().map(|other| other.replica).filter(|id| *id != self.replica.id),
            );
        }
        let silent = others.into_iter().filter(|id| !self.is_heard(*id, silence));
        silent.map(|id| (id, PeerMessage::Introduce(self.descriptor().clone()))).collect()
    }

    /// The log position of the slowest follower that is catching up, which means responding or receiving a snapshot.
    pub fn slowest_to_catch_up(&self, silence: u64) -> Option<u64> {
        let place = |id: ReplicaId, matched: u64| match self.snapshots_sent.get(&id) {
            Some(sent) if sent.index > matched => Some(sent.index),
            _ => self.is_heard(id, silence).then_some(matched),
        };
        let places = self.consensus.peers().into_iter().filter_map(|(id, peer)| place(id, peer.matched));
        places.filter(|place| place + 1 >= self.consensus.first_index()).min()
    }

    /// The lowest log position of the followers that are receiving a snapshot, or are catching up after one.
    pub fn slowest_after_snapshot(&self, silence: u64, disks: &DiskSpace) -> Option<u64> {
        let places = self.snapshots_sent.iter().filter_map(|(id, sent)| {
            let place = self.consensus.peers().get(id)?.matched.max(sent.index);
            let lag = self.consensus.last_index().saturating_sub(place);
            let is_catching_up =
                |backlog: u64| (1..=BACKLOG_GROWTH_MAX * backlog).contains(&lag) && self.is_heard(*id, silence);
            (sent.backlog.is_none_or(is_catching_up) && !disks.is_low(self.node_of(*id)?)).then_some(place)
        });
        places.filter(|place| place + 1 >= self.consensus.first_index()).min()
    }

    /// Forgets the snapshots whose receivers were removed, or have installed them and need no flushed entry.
    pub fn forget_finished_snapshots(&mut self) {
        self.snapshots_sent.retain(|id, sent| {
            let matched = self.consensus.peers().get(id).map(|follower| follower.matched);
            matched.is_some_and(|matched| matched <= sent.index || matched < self.durable)
        });
    }

    /// The right range of the split or merge that this replica is about to apply.
    pub fn next_right_range(&self) -> Option<RangeId> {
        match &self.unapplied.front()?.content {
            Content::Command(encoded) if self.halted.is_none() => command::right_range(encoded),
            _ => None,
        }
    }

    /// Publishes which followers have caught up.
    pub fn note_caught_up(&self, silence: u64) {
        self.replica.set_caught_up(self.close(silence).collect());
    }

    /// The followers that are close behind, need no snapshot, and were heard recently.
    pub fn close(&self, silence: u64) -> impl Iterator<Item = ReplicaId> {
        let (first, last) = (self.consensus.first_index(), self.recent_commits[CLOSE_TICKS - 1]);
        // Zero means that it has not responded to this leader yet.
        let is_close = move |id: ReplicaId, matched: u64| {
            matched > 0
                && matched + 1 >= first
                && matched + CLOSE_ENTRIES >= last
                && self.is_heard(id, silence)
                && !self.is_unready(id)
        };
        let peers = self.consensus.peers().into_iter();
        peers.filter(move |(id, peer)| is_close(*id, peer.matched)).map(|(id, _)| id)
    }
}

/// The capacity that the queue of proposals keeps.
const PROPOSALS_KEPT: usize = 4;

/// The ticks within which a healthy replica responds at least twice.
const RECENT_TICKS: u64 = 5;

/// The receiver of a snapshot is too slow for the load if its backlog grows by more than this factor.
const BACKLOG_GROWTH_MAX: u64 = 2;

/// The most entries that a replica may lag and still count as caught up.
const CLOSE_ENTRIES: u64 = 256;
/// The entries of up to this many ticks do not count as lag. A follower for which commits do not wait is always a round trip
/// behind, however many entries that is.
const CLOSE_TICKS: usize = 5;

/// The size of an entry's content.
pub fn content_bytes(content: &Content) -> usize {
    match content {
        Content::Empty => 0,
        Content::Command(bytes) => bytes.len(),
        Content::Members { command, .. } => command.len(),
    }
}
