//! Support for statements that lock a row weakly or not at all: upgrading the lock later, and checking for concurrent
//! changes.

use bytes::Bytes;
use env::BoxFuture;
use keyspace::{Key, Span};
use rpc::range::{LockSpec, LockWait};

use crate::{Conflict, Snapshot, Transaction, TxnError, TxnResult, release};

impl Transaction {
    /// [`Transaction::get_latest`] for keys that include rows which the statement with `snapshot` has locked more weakly.
    /// It releases such a row before it waits for it, because the other holder may be about to update the row, and the two
    /// would deadlock. The statement must restart if the row changes meanwhile.
    pub fn get_upgrading<'a>(
        &'a self,
        snapshot: Snapshot,
        keys: &'a [Key],
        lock: LockSpec,
    ) -> BoxFuture<'a, TxnResult<Vec<Option<Bytes>>>> {
        Box::pin(async move {
            let (latest, at_once) = (snapshot.with_own_writes(), LockSpec { wait: LockWait::NoWait, ..lock });
            let unlocked = self.unlocked_among(keys);
            loop {
                let busy = match self.get_latest(latest, keys, Some(at_once)).await {
                    Err(TxnError::LockNotAvailable { key, .. }) => key,
                    result => return result,
                };
                let may_release = {
                    let state = self.core().state.lock();
                    state.locks.is_weaker_since(&busy, lock.mode, snapshot.command) && !state.buffer.writes(&busy)?
                };
                if !may_release {
                    return self.get_latest(latest, keys, Some(lock)).await;
                }
                // Other ranges may have granted their keys, even if their responses were not awaited.
                self.release_unwritten(unlocked.iter().chain([&busy]).cloned().collect()).await?;
                self.get(snapshot, &[busy], Some(lock)).await?;
            }
        })
    }

    async fn release_unwritten(&self, mut keys: Vec<Key>) -> TxnResult<()> {
        let core = self.core();
        keys.sort_unstable();
        {
            let state = &mut *core.state.lock();
            keys.retain(|key| matches!(state.buffer.writes(key), Ok(false)));
            keys.iter().for_each(|key| state.locks.forget(key));
            state.locker.note_release(&state.locks);
        }
        release::keys(&core.client, core.id, keys).await
    }

    /// Declares that the writes to `span` follow from rows elsewhere, which the transaction has locked. Those rows decide its
    /// conflicts, so REPEATABLE READ may overwrite a version in `span` that is newer than its snapshot.
    pub fn mark_derived(&self, span: &Span) {
        self.core().state.lock().dependencies.mark_derived(span);
    }

    /// Fails with `Serialization` if another transaction has changed one of `keys`, which ascend, since `snapshot`.
    pub fn require_unchanged(&self, snapshot: Snapshot, keys: Vec<Key>) -> BoxFuture<'_, TxnResult<()>> {
        Box::pin(async move {
            // The validation covers all that a speculative transaction reads.
            if self.is_speculative() {
                return self.get(snapshot.without_own_writes(), &keys, None).await.map(drop);
            }
            let (core, spans) = (self.core(), keys.into_iter().map(Span::point).collect());
            let now = core.client.fresh().await?.at;
            core.refresh_spans(spans, snapshot.timestamp, now).await.map_err(|error| match error {
                TxnError::Serialization { key, other, .. } => {
                    TxnError::serialization(Conflict::Overwritten, key, other)
                }
                other => other,
            })
        })
    }
}
