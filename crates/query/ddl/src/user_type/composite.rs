//! Composite types. Each is a relation without rows, whose columns are the attributes.
//!
//! Stored values identify their fields by column id, so adding, dropping or renaming an attribute touches no row.

use catalog::{ObjectId, RelationKind, TableDescriptor};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{self, AttributeAction, AttributeChange, ColumnDefinition, ObjectName};

use crate::Editor;
use crate::editor::creation;
use crate::relation::columns::ColumnType;
use crate::relation::{columns, row_type};
use crate::removal::cascade;

pub async fn create(editor: &mut Editor<'_>, name: &ObjectName, attributes: &[ColumnDefinition]) -> SqlResult<()> {
    let destination = creation::destination(editor, name, ast::Persistence::Permanent).await?;
    super::shell::give_way(editor, destination.schema, name.name.as_str())?;
    editor.lookup().check_type_free(destination.schema, name.name.as_str())?;
    let mut relation =
        creation::new_relation(editor, &destination, name.name.as_str(), RelationKind::Composite).await?;
    for attribute in attributes {
        columns::define(editor, &mut relation, attribute.name.as_str(), type_of(editor, attribute)?)?;
    }
    editor.save_table(relation);
    Ok(())
}

pub fn alter(editor: &mut Editor<'_>, name: &ObjectName, changes: &[AttributeChange]) -> SqlResult<()> {
    let old = editor.lookup().user_relation(name)?;
    if old.kind != RelationKind::Composite {
        let message = format!("\"{}\" is not a composite type", old.name);
        return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message));
    }
    editor.lock_with_dependents(ObjectId::Relation(old.oid));
    // As in ALTER TABLE, the order is PostgreSQL's and not the written one.
    let mut changes = Vec::from_iter(changes);
    changes.sort_by_key(|change| match change.action {
        AttributeAction::Drop { .. } => 0,
        AttributeAction::SetType(_) => 1,
        AttributeAction::Add(_) => 2,
    });
    for change in changes {
        let mut relation = editor.edit_table(old.oid);
        match &change.action {
            AttributeAction::Add(attribute) => {
                columns::check_not_taken(&relation, attribute.name.as_str())?;
                columns::define(editor, &mut relation, attribute.name.as_str(), type_of(editor, attribute)?)?;
                editor.save_table(relation);
                row_type::follow_added_fields(editor, old.oid)?;
            }
            AttributeAction::Drop { name, if_exists } => match columns::named(&relation, name.as_str()) {
                Ok(column) => {
                    cascade::drop_all(
                        editor,
                        &[ObjectId::Column { table: old.oid, column: column.id }],
                        change.behavior,
                    )?;
                }
                Err(error) => editor.notices().skip_or_fail(*if_exists, error)?,
            },
            AttributeAction::SetType(attribute) => {
                let (column, ty) =
                    (columns::named(&relation, attribute.name.as_str())?.clone(), type_of(editor, attribute)?);
                columns::check_not_recursive(editor, &relation, ty.declared)?;
                columns::check_unused(editor, &relation, &column)?;
                check_not_stored(editor, &relation)?;
                check_retypable(editor, &relation)?;
                row_type::check_not_computed(editor, &relation)?;
                ty.assign_to(editor, columns::column_mut(&mut relation, column.id));
                editor.save_table(relation);
            }
        }
    }
    Ok(())
}

fn type_of(editor: &Editor<'_>, attribute: &ColumnDefinition) -> SqlResult<ColumnType> {
    ColumnType::bind(editor, &attribute.ty, attribute.collation.as_deref(), attribute.name.as_str())
}

/// Fails if any table stores values of the relation's row type.
pub fn check_not_stored(editor: &Editor<'_>, relation: &TableDescriptor) -> SqlResult<()> {
    let uses = super::stored_uses(&editor.catalog, ObjectId::Relation(relation.oid));
    uses.first().map_or(Ok(()), |first| Err(first.prevents(&kind_and_name(relation))))
}

/// Fails if a field of the relation's row type cannot be retyped, because stored expressions are not bound again.
fn check_retypable(editor: &Editor<'_>, relation: &TableDescriptor) -> SqlResult<()> {
    let has_expression = |object: &ObjectId| match *object {
        ObjectId::Type(oid) => {
            editor.catalog.user_type(oid).and_then(|ty| ty.domain()).is_some_and(|it| !it.checks.is_empty())
        }
        ObjectId::Default { .. }
        | ObjectId::Constraint { .. }
        | ObjectId::Index { .. }
        | ObjectId::DomainConstraint { .. } => relation.kind == RelationKind::Composite,
        _ => false,
    };
    let dependents = editor.catalog.dependents(ObjectId::Relation(relation.oid));
    match dependents.into_iter().map(|edge| edge.dependent).find(has_expression) {
        Some(user) => Err(SqlError::new(
            sqlstate::FEATURE_NOT_SUPPORTED,
            format!("cannot alter {} because {} uses it", kind_and_name(relation), editor.lookup().describe(user)),
        )),
        None => Ok(()),
    }
}

fn kind_and_name(relation: &TableDescriptor) -> String {
    format!("{} \"{}\"", if relation.kind == RelationKind::Composite { "type" } else { "table" }, relation.name)
}
