//! The rows that record how far a subscription has applied. They commit together with the changes.

use std::collections::BTreeMap;

use bytes::Bytes;
use keyspace::encoding::{put_uint, take_uint};
use keyspace::{IndexId, Key, Span, TableId};
use prost::Message;
use sqlstate::{SqlError, SqlResult};
use txn::{LockMode, LockSpec, LockWait, Transaction, TxnClient, TxnOptions};
use types::Oid;

use crate::Lsn;

const TABLE: TableId = TableId(35);

/// The table OID under which the progress of the whole subscription is stored.
const NO_TABLE: Oid = Oid(0);

#[derive(Clone, Debug, Default)]
pub struct Progress {
    /// All of the publisher's transactions below it are applied.
    pub applied: Lsn,
    /// The tables that have been copied, each with the position of its snapshot.
    pub copied: BTreeMap<Oid, Lsn>,
}

impl Progress {
    pub async fn load(client: &TxnClient, subscription: Oid) -> SqlResult<Progress> {
        let txn = client.begin(TxnOptions { read_only: true, ..TxnOptions::default() }).await?;
        let mut copied = rows(&txn, subscription).await?;
        txn.commit().await?;
        Ok(Progress { applied: copied.remove(&NO_TABLE).unwrap_or_default(), copied })
    }

    /// Lets a table be copied again when it next joins the subscription.
    pub fn forget_table(txn: &Transaction, subscription: Oid, table: Oid) -> SqlResult<()> {
        Ok(txn.writes().put(key(subscription, table), None, true)?)
    }

    pub async fn delete(txn: &Transaction, subscription: Oid) -> SqlResult<()> {
        rows(txn, subscription)
            .await?
            .into_keys()
            .try_for_each(|table| Progress::forget_table(txn, subscription, table))
    }

    /// Fails if another worker has applied changes meanwhile.
    pub(super) async fn advance(txn: &Transaction, subscription: Oid, from: Lsn, to: Lsn) -> SqlResult<()> {
        replace(txn, key(subscription, NO_TABLE), from, to).await
    }

    /// Fails if another worker has copied the table meanwhile.
    pub(super) async fn record_copy(txn: &Transaction, subscription: Oid, table: Oid, at: Lsn) -> SqlResult<()> {
        replace(txn, key(subscription, table), Lsn::default(), at).await
    }
}

async fn replace(txn: &Transaction, key: Key, expected: Lsn, new: Lsn) -> SqlResult<()> {
    let lock = LockSpec { mode: LockMode::Update, wait: LockWait::Block { timeout: None }, absent_too: true };
    let stored = txn.reads().get(txn.snapshot(), std::slice::from_ref(&key), Some(lock)).await?.pop().flatten();
    if stored.map(decode).transpose()?.unwrap_or_default() != expected {
        return Err(SqlError::new(sqlstate::SERIALIZATION_FAILURE, "another worker has applied the same changes"));
    }
    Ok(txn.writes().put(key, Some(new.0.encode_to_vec().into()), false)?)
}

async fn rows(txn: &Transaction, subscription: Oid) -> SqlResult<BTreeMap<Oid, Lsn>> {
    let (prefix, mut rows) = (prefix(subscription), BTreeMap::new());
    for row in txn.reads().scan_span(Span::prefix(prefix.clone().into())).await? {
        let table = take_uint(&mut &row.key[prefix.len()..]).and_then(|oid| oid.try_into().ok()).map(Oid);
        rows.insert(table.ok_or_else(corrupted)?, decode(row.value)?);
    }
    Ok(rows)
}

fn prefix(subscription: Oid) -> Vec<u8> {
    let mut key = Vec::new();
    [TABLE.0, IndexId::PRIMARY.0, subscription.0.into()].into_iter().for_each(|part| put_uint(&mut key, part));
    key
}

fn key(subscription: Oid, table: Oid) -> Key {
    let mut key = prefix(subscription);
    put_uint(&mut key, table.0.into());
    key.into()
}

fn decode(value: Bytes) -> SqlResult<Lsn> {
    u64::decode(value).map(Lsn).map_err(|_| corrupted())
}

fn corrupted() -> SqlError {
    SqlError::new(sqlstate::DATA_CORRUPTED, "the progress of a subscription cannot be decoded")
}
