//! SET SCHEMA.

use std::sync::Arc;

use catalog::{
    CollationDescriptor, Descriptor, ExtensionDescriptor, ObjectId, OperatorDescriptor, RelationKind,
    RoutineDescriptor, SequenceDescriptor, StatisticsDescriptor, Table, TableDescriptor, TypeDescriptor, builtin,
};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{Name, ObjectReference};
use types::Oid;

use crate::editor::lookup::in_schema;
use crate::routine::{operator, signature};
use crate::{Editor, address, collation, statistics};

pub fn set_schema(editor: &mut Editor<'_>, object: &ObjectReference, if_exists: bool, to: &Name) -> SqlResult<()> {
    let Some(id) = address::resolve_for_alter(editor, object, if_exists)? else { return Ok(()) };
    if let ObjectId::Index { .. } = id {
        return Err(SqlError::new(
            sqlstate::WRONG_OBJECT_TYPE,
            format!("cannot change schema of index \"{}\"", object.name.name),
        )
        .with_hint("Change the schema of the table instead."));
    }
    let descriptor = editor.descriptor(id.descriptor()).expect("the object was just resolved");
    if to.as_str().starts_with("pg_temp") || editor.catalog.is_temporary(&descriptor) {
        return Err(SqlError::new(
            sqlstate::FEATURE_NOT_SUPPORTED,
            "cannot move objects into or out of temporary schemas",
        ));
    }
    let schema = editor.schema_named(to.as_str())?;
    if builtin::is_builtin_schema(schema) {
        let message = format!("permission denied for schema {to}");
        return Err(SqlError::new(sqlstate::INSUFFICIENT_PRIVILEGE, message));
    }
    if descriptor.schema() == Some(schema) {
        return Ok(());
    }
    match descriptor {
        Descriptor::Relation(table) => return move_relation(editor, &table, schema),
        Descriptor::Routine(old) => {
            return signature::save_moved(editor, RoutineDescriptor { schema, ..Arc::unwrap_or_clone(old) });
        }
        Descriptor::Collation(old) => {
            return collation::save_moved(editor, CollationDescriptor { schema, ..Arc::unwrap_or_clone(old) });
        }
        Descriptor::Statistics(old) => {
            return statistics::save_moved(editor, StatisticsDescriptor { schema, ..Arc::unwrap_or_clone(old) });
        }
        Descriptor::Type(old) => {
            for name in old.multirange().map(|(_, name)| name).into_iter().chain([old.name.as_str()]) {
                editor.check_type_free(schema, name).map_err(|error| in_schema(error, to.as_str()))?;
            }
            editor.save(TypeDescriptor { schema, ..Arc::unwrap_or_clone(old) });
        }
        Descriptor::Operator(old) => {
            let moved = OperatorDescriptor { schema, ..Arc::unwrap_or_clone(old) };
            operator::check_free(editor, &moved).map_err(|error| in_schema(error, to.as_str()))?;
            editor.save(moved);
        }
        Descriptor::Extension(old) => editor.save(ExtensionDescriptor { schema, ..Arc::unwrap_or_clone(old) }),
        _ => return Err(SqlError::not_supported(format!("changing the schema of {}", editor.describe(id)))),
    }
    Ok(())
}

/// A table's indexes and sequences move with it.
fn move_relation(editor: &mut Editor<'_>, table: &Table, schema: Oid) -> SqlResult<()> {
    if let RelationKind::Sequence(SequenceDescriptor { owned_by: Some((linked, _)), .. }) = table.kind {
        let detail = format!("Sequence \"{}\" is linked to table \"{}\".", table.name, editor.table(linked).name);
        return Err(SqlError::new(
            sqlstate::FEATURE_NOT_SUPPORTED,
            "cannot move an owned sequence into another schema",
        )
        .with_detail(detail));
    }
    for relation in [table].into_iter().chain(&editor.owned_sequences(table)) {
        let mut names = relation.named_indexes().map(|index| &index.name).chain([&relation.name]);
        let is_free = names.try_for_each(|name| editor.check_free(schema, name));
        let is_free = is_free
            .and_then(|()| relation.row_type().map_or(Ok(()), |_| editor.check_type_free(schema, &relation.name)));
        is_free.map_err(|error| in_schema(error, editor.schema_name(schema)))?;
        editor.lock_with_dependents(ObjectId::Relation(relation.oid));
        editor.save_table(TableDescriptor { schema, ..TableDescriptor::clone(relation) });
        editor.resave_views_on(relation.oid);
    }
    Ok(())
}
