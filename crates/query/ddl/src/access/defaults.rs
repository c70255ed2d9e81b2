//! ALTER DEFAULT PRIVILEGES.

use catalog::{AclClass, DatabaseDescriptor, DefaultAcl, DescriptorKind};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{Name, ObjectKind, PrivilegeChange, RoleName};
use types::Oid;

use super::acl::AclEdit;
use super::grant::{Change, class_name};
use super::grant_target;
use super::role_powers::follow_18;
use crate::Editor;
use crate::editor::roles;

pub async fn alter(
    editor: &mut Editor<'_>,
    written: &PrivilegeChange,
    kind: ObjectKind,
    roles: &[RoleName],
    schemas: &[Name],
) -> SqlResult<()> {
    let class = grant_target::class_of(kind);
    let invalid = |message| Err(SqlError::new(sqlstate::INVALID_GRANT_OPERATION, message));
    if written.privileges.iter().any(|privilege| !privilege.columns.is_empty()) {
        return invalid("default privileges cannot be set for columns");
    }
    if class == AclClass::Schema && !schemas.is_empty() {
        return invalid("cannot use IN SCHEMA clause when using GRANT/REVOKE ON SCHEMAS");
    }
    if class == AclClass::LargeObject && !schemas.is_empty() {
        return invalid("cannot use IN SCHEMA clause when using GRANT/REVOKE ON LARGE OBJECTS");
    }
    let change = Change::resolve(editor, written, class)?;
    let mut scopes = schemas
        .iter()
        .map(|name| editor.lookup().schema_named(name.as_str()).map(Some))
        .collect::<SqlResult<Vec<_>>>()?;
    scopes.extend(schemas.is_empty().then_some(None));
    for name in if roles.is_empty() { &[RoleName::CurrentUser][..] } else { roles } {
        let role = roles::find(editor, name)?.oid;
        if !editor.principal().has_privileges_of(role) {
            if follow_18(editor) {
                return Err(SqlError::permission_denied("permission denied to change default privileges"));
            }
            editor.current_role().require_member(role)?;
        }
        editor.rely_on((DescriptorKind::Role, role));
        for schema in &scopes {
            change_entry(editor, &change, class, role, *schema).await?;
        }
    }
    Ok(())
}

async fn change_entry(
    editor: &mut Editor<'_>,
    change: &Change<'_>,
    class: AclClass,
    role: Oid,
    schema: Option<Oid>,
) -> SqlResult<()> {
    let mut changed = match editor.catalog.default_acl(editor.database(), class, role, schema) {
        Some(old) => old.clone(),
        None => {
            let new = DefaultAcl { oid: editor.cx.new_oid().await?, role, schema, class, items: Vec::new() };
            DefaultAcl { items: new.initial_items(), ..new }
        }
    };
    let mut edit = AclEdit { catalog: &editor.catalog, database: editor.database(), owner: role, items: changed.items };
    change.apply(&mut edit, role, change.on_object(class, class_name(class))?)?;
    changed.items = edit.items;
    changed.items.sort();
    edit_entries(editor, |entries| {
        entries.retain(|entry| entry.oid != changed.oid);
        entries.extend((changed.items != changed.initial_items()).then_some(changed));
    });
    Ok(())
}

/// Changes the default privileges of the current database, and forgets those of schemas that have been dropped.
pub fn edit_entries(editor: &mut Editor<'_>, edit: impl FnOnce(&mut Vec<DefaultAcl>)) {
    let Some(old) = editor.catalog.database_by_oid(editor.database()).cloned() else { return };
    let mut default_acls: Vec<DefaultAcl> = editor.catalog.default_acls(old.oid).cloned().collect();
    edit(&mut default_acls);
    if default_acls != old.default_acls {
        editor.save(DatabaseDescriptor { default_acls, ..DatabaseDescriptor::clone(&old) });
    }
}
