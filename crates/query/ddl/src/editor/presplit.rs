//! The ranges into which new tables and indexes are split.

use catalog::{IndexDescriptor, Table};
use keyspace::Key;
use sqlstate::SqlResult;
use types::{Datum, SqlType};

use crate::{AfterCommit, DdlContext};

/// The splits that follow from saving `table`, whose previous descriptor is `before`.
///
/// A sharded index is split between its shards when it is new or rewritten. Under the test setting
/// `Knobs::split_new_tables`, the rows of every new or rewritten table are split into that many ranges.
pub fn of_table(cx: &DdlContext<'_>, table: &Table, before: Option<&Table>) -> Vec<AfterCommit> {
    let Some(storage) = table.storage() else { return Vec::new() };
    let unmoved = before.filter(|before| before.storage() == Some(storage));
    let is_new = |index: &&IndexDescriptor| unmoved.is_none_or(|before| before.index(index.id).is_none());
    let sharded = table.indexes.iter().filter(|index| index.shards.is_some()).filter(is_new);
    let mut splits: Vec<_> =
        sharded.map(|index| AfterCommit::SplitShards { table: table.clone(), index: index.id }).collect();
    let ranges = cx.executor.shared.env.knobs().split_new_tables;
    if ranges < 2 || unmoved.is_some() || table.primary().is_some_and(|primary| primary.shard_count().is_some()) {
        return splits;
    }
    if before.is_some() || table.row_id().is_none() {
        splits.push(AfterCommit::SplitAt(keys_for_tests(cx, table, ranges)));
    }
    if table.row_id().is_some() {
        splits.push(AfterCommit::SplitRowIds { table: table.clone(), ranges });
    }
    splits
}

/// The split keys, one per shard, in front of the rows whose primary key begins with `values`.
pub fn split_keys(cx: &DdlContext<'_>, table: &Table, values: &[Datum]) -> SqlResult<Vec<Key>> {
    cx.executor.shared.formats.get(table, cx.catalog)?.primary().split_keys(values)
}

/// Split keys among the values that tests use: small integers, letters, or evenly spaced bytes.
fn keys_for_tests(cx: &DdlContext<'_>, table: &Table, ranges: u32) -> Vec<Key> {
    let Some(primary) = table.primary() else { return Vec::new() };
    let first = primary.columns.first().and_then(|part| table.column(part.column));
    let Some(ty) = first.map(|column| column.ty) else { return Vec::new() };
    // Rewritten rows get consecutive row ids of this transaction.
    let own = cx.txn.id();
    let value = |number: u32| {
        let small = i64::from(number) * 3;
        let share = u8::try_from(256 * number / ranges).unwrap_or(u8::MAX);
        Some(match ty.base() {
            _ if table.row_id().is_some() => executor::write::row_id(own, small as u64),
            SqlType::INT2 => Datum::Int2(small as i16),
            SqlType::INT4 => Datum::Int4(small as i32),
            SqlType::INT8 => Datum::Int8(small),
            SqlType::FLOAT8 => Datum::Float8(small as f64),
            SqlType::NUMERIC => Datum::Numeric(small.into()),
            SqlType::TEXT | SqlType::VARCHAR | SqlType::BPCHAR => {
                Datum::text(char::from(b'a' + (26 * number / ranges).min(25) as u8).to_string())
            }
            SqlType::UUID => Datum::Uuid([share; 16]),
            SqlType::BYTEA => Datum::Bytea(vec![share].into()),
            _ => return None,
        })
    };
    let values = (1..ranges).filter_map(value);
    values.filter_map(|value| split_keys(cx, table, &[value]).ok()).flatten().collect()
}
