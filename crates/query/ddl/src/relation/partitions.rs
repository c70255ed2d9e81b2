//! The partitions of a table, and the rules that a partition key imposes on its table.

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::{
    ColumnDescriptor, ColumnId, IndexColumn, IndexDescriptor, ObjectId, OwnBound, PartitionBound, PartitionList,
    PartitionScheme, RelationKind, StoredExpr, Table, TableDescriptor,
};
use sqlstate::{SqlError, SqlResult};
use types::{Collation, Oid};

use crate::relation::columns;
use crate::relation::columns::ColumnType;
use crate::{Editor, options};

/// The columns that the key reads.
pub fn key_columns(scheme: &PartitionScheme) -> Vec<ColumnId> {
    let plain = scheme.columns.iter().map(|part| part.column).filter(|id| id.expression_position().is_none());
    plain.chain(scheme.expressions.iter().flat_map(StoredExpr::columns)).collect()
}

pub fn check_not_in_key(table: &TableDescriptor, column: &ColumnDescriptor, verb: &str) -> SqlResult<()> {
    if table.partition_scheme().is_some_and(|scheme| key_columns(scheme).contains(&column.id)) {
        let (column, table) = (&column.name, &table.name);
        let message = format!(
            "cannot {verb} column \"{column}\" because it is part of the partition key of relation \"{table}\""
        );
        return Err(SqlError::new(sqlstate::INVALID_TABLE_DEFINITION, message));
    }
    Ok(())
}

/// Each partition enforces uniqueness on its own, which suffices only if equal keys belong to the same partition.
pub fn check_index(table: &TableDescriptor, index: &IndexDescriptor) -> SqlResult<()> {
    let Some(scheme) = table.partition_scheme() else { return Ok(()) };
    let is_key = index.unique || index.without_overlaps;
    let kind = if index.primary {
        "PRIMARY KEY"
    } else if is_key {
        "UNIQUE"
    } else {
        "EXCLUDE"
    };
    let is_equality = |oid: &Oid| types::operators::by_oid(*oid).is_some_and(|operator| operator.name == "=");
    let equal = || {
        index.columns.iter().enumerate().filter(|(position, _)| index.exclusion.get(*position).is_none_or(is_equality))
    };
    for part in scheme.columns.iter().filter(|_| is_key || !index.exclusion.is_empty()) {
        let Some(column) = table.column(part.column) else {
            return Err(SqlError::new(
                sqlstate::FEATURE_NOT_SUPPORTED,
                format!("unsupported {kind} constraint with partition key definition"),
            )
            .with_detail(format!("{kind} constraints cannot be used when partition keys include expressions.")));
        };
        let collation = |part: &IndexColumn| part.collation.map_or(column.ty.collation, Collation::from_oid);
        let stays_together = |key: &IndexColumn| collation(key).is_deterministic() || collation(key) == collation(part);
        if !equal().any(|(_, key)| key.column == column.id && stays_together(key)) {
            let (table, column) = (&table.name, &column.name);
            return Err(SqlError::new(
                sqlstate::FEATURE_NOT_SUPPORTED,
                "unique constraint on partitioned table must include all partitioning columns",
            )
            .with_detail(format!(
                "{kind} constraint on table \"{table}\" lacks column \"{column}\" which is part of the partition key."
            )));
        }
    }
    Ok(())
}

/// A row of a partitioned table must identify the stored row. So a table with a primary key has the hidden column too, as long
/// as one of its partitions does: after ADD PRIMARY KEY on ONLY the table, or if a UNIQUE constraint is attached to that key.
pub fn follow_row_ids(editor: &mut Editor<'_>) {
    // The tables to examine, each with its edited partitions.
    let mut pending: BTreeMap<Oid, Vec<Oid>> = BTreeMap::new();
    for object in editor.changes().edited_objects() {
        if let ObjectId::Relation(oid) = object
            && let Some(table) = editor.catalog.table(oid)
        {
            pending.entry(oid).or_default();
            table.partition_of.into_iter().for_each(|parent| pending.entry(parent).or_default().push(oid));
        }
    }
    let has_key = |table: &TableDescriptor| table.primary().is_some_and(|it| it.primary);
    while let Some((oid, edited)) = pending.pop_last() {
        let Some(table) = editor.catalog.table(oid).cloned() else { continue };
        let Some(scheme) = table.partition_scheme().filter(|_| has_key(&table)) else { continue };
        let has_row_id = |partition: Oid| editor.table(partition).row_id().is_some();
        // If the table needed none before the statement, no other partition has one, unless an earlier release attached it.
        let is_needed = if editor.cx.catalog.table(oid).is_some_and(|old| has_key(old) && old.row_id().is_none()) {
            scheme.partitions.listed().iter().map(|it| it.table).chain(edited).any(has_row_id)
        } else {
            scheme.partitions.iter().map(|it| it.table).any(has_row_id)
        };
        if is_needed == table.row_id().is_some() {
            continue;
        }
        let mut changed = TableDescriptor::clone(&table);
        if is_needed {
            changed.add_row_id();
            changed.indexes.remove(0);
        } else {
            changed.columns.retain(|column| !column.hidden);
        }
        editor.save_table(changed);
        table.partition_of.into_iter().for_each(|parent| pending.entry(parent).or_default().push(oid));
    }
}

pub fn has_partitions(table: &TableDescriptor) -> bool {
    table.partition_scheme().is_some_and(|scheme| !scheme.partitions.is_empty())
}

/// A table and its partitions at all levels, parents first.
pub fn tree(editor: &Editor<'_>, table: &Table) -> Vec<Table> {
    editor.catalog.partition_tree(table).into_iter().cloned().collect()
}

/// Makes `table` a partition of `parent`. The caller saves it.
pub fn add(editor: &mut Editor<'_>, parent: Oid, table: &mut TableDescriptor, bound: PartitionBound) {
    table.partition_of = Some(parent);
    edit_partitions(editor, parent, |partitions| {
        let own = OwnBound { ordinal: partitions.next_ordinal(), bound };
        partitions.link(table.oid, &own);
        table.own_bound = Some(Arc::new(own));
    });
}

/// Removes `table` from the partitions of `parent`. The caller detaches or drops it.
pub fn remove(editor: &mut Editor<'_>, parent: Oid, table: &TableDescriptor) {
    edit_partitions(editor, parent, |partitions| match &table.own_bound {
        Some(own) => partitions.unlink(table.oid, own),
        None => partitions.unlist(table.oid),
    });
}

/// Saves the parent even if its row stays the same. That orders the changes of its partitions, and dates its new version.
fn edit_partitions(editor: &mut Editor<'_>, parent: Oid, edit: impl FnOnce(&mut PartitionList)) {
    let mut parent = editor.edit_table(parent);
    if let RelationKind::Partitioned(scheme) = &mut parent.kind {
        edit(&mut scheme.partitions);
    }
    editor.save_table(parent);
}

/// Copies the parent's columns that the child lacks, and returns their ids. Identity is not inherited.
pub fn add_missing_columns(
    editor: &Editor<'_>,
    table: &mut TableDescriptor,
    parent: &TableDescriptor,
) -> SqlResult<Vec<ColumnId>> {
    let missing: Vec<&ColumnDescriptor> =
        parent.visible_columns().filter(|it| table.column_named(&it.name).is_none()).collect();
    let ids = missing.iter().map(|column| columns::define(editor, table, &column.name, ColumnType::of(column)));
    let ids = ids.collect::<SqlResult<Vec<_>>>()?;
    let map = columns::by_name(parent, table);
    let is_inheritance_child = !table.inherits.is_empty();
    for column in missing {
        let copy = columns::column_mut(table, map(column.id));
        (copy.not_null, copy.is_virtual, copy.inherited) = (column.not_null, column.is_virtual, is_inheritance_child);
        copy.hints = options::column::inherited_hints(column);
        copy.default = column.default.clone().filter(|_| column.identity.is_none());
        copy.generated = column.generated.as_ref().map(|generated| generated.with_columns(&map));
    }
    Ok(ids)
}
