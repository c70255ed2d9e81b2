//! The commit protocol.
//!
//! ```text
//!   no writes                  no log entry; locks are validated and released               locks.rs
//!   one range, or several      one request: final versions, no intents, no record           one_phase.rs
//!   that only this node has
//!   several ranges             parallel prewrites, the record, the acknowledgement,         several.rs
//!                              and then intent resolution in the background
//!   large owned spans          separate transactions, before any of the above               ahead.rs
//!   PREPARE TRANSACTION        durable locks and prewrites; a client decides later          prepare.rs
//! ```
//!
//! A commit tries one timestamp until a range rejects it permanently ([`KvError::Pushed`], [`KvError::WriteTooOld`]).
//! It then fetches a fresh timestamp, refreshes its reads and retries. If that is so slow that each new timestamp is
//! pushed again, the order is reversed: intents are written first and block readers, and the refresh follows
//! (several.rs).
//!
//! ## An example
//!
//! T began at 10. It has read C, and its buffer holds writes of A and B, which are in different ranges. A is the anchor. Another
//! transaction has read B at 15.
//!
//! ```text
//!   gateway                      range of A                          range of B
//!   1. prewrite at 10       ──►  intent A@10, Staging{10, [A, B]}    Pushed: B was read at 15
//!   2. fetch 20; refresh C
//!   3. prewrite at 20       ──►  intent A@20, Staging{20, [A, B]}    intent B@20
//!   4. respond to the client
//!   5. commit the record    ──►  Committed at 20, version A@20
//!   6. resolve              ──►                                      version B@20
//! ```
//!
//! B@10 would change what the reader at 15 has seen, so T must move. It may do so only if C has no version in (10, 20], and
//! otherwise fails with 40001. T is committed at the end of step 3, when the record and all intents that it lists have the same
//! timestamp. Without the reader that would have been the end of step 1.
//!
//! If the gateway dies, the next reader of A finds the intent, waits until the record has expired, and checks B. After step 3 it
//! finds B@20, and commits the record. Before that it finds nothing, fences B against a delayed prewrite, and aborts the record.
//!
//! ## When a failure may be reported
//!
//! After the first request is sent, a failure is reported only when it is final (rule 3). A permanently rejected
//! timestamp is final by itself. Otherwise the coordinator first aborts the transaction: at its record, or in one range
//! by fencing a key (rule 1). If that shows that it has committed, the client is told so.
//!
//! Dropping the future does not stop a commit. An undecided transaction is then decided in the background.

use std::sync::Arc;

use bytes::Bytes;
use env::sync::Mutex;
use env::{BoxFuture, FastPath, buggify};
use keyspace::{Key, Span, Timestamp};
use rpc::KvError;
use rpc::range::{LockTableId, LockedKey, Mutation, Writes};
use smallvec::SmallVec;

use self::undecided::Undecided;
use crate::buffer::{Batch, Write};
use crate::lock::release;
use crate::route::touched_ranges::TouchedRanges;
use crate::route::{Route, Shardable};
use crate::state::{Core, Phase};
use crate::{CatalogTimestamp, Conflict, Isolation, TxnError, TxnResult};

mod ahead;
mod anchor;
mod announce;
mod copies;
pub(crate) mod footprint;
mod locks;
mod one_phase;
mod placement;
mod prepare;
pub(crate) mod resolve;
mod runs;
mod several;
mod undecided;

/// The most consecutive timestamps that may be rejected without progress before the commit fails.
const REFUSALS_MAX: u32 = 16;

/// The attempts that a commit makes in one round each, before it switches to two rounds.
const ONE_ROUND_ATTEMPTS: u32 = 3;

/// The size limit of one request, which keeps its log entry below [`env::Knobs::entry_bytes_max`].
const REQUEST_BYTES_MAX: usize = 512 << 10;

/// The limits of a small commit over several ranges, whose entries wait for others and are not subject to admission control.
const SMALL_KEYS_MAX: usize = 128;
const SMALL_BYTES_MAX: usize = 32 << 10;

/// Commits a transaction that has neither writes nor locks, which takes no request. Returns `None` for any other.
pub(crate) fn without_effects(core: &Core) -> Option<Timestamp> {
    let mut state = core.state.lock();
    if state.observations.is_some() {
        return None;
    }
    // A speculative transaction has ended with its validation.
    if state.phase == Phase::Over {
        return Some(state.timestamps.read().at);
    }
    if !state.buffer.is_empty() || !state.locks.is_empty() || state.schema.is_changed() {
        return None;
    }
    core.check_invariants(&state);
    state.phase = Phase::Over;
    core.client.metrics.commits_read_only.inc();
    Some(state.timestamps.read().at)
}

pub(crate) fn commit(core: &Arc<Core>) -> BoxFuture<'_, TxnResult<Timestamp>> {
    Box::pin(async move {
        let mut commit = Commit::begin(core, false)?;
        let outcome = commit.run().await;
        if outcome.is_err() && commit.was_pushed {
            commit.note_pushing_ranges();
        }
        let has_locks = commit.settle(&outcome);
        if has_locks && core.state.lock().buffer.is_empty() {
            // A NOWAIT request that follows the response must find the rows unlocked. Locks of written keys are released
            // with their intents.
            release::all(core).await;
        } else if has_locks {
            release::all_in_background(core);
        }
        outcome
    })
}

/// A commit in progress.
struct Commit<'a> {
    core: &'a Arc<Core>,
    /// The commit timestamp of the current attempt.
    timestamp: CatalogTimestamp,
    /// See [`Writes::snapshot`].
    snapshot: Timestamp,
    /// True if reads and locks are not yet validated at the current timestamp. The transaction must not be staged or
    /// committed then.
    is_behind: bool,
    /// Rounds of writes or validations so far; see [`Writes::attempt`].
    attempt: u32,
    /// The timestamps that were rejected since a range last accepted an intent.
    refusals: u32,
    /// The size limit of one request.
    request_bytes: usize,
    /// True if the first request has only one key, so that the others can go into sorted runs.
    is_eager: bool,
    /// True if a range has pushed our commit timestamp. It then briefly blocks new readers so that our retry can
    /// succeed.
    was_pushed: bool,
    version_key: Option<Key>,
    /// True if an earlier attempt has left an intent on the version key.
    has_version_intent: bool,
    /// True for PREPARE TRANSACTION, which stops before the decision.
    prepares: bool,
    /// False if the record must not list the written keys (rule 77), and for PREPARE TRANSACTION.
    may_stage: bool,
    /// True for a commit over several ranges whose resolution may be deferred (rule 61).
    is_small: bool,
    /// Set while a request with an unknown outcome is outstanding, or intents may exist.
    undecided: Mutex<Option<Undecided>>,
    /// The ranges in which a commit without intents has written, and thereby released the transaction's locks.
    applied_in: SmallVec<[Arc<Route>; 1]>,
    /// Spans whose buffered writes were written ahead or are not needed, in key order.
    skipped_spans: Vec<Span>,
    /// The ranges that have accepted writes or validated locks.
    touched: Mutex<TouchedRanges>,
}

impl<'a> Commit<'a> {
    fn begin(core: &'a Arc<Core>, prepares: bool) -> TxnResult<Commit<'a>> {
        let mut state = core.state.lock();
        if state.observations.is_some() {
            return Err(TxnError::serialization(Conflict::Outdated, None, None));
        }
        state.buffer.sort_backlog()?;
        core.check_invariants(&state);
        state.phase = Phase::Committing;
        let version_key = state.schema.version_key.clone().filter(|_| !prepares);
        if let Some(version_key) = version_key.clone() {
            let write = Write { value: Some(Bytes::new()), changes_key: false, must_be_absent: false };
            state.put(version_key, write, None)?;
        }
        Ok(Commit {
            core,
            timestamp: state.timestamps.read(),
            snapshot: state.timestamps.newest_read(),
            is_behind: false,
            attempt: 0,
            refusals: 0,
            request_bytes: if buggify!(&core.client.env, "one_key_fills_a_request", 0.1) {
                0
            } else {
                REQUEST_BYTES_MAX
            },
            is_eager: core.fast_paths.are_eager() || state.inserts.prefers_runs,
            was_pushed: false,
            version_key,
            has_version_intent: false,
            prepares,
            may_stage: !prepares,
            is_small: false,
            undecided: Mutex::new(None),
            applied_in: SmallVec::new(),
            skipped_spans: Vec::new(),
            touched: Mutex::default(),
        })
    }

    async fn run(&mut self) -> TxnResult<Timestamp> {
        let (has_writes, owns_spans, positions) = {
            let state = self.core.state.lock();
            (!state.buffer.is_empty(), !state.owned.is_empty(), state.counters.positions)
        };
        if !has_writes {
            Box::pin(self.validate_locks()).await?;
            self.core.client.metrics.commits_read_only.inc();
            return Ok(self.timestamp.at);
        }
        self.within_deadline(self.timestamp)?;
        self.core.confirm_lease().await?;
        if owns_spans {
            self.write_ahead().await?;
        }
        let needs_space = positions >= Timestamp::SPACING as usize;
        if needs_space {
            self.core.client.oracle.skip(positions + Timestamp::IDLE_SPACING as usize).await?;
        }
        if needs_space || self.must_move_first() {
            self.move_on(None).await?;
        }
        if let Some(anchor) = self.unconstrained_anchor()? {
            self.may_stage = false;
            return self.over_several_ranges(anchor).await;
        }
        let (mut mutations, rest) = self.batch(&Key::MIN)?;
        assert!(!mutations.is_empty(), "the buffer is not empty");
        if rest.is_none()
            && self.core.fast_paths.is_enabled(FastPath::OnePhaseCommit)
            && let Some(at) = self.in_one_phase(&mut mutations).await?
        {
            self.core.fast_paths.count(FastPath::OnePhaseCommit);
            self.note_own_commit(&mutations);
            return Ok(at);
        }
        let anchor = self.short_anchor(mutations[0].key.clone()).await?;
        self.is_small = rest.is_none() && self.may_defer(&mutations);
        if !self.is_small {
            return self.over_several_ranges(anchor).await;
        }
        let at = self.over_several_ranges(self.best_anchor(&mutations).unwrap_or(anchor)).await?;
        self.note_own_commit(&mutations);
        // The resolution releases these locks, and their waiters hurry it.
        let is_written = |key: &Key| mutations.binary_search_by(|mutation| mutation.key.cmp(key)).is_ok();
        self.core.state.lock().locks.forget_requests(is_written);
        Ok(at)
    }

    fn note_own_commit(&self, mutations: &[Mutation]) {
        self.core.client.note_own_commit(self.core.id, mutations.iter().map(|mutation| mutation.key.clone()));
    }

    /// A schema change is resolved at once, because its intent on the version key concerns every statement (rule 32).
    fn may_defer(&self, mutations: &[Mutation]) -> bool {
        let bytes = |mutation: &Mutation| mutation.key.len() + mutation.value.as_ref().map_or(0, Bytes::len);
        mutations.len() <= SMALL_KEYS_MAX
            && mutations.iter().map(bytes).sum::<usize>() <= SMALL_BYTES_MAX
            && self.version_key.is_none()
            && self.core.fast_paths.take(FastPath::DeferredResolution)
    }

    /// Ends the transaction once the outcome is known. Returns true if it still holds locks that no write has released.
    fn settle(&mut self, outcome: &TxnResult<Timestamp>) -> bool {
        let has_locks = {
            let mut state = self.core.state.lock();
            state.phase = Phase::Over;
            !state.locks.touches_only(self.applied_in.iter().map(|range| range.spans()))
        };
        match outcome {
            Ok(_) => self.core.state.lock().counters.footprint = self.touched.get_mut().footprint(),
            Err(TxnError::OutcomeUnknown { .. }) => {
                self.core.client.metrics.outcomes_unknown.inc();
            }
            Err(_) => {
                self.core.client.metrics.serialization_failures.inc();
            }
        }
        has_locks
    }

    /// Adds the ranges that pushed us to those that get a release request, so that they stop blocking readers.
    fn note_pushing_ranges(&self) {
        let Ok((mutations, _)) = self.batch(&Key::MIN) else { return };
        let mut state = self.core.state.lock();
        mutations.into_iter().for_each(|mutation| state.locks.ask(Span::point(mutation.key)));
    }

    // ---- timestamps ----

    /// True if the read timestamp cannot be the commit timestamp.
    fn must_move_first(&self) -> bool {
        let state = self.core.state.lock();
        let is_below =
            state.timestamps.commit_floor() > self.timestamp.at && !env::sabotage("commit_below_what_was_seen");
        let has_older_copy = state.dependencies.copies.list().iter().any(|copy| copy.read_at < self.timestamp.at);
        self.version_key.is_some() || is_below || has_older_copy || !state.dependencies.pins().is_empty()
    }

    /// Fails if `timestamp` is above the deadline of a forwarded transaction, after which its gateway may run the
    /// statement again.
    fn within_deadline(&self, timestamp: CatalogTimestamp) -> TxnResult<()> {
        match timestamp.at <= self.core.state.lock().timestamps.commit_deadline() {
            true => Ok(()),
            false => Err(KvError::TxnAborted.into()),
        }
    }

    /// True if the next attempt should still use one round.
    fn may_try_one_round(&self) -> bool {
        self.attempt < ONE_ROUND_ATTEMPTS && !buggify!(&self.core.client.env, "commit_takes_two_rounds", 0.4)
    }

    /// Fetches the next commit timestamp and refreshes the reads to it. `refused` is why the previous one was rejected.
    fn move_on(&mut self, refused: Option<KvError>) -> BoxFuture<'_, TxnResult<()>> {
        Box::pin(async move {
            self.fetch_timestamp(refused).await?;
            if env::sabotage("refresh_after_staging") {
                self.is_behind = false;
                return Ok(());
            }
            self.catch_up().await
        })
    }

    /// Only fetches the next commit timestamp. [`Commit::catch_up`] must run before the transaction is committed.
    async fn fetch_timestamp(&mut self, refused: Option<KvError>) -> TxnResult<()> {
        if let Some(refused) = &refused {
            self.was_pushed |= matches!(refused, KvError::Pushed { .. });
            self.may_move_past(refused)?;
            self.refusals += 1;
            if self.refusals >= REFUSALS_MAX {
                return Err(refused.clone().into());
            }
        }
        if self.version_key.is_some() {
            self.core.client.oracle.announce_catalog_change(self.core.id).await?;
        }
        let fresh = self.core.client.fresh().await?;
        // Our intent excludes other catalog changes, so the oracle has named the last one. A read of the version key would find
        // only that intent, and then have to scan the whole catalog.
        let unsettled = fresh.unsettled && !self.has_version_intent;
        self.core.check_schema(CatalogTimestamp { unsettled, ..fresh }).await?;
        self.within_deadline(fresh)?;
        self.core.confirm_lease().await?;
        self.timestamp = fresh;
        self.is_behind = true;
        let may_write_over = match self.core.modes.isolation() {
            // If the overwritten key was read, the refresh fails.
            Isolation::Serializable => true,
            // A blind write may overwrite any version, and locked keys are validated.
            Isolation::ReadCommitted => matches!(refused, Some(KvError::WriteTooOld { .. })),
            Isolation::RepeatableRead => false,
        };
        if may_write_over {
            self.snapshot = self.timestamp.at;
        }
        Ok(())
    }

    /// Refreshes the reads to the current commit timestamp.
    async fn catch_up(&mut self) -> TxnResult<()> {
        self.refresh(self.timestamp.at).await?;
        if self.core.modes.isolation() == Isolation::Serializable {
            self.core.state.lock().timestamps.move_for_commit(self.timestamp);
        }
        self.is_behind = false;
        Ok(())
    }

    /// Fails if the isolation level forbids a retry after this rejection.
    fn may_move_past(&self, refused: &KvError) -> TxnResult<()> {
        let metrics = &self.core.client.metrics;
        match refused {
            KvError::Pushed { .. } => metrics.retries_pushed.inc(),
            _ => metrics.retries_newer_version.inc(),
        };
        let KvError::WriteTooOld { key, by, .. } = refused else { return Ok(()) };
        match self.core.modes.isolation() {
            Isolation::Serializable => Ok(()),
            Isolation::ReadCommitted if !self.core.state.lock().locks.holds(key) => Ok(()),
            Isolation::ReadCommitted => Err(KvError::LockLost { key: key.clone(), by: *by }.into()),
            Isolation::RepeatableRead => Err(refused.clone().into()),
        }
    }

    // ---- what is sent ----

    /// The mutations from `from` on that fit into one request, and the key to resume at.
    fn batch(&self, from: &Key) -> TxnResult<(Vec<Mutation>, Option<Key>)> {
        let state = self.core.state.lock();
        let mut batch = Batch::new(if self.is_eager && *from == Key::MIN { 0 } else { self.request_bytes });
        let is_repeatable_read = self.core.modes.isolation() == Isolation::RepeatableRead;
        let changes_key = self.version_key.as_ref().map(|_| keyspace::catalog_changes_key());
        let mutation = |key: Key, write: Write| {
            let is_version = self.version_key.as_ref() == Some(&key);
            let value = if is_version { Some(self.version()) } else { write.value };
            let lock = state.locks.write_lock(&key);
            let (lock_table, seen) = lock.table.unzip();
            let seen = match lock.seen_latest {
                // Blind writes: concurrent catalog changes conflict on their descriptors, not here (rule 33).
                _ if is_version || changes_key.as_ref() == Some(&key) => Some(Timestamp::MAX),
                Some(seen) => Some(seen),
                None if is_repeatable_read && state.dependencies.is_derived(&key) => {
                    seen.or((!write.must_be_absent).then_some(Timestamp::MAX))
                }
                // First committer wins: a version newer than the snapshot is not overwritten, even under a lock.
                None => seen.map(|seen| if is_repeatable_read { seen.min(self.snapshot) } else { seen }),
            };
            // The row's version and the refresh check all that such a lock has protected (rule 19).
            let may_reacquire = self.core.modes.isolation() == Isolation::Serializable
                && value.is_some()
                && !write.changes_key
                && !write.must_be_absent
                && lock.is_no_key_update;
            Mutation {
                key,
                value,
                changes_key: write.changes_key,
                must_be_absent: write.must_be_absent,
                lock_table: lock_table.filter(|_| !may_reacquire).unwrap_or(LockTableId::NONE),
                seen,
            }
        };
        let mut from = from;
        for done in self.skipped_spans.iter().filter(|done| done.end > *from) {
            let gap = Span::new(from.clone(), done.start.clone());
            if !gap.is_empty()
                && let Some(rest) = state.buffer.fill_batch(&gap, &mut batch, mutation)?
            {
                return Ok((batch.writes, Some(rest)));
            }
            from = &done.end;
        }
        let rest = state.buffer.fill_batch(&Span::new(from.clone(), Key::MAX), &mut batch, mutation)?;
        Ok((batch.writes, rest))
    }

    /// The value of the version key, which is the commit timestamp.
    fn version(&self) -> Bytes {
        self.timestamp.at.0.to_be_bytes().to_vec().into()
    }

    fn writes(&self, mutations: Vec<Mutation>, locked: Vec<LockedKey>) -> Writes {
        Writes {
            txn: self.core.id,
            at: self.timestamp.at,
            snapshot: self.snapshot,
            mutations,
            locked,
            attempt: self.attempt,
        }
    }
}

impl Shardable for Mutation {
    fn start(&self) -> &Key {
        &self.key
    }

    fn cut(self, _end: &Key) -> (Mutation, Option<Mutation>) {
        (self, None)
    }
}

impl Drop for Commit<'_> {
    /// Decides a commit in the background if its future was dropped early.
    fn drop(&mut self) {
        if let Some(undecided) = self.undecided.get_mut().take() {
            undecided.decide_in_background(self.core);
        }
        if self.was_pushed && self.core.state.lock().phase == Phase::Committing {
            self.note_pushing_ranges();
        }
        let mut state = self.core.state.lock();
        if state.phase == Phase::Committing {
            state.phase = Phase::Over;
            drop(state);
            release::all_in_background(self.core);
        }
    }
}
