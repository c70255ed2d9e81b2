//! The locks of a transaction, besides those that a [read](crate::Reads::get) takes on its rows.
//!
//! | file | contents |
//! | --- | --- |
//! | `row.rs`, `begin.rs` | the lock of one contended row, which may come with the start timestamp |
//! | `skip_locked.rs`, `weak.rs` | SKIP LOCKED, and upgrading a weak lock |
//! | `parents.rs` | the parents of foreign keys, which are locked with a claim or known already |
//! | `implicit.rs` | inserts and deletes without explicit locks |
//! | `hold.rs`, `lease.rs` | locks on objects other than rows, and the node's lease on them |
//! | `lost.rs`, `release.rs` | finding lost locks, and releasing locks |
//! | `lockers.rs` | the transactions of this node that may hold locks |

mod begin;
pub(crate) mod hold;
mod implicit;
pub(crate) mod lease;
pub(crate) mod lockers;
mod lost;
mod parents;
pub(crate) mod release;
mod row;
mod skip_locked;
mod weak;

use std::sync::Arc;
use std::time::Duration;

use env::BoxFuture;
use keyspace::Key;
use rpc::range::LockMode;

use crate::state::Core;
use crate::{Transaction, TxnResult};

/// Takes, checks and releases the locks of a transaction.
#[derive(Clone, Copy)]
pub struct Locks<'t> {
    txn: &'t Transaction,
}

impl Transaction {
    #[inline]
    pub fn locks(&self) -> Locks<'_> {
        Locks { txn: self }
    }
}

impl<'t> Locks<'t> {
    pub fn set_timeout(self, timeout: Option<Duration>) {
        self.core().state.lock().locker.timeout = timeout;
    }

    /// Releases one lock early. Only for a transaction that holds locks on behalf of a session and writes nothing.
    pub fn release(self, key: &'t Key) -> BoxFuture<'t, TxnResult<()>> {
        Box::pin(async move {
            self.core().state.lock().locks.forget(key);
            self.core().state.lock().locker.forget_unvalidated(key);
            release::keys(&self.core().client, self.core().id, vec![key.clone()]).await
        })
    }

    /// True if a constraint check has locked `key`, which may have a version above the read timestamp. It sends no request.
    pub fn is_locked_above_snapshot(self, key: &Key) -> bool {
        let state = self.core().state.lock();
        let lock = state.locks.write_lock(key);
        lock.table.is_some_and(|(_, seen)| seen > state.timestamps.read().at) && lock.seen_latest.is_none()
    }

    /// Those of `keys` that the transaction has not locked.
    pub fn unlocked_among(self, keys: &[Key]) -> Vec<Key> {
        let state = self.core().state.lock();
        keys.iter().filter(|key| !state.locks.holds(key)).cloned().collect()
    }

    /// Releases locks that were taken only to wait for their holders. `keys` are in key order, and come from a call of
    /// [`Locks::unlocked_among`] just before they were requested. Nothing may have been written under those locks.
    pub fn release_awaited(self, mut keys: Vec<Key>) -> BoxFuture<'t, TxnResult<()>> {
        Box::pin(async move {
            {
                let state = &mut *self.core().state.lock();
                keys.retain(|key| state.locks.holds(key));
                if keys.is_empty() {
                    return Ok(());
                }
                keys.iter().for_each(|key| state.locks.forget(key));
                state.locker.note_release(&state.locks);
            }
            release::keys(&self.core().client, self.core().id, keys).await
        })
    }

    /// The locks that the transaction holds, each with the strongest mode requested.
    pub fn list(self) -> Vec<(Key, LockMode)> {
        self.core().state.lock().locks.list()
    }

    #[inline]
    fn core(self) -> &'t Arc<Core> {
        self.txn.core()
    }
}
