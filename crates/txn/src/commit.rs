//! # Commit
//!
//! ```text
//! nothing written                     no message (locks that were taken are validated and given up)
//! all keys in one range               one request: final versions, no intents, no record      one_range.rs
//! several ranges                      prewrites in parallel, then the record, then the client  several.rs
//!                                     is told, then the intents are resolved in the background
//! much, into places of its own        transactions of their own, before any of the above       ahead.rs
//! ```
//!
//! Whatever the way, a commit tries a number until a range refuses it for a reason that cannot go away
//! ([`KvError::Pushed`], [`KvError::WriteTooOld`]), then fetches a fresh one, makes sure that everything the
//! transaction used holds there too, and tries again. Where that takes so long that each number is old when it arrives, the order is
//! turned round: intents first, which keep readers away, and the refresh behind them (several.rs).
//!
//! ## When may a failure be told?
//!
//! Once the first message is out, only when it is true for ever (rule 3). A number that was refused for good is dead
//! by itself. In every other case the transaction is killed first: at its record, or for one range by fencing a key
//! (rule 1). If it turns out that it cannot be killed because it is committed, the client is told so.
//!
//! Dropping the future of a commit does not stop it: what is in doubt is then decided in the background.

use std::sync::Arc;

use bytes::Bytes;
use env::buggify;
use keyspace::{Key, Span, Timestamp};
use parking_lot::Mutex;
use rpc::KvError;
use rpc::range::{CommitRequest, LockTableId, LockedKey, Mutation, RangeBody, RangeReply, Writes};

use crate::buffer::{Batch, Write};
use crate::route::{Route, Shardable};
use crate::transaction::{Core, Phase};
use crate::{Isolation, Stamp, TxnError, TxnResult, release};

mod ahead;
mod one_range;
mod several;

pub(crate) use several::{Written, record};

/// Numbers in a row with which a commit gets no further, before it gives up.
const REFUSALS_MAX: u32 = 16;

/// Numbers that a commit tries in one round each, before it takes two.
const HOPEFUL_ATTEMPTS: u32 = 3;

/// What goes into one request at most, so that its log entry stays below [`env::Knobs::entry_bytes_max`].
const REQUEST_BYTES_MAX: usize = 512 << 10;

pub(crate) async fn commit(core: &Arc<Core>) -> TxnResult<Timestamp> {
    let mut commit = {
        let mut state = core.state.lock();
        state.phase = Phase::Committing;
        if let Some(version_key) = state.catalog_change.clone() {
            let write = Write { value: Some(Bytes::new()), changes_key: false, must_be_absent: false };
            state.put(version_key, write, None)?;
        }
        Commit {
            core,
            stamp: state.stamp,
            snapshot: state.stamp.at.max(state.nested_timestamp),
            is_behind: false,
            attempt: 0,
            refusals: 0,
            request_bytes: if buggify!(&core.client.env, "one_key_fills_a_request", 0.1) {
                0
            } else {
                REQUEST_BYTES_MAX
            },
            was_pushed: false,
            version_key: state.catalog_change.clone(),
            doubt: Mutex::new(None),
            applied_in: None,
            dealt_with: Vec::new(),
        }
    };
    let outcome = commit.run().await;
    if outcome.is_err() && commit.was_pushed {
        commit.note_where_refused();
    }
    let wrote = !core.state.lock().buffer.is_empty();
    let has_locks = commit.settle(&outcome);
    if has_locks && !wrote {
        // Who asks with NOWAIT after the answer must find the rows free. (Locks of writes go with their intents.)
        release::all(core).await;
    } else if has_locks {
        release::all_in_background(core);
    }
    outcome
}

/// A commit under way.
struct Commit<'a> {
    core: &'a Arc<Core>,
    /// The number that is tried now.
    stamp: Stamp,
    /// See [`Writes::snapshot`].
    snapshot: Timestamp,
    /// The number has moved, and what was read or locked is not known to hold there yet: nothing may be staged or decided.
    is_behind: bool,
    /// Rounds of writes or validations so far; see [`Writes::attempt`].
    attempt: u32,
    /// Of numbers, since a range has last taken an intent that stays.
    refusals: u32,
    /// What goes into one request.
    request_bytes: usize,
    /// A range that refuses a number because of a read keeps others waiting for a while, for the sake of who comes back.
    was_pushed: bool,
    version_key: Option<Key>,
    /// Set while a message is out whose effect is not known, or intents lie about.
    doubt: Mutex<Option<several::Doubt>>,
    /// The range in which everything was applied at once; the transaction's locks there went with it.
    applied_in: Option<Arc<Route>>,
    /// What is buffered in here is written already, or need not be; in key order.
    dealt_with: Vec<Span>,
}

impl Commit<'_> {
    async fn run(&mut self) -> TxnResult<Timestamp> {
        let metrics = &self.core.client.metrics;
        if self.core.state.lock().buffer.is_empty() {
            self.validate_locks().await?;
            metrics.commits_read_only.inc();
            return Ok(self.stamp.at);
        }
        self.write_ahead().await?;
        if self.must_move_first() {
            self.move_on(None).await?;
        }
        let (mutations, rest) = self.batch(&Key::MIN)?;
        assert!(!mutations.is_empty(), "the buffer is not empty");
        let anchor = mutations[0].key.clone();
        if rest.is_none()
            && let Some(at) = self.in_one_range(mutations).await?
        {
            metrics.commits_one_range.inc();
            return Ok(at);
        }
        self.over_several_ranges(anchor).await
    }

    /// After the outcome is known: are there locks that no write has taken along?
    fn settle(&mut self, outcome: &TxnResult<Timestamp>) -> bool {
        let has_locks = {
            let mut state = self.core.state.lock();
            state.phase = Phase::Over;
            match &self.applied_in {
                Some(range) => !state.locks.touches_only(range.span()),
                None => !state.locks.is_empty(),
            }
        };
        match outcome {
            Ok(_) => {}
            Err(TxnError::OutcomeUnknown { .. }) => {
                self.core.client.metrics.outcomes_unknown.inc();
            }
            Err(_) => {
                self.core.client.metrics.serialization_failures.inc();
            }
        }
        has_locks
    }

    /// Those ranges are told that the transaction is over, together with the ones that have locks of it.
    fn note_where_refused(&self) {
        let Ok((mutations, _)) = self.batch(&Key::MIN) else { return };
        let mut state = self.core.state.lock();
        mutations.into_iter().for_each(|mutation| state.locks.ask(Span::point(mutation.key)));
    }

    // ---- numbers ----

    /// Will the number of the last statement not do?
    fn must_move_first(&self) -> bool {
        let state = self.core.state.lock();
        let is_below = state.commit_floor > self.stamp.at && !env::sabotage("commit_below_what_was_seen");
        self.version_key.is_some() || is_below || !state.pins.is_empty()
    }

    /// Is the next number worth a try in one round?
    fn is_hopeful(&self) -> bool {
        self.attempt < HOPEFUL_ATTEMPTS && !buggify!(&self.core.client.env, "no_hope_for_the_next_number", 0.4)
    }

    /// Fetches the next number to try, and makes what was read hold there. `refused`: what became of the last one.
    async fn move_on(&mut self, refused: Option<KvError>) -> TxnResult<()> {
        self.take_number(refused).await?;
        if env::sabotage("refresh_after_staging") {
            self.is_behind = false;
            return Ok(());
        }
        self.catch_up().await
    }

    /// Fetches the next number to try, and no more: [`Commit::catch_up`] is due before the decision.
    async fn take_number(&mut self, refused: Option<KvError>) -> TxnResult<()> {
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
        self.stamp = self.core.fresh_stamp().await?;
        self.is_behind = true;
        let may_write_over = match self.core.isolation {
            // If it was read, the refresh fails.
            Isolation::Serializable => true,
            // What is written unread may be written over anything; what was locked is validated.
            Isolation::ReadCommitted => matches!(refused, Some(KvError::WriteTooOld { .. })),
            Isolation::RepeatableRead => false,
        };
        if may_write_over {
            self.snapshot = self.stamp.at;
        }
        Ok(())
    }

    /// Makes sure that what was read holds at the number that is tried now.
    async fn catch_up(&mut self) -> TxnResult<()> {
        self.core.refresh(self.stamp.at).await?;
        if self.core.isolation == Isolation::Serializable {
            self.core.state.lock().stamp = self.stamp;
        }
        self.is_behind = false;
        Ok(())
    }

    /// Does the level allow to go on after this refusal?
    fn may_move_past(&self, refused: &KvError) -> TxnResult<()> {
        let metrics = &self.core.client.metrics;
        match refused {
            KvError::Pushed { .. } => metrics.retries_pushed.inc(),
            _ => metrics.retries_newer_version.inc(),
        };
        let KvError::WriteTooOld { key, by, .. } = refused else { return Ok(()) };
        match self.core.isolation {
            Isolation::Serializable => Ok(()),
            Isolation::ReadCommitted if !self.core.state.lock().locks.holds(key) => Ok(()),
            Isolation::ReadCommitted => Err(KvError::LockLost { key: key.clone(), by: *by }.into()),
            Isolation::RepeatableRead => Err(refused.clone().into()),
        }
    }

    // ---- what is sent ----

    /// The newest write of each key from `from` on, as much as fits into a request, and where to go on.
    fn batch(&self, from: &Key) -> TxnResult<(Vec<Mutation>, Option<Key>)> {
        let state = self.core.state.lock();
        let is_repeatable_read = self.core.isolation == Isolation::RepeatableRead;
        let changes_key = self.version_key.as_ref().map(|_| keyspace::catalog_changes_key());
        let mutation = |key: Key, write: Write| {
            let is_version = self.version_key.as_ref() == Some(&key);
            let value = if is_version { Some(self.version()) } else { write.value };
            let (lock_table, seen) = state.locks.table_of(&key).unzip();
            let seen = match state.locks.seen_now(&key) {
                // Blind writes: concurrent catalog changes conflict on their descriptors, not here (rule 33).
                _ if is_version || changes_key.as_ref() == Some(&key) => Some(Timestamp::MAX),
                Some(seen) => Some(seen),
                // First committer wins: what is newer than the snapshot is not written over, whoever has it locked.
                None => seen.map(|seen| if is_repeatable_read { seen.min(self.snapshot) } else { seen }),
            };
            Mutation {
                key,
                value,
                changes_key: write.changes_key,
                must_be_absent: write.must_be_absent,
                lock_table: lock_table.unwrap_or(LockTableId::NONE),
                seen,
            }
        };
        let mut batch = Batch::new(self.request_bytes);
        let mut from = from;
        for done in self.dealt_with.iter().filter(|done| done.end > *from) {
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

    /// The value of the version key: the commit number.
    fn version(&self) -> Bytes {
        self.stamp.at.0.to_be_bytes().to_vec().into()
    }

    /// The locks to validate, in key order. Keys that are written are left out where the write says in which table its lock is, or
    /// the snapshot vouches for them: only READ COMMITTED grants locks at numbers older than that.
    fn locked(&self) -> TxnResult<Vec<LockedKey>> {
        let state = self.core.state.lock();
        let mut locked = Vec::new();
        for lock in state.locks.counting() {
            let is_older = self.core.isolation == Isolation::ReadCommitted && lock.seen < self.snapshot;
            let is_vouched_for = lock.lock_table != LockTableId::NONE || !is_older;
            if !is_vouched_for || !state.buffer.writes(&lock.key)? {
                locked.push(lock);
            }
        }
        Ok(locked)
    }

    fn writes(&self, mutations: Vec<Mutation>, locked: Vec<LockedKey>) -> Writes {
        Writes {
            txn: self.core.id,
            at: self.stamp.at,
            snapshot: self.snapshot,
            mutations,
            locked,
            attempt: self.attempt,
        }
    }

    /// Nothing was written: the locks must have been held to this point all the same.
    async fn validate_locks(&mut self) -> TxnResult<()> {
        let locked = self.locked()?;
        if locked.is_empty() {
            return Ok(());
        }
        if self.must_move_first() {
            self.move_on(None).await?;
        }
        self.core.client.metrics.commit_rounds.inc();
        let request = |locked: &[LockedKey]| {
            RangeBody::CommitOneRange(CommitRequest { writes: self.writes(Vec::new(), locked.to_vec()) })
        };
        let router = &self.core.client.router;
        // Nothing is applied, so the locks stay where they are until `settle` gives them up.
        for (_, answer) in router.scatter(locked, request).await {
            match answer? {
                RangeReply::Committed { .. } => {}
                other => return Err(crate::read::unexpected(&other)),
            }
        }
        Ok(())
    }
}

impl Shardable for LockedKey {
    fn start(&self) -> &Key {
        &self.key
    }

    fn cut(self, _end: &Key) -> (LockedKey, Option<LockedKey>) {
        (self, None)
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
    /// The future of the commit was dropped before it was decided: it is decided in the background.
    fn drop(&mut self) {
        if let Some(doubt) = self.doubt.get_mut().take() {
            doubt.decide_in_background(self.core);
        }
        if self.was_pushed && self.core.state.lock().phase == Phase::Committing {
            self.note_where_refused();
        }
        let mut state = self.core.state.lock();
        if state.phase == Phase::Committing {
            state.phase = Phase::Over;
            drop(state);
            release::all_in_background(self.core);
        }
    }
}
