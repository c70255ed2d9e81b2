//! The partitions of a table, and the rules that a partition key imposes on its table.

use std::collections::BTreeSet;

use catalog::{
    ColumnDescriptor, ColumnId, IndexColumn, IndexDescriptor, ObjectId, Partition, PartitionScheme, RelationKind,
    StoredExpr, Table, TableDescriptor,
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
    let mut pending = BTreeSet::new();
    for object in editor.changes().edited_objects() {
        if let ObjectId::Relation(oid) = object
            && let Some(table) = editor.catalog.table(oid)
        {
            pending.extend(table.partition_of.into_iter().chain([oid]));
        }
    }
    while let Some(oid) = pending.pop_last() {
        let Some(table) = editor.catalog.table(oid).cloned() else { continue };
        let Some(scheme) = table.partition_scheme().filter(|_| table.primary().is_some_and(|it| it.primary)) else {
            continue;
        };
        let is_needed = scheme.partitions.iter().any(|it| editor.table(it.table).row_id().is_some());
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
        pending.extend(table.partition_of);
    }
}

pub fn has_partitions(table: &TableDescriptor) -> bool {
    table.partition_scheme().is_some_and(|scheme| !scheme.partitions.is_empty())
}

/// A table and its partitions at all levels, parents first.
pub fn tree(editor: &Editor<'_>, table: &Table) -> Vec<Table> {
    editor.catalog.partition_tree(table).into_iter().cloned().collect()
}

/// Changes the list of a partitioned table's partitions.
pub fn edit_partitions(editor: &mut Editor<'_>, parent: Oid, edit: impl FnOnce(&mut Vec<Partition>)) {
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
