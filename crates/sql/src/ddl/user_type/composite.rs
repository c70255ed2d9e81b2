//! Composite types. Each is a relation without rows, whose columns are the attributes.
//!
//! Stored values identify their fields by column id, so adding, dropping or renaming an attribute touches no row.

use catalog::{ObjectId, RelationKind, SqlError, SqlResult, TableDescriptor};
use syntax::ast::{self, AttributeAction, AttributeChange, ColumnDefinition, ObjectName};

use crate::ddl::Editor;
use crate::ddl::object::cascade;
use crate::ddl::table::alter::column_type;
use crate::ddl::table::columns;
use crate::ddl::table::columns::ColumnType;

pub async fn create(editor: &mut Editor<'_>, name: &ObjectName, attributes: &[ColumnDefinition]) -> SqlResult<()> {
    let destination = editor.destination(name, ast::Persistence::Permanent).await?;
    editor.check_type_free(destination.schema, name.name.as_str())?;
    let mut relation = editor.new_relation(&destination, name.name.as_str(), RelationKind::Composite).await?;
    for attribute in attributes {
        columns::define(editor, &mut relation, attribute.name.as_str(), type_of(editor, attribute)?)?;
    }
    editor.save_table(relation);
    Ok(())
}

pub fn alter(editor: &mut Editor<'_>, name: &ObjectName, changes: &[AttributeChange]) -> SqlResult<()> {
    let old = editor.user_relation(name)?;
    if old.kind != RelationKind::Composite {
        let message = format!("\"{}\" is not a composite type", old.name);
        return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message));
    }
    editor.lock_with_dependents(ObjectId::Relation(old.oid));
    for change in changes {
        let mut relation = editor.edit_table(old.oid);
        match &change.action {
            AttributeAction::Add(attribute) => {
                check_not_in_key(editor, &relation)?;
                columns::check_not_taken(&relation, attribute.name.as_str())?;
                columns::define(editor, &mut relation, attribute.name.as_str(), type_of(editor, attribute)?)?;
                editor.save_table(relation);
            }
            AttributeAction::Drop { name, if_exists } => match columns::named(&relation, name.as_str()) {
                Ok(column) => {
                    check_not_in_key(editor, &relation)?;
                    cascade::drop_all(
                        editor,
                        &[ObjectId::Column { table: old.oid, column: column.id }],
                        change.behavior,
                    )?;
                }
                Err(error) => editor.skip_or_fail(*if_exists, error)?,
            },
            AttributeAction::SetType(attribute) => {
                let (column, ty) =
                    (columns::named(&relation, attribute.name.as_str())?.clone(), type_of(editor, attribute)?);
                columns::check_not_recursive(editor, &relation, ty.declared)?;
                column_type::check_unused(editor, &relation, &column)?;
                check_not_stored(editor, &relation)?;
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
    let uses = super::stored_uses(editor, ObjectId::Relation(relation.oid));
    uses.first().map_or(Ok(()), |first| Err(first.prevents(&kind_and_name(relation))))
}

/// Fails if an index key or a stored expression holds values of the relation's row type. Both identify fields by their
/// position, so they cannot follow a change of the list of attributes.
pub fn check_not_in_key(editor: &Editor<'_>, relation: &TableDescriptor) -> SqlResult<()> {
    let is_positional = |it: &&super::StoredUse| {
        let generated = it.table.visible_columns().filter_map(|column| column.generated.as_ref());
        let mut expressions = it.table.checks.iter().map(|check| &check.condition).chain(generated);
        it.table.indexes.iter().any(|index| index.used_columns().contains(&it.column))
            || it.table.column(it.column).is_some_and(|column| column.default.is_some())
            || expressions.any(|expression| expression.columns().contains(&it.column))
    };
    let uses = super::stored_uses(editor, ObjectId::Relation(relation.oid));
    match uses.iter().find(is_positional) {
        Some(first) => Err(first
            .prevents(&kind_and_name(relation))
            .with_hint("Drop the default, indexes and constraints of that column first.")),
        None => Ok(()),
    }
}

fn kind_and_name(relation: &TableDescriptor) -> String {
    format!("{} \"{}\"", if relation.kind == RelationKind::Composite { "type" } else { "table" }, relation.name)
}
