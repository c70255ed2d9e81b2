//! The keys of the workloads' rows, and helpers that read them.

use bytes::Bytes;
use keyspace::{IndexId, Key, Span, TableId, encoding, index_span};
use txn::{KeyValue, LockMode, LockSpec, LockWait, ScanSpec, Transaction, TxnError, TxnResult};

pub(super) fn row_key(table: TableId, columns: &[i64]) -> Key {
    let mut key = index_span(table, IndexId::PRIMARY).start.to_vec();
    for column in columns {
        encoding::put_int(&mut key, *column);
    }
    key.into()
}

/// All rows of a table that begin with these columns.
pub(super) fn rows_span(table: TableId, columns: &[i64]) -> Span {
    Span::prefix(row_key(table, columns))
}

pub(super) fn exclusive() -> LockSpec {
    LockSpec { mode: LockMode::Update, wait: LockWait::Block { timeout: None }, absent_too: true }
}

pub(super) async fn get(txn: &Transaction, key: &Key, lock: Option<LockSpec>) -> TxnResult<Option<Bytes>> {
    let found = txn.reads().get(txn.snapshot(), std::slice::from_ref(key), lock).await?;
    Ok(found.into_iter().next().flatten())
}

pub(super) async fn scan(txn: &Transaction, span: Span) -> TxnResult<Vec<KeyValue>> {
    txn.reads().scan_span(span).await
}

/// Reads the latest state, as a constraint check does. The read is not validated at commit.
pub(super) async fn check(txn: &Transaction, span: Span) -> TxnResult<Vec<KeyValue>> {
    txn.reads().scan_to_end(ScanSpec { untracked: true, ..ScanSpec::new(txn.snapshot(), span) }).await
}

/// Encodes numbers as the value of a row.
pub(super) fn encode(numbers: &[u32]) -> Bytes {
    numbers.iter().flat_map(|number| number.to_be_bytes()).collect()
}

pub(super) fn decode(bytes: &[u8]) -> TxnResult<Vec<u32>> {
    let (numbers, rest) = bytes.as_chunks();
    if !rest.is_empty() {
        return Err(TxnError::Corrupt { what: format!("a row is not what was written: {bytes:?}") });
    }
    Ok(numbers.iter().map(|number| u32::from_be_bytes(*number)).collect())
}

/// The only number in a row.
pub(super) fn decode_one(bytes: &[u8]) -> TxnResult<u32> {
    match decode(bytes)?[..] {
        [number] => Ok(number),
        ref other => Err(TxnError::Corrupt { what: format!("a row holds {other:?}") }),
    }
}
