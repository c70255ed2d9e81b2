//! The commit of a transaction that spans several ranges or several requests.
//!
//! **Two rounds.** All ranges write intents in parallel (the prewrites). Then the record at the anchor, one of the
//! written keys, becomes Committed, which is the commit point. The client is acknowledged. In the background the intents
//! are resolved and the record is released for garbage collection.
//!
//! **One round** (parallel commit) is for few keys. Locks outside the anchor's range are validated first, which takes no log entry. The anchor's
//! prewrite also writes the record as `Staging { at, keys }`. The transaction is implicitly committed once the record
//! and every listed intent exist at that timestamp. The client is acknowledged, then the record becomes Committed, and
//! only then are the intents resolved (rule 2). A reader that finds an expired Staging record checks the listed
//! intents, fences the missing ones, and decides.
//!
//! **A small commit** takes one log entry in each range, and little more. The entry that commits the record also resolves its own
//! range. That entry, unless the client waits for it, the other resolutions and the record's release are deferred: each rides on a
//! later message and a later entry. A request that meets one of the intents meanwhile hurries them (rules 60 and 61).
//!
//! **A rejected timestamp.** A one-round commit is staged again at the next timestamp, with all its intents. A
//! two-round commit keeps its intents: readers at or above an intent wait for it, so it may be resolved at any later
//! timestamp. Only the rejected and unsent writes are prewritten again. Reads are refreshed and locks validated once,
//! at the final timestamp. A slow commit therefore still makes progress. A one-round commit that is rejected repeatedly
//! continues in this way too.
//!
//! **A distant gateway.** Every timestamp may be pushed before it reaches its range. From the fourth attempt on, ranges therefore
//! write the intents in spite of pushes. The commit then moves to a fresh timestamp, which is above all reads that missed them.
//!
//! **Runs.** After its first request, a large commit prewrites sorted runs (runs.rs). A range never rejects the timestamp of
//! a run. If it reports a push or declines the run, the commit moves to a fresh timestamp once all intents exist.
//!
//! Between the first prewrite and the decision, the coordinator heartbeats the record. A reader that meets an intent
//! and finds the record expired aborts or recovers the transaction there, and a later attempt to commit sees that.
//!
//! Keeping intents matters because eviction from a busy timestamp cache pushes even unread keys within milliseconds.
//! The price is that readers of the written keys wait during the refresh, and a SERIALIZABLE transaction learns of a
//! changed read only after it has written all its intents.

use std::sync::Arc;
use std::time::Duration;

use env::{BoxFuture, FastPath, Mono, buggify, hesitate, moment, probe};
use futures::stream::{FuturesUnordered, StreamExt};
use keyspace::{Key, Timestamp};
use rpc::leader::Backoff;
use rpc::range::{
    LockedKey, Mutation, PrewriteRequest, RangeBody, RangeReply, RecordOp, RunOutcome, StageRecord, TxnState,
};
use rpc::{KvError, KvResult};

use super::Commit;
use super::locks::LockPage;
use super::runs::RunShare;
use super::undecided::Undecided;
use crate::commit::resolve::{Written, record};
use crate::error::unexpected;
use crate::route::{Route, Sent};
use crate::state::Core;
use crate::{Isolation, TxnError, TxnResult};

/// The most concurrent prewrites of one commit. With [`super::REQUEST_BYTES_MAX`] this bounds its memory.
const PARALLEL_MAX: usize = 16;

/// The same limit for runs, which are four times as large.
const PARALLEL_RUNS_MAX: usize = 4;

/// Keys that a Staging record lists at most.
const STAGED_KEYS_MAX: usize = 128;

/// How long a READ COMMITTED commit retries before it yields to an older transaction (rule 10), and the pause between
/// retries. Usually the older one is about to finish. If it waits for this one in turn, both are blocked for this long.
const GIVE_WAY_AFTER: Duration = Duration::from_secs(2);
const RETRY_INTERVAL: Duration = Duration::from_millis(20);

const IN_DOUBT: &str = "a commit over several ranges is in doubt until it is decided";

/// One request's share of the writes.
#[derive(Default)]
pub(super) struct Share {
    pub mutations: Vec<Mutation>,
    pub locked: Vec<LockedKey>,
    stage: Option<StageRecord>,
    /// A share with a run has nothing else.
    run: Option<RunShare>,
}

impl Share {
    /// The route cannot tell, because those of several shares contain a key if its range has changed meanwhile.
    fn writes(&self, key: &Key) -> bool {
        self.mutations.iter().any(|mutation| mutation.key == *key)
    }
}

type Routed = (Arc<Route>, Share, Backoff);

/// The writes that are not prewritten yet.
#[derive(Default)]
struct Work {
    shares: Vec<Routed>,
    /// The shares that are sent only after all others have succeeded.
    after_validation: Vec<Routed>,
    /// The key in the write buffer at which the next batch begins.
    rest: Option<Key>,
    /// The key at which the next page of locks begins.
    locks_rest: Option<Key>,
    /// Batches that were taken from the buffer.
    batches: usize,
    /// True if the anchor's share stages the record, for a commit in one round.
    is_staged: bool,
    /// True if a range accepted intents in the last round.
    made_progress: bool,
    has_runs: bool,
    /// True if a range accepted an intent on the version key.
    wrote_version: bool,
    /// See [`PrewriteRequest::ignores_pushes`].
    ignores_pushes: bool,
    /// True if an intent may be below a read. The commit needs a timestamp that is fetched after all prewrites.
    is_pushed: bool,
}

/// The result of the prewrites at one timestamp.
enum Round {
    Done,
    Committed(Timestamp),
    /// A range rejected the timestamp permanently.
    Refused(KvError),
    Failed(TxnError),
    Aborted,
}

impl Commit<'_> {
    pub(super) fn over_several_ranges(&mut self, anchor: Key) -> BoxFuture<'_, TxnResult<Timestamp>> {
        Box::pin(async move {
            // Transactions that wait for our intents ask all nodes whether we are still open (rule 47).
            self.core.may_lock(&mut self.core.state.lock());
            // A one-range commit may have lost its response before the range was split (rule 7).
            let may_be_committed = self.attempt > 0;
            *self.undecided.get_mut() =
                Some(Undecided { anchor: anchor.clone(), written: Vec::new(), may_be_committed });
            let env = &self.core.client.env;
            let mut heartbeat_due = env.now() + env.knobs().txn_heartbeat;
            let mut kept = None;
            loop {
                let ignores_pushes = self.should_ignore_pushes();
                self.attempt += 1;
                let mut work = match kept.take() {
                    Some(work) => work,
                    None => match self.all_work(&anchor).await {
                        Ok(work) => work,
                        Err(error) => return self.abort(error).await,
                    },
                };
                work.ignores_pushes = ignores_pushes;
                let round = self.round(&anchor, &mut work, &mut heartbeat_due).await;
                self.has_version_intent |= work.wrote_version;
                let heartbeats = Heartbeats::new(self.core, &anchor, &mut heartbeat_due);
                let next = match round {
                    Round::Committed(at) => return Ok(self.is_committed(at)),
                    Round::Done if work.is_staged => {
                        hesitate!(env, "hesitated_before_responding", 0.005);
                        match self.refresh_late().await {
                            Ok(()) => return Ok(self.is_staged()),
                            Err(error) => Err(error),
                        }
                    }
                    Round::Done if work.is_pushed && !env::sabotage("write_under_reads") => {
                        let pushed = KvError::Pushed { key: anchor.clone(), above: self.timestamp.at };
                        heartbeats
                            .beside(self.remaining_work(Work { is_pushed: false, ..work }, pushed))
                            .await
                            .map(Some)
                    }
                    Round::Done if self.is_behind && !env::sabotage("decide_without_catching_up") => {
                        heartbeats.beside(self.last_validations()).await.map(Some)
                    }
                    Round::Done if self.prepares => {
                        self.undecided.get_mut().take();
                        return Ok(self.timestamp.at);
                    }
                    Round::Done => {
                        hesitate!(env, "hesitated_before_the_decision", 0.005);
                        return self.decide().await;
                    }
                    // A range may have rejected it because its session ended, while its record is not aborted yet (rule 3).
                    Round::Aborted => Err(KvError::TxnAborted.into()),
                    Round::Refused(refused) if work.is_staged && self.may_try_one_round() => {
                        self.move_on(Some(refused)).await.map(|()| None)
                    }
                    Round::Refused(refused) => heartbeats.beside(self.remaining_work(work, refused)).await.map(Some),
                    Round::Failed(error) => Err(error),
                };
                match next {
                    Ok(next) => kept = next,
                    Err(failure) => return self.abort(failure).await,
                }
            }
        })
    }

    // ---- prewrites ----

    /// True if the next attempt should write its intents even below reads (rule 11).
    fn should_ignore_pushes(&self) -> bool {
        // After a settled timestamp, the oracle may issue more with the old catalog without checking for an intent (rule 31).
        let may_be_below_oracle = self.version_key.is_some() && !self.timestamp.unsettled;
        self.is_behind && !may_be_below_oracle && (self.has_version_intent || !self.may_try_one_round())
    }

    /// Prewrites `work` at the current timestamp. Rejected shares stay in it.
    async fn round(&self, anchor: &Key, work: &mut Work, heartbeat_due: &mut Mono) -> Round {
        let env = &self.core.client.env;
        let mut heartbeats = Heartbeats::new(self.core, anchor, heartbeat_due);
        if !work.shares.is_empty() || !work.after_validation.is_empty() {
            self.core.client.metrics.commit_rounds.inc();
        }
        let mut open = FuturesUnordered::new();
        let mut refused = None;
        loop {
            while refused.is_none() && open.len() < if work.has_runs { PARALLEL_RUNS_MAX } else { PARALLEL_MAX } {
                if let Some(share) = work.shares.pop() {
                    open.push(self.prewrite(anchor, share, work.ignores_pushes));
                } else if let Some(from) = work.rest.take() {
                    if let Err(error) = self.add_run_or_batch(work, &from, anchor).await {
                        return Round::Failed(error);
                    }
                } else if let Some(from) = work.locks_rest.take() {
                    if let Err(error) = self.add_locks(work, &from).await {
                        return Round::Failed(error);
                    }
                } else {
                    break;
                }
            }
            if open.is_empty() {
                work.shares.append(&mut work.after_validation);
                match refused {
                    Some(refused) => return Round::Refused(refused),
                    None if work.shares.is_empty() => return Round::Done,
                    None => continue,
                }
            }
            let (share, response) = tokio::select! {
                biased;
                response = open.next() => response.expect("prewrites are open"),
                alive = heartbeats.next() => match alive {
                    Ok(()) => {
                        moment!(env, "prewrites_take_long");
                        continue;
                    }
                    Err(KvError::TxnAborted) => return Round::Aborted,
                    Err(error) => return Round::Failed(error.into()),
                },
            };
            if matches!(response, Ok(Sent::Reply(_))) {
                self.touched.lock().add(&self.core.client.router, &share.0);
            }
            match response {
                Ok(Sent::Reply(RangeReply::Prewritten)) => {
                    let mutations = &share.1.mutations;
                    let has_new_intent = mutations.iter().any(|it| !(self.is_version(it) && self.has_version_intent));
                    work.made_progress |= has_new_intent;
                    work.is_pushed |= has_new_intent && work.ignores_pushes;
                    work.wrote_version |= mutations.iter().any(|mutation| self.is_version(mutation));
                    if !open.is_empty() {
                        moment!(env, "some_prewrites_done");
                    }
                }
                Ok(Sent::Reply(RangeReply::RunPrewritten(outcome))) => {
                    if let Err(error) = self.note_run(share.1, outcome, work).await {
                        return Round::Failed(error);
                    }
                }
                Ok(Sent::Reply(RangeReply::Committed { at })) | Err(KvError::TxnCommitted { at }) => {
                    return Round::Committed(at);
                }
                Ok(Sent::Reply(other)) => return Round::Failed(unexpected(&other)),
                Ok(Sent::Rerouted) => {
                    if let Err(error) = self.divide_again(anchor, share, work).await {
                        return Round::Failed(error);
                    }
                }
                Err(KvError::TxnAborted) => return Round::Aborted,
                Err(error @ (KvError::Pushed { .. } | KvError::WriteTooOld { .. })) => {
                    refused = Some(worse(refused, error));
                    work.shares.push(share);
                }
                Err(error) => return Round::Failed(error.into()),
            }
        }
    }

    /// All writes and lock validations, with the Staging record if one round is enough.
    async fn all_work(&self, anchor: &Key) -> TxnResult<Work> {
        let page = if self.is_behind { LockPage::default() } else { self.lock_page(&Key::MIN)? };
        let mut work = Work { locks_rest: page.rest, ..Work::default() };
        self.add_batch(&mut work, &Key::MIN, page.locked).await?;
        let written = || work.shares.iter().flat_map(|(_, share, _)| &share.mutations);
        let is_few =
            (work.rest.is_none() || env::sabotage("stage_a_large_commit")) && written().count() <= STAGED_KEYS_MAX;
        if is_few
            && self.may_stage
            && work.locks_rest.is_none()
            && !self.is_behind
            && self.core.fast_paths.take(FastPath::ParallelCommit)
        {
            let record = StageRecord { keys: written().map(|mutation| mutation.key.clone()).collect() };
            let validations = take_validations(&mut work.shares, anchor);
            work.is_staged = stage(&mut work.shares, anchor, record);
            work.after_validation = std::mem::replace(&mut work.shares, validations);
            if env::sabotage("stage_before_validating") {
                work.shares.append(&mut work.after_validation);
            }
            self.undecided.lock().as_mut().expect(IN_DOUBT).may_be_committed |= work.is_staged;
        }
        Ok(work)
    }

    async fn add_batch(&self, work: &mut Work, from: &Key, locked: Vec<LockedKey>) -> TxnResult<()> {
        let (mutations, rest) = self.batch(from)?;
        let keys = || mutations.iter().map(|mutation| mutation.key.clone()).collect();
        self.note_sent(work.batches, if self.is_small { Written::Few(keys()) } else { Written::of(&mutations) });
        work.shares.extend(self.divide(mutations, locked, Backoff::new()).await?);
        (work.rest, work.batches) = (rest, work.batches + 1);
        Ok(())
    }

    async fn add_locks(&self, work: &mut Work, from: &Key) -> TxnResult<()> {
        let page = self.lock_page(from)?;
        work.shares.extend(self.divide(Vec::new(), page.locked, Backoff::new()).await?);
        work.locks_rest = page.rest;
        Ok(())
    }

    async fn add_run_or_batch(&self, work: &mut Work, from: &Key, anchor: &Key) -> TxnResult<()> {
        let Some((run, rest)) = self.next_run(from, anchor)? else {
            return self.add_batch(work, from, Vec::new()).await;
        };
        self.note_sent(work.batches, Written::Within(run.rows.span()));
        work.shares.extend(self.divide_run(&run, Backoff::new()).await?);
        (work.rest, work.batches, work.has_runs) = (rest, work.batches + 1, true);
        Ok(())
    }

    /// A declined run counts as pushed, because another copy of its request may be accepted.
    async fn note_run(&self, share: Share, outcome: RunOutcome, work: &mut Work) -> TxnResult<()> {
        work.is_pushed |= outcome != RunOutcome::Accepted;
        work.made_progress |= outcome != RunOutcome::Declined;
        if let Some(run) = share.run.filter(|_| outcome == RunOutcome::Declined) {
            for mutations in self.mutations_of(&run)? {
                work.shares.extend(self.divide(mutations, Vec::new(), Backoff::new()).await?);
            }
        }
        Ok(())
    }

    async fn divide_run(&self, run: &RunShare, mut backoff: Backoff) -> TxnResult<Vec<Routed>> {
        let pieces = self.core.client.route_run(run.rows.clone(), &mut backoff).await?;
        let share = |rows| Share { run: Some(run.part(rows)), ..Share::default() };
        Ok(pieces.into_iter().map(|(route, rows)| (route, share(rows), backoff.clone())).collect())
    }

    /// After a rejection: fetches the next timestamp and returns the writes that have no intent yet, without
    /// validations or staging.
    async fn remaining_work(&mut self, mut work: Work, refused: KvError) -> TxnResult<Work> {
        probe!("commit_kept_intents");
        if std::mem::take(&mut work.made_progress) {
            self.refusals = 0;
        }
        self.fetch_timestamp(Some(refused)).await?;
        (work.is_staged, work.locks_rest) = (false, None);
        let changes_key = self.version_key.as_ref().map(|_| keyspace::catalog_changes_key());
        let mut catalog_writes = Vec::new();
        for (_, share, backoff) in &mut work.shares {
            share.mutations.retain(|mutation| !self.is_version(mutation));
            catalog_writes
                .extend(share.mutations.extract_if(.., |mutation| changes_key.as_ref() == Some(&mutation.key)));
            (share.locked, share.stage, *backoff) = (Vec::new(), None, Backoff::new());
        }
        work.shares.retain(|(_, share, _)| !share.mutations.is_empty() || share.run.is_some());
        // The version key's value is the timestamp, so each attempt writes it again.
        if let Some(key) = self.version_key.as_ref().filter(|key| work.rest.as_ref().is_none_or(|rest| *key < rest)) {
            catalog_writes.splice(..0, self.batch(key)?.0.into_iter().take(1));
        }
        // All catalog changes write these two keys. One request locks them in order, where two requests could deadlock with another
        // commit (rule 33).
        if !catalog_writes.is_empty() {
            work.shares.extend(self.divide(catalog_writes, Vec::new(), Backoff::new()).await?);
        }
        Ok(work)
    }

    /// Once all intents exist, refreshes the reads and returns the locks to validate.
    async fn last_validations(&mut self) -> TxnResult<Work> {
        self.catch_up().await?;
        let mut work = Work::default();
        self.add_locks(&mut work, &Key::MIN).await.map(|()| work)
    }

    fn is_version(&self, mutation: &Mutation) -> bool {
        self.version_key.as_ref() == Some(&mutation.key)
    }

    fn note_sent(&self, batch: usize, written: Written) {
        let mut undecided = self.undecided.lock();
        let noted = &mut undecided.as_mut().expect(IN_DOUBT).written;
        if noted.len() <= batch {
            noted.push(written);
        }
    }

    async fn prewrite(&self, anchor: &Key, share: Routed, ignores_pushes: bool) -> (Routed, KvResult<Sent>) {
        let (route, share, mut backoff) = share;
        let client = &self.core.client;
        client.metrics.intents.inc_by(share.mutations.len() as u64);
        let request = || {
            if let Some(run) = &share.run {
                return self.run_request(run, anchor);
            }
            let writes = self.writes(share.mutations.clone(), share.locked.clone());
            let own = share.mutations.first().filter(|_| env::sabotage("an_anchor_in_each_range"));
            let anchor = own.map_or(anchor, |first| &first.key).clone();
            RangeBody::Prewrite(PrewriteRequest { writes, anchor, stage: share.stage.clone(), ignores_pushes })
        };
        let mut gives_way_at = None;
        loop {
            let sent = client.router.send(&route, &mut backoff, request).await;
            let asks_again = self.core.modes.isolation() == Isolation::ReadCommitted
                && matches!(sent, Err(KvError::GaveWay { .. }))
                && client.env.now() < *gives_way_at.get_or_insert(client.env.now() + GIVE_WAY_AFTER);
            if !asks_again {
                return ((route, share, backoff), sent);
            }
            probe!("read_committed_waited_before_abort");
            client.env.sleep(RETRY_INTERVAL).await;
        }
    }

    /// Divides the work into one share per range.
    pub(super) async fn divide(
        &self,
        mutations: Vec<Mutation>,
        locked: Vec<LockedKey>,
        mut backoff: Backoff,
    ) -> TxnResult<Vec<Routed>> {
        let router = &self.core.client.router;
        let mut shares: Vec<(Arc<Route>, Share)> = Vec::new();
        for (route, mutations) in router.divide(mutations, &mut backoff).await.map_err(|(_, error)| error)? {
            shares.push((route, Share { mutations, ..Share::default() }));
        }
        for (route, locked) in router.divide(locked, &mut backoff).await.map_err(|(_, error)| error)? {
            match shares.iter_mut().find(|(other, _)| other.identity() == route.identity()) {
                Some((_, share)) => share.locked.extend(locked),
                None => shares.push((route, Share { locked, ..Share::default() })),
            }
        }
        Ok(shares.into_iter().map(|(route, share)| (route, share, backoff.clone())).collect())
    }

    /// Divides a share again after its range has changed. The record stays with its anchor, or is no longer staged.
    async fn divide_again(&self, anchor: &Key, share: Routed, work: &mut Work) -> TxnResult<()> {
        probe!("prewrite_batch_rerouted");
        let (_, share, backoff) = share;
        let mut shares = match &share.run {
            Some(run) => self.divide_run(run, backoff).await?,
            None => self.divide(share.mutations, share.locked, backoff).await?,
        };
        if let Some(record) = share.stage
            && !stage(&mut shares, anchor, record)
        {
            // A copy that was staged before the split has validated everything, and the commit request finds its
            // timestamp.
            probe!("split_forced_two_rounds");
            work.is_staged = false;
        }
        work.shares.extend(shares);
        Ok(())
    }

    // ---- the decision ----

    /// The second round: commits the record.
    async fn decide(&mut self) -> TxnResult<Timestamp> {
        let undecided = self.undecided.get_mut().as_mut().expect(IN_DOUBT);
        undecided.may_be_committed = true;
        let Core { client, id, .. } = &**self.core;
        let metrics = &client.metrics;
        metrics.commit_rounds.inc();
        match undecided.commit_record(client, *id, (self.timestamp.at, self.attempt), false).await {
            Ok(TxnState::Committed { at }) => {
                metrics.commits_two_rounds.inc();
                Ok(self.is_committed(at))
            }
            Ok(TxnState::Aborted) | Err(KvError::TxnAborted) => Err(self.is_aborted(KvError::TxnAborted.into())),
            Ok(other) => {
                let what = format!("the record of {} is {other:?} after its commit", self.core.id);
                self.abort(TxnError::Corrupt { what }).await
            }
            Err(error) => Err(self.is_unknown(&error)),
        }
    }

    /// Aborts the transaction and returns `failure`, unless it turns out to be committed.
    async fn abort(&mut self, failure: TxnError) -> TxnResult<Timestamp> {
        if env::sabotage("tell_failure_at_once") {
            self.undecided.get_mut().take();
            return Err(failure);
        }
        let undecided = self.undecided.get_mut().as_ref().expect(IN_DOUBT);
        let (anchor, may_be_committed) = (undecided.anchor.clone(), undecided.may_be_committed);
        match record(&self.core.client, self.core.id, &anchor, RecordOp::Abort).await {
            Ok(TxnState::Committed { at }) | Err(KvError::TxnCommitted { at }) => {
                probe!("commit_outcome_read_from_record");
                Ok(self.is_committed(at))
            }
            Ok(TxnState::Aborted) | Err(KvError::TxnAborted) => {
                probe!("commit_aborted_by_another");
                Err(self.is_aborted(failure))
            }
            // No request was sent that could commit it, and none will be.
            Ok(_) | Err(_) if !may_be_committed => {
                self.leave_to_background();
                Err(failure)
            }
            Ok(other) => {
                let what = format!("the record of {} is {other:?} after its abort", self.core.id);
                Err(self.is_unknown(&KvError::Corrupt { what }))
            }
            Err(error) => Err(self.is_unknown(&error)),
        }
    }

    /// A mutation point only: the real protocol refreshes before it stages the record (rule 5).
    async fn refresh_late(&self) -> TxnResult<()> {
        if env::sabotage("refresh_after_staging") { self.core.refresh(self.timestamp.at).await } else { Ok(()) }
    }

    /// Finishes a one-round commit, which is implicitly committed because all listed intents exist.
    fn is_staged(&mut self) -> Timestamp {
        moment!(&self.core.client.env, "staged");
        self.core.client.metrics.commits_one_round.inc();
        if let Some(undecided) = self.undecided.get_mut().take() {
            undecided.commit_in_background(self.core, self.timestamp.at, self.attempt);
        }
        self.timestamp.at
    }

    fn is_committed(&mut self, at: Timestamp) -> Timestamp {
        if let Some(undecided) = self.undecided.get_mut().take() {
            undecided.resolve_in_background(self.core, Some(at));
        }
        at
    }

    fn is_aborted(&mut self, why: TxnError) -> TxnError {
        if let Some(undecided) = self.undecided.get_mut().take() {
            undecided.resolve_in_background(self.core, None);
        }
        why
    }

    fn is_unknown(&mut self, error: &KvError) -> TxnError {
        self.leave_to_background();
        TxnError::OutcomeUnknown { why: error.to_string() }
    }

    fn leave_to_background(&mut self) {
        if let Some(undecided) = self.undecided.get_mut().take() {
            undecided.decide_in_background(self.core);
        }
    }
}

/// Moves the locks outside the anchor's range into shares of their own.
fn take_validations(shares: &mut Vec<Routed>, anchor: &Key) -> Vec<Routed> {
    let mut validations = Vec::new();
    shares.retain_mut(|(route, share, backoff)| {
        if !share.locked.is_empty() && !share.writes(anchor) {
            let locked = std::mem::take(&mut share.locked);
            validations.push((route.clone(), Share { locked, ..Share::default() }, backoff.clone()));
        }
        !share.mutations.is_empty()
    });
    validations
}

/// Adds the Staging record to the anchor's share, unless locks must be validated in other ranges. Recovery cannot see
/// validations, so they must precede the staging command or be part of it (rule 5).
fn stage(shares: &mut [Routed], anchor: &Key, record: StageRecord) -> bool {
    if shares.iter().any(|(_, share, _)| !share.locked.is_empty() && !share.writes(anchor)) {
        return false;
    }
    let at_anchor = shares.iter_mut().find(|(_, share, _)| share.writes(anchor));
    at_anchor.expect("the anchor is among the keys written").1.stage = Some(record);
    true
}

/// Heartbeats the record during the prewrites. It must not outlive the loop that polls it, because a heartbeat to a
/// local leader runs inside it and may hold the record's latch.
pub(super) struct Heartbeats<'a> {
    core: &'a Core,
    anchor: &'a Key,
    /// When the next heartbeat is due. It is shared by all rounds, each of which may be shorter than the interval.
    due: &'a mut Mono,
    /// A pause and a heartbeat, kept across polls.
    heartbeat: Option<env::BoxFuture<'a, KvResult<TxnState>>>,
}

impl<'a> Heartbeats<'a> {
    pub fn new(core: &'a Core, anchor: &'a Key, due: &'a mut Mono) -> Heartbeats<'a> {
        Heartbeats { core, anchor, due, heartbeat: None }
    }

    /// Sends heartbeats until `work` completes.
    pub async fn beside<T>(mut self, work: impl Future<Output = TxnResult<T>>) -> TxnResult<T> {
        let mut work = std::pin::pin!(work);
        loop {
            tokio::select! {
                biased;
                done = &mut work => return done,
                alive = self.next() => alive?,
            }
        }
    }

    /// Sends the next heartbeat when it is due. It is cancel-safe.
    async fn next(&mut self) -> KvResult<()> {
        let (client, txn, anchor, due) = (&self.core.client, self.core.id, self.anchor, *self.due);
        let heartbeat = self.heartbeat.get_or_insert_with(|| {
            Box::pin(async move {
                client.env.sleep(due.since(client.env.now())).await;
                if buggify!(&client.env, "txn_heartbeat_skipped", 0.8) {
                    std::future::pending::<()>().await;
                }
                record(client, txn, anchor, RecordOp::Heartbeat).await
            })
        });
        let state = heartbeat.await;
        (self.heartbeat, *self.due) = (None, client.env.now() + client.env.knobs().txn_heartbeat);
        match state? {
            TxnState::Aborted => Err(KvError::TxnAborted),
            _ => Ok(()),
        }
    }
}

/// The more serious of two rejections: a newer version may fail the transaction, a push never does.
fn worse(a: Option<KvError>, b: KvError) -> KvError {
    match a {
        Some(a @ KvError::WriteTooOld { .. }) => a,
        _ => b,
    }
}
