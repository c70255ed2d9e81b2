//! Allocates sequence values. This happens outside the calling transaction, so no session waits for another's commit.

mod blocks;

use catalog::SequenceDescriptor;
use catalog::cluster_version::V3;
use catalog_store::sequence::{current_state, options, request, value_key};
use sqlstate::{Retry, SqlError, SqlResult};
use txn::{Allocation, Isolation, LockMode, LockSpec, LockWait, SequenceState, Transaction, TxnOptions, TxnResult};

pub(crate) use self::blocks::{Blocks, SessionSequences};
use super::Server;

/// Attempts of one change of a sequence's state that conflicts with others.
const TRIES_MAX: u32 = 100;

impl Server {
    /// The sequence's `last_value` and `is_called` at this moment, whatever the caller's snapshot is.
    pub(crate) async fn sequence_state(&self, sequence: &SequenceDescriptor) -> SqlResult<SequenceState> {
        Ok(current_state(sequence, &self.config.txn, self.is_version_active(V3).await).await?)
    }

    /// Up to `count` values.
    pub(crate) async fn allocate(&self, sequence: &SequenceDescriptor, count: u64) -> SqlResult<Allocation> {
        if self.is_version_active(V3).await {
            return with_retries(|| self.config.txn.allocate(request(sequence, count))).await;
        }
        let allocate = || async {
            let (txn, state) = self.lock_sequence(sequence).await?;
            let allocation = state.allocate(&options(sequence), count);
            store(txn, sequence, allocation.state).await.map(|()| allocation)
        };
        Box::pin(with_retries(allocate)).await
    }

    pub(crate) async fn set_sequence(&self, sequence: &SequenceDescriptor, state: SequenceState) -> SqlResult<()> {
        with_retries(|| async { store(self.lock_sequence(sequence).await?.0, sequence, state).await }).await
    }

    /// A new transaction that has locked the sequence's stored state.
    async fn lock_sequence(&self, sequence: &SequenceDescriptor) -> TxnResult<(Transaction, SequenceState)> {
        let read_committed = TxnOptions { isolation: Isolation::ReadCommitted, ..TxnOptions::default() };
        let txn = self.config.txn.begin(read_committed).await?;
        txn.begin_statement().await?;
        let lock = LockSpec { mode: LockMode::Update, wait: LockWait::Block { timeout: None }, absent_too: true };
        let mut found =
            txn.get_latest(txn.snapshot().with_own_writes(), &[value_key(sequence.storage)], Some(lock)).await?;
        let state = SequenceState::load(found.pop().flatten().as_deref(), &options(sequence))?;
        Ok((txn, state))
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

async fn store(txn: Transaction, sequence: &SequenceDescriptor, state: SequenceState) -> TxnResult<()> {
    txn.put(value_key(sequence.storage), Some(state.encode()), false)?;
    txn.commit().await.map(drop)
}
