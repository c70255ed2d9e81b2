//! SET SCHEMA.

use std::sync::Arc;

use catalog::{
    CollationDescriptor, Descriptor, ExtensionDescriptor, ObjectId, OperatorDescriptor, RelationKind,
    RoutineDescriptor, SequenceDescriptor, StatisticsDescriptor, Table, TableDescriptor, TextSearchDescriptor,
    TypeDescriptor, builtin,
};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{Name, ObjectReference};
use types::Oid;

use crate::editor::lookup::in_schema;
use crate::routine::{operator, signature};
use crate::user_type::range;
use crate::{Editor, address, collation, statistics, text_search};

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
    let schema = editor.lookup().schema_named(to.as_str())?;
    if builtin::is_builtin_schema(schema) {
        let message = format!("permission denied for schema {to}");
        return Err(SqlError::permission_denied(message));
    }
    let descriptor = match descriptor {
        Descriptor::Type(ty) => range::leaving_companions(&ty).into(),
        other => other,
    };
    move_object(editor, id, descriptor, schema, to)
}

fn move_object(editor: &mut Editor<'_>, id: ObjectId, descriptor: Descriptor, schema: Oid, to: &Name) -> SqlResult<()> {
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
            let stays = old.companions().is_some_and(|companions| companions.multirange_schema.is_some());
            let multirange = old.multirange().filter(|_| !stays).map(|(_, name)| name);
            for name in multirange.into_iter().chain([old.name.as_str()]) {
                editor.lookup().check_type_free(schema, name).map_err(|error| in_schema(error, to.as_str()))?;
            }
            editor.save(TypeDescriptor { schema, ..Arc::unwrap_or_clone(old) });
        }
        Descriptor::Operator(old) => {
            let moved = OperatorDescriptor { schema, ..Arc::unwrap_or_clone(old) };
            operator::check_free(editor, &moved).map_err(|error| in_schema(error, to.as_str()))?;
            editor.save(moved);
        }
        Descriptor::Extension(old) => return move_extension(editor, &old, schema, to),
        Descriptor::TextSearch(old) => {
            return text_search::save_moved(editor, TextSearchDescriptor { schema, ..Arc::unwrap_or_clone(old) });
        }
        _ => return Err(SqlError::not_supported(format!("changing the schema of {}", editor.lookup().describe(id)))),
    }
    Ok(())
}

/// The members move with it.
fn move_extension(editor: &mut Editor<'_>, extension: &ExtensionDescriptor, schema: Oid, to: &Name) -> SqlResult<()> {
    let name = &extension.name;
    let fixed =
        || SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, format!("extension \"{name}\" does not support SET SCHEMA"));
    if extension.members.contains(&ObjectId::Schema(schema)) {
        let message =
            format!("cannot move extension \"{name}\" into schema \"{to}\" because the extension contains the schema");
        return Err(SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message));
    }
    if extension.has_fixed_schema {
        return Err(fixed());
    }
    if let Some(other) =
        editor.catalog.extensions(extension.database).into_iter().find(|it| it.pins.contains(&extension.oid))
    {
        return Err(fixed().with_detail(format!("Extension \"{}\" requests no relocation of it.", other.name)));
    }
    crate::extension::check_names_free(editor, name, schema)?;
    for &member in &extension.members {
        let Some(descriptor) = editor.descriptor(member.descriptor()).filter(|it| it.schema().is_some()) else {
            continue;
        };
        let kind = editor.catalog.table(member.oid()).map(|relation| &relation.kind);
        if matches!(kind, Some(RelationKind::Sequence(SequenceDescriptor { owned_by: Some(_), .. }))) {
            continue;
        }
        if descriptor.schema() != Some(extension.schema) {
            let (member, home) = (editor.lookup().describe(member), editor.catalog.schema_name(extension.schema));
            return Err(fixed().with_detail(format!("{member} is not in the extension's schema \"{home}\"")));
        }
        editor
            .current_role()
            .require_owner(descriptor.owner().unwrap_or(builtin::ROOT), || editor.lookup().describe(member))?;
        move_object(editor, member, descriptor, schema, to)?;
    }
    editor.save(ExtensionDescriptor { schema, ..extension.clone() });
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
    for relation in [table].into_iter().chain(&editor.lookup().owned_sequences(table)) {
        let mut names = relation.named_indexes().map(|index| &index.name).chain([&relation.name]);
        let is_free = names.try_for_each(|name| editor.lookup().check_free(schema, name));
        let is_free = is_free.and_then(|()| {
            relation.row_type().map_or(Ok(()), |_| editor.lookup().check_type_free(schema, &relation.name))
        });
        is_free.map_err(|error| in_schema(error, editor.catalog.schema_name(schema)))?;
        editor.lock_with_dependents(ObjectId::Relation(relation.oid));
        editor.save_table(TableDescriptor { schema, ..TableDescriptor::clone(relation) });
        editor.resave_views_on(relation.oid);
    }
    Ok(())
}
