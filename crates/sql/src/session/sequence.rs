//! `nextval` and `setval`. Both act outside the calling transaction, so no session waits for another one's commit.

mod blocks;
mod expected;

use std::sync::Arc;

use expr::Oid;
use txn::{Allocation, Isolation, LockMode, LockSpec, LockWait, Transaction, TxnOptions, TxnResult, Visible};

use self::blocks::Blocks;
pub(crate) use self::blocks::SessionSequences;
use self::expected::ExpectedCalls;
use super::{Functions, Server};
use catalog::Retry;
use catalog::SqlError;
use catalog::SqlResult;
use catalog::cluster_version::V3;
use catalog::sequence::{SequenceState, value_key};
use catalog::{Catalog, RelationKind, SequenceDescriptor};

/// Attempts of one change of a sequence's state that conflicts with others.
const TRIES_MAX: u32 = 100;

/// What one statement keeps of sequences.
#[derive(Default)]
pub(crate) struct StatementSequences {
    /// Values of CACHE 1 sequences that were allocated together for a batch of rows. They must not outlive the statement:
    /// later values have to be above those that other sessions have got meanwhile.
    blocks: Blocks,
    expected: ExpectedCalls,
}

impl Server {
    /// The sequence's `last_value` and `is_called` at this moment, whatever the caller's snapshot is.
    pub(crate) async fn sequence_state(&self, sequence: &SequenceDescriptor) -> SqlResult<SequenceState> {
        Ok(sequence.current_state(&self.config.txn, self.is_version_active(V3).await).await?)
    }

    /// Up to `count` values.
    async fn allocate(&self, sequence: &SequenceDescriptor, count: u64) -> SqlResult<Allocation> {
        if self.is_version_active(V3).await {
            return with_retries(|| self.config.txn.allocate(sequence.request(count))).await;
        }
        let allocate = || async {
            let (txn, state) = self.lock_sequence(sequence).await?;
            let allocation = state.allocate(&sequence.into(), count);
            store(txn, sequence, allocation.state).await.map(|()| allocation)
        };
        Box::pin(with_retries(allocate)).await
    }

    /// A new transaction that has locked the sequence's stored state.
    async fn lock_sequence(&self, sequence: &SequenceDescriptor) -> TxnResult<(Transaction, SequenceState)> {
        let options = TxnOptions { isolation: Isolation::ReadCommitted, ..TxnOptions::default() };
        let txn = self.config.txn.begin(options).await?;
        txn.begin_statement().await?;
        let lock = LockSpec { mode: LockMode::Update, wait: LockWait::Block { timeout: None }, absent_too: true };
        let mut found = txn.get_many(&[value_key(sequence.storage)], Some(lock), Visible::Everything, true).await?;
        let state = SequenceState::load(found.pop().flatten().as_deref(), &sequence.into())?;
        Ok((txn, state))
    }
}

impl Functions {
    pub(crate) async fn nextval(&self, txn: &Transaction, oid: Oid) -> SqlResult<i64> {
        let (_, known) = find(&self.catalog, oid)?;
        let wanted = self.sequences.lock().expected.take(oid);
        let value = match self.with_blocks(known, |blocks| blocks.pop(oid, known)) {
            Some(value) => value,
            None => {
                let catalog = self.current_catalog(txn, oid).await?;
                let (name, sequence) = find(&catalog, oid)?;
                let count = wanted.next_multiple_of(sequence.cache.max(1).cast_unsigned());
                let mut values = self.server.allocate(sequence, count).await?;
                let first = values.pop_first(sequence.increment).ok_or_else(|| exhausted(name, sequence))?;
                self.with_blocks(known, |blocks| blocks.put(oid, known, values, sequence.increment));
                first
            }
        };
        self.state.sequences(|sequences| sequences.note_nextval(oid, value));
        Ok(value)
    }

    pub(crate) async fn setval(&self, txn: &Transaction, oid: Oid, state: SequenceState) -> SqlResult<()> {
        let catalog = self.current_catalog(txn, oid).await?;
        let (name, sequence) = find(&catalog, oid)?;
        let (value, min, max) = (state.last_value, sequence.min, sequence.max);
        if !(min..=max).contains(&value) {
            let message = format!("setval: value {value} is out of bounds for sequence \"{name}\" ({min}..{max})");
            return Err(SqlError::new(sqlstate::NUMERIC_VALUE_OUT_OF_RANGE, message));
        }
        with_retries(|| async { store(self.server.lock_sequence(sequence).await?.0, sequence, state).await }).await?;
        self.sequences.lock().blocks.discard(oid);
        self.state.sequences(|sequences| sequences.note_setval(oid, state));
        Ok(())
    }

    fn with_blocks<T>(&self, sequence: &SequenceDescriptor, action: impl FnOnce(&mut Blocks) -> T) -> T {
        if sequence.cache > 1 {
            self.state.sequences(|sequences| action(&mut sequences.blocks))
        } else {
            action(&mut self.sequences.lock().blocks)
        }
    }

    /// A catalog with the sequence as it is now, and with the transaction's own changes. The statement's catalog may be so old
    /// that the sequence has been restarted since, and then its old values must not be continued.
    async fn current_catalog(&self, txn: &Transaction, oid: Oid) -> SqlResult<Arc<Catalog>> {
        if txn.has_fresh_snapshot() {
            return Ok(self.catalog.clone());
        }
        let stamp = self.server.config.txn.stamp().await?;
        let now = Box::pin(self.server.catalogs.at(stamp, Some(&self.catalog))).await?;
        // An old snapshot may still use a sequence that has been dropped.
        Ok(if now.table(oid).is_some() { now } else { self.catalog.clone() })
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

/// The name and the descriptor of a sequence.
fn find(catalog: &Catalog, oid: Oid) -> SqlResult<(&str, &SequenceDescriptor)> {
    match catalog.table(oid) {
        Some(table) => match &table.kind {
            RelationKind::Sequence(sequence) => Ok((&table.name, sequence)),
            _ => Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("\"{}\" is not a sequence", table.name))),
        },
        None => Err(SqlError::new(sqlstate::UNDEFINED_TABLE, format!("relation with OID {oid} does not exist"))),
    }
}

fn exhausted(name: &str, sequence: &SequenceDescriptor) -> SqlError {
    let (which, bound) = if sequence.increment > 0 { ("maximum", sequence.max) } else { ("minimum", sequence.min) };
    SqlError::new(
        sqlstate::SEQUENCE_GENERATOR_LIMIT_EXCEEDED,
        format!("nextval: reached {which} value of sequence \"{name}\" ({bound})"),
    )
}
