//! Restores the results of ANALYZE, under the new storage ids and OIDs.

use catalog::{Catalog, Table};
use keyspace::TableId;
use planner::statistics::{TableStatistics, key_of};
use sqlstate::SqlResult;
use txn::Transaction;
use types::{Datum, SqlType};

use super::catalog_history::Source;
use crate::protocol::Relocation;
use crate::relocation::relocation_of;
use crate::selection::{Restored, translate};

/// Bounds the transaction that publishes a restore. A table without statistics is analysed when it is first used.
const BYTES_MAX: usize = 32 << 20;

/// The relations must still have their old storage ids. Returns what was left out.
pub(super) fn restore(
    txn: &Transaction,
    source: &Source,
    restored: &Restored,
    relocations: &[Relocation],
) -> SqlResult<Option<String>> {
    let (mut bytes, mut omitted) = (0, 0);
    for (old, table) in restored.stored_relations() {
        let Some((stored, relocation)) = source.statistics.get(&old).zip(relocation_of(relocations, old)) else {
            continue;
        };
        let decoded = if bytes < BYTES_MAX { TableStatistics::decode(stored) } else { None };
        let Some(mut statistics) = decoded.and_then(|it| translated(&it, &source.catalog, table, restored)) else {
            omitted += 1;
            continue;
        };
        // The next ANALYZE must count as newer, whatever the clock of the other cluster was.
        statistics.read_at = txn.timestamp().at;
        txn.writes().put(key_of(TableId(relocation.new_storage)), Some(statistics.encode_for(table).into()), false)?;
        bytes += stored.len();
    }
    Ok((omitted > 0).then(|| format!("the statistics of {omitted} of the tables")))
}

fn translated(old: &TableStatistics, source: &Catalog, table: &Table, restored: &Restored) -> Option<TableStatistics> {
    let (then, mut new) = (source.table(old.table)?, TableStatistics { table: table.oid, ..old.clone() });
    // An expression on user-defined objects waits for the next ANALYZE.
    new.retain(|known| match &known.expression {
        Some(expression) => expression.objects().is_empty() && known.ty.user_id().is_none(),
        None => then.visible_columns().any(|column| column.id == known.column && old.column(column).is_some()),
    });
    let remap = |value: &mut Datum, ty: SqlType| {
        value.remap(ty, &mut |oid| translate(&restored.types, oid));
    };
    for column in new.columns.iter_mut().filter(|column| column.expression.is_none()) {
        let ty = std::mem::replace(&mut column.ty, table.column(column.column)?.ty);
        let values = column.common.iter_mut().map(|(value, _)| value);
        values.chain(&mut column.histogram).chain(&mut column.examples).for_each(|value| remap(value, ty));
    }
    for group in &mut new.groups {
        for (at, (id, ty)) in group.members.iter_mut().enumerate() {
            group.common.iter_mut().for_each(|combination| remap(&mut combination.values[at], *ty));
            *ty = table.column(*id).map_or(*ty, |column| column.ty);
        }
    }
    Some(new)
}
