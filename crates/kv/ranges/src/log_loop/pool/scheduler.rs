//! Decides what each Raft thread does next. It owns the replicas that no thread holds, and their queued inputs.
//!
//! A thread claims ranges in rotation until they have `Knobs::turn_entries` entries of work, and wakes another thread if it
//! leaves any. So the count of busy threads follows the backlog.

use std::collections::VecDeque;
use std::sync::Arc;

use env::probe;
use keyspace::{RangeId, SmallMap};
use rpc::RaftEnvelope;
use tokio::sync::Notify;

use crate::inbox::{PoolMode, SyncLength};
use crate::input::{Input, RaftInput};
use crate::log_loop::apply::{self, ApplyJob};
use crate::log_loop::range_set::{RangeSet, drain};
use crate::log_loop::replicas::Replicas;
use crate::proposal::Proposal;

pub struct Scheduler {
    /// A range is dirty here if it has work of any kind, also while a thread holds it.
    idle: Replicas,
    mailboxes: SmallMap<RangeId, Mailbox>,
    /// The buffer of an emptied mailbox, for the next one.
    spare_inputs: Vec<RaftInput>,
    /// Proposals that need all their ranges in one turn.
    groups: Vec<Vec<Proposal>>,
    jobs: VecDeque<ApplyJob>,
    claimed: RangeSet,
    /// The range at which the next claim begins.
    next_range: RangeId,
    busy_threads: usize,
    allows_jobs: bool,
    /// The threads may apply this much before the log loop must flush.
    flush_after_bytes: u64,
    is_pausing: bool,
    failure: Option<storage::Error>,
    drained: Arc<Notify>,
}

#[derive(Default)]
struct Mailbox {
    inputs: Vec<RaftInput>,
    messages: Vec<RaftEnvelope>,
    has_finished_job: bool,
    must_apply: bool,
}

/// The work that a thread takes from the scheduler besides replicas, and its results.
#[derive(Default)]
pub struct Claim {
    pub inputs: Vec<RaftInput>,
    /// Ranges whose apply job has run.
    pub finished_jobs: Vec<RangeId>,
    pub jobs: Vec<ApplyJob>,
    pub allows_jobs: bool,
    ranges: Vec<RangeId>,
}

pub enum Next {
    /// The thread must do its claim and release it. It wakes another thread first if it `leaves_work`.
    Work {
        leaves_work: bool,
    },
    /// The thread must sync the log, and likewise wakes another first.
    Sync {
        leaves_work: bool,
    },
    Parked,
    End,
}

impl Scheduler {
    pub fn new(idle: Replicas, drained: Arc<Notify>) -> Scheduler {
        Scheduler {
            idle,
            mailboxes: SmallMap::default(),
            spare_inputs: Vec::new(),
            groups: Vec::new(),
            jobs: VecDeque::new(),
            claimed: RangeSet::default(),
            next_range: RangeId(0),
            busy_threads: 0,
            allows_jobs: false,
            flush_after_bytes: 0,
            is_pausing: false,
            failure: None,
            drained,
        }
    }

    // ---- for the Raft threads ----

    /// Fills `claim` with either apply jobs or ranges, whose replicas go to `held`. A thread that `has_worked` just now syncs the
    /// log first, so that turns and syncs alternate.
    pub fn next(&mut self, thread: usize, has_worked: bool, held: &mut Replicas, claim: &mut Claim) -> Next {
        loop {
            let mode = self.idle.shared.inbox.take(&mut claim.inputs);
            if mode == PoolMode::Ended {
                return Next::End;
            }
            let is_running = mode == PoolMode::Running;
            if is_running {
                claim.inputs.drain(..).for_each(|input| self.deliver(input));
                let Replicas { syncs, dirty, .. } = &mut self.idle;
                syncs.visit_synced(|range| dirty.insert(range));
            }
            if is_running
                && has_worked
                && self.jobs.is_empty()
                && let Some(sync) = self.begin_sync()
            {
                return sync;
            }
            if self.admits_thread() && (self.claim_jobs(claim) || is_running && self.claim_ranges(held, claim)) {
                self.busy_threads += 1;
                if self.busy_threads > 1 {
                    probe!("raft_threads_overlapped");
                }
                (held.has_followers, claim.allows_jobs) = (self.idle.has_followers, self.allows_jobs);
                let has_more = !self.jobs.is_empty() || is_running && self.has_claimable_ranges();
                return Next::Work { leaves_work: has_more && self.admits_thread() };
            }
            if is_running && let Some(sync) = self.begin_sync() {
                return sync;
            }
            if self.idle.shared.inbox.park(thread) {
                return Next::Parked;
            }
        }
    }

    pub fn release(&mut self, held: &mut Replicas, claim: &mut Claim) {
        for range in claim.ranges.drain(..) {
            assert!(self.claimed.remove(range), "a thread releases what it has claimed");
        }
        for range in claim.finished_jobs.drain(..) {
            self.mailbox(range).has_finished_job = true;
        }
        self.jobs.extend(claim.jobs.drain(..));
        self.idle.absorb(held);
        self.busy_threads -= 1;
        let is_flush_due = self.idle.flushes.applied_bytes() >= self.flush_after_bytes;
        if (is_flush_due || self.idle.needs_log_loop()) && !self.is_pausing {
            self.pause();
            let _stopped = self.idle.shared.send(Input::Wake);
        }
        if self.is_pausing && self.is_drained() {
            self.drained.notify_one();
        }
    }

    /// Ends the log loop. No further turn begins, since raft may count on entries that were not written.
    pub fn fail(&mut self, error: storage::Error) {
        self.failure.get_or_insert(error.clone());
        self.jobs.clear();
        let _stopped = self.idle.shared.send(Input::Failed(error));
        let _fail_their_senders = self.idle.shared.inbox.switch_to(PoolMode::Ended);
        self.drained.notify_one();
    }

    fn begin_sync(&mut self) -> Option<Next> {
        let length = self.idle.syncs.begin(&self.idle.shared)?;
        self.idle.shared.inbox.begin_sync(length);
        Some(Next::Sync {
            leaves_work: length == SyncLength::Long && self.admits_thread() && self.has_claimable_ranges(),
        })
    }

    /// True if one more thread may claim work.
    fn admits_thread(&self) -> bool {
        self.busy_threads < self.idle.shared.env.knobs().raft_threads
    }

    fn deliver(&mut self, input: RaftInput) {
        match input {
            RaftInput::Propose(Proposal { range, .. })
            | RaftInput::Confirm { range, .. }
            | RaftInput::BroadcastCommit(range) => self.mailbox(range).inputs.push(input),
            RaftInput::ProposeTogether(group) => self.groups.push(group),
            RaftInput::Messages(envelopes) => {
                envelopes.into_iter().for_each(|envelope| self.mailbox(envelope.range).messages.push(envelope));
            }
        }
    }

    fn mailbox(&mut self, range: RangeId) -> &mut Mailbox {
        self.idle.dirty.insert(range);
        let new = || Mailbox { inputs: std::mem::take(&mut self.spare_inputs), ..Mailbox::default() };
        self.mailboxes.get_or_insert_with(range, new)
    }

    /// The most entries in one claim. There is no limit if there is only one thread.
    fn entries_max(&self) -> usize {
        let knobs = self.idle.shared.env.knobs();
        if knobs.raft_threads > 1 { knobs.turn_entries } else { usize::MAX }
    }

    fn claim_jobs(&mut self, claim: &mut Claim) -> bool {
        let mut entries = 0;
        while entries < self.entries_max()
            && let Some(job) = self.jobs.pop_front()
        {
            entries += job.weight;
            claim.jobs.push(job);
        }
        !claim.jobs.is_empty()
    }

    fn claim_ranges(&mut self, held: &mut Replicas, claim: &mut Claim) -> bool {
        let reserved = if self.groups.is_empty() { RangeSet::default() } else { self.claim_groups(held, claim) };
        let mut entries = 0;
        while !self.idle.dirty.is_empty() && entries < self.entries_max() {
            let is_free = |range: &RangeId| !self.claimed.contains(*range) && !reserved.contains(*range);
            let Some(range) = self.idle.dirty.rotation(self.next_range).find(is_free) else { break };
            self.next_range = RangeId(range.0.wrapping_add(1));
            entries += self.claim_range(range, held, claim);
        }
        !claim.ranges.is_empty() || !claim.inputs.is_empty()
    }

    /// Returns the ranges of the groups that wait for another thread. Claiming those could starve the groups.
    fn claim_groups(&mut self, held: &mut Replicas, claim: &mut Claim) -> RangeSet {
        let mut reserved = RangeSet::default();
        for group in std::mem::take(&mut self.groups) {
            let ranges = || group.iter().map(|proposal| proposal.range);
            let is_taken = |range: RangeId| self.claimed.contains(range) || reserved.contains(range);
            if ranges().any(|range| is_taken(range) && !claim.ranges.contains(&range)) {
                reserved.extend(ranges());
                self.groups.push(group);
                continue;
            }
            for range in ranges() {
                if !self.claimed.contains(range) {
                    self.claim_range(range, held, claim);
                }
            }
            claim.inputs.push(RaftInput::ProposeTogether(group));
        }
        reserved
    }

    /// Returns an estimate of the range's work, in entries.
    fn claim_range(&mut self, range: RangeId, held: &mut Replicas, claim: &mut Claim) -> usize {
        assert!(!self.claimed.contains(range), "one thread holds a range at a time");
        self.claimed.insert(range);
        claim.ranges.push(range);
        self.idle.dirty.remove(range);
        let mut mailbox = self.mailboxes.remove(&range).unwrap_or_default();
        let mut entries = mailbox.inputs.len() + mailbox.messages.len();
        if let Some(peer) = self.idle.peers.remove(&range) {
            entries += peer.consensus.last_index().saturating_sub(peer.applied.index) as usize;
            held.peers.insert(peer);
            held.dirty.insert(range);
        } else if !mailbox.messages.is_empty() {
            // The range may be about to be split off, or have been merged.
            let _stopped = self.idle.shared.send(Input::Messages(std::mem::take(&mut mailbox.messages)));
        }
        mailbox.empty_into(range, held, claim);
        self.spare_inputs = mailbox.inputs;
        entries
    }

    fn has_claimable_ranges(&self) -> bool {
        let is_free = |range: &RangeId| !self.claimed.contains(*range);
        self.idle.dirty.iter().any(is_free)
            || self.groups.first().is_some_and(|group| group.iter().all(|proposal| is_free(&proposal.range)))
    }

    // ---- for the log loop ----

    /// Lets no further turn begin. Apply jobs still run.
    pub fn pause(&mut self) {
        self.is_pausing = true;
        self.switch_to(PoolMode::Paused);
    }

    /// Moves all replicas to the log loop, and returns their inputs. `None` until the threads have released them.
    pub fn reclaim(&mut self, replicas: &mut Replicas) -> Option<storage::Result<Vec<RaftInput>>> {
        if !self.is_drained() {
            return None;
        }
        assert!(self.claimed.is_empty(), "only a busy thread holds ranges");
        self.switch_to(PoolMode::Paused);
        replicas.absorb(&mut self.idle);
        if let Some(failure) = &self.failure {
            return Some(Err(failure.clone()));
        }
        let mut all = Claim::default();
        drain(&mut self.mailboxes).for_each(|(range, mut mailbox)| mailbox.empty_into(range, replicas, &mut all));
        all.inputs.extend(self.groups.drain(..).map(RaftInput::ProposeTogether));
        all.finished_jobs.into_iter().for_each(|range| apply::finish_job(replicas, range));
        Some(Ok(all.inputs))
    }

    /// Takes all replicas from the log loop. Returns true if there is work for a thread.
    pub fn resume(&mut self, replicas: &mut Replicas, to_apply: Vec<RangeId>, allows_jobs: bool) -> bool {
        to_apply.into_iter().for_each(|range| self.mailbox(range).must_apply = true);
        self.idle.peers.absorb(&mut replicas.peers);
        self.idle.dirty.absorb(&mut replicas.dirty);
        (self.idle.has_followers, self.allows_jobs, self.is_pausing) = (replicas.has_followers, allows_jobs, false);
        self.flush_after_bytes = replicas.flushes.bytes_until_due(&replicas.shared.env);
        self.switch_to(PoolMode::Running);
        self.has_claimable_ranges() || self.idle.syncs.has_work()
    }

    fn switch_to(&mut self, mode: PoolMode) {
        for input in self.idle.shared.inbox.switch_to(mode) {
            self.deliver(input);
        }
    }

    fn is_drained(&self) -> bool {
        self.busy_threads == 0 && (self.jobs.is_empty() || self.failure.is_some())
    }
}

impl Mailbox {
    fn empty_into(&mut self, range: RangeId, held: &mut Replicas, claim: &mut Claim) {
        held.to_apply.extend(self.must_apply.then_some(range));
        claim.finished_jobs.extend(self.has_finished_job.then_some(range));
        if !self.messages.is_empty() {
            claim.inputs.push(RaftInput::Messages(std::mem::take(&mut self.messages)));
        }
        claim.inputs.append(&mut self.inputs);
    }
}
