//! OWNER TO. The current role is known to own the object.

use catalog::{Descriptor, ObjectId, builtin};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{ObjectKind, ObjectReference, RoleName};

use crate::access::ownership::{of_relation, transfer};
use crate::editor::roles;
use crate::table::alter::index;
use crate::{Editor, address, database};

pub fn set_owner(
    editor: &mut Editor<'_>,
    object: &ObjectReference,
    if_exists: bool,
    owner: &RoleName,
) -> SqlResult<()> {
    if object.kind == ObjectKind::Database {
        let database = database::named(editor, object.name.name.as_str())?;
        return transfer(editor, Descriptor::Database(database), roles::find(editor, owner)?.oid);
    }
    let Some(id) = address::resolve_for_alter(editor, object, if_exists)? else { return Ok(()) };
    let owner = roles::find(editor, owner)?.oid;
    if let ObjectId::Index { .. } = id {
        index::warn_of_owner(editor, &object.name.name);
        return Ok(());
    }
    match editor.descriptor(id.descriptor()) {
        Some(Descriptor::Relation(table)) => of_relation(editor, &table, owner),
        Some(descriptor) if descriptor.owner().is_some() => transfer(editor, descriptor, owner),
        // The system schemas have no descriptor, and always belong to the bootstrap superuser.
        None if owner == builtin::ROOT => Ok(()),
        _ => Err(SqlError::not_supported(format!("changing the owner of {}", editor.lookup().describe(id)))),
    }
}
