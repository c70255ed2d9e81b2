//! Locks on keys that represent objects other than rows, such as tables.
//!
//! Such a key has no versions, so nothing is read under the lock. A transaction takes these locks itself, or another
//! session takes them on its behalf through a [`LockHandle`]. A session that wants to lock a table exclusively first
//! enqueues the table's current users in this way.

use std::sync::{Arc, Weak};
use std::time::Duration;

use env::BoxFuture;
use keyspace::{Key, Span, Timestamp, TxnId};
use rpc::leader::Backoff;
use rpc::range::{LockMode, LockSpec, LockWait, RangeBody, RangeReply, ReadOp, ReadReply};

use crate::error::unexpected;
use crate::route::Sent;
use crate::state::{Core, Phase};
use crate::{CommandId, Conflict, Isolation, Locks, TxnError, TxnResult};

/// The interval at which a committing transaction is polled.
const POLL_INTERVAL: Duration = Duration::from_millis(1);

/// How long a lock of [`Locks::hold`] is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Keep {
    /// Until a rollback to an earlier savepoint. The commit fails if the lock was lost (rule 19).
    Validated,
    /// Until the transaction ends. It is not validated, because losing it only affects the waiter that it blocks.
    ToTheEnd,
}

/// A weak reference to a transaction, for inspecting it and taking locks on its behalf.
#[derive(Clone)]
pub struct LockHandle(Weak<Core>);

impl<'t> Locks<'t> {
    /// Locks `key`, which is never written. Returns true if it had to wait.
    pub fn hold(self, key: &'t Key, mode: LockMode, wait: LockWait, keep: Keep) -> BoxFuture<'t, TxnResult<bool>> {
        Box::pin(async move {
            self.core().require_timestamp()?;
            Ok(self.core().hold(key, mode, wait, keep).await?.waited)
        })
    }

    /// Locks rows for update ahead of the statement that reads and changes them. The commit validates only the locks that
    /// the statement requests again. A rollback to an earlier savepoint releases all.
    pub async fn reserve(self, keys: &[Key], wait: LockWait) -> TxnResult<()> {
        let (since, mut outcome) = (self.txn.next_command(), Ok(()));
        for key in keys {
            outcome = self.hold(key, LockMode::Update, wait, Keep::Validated).await.map(drop);
            if outcome.is_err() {
                break;
            }
        }
        self.core().state.lock().locks.restart(since);
        outcome
    }

    /// Makes later [validated](Keep::Validated) locks fail unless the lock table that has `key` now grants them. Call it before
    /// other transactions are enqueued: a new lock table would have forgotten them. `key` must never be locked strongly.
    pub async fn pin_lock_table(self, key: &Key) -> TxnResult<()> {
        self.core().require_timestamp()?;
        if self.core().state.lock().locker.pinned_table.is_none() {
            let held = self.core().hold(key, LockMode::AccessShare, LockWait::NoWait, Keep::ToTheEnd);
            let lock_table = Box::pin(held).await?.lock_table;
            self.core().state.lock().locker.pinned_table = Some(lock_table);
        }
        Ok(())
    }

    /// Locks `key` [to the end](Keep::ToTheEnd) if that needs no wait. Returns true if it has.
    pub(crate) async fn try_hold(self, key: &Key, mode: LockMode) -> bool {
        self.hold(key, mode, LockWait::NoWait, Keep::ToTheEnd).await.is_ok()
    }

    /// Declares that the transaction relies on locks that end with its node's [`Lease`](crate::Lease): its own, and those
    /// that its session has held from `since` on. It then commits only at a timestamp that the lease covers.
    pub fn depend_on_lease(self, since: Timestamp) {
        let core = self.core();
        core.state.lock().locker.leased_since = (!core.is_anonymous()).then(|| since.min(core.id.start()));
    }

    /// False if [`Locks::confirm_lease`] would wait or fail.
    pub fn has_lease(self) -> bool {
        self.core().unconfirmed_since().is_none()
    }

    /// Waits while the node may count as dead, and fails if it has been declared dead since the transaction's locks began.
    pub async fn confirm_lease(self) -> TxnResult<()> {
        self.core().confirm_lease().await
    }

    /// True after [`LockHandle::reveal_id`].
    pub fn is_id_revealed(self) -> bool {
        self.core().state.lock().locker.is_id_revealed
    }

    pub fn handle(self) -> LockHandle {
        LockHandle(Arc::downgrade(self.core()))
    }
}

/// A description of an open transaction, for monitoring.
#[derive(Clone, Debug)]
pub struct TxnSummary {
    pub id: TxnId,
    pub isolation: Isolation,
    /// Each locked key of the requested span, with the strongest mode requested.
    pub locks: Vec<(Key, LockMode)>,
    /// The count of all locked keys.
    pub lock_count: usize,
    pub buffered_bytes: usize,
}

impl LockHandle {
    /// Notes that the client learns the transaction's id. Fails if the id may be below that of a transaction which had committed
    /// before this one began.
    pub fn reveal_id(&self) -> TxnResult<()> {
        let Some(core) = self.0.upgrade() else { return Ok(()) };
        if core.has_spare_id {
            return Err(TxnError::serialization(Conflict::SpareId, None, None));
        }
        core.state.lock().locker.is_id_revealed = true;
        Ok(())
    }

    /// See [`Transaction::forbid_speculation`].
    pub fn forbid_speculation(&self) -> TxnResult<()> {
        let is_speculating = |core: &Core| core.is_speculative() && core.state.lock().phase == Phase::Open;
        if self.0.upgrade().is_some_and(|core| is_speculating(&core)) { Err(TxnError::NeedsTimestamp) } else { Ok(()) }
    }

    /// Describes the transaction, and lists its locks in `listed`. `None` if it has ended.
    pub fn look(&self, listed: &Span) -> Option<TxnSummary> {
        let core = self.0.upgrade()?;
        let state = core.state.lock();
        (state.phase != Phase::Over).then(|| TxnSummary {
            id: core.id,
            isolation: core.modes.isolation(),
            locks: state.locks.list_within(listed),
            lock_count: state.locks.len(),
            buffered_bytes: state.buffer.bytes(),
        })
    }

    /// A lower bound of the transaction's future reads. `None` if it has ended or is undated.
    pub fn oldest_read(&self) -> Option<Timestamp> {
        let core = self.0.upgrade().filter(|core| !core.is_undated)?;
        let state = core.state.lock();
        (state.phase != Phase::Over).then(|| core.id.start().min(state.timestamps.oldest_read()))
    }

    /// The transaction's timestamp, if a read above it can make the commit fail: a push then refreshes its reads. One that began
    /// before `since` counts only if it has written in `spans`.
    pub fn fragile_timestamp(&self, since: Timestamp, spans: &[Span]) -> Option<Timestamp> {
        let core = self.0.upgrade().filter(|core| core.tracks_reads() && !core.is_anonymous())?;
        let state = core.state.lock();
        let has_written = |span: &Span| state.buffer.may_have_writes_since(span, CommandId::default());
        let counts = state.phase != Phase::Over && (core.id.start() >= since || spans.iter().any(has_written));
        counts.then(|| state.timestamps.read().at)
    }

    pub fn id(&self) -> Option<TxnId> {
        self.0.upgrade().map(|core| core.id)
    }

    /// Returns once the transaction holds `key` or has ended. It also returns on a conflict: the transaction then has
    /// nothing that the lock would protect, and must wait for the lock itself. A historic or undated transaction takes none.
    pub async fn hold(&self, key: &Key, mode: LockMode) -> TxnResult<()> {
        loop {
            let Some(core) = self.0.upgrade().filter(|core| !core.is_anonymous()) else { return Ok(()) };
            let phase = core.state.lock().phase;
            let is_granted = || core.state.lock().locker.holds_unvalidated(key, mode);
            let was_granted = is_granted();
            match phase {
                Phase::Over => return Ok(()),
                Phase::Committing => core.client.env.sleep(POLL_INTERVAL).await,
                Phase::Open => match core.hold(key, mode, LockWait::NoWait, Keep::ToTheEnd).await {
                    // A new leader has granted the key to an old request, which is about to fail. The caller would then
                    // wait for that request only, and miss this transaction.
                    Err(TxnError::LockNotAvailable { .. })
                        if was_granted && is_granted() && core.state.lock().phase == Phase::Open =>
                    {
                        return Err(TxnError::serialization(Conflict::LockLost, Some(key.clone()), None));
                    }
                    Ok(_) | Err(TxnError::LockNotAvailable { .. }) => return Ok(()),
                    // The transaction or its session ended meanwhile.
                    Err(TxnError::Serialization { why: Conflict::Aborted, .. }) => {
                        if core.state.lock().phase == Phase::Open {
                            return Ok(());
                        }
                    }
                    Err(error) => return Err(error),
                },
            }
        }
    }
}

impl Core {
    async fn hold(&self, key: &Key, mode: LockMode, wait: LockWait, keep: Keep) -> TxnResult<ReadReply> {
        let may_wait = matches!(wait, LockWait::Block { .. });
        let (at, wait) = {
            let mut state = self.state.lock();
            if state.phase != Phase::Open {
                return Err(TxnError::serialization(Conflict::Aborted, Some(key.clone()), None));
            }
            // Recorded before the request is sent, so that the lock is released even if the response is lost.
            state.locks.ask(Span::point(key.clone()));
            if may_wait {
                state.locks.awaited.insert(key.clone());
                if keep == Keep::Validated && mode >= LockMode::AccessShare {
                    state.locks.awaited_tables.insert(key.clone());
                }
            }
            self.may_lock(&mut state);
            let wait = match wait {
                LockWait::Block { timeout: None } => LockWait::Block { timeout: state.locker.timeout },
                wait => wait,
            };
            (state.timestamps.read().at, wait)
        };
        let lock = self.within_time_limit(Some(LockSpec { mode, wait, absent_too: true }));
        let mut backoff = Backoff::new();
        loop {
            let route = self.client.router.route(key, &mut backoff).await?;
            let get = || vec![ReadOp::Get { key: key.clone(), program: None }];
            let request = || RangeBody::Read(self.read_request(at, lock(), get()));
            let reply = match self.client.router.send(&route, &mut backoff, request).await? {
                Sent::Reply(RangeReply::Read(reply)) => reply,
                Sent::Reply(other) => return Err(unexpected(&other)),
                Sent::Rerouted => continue,
            };
            self.note_waits(reply.waits);
            if may_wait {
                let mut state = self.state.lock();
                state.locks.awaited.remove(key);
                state.locks.awaited_tables.remove(key);
            }
            if keep == Keep::Validated {
                let mut state = self.state.lock();
                let since = state.commands.current();
                let has_lost_queue = state.locker.has_lost_pinned_table(reply.lock_table);
                if !state.locks.grant(key, mode, at, since, reply.lock_table) || has_lost_queue {
                    return Err(TxnError::serialization(Conflict::LockLost, Some(key.clone()), None));
                }
            } else {
                self.state.lock().locker.grant_unvalidated(key, mode);
            }
            return Ok(reply);
        }
    }
}
