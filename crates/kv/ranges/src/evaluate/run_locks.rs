//! Locks the rows of a response together, with one check of their span in place of one for each row (rule 50).

use env::{buggify, probe};
use keyspace::{Block, Key, Timestamp, TxnId};
use rpc::KvResult;
use rpc::range::{LockMode, LockSpec, LockWait};

use super::{Evaluation, engine_error};

/// Fewer rows are locked one by one.
const ROWS_MIN: usize = 64;

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum KeySource {
    Scan,
    /// Any number of rows may be between the keys, so their span is not read.
    Gets,
}

impl Evaluation<'_> {
    /// Returns true if the keys, which were read at `at`, are locked and have no newer version and no writer. Otherwise the
    /// caller must lock and check each, some of which may be locked already.
    pub fn lock_together<'k>(
        &self,
        txn: TxnId,
        lock: LockSpec,
        keys: impl DoubleEndedIterator<Item = &'k Key> + Clone,
        at: Timestamp,
        source: KeySource,
    ) -> KvResult<bool> {
        let count = keys.clone().count();
        let is_few = count < 2 || count < ROWS_MIN && !buggify!(&self.shared.env, "few_keys_are_many", 0.3);
        // Shared locks of gets are those of foreign key checks, whose keys other transactions usually lock too.
        let is_shared = source == KeySource::Gets && !matches!(lock.mode, LockMode::NoKeyUpdate | LockMode::Update);
        if is_few || is_shared || lock.wait == LockWait::SkipLocked {
            return Ok(false);
        }
        let Some(keys) = Block::of_monotonic_keys(keys) else { return Ok(false) };
        let span = keys.span();
        if !self.replica.locks.acquire_run(txn, self.from, &keys, lock.mode)?
            || self.obstacle(&span, Timestamp::MAX, Some(txn)).is_some()
            || self.replica.intents.foreign_lock_in(&span, txn, lock.mode).is_some()
        {
            return Ok(false);
        }
        probe!("rows_locked_together");
        let changed = match self.replica.recent_writes.changed_in(std::slice::from_ref(&span), at, Timestamp::MAX) {
            Some(changed) => changed,
            None if source == KeySource::Gets => return Ok(false),
            None => mvcc::changed_in(&self.latest(), &span, at, Timestamp::MAX).map_err(engine_error)?,
        };
        Ok(changed.is_none())
    }
}
