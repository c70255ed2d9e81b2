//! A transaction as a holder of locks: how it waits, what it is charged, and what it holds besides its [`LockSet`].

use std::collections::BTreeMap;
use std::time::Duration;

use env::PinnedCharge;
use keyspace::{Key, Timestamp};
use rpc::range::{LockMode, LockTableId, ReadReply};

use crate::lazy::Lazy;
use crate::state::lock_set::{LockSet, Undone};
use crate::{CatalogTimestamp, TxnResult};

pub(crate) struct Locker {
    pub timeout: Option<Duration>,
    /// See [`Locks::pin_lock_table`](crate::Locks::pin_lock_table).
    pub pinned_table: Option<LockTableId>,
    /// See [`Locks::depend_on_lease`](crate::Locks::depend_on_lease).
    pub leased_since: Option<Timestamp>,
    /// The result of the last lock request at a later timestamp, for the restart that it has caused.
    pub reread: Option<Box<Reread>>,
    /// The last row for which the transaction has competed with another.
    pub contended: Option<Key>,
    /// See [`LockHandle::reveal_id`](crate::LockHandle::reveal_id).
    pub is_id_revealed: bool,
    /// The locks that were granted with `Keep::ToTheEnd`, and not released since.
    unvalidated: Lazy<BTreeMap<Key, LockMode>>,
    /// The memory charged for the lock set, as of the last request or release.
    memory: PinnedCharge,
    /// True if the transaction is in the client's [`Lockers`](crate::lock::lockers::Lockers).
    is_registered: bool,
}

/// A response that has arrived ahead of its request. It is valid until the statement ends or releases a lock.
pub(crate) struct Reread {
    pub timestamp: CatalogTimestamp,
    pub key: Key,
    pub mode: LockMode,
    pub reply: ReadReply,
}

impl Locker {
    pub fn new(memory: PinnedCharge) -> Locker {
        Locker {
            timeout: None,
            pinned_table: None,
            leased_since: None,
            reread: None,
            contended: None,
            is_id_revealed: false,
            unvalidated: Lazy::default(),
            memory,
            is_registered: false,
        }
    }

    /// Returns true the first time, when the caller must add the transaction to the client's list.
    pub fn register(&mut self) -> bool {
        !std::mem::replace(&mut self.is_registered, true)
    }

    pub fn is_registered(&self) -> bool {
        self.is_registered
    }

    /// Prepares for a request that adds to `locks`. Fails if the node has no memory for more.
    pub fn begin_request(&mut self, locks: &LockSet) -> TxnResult<()> {
        self.memory.set(locks.bytes());
        self.memory.check()?;
        self.reread = None;
        Ok(())
    }

    /// Records that `locks` has shrunk.
    pub fn note_release(&mut self, locks: &LockSet) {
        self.memory.set(locks.bytes());
        self.reread = None;
    }

    /// Returns true if `table` is not the pinned one, whose queue is then lost.
    pub fn has_lost_pinned_table(&mut self, table: LockTableId) -> bool {
        self.pinned_table.take_if(|pinned| *pinned != table).is_some()
    }

    pub fn grant_unvalidated(&mut self, key: &Key, mode: LockMode) {
        let granted = self.unvalidated.entry(key.clone()).or_insert(mode);
        *granted = granted.with(mode);
    }

    pub fn holds_unvalidated(&self, key: &Key, mode: LockMode) -> bool {
        self.unvalidated.get(key).is_some_and(|held| held.includes(mode))
    }

    pub fn forget_unvalidated(&mut self, key: &Key) {
        self.unvalidated.remove(key);
    }

    /// Completes the rollback of `locks`, and adds the abandoned waits to `undone`.
    pub fn roll_back(&mut self, locks: &mut LockSet, undone: &mut Undone) {
        self.unvalidated.retain(|key, _| !undone.changes(key));
        locks.undo_awaited(undone, &self.unvalidated);
        self.note_release(locks);
    }
}
