//! Allocates sequence values. This happens outside the calling transaction, so no session waits for another's commit.

mod blocks;
mod predictions;

use catalog::SequenceDescriptor;
use catalog_store::sequence::{request, value_key};
use env::{BoxFuture, FastPath, FastPaths};
use sqlstate::{Retry, SqlError, SqlResult};
use txn::{Allocation, Isolation, LockMode, LockSpec, LockWait, SequenceState, TxnOptions, TxnResult};

pub use self::blocks::{Blocks, SessionSequences};
use crate::Server;

/// Attempts of one change of a sequence's state that conflicts with others.
const TRIES_MAX: u32 = 100;

impl Server {
    /// The sequence's `last_value` and `is_called` at this moment, whatever the caller's snapshot is.
    pub fn sequence_state<'a>(&'a self, sequence: &'a SequenceDescriptor) -> BoxFuture<'a, SqlResult<SequenceState>> {
        Box::pin(async move { Ok(self.config.txn.allocate(request(sequence, 0)).await?.state) })
    }

    /// Up to `count` values.
    pub async fn allocate(
        &self,
        sequence: &SequenceDescriptor,
        count: u64,
        fast_paths: &FastPaths,
    ) -> SqlResult<Allocation> {
        if let Some(allocation) = self.allocate_now(sequence, count, fast_paths) {
            return Ok(allocation);
        }
        Box::pin(with_retries(|| self.config.txn.allocate(request(sequence, count)))).await
    }

    /// [`Server::allocate`], if a leader on this node has reserved the values.
    pub fn allocate_now(
        &self,
        sequence: &SequenceDescriptor,
        count: u64,
        fast_paths: &FastPaths,
    ) -> Option<Allocation> {
        if !fast_paths.is_enabled(FastPath::LocalCall) {
            return None;
        }
        self.config.txn.allocate_now(&request(sequence, count)).inspect(|_| fast_paths.count(FastPath::LocalCall))
    }

    pub fn set_sequence<'a>(
        &'a self,
        sequence: &'a SequenceDescriptor,
        state: SequenceState,
    ) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(async move { with_retries(|| self.store_sequence(sequence, state)).await })
    }

    async fn store_sequence(&self, sequence: &SequenceDescriptor, state: SequenceState) -> TxnResult<()> {
        let read_committed = TxnOptions { isolation: Isolation::ReadCommitted, ..TxnOptions::default() };
        let txn = self.config.txn.begin(read_committed).await?;
        txn.begin_statement().await?;
        let key = value_key(sequence.storage);
        let lock = LockSpec { mode: LockMode::Update, wait: LockWait::Block { timeout: None }, absent_too: true };
        txn.reads().get_latest(txn.snapshot().with_own_writes(), std::slice::from_ref(&key), Some(lock)).await?;
        txn.writes().put(key, Some(state.encode()), false)?;
        txn.commit().await.map(drop)
    }
}

async fn with_retries<T, F: Future<Output = TxnResult<T>>>(attempt: impl Fn() -> F) -> SqlResult<T> {
    let mut tries = 0;
    loop {
        match attempt().await.map_err(SqlError::from) {
            Err(error) if error.0.retry != Retry::No && tries < TRIES_MAX => tries += 1,
            result => return result,
        }
    }
}
