//! Drawing from sequences: small transactions of their own, so that nobody waits for the end of another's.

use std::collections::VecDeque;
use std::sync::Arc;

use expr::Oid;
use txn::{Isolation, LockMode, LockSpec, LockWait, Transaction, TxnOptions, Visible};

use super::Server;
use crate::catalog::sequence::{SequenceState, value_key};
use crate::catalog::{Catalog, RelationKind, SequenceDescriptor, Table};
use crate::{Retry, SqlError, SqlResult};

/// Times to try while others draw too.
const TRIES_MAX: u32 = 100;

impl Server {
    /// The sequence's `last_value` and `is_called` at this moment, whatever the caller's snapshot is.
    pub(crate) async fn sequence_state(&self, sequence: &SequenceDescriptor) -> SqlResult<SequenceState> {
        let client = &self.config.txn;
        let stored = client.read_one(client.stamp().await?.at, &value_key(sequence.storage)).await?;
        let Some(stored) = stored else { return Ok(SequenceState::initial(sequence)) };
        SequenceState::decode(&stored).ok_or_else(|| SqlError::new("XX001", "a sequence's value cannot be read"))
    }
}

/// Up to `count` numbers, or as many as the sequence's CACHE says if that is more; one at least.
pub(super) async fn draw(server: &Server, catalog: &Arc<Catalog>, oid: Oid, count: u64) -> SqlResult<VecDeque<i64>> {
    let mut tries = 0;
    loop {
        match try_draw(server, catalog, oid, count).await {
            Err(error) if error.0.retry != Retry::No && tries < TRIES_MAX => tries += 1,
            result => return result,
        }
    }
}

/// `setval`.
pub(super) async fn set(
    server: &Server,
    catalog: &Arc<Catalog>,
    oid: Oid,
    value: i64,
    is_called: bool,
) -> SqlResult<()> {
    let mut tries = 0;
    loop {
        match try_set(server, catalog, oid, SequenceState { last_value: value, is_called }).await {
            Err(error) if error.0.retry != Retry::No && tries < TRIES_MAX => tries += 1,
            result => return result,
        }
    }
}

fn find(catalog: &Catalog, oid: Oid) -> SqlResult<(Table, SequenceDescriptor)> {
    match catalog.table(oid) {
        Some(table) => match &table.kind {
            RelationKind::Sequence(sequence) => Ok((table.clone(), sequence.clone())),
            _ => Err(SqlError::new("42809", format!("\"{}\" is not a sequence", table.name))),
        },
        None => Err(SqlError::new("42P01", format!("relation with OID {oid} does not exist"))),
    }
}

/// A transaction, and the sequence as it is now. `catalog` is that of the statement which asks: it alone has what that
/// one's transaction has changed, and it may be so old that others have restarted the sequence since. Nobody goes on
/// with the old numbers then.
async fn begin(
    server: &Server,
    catalog: &Arc<Catalog>,
    oid: Oid,
) -> SqlResult<(Transaction, Table, SequenceDescriptor)> {
    let options = TxnOptions { isolation: Isolation::ReadCommitted, ..TxnOptions::default() };
    let txn = server.config.txn.begin(options).await?;
    txn.begin_statement().await?;
    let now = server.catalogs.at(txn.stamp(), Some(catalog)).await?;
    // Who reads in the past may still use one that is gone.
    let known = if now.table(oid).is_some() { &now } else { catalog };
    let (table, sequence) = find(known, oid)?;
    Ok((txn, table, sequence))
}

/// The sequence's state, locked.
async fn read(txn: &Transaction, sequence: &SequenceDescriptor) -> SqlResult<SequenceState> {
    let key = value_key(sequence.storage);
    let wait = LockWait::Block { timeout: None };
    let lock = LockSpec { mode: LockMode::Update, wait, absent_too: true };
    let found = txn.get_many(&[key], Some(lock), Visible::Everything, true).await?;
    match found.into_iter().next().flatten() {
        None => Ok(SequenceState::initial(sequence)),
        Some(value) => {
            let state = SequenceState::decode(&value);
            state.ok_or_else(|| SqlError::new("XX001", "a sequence's value cannot be read"))
        }
    }
}

async fn try_draw(server: &Server, catalog: &Arc<Catalog>, oid: Oid, count: u64) -> SqlResult<VecDeque<i64>> {
    let (txn, table, sequence) = begin(server, catalog, oid).await?;
    let count = count.max(sequence.cache.max(1) as u64).min(10_000);
    let mut state = read(&txn, &sequence).await?;
    let (first, count) = state.advance(&table.name, &sequence, count)?;
    txn.put(value_key(sequence.storage), Some(state.encode()), false)?;
    txn.commit().await?;
    Ok((0..count).map(|at| first + at as i64 * sequence.increment).collect())
}

async fn try_set(server: &Server, catalog: &Arc<Catalog>, oid: Oid, state: SequenceState) -> SqlResult<()> {
    let (txn, table, sequence) = begin(server, catalog, oid).await?;
    let (value, min, max) = (state.last_value, sequence.min, sequence.max);
    if !(min..=max).contains(&value) {
        let message = format!("setval: value {value} is out of bounds for sequence \"{}\" ({min}..{max})", table.name);
        return Err(SqlError::new("22003", message));
    }
    read(&txn, &sequence).await?;
    txn.put(value_key(sequence.storage), Some(state.encode()), false)?;
    txn.commit().await?;
    Ok(())
}
