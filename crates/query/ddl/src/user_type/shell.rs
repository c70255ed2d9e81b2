//! Shell types. `CREATE TYPE name` reserves a name, which a later definition takes over.

use catalog::{DescriptorKind, TypeDefinition};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::ObjectName;
use types::{Oid, UserTypeKind};

use crate::Editor;
use crate::editor::comments;

pub async fn create(editor: &mut Editor<'_>, name: &ObjectName) -> SqlResult<()> {
    let ty = super::new_type(editor, name, UserTypeKind::Enum, TypeDefinition::Shell).await?;
    editor.save(ty);
    Ok(())
}

/// Removes the shell with this name, if there is one. Nothing can depend on it.
pub(super) fn give_way(editor: &mut Editor<'_>, schema: Oid, name: &str) -> SqlResult<()> {
    let found = editor.catalog.any_type_in(editor.database(), schema, name).filter(|oid| editor.catalog.is_shell(*oid));
    let Some(shell) = found.and_then(|oid| editor.catalog.user_type(oid)).cloned() else { return Ok(()) };
    if shell.owner != editor.cx.user {
        return Err(SqlError::permission_denied(format!("must be owner of type {name}")));
    }
    comments::put(editor, (shell.oid, 0), None);
    editor.delete((DescriptorKind::Type, shell.oid));
    Ok(())
}
