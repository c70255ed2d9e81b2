//! Support for statements that lock a row weakly or not at all: upgrading the lock later, and checking for concurrent
//! changes.

use bytes::Bytes;
use env::BoxFuture;
use keyspace::{Key, Span};
use rpc::range::{LockSpec, LockWait};

use crate::lock::release;
use crate::{Conflict, Locks, Snapshot, TxnError, TxnResult};

impl<'t> Locks<'t> {
    /// [`Reads::get_latest`](crate::Reads::get_latest) for keys that include rows which the statement with `snapshot` has locked more weakly.
    /// It releases such a row before it waits for it, because the other holder may be about to update the row, and the two
    /// would deadlock. The statement must restart if the row changes meanwhile.
    pub fn get_upgrading(
        self,
        snapshot: Snapshot,
        keys: &'t [Key],
        lock: LockSpec,
    ) -> BoxFuture<'t, TxnResult<Vec<Option<Bytes>>>> {
        Box::pin(async move {
            let (latest, at_once) = (snapshot.with_own_writes(), LockSpec { wait: LockWait::NoWait, ..lock });
            let unlocked = self.unlocked_among(keys);
            loop {
                let busy = match self.txn.reads().get_latest(latest, keys, Some(at_once)).await {
                    Err(TxnError::LockNotAvailable { key, .. }) => key,
                    result => return result,
                };
                let may_release = {
                    let state = self.core().state.lock();
                    state.locks.is_weaker_since(&busy, lock.mode, snapshot.command) && !state.buffer.writes(&busy)?
                };
                if !may_release {
                    return self.txn.reads().get_latest(latest, keys, Some(lock)).await;
                }
                // Other ranges may have granted their keys, even if their responses were not awaited.
                self.release_unwritten(unlocked.iter().chain([&busy]).cloned().collect()).await?;
                self.txn.reads().get(snapshot, &[busy], Some(lock)).await?;
            }
        })
    }

    async fn release_unwritten(self, mut keys: Vec<Key>) -> TxnResult<()> {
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

    /// Fails with `Serialization` if another transaction has changed one of `keys`, which ascend, since `snapshot`.
    pub fn require_unchanged(self, snapshot: Snapshot, keys: Vec<Key>) -> BoxFuture<'t, TxnResult<()>> {
        Box::pin(async move {
            // The validation covers all that a speculative transaction reads.
            if self.txn.is_speculative() {
                return self.txn.reads().get(snapshot.without_own_writes(), &keys, None).await.map(drop);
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
