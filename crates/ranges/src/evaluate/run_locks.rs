//! Locks the rows of a scan's page together, with one check of their span in place of one for each row (rule 50).

use env::{buggify, probe};
use keyspace::{Block, Timestamp, TxnId};
use rpc::KvResult;
use rpc::range::{KeyValue, LockSpec, LockWait};

use super::{Evaluation, engine_error};

/// Fewer rows are locked one by one.
const ROWS_MIN: usize = 64;

impl Evaluation<'_> {
    /// Returns true if the rows, which a scan has read at `at`, are locked and have no newer version and no writer.
    /// Otherwise the caller must lock and check each, some of which may be locked already.
    pub fn lock_together(&self, txn: TxnId, lock: LockSpec, rows: &[KeyValue], at: Timestamp) -> KvResult<bool> {
        let [first, .., last] = rows else { return Ok(false) };
        let is_few = rows.len() < ROWS_MIN && !buggify!(&self.shared.env, "few_keys_are_many", 0.3);
        if is_few || lock.wait == LockWait::SkipLocked {
            return Ok(false);
        }
        let keys = rows.iter().map(|row| &row.key);
        let keys = if first.key < last.key { Block::of_keys(keys) } else { Block::of_keys(keys.rev()) };
        let Some(keys) = keys else { return Ok(false) };
        let span = keys.span();
        if !self.replica.locks.acquire_run(txn, self.from, keys, lock.mode)?
            || self.obstacle(&span, Timestamp::MAX, Some(txn)).is_some()
        {
            return Ok(false);
        }
        probe!("rows_locked_together");
        let changed = match self.replica.recent_writes.changed_in(std::slice::from_ref(&span), at, Timestamp::MAX) {
            Some(changed) => changed,
            None => mvcc::changed_in(&self.latest(), &span, at, Timestamp::MAX).map_err(engine_error)?,
        };
        Ok(changed.is_none())
    }
}
