//! Checks that the row of a cursor that takes no locks still has its primary key, for WHERE CURRENT OF.

use catalog::{IndexColumn, Table};
use keyspace::Key;
use sqlstate::{SqlError, SqlResult};
use txn::{LockMode, Snapshot, Transaction, TxnError, TxnResult};
use types::{Datum, Row};

use super::latest::row_lock;
use crate::Context;
use crate::partition_bounds::PartitionBounds;

/// Fails with 0A000 if the row with the primary key `values` may not be the one that had it in the snapshot `of_cursor`. A range
/// cannot tell a row that was deleted and inserted again from one whose unique columns have changed. The transaction must be at
/// READ COMMITTED; above that level the write fails by itself.
pub async fn require_same_row(
    ctx: &Context,
    table: &Table,
    values: &[Datum],
    of_cursor: Snapshot,
    of_statement: Snapshot,
) -> SqlResult<()> {
    let Some(key) = stored_key(ctx, table, values)? else { return Ok(()) };
    match exists_unchanged(ctx.txn(), &key, of_cursor).await {
        Err(TxnError::StatementRestart { .. }) => {}
        unchanged => return Ok(unchanged.map(drop)?),
    }
    if exists_unchanged(ctx.txn(), &key, of_statement).await? {
        let feature = "WHERE CURRENT OF on a row whose keys another transaction has changed or reused";
        return Err(SqlError::not_supported(feature).with_hint("Declare the cursor FOR UPDATE."));
    }
    Ok(())
}

/// Whether the row exists in the snapshot. It asks for a restart if another transaction has since changed one of its keys, and waits
/// for one that is doing so.
async fn exists_unchanged(txn: &Transaction, key: &Key, snapshot: Snapshot) -> TxnResult<bool> {
    let keys = std::slice::from_ref(key);
    let unlocked = txn.locks().unlocked_among(keys);
    // KEY SHARE conflicts with exactly those versions. Two deleters that kept it would deadlock.
    let found = txn.reads().get(snapshot.without_own_writes(), keys, Some(row_lock(LockMode::KeyShare))).await;
    let released = txn.locks().release_awaited(unlocked).await;
    found.and_then(|rows| released.map(|()| rows.iter().any(Option::is_some)))
}

/// The key in the table or in its partition. `None` for a hidden row id, which is never reused.
fn stored_key(ctx: &Context, table: &Table, values: &[Datum]) -> SqlResult<Option<Key>> {
    let Some(primary) = table.primary().filter(|index| index.primary || index.is_home_storage()) else {
        return Ok(None);
    };
    // A partition may have its columns in another order.
    let values_for = |member: &Table, parts: &[IndexColumn]| -> Option<Row> {
        let value = |part: &IndexColumn| {
            let column = table.column_named(&member.column(part.column)?.name)?;
            values.get(primary.columns.iter().position(|own| own.column == column.id)?).cloned()
        };
        parts.iter().map(value).collect()
    };
    let (catalog, mut leaf) = (&ctx.shared.catalog, table);
    while let Some(scheme) = leaf.partition_scheme() {
        let Some(values) = values_for(leaf, &scheme.columns) else { return Ok(None) };
        let position = PartitionBounds::of(catalog, leaf, scheme)?.find(&values)?;
        let Some(partition) = position.and_then(|at| catalog.table(scheme.partitions[at].table)) else {
            return Ok(None);
        };
        leaf = partition;
    }
    let Some(values) = leaf.primary().and_then(|index| values_for(leaf, &index.columns)) else { return Ok(None) };
    ctx.shared.formats.get(leaf, catalog)?.primary().point(&values)
}
