//! ALTER INDEX.

use catalog::{IndexDescriptor, IndexState, ObjectId, TableDescriptor};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{AlterTableAction, ColumnChange, ColumnHint, Name, ObjectKind, ObjectName, ObjectReference};
use types::Oid;

use crate::relation::index::define;
use crate::{Editor, address, options};

pub fn alter(editor: &mut Editor<'_>, table: Oid, oid: Oid, actions: &[AlterTableAction]) -> SqlResult<()> {
    for action in actions {
        let mut table = editor.edit_table(table);
        let index = index_mut(&mut table, oid);
        match action {
            AlterTableAction::SetOptions(settings) => {
                options::index::check_alterable(settings)?;
                options::merge(&mut index.options, options::index::parse(index.method, settings)?.1);
            }
            AlterTableAction::ResetOptions(settings) => {
                options::index::check_alterable(settings)?;
                options::reset(&mut index.options, settings)?;
            }
            AlterTableAction::SetTablespace(tablespace) => options::check_tablespace(Some(tablespace))?,
            AlterTableAction::OwnerTo(_) => warn_of_owner(editor, &Name::new(index.name.clone(), 0)),
            AlterTableAction::AttachIndex(name) | AlterTableAction::AttachPartition { partition: name, .. } => {
                return attach(editor, &table, oid, name);
            }
            AlterTableAction::AlterColumn { name, change: ColumnChange::Hint(ColumnHint::Statistics(target)) } => {
                set_statistics(index, name, *target)?;
            }
            AlterTableAction::NotSupported(what) => return Err(SqlError::not_supported(what)),
            _ => {
                return Err(SqlError::new(
                    sqlstate::WRONG_OBJECT_TYPE,
                    format!("ALTER action cannot be performed on relation \"{}\"", index.name),
                )
                .with_detail("This operation is not supported for indexes."));
            }
        }
        editor.save_table(table);
    }
    Ok(())
}

/// SET STATISTICS on the key part with this number.
fn set_statistics(index: &mut IndexDescriptor, number: &Name, target: i64) -> SqlResult<()> {
    let target = options::column::statistics_target(target)?;
    let position = number.as_str().parse::<usize>().ok().and_then(|number| number.checked_sub(1));
    let Some(position) = position.filter(|position| *position < index.columns.len() + index.include.len()) else {
        let message = format!("column number {number} of relation \"{}\" does not exist", index.name);
        return Err(SqlError::new(sqlstate::UNDEFINED_COLUMN, message));
    };
    if let Some(part) = index.columns.get(position).copied().filter(|part| index.expression(part).is_some()) {
        index.statistics_targets.retain(|(id, _)| *id != part.column);
        index.statistics_targets.extend(target.map(|target| (part.column, target)));
        return Ok(());
    }
    let message = format!("cannot alter statistics on non-expression column {number} of index \"{}\"", index.name);
    Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, message).with_hint("Alter statistics on table column instead."))
}

/// An index always has the owner of its table.
pub fn warn_of_owner(editor: &Editor<'_>, index: &Name) {
    editor.notices().warning(sqlstate::WRONG_OBJECT_TYPE, format!("cannot change owner of index \"{index}\""));
}

fn index_mut(table: &mut TableDescriptor, oid: Oid) -> &mut IndexDescriptor {
    table.indexes.iter_mut().find(|index| index.oid == oid).expect("the index is one of the table's")
}

/// ATTACH PARTITION: makes an index of a partition a part of the partitioned table's index `oid`.
fn attach(editor: &mut Editor<'_>, parent: &TableDescriptor, oid: Oid, name: &ObjectName) -> SqlResult<()> {
    let whole = parent.indexes.iter().find(|index| index.oid == oid).expect("the index is one of the table's");
    let ObjectId::Index { table, index: part } =
        address::resolve(editor, &ObjectReference::new(ObjectKind::Index, name.clone()))?
    else {
        unreachable!("an index resolves to an index");
    };
    let mut partition = editor.edit_table(table);
    let refusal = |state, detail: &str| {
        let message = format!("cannot attach index \"{}\" as a partition of index \"{}\"", name.name, whole.name);
        Err(SqlError::new(state, message).with_detail(detail))
    };
    if partition.partition_of != Some(parent.oid) {
        return refusal(
            sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
            "The index is not an index on any partition of the table.",
        );
    }
    if partition.indexes.iter().any(|other| other.parent == Some(oid) && other.oid != part) {
        return refusal(
            sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
            "Another index is already attached for the partition.",
        );
    }
    let wanted = define::mapped(whole, parent, &partition);
    let index = index_mut(&mut partition, part);
    if index.parent.is_some_and(|other| other != oid) {
        return refusal(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, "The index is already attached to another index.");
    }
    if !define::serves_as(index, &wanted) {
        return refusal(sqlstate::INVALID_OBJECT_DEFINITION, "The index definitions do not match.");
    }
    index.parent = Some(oid);
    editor.save_table(partition);
    validate_upwards(editor, parent.oid, oid);
    Ok(())
}

/// Marks a partitioned index valid once every partition has a valid part of it, and likewise its parents.
fn validate_upwards(editor: &mut Editor<'_>, table: Oid, oid: Oid) {
    let mut table = editor.edit_table(table);
    let is_part = |index: &IndexDescriptor| index.parent == Some(oid) && index.state != IndexState::WriteOnly;
    let has_part = |partition: Oid| editor.table(partition).indexes.iter().any(is_part);
    if !table.partition_scheme().is_none_or(|scheme| scheme.partitions.iter().all(|it| has_part(it.table))) {
        return;
    }
    let partition_of = table.partition_of;
    let index = index_mut(&mut table, oid);
    index.state = IndexState::Public;
    let parent = partition_of.zip(index.parent);
    editor.save_table(table);
    if let Some((table, oid)) = parent {
        validate_upwards(editor, table, oid);
    }
}
