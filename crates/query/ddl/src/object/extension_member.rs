//! Membership in an extension: by its script, and by ALTER EXTENSION … ADD and DROP.

use std::sync::Arc;

use catalog::{ExtensionDescriptor, ObjectId};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{
    CreateCollation, CreateSchema, CreateSequence, CreateTable, CreateTableAs, Ddl, Name, ObjectKind, ObjectName,
    ObjectReference,
};

use crate::editor::nested;
use crate::{Editor, address, extension};

/// Makes the objects that a statement of a script has created members of its extension, and records their ACLs.
pub fn record(editor: &mut Editor<'_>, statement: &Ddl) -> SqlResult<()> {
    let Some(oid) = editor.cx.extension else { return Ok(()) };
    nested::adopt_changes(editor)?;
    let Some(old) = editor.catalog.extension_by_oid(oid).cloned() else {
        return Err(wrong_state("cannot drop an extension while it is being modified".to_owned()));
    };
    let mut extension = ExtensionDescriptor::clone(&old);
    let created = editor.changes().created_since(editor.cx.catalog);
    // Another role could have prepared an object, for the extension to trust it.
    let reused = if created.is_empty() { reused(editor, statement) } else { None };
    if let Some(object) = reused.filter(|it| !extension.members.contains(it) && !editor.is_temporary(*it)) {
        return Err(not_a_member(editor, object, &extension)
            .with_detail("An extension may replace or skip only objects that it owns."));
    }
    extension.members.extend(created.into_iter().filter(|object| can_be_member(editor, *object)));
    for object in editor.changes().edited_objects() {
        let acl_in = |catalog: &catalog::Catalog| {
            let (_, descriptor) = catalog.get(object.descriptor().0, object.oid())?;
            descriptor.protection().and_then(|protection| protection.acl.items.clone())
        };
        if extension.members.contains(&object) && acl_in(&editor.catalog) != acl_in(editor.cx.catalog) {
            record_acl(editor, &mut extension, object);
        }
    }
    if extension != *old {
        editor.save(extension);
    }
    Ok(())
}

/// The object that OR REPLACE or IF NOT EXISTS has found.
fn reused(editor: &Editor<'_>, statement: &Ddl) -> Option<ObjectId> {
    let (kind, name) = match statement {
        Ddl::CreateRoutine(_) | Ddl::CreateAggregate(_) | Ddl::CreateView(_) => {
            return editor.changes().edited_objects().first().copied();
        }
        Ddl::CreateTable(CreateTable { name, .. })
        | Ddl::CreateTableAs(CreateTableAs { name, .. })
        | Ddl::CreateSequence(CreateSequence { name, .. }) => (ObjectKind::Table, name.clone()),
        Ddl::CreateCollation(CreateCollation { name, .. }) => (ObjectKind::Collation, name.clone()),
        Ddl::CreateSchema(CreateSchema { name: Some(name), .. }) => {
            (ObjectKind::Schema, ObjectName::unqualified(name.clone()))
        }
        _ => return None,
    };
    address::resolve_for_alter(editor, &ObjectReference::new(kind, name), false).ok().flatten()
}

pub fn alter(editor: &mut Editor<'_>, name: &Name, adds: bool, member: &ObjectReference) -> SqlResult<()> {
    let mut extension = Arc::unwrap_or_clone(extension::named(editor, name.as_str())?);
    let object = address::resolve(editor, member)?;
    let Some(descriptor) = editor.descriptor(object.descriptor()).filter(|_| can_be_member(editor, object)) else {
        return Err(SqlError::new(
            sqlstate::INVALID_OBJECT_DEFINITION,
            "cannot add an object of this type to an extension",
        ));
    };
    let shown = editor.lookup().describe(object);
    match editor.catalog.extension_of(object) {
        Some(other) if adds => {
            return Err(wrong_state(format!("{shown} is already a member of extension \"{}\"", other.name)));
        }
        Some(own) if own.oid == extension.oid => extension.remove_member(object),
        _ if !adds => return Err(not_a_member(editor, object, &extension)),
        _ if object == ObjectId::Schema(extension.schema) => {
            return Err(wrong_state(format!(
                "cannot add {shown} to extension \"{name}\" because the schema contains the extension"
            )));
        }
        _ => {
            extension.members.push(object);
            record_acl(editor, &mut extension, object);
        }
    }
    // A concurrent DROP of the object must start again, and see the membership.
    editor.save(descriptor);
    editor.save(extension);
    Ok(())
}

fn can_be_member(editor: &Editor<'_>, object: ObjectId) -> bool {
    use ObjectId::{Cast, Collation, EventTrigger, Operator, Relation, Routine, Schema, TextSearch, Type};
    matches!(
        object,
        Schema(_)
            | Relation(_)
            | Type(_)
            | Routine(_)
            | Operator(_)
            | Cast(_)
            | Collation(_)
            | EventTrigger(_)
            | TextSearch(_)
    ) && !editor.is_temporary(object)
}

fn record_acl(editor: &Editor<'_>, extension: &mut ExtensionDescriptor, member: ObjectId) {
    let Some(descriptor) = editor.descriptor(member.descriptor()) else { return };
    let items = descriptor.protection().and_then(|protection| protection.acl.items.clone());
    if let Some((object, items)) = descriptor.securable().zip(items) {
        extension.initial_acls.retain(|(known, _)| *known != object);
        extension.initial_acls.push((object, items));
    }
}

fn not_a_member(editor: &Editor<'_>, object: ObjectId, extension: &ExtensionDescriptor) -> SqlError {
    wrong_state(format!("{} is not a member of extension \"{}\"", editor.lookup().describe(object), extension.name))
}

fn wrong_state(message: String) -> SqlError {
    SqlError::new(sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE, message)
}
