//! Cluster-wide advisory locks, scoped to a session or a transaction.
//!
//! Each lock has two keys in the system range ([`record`]):
//!
//! * The *queue* is an in-memory lock at the range's leader. Waiters queue there in order of arrival and take part in
//!   deadlock detection. It is held by an *owner* transaction that never writes and lasts while the session holds any
//!   advisory lock.
//! * The *record* is a row that names the holders. In-memory locks are lost with their leader, but the record is not,
//!   so a session at the head of the queue checks the record before it takes the lock.
//!
//! A lock ends with its unlock, its transaction, its session, or the death or restart of its node. A node that learns
//! that it was declared dead terminates the holders, because a client cannot notice the loss in any other way.
//!
//! The session's transaction and the owner have different ids, so a link connects them for the deadlock detector.
//! While a statement runs, the owner waits for the transaction. While an advisory lock is awaited, the transaction
//! waits for the owner. An owner at the head of a queue is linked to the holders that only the record names. Those can
//! leave it between two polls, so the link is soft until it has been part of a cycle and the record has been read again.
//!
//! A session never waits for itself: its locks of both scopes have one owner and are counted. A lock that is held in
//! both modes stays exclusive until both are released, or until ROLLBACK TO undoes the upgrade.

mod name;
mod record;
mod state;

use std::future::poll_fn;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::task::Poll;
use std::time::Duration;

use env::{BoxFuture, Mono};
use executor::CancelToken;
use futures::FutureExt;
use futures::stream::{FuturesUnordered, StreamExt};
use keyspace::{Timestamp, TxnId};
use sqlstate::{SqlError, SqlResult};
use tokio::sync::{MutexGuard, oneshot};
use txn::{Isolation, LockMode, LockSpec, LockWait, Savepoint, TxnError, TxnOptions};

pub use self::name::LockName;
pub use self::state::{AdvisoryLocks, AtSavepoint, Scope, Wanted};
use self::state::{Count, Counts, Held, Queues};
use crate::Locks;

/// The polling interval of a session at the head of the queue whose record still names another holder.
const POLL_INTERVAL: Duration = Duration::from_millis(50);

/// The pause before a release that has failed is repeated.
const RETRY_INTERVAL: Duration = Duration::from_secs(1);

impl AdvisoryLocks {
    /// The timestamp since which the session has held its locks, or `Timestamp::MAX` if it has none.
    pub fn held_since(&self) -> Timestamp {
        if self.is_used.load(Ordering::Relaxed) && self.holds_any() { self.owner().start() } else { Timestamp::MAX }
    }

    // ---- deadlocks ----

    /// Records that the session holds its advisory locks at least until the statement of `txn` that now begins has
    /// ended.
    pub fn begin_statement(&self, locks: &Locks, txn: TxnId) {
        if self.is_used.load(Ordering::Relaxed) {
            self.link(locks, self.owner(), txn);
        }
    }

    fn link(&self, locks: &Locks, waiter: TxnId, holder: TxnId) {
        let is_absent = waiter == TxnId(0) || holder == TxnId(0);
        let cluster = locks.node.cluster().filter(|_| !is_absent);
        // Drop the old link first, because the two together form a cycle.
        *self.link.lock() = None;
        *self.link.lock() = cluster.map(|cluster| cluster.link(waiter, holder));
    }

    /// Completes only if the running statement is chosen as the victim of a deadlock.
    pub async fn deadlock(&self) -> SqlError {
        let cycle = poll_fn(|cx| match &mut *self.link.lock() {
            Some(link) if self.is_used.load(Ordering::Relaxed) => link.as_mut().poll(cx),
            _ => Poll::Pending,
        });
        let cycle = cycle.await;
        *self.link.lock() = None;
        TxnError::Deadlock { cycle }.into()
    }

    // ---- locks ----

    /// Takes a lock for a statement of `txn`. Returns false if it is unavailable and the call does not wait.
    pub fn lock<'a>(
        &'a self,
        locks: &'a Arc<Locks>,
        wanted: Wanted,
        timeout: Option<Duration>,
        txn: TxnId,
    ) -> BoxFuture<'a, SqlResult<bool>> {
        Box::pin(async move {
            let held = &mut *self.lock_held().await;
            self.is_used.store(true, Ordering::Relaxed);
            let counts = *held.locks.lock().entry(wanted.name).or_default();
            if !counts.covers(wanted.is_shared) {
                // The statement may be cancelled at any await from here on. Entries without a count are removed at its end.
                held.begin(locks, &self.owner).await?;
                self.link(locks, txn, self.owner());
                let acquired = held.acquire(locks, wanted, timeout).await;
                self.link(locks, self.owner(), txn);
                if !matches!(acquired, Ok(true)) {
                    if counts.is_zero() {
                        held.release(locks, wanted.name).await?;
                    }
                    return acquired;
                }
            }
            *held.locks.lock().entry(wanted.name).or_default().of(wanted.scope, wanted.is_shared) += 1;
            held.taken.push(wanted);
            held.taken_by_session += u64::from(wanted.scope == Scope::Session);
            // A heartbeat may have looked for the holders of lost locks just before this one was counted.
            let ended_before = locks.node.txn.lease().ended_before();
            if self.owner().start() < ended_before {
                locks.end_lost_sessions(ended_before);
            }
            Ok(true)
        })
    }

    /// `pg_advisory_unlock`; `false`: the session does not have it.
    pub async fn unlock(self: &Arc<Self>, locks: &Arc<Locks>, name: LockName, is_shared: bool) -> bool {
        let held = &mut *self.lock_held().await;
        match held.locks.lock().get_mut(&name).map(|counts| counts.of(Scope::Session, is_shared)) {
            Some(count) if *count > 0 => *count -= 1,
            _ => return false,
        }
        self.release_unused(locks, held).await;
        true
    }

    /// `pg_advisory_unlock_all`: releases the session-scoped locks.
    pub async fn unlock_all(self: &Arc<Self>, locks: &Arc<Locks>, cancel: &CancelToken) {
        if !self.is_used.load(Ordering::Relaxed) {
            return;
        }
        let held = &mut *self.lock_held().await;
        held.locks.lock().values_mut().for_each(|counts| counts.session = Count::default());
        self.release_in_time(locks, held, cancel).await;
    }

    /// Releases the transaction-scoped locks, after a commit or a rollback.
    pub async fn end_transaction(self: &Arc<Self>, locks: &Arc<Locks>, cancel: &CancelToken) {
        if !self.is_used.load(Ordering::Relaxed) {
            return;
        }
        let held = &mut *self.lock_held().await;
        held.taken.clear();
        held.locks.lock().values_mut().for_each(|counts| counts.transaction = Count::default());
        self.release_in_time(locks, held, cancel).await;
        self.is_used.store(!held.locks.lock().is_empty(), Ordering::Relaxed);
    }

    /// Ends a statement. If it is about to be retried, its acquisitions are undone.
    pub async fn end_statement(self: &Arc<Self>, locks: &Arc<Locks>, cancel: &CancelToken, runs_again: bool) {
        if !self.is_used.load(Ordering::Relaxed) {
            return;
        }
        *self.link.lock() = None;
        let held = &mut *self.lock_held().await;
        let taken = std::mem::take(&mut held.taken);
        if !runs_again {
            return self.release_in_time(locks, held, cancel).await;
        }
        // The locks stay, because the retry is about to request them again.
        for wanted in taken {
            if let Some(counts) = held.locks.lock().get_mut(&wanted.name) {
                let count = counts.of(wanted.scope, wanted.is_shared);
                *count = count.saturating_sub(1);
            }
        }
    }

    pub async fn at_savepoint(&self) -> AtSavepoint {
        if !self.is_used.load(Ordering::Relaxed) {
            return AtSavepoint::default();
        }
        let held = self.lock_held().await;
        let counts = held.locks.lock().iter().map(|(name, counts)| (*name, counts.transaction)).collect();
        let queues = held.owner.as_ref().map(|owner| Queues {
            owner: owner.id(),
            // The owner writes nothing, so a command id between its locks is enough.
            savepoint: Savepoint(owner.next_command()),
            taken_by_session: held.taken_by_session,
        });
        AtSavepoint { counts, queues }
    }

    /// ROLLBACK TO: releases the transaction-scoped locks taken since the savepoint.
    pub async fn rollback_to(
        self: &Arc<Self>,
        locks: &Arc<Locks>,
        cancel: &CancelToken,
        mark: &AtSavepoint,
    ) -> SqlResult<()> {
        if !self.is_used.load(Ordering::Relaxed) {
            return Ok(());
        }
        let held = &mut *self.lock_held().await;
        held.taken.clear();
        let mut downgraded = Vec::new();
        for (name, counts) in held.locks.lock().iter_mut() {
            let was_exclusive = counts.covers(false);
            counts.transaction = mark.counts.get(name).copied().unwrap_or_default();
            if was_exclusive && !counts.covers(false) && counts.covers(true) {
                downgraded.push(*name);
            }
        }
        self.release_in_time(locks, held, cancel).await;
        match mark.queues {
            Some(queues) if !downgraded.is_empty() => held.downgrade(locks, &downgraded, queues).await,
            _ => Ok(()),
        }
    }

    /// Releases everything at the end of the session.
    pub fn close(self: Arc<AdvisoryLocks>, locks: Arc<Locks>) {
        if !self.is_used.load(Ordering::Relaxed) {
            return;
        }
        let env = locks.node.env.clone();
        env.spawn("advisory locks of a session", async move {
            let held = &mut *self.lock_held().await;
            held.locks.lock().values_mut().for_each(|counts| *counts = Counts::default());
            self.release_unused(&locks, held).await;
        });
    }

    /// Releases the locks whose count is zero. A failure must not replace the outcome of a statement that has committed, and the
    /// session may stay idle afterwards, so the release is then repeated in the background.
    async fn release_unused(self: &Arc<Self>, locks: &Arc<Locks>, held: &mut Held) {
        if let Err(error) = held.sweep(locks).await {
            self.release_later(locks, held, &error);
        }
    }

    /// Like [`AdvisoryLocks::release_unused`], but an interrupted statement waits only for its grace period.
    async fn release_in_time(self: &Arc<Self>, locks: &Arc<Locks>, held: &mut Held, cancel: &CancelToken) {
        let swept = Box::pin(cancel.with_grace(&locks.node.env, held.sweep(locks))).await;
        if let Ok(Err(error)) | Err(error) = swept {
            self.release_later(locks, held, &error);
        }
    }

    fn release_later(self: &Arc<Self>, locks: &Arc<Locks>, held: &mut Held, error: &SqlError) {
        tracing::warn!(%error, "advisory locks cannot be released yet");
        if !std::mem::replace(&mut held.is_release_pending, true) {
            locks.node.env.spawn("release advisory locks", self.clone().retry_release(locks.clone()));
        }
    }

    async fn retry_release(self: Arc<Self>, locks: Arc<Locks>) {
        loop {
            locks.node.env.sleep(RETRY_INTERVAL).await;
            let mut held = self.held.lock().await;
            let is_released = tokio::select! {
                biased;
                swept = held.sweep(&locks) => swept.is_ok(),
                () = self.is_wanted.notified() => false,
            };
            if is_released {
                held.is_release_pending = false;
                return;
            }
        }
    }

    /// Interrupts a release in the background, which may be waiting for a range that is unavailable.
    async fn lock_held(&self) -> MutexGuard<'_, Held> {
        if let Ok(held) = self.held.try_lock() {
            return held;
        }
        self.is_wanted.notify_one();
        Box::pin(self.held.lock()).await
    }
}

impl Held {
    /// Begins the owner transaction unless there is one.
    async fn begin(&mut self, locks: &Locks, id: &AtomicU64) -> SqlResult<()> {
        if self.owner.is_none() {
            let options = TxnOptions { isolation: Isolation::ReadCommitted, ..TxnOptions::default() };
            // It may last for days, and reads only while a statement of the session protects the timestamp.
            let owner = self.owner.insert(locks.node.txn.begin(options).await?.without_protection());
            id.store(owner.id().0, Ordering::Relaxed);
        }
        Ok(())
    }

    async fn acquire(&mut self, locks: &Arc<Locks>, wanted: Wanted, timeout: Option<Duration>) -> SqlResult<bool> {
        let Some(owner) = &self.owner else {
            return Err(SqlError::new(sqlstate::INTERNAL_ERROR, "an advisory lock has no owner"));
        };
        let deadline = timeout.map(|timeout| locks.node.env.now() + timeout);
        owner.begin_statement().await?;
        let mode = if wanted.is_shared { LockMode::Share } else { LockMode::Update };
        let wait = if wanted.wait { LockWait::Block { timeout } } else { LockWait::NoWait };
        let lock = LockSpec { mode, wait, absent_too: true };
        match owner.reads().get_latest(owner.snapshot().with_own_writes(), &[wanted.name.queue_key()], Some(lock)).await
        {
            Ok(_) => {}
            Err(TxnError::LockNotAvailable { timed_out: false, .. }) => return Ok(false),
            Err(error) => return Err(error.into()),
        }
        let me = record::Holder { node: locks.node.id, began: owner.id().start(), is_shared: wanted.is_shared };
        if !join_when_free(locks, wanted, me, deadline).await? {
            return Ok(false);
        }
        // Other sessions ignore the record of a node that has been declared dead.
        locks.node.txn.lease().confirm(me.began).await?;
        Ok(true)
    }

    /// Releases the locks whose count is zero, and withdraws abandoned waits. Boxed, because it is rare but part of
    /// every statement's future. If it is dropped, the next call completes its work.
    fn sweep<'a>(&'a mut self, locks: &'a Arc<Locks>) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move {
            let idle: Vec<LockName> =
                self.locks.lock().iter().filter(|(_, counts)| counts.is_zero()).map(|(name, _)| *name).collect();
            for name in idle {
                self.release(locks, name).await?;
            }
            // The owner outlives a cancelled wait if it has other locks, and a leader on another node would still grant that one.
            match &self.owner {
                Some(owner) => Ok(owner.locks().release_unanswered().await?),
                None => Ok(()),
            }
        })
    }

    /// Downgrades the locks that were shared at a savepoint and have been upgraded since.
    async fn downgrade(&self, locks: &Arc<Locks>, names: &[LockName], queues: Queues) -> SqlResult<()> {
        let Some(owner) = self.owner.as_ref().filter(|owner| owner.id() == queues.owner) else { return Ok(()) };
        // Rolling the owner back would also release session-scoped locks taken since, so in that case all are kept.
        if self.taken_by_session != queues.taken_by_session {
            return Ok(());
        }
        // The records come first, because the next session in each queue checks them.
        let me = record::Holder { node: locks.node.id, began: owner.id().start(), is_shared: true };
        for name in names {
            record::join(locks, *name, me).await?;
        }
        owner.rollback_to(queues.savepoint).await?;
        owner.release_savepoint(queues.savepoint);
        Ok(())
    }

    async fn release(&mut self, locks: &Arc<Locks>, name: LockName) -> SqlResult<()> {
        if let Some(owner) = &self.owner {
            record::leave(locks, name, owner.id().start()).await?;
            owner.locks().release(&name.queue_key()).await?;
        }
        self.locks.lock().remove(&name);
        let is_last = self.locks.lock().is_empty();
        if is_last && let Some(owner) = self.owner.take() {
            // The rollback withdraws abandoned waits, and could not be repeated if this future were dropped.
            let (running, ended) = oneshot::channel::<()>();
            locks.node.env.spawn("end the owner of advisory locks", async move {
                owner.rollback().await;
                drop(running);
            });
            let _closed = ended.await;
        }
        Ok(())
    }
}

/// Adds `me` to the lock's record, after the holders whose queue was lost have left it. Returns false if that needs a wait
/// which is not wanted.
async fn join_when_free(
    locks: &Arc<Locks>,
    wanted: Wanted,
    me: record::Holder,
    deadline: Option<Mono>,
) -> SqlResult<bool> {
    let (env, waiter) = (&locks.node.env, TxnId(me.began.0));
    let (mut soft_links, mut links) = (FuturesUnordered::new(), FuturesUnordered::new());
    let (mut awaited, mut in_cycle) = (Vec::new(), None);
    loop {
        let holders = record::join(locks, wanted.name, me).await?;
        if holders.is_empty() {
            return Ok(true);
        }
        env::probe!("advisory_lock_outlived_its_queue");
        if !wanted.wait {
            return Ok(false);
        }
        if deadline.is_some_and(|deadline| env.now() >= deadline) {
            return Err(SqlError::new(sqlstate::LOCK_NOT_AVAILABLE, "canceling statement due to lock timeout"));
        }
        if let Some(cluster) = locks.node.cluster() {
            // Keep the links while the holders are unchanged, because a cycle across nodes is confirmed only if its edges
            // persist.
            if holders != awaited {
                links.clear();
                soft_links.clear();
                for holder in holders.iter().map(|holder| TxnId(holder.began.0)) {
                    soft_links.push(cluster.soft_link(waiter, holder).map(move |()| holder));
                }
                awaited = holders;
            } else if let Some(holder) = in_cycle {
                links.push(cluster.link(waiter, holder));
            }
        }
        in_cycle = tokio::select! {
            biased;
            Some(cycle) = links.next() => return Err(TxnError::Deadlock { cycle }.into()),
            Some(holder) = soft_links.next() => Some(holder),
            () = env.sleep(POLL_INTERVAL) => None,
        };
    }
}
