//! INHERITS in CREATE TABLE, and ALTER TABLE … INHERIT and NO INHERIT.

use std::collections::BTreeSet;

use catalog::{ObjectId, Table, TableDescriptor};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{ColumnConstraintKind, CreateTable, ObjectName, TableElement};

use crate::relation::columns::ColumnType;
use crate::relation::{columns, inheritance, not_null, partitions};
use crate::{Editor, options};

/// Gives a new table its parents and their columns. Returns the columns that inherit different defaults, and so have none.
pub fn copy_columns(
    editor: &Editor<'_>,
    table: &mut TableDescriptor,
    names: &[ObjectName],
) -> SqlResult<BTreeSet<String>> {
    if !names.is_empty() && table.partition_scheme().is_some() {
        let message = "cannot create partitioned table as inheritance child";
        return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message));
    }
    let mut ambiguous = BTreeSet::new();
    for name in names {
        let parent = parent_named(editor, table, name)?;
        table.inherits.push(parent.oid);
        let added = partitions::add_missing_columns(editor, table, &parent)?;
        let map = columns::by_name(&parent, table);
        for other in parent.visible_columns().filter(|column| !added.contains(&map(column.id))) {
            let (column, name) = (columns::column_mut(table, map(other.id)), &other.name);
            editor.notices().notice(
                sqlstate::SUCCESSFUL_COMPLETION,
                format!("merging multiple inherited definitions of column \"{name}\""),
            );
            ColumnType::of(other).check_merge(editor, column, "inherited column")?;
            if (column.generated.is_some(), column.is_virtual) != (other.generated.is_some(), other.is_virtual) {
                let message = format!("inherited column \"{name}\" has a generation conflict");
                return Err(SqlError::new(sqlstate::DATATYPE_MISMATCH, message));
            }
            options::column::check_same_storage(column, other)?;
            column.not_null |= other.not_null;
            let default = other.default.as_ref().filter(|_| other.identity.is_none());
            if default.is_some_and(|default| *column.default.get_or_insert_with(|| default.clone()) != *default)
                || column.generated != other.generated.as_ref().map(|generated| generated.with_columns(&map))
            {
                ambiguous.insert(name.clone());
            }
        }
    }
    table.columns.iter_mut().filter(|column| ambiguous.contains(&column.name)).for_each(|column| column.default = None);
    Ok(ambiguous)
}

/// Fails unless the statement itself gives each of these columns a default or a generation expression.
pub fn check_resolved(table: &TableDescriptor, create: &CreateTable, ambiguous: &BTreeSet<String>) -> SqlResult<()> {
    use ColumnConstraintKind::{Default, Generated};
    for column in table.visible_columns().filter(|column| ambiguous.contains(&column.name) && column.default.is_none())
    {
        let resolves = |element: &TableElement| match element {
            TableElement::Column(own) if own.name.text == column.name => {
                own.constraints.iter().any(|it| matches!(it.kind, Default(_) | Generated { .. }))
            }
            _ => false,
        };
        if !create.elements.iter().any(resolves) {
            let (plural, singular) = match column.generated {
                Some(_) => ("generation expressions", "generation expression"),
                None => ("default values", "default"),
            };
            let message = format!("column \"{}\" inherits conflicting {plural}", column.name);
            return Err(SqlError::new(sqlstate::INVALID_COLUMN_DEFINITION, message)
                .with_hint(format!("To resolve the conflict, specify a {singular} explicitly.")));
        }
    }
    Ok(())
}

/// `ALTER TABLE … INHERIT`
pub async fn add(editor: &mut Editor<'_>, table: &Table, name: &ObjectName) -> SqlResult<()> {
    check_not_partitioned(table)?;
    let parent = parent_named(editor, table, name)?;
    inheritance::check_child(editor, &parent, table)?;
    // A concurrent statement could otherwise close a cycle, or change an ancestor without seeing this table.
    for ancestor in editor.catalog.ancestors(&parent).into_iter().map(|it| it.oid).collect::<Vec<_>>() {
        editor.rely_on(ObjectId::Relation(ancestor).descriptor());
    }
    let mut changed = TableDescriptor::clone(table);
    let required: Vec<String> = parent.visible_columns().filter(|it| it.not_null).map(|it| it.name.clone()).collect();
    for column in required {
        if !editor.catalog.parent_tables(table).into_iter().any(|other| not_null::is_flagged(other, &column)) {
            not_null::declare_own(editor, &mut changed, &column, not_null::OwnName::Listed).await?;
        }
    }
    changed.inherits.push(parent.oid);
    editor.save_table(changed);
    inheritance::add_child(editor, parent.oid, table);
    Ok(())
}

/// `ALTER TABLE … NO INHERIT`. The table keeps its columns and constraints.
pub fn remove(editor: &mut Editor<'_>, table: &Table, name: &ObjectName) -> SqlResult<()> {
    check_not_partitioned(table)?;
    let parent = editor.lookup().relation(name)?;
    if !table.inherits.contains(&parent.oid) {
        let message = format!("relation \"{}\" is not a parent of relation \"{}\"", parent.name, table.name);
        return Err(SqlError::new(sqlstate::UNDEFINED_TABLE, message));
    }
    let mut changed = TableDescriptor::clone(table);
    changed.inherits.retain(|other| *other != parent.oid);
    inheritance::keep_orphans(editor, &mut changed);
    editor.save_table(changed);
    inheritance::remove_child(editor, parent.oid, table.oid);
    Ok(())
}

fn parent_named(editor: &Editor<'_>, child: &TableDescriptor, name: &ObjectName) -> SqlResult<Table> {
    let parent = editor.lookup().user_relation(name)?;
    let name = &parent.name;
    let message = if parent.partition_scheme().is_some() {
        format!("cannot inherit from partitioned table \"{name}\"")
    } else if parent.partition_of.is_some() {
        format!("cannot inherit from partition \"{name}\"")
    } else if !parent.is_table() {
        format!("inherited relation \"{name}\" is not a table or foreign table")
    } else if parent.is_temporary() && !child.is_temporary() {
        format!("cannot inherit from temporary relation \"{name}\"")
    } else if child.inherits.contains(&parent.oid) {
        let message = format!("relation \"{name}\" would be inherited from more than once");
        return Err(SqlError::new(sqlstate::DUPLICATE_TABLE, message));
    } else {
        return Ok(parent);
    };
    Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message))
}

fn check_not_partitioned(table: &TableDescriptor) -> SqlResult<()> {
    let what = match (table.partition_of, table.partition_scheme()) {
        (Some(_), _) => "a partition",
        (None, Some(_)) => "partitioned table",
        (None, None) => return Ok(()),
    };
    Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("cannot change inheritance of {what}")))
}
