//! The steps that prewrites and one-phase commits share: becoming the only writer of their keys, and validating the
//! commit timestamp.
//!
//! ```text
//!   lock the keys, settle foreign intents    all waits happen here; a commit in one entry takes no locks on free keys
//!   register the keys as in flight           from now on, readers above the timestamp wait for us
//!   validate versions, locks and the timestamp cache
//!      valid     → propose the command, which keeps the registration until it is applied
//!      rejected  → after a push, the registration stays briefly as a reservation (rule 11)
//! ```

#[cfg(test)]
mod tests;

use std::time::Duration;

use env::{buggify, probe};
use keyspace::{Key, Timestamp, TxnId};
use rpc::range::{LockMode, LockTableId, LockedKey, Mutation, Writes};
use rpc::{KvError, KvResult};
use smallvec::{SmallVec, smallvec};
use storage::{Batch, Snapshot};

use super::lock::BRIEF_WAIT;
use super::recovery::Purpose;
use super::{Evaluation, WaitPolicy, engine_error, recovery};
use crate::replica::in_flight::{InFlightWrite, Waiting};
use crate::replica::locks::{Coverage, OwnLocks, Taken};
use crate::replica::timestamp_cache::Read;

/// How long a rejected writer blocks readers above its bound.
const REFUSED_HOLD: Duration = Duration::from_millis(100);
/// The hold doubles from the third attempt on, at most this many times. A distant gateway needs two round trips to retry.
const HOLD_DOUBLINGS_MAX: u32 = 3;

/// What a writer finds as the newest version of a key.
#[derive(Clone, Copy)]
enum Known {
    /// Its own version, so it has committed.
    Own(Timestamp),
    Newest(Option<mvcc::VersionHead>),
}

/// The state of the lock table when a writer began to lock its keys.
pub struct Cleared {
    revocations: u64,
    /// True if the writer does not hold all its keys.
    is_unlocked: bool,
}

/// The result of registering a write.
pub enum Registration {
    Done(InFlightWrite),
    /// Another write is in flight. The caller must wait for it, and retry.
    Blocked(Waiting),
    /// Locks or intents have changed since the keys were locked. The caller must retry.
    Outdated,
}

impl Evaluation<'_> {
    /// The fast path for a write in one entry: it takes no locks if each key is locked by its transaction or is free. A later
    /// locker checks for in-flight writes, and [`Evaluation::register_write`] detects a lock that is taken in between.
    pub fn try_without_locks(&self, writes: &Writes) -> Option<Cleared> {
        let revocations = self.replica.locks.revocations();
        let coverage = self.replica.locks.coverage(writes.txn, &writes.mutations)?;
        (self.is_clear(writes) && !buggify!(&self.shared.env, "fast_path_declined", 0.3))
            .then_some(Cleared { revocations, is_unlocked: coverage == Coverage::SomeFree })
    }

    /// The count of keys from which one check of their whole span is cheaper, as in a bulk load into an empty span.
    fn many(&self) -> usize {
        if buggify!(&self.shared.env, "few_keys_are_many", 0.3) { 1 } else { MANY_KEYS }
    }

    /// Locks the written keys, and settles foreign intents on them and on the keys to validate. New locks are recorded
    /// in `own`. The result goes to [`Evaluation::register_write`], which checks that it is still valid.
    pub async fn acquire_write_locks(
        &self,
        writes: &Writes,
        wait_policy: WaitPolicy,
        own: &mut OwnLocks<'_>,
    ) -> KvResult<Cleared> {
        let cleared = Cleared { revocations: self.replica.locks.revocations(), is_unlocked: false };
        // A transaction with an intent on one of the keys probably has more.
        let last = writes.mutations.iter().map(|mutation| &mutation.key).max();
        let until = last.map_or(Key::MIN, Key::successor);
        for mutation in &writes.mutations {
            self.lock_for_write(writes, mutation, wait_policy, own).await?;
            self.settle_foreign(&mutation.key, &until, writes.txn, mutation.lock_mode(), wait_policy).await?;
        }
        for LockedKey { key, mode, .. } in &writes.locked {
            self.settle_foreign(key, &key.successor(), writes.txn, *mode, wait_policy).await?;
        }
        Ok(cleared)
    }

    async fn lock_for_write(
        &self,
        writes: &Writes,
        mutation: &Mutation,
        wait_policy: WaitPolicy,
        own: &mut OwnLocks<'_>,
    ) -> KvResult<()> {
        let mode = mutation.lock_mode();
        let (key, txn) = (&mutation.key, writes.txn);
        let taken = self.replica.locks.acquire_now(txn, self.from, key, mode)?;
        if matches!(taken, Taken::New) {
            own.add(key);
        }
        self.must_be_held_still(writes, key, mutation.lock_table, taken)?;
        let Taken::Busy { mut holder } = taken else { return Ok(()) };
        // The lock was lost after an earlier attempt. Its new holder waits for the intent, so a wait for it would be a deadlock.
        if self.is_prewritten(key, txn) {
            return Ok(());
        }
        let may_wait = |holder| match wait_policy {
            WaitPolicy::Wait => true,
            WaitPolicy::WaitDie => txn < holder,
            WaitPolicy::None => false,
        };
        while !may_wait(holder) {
            let is_decided = self.is_decided(txn, key, mode, holder, wait_policy).await;
            if !is_decided {
                self.clear_leftovers(txn, key, mode).await;
            }
            match self.replica.locks.acquire_now(txn, self.from, key, mode)? {
                Taken::Held => return Ok(()),
                Taken::New => {
                    own.add(key);
                    return Ok(());
                }
                // The lock has passed to the next waiter.
                Taken::Busy { holder: next } if is_decided && next != holder => holder = next,
                Taken::Busy { holder } => return Err(KvError::GaveWay { key: key.clone(), holder }),
            }
        }
        probe!("writer_waited_for_lock");
        let was_held = self.replica.locks.holds(txn, key, LockMode::KeyShare);
        // A commit cannot be cancelled. An insert that has not locked its key fails early, and is retried with a locking read.
        let is_blind_insert = mutation.must_be_absent && mutation.seen.is_none();
        let timeout = Some(if is_blind_insert { BRIEF_WAIT } else { self.shared.env.knobs().range_unavailable });
        let block = rpc::range::LockWait::Block { timeout };
        match self.lock(txn, key, mode, block).await {
            Ok(_) => {
                if !was_held {
                    own.add(key);
                }
                Ok(())
            }
            Err(KvError::LockNotAvailable { .. }) => Err(KvError::GaveWay { key: key.clone(), holder }),
            // Wait-die does not rule this out, because the lock may have passed to an older transaction that queued earlier.
            Err(KvError::Deadlock { .. }) if wait_policy == WaitPolicy::WaitDie => {
                Err(KvError::GaveWay { key: key.clone(), holder })
            }
            Err(error) => Err(error),
        }
    }

    /// True if the lock's holder has committed or aborted. Its client may know that while the lock is still held for
    /// its intents, which this resolves.
    async fn is_decided(&self, txn: TxnId, key: &Key, mode: LockMode, holder: TxnId, wait_policy: WaitPolicy) -> bool {
        if self.shared.committed.at(holder).is_some() {
            self.replica.locks.end(holder);
            return true;
        }
        let intent = self.foreign_intent(key, txn, mode).filter(|intent| intent.txn == holder);
        let (Some(intent), until) = (intent, key.successor()) else { return false };
        let settled = recovery::settle(self, key, &until, intent, Some(txn), wait_policy);
        matches!(self.shared.env.timeout(BRIEF_WAIT, settled).await, Some(Ok(())))
    }

    /// Fails if a lock that a statement relied on was lost. Another holder may have read the row in between without
    /// leaving a trace (rule 19).
    fn must_be_held_still(&self, writes: &Writes, key: &Key, table: LockTableId, taken: Taken) -> KvResult<()> {
        if table == LockTableId::NONE || env::sabotage("take_lost_locks_again") {
            return Ok(());
        }
        let locks = &self.replica.locks;
        let is_there = match taken {
            Taken::Held => true,
            Taken::New => false,
            Taken::Busy { .. } => locks.holds(writes.txn, key, LockMode::KeyShare),
        };
        if (is_there && locks.table_id(writes.txn, key) == table) || self.is_prewritten(key, writes.txn) {
            return Ok(());
        }
        // A committed transaction has released its locks too.
        if let Some(at) = self.committed_before(&*self.shared.engine.snapshot(), writes)? {
            return Err(KvError::TxnCommitted { at });
        }
        probe!("lock_lost_before_commit");
        let by = if let Taken::Busy { holder } = taken { holder } else { writes.txn };
        Err(KvError::LockLost { key: key.clone(), by })
    }

    /// True if the transaction has an intent on the key, which blocks other writers as its lock does.
    fn is_prewritten(&self, key: &Key, txn: TxnId) -> bool {
        self.replica.intents.get(key).is_some_and(|intent| intent.txn == txn)
    }

    async fn settle_foreign(
        &self,
        key: &Key,
        until: &Key,
        txn: TxnId,
        mode: LockMode,
        wait_policy: WaitPolicy,
    ) -> KvResult<()> {
        while let Some(intent) = self.foreign_intent(key, txn, mode) {
            recovery::settle_for(self, key, until, intent, Some(txn), wait_policy, Purpose::Commit).await?;
        }
        Ok(())
    }

    /// Another transaction's intent or durable lock that conflicts with `mode`. KEY SHARE does not conflict with a write that
    /// keeps the row's keys (rule 20).
    pub(super) fn foreign_intent(
        &self,
        key: &Key,
        txn: TxnId,
        mode: LockMode,
    ) -> Option<crate::replica::intents::IntentHead> {
        let intent = self.replica.intents.get(key);
        let intent = intent.filter(|intent| intent.txn != txn && (mode != LockMode::KeyShare || intent.changes_key));
        intent.or_else(|| self.replica.intents.foreign_lock(key, txn, mode))
    }

    /// Registers the keys as an in-flight write. `None` means that another writer was first, and the caller must retry.
    ///
    /// # Errors
    /// `TxnAborted` if the transaction's session ended while it was taking its locks.
    pub async fn register_write(&self, writes: &Writes, cleared: Cleared) -> KvResult<Option<InFlightWrite>> {
        match self.try_register_write(writes, cleared)? {
            Registration::Done(in_flight_write) => return Ok(Some(in_flight_write)),
            Registration::Blocked(waiting) => Box::pin(self.await_writer(waiting)).await,
            Registration::Outdated => {}
        }
        Ok(None)
    }

    /// Like [`Evaluation::register_write`], but leaves any wait to the caller.
    pub fn try_register_write(&self, writes: &Writes, cleared: Cleared) -> KvResult<Registration> {
        let key = |mutation: &Mutation| (mutation.key.clone(), mutation.changes_key || mutation.value.is_none());
        let keys = writes.mutations.iter().map(key).collect();
        let in_flight_write = match self.replica.in_flight.register_write(writes.txn, writes.at, keys, self.many()) {
            Err(waiting) => return Ok(Registration::Blocked(waiting)),
            Ok(in_flight_write) => in_flight_write,
        };
        // Our locks may have been revoked and granted to a transaction that checked for in-flight writes before ours
        // was registered. Either it sees our write, or we see the revocation.
        if self.replica.locks.is_over(writes.txn, self.from) {
            return Err(KvError::TxnAborted);
        }
        if self.replica.locks.revocations() != cleared.revocations {
            return Ok(Registration::Outdated);
        }
        if cleared.is_unlocked
            && self.replica.locks.coverage(writes.txn, &writes.mutations).is_none()
            && !env::sabotage("write_what_others_have_locked")
        {
            probe!("locked_during_bulk_write");
            return Ok(Registration::Outdated);
        }
        // Conversely, a previous holder of such a lock may have a write in flight.
        let late = writes.locked.iter().find_map(|locked| {
            self.replica.in_flight.active_of_others(&locked.key, writes.txn, locked.mode == LockMode::KeyShare)
        });
        if let Some(waiting) = late {
            probe!("in_flight_write_under_lost_lock");
            return Ok(Registration::Blocked(waiting));
        }
        Ok(match self.is_clear(writes) {
            true => Registration::Done(in_flight_write),
            false => Registration::Outdated,
        })
    }

    fn is_clear(&self, writes: &Writes) -> bool {
        if self.replica.intents.is_empty() {
            return true;
        }
        let is_free = |key: &Key, mode| self.foreign_intent(key, writes.txn, mode).is_none();
        writes.mutations.iter().all(|mutation| is_free(&mutation.key, mutation.lock_mode()))
            && writes.locked.iter().all(|locked| is_free(&locked.key, locked.mode))
    }

    /// The commit timestamp, if this transaction has already committed one of these keys (rule 7).
    pub fn committed_before(&self, snapshot: &dyn Snapshot, writes: &Writes) -> KvResult<Option<Timestamp>> {
        for mutation in &writes.mutations {
            if let Known::Own(at) = known(snapshot, &mutation.key, writes.txn)? {
                return Ok(Some(at));
            }
        }
        Ok(None)
    }

    /// Validates the commit timestamp against versions, locks and reads. The keys must be registered as in flight.
    ///
    /// # Errors
    /// `TxnCommitted` if the transaction's own version is found, or a conflict. Lost locks that are reacquired are
    /// recorded in `own`.
    pub fn check_writes(&self, writes: &Writes, skip: impl Fn(&Key) -> bool, own: &mut OwnLocks<'_>) -> KvResult<()> {
        let latest = self.latest();
        let outcome = self.find_conflict(&latest, writes, skip, own);
        match (self.replica.check_gc_threshold(writes.txn.start()), &outcome) {
            (Ok(()), _) | (_, Err(KvError::TxnCommitted { .. } | KvError::Corrupt { .. })) => outcome,
            // A version from an earlier copy of the request is reliable. Its absence is not, below the GC threshold
            // (rule 7).
            (Err(below), _) => {
                Err(self.committed_before(&latest, writes)?.map_or(below, |at| KvError::TxnCommitted { at }))
            }
        }
    }

    fn find_conflict(
        &self,
        snapshot: &dyn Snapshot,
        writes: &Writes,
        skip: impl Fn(&Key) -> bool,
        own: &mut OwnLocks<'_>,
    ) -> KvResult<()> {
        let mut pushed: Option<(Key, Timestamp)> = None;
        let mut push = |key: &Key, above: Timestamp| {
            if pushed.as_ref().is_none_or(|(_, known)| *known < above) {
                pushed = Some((key.clone(), above));
            }
        };
        self.enter_undated_reads(writes.mutations.iter().map(|mutation| &mutation.key), writes.at);
        let is_vacant = self.is_vacant(snapshot, writes)?;
        let is_new = is_vacant && self.replica.cache.is_below(writes.at);
        let recent = if is_vacant { None } else { self.known_from_recent_writes(writes) };
        for (position, mutation) in writes.mutations.iter().enumerate().filter(|_| !is_new) {
            let key = &mutation.key;
            let found = match recent.as_ref().map(|recent| recent[position]) {
                _ if is_vacant => Known::Newest(None),
                // An older version matters only if the key must be absent.
                Some(Known::Newest(None)) if mutation.must_be_absent => known(snapshot, key, writes.txn)?,
                Some(found) => found,
                None => known(snapshot, key, writes.txn)?,
            };
            let newest = match found {
                Known::Own(at) => return Err(KvError::TxnCommitted { at }),
                Known::Newest(newest) => newest,
            };
            if skip(key) {
                continue;
            }
            if let Some(head) = newest {
                self.check_version(writes, mutation, head)?;
                if head.at >= writes.at {
                    push(key, head.at);
                }
            }
            if let Some(above) = self.replica.cache.obstacle(key, writes.at, writes.txn) {
                probe!("commit_pushed_by_read");
                push(key, above);
            }
        }
        for locked in writes.locked.iter().filter(|_| !env::sabotage("validate_no_locks")) {
            self.validate_lock(snapshot, writes, locked, own)?;
        }
        match pushed {
            None => Ok(()),
            Some((key, above)) => Err(KvError::Pushed { key, above }),
        }
    }

    /// The newest version of each written key according to the leader's recent writes, without a seek. They omit only
    /// versions that are older than everything that the transaction has seen. `None` if they do not reach back that
    /// far.
    fn known_from_recent_writes(&self, writes: &Writes) -> Option<SmallVec<[Known; 8]>> {
        let mutations = &writes.mutations;
        if !mutations.is_sorted_by(|a, b| a.key < b.key) {
            return None;
        }
        let seen = mutations.iter().filter_map(|mutation| mutation.seen);
        let oldest = seen.fold(writes.txn.start().min(writes.snapshot).min(writes.at), Timestamp::min);
        let mut found: SmallVec<[Known; 8]> = smallvec![Known::Newest(None); mutations.len()];
        let is_complete = self.replica.recent_writes.visit_above(oldest.before(), |key, head| {
            let Ok(position) = mutations.binary_search_by(|mutation| mutation.key[..].cmp(key)) else { return };
            found[position] = match found[position] {
                _ if head.writer == writes.txn && !env::sabotage("forget_own_versions") => Known::Own(head.at),
                Known::Newest(newest) if newest.is_none_or(|newest| newest.at < head.at) => Known::Newest(Some(head)),
                known => known,
            };
        });
        is_complete.then_some(found)
    }

    /// True if there are many keys to write and their span has no versions.
    fn is_vacant(&self, snapshot: &dyn Snapshot, writes: &Writes) -> KvResult<bool> {
        match Some(writes).filter(|writes| writes.mutations.len() >= self.many()).and_then(hull) {
            Some((first, last)) => mvcc::is_vacant(snapshot, first, last).map_err(engine_error),
            None => Ok(false),
        }
    }

    fn check_version(&self, writes: &Writes, mutation: &Mutation, newest: mvcc::VersionHead) -> KvResult<()> {
        let key = &mutation.key;
        // A delayed release may have let another writer in, although the lock is held again in the same table.
        if mutation.seen.is_some_and(|seen| newest.at > seen) && !env::sabotage("write_over_newer_versions") {
            probe!("lock_lost_before_commit");
            return Err(KvError::LockLost { key: key.clone(), by: newest.writer });
        }
        if newest.at > writes.snapshot && mutation.seen.is_none() && !env::sabotage("write_over_newer_versions") {
            return Err(KvError::WriteTooOld { key: key.clone(), newest: newest.at, by: newest.writer });
        }
        if mutation.must_be_absent && !newest.deleted {
            // The transaction has now read that the key exists, so no deletion may commit below its timestamp.
            self.replica.cache.raise_point(key, Read { at: writes.at, reader: Some(writes.txn) });
            return Err(KvError::KeyExists { key: key.clone() });
        }
        Ok(())
    }

    /// Checks that the lock is held or free and that the key has not changed since the grant, and prevents commits
    /// below our timestamp (rule 19).
    fn validate_lock(
        &self,
        snapshot: &dyn Snapshot,
        writes: &Writes,
        locked: &LockedKey,
        own: &mut OwnLocks<'_>,
    ) -> KvResult<()> {
        let LockedKey { key, mode, seen, lock_table } = locked;
        let lost = |by| KvError::LockLost { key: key.clone(), by };
        let taken = self.replica.locks.acquire_now(writes.txn, self.from, key, *mode)?;
        match taken {
            Taken::Held => {}
            // The request may be a delayed copy from a transaction that has ended.
            Taken::New => own.add(key),
            Taken::Busy { holder } => return Err(lost(holder)),
        }
        self.must_be_held_still(writes, key, *lock_table, taken)?;
        // While the key was free, a writer may have registered it without taking the lock.
        if taken == Taken::New
            && let Some(other) = self.replica.in_flight.active_of_others(key, writes.txn, *mode == LockMode::KeyShare)
        {
            return Err(lost(other.writer));
        }
        let since = match mode {
            LockMode::KeyShare => mvcc::key_changed_since(snapshot, key, *seen),
            _ => mvcc::newest(snapshot, key).map(|head| head.filter(|newest| newest.at > *seen)),
        };
        if let Some(newer) = since.map_err(engine_error)? {
            probe!("lock_lost_before_commit");
            return Err(lost(newer.writer));
        }
        self.replica.cache.raise_point(key, Read { at: writes.at, reader: Some(writes.txn) });
        Ok(())
    }

    /// After a rejection, a writer that only needs a fresh timestamp keeps a reservation until it retries.
    pub fn refuse(&self, in_flight_write: InFlightWrite, attempt: u32, error: KvError) -> KvError {
        if let KvError::Pushed { above, .. } = &error
            && !env::sabotage("forget_refused_writers")
        {
            let hold = REFUSED_HOLD * (1 << attempt.saturating_sub(2).min(HOLD_DOUBLINGS_MAX));
            in_flight_write.refuse(*above, self.shared.env.now() + hold);
        }
        error
    }

    pub fn check_mutations_inside(&self, writes: &Writes) -> KvResult<()> {
        let written = writes.mutations.iter().map(|mutation| &mutation.key);
        self.check_keys_inside(written.chain(writes.locked.iter().map(|locked| &locked.key)))
    }
}

/// The final versions of a commit without intents.
pub fn versions(writes: &Writes) -> Batch {
    let mut batch = Batch::new();
    for Mutation { key, value, changes_key, .. } in &writes.mutations {
        mvcc::put_version(&mut batch, key, writes.at, writes.txn, value.as_deref(), *changes_key);
    }
    batch
}

/// See [`Evaluation::many`].
const MANY_KEYS: usize = 32;

/// The first and the last key that are written.
fn hull(writes: &Writes) -> Option<(&Key, &Key)> {
    let keys = || writes.mutations.iter().map(|mutation| &mutation.key);
    keys().min().zip(keys().max())
}

/// The newest version of a key. If that is not older than the writer, the writer's own version is looked for.
fn known(snapshot: &dyn Snapshot, key: &Key, writer: TxnId) -> KvResult<Known> {
    let newest = mvcc::newest(snapshot, key).map_err(engine_error)?;
    if newest.is_some_and(|head| head.at >= writer.start())
        && !env::sabotage("forget_own_versions")
        && let Some(own) = mvcc::version_by_writer(snapshot, key, writer).map_err(engine_error)?
    {
        return Ok(Known::Own(own.at));
    }
    Ok(Known::Newest(newest))
}
