//! Consensus for one replica: a synchronous wrapper around raft-rs that takes events and returns effects.
//!
//! ```text
//!   step(message) tick() propose() change_members() read_index() transfer()      events
//!        └──────────────► poll(&mut batch) ──► Output                            effects
//!                              │  write the batch, sync
//!                         persisted(number)    then after_sync may be sent, entries commit
//!                         applied(index)       what was handed out in `committed` has been applied
//! ```
//!
//! * **No promise is sent before it is durable.** `Output::messages` may be sent at once. `Output::after_sync` (votes
//!   and append acknowledgements) must wait until the batch of this poll is synced.
//! * **Polls overlap**: entries of a second poll may be written while the first is being synced.
//! * **Proposals are never forwarded** (protocol.md, rule 6). raft 0.7 has no option for that, so those messages are
//!   dropped here.
//! * **Election timeouts come from the caller's random source.** Raft's own timeout is set out of reach. We campaign
//!   when ours expires, and randomize it again after every reset.
//! * Pre-vote and check-quorum are on. Votes are also refused by the clock (`refusal.rs`), which leader leases rely on.
//!
//! Only this module and its children name the `raft` crate.

mod backfill;
mod errors;
mod handoff;
mod log;
mod logger;
mod messages;
mod pledge;
mod refusal;

use std::collections::BTreeMap;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use env::{Mono, probe};
use keyspace::ReplicaId;
use raft::prelude::{
    ConfChangeSingle, ConfChangeTransition, ConfChangeType, ConfChangeV2, EntryType, HardState, Message, MessageType,
};
use raft::{Config, RawNode, StateRole};
use smallvec::SmallVec;
use storage::{Batch, Engine, RaftLog};

use crate::format::state::{INITIAL_INDEX, INITIAL_TERM, Members};
pub use backfill::{SentEntries, WantedEntries};
pub use errors::{Defect, NotProposed};
use handoff::Handoff;
use log::{LogStorage, decode_hard_state, encode_hard_state, from_conf_state};
pub use log::{Outgoing, command_in};
pub use messages::{
    RaftMessage, Vote, decode_message, decode_vote, encode_message, is_encoded_append, vote_in, withhold_commit,
};
pub use refusal::Pledge;
use refusal::Refusal;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Role {
    Follower,
    Candidate,
    Leader,
}

/// The replica's role, its term and the leader that it knows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Standing {
    pub role: Role,
    pub term: u64,
    pub leader: Option<ReplicaId>,
}

/// A committed entry.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Committed {
    pub index: u64,
    pub term: u64,
    pub content: Content,
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Content {
    /// A new leader's first entry, or one that raft emptied.
    Empty,
    Command(Bytes),
    /// A configuration change, for [`Consensus::apply_members`]. The command carries the new descriptor. It is empty
    /// when raft itself leaves a joint configuration.
    Members {
        change: MemberChange,
        command: Bytes,
    },
}

/// A change of raft's configuration, as stored in the log.
#[derive(Clone, Debug, PartialEq)]
pub struct MemberChange(Box<ConfChangeV2>);

impl Eq for MemberChange {}

/// The change for one replica.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum MemberStep {
    AddVoter(ReplicaId),
    AddLearner(ReplicaId),
    Remove(ReplicaId),
}

/// A snapshot that raft has accepted. It must be installed before anything else is applied.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct SnapshotAt {
    pub index: u64,
    pub term: u64,
}

/// An amount of log entries.
#[derive(Clone, Copy, Debug, Default)]
pub struct Volume {
    pub entries: usize,
    /// The sum of their [`entry_weight`]s.
    pub weight: usize,
}

/// The work for an entry of `bytes`, counted in small entries. A merged entry weighs about as much as its parts.
pub fn entry_weight(bytes: usize) -> usize {
    const SMALL_ENTRY_BYTES: usize = 512;
    (bytes / SMALL_ENTRY_BYTES).max(1)
}

#[derive(Default)]
pub struct Output {
    /// The argument for [`Consensus::persisted`] once the batch is durable.
    pub number: u64,
    /// True if the batch must be synced before `after_sync` is sent.
    pub must_sync: bool,
    /// The log entries in the batch.
    pub to_sync: Volume,
    /// The new role, term and leader, if any of them has changed.
    pub standing: Option<Standing>,
    pub messages: Vec<Message>,
    pub after_sync: Vec<Message>,
    pub committed: SmallVec<[Committed; 1]>,
    /// The contexts of read-index requests that a quorum has confirmed. Each also confirms all earlier ones.
    pub reads: Vec<u64>,
    pub snapshot: Option<SnapshotAt>,
    pub outgoing: Vec<Outgoing>,
    /// Set to the term if `messages` contains a TimeoutNow. The leader must forfeit its lease for the rest of that term
    /// before it sends them (protocol.md, rule 25).
    pub transfers_in: Option<u64>,
}

/// Raft's timing parameters.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Timing {
    pub election_ticks: u64,
    pub heartbeat_ticks: u64,
    /// How long after the leader's last message this replica refuses to vote for another candidate.
    pub silence: Duration,
    /// `silence` in ticks, if it is shorter than the election timeout. A lost leader is then replaced that much earlier.
    pub promise_ticks: Option<u64>,
}

/// Returns a random integer in `0..bound`.
pub type RandomBelow<'a> = &'a mut dyn FnMut(u64) -> u64;

pub struct Consensus {
    raft: RawNode<LogStorage>,
    handoff: Handoff,
    timing: Timing,
    /// The ticks without a leader after which this replica campaigns in this term.
    election_timeout: u64,
    /// The standing that the last output reported.
    standing: Standing,
    /// Raft's election clock at the last tick. A lower value means that it was reset.
    elapsed: usize,
    /// True if the replica has a log but not the state that the log starts from (see [`Consensus::open`]). It applies
    /// nothing until it receives a snapshot.
    lacks_state: bool,
    refusal: Refusal,
    known: KnownCommit,
    /// A defect found by a method that cannot return it; see [`Consensus::deferred`].
    defect: Option<Defect>,
}

/// Tracks the durable commit index. It is normally written only along with other changes ([`Consensus::poll`]). After a
/// membership change it is written on its own. Otherwise a crash would bring back the previous configuration, whose quorum
/// may need a node that has been lost since.
struct KnownCommit {
    /// An index at or above that of the last applied membership change.
    members_since: u64,
    /// The durable commit index.
    kept: u64,
    /// The number of an output, and the commit index that is durable once that output is persisted.
    written: Option<(u64, u64)>,
    /// True if the next poll must write the commit index.
    is_due: bool,
    /// The number of the last output.
    number: u64,
    /// The weight of the entries that were appended since the commit index was written.
    weight_since: usize,
}

const ENTRY_BYTES_PER_MESSAGE: u64 = 1 << 20;
const MESSAGES_IN_FLIGHT: usize = 64;
const UNCOMMITTED_BYTES_MAX: usize = 256 << 20;
/// The ticks between the first attempts of two followers.
const FAILOVER_STAGGER_TICKS: u64 = 2;
/// A sole voter writes its commit index after entries of this weight.
const WEIGHT_PER_COMMIT_INDEX: usize = 32;
/// Raft's own election timeout, which never expires.
const NEVER: usize = usize::MAX / 4;

impl Consensus {
    /// Resumes from the log and the applied state.
    ///
    /// The right-hand side of a split can have a log but no state: the state was not flushed before a power loss, and
    /// the left-hand side has since received a snapshot from beyond the split. Such a replica keeps acknowledging
    /// entries and voting, since its log holds all its promises. It neither applies nor campaigns, and asks the leader
    /// for a snapshot.
    ///
    /// # Errors
    /// The log and the applied state are inconsistent, so acknowledged data is missing.
    pub fn open(
        replica: ReplicaId,
        engine: Arc<dyn Engine>,
        log: RaftLog,
        members: Members,
        applied: u64,
        timing: Timing,
        now: Mono,
        draw: RandomBelow<'_>,
    ) -> Result<Consensus, Defect> {
        let (first, last) = (log.first_index(), log.last_index());
        let hard_state = match log.hard_state() {
            Some(bytes) => decode_hard_state(bytes.clone()).map_err(|error| Defect::Unreadable(error.to_string()))?,
            None => HardState::default(),
        };
        let hard_state = if env::sabotage("forget_votes") { HardState { vote: 0, ..hard_state } } else { hard_state };
        if hard_state.vote != raft::INVALID_ID {
            probe!("restarted_with_a_vote");
        }
        if hard_state.commit > last {
            return Err(Defect::LostEntries { last, commit: hard_state.commit });
        }
        let lacks_state = applied == 0 && first == INITIAL_INDEX + 1;
        if applied > last || (applied + 1 < first && !lacks_state) {
            return Err(Defect::LogAndStateApart { applied, first, last });
        }
        let config = Config {
            id: replica.0,
            election_tick: timing.election_ticks as usize,
            heartbeat_tick: timing.heartbeat_ticks as usize,
            min_election_tick: NEVER,
            max_election_tick: NEVER + 1,
            applied: 0,
            max_size_per_msg: ENTRY_BYTES_PER_MESSAGE,
            max_inflight_msgs: MESSAGES_IN_FLIGHT,
            check_quorum: true,
            pre_vote: true,
            // Must stay off: raft 0.7 batches entries into any empty message, whatever its index. After a rejection
            // they are off by one, and the follower acknowledges entries that it lacks
            // (testscripts/consensus/misplaced_entries). `propose` batches the proposals of a turn instead.
            batch_append: false,
            // Followers learn the commit index from the next append or heartbeat, which halves the messages of a lone
            // commit. Raft still broadcasts it for changes of the members; see also `broadcast_commit`.
            skip_bcast_commit: true,
            ..Config::default()
        };
        // An applied entry was committed, even if the hard state that says so was not synced.
        let hard_state = HardState { commit: hard_state.commit.max(applied), ..hard_state };
        let mut log = log;
        log.set_hard_state(encode_hard_state(&hard_state), &mut Batch::new());
        let storage = LogStorage::new(engine, log, members, applied);
        let logger = logger::logger(storage.log().range());
        let config = Config { applied, ..config };
        let raft = guarded(|| RawNode::new(&config, storage, &logger))?
            .map_err(|error| Defect::Unreadable(error.to_string()))?;
        let standing = Standing { role: Role::Follower, term: hard_state.term, leader: None };
        let (election_timeout, elapsed, defect) = (0, 0, None);
        let refusal = Refusal::begin(timing.silence, hard_state.term, now);
        // The applied state was flushed, including the membership.
        let known = KnownCommit {
            members_since: applied,
            kept: applied,
            written: None,
            is_due: false,
            number: 0,
            weight_since: 0,
        };
        let handoff = Handoff::new(&raft.raft, applied);
        let mut consensus = Consensus {
            raft,
            handoff,
            timing,
            election_timeout,
            standing,
            elapsed,
            lacks_state,
            refusal,
            known,
            defect,
        };
        consensus.draw_timeout(draw);
        Ok(consensus)
    }

    // ---- events ----

    /// Processes a peer's message that arrived at or before `now`.
    pub fn step(&mut self, message: Message, now: Mono) -> Result<(), Defect> {
        if self.refusal.covers(&message, self.term(), now) {
            return Ok(());
        }
        match message.msg_type() {
            // Raft would forward these to the leader, which rule 6 forbids.
            MessageType::MsgPropose if !env::sabotage("forward_proposals") => return Ok(()),
            MessageType::MsgReadIndex | MessageType::MsgReadIndexResp | MessageType::MsgTransferLeader => {
                return Ok(());
            }
            // The leader notices that the transfer has failed, and continues.
            MessageType::MsgTimeoutNow if self.has_backlog() => return Ok(()),
            MessageType::MsgTimeoutNow => self.commit_earlier_changes()?,
            // Entries that do not directly follow the message's index would be acknowledged wrongly.
            MessageType::MsgAppend if !is_contiguous(&message) => return Ok(()),
            // A heartbeat's commit index never exceeds what we acknowledged. If our log is shorter, we have lost
            // entries.
            MessageType::MsgHeartbeat if message.term >= self.raft.raft.term && message.commit > self.last_index() => {
                return Err(Defect::LostEntries { last: self.last_index(), commit: message.commit });
            }
            _ => {}
        }
        if is_from_a_leader(&message) {
            self.refusal.end_outdated_pledge(&message, now);
            if message.term >= self.term() {
                self.refusal.heard(now);
            }
        }
        // An error means that the message is irrelevant (an unknown peer, a local message type), so it is ignored.
        let may_vote_early = vote_is_requested(&message) && self.has_missed_leader();
        let raft = &mut self.raft;
        // With check-quorum, raft ignores candidates for a whole election timeout. The lease needs only the shorter
        // promise.
        raft.raft.check_quorum = !may_vote_early;
        let stepped = guarded(|| drop(raft.step(message)));
        self.raft.raft.check_quorum = true;
        stepped
    }

    /// True if this follower has not heard its leader for the ticks of a short promise. Ticks, unlike the clock, do not
    /// advance while this replica sleeps or its process is stalled.
    fn has_missed_leader(&self) -> bool {
        let elapsed = self.raft.raft.election_elapsed as u64;
        self.raft.raft.state == StateRole::Follower && self.timing.promise_ticks.is_some_and(|ticks| elapsed >= ticks)
    }

    /// The ticks without a message from the leader after which this follower makes its first attempt. The voters take turns in
    /// the order of their ids, which avoids split votes. The first waits until the others' promises have ended too.
    fn failover_timeout(&self) -> Option<u64> {
        let raft = &self.raft.raft;
        let promise = self.timing.promise_ticks.filter(|_| raft.leader_id != raft::INVALID_ID)?;
        let rank = raft.prs().conf().voters().ids().iter().filter(|id| *id < raft.id && *id != raft.leader_id).count();
        Some(promise + FAILOVER_STAGGER_TICKS * (1 + rank as u64))
    }

    /// True if this replica would accept a leader transfer.
    pub fn may_take_over(&self, now: Mono) -> bool {
        !self.refusal.forbids_taking_over(now)
    }

    /// Advances the logical clock by one tick.
    pub fn tick(&mut self, now: Mono, draw: RandomBelow<'_>) -> Result<(), Defect> {
        let raft = &mut self.raft;
        guarded(|| raft.tick())?;
        let elapsed = self.raft.raft.election_elapsed;
        if elapsed < self.elapsed {
            self.draw_timeout(draw);
        }
        self.elapsed = elapsed;
        if self.lacks_state {
            return self.ask_for_state();
        }
        let follows = self.raft.raft.state != StateRole::Leader && self.raft.raft.promotable();
        let is_due = |timeout: u64| elapsed as u64 >= timeout;
        let has_timed_out = || is_due(self.election_timeout) || self.failover_timeout().is_some_and(is_due);
        if follows && has_timed_out() && self.may_campaign(now) {
            self.draw_timeout(draw);
            self.campaign(now)?;
        }
        Ok(())
    }

    /// Asks the leader for a snapshot. Raft repeats the request with each heartbeat. It can be made only once the log
    /// has an entry of the leader's term.
    fn ask_for_state(&mut self) -> Result<(), Defect> {
        let raft = &mut self.raft;
        guarded(|| {
            let raft = &mut raft.raft;
            let asked_earlier = raft.raft_log.last_term() < raft.term;
            if asked_earlier {
                // The request went to an earlier leader, and may name entries that this one lacks.
                raft.pending_request_snapshot = raft::INVALID_INDEX;
            }
            if raft.request_snapshot().is_ok() {
                probe!("snapshot_requested_for_lost_state");
            }
        })
    }

    /// Campaigns now, unless another replica may hold a lease. With an apply backlog it campaigns at the first tick
    /// after the backlog is gone.
    pub fn campaign(&mut self, now: Mono) -> Result<(), Defect> {
        if !self.may_campaign(now) {
            probe!("campaign_delayed_by_lease");
            return Ok(());
        }
        if self.has_backlog() {
            probe!("applied_a_backlog_before_an_election");
            self.election_timeout = 0;
            return Ok(());
        }
        // A sole voter wins without waiting for a sync, and raft asserts that a new leader's log is durable.
        if self.is_sole_voter() && self.raft.raft.raft_log.persisted < self.last_index() {
            self.election_timeout = 0;
            return Ok(());
        }
        self.commit_earlier_changes()?;
        probe!("campaigned");
        self.raft.raft.election_elapsed = 0;
        self.elapsed = 0;
        let raft = &mut self.raft;
        guarded(|| drop(raft.campaign()))
    }

    /// Commits all membership changes in the log but the last. A candidate that is two changes behind could be elected
    /// by a majority that is disjoint from the current one. Raft applies the changes that it knows to be committed
    /// before it campaigns, but the commit index may be stale. The log itself is the proof: a change is proposed only
    /// after the previous one is applied.
    fn commit_earlier_changes(&mut self) -> Result<(), Defect> {
        let log = &mut self.raft.raft.raft_log;
        let open = guarded(|| log.entries(log.committed + 1, None, raft::GetEntriesContext::empty(false)))?;
        let open = open.map_err(|error| Defect::Unreadable(error.to_string()))?;
        let mut changes = open.iter().filter(|entry| entry.entry_type() != EntryType::EntryNormal);
        if let Some(last_but_one) = changes.nth_back(1) {
            log.commit_to(last_but_one.index);
        }
        Ok(())
    }

    fn may_campaign(&self, now: Mono) -> bool {
        self.is_sole_voter() || !self.refusal.forbids_candidacy(now)
    }

    /// True if many committed entries are not applied yet, as after a crash. A campaign would make raft load them all
    /// at once to look for membership changes, so they are applied first.
    fn has_backlog(&self) -> bool {
        let log = &self.raft.raft.raft_log;
        log.applied < log.committed && self.raft.store().log().must_be_read(log.applied + 1)
    }

    /// True if no heartbeat is due before the next tick, so that a message sent now arrives first.
    pub fn is_between_heartbeats(&self) -> bool {
        self.raft.raft.heartbeat_elapsed() > 0
    }

    /// Handles the loss of the leader while asleep. The replica campaigns within an election timeout, and the other
    /// sleepers can vote at once.
    pub fn miss_leader(&mut self, draw: RandomBelow<'_>) {
        // If the leader is back, its first heartbeat arrives in time.
        let election = self.timing.election_ticks;
        self.election_timeout = election + 2 * self.timing.heartbeat_ticks + draw(election);
        self.elapsed = self.timing.promise_ticks.unwrap_or(election) as usize;
        self.raft.raft.election_elapsed = self.elapsed;
    }

    /// Appends all of the commands in order, or none if this replica is not the leader. Returns the index of the first.
    pub fn propose(
        &mut self,
        commands: impl IntoIterator<Item = Vec<u8>> + AsRef<[Vec<u8>]>,
    ) -> Result<u64, NotProposed> {
        assert!(!commands.as_ref().is_empty(), "something is proposed");
        if !self.is_leader() {
            if env::sabotage("forward_proposals") {
                commands.into_iter().for_each(|command| drop(self.deferred(|raft| raft.propose(Vec::new(), command))));
            }
            return Err(NotProposed::NotLeader);
        }
        let has_space = self.has_space_for(commands.as_ref().iter().map(Vec::len).sum());
        // A leader may have been removed from its range.
        if !has_space || self.is_transferring() || !self.is_member(ReplicaId(self.raft.raft.id)) {
            return Err(NotProposed::Busy);
        }
        let first = self.last_index() + 1;
        self.handoff.propose(&mut self.raft.raft, commands.into_iter());
        self.deferred(|raft| raft.raft.bcast_append());
        Ok(first)
    }

    /// True if commands of that size stay within the limit of uncommitted bytes, or would be the only uncommitted ones.
    fn has_space_for(&self, bytes: usize) -> bool {
        let uncommitted = self.handoff.uncommitted_bytes(&self.raft.raft);
        uncommitted == 0 || uncommitted + bytes <= UNCOMMITTED_BYTES_MAX
    }

    /// Proposes a configuration change. It uses joint consensus if more than one replica changes.
    pub fn change_members(&mut self, steps: &[MemberStep], command: Vec<u8>) -> Result<u64, NotProposed> {
        if !self.is_leader() {
            return Err(NotProposed::NotLeader);
        }
        // A leader does not know the current configuration until it has applied an entry of its term. Raft would read
        // the log to find out, and panic if that fails.
        let knows = self.deferred(|raft| raft.raft.apply_to_current_term()).unwrap_or(false);
        if !knows || self.raft.raft.has_pending_conf() || self.is_joint() {
            return Err(NotProposed::Busy);
        }
        let mut change = ConfChangeV2::default();
        change.set_transition(ConfChangeTransition::Auto);
        change.changes = steps.iter().map(|step| step.to_raft()).collect();
        let proposed = self.deferred(|raft| raft.propose_conf_change(command, change));
        proposed.and_then(Result::ok).ok_or(NotProposed::Busy)?;
        Ok(self.last_index())
    }

    /// Asks a quorum to confirm the leadership. `context` is returned in [`Output::reads`].
    pub fn read_index(&mut self, context: u64) {
        self.deferred(|raft| raft.read_index(context.to_be_bytes().to_vec()));
    }

    pub fn transfer_leader(&mut self, to: ReplicaId) {
        self.deferred(|raft| raft.transfer_leader(to.0));
    }

    /// Steps down at once, because this node's disk or process has stalled.
    pub fn step_down(&mut self) {
        if self.is_leader() {
            let term = self.raft.raft.term;
            self.deferred(|raft| raft.raft.become_follower(term, raft::INVALID_ID));
        }
    }

    /// Moves this leader into the next term, by a transfer to itself. The caller must have forfeited its lease, because
    /// voters give these votes regardless of their promise, and must have applied the whole log.
    pub fn renew_term(&mut self) {
        self.step_down();
        self.elapsed = 0;
        self.deferred(|raft| raft.raft.campaign(raft::CAMPAIGN_TRANSFER));
    }

    /// True if this replica and the others that `would_vote` can elect it.
    pub fn can_be_elected(&self, would_vote: impl Fn(ReplicaId) -> bool) -> bool {
        let raft = &self.raft.raft;
        let voters = raft.prs().iter().map(|(id, _)| *id).filter(|id| *id == raft.id || would_vote(ReplicaId(*id)));
        raft.promotable() && raft.prs().has_quorum(&voters.collect())
    }

    /// Sends the commit index to the followers now. Does nothing on a follower.
    pub fn broadcast_commit(&mut self) {
        if self.is_leader() {
            self.deferred(|raft| raft.raft.bcast_append());
        }
    }

    /// Sends a heartbeat out of turn. Each response makes raft resend what that follower lacks.
    pub fn heartbeat_now(&mut self) {
        self.deferred(RawNode::ping);
    }

    /// Appends to `replica` may be lost: raft goes back to the last acknowledged entry and probes from there.
    pub fn report_unreachable(&mut self, replica: ReplicaId) {
        self.deferred(|raft| raft.report_unreachable(replica.0));
    }

    pub fn report_snapshot(&mut self, replica: ReplicaId, arrived: bool) {
        let status = if arrived { raft::SnapshotStatus::Finish } else { raft::SnapshotStatus::Failure };
        self.deferred(|raft| raft.report_snapshot(replica.0, status));
    }

    /// Runs an event whose caller cannot handle a defect. The next [`poll`](Consensus::poll) returns it.
    fn deferred<T>(&mut self, event: impl FnOnce(&mut RawNode<LogStorage>) -> T) -> Option<T> {
        let raft = &mut self.raft;
        match guarded(|| event(raft)) {
            Ok(value) => Some(value),
            Err(defect) => {
                self.defect.get_or_insert(defect);
                None
            }
        }
    }

    pub fn allow_snapshots(&mut self, allowed: bool) {
        self.raft.mut_store().allow_snapshots(allowed);
    }

    // ---- effects ----

    /// True if [`poll`](Consensus::poll) would return an output.
    pub fn has_output(&self) -> bool {
        self.defect.is_some() || self.known.is_due || self.has_news()
    }

    fn has_news(&self) -> bool {
        let raft = &self.raft.raft;
        self.handoff.has_changes(raft)
            || !raft.msgs.is_empty()
            || !raft.read_states.is_empty()
            || self.standing != self.current_standing()
    }

    /// Returns the effects of the events so far, and adds their log writes to `batch`.
    pub fn poll(&mut self, batch: &mut Batch) -> Result<Option<Output>, Defect> {
        if let Some(defect) = &self.defect {
            return Err(defect.clone());
        }
        if !self.has_output() {
            return Ok(None);
        }
        self.known.number += 1;
        let is_commit_due = std::mem::take(&mut self.known.is_due);
        let mut output = Output { number: self.known.number, must_sync: is_commit_due, ..Output::default() };
        self.handoff.take_unstable(&mut self.raft.raft, &mut output, batch);
        if let Some(at) = output.snapshot {
            self.known.members_since = at.index;
            self.lacks_state = false;
        }
        // A commit index alone is not worth a write, because the next leader recovers it. It is included in every other
        // write. A log with a membership change thus records that the previous change is committed, and a restarted
        // replica never campaigns under a configuration that is two changes old.
        self.known.weight_since += output.to_sync.weight;
        if is_commit_due || output.must_sync && !self.may_omit_hard_state() {
            self.write_hard_state(batch);
        }
        if !self.raft.raft.msgs.is_empty() {
            self.take_messages(&mut output);
        }
        for read in std::mem::take(&mut self.raft.raft.read_states) {
            output.reads.extend(read_context(&read.request_ctx));
        }
        self.handoff.take_committed(&self.raft.raft, &mut output)?;
        if self.lacks_state {
            output.committed.clear();
        }
        output.outgoing = self.raft.mut_store().take_outgoing();
        let standing = self.current_standing();
        if standing != self.standing {
            self.standing = standing;
            output.standing = Some(standing);
        }
        Ok(Some(output))
    }

    /// A leader replicates its entries while it syncs them (section 10.2.1 of the Raft thesis). Any other message may be a promise.
    fn take_messages(&mut self, output: &mut Output) {
        let mut messages = std::mem::take(&mut self.raft.raft.msgs);
        messages::drop_superseded_heartbeats(&mut messages);
        assert!(messages.iter().all(is_contiguous), "entries are sent with the place that they follow");
        let is_leader_transfer = |message: &&Message| message.msg_type() == MessageType::MsgTimeoutNow;
        output.transfers_in = messages.iter().find(is_leader_transfer).map(|message| message.term);
        if self.is_leader() || env::sabotage("respond_before_sync") {
            output.messages = messages;
        } else {
            output.after_sync = messages;
        }
    }

    /// True for most appends of a sole voter whose term and vote are written. After a restart it commits its whole log anyway. The
    /// stored commit index only has to be recent enough that a backlog is applied before that election.
    fn may_omit_hard_state(&self) -> bool {
        self.known.weight_since < WEIGHT_PER_COMMIT_INDEX
            && self.standing.role == Role::Leader
            && self.standing == self.current_standing()
            && self.commits_alone(0)
    }

    fn write_hard_state(&mut self, batch: &mut Batch) {
        self.known.weight_since = 0;
        let mut state = self.raft.raft.hard_state();
        if env::sabotage("forget_the_commit_index") {
            state.commit = 0;
        }
        self.raft.mut_store().set_hard_state(&state, batch);
        self.known.written = Some((self.known.number, state.commit));
    }

    /// True if the current membership would survive a crash. If not, the next poll makes it durable.
    pub fn is_membership_durable(&mut self) -> bool {
        let knows = self.known.kept >= self.known.members_since;
        self.known.is_due |= !knows;
        knows
    }

    /// Reports that the batch of this poll and all earlier ones are durable.
    pub fn persisted(&mut self, number: u64) -> Result<(), Defect> {
        if let Some((_, commit)) = self.known.written.take_if(|(written, _)| *written <= number) {
            self.known.kept = self.known.kept.max(commit);
        }
        guarded(|| self.handoff.persisted(&mut self.raft.raft, number))
    }

    /// Reports that another thread writes committed entries to the engine, until the next call of [`Consensus::applied`].
    pub fn begin_applying(&mut self) {
        self.raft.mut_store().is_applying = true;
    }

    pub fn is_applying(&self) -> bool {
        self.raft.store().is_applying
    }

    /// Reports that the entries up to `index` are applied. They are evicted from memory, except for those that
    /// followers will probably need.
    pub fn applied(&mut self, index: u64) -> Result<(), Defect> {
        let raft = &mut self.raft;
        guarded(|| raft.advance_apply_to(index))?;
        let slowest = self.slowest_match().unwrap_or(index);
        let store = self.raft.mut_store();
        store.set_applied(index);
        store.is_applying = false;
        let keep_from = if store.log().cache_bytes() > CACHE_BYTES_MAX { index } else { index.min(slowest) };
        store.log_mut().shrink_cache(keep_from);
        Ok(())
    }

    /// Applies a configuration change. An invalid change, which raft rejects on every replica alike, has no effect.
    pub fn apply_members(&mut self, change: &MemberChange) -> Result<Option<Members>, Defect> {
        let raft = &mut self.raft;
        let Ok(state) = guarded(|| raft.apply_conf_change(&*change.0))? else { return Ok(None) };
        let members = from_conf_state(&state);
        self.raft.mut_store().set_members(members.clone());
        self.known.members_since = self.committed_index();
        // The mutation `leave_at_once` needs a removal that is not durable yet.
        self.known.is_due |= !env::sabotage("leave_at_once");
        // A voter may be elected while its demotion or removal is in the log. Raft would let it keep leading, and confirm reads
        // without a quorum. A removed replica still votes until it is released.
        if !self.raft.raft.promotable() && !env::sabotage("lead_without_a_vote") {
            self.step_down();
        }
        Ok(Some(members))
    }

    /// Truncates the log up to `through`, which must be applied and flushed.
    pub fn truncate_log(&mut self, through: u64, batch: &mut Batch) -> storage::Result<()> {
        assert!(through <= self.raft.raft.raft_log.applied, "only what is applied is cut off");
        self.raft.mut_store().log_mut().truncate_prefix(through, batch)
    }

    /// Returns the log, so that the caller can destroy it.
    pub fn into_log(self) -> RaftLog {
        self.raft.raft.r.raft_log.store.into_log()
    }

    // ---- queries ----

    pub fn standing(&self) -> Standing {
        self.current_standing()
    }

    /// True if raft has accepted a snapshot that no poll has returned yet.
    pub fn holds_snapshot(&self) -> bool {
        self.raft.raft.raft_log.unstable.snapshot.is_some()
    }

    pub fn is_leader(&self) -> bool {
        self.raft.raft.state == StateRole::Leader
    }

    pub fn term(&self) -> u64 {
        self.raft.raft.term
    }

    pub fn first_index(&self) -> u64 {
        self.raft.store().log().first_index()
    }

    pub fn last_index(&self) -> u64 {
        self.raft.raft.raft_log.last_index()
    }

    pub fn committed_index(&self) -> u64 {
        self.raft.raft.raft_log.committed
    }

    /// True if this replica is the only voter.
    pub fn is_sole_voter(&self) -> bool {
        let voters = self.raft.raft.prs().conf().voters().ids();
        voters.len() == 1 && voters.contains(self.raft.raft.id)
    }

    /// True if this leader accepts a command of that size now, and needs no other replica to commit it.
    pub fn commits_alone(&self, bytes: usize) -> bool {
        let raft = &self.raft.raft;
        let has_space = self.handoff.uncommitted_bytes(raft) + bytes <= UNCOMMITTED_BYTES_MAX;
        self.is_sole_voter() && !raft.has_pending_conf() && !self.is_transferring() && has_space
    }

    pub fn is_joint(&self) -> bool {
        !self.raft.raft.prs().conf().to_conf_state().voters_outgoing.is_empty()
    }

    /// True if this replica may campaign and knows of no leader.
    pub fn misses_a_leader(&self) -> bool {
        self.raft.raft.promotable() && self.raft.raft.leader_id == raft::INVALID_ID
    }

    /// True if this replica hears from no leader and cannot campaign. Raft never clears the last leader of such a
    /// replica.
    pub fn is_orphaned_learner(&self) -> bool {
        let raft = &self.raft.raft;
        let is_forsaken = raft.leader_id == raft::INVALID_ID || raft.election_elapsed as u64 > self.election_timeout;
        !raft.promotable() && is_forsaken
    }

    /// True for an append that may be held if a commit does not wait for its receiver.
    pub fn may_defer(&self, message: &Message) -> bool {
        !message.entries.is_empty() && !self.is_transferring() && !self.raft.raft.has_pending_conf()
    }

    /// The count of other voters that a commit waits for.
    pub fn acknowledgements_needed(&self) -> usize {
        self.raft.raft.prs().conf().voters().ids().len() / 2
    }

    /// For a leader: the other voters with their matched indexes.
    pub fn other_voters(&self) -> impl Iterator<Item = (ReplicaId, u64)> {
        let voters = self.followers().filter(|(id, _)| self.raft.raft.prs().conf().voters().contains(id.0));
        voters.map(|(id, progress)| (id, progress.matched))
    }

    /// True during a leader transfer.
    pub fn is_transferring(&self) -> bool {
        self.raft.raft.lead_transferee.is_some()
    }

    /// True if this leader may have a change of the members in its log that it has not applied.
    pub fn has_unapplied_members(&self) -> bool {
        self.raft.raft.has_pending_conf()
    }

    pub fn is_member(&self, replica: ReplicaId) -> bool {
        self.raft.raft.prs().get(replica.0).is_some()
    }

    /// For a leader: the matched index of each other replica, and whether it responded recently.
    pub fn peers(&self) -> BTreeMap<ReplicaId, Peer> {
        let peer = |progress: &raft::Progress| Peer {
            matched: progress.matched,
            is_active: progress.recent_active,
            needs_snapshot: progress.state == raft::ProgressState::Snapshot,
        };
        self.followers().map(|(id, progress)| (id, peer(progress))).collect()
    }

    /// Empty unless this replica leads.
    fn followers(&self) -> impl Iterator<Item = (ReplicaId, &raft::Progress)> {
        let others = self.raft.raft.prs().iter().filter(|(id, _)| self.is_leader() && **id != self.raft.raft.id);
        others.map(|(id, progress)| (ReplicaId(*id), progress))
    }

    fn slowest_match(&self) -> Option<u64> {
        self.followers().filter(|(_, progress)| progress.recent_active).map(|(_, progress)| progress.matched).min()
    }

    fn current_standing(&self) -> Standing {
        let raft = &self.raft.raft;
        let role = match raft.state {
            StateRole::Follower => Role::Follower,
            StateRole::Candidate | StateRole::PreCandidate => Role::Candidate,
            StateRole::Leader => Role::Leader,
        };
        let leader = (raft.leader_id != raft::INVALID_ID).then_some(ReplicaId(raft.leader_id));
        Standing { role, term: raft.term, leader }
    }

    fn draw_timeout(&mut self, draw: RandomBelow<'_>) {
        self.election_timeout = self.timing.election_ticks + draw(self.timing.election_ticks);
    }
}

/// Starts the log of a range that has an initial state. An earlier vote is preserved.
pub fn begin_log(log: &mut RaftLog, batch: &mut Batch) {
    let before = log.hard_state().cloned().and_then(|bytes| decode_hard_state(bytes).ok()).unwrap_or_default();
    let vote = if before.term >= INITIAL_TERM { before.vote } else { raft::INVALID_ID };
    let state = HardState { term: before.term.max(INITIAL_TERM), vote, commit: INITIAL_INDEX };
    log.reset(INITIAL_INDEX, INITIAL_TERM, batch);
    log.set_hard_state(encode_hard_state(&state), batch);
}

/// Marks the whole log as committed. Only for offline recovery, when no other replica is left.
pub fn commit_all(log: &mut RaftLog, batch: &mut Batch) -> storage::Result<()> {
    let (before, last) = (hard_state(log)?, log.last_index());
    let term = before.term.max(log.term(last)?.unwrap_or_default());
    log.set_hard_state(encode_hard_state(&HardState { term, commit: last, ..before }), batch);
    Ok(())
}

/// Starts the log of a replica that becomes the sole voter: after the last applied entry, in a term above any that it
/// has seen.
pub fn begin_alone(log: &mut RaftLog, index: u64, term: u64, batch: &mut Batch) -> storage::Result<()> {
    let state = HardState { term: hard_state(log)?.term.max(term) + 1, vote: raft::INVALID_ID, commit: index };
    log.reset(index, term, batch);
    log.set_hard_state(encode_hard_state(&state), batch);
    Ok(())
}

fn hard_state(log: &RaftLog) -> storage::Result<HardState> {
    Ok(log.hard_state().cloned().map(decode_hard_state).transpose()?.unwrap_or_default())
}

/// Bytes of applied log kept in memory for followers that are a little behind.
const CACHE_BYTES_MAX: usize = 4 << 20;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Peer {
    pub matched: u64,
    pub is_active: bool,
    pub needs_snapshot: bool,
}

impl MemberStep {
    fn to_raft(self) -> ConfChangeSingle {
        let (kind, id) = match self {
            MemberStep::AddVoter(id) => (ConfChangeType::AddNode, id),
            MemberStep::AddLearner(id) => (ConfChangeType::AddLearnerNode, id),
            MemberStep::Remove(id) => (ConfChangeType::RemoveNode, id),
        };
        let mut single = ConfChangeSingle { node_id: id.0, ..ConfChangeSingle::default() };
        single.set_change_type(kind);
        single
    }
}

/// True if the entries of an append follow its index without a gap.
fn is_contiguous(message: &Message) -> bool {
    let follows = |(place, entry): (usize, &raft::prelude::Entry)| entry.index == message.index + 1 + place as u64;
    !is_append(message) || message.entries.iter().enumerate().all(follows)
}

pub fn vote_is_requested(message: &Message) -> bool {
    matches!(message.msg_type(), MessageType::MsgRequestVote | MessageType::MsgRequestPreVote)
}

pub fn is_append(message: &Message) -> bool {
    message.msg_type() == MessageType::MsgAppend
}

pub fn is_acknowledgement(message: &Message) -> bool {
    message.msg_type() == MessageType::MsgAppendResponse
}

pub fn is_from_a_leader(message: &Message) -> bool {
    matches!(message.msg_type(), MessageType::MsgHeartbeat | MessageType::MsgAppend | MessageType::MsgSnapshot)
}

/// True if the message is only a follower's acknowledgement.
pub fn is_answer(message: &Message) -> bool {
    matches!(message.msg_type(), MessageType::MsgHeartbeatResponse | MessageType::MsgAppendResponse)
}

/// The index up to which the message acknowledges appended entries, if it does.
pub fn acknowledged_index(message: &Message) -> Option<u64> {
    (message.msg_type() == MessageType::MsgAppendResponse && !message.reject).then_some(message.index)
}

fn read_context(context: &[u8]) -> Option<u64> {
    context.try_into().ok().map(u64::from_be_bytes)
}

/// Turns a panic of raft into a defect, which stops this replica instead of the node.
fn guarded<T>(call: impl FnOnce() -> T) -> Result<T, Defect> {
    catch_unwind(AssertUnwindSafe(call)).map_err(|panic| {
        let text = panic
            .downcast_ref::<String>()
            .cloned()
            .or_else(|| panic.downcast_ref::<&str>().map(|text| (*text).to_owned()));
        Defect::Impossible(text.unwrap_or_else(|| "raft panicked".to_owned()))
    })
}

#[cfg(test)]
mod tests;
