//! Which roles the current role may create and change.
//!
//! In PostgreSQL 15, CREATEROLE covers every role but superusers. From 16 on it covers only the roles on which its holder has
//! ADMIN OPTION, and a role can pass on only the attributes that it has.

use catalog::{RoleDescriptor, ServerVersion};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::RoleOption;

use crate::Editor;

/// Whether the rules of version 18 apply. A session cannot leave those of its cluster or its database by asking for version 15.
pub fn follow_18(editor: &Editor<'_>) -> bool {
    let of_database = editor.catalog.database_by_oid(editor.database()).map_or(&[][..], |it| &it.settings[..]);
    editor.path.version >= ServerVersion::V18
        || editor.cx.settings.is_cluster_at_18()
        || of_database.iter().any(|(name, value)| name == "server_version" && value == "18")
}

/// Fails with `message` unless the current role has CREATEROLE.
pub fn require_create_role(editor: &Editor<'_>, message: &str) -> SqlResult<()> {
    match editor.principal().has_attribute(|role| role.create_role) {
        true => Ok(()),
        false => Err(SqlError::permission_denied(message)),
    }
}

/// Fails with `message` unless the CREATEROLE of the current role covers `role`. The caller checks for superusers.
pub fn require_power_over(editor: &Editor<'_>, role: &RoleDescriptor, message: &str) -> SqlResult<()> {
    require_create_role(editor, message)?;
    if !follow_18(editor) || editor.principal().is_admin_of(role.oid) {
        return Ok(());
    }
    let detail = format!("The current role needs the ADMIN option on role \"{}\".", role.name);
    Err(SqlError::permission_denied(message).with_detail(detail))
}

/// Fails unless the current role may create `role`.
pub fn authorize_new(editor: &Editor<'_>, role: &RoleDescriptor) -> SqlResult<()> {
    const DENIED: &str = "permission denied to create role";
    let current = editor.current_role();
    match role {
        RoleDescriptor { superuser: true, .. } => current.require_superuser("create superusers"),
        _ if follow_18(editor) => {
            require_create_role(editor, DENIED)?;
            require_attributes(editor, [role.create_db, role.replication, role.bypass_rls], DENIED)
        }
        RoleDescriptor { replication: true, .. } => current.require_superuser("create replication users"),
        RoleDescriptor { bypass_rls: true, .. } => current.require_superuser("create bypassrls users"),
        _ => require_create_role(editor, DENIED),
    }
}

/// Fails unless the current role may apply the options of ALTER ROLE. Any role may change its own password.
pub fn authorize_options(editor: &Editor<'_>, role: &RoleDescriptor, options: &[RoleOption]) -> SqlResult<()> {
    const DENIED: &str = "permission denied to alter role";
    let names = |option: RoleOption| {
        options.iter().any(|named| std::mem::discriminant(named) == std::mem::discriminant(&option))
    };
    let [superuser, create_db, replication, bypass_rls] =
        [RoleOption::Superuser, RoleOption::CreateDb, RoleOption::Replication, RoleOption::BypassRls]
            .map(|option| names(option(true)));
    let (current, is_18) = (editor.current_role(), follow_18(editor));
    if role.superuser || superuser {
        current.require_superuser("alter superuser roles or change superuser attribute")
    } else if !is_18 && (role.replication || replication) {
        current.require_superuser("alter replication roles or change replication attribute")
    } else if !is_18 && bypass_rls {
        current.require_superuser("change bypassrls attribute")
    } else if role.oid == editor.cx.user && matches!(options, [RoleOption::Password(_)]) {
        Ok(())
    } else if is_18 {
        require_power_over(editor, role, DENIED)?;
        require_attributes(editor, [create_db, replication, bypass_rls], DENIED)
    } else {
        require_create_role(editor, "permission denied")
    }
}

/// Fails with `message` unless the current role has those of CREATEDB, REPLICATION and BYPASSRLS that are `needed`.
fn require_attributes(editor: &Editor<'_>, needed: [bool; 3], message: &str) -> SqlResult<()> {
    for (position, name) in ["CREATEDB", "REPLICATION", "BYPASSRLS"].into_iter().enumerate() {
        let has_it = |role: &RoleDescriptor| [role.create_db, role.replication, role.bypass_rls][position];
        if needed[position] && !editor.principal().has_attribute(has_it) {
            let detail = format!("Only roles with the {name} attribute may give or take it.");
            return Err(SqlError::permission_denied(message).with_detail(detail));
        }
    }
    Ok(())
}
