//! OWNER TO.

use std::sync::Arc;

use catalog::{
    DatabaseDescriptor, Descriptor, ObjectId, OperatorDescriptor, RelationKind, RoutineDescriptor, SchemaDescriptor,
    SequenceDescriptor, SqlError, SqlResult, Table, TableDescriptor, TypeDescriptor, builtin,
};
use expr::Oid;
use syntax::ast::{ObjectKind, ObjectReference, RoleName};

use crate::ddl::object::address;
use crate::ddl::{Editor, database, index, role};

pub fn set_owner(editor: &mut Editor<'_>, object: &ObjectReference, owner: &RoleName) -> SqlResult<()> {
    if object.kind == ObjectKind::Database {
        let old = database::named(editor, object.name.name.as_str())?;
        let owner = role::find(editor, owner)?.oid;
        editor.save(DatabaseDescriptor { owner, ..DatabaseDescriptor::clone(&old) });
        return Ok(());
    }
    let Some(id) = address::resolve_for_alter(editor, object, false)? else { return Ok(()) };
    let owner = role::find(editor, owner)?.oid;
    if let ObjectId::Index { .. } = id {
        index::alter::warn_of_owner(editor, &object.name.name);
        return Ok(());
    }
    match editor.descriptor(id.descriptor()) {
        Some(Descriptor::Relation(table)) => return of_relation(editor, &table, owner),
        Some(Descriptor::Schema(old)) => editor.save(SchemaDescriptor { owner, ..Arc::unwrap_or_clone(old) }),
        Some(Descriptor::Type(old)) => editor.save(TypeDescriptor { owner, ..Arc::unwrap_or_clone(old) }),
        Some(Descriptor::Routine(old)) => editor.save(RoutineDescriptor { owner, ..Arc::unwrap_or_clone(old) }),
        Some(Descriptor::Operator(old)) => editor.save(OperatorDescriptor { owner, ..Arc::unwrap_or_clone(old) }),
        // The system schemas have no descriptor, and always belong to the bootstrap superuser.
        None if owner == builtin::ROOT => {}
        _ => return Err(SqlError::not_supported(format!("changing the owner of {}", editor.describe(id)))),
    }
    Ok(())
}

/// A table's sequences get the new owner too.
pub fn of_relation(editor: &mut Editor<'_>, table: &Table, owner: Oid) -> SqlResult<()> {
    if let RelationKind::Sequence(SequenceDescriptor { owned_by: Some((linked, _)), .. }) = table.kind
        && table.owner != owner
    {
        let detail = format!("Sequence \"{}\" is linked to table \"{}\".", table.name, editor.table(linked).name);
        return Err(SqlError::new(
            sqlstate::FEATURE_NOT_SUPPORTED,
            format!("cannot change owner of sequence \"{}\"", table.name),
        )
        .with_detail(detail));
    }
    for relation in editor.owned_sequences(table).iter().chain([table]) {
        editor.save_table(TableDescriptor { owner, ..TableDescriptor::clone(relation) });
    }
    Ok(())
}
