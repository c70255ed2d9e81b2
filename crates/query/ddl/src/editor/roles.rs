//! Finds the roles that a statement names, and recognises reserved role names.

use std::sync::Arc;

use catalog::{DescriptorKind, PUBLIC_ROLE, RoleDescriptor, builtin};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::RoleName;
use types::Oid;

use crate::Editor;

pub type Role = Arc<RoleDescriptor>;

pub fn named(editor: &Editor<'_>, name: &str) -> SqlResult<Role> {
    let role = editor.catalog.role(name).cloned();
    role.ok_or_else(|| SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("role \"{name}\" does not exist")))
}

pub fn find(editor: &Editor<'_>, name: &RoleName) -> SqlResult<Role> {
    match name {
        RoleName::Named(name) => named(editor, &name.text),
        RoleName::SessionUser => named(editor, &session_user(editor)?),
        RoleName::CurrentUser => {
            let role = editor.catalog.role_by_oid(editor.cx.user).cloned();
            role.ok_or_else(|| {
                SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("role with OID {} does not exist", editor.cx.user))
            })
        }
        RoleName::Public => Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, "role \"public\" does not exist")),
    }
}

pub fn session_user(editor: &Editor<'_>) -> SqlResult<String> {
    editor.cx.settings.current_setting("session_authorization")
}

pub fn check_not_predefined(role: &RoleDescriptor, detail: &str) -> SqlResult<()> {
    match builtin::roles::by_oid(role.oid) {
        Some(_) => check_name(&role.name).map_err(|error| error.with_detail(detail)),
        None => Ok(()),
    }
}

pub fn check_name(name: &str) -> SqlResult<()> {
    if name.starts_with("pg_") {
        return Err(SqlError::new(sqlstate::RESERVED_NAME, format!("role name \"{name}\" is reserved"))
            .with_detail("Role names starting with \"pg_\" are reserved."));
    }
    if matches!(name, "public" | "none") {
        return Err(SqlError::new(sqlstate::RESERVED_NAME, format!("role name \"{name}\" is reserved")));
    }
    Ok(())
}

/// The role must not be dropped before the transaction commits.
pub fn grantee_oid(editor: &mut Editor<'_>, grantee: &RoleName) -> SqlResult<Oid> {
    if matches!(grantee, RoleName::Public) {
        return Ok(PUBLIC_ROLE);
    }
    let oid = find(editor, grantee)?.oid;
    editor.rely_on((DescriptorKind::Role, oid));
    Ok(oid)
}
