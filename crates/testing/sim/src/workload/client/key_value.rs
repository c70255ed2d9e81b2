//! Runs statements through the key-value interface of `txn`.

use keyspace::{Key, Span, TableId};
use txn::{KeyValue, ScanSpec, Transaction, TxnResult};
use workloads::history::{Numbers, RowKey, Statement, Uniqueness};

use crate::workload::rows::{decode, encode, exclusive, get, row_key, rows_span, scan};

/// The key under which the row is stored.
pub fn key_of(row: &RowKey) -> Key {
    row_key(TableId(row.table.0.into()), &row.columns.iter().copied().map(i64::from).collect::<Vec<_>>())
}

pub(super) async fn execute(txn: &Transaction, statement: &Statement) -> TxnResult<Vec<Numbers>> {
    match statement {
        Statement::Get { row, locks } => return Ok(read(txn, &key_of(row), *locks).await?.into_iter().collect()),
        Statement::GetAll(rows) => {
            let keys: Vec<Key> = rows.iter().map(key_of).collect();
            return txn
                .reads()
                .get(txn.snapshot(), &keys, None)
                .await?
                .iter()
                .flatten()
                .map(|value| decode(value))
                .collect();
        }
        Statement::Scan(prefix) => return values(&scan(txn, Span::prefix(key_of(prefix))).await?),
        Statement::Last(table) => {
            let spec = ScanSpec {
                reverse: true,
                rows_max: 1,
                ..ScanSpec::new(txn.snapshot(), rows_span(TableId(table.0.into()), &[]))
            };
            let mut last = txn.reads().scan(spec);
            return values(&last.next_page().await?);
        }
        Statement::Insert(row, numbers, Uniqueness::Assumed) | Statement::Put(row, numbers) => {
            txn.writes().put(key_of(row), Some(encode(numbers)), false)?;
        }
        Statement::Insert(row, numbers, uniqueness) => {
            let key = key_of(row);
            if *uniqueness == Uniqueness::Locked && !txn.locks().lock_implicitly(&[&key[..]]).await? {
                read(txn, &key, true).await?;
            }
            txn.writes().put_new(key, encode(numbers))?;
        }
        Statement::Delete(row) => txn.writes().put(key_of(row), None, false)?,
        Statement::Append { row, number, locks } => {
            let key = key_of(row);
            let mut numbers = read(txn, &key, *locks).await?.unwrap_or_default();
            numbers.push(*number);
            txn.writes().put(key, Some(encode(&numbers)), false)?;
        }
        Statement::Swap { row, from, to, locks } => {
            let key = key_of(row);
            if read(txn, &key, *locks).await? == Some(vec![*from]) {
                txn.writes().put(key, Some(encode(&[*to])), false)?;
                return Ok(vec![vec![*to]]);
            }
        }
    }
    Ok(Vec::new())
}

async fn read(txn: &Transaction, key: &Key, locks: bool) -> TxnResult<Option<Numbers>> {
    get(txn, key, locks.then(exclusive)).await?.map(|value| decode(&value)).transpose()
}

fn values(rows: &[KeyValue]) -> TxnResult<Vec<Numbers>> {
    rows.iter().map(|row| decode(&row.value)).collect()
}
