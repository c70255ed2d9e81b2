//! The advisory locks that one session holds, counted by scope and mode.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};

use env::BoxFuture;
use keyspace::{Span, TxnId};
use sqlstate::{SqlError, SqlResult};
use tokio::sync::{Mutex, Notify};
use txn::{LockMode, Savepoint, Transaction};

use super::name::LockName;

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Scope {
    Session,
    Transaction,
}

/// The request of one function call.
#[derive(Clone, Copy, Debug)]
pub struct Wanted {
    pub name: LockName,
    pub is_shared: bool,
    pub scope: Scope,
    pub wait: bool,
}

/// The advisory locks of one session.
pub struct AdvisoryLocks {
    /// False while the session holds no advisory lock, which spares most sessions all further work.
    pub(super) is_used: AtomicBool,
    pub(super) owner: AtomicU64,
    pub(super) held: Mutex<Held>,
    /// Tells a release in the background that the session is waiting for `held`.
    pub(super) is_wanted: Notify,
    /// The same table as in `held`, which stays locked while the session waits for a lock.
    pub(super) locks: LockTable,
    pub(super) link: env::sync::Mutex<Option<Link>>,
}

impl Default for AdvisoryLocks {
    fn default() -> AdvisoryLocks {
        let held = Held::default();
        let locks = held.locks.clone();
        let (is_used, owner) = (AtomicBool::new(false), AtomicU64::new(0));
        AdvisoryLocks {
            is_used,
            owner,
            held: Mutex::new(held),
            is_wanted: Notify::new(),
            locks,
            link: env::sync::Mutex::default(),
        }
    }
}

type LockTable = Arc<env::sync::Mutex<BTreeMap<LockName, Counts>>>;

/// See [`ClusterView::link`](peers::ClusterView::link).
type Link = BoxFuture<'static, Vec<TxnId>>;

#[derive(Default)]
pub(super) struct Held {
    pub(super) owner: Option<Transaction>,
    /// Includes locks with a count of zero: those being acquired, and those left by a cancelled statement.
    pub(super) locks: LockTable,
    /// The locks that the running statement has taken. A retry releases them.
    pub(super) taken: Vec<Wanted>,
    /// The number of session-scoped acquisitions, which savepoints do not undo.
    pub(super) taken_by_session: u64,
    /// True while a background task repeats a release that has failed.
    pub(super) is_release_pending: bool,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Counts {
    pub(super) session: Count,
    pub(super) transaction: Count,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub(super) struct Count {
    pub(super) exclusive: u32,
    pub(super) shared: u32,
}

/// The locks of a block at a savepoint.
#[derive(Clone, Debug, Default)]
pub struct AtSavepoint {
    pub(super) counts: BTreeMap<LockName, Count>,
    /// `None`: nothing was held.
    pub(super) queues: Option<Queues>,
}

impl AtSavepoint {
    pub fn bytes(&self) -> usize {
        self.counts.len() * size_of::<(LockName, Count)>()
    }
}

/// The owner's position in the queues at a savepoint.
#[derive(Clone, Copy, Debug)]
pub(super) struct Queues {
    pub(super) owner: TxnId,
    pub(super) savepoint: Savepoint,
    pub(super) taken_by_session: u64,
}

impl Counts {
    pub(super) fn is_zero(&self) -> bool {
        *self == Counts::default()
    }

    /// True if the held modes include this one.
    pub(super) fn covers(&self, is_shared: bool) -> bool {
        self.session.exclusive + self.transaction.exclusive > 0
            || is_shared && self.session.shared + self.transaction.shared > 0
    }

    pub(super) fn of(&mut self, scope: Scope, is_shared: bool) -> &mut u32 {
        let count = match scope {
            Scope::Session => &mut self.session,
            Scope::Transaction => &mut self.transaction,
        };
        if is_shared { &mut count.shared } else { &mut count.exclusive }
    }
}

impl AdvisoryLocks {
    /// The id under which the session is queued; zero if it never had a lock.
    pub fn owner(&self) -> TxnId {
        TxnId(self.owner.load(Ordering::Relaxed))
    }

    /// The locks of the transaction, as durable locks on their queues.
    pub fn to_prepare(&self) -> SqlResult<Vec<(Span, LockMode)>> {
        let mut locks = Vec::new();
        for (name, counts) in self.locks.lock().iter().filter(|(_, counts)| counts.transaction != Count::default()) {
            if counts.session != Count::default() {
                let message =
                    "cannot PREPARE while holding both session-level and transaction-level locks on the same object";
                return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message));
            }
            let mode = if counts.transaction.exclusive > 0 { LockMode::Update } else { LockMode::Share };
            locks.push((Span::point(name.queue_key()), mode));
        }
        Ok(locks)
    }

    pub fn holds_any(&self) -> bool {
        self.locks.lock().values().any(|counts| counts.covers(true))
    }

    /// The locks that are held, once for each mode: the name, and whether the mode is shared.
    pub fn list(&self) -> Vec<(LockName, bool)> {
        let mut list = Vec::new();
        for (name, Counts { session, transaction }) in self.locks.lock().iter() {
            let modes =
                [(false, session.exclusive + transaction.exclusive), (true, session.shared + transaction.shared)];
            list.extend(modes.into_iter().filter(|(_, count)| *count > 0).map(|(is_shared, _)| (*name, is_shared)));
        }
        list
    }
}
