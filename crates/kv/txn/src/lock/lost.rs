//! Finds out whether another transaction has written under a lock that this one has lost (protocol.md, rule 19).
//!
//! The commit validates all locks. This check is for an error before the commit, which such a write may have caused.

use keyspace::{Key, Span, Timestamp};
use rpc::range::{LockMode, LockedKey};

use crate::buffer::Batch;
use crate::state::Core;
use crate::state::read_set::SPANS_MAX;
use crate::{Conflict, Locks, TxnError, TxnResult};

/// The bytes of buffered writes that are checked at a time.
const PAGE_BYTES: usize = 256 << 10;

impl Locks<'_> {
    /// Fails with `Serialization` if another transaction has written a key whose explicit lock this one has lost.
    pub async fn check_locked_rows(self) -> TxnResult<()> {
        let core = self.core();
        if core.is_speculative() || core.state.lock().locks.counting(&Key::MIN).next().is_none() {
            return Ok(());
        }
        core.check_explicit_locks(core.client.fresh().await?.at).await
    }

    /// The same for the keys that it has inserted under implicit locks. It also fails for a duplicate that was committed between the
    /// read of its key and the lock.
    pub async fn check_implicit_inserts(self) -> TxnResult<()> {
        let core = self.core();
        let checked_at = {
            let inserts = &core.state.lock().inserts;
            inserts.checked_at.filter(|_| inserts.implicit > 0)
        };
        let Some(checked_at) = checked_at else { return Ok(()) };
        core.check_inserts(checked_at, core.client.fresh().await?.at).await
    }
}

impl Core {
    async fn check_explicit_locks(&self, now: Timestamp) -> TxnResult<()> {
        let mut start = Key::MIN;
        loop {
            let page: Vec<LockedKey> = self.state.lock().locks.counting(&start).take(SPANS_MAX).collect();
            let Some(last) = page.last() else { return Ok(()) };
            start = last.key.successor();
            let (shared, mut locks): (Vec<_>, Vec<_>) =
                page.into_iter().partition(|lock| lock.mode == LockMode::KeyShare);
            locks.extend(self.without_a_row(shared, now).await?);
            locks.retain(|lock| lock.seen < now);
            locks.sort_by_key(|lock| lock.seen);
            for group in locks.chunk_by(|a, b| a.seen == b.seen) {
                self.check_unchanged(group.iter().map(|lock| lock.key.clone()).collect(), group[0].seen, now).await?;
            }
        }
    }

    /// KEY SHARE permits updates, so only the keys whose rows are gone are suspect.
    async fn without_a_row(&self, locks: Vec<LockedKey>, now: Timestamp) -> TxnResult<Vec<LockedKey>> {
        let keys: Vec<Key> = locks.iter().map(|lock| lock.key.clone()).collect();
        let snapshot = self.state.lock().snapshot();
        let rows = self.get_untracked(snapshot, &keys, Some(now)).await?;
        Ok(locks.into_iter().zip(rows).filter(|(_, row)| row.is_none()).map(|(lock, _)| lock).collect())
    }

    /// The keys that are locked implicitly are known only to the write buffer (rule 50).
    async fn check_inserts(&self, checked_at: Timestamp, now: Timestamp) -> TxnResult<()> {
        self.state.lock().buffer.sort_backlog()?;
        let mut next = Some(Key::MIN);
        while let Some(start) = next {
            let (rest, mut page) = (Span::new(start, Key::MAX), Batch::new(PAGE_BYTES));
            next = self
                .state
                .lock()
                .buffer
                .fill_batch(&rest, &mut page, |key, write| write.must_be_absent.then_some(key))?;
            self.check_unchanged(page.writes.into_iter().flatten().collect(), checked_at, now).await?;
        }
        Ok(())
    }

    async fn check_unchanged(&self, keys: Vec<Key>, from: Timestamp, to: Timestamp) -> TxnResult<()> {
        if keys.is_empty() {
            return Ok(());
        }
        self.refresh_spans(keys.into_iter().map(Span::point).collect(), from, to).await.map_err(|error| match error {
            TxnError::Serialization { key, other, .. } => TxnError::serialization(Conflict::LockLost, key, other),
            error => error,
        })
    }
}
