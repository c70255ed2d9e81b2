//! GRANT and REVOKE of roles.

use catalog::{DescriptorKind, Membership, RoleDescriptor, builtin};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{MembershipChange, MembershipOptions, RoleName};
use types::Oid;

use crate::Editor;
use crate::editor::current_role::name_of_role;
use crate::editor::roles;

pub fn run(editor: &mut Editor<'_>, change: &MembershipChange) -> SqlResult<()> {
    let grantor = roles::find(editor, change.grantor.as_ref().unwrap_or(&RoleName::CurrentUser))?.oid;
    for group in &change.groups {
        let group = roles::find(editor, group)?;
        require_admin(editor, &group)?;
        if change.revoke {
            revoke(editor, &group, &change.members, change.options)?;
            continue;
        }
        if grantor != editor.cx.user {
            editor.current_role().require_superuser("set grantor")?;
        }
        grant(editor, &change.members, Membership::new(group.oid, grantor), change.options)?;
    }
    Ok(())
}

/// Fails unless the current role may change the members of `group`.
pub fn require_admin(editor: &Editor<'_>, group: &RoleDescriptor) -> SqlResult<()> {
    if group.superuser {
        return editor.current_role().require_superuser("alter superusers");
    }
    let principal = editor.principal();
    if principal.has_attribute(|role| role.create_role) || principal.is_admin_of(group.oid) {
        return Ok(());
    }
    Err(SqlError::permission_denied(format!("must have admin option on role \"{}\"", group.name)))
}

/// A role that is a member already keeps the options that are not named.
pub fn grant(
    editor: &mut Editor<'_>,
    members: &[RoleName],
    membership: Membership,
    options: MembershipOptions,
) -> SqlResult<()> {
    editor.rely_on((DescriptorKind::Role, membership.role));
    for member in members {
        let mut member = RoleDescriptor::clone(&*roles::find(editor, member)?);
        check_may_join(editor, &member, membership.role)?;
        match member.member_of.iter_mut().find(|known| known.role == membership.role) {
            Some(known) if with_options(*known, options) == *known => {
                let group = name_of_role(&editor.catalog, membership.role);
                let message = format!("role \"{}\" is already a member of role \"{group}\"", member.name);
                editor.notices().notice(sqlstate::SUCCESSFUL_COMPLETION, message);
                continue;
            }
            Some(known) => *known = Membership { grantor: membership.grantor, ..with_options(*known, options) },
            None => member.member_of.push(with_options(membership, options)),
        }
        editor.save(member);
    }
    Ok(())
}

fn with_options(old: Membership, options: MembershipOptions) -> Membership {
    Membership {
        admin: options.admin.unwrap_or(old.admin),
        inherit: options.inherit.or(old.inherit),
        forbids_set: options.set.map_or(old.forbids_set, |may_set| !may_set),
        ..old
    }
}

fn check_may_join(editor: &Editor<'_>, member: &RoleDescriptor, group: Oid) -> SqlResult<()> {
    let (name, group_name) = (&member.name, name_of_role(&editor.catalog, group));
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

/// If an option is named, the members keep their membership and lose only that option.
pub fn revoke(
    editor: &mut Editor<'_>,
    group: &RoleDescriptor,
    members: &[RoleName],
    options: MembershipOptions,
) -> SqlResult<()> {
    for member in members {
        let mut member = RoleDescriptor::clone(&*roles::find(editor, member)?);
        let Some(position) = member.member_of.iter().position(|membership| membership.role == group.oid) else {
            let message = format!("role \"{}\" is not a member of role \"{}\"", member.name, group.name);
            editor.notices().warning(sqlstate::WARNING, message);
            continue;
        };
        roles::check_not_predefined(&member, "Cannot alter reserved roles.")?;
        if options != MembershipOptions::default() {
            member.member_of[position] = with_options(member.member_of[position], options);
        } else {
            member.member_of.remove(position);
        }
        editor.save(member);
    }
    Ok(())
}
