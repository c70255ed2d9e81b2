//! The changes of a transaction that rewrote a table.
//!
//! A rewrite moves all rows to new storage, where they cannot be told from those that later statements of the transaction
//! wrote. So the old rows are converted to the new columns and compared with the new ones. Usually nothing differs.

use bytes::Bytes;
use catalog::ColumnDescriptor;
use keyspace::{Key, Timestamp};
use sqlstate::SqlResult;
use txn::TxnClient;
use types::{Datum, Row};

use super::sorter::{Record, Sorted, Sorter};
use super::source::{TableScan, TableSource};

/// The rows that differ, in the new format. `None` if the differences cannot be told by the new primary key.
pub(super) async fn differences(
    txn: &TxnClient,
    old: &TableSource,
    new: &TableSource,
    at: Timestamp,
) -> SqlResult<Option<Sorted>> {
    let (mut rows, is_keyed) = (Sorter::new(txn.scratch()), new.table.row_id().is_none());
    let record = |key: Key, value: &Bytes| Record {
        at: at.0,
        key: if is_keyed { Bytes::copy_from_slice(&key) } else { value.clone() },
        ..Record::default()
    };
    let mut scan = TableScan::new(old.span(), at.before());
    while let Some(page) = scan.next_page(txn).await? {
        for (key, value) in page {
            let Some((key, value)) = convert(old, new, &old.decode(&key, &value)?)? else { return Ok(None) };
            rows.push(Record { old: Some(value.clone()), ..record(key, &value) })?;
        }
    }
    let mut scan = TableScan::new(new.span(), at);
    while let Some(page) = scan.next_page(txn).await? {
        for (key, value) in page {
            rows.push(Record { new: Some(value.clone()), ..record(key, &value) })?;
        }
    }
    pair_up(rows.finish()?, is_keyed, Sorter::new(txn.scratch())).await
}

/// Joins the records with equal keys. Without a primary key the whole row is the key, and may repeat.
async fn pair_up(mut rows: Sorted, is_keyed: bool, mut differences: Sorter) -> SqlResult<Option<Sorted>> {
    while let Some(mut change) = rows.pop()? {
        let (mut olds, mut news) = (u64::from(change.old.is_some()), u64::from(change.new.is_some()));
        while let Some(same) = rows.pop_if(|next| next.key == change.key)? {
            (olds, news) = (olds + u64::from(same.old.is_some()), news + u64::from(same.new.is_some()));
            (change.old, change.new) = (change.old.or(same.old), change.new.or(same.new));
        }
        tokio::task::coop::consume_budget().await;
        if olds == news && change.old == change.new {
            continue;
        }
        if !is_keyed || olds > 1 {
            return Ok(None);
        }
        differences.push(change)?;
    }
    differences.finish().map(Some)
}

/// The key and the value that an old row has if its values only change their types. `None` if it lacks a part of the key.
fn convert(old: &TableSource, new: &TableSource, row: &Row) -> SqlResult<Option<(Key, Bytes)>> {
    let value = |column: &ColumnDescriptor| {
        let (was, value) = old.table.row_columns().zip(row).find(|(was, _)| was.id == column.id && !was.hidden)?;
        if was.ty == column.ty || value.is_null() {
            return Some(value.clone());
        }
        let text = old.with_context(|ctx| value.text_form(was.ty, ctx)).ok()?;
        new.with_context(|ctx| Datum::parse(&text, column.ty, ctx)).ok()
    };
    let converted: Row = new.table.row_columns().map(|column| value(column).unwrap_or_default()).collect();
    let primary = new.format()?.primary();
    if new.table.row_id().is_some() {
        return Ok(Some((Key::MIN, primary.value_of(&converted))));
    }
    if primary.has_distinct_null(&converted) {
        return Ok(None);
    }
    Ok(Some((primary.key_of(&converted)?, primary.value_of(&converted))))
}
