//! GRANT and REVOKE of roles.

use catalog::{DescriptorKind, Membership, RoleDescriptor, builtin};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{MembershipChange, RoleName};
use types::Oid;

use crate::Editor;
use crate::editor::roles;

pub fn run(editor: &mut Editor<'_>, change: &MembershipChange) -> SqlResult<()> {
    let grantor = roles::find(editor, change.grantor.as_ref().unwrap_or(&RoleName::CurrentUser))?.oid;
    for group in &change.groups {
        let group = roles::find(editor, group)?;
        require_admin(editor, &group)?;
        if change.revoke {
            revoke(editor, &group, &change.members, change.admin_option)?;
            continue;
        }
        if grantor != editor.cx.user {
            editor.require_superuser("set grantor")?;
        }
        grant(editor, &change.members, Membership { role: group.oid, admin: change.admin_option, grantor })?;
    }
    Ok(())
}

/// Fails unless the current role may change the members of `group`.
pub fn require_admin(editor: &Editor<'_>, group: &RoleDescriptor) -> SqlResult<()> {
    if group.superuser {
        return editor.require_superuser("alter superusers");
    }
    let principal = editor.principal();
    if principal.has_attribute(|role| role.create_role) || principal.is_admin_of(group.oid) {
        return Ok(());
    }
    Err(SqlError::permission_denied(format!("must have admin option on role \"{}\"", group.name)))
}

pub fn grant(editor: &mut Editor<'_>, members: &[RoleName], membership: Membership) -> SqlResult<()> {
    editor.rely_on((DescriptorKind::Role, membership.role));
    for member in members {
        let mut member = RoleDescriptor::clone(&*roles::find(editor, member)?);
        check_may_join(editor, &member, membership.role)?;
        match member.member_of.iter_mut().find(|known| known.role == membership.role) {
            Some(known) if known.admin >= membership.admin => {
                let group = editor.role_name(membership.role);
                let message = format!("role \"{}\" is already a member of role \"{group}\"", member.name);
                editor.notice(sqlstate::SUCCESSFUL_COMPLETION, message);
                continue;
            }
            Some(known) => *known = membership,
            None => member.member_of.push(membership),
        }
        editor.save(member);
    }
    Ok(())
}

fn check_may_join(editor: &Editor<'_>, member: &RoleDescriptor, group: Oid) -> SqlResult<()> {
    let (name, group_name) = (&member.name, editor.role_name(group));
    let message = if group == builtin::roles::DATABASE_OWNER {
        format!("role \"{group_name}\" cannot have explicit members")
    } else if builtin::roles::by_oid(member.oid).is_some() {
        return Err(SqlError::not_supported(format!("making the predefined role \"{name}\" a member of another role")));
    } else if editor.catalog.principal(editor.database(), group).memberships().any(|above| above == member.oid) {
        format!("role \"{group_name}\" is a member of role \"{name}\"")
    } else {
        return Ok(());
    };
    Err(SqlError::new(sqlstate::INVALID_GRANT_OPERATION, message))
}

/// With `admin_only`, the members keep their membership and lose its ADMIN OPTION.
pub fn revoke(
    editor: &mut Editor<'_>,
    group: &RoleDescriptor,
    members: &[RoleName],
    admin_only: bool,
) -> SqlResult<()> {
    for member in members {
        let mut member = RoleDescriptor::clone(&*roles::find(editor, member)?);
        let Some(position) = member.member_of.iter().position(|membership| membership.role == group.oid) else {
            let message = format!("role \"{}\" is not a member of role \"{}\"", member.name, group.name);
            editor.warning(sqlstate::WARNING, message);
            continue;
        };
        roles::check_not_predefined(&member, "Cannot alter reserved roles.")?;
        if admin_only {
            member.member_of[position].admin = false;
        } else {
            member.member_of.remove(position);
        }
        editor.save(member);
    }
    Ok(())
}
