//! The open transactions of this node that may hold locks.
//!
//! A delayed copy of a lock request can reach a new leader after the transaction has released its locks, and would
//! leave an orphaned lock. A waiter therefore periodically asks the holder's node whether the transaction is still open
//! (`ranges::evaluate::lock`).

use env::sync::Mutex;
use foldhash::fast::FixedState;
use hashbrown::HashSet;
use keyspace::TxnId;

/// The set is sharded so that sessions do not contend for one mutex.
/// The count is prime, because timestamps mostly differ by multiples of a power of two.
const SHARDS: usize = 17;

#[derive(Default)]
pub(crate) struct Lockers {
    shards: [Mutex<HashSet<TxnId, FixedState>>; SHARDS],
}

impl Lockers {
    pub fn add(&self, txn: TxnId) {
        self.shard(txn).lock().insert(txn);
    }

    pub fn remove(&self, txn: TxnId) {
        self.shard(txn).lock().remove(&txn);
    }

    pub fn contains(&self, txn: TxnId) -> bool {
        self.shard(txn).lock().contains(&txn)
    }

    fn shard(&self, txn: TxnId) -> &Mutex<HashSet<TxnId, FixedState>> {
        &self.shards[txn.0 as usize % SHARDS]
    }
}
