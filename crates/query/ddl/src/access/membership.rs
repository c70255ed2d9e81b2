//! GRANT and REVOKE of roles.
//!
//! Under the rules of version 15, a role is a member of a group once. Under those of [version 18](follow_18) it has a membership
//! from each grantor, and a statement changes only that of its own grantor.

use catalog::{DescriptorKind, Membership, RoleDescriptor, builtin};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{DropBehavior, MembershipChange, MembershipOptions, RoleName};
use types::Oid;

use super::role_powers::follow_18;
use crate::Editor;
use crate::editor::current_role::name_of_role;
use crate::editor::roles;

pub fn run(editor: &mut Editor<'_>, change: &MembershipChange) -> SqlResult<()> {
    let named = change.grantor.as_ref().map(|name| roles::find(editor, name)).transpose()?;
    for group in &change.groups {
        let group = roles::find(editor, group)?;
        let mut membership = Membership::new(group.oid, authorize(editor, &group)?);
        if let Some(named) = &named {
            membership.grantor = named_grantor(editor, named, &group, change.revoke)?;
        }
        if change.revoke {
            revoke(editor, &change.members, membership, change.options, change.behavior)?;
        } else {
            grant(editor, &change.members, membership, change.options)?;
        }
    }
    Ok(())
}

/// Fails unless the current role may change the members of `group`. Returns the grantor as which it does.
pub fn authorize(editor: &Editor<'_>, group: &RoleDescriptor) -> SqlResult<Oid> {
    if group.superuser {
        editor.current_role().require_superuser("alter superusers")?;
    }
    let principal = editor.principal();
    let grantor = if !follow_18(editor) {
        (principal.has_attribute(|role| role.create_role) || principal.is_admin_of(group.oid)).then_some(editor.cx.user)
    } else if principal.is_superuser() {
        Some(builtin::ROOT)
    } else {
        principal.inherited().iter().copied().find(|role| has_admin_option(editor, *role, group.oid))
    };
    grantor.ok_or_else(|| SqlError::permission_denied(format!("must have admin option on role \"{}\"", group.name)))
}

/// The grantor that GRANTED BY stands for. At version 18, all superusers grant as `root`.
fn named_grantor(
    editor: &Editor<'_>,
    named: &RoleDescriptor,
    group: &RoleDescriptor,
    is_revoke: bool,
) -> SqlResult<Oid> {
    if !follow_18(editor) {
        if named.oid != editor.cx.user && !is_revoke {
            editor.current_role().require_superuser("set grantor")?;
        }
        return Ok(named.oid);
    }
    let has_option = has_admin_option(editor, named.oid, group.oid);
    let may_be_grantor = has_option || named.superuser || is_revoke;
    if !may_be_grantor || !editor.principal().has_privileges_of(named.oid) {
        return Err(SqlError::permission_denied(format!(
            "permission denied to grant privileges as role \"{}\"",
            named.name
        )));
    }
    Ok(if named.superuser && !has_option { builtin::ROOT } else { named.oid })
}

/// Whether `role` has the option itself, and not through another role.
fn has_admin_option(editor: &Editor<'_>, role: Oid, group: Oid) -> bool {
    editor.catalog.role_by_oid(role).is_some_and(|role| role.member_of.iter().any(|it| it.role == group && it.admin))
}

/// Whether `known` is the membership that a statement means by `named`. One whose grantor lacks the admin option, as the rules of
/// version 15 allow, counts as granted by `root`.
fn is_meant(editor: &Editor<'_>, known: &Membership, named: &Membership) -> bool {
    let is_of_root = || named.grantor == builtin::ROOT && !has_admin_option(editor, known.grantor, known.role);
    known.role == named.role && (known.grantor == named.grantor || !follow_18(editor) || is_of_root())
}

/// Whether the grantor of `new` has the admin option only through `member`. A cycle of such grants would outlive every REVOKE.
fn owes_option_to(editor: &Editor<'_>, new: Membership, member: Oid) -> bool {
    let (mut grantors, mut next) = (vec![new.grantor], 0);
    while let Some(grantor) = grantors.get(next).copied() {
        next += 1;
        if grantor == builtin::ROOT || !has_admin_option(editor, grantor, new.role) {
            return false;
        }
        let role = editor.catalog.role_by_oid(grantor).filter(|_| grantor != member);
        for known in role.into_iter().flat_map(|role| &role.member_of) {
            if known.role == new.role && known.admin && !grantors.contains(&known.grantor) {
                grantors.push(known.grantor);
            }
        }
    }
    true
}

/// Lets the current role administer a role that it has created, without giving it that role's privileges.
pub fn make_creator_admin(editor: &mut Editor<'_>, created: Oid) -> SqlResult<()> {
    let options = MembershipOptions { admin: Some(true), inherit: Some(false), set: Some(false) };
    grant(editor, &[RoleName::CurrentUser], Membership::new(created, builtin::ROOT), options)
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
        if follow_18(editor) && options.admin == Some(true) && owes_option_to(editor, membership, member.oid) {
            return Err(SqlError::new(
                sqlstate::INVALID_GRANT_OPERATION,
                "ADMIN option cannot be granted back to your own grantor",
            ));
        }
        // At version 18, a later ALTER ROLE … INHERIT does not affect it.
        let inherit = follow_18(editor).then_some(member.inherit);
        check_may_join(editor, &member, membership.role)?;
        match member.member_of.iter_mut().find(|known| is_meant(editor, known, &membership)) {
            Some(known) if with_options(*known, options) == *known => {
                let group = name_of_role(&editor.catalog, membership.role);
                let message = format!("role \"{}\" is already a member of role \"{group}\"", member.name);
                editor.notices().notice(sqlstate::SUCCESSFUL_COMPLETION, message);
                continue;
            }
            Some(known) => *known = Membership { grantor: membership.grantor, ..with_options(*known, options) },
            None => member.member_of.push(with_options(Membership { inherit, ..membership }, options)),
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
    members: &[RoleName],
    named: Membership,
    options: MembershipOptions,
    behavior: DropBehavior,
) -> SqlResult<()> {
    for member in members {
        let mut member = RoleDescriptor::clone(&*roles::find(editor, member)?);
        let (meant, kept): (Vec<_>, Vec<_>) =
            member.member_of.iter().copied().partition(|known| is_meant(editor, known, &named));
        if meant.is_empty() {
            let (name, group) = (&member.name, name_of_role(&editor.catalog, named.role));
            let message = match kept.iter().any(|known| known.role == named.role) {
                true => {
                    let grantor = name_of_role(&editor.catalog, named.grantor);
                    format!("role \"{name}\" has not been granted membership in role \"{group}\" by role \"{grantor}\"")
                }
                false => format!("role \"{name}\" is not a member of role \"{group}\""),
            };
            editor.notices().warning(sqlstate::WARNING, message);
            continue;
        }
        roles::check_not_predefined(&member, "Cannot alter reserved roles.")?;
        let (oid, was_admin) = (member.oid, meant.iter().any(|known| known.admin));
        member.member_of = kept;
        if options != MembershipOptions::default() {
            member.member_of.extend(meant.into_iter().map(|known| with_options(known, options)));
        }
        editor.save(member);
        if was_admin && follow_18(editor) {
            revoke_dependents(editor, named.role, oid, behavior)?;
        }
    }
    Ok(())
}

/// Removes the memberships that `grantor` has granted, unless it still has the admin option, and those that depend on them.
fn revoke_dependents(editor: &mut Editor<'_>, group: Oid, grantor: Oid, behavior: DropBehavior) -> SqlResult<()> {
    let mut grantors = vec![grantor];
    while let Some(grantor) = grantors.pop() {
        if grantor == builtin::ROOT || has_admin_option(editor, grantor, group) {
            continue;
        }
        let depends = |known: &Membership| known.role == group && known.grantor == grantor;
        let members = editor.catalog.roles().into_iter().filter(|role| role.member_of.iter().any(depends));
        for mut member in members.map(|role| RoleDescriptor::clone(role)).collect::<Vec<_>>() {
            if behavior != DropBehavior::Cascade {
                let error = SqlError::new(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, "dependent privileges exist");
                return Err(error.with_hint("Use CASCADE to revoke them too."));
            }
            member.member_of.retain(|known| !depends(known));
            grantors.push(member.oid);
            editor.save(member);
        }
    }
    Ok(())
}
