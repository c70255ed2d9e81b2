//! CREATE, ALTER and DROP ROLE.

use std::mem::discriminant;
use std::sync::Arc;

use catalog::{DatabaseDescriptor, DescriptorKind, Membership, RoleDescriptor, builtin};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{
    AlterRole, CreateRole, DropBehavior, DropObjects, MembershipOptions, Name, RoleChange, RoleName, RoleOption,
    SetVariable,
};
use types::{Datum, Oid, SqlType};

use crate::access::role_powers::{self, require_create_role, require_power_over};
use crate::access::{membership, owned};
use crate::editor::roles::{Role, check_name, check_not_predefined, find, named, session_user};
use crate::removal::remove;
use crate::settings::assign;
use crate::{Editor, database};

pub async fn create(editor: &mut Editor<'_>, create: &CreateRole) -> SqlResult<()> {
    let name = &create.name.text;
    let mut role = RoleDescriptor { login: create.login, ..RoleDescriptor::new(editor.cx.new_oid().await?, name) };
    apply(editor, &mut role, &create.options)?;
    role_powers::authorize_new(editor, &role)?;
    check_name(name)?;
    check_free(editor, name)?;
    editor.save(role.clone());
    if role_powers::follow_18(editor) && !editor.principal().is_superuser() {
        membership::make_creator_admin(editor, role.oid)?;
    }
    apply_memberships(editor, &role, &create.options)
}

fn check_free(editor: &Editor<'_>, name: &str) -> SqlResult<()> {
    match editor.catalog.role(name) {
        Some(_) => Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, format!("role \"{name}\" already exists"))),
        None => Ok(()),
    }
}

/// Applies the options that set attributes.
fn apply(editor: &Editor<'_>, role: &mut RoleDescriptor, options: &[RoleOption]) -> SqlResult<()> {
    for (position, option) in options.iter().enumerate() {
        if options[..position].iter().any(|earlier| discriminant(earlier) == discriminant(option)) {
            return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "conflicting or redundant options"));
        }
        match option {
            RoleOption::Superuser(yes) => role.superuser = *yes,
            RoleOption::CreateDb(yes) => role.create_db = *yes,
            RoleOption::CreateRole(yes) => role.create_role = *yes,
            RoleOption::Inherit(yes) => role.inherit = *yes,
            RoleOption::Login(yes) => role.login = *yes,
            RoleOption::Replication(yes) => role.replication = *yes,
            RoleOption::BypassRls(yes) => role.bypass_rls = *yes,
            RoleOption::ConnectionLimit(limit) => {
                let limit = i32::try_from(*limit).ok().filter(|limit| *limit >= -1);
                let invalid = || SqlError::invalid_parameter("invalid connection limit");
                role.connection_limit = limit.ok_or_else(invalid)?;
            }
            RoleOption::Password(password) => role.password = verifier(editor, password.as_deref())?,
            RoleOption::ValidUntil(until) => role.valid_until = Some(absolute_time(editor, until)?),
            RoleOption::InRole(_) | RoleOption::Role(_) | RoleOption::Admin(_) => {}
        }
    }
    Ok(())
}

fn apply_memberships(editor: &mut Editor<'_>, role: &RoleDescriptor, options: &[RoleOption]) -> SqlResult<()> {
    for option in options {
        match option {
            RoleOption::InRole(groups) => {
                for group in groups {
                    let (group, member) = (find(editor, group)?, RoleName::Named(Name::new(&role.name, 0)));
                    let added = Membership::new(group.oid, membership::authorize(editor, &group)?);
                    membership::grant(editor, &[member], added, MembershipOptions::default())?;
                }
            }
            RoleOption::Role(members) | RoleOption::Admin(members) => {
                let admin = matches!(option, RoleOption::Admin(_)).then_some(true);
                let options = MembershipOptions { admin, ..MembershipOptions::default() };
                let added = Membership::new(role.oid, membership::authorize(editor, role)?);
                membership::grant(editor, members, added, options)?;
            }
            _ => {}
        }
    }
    Ok(())
}

fn verifier(editor: &Editor<'_>, password: Option<&str>) -> SqlResult<Option<String>> {
    let Some(password) = password else { return Ok(None) };
    if password.is_empty() {
        editor
            .notices()
            .notice(sqlstate::SUCCESSFUL_COMPLETION, "empty string is not a valid password, clearing password");
        return Ok(None);
    }
    let stored = (editor.cx.hash_password)(password);
    // Only version 18 has the setting.
    if is_md5(&stored) && editor.cx.settings.current_setting("md5_password_warnings").is_ok_and(|value| value == "on") {
        editor.notices().warning(sqlstate::DEPRECATED_FEATURE, "setting an MD5-encrypted password");
    }
    Ok(Some(stored))
}

fn is_md5(stored: &str) -> bool {
    stored.starts_with("md5")
}

/// A time as the session reads it, in a form that means the same in every session.
fn absolute_time(editor: &Editor<'_>, text: &str) -> SqlResult<String> {
    let session = editor.executor();
    editor.cx.text_of(&Datum::parse(text, SqlType::TIMESTAMPTZ, &session.eval())?, SqlType::TIMESTAMPTZ)
}

pub fn alter(editor: &mut Editor<'_>, alter: &AlterRole) -> SqlResult<()> {
    let is_all =
        matches!(&alter.name, RoleName::Named(name) if name.text == "all") && editor.catalog.role("all").is_none();
    if let (true, RoleChange::Set { database, variable }) = (is_all, &alter.change) {
        return set_for_all(editor, database.as_ref(), variable);
    }
    let mut role = RoleDescriptor::clone(&*find(editor, &alter.name)?);
    check_not_predefined(&role, "Cannot alter reserved roles.")?;
    match &alter.change {
        RoleChange::Options(options) => {
            role_powers::authorize_options(editor, &role, options)?;
            apply(editor, &mut role, options)?;
            if role.oid == builtin::ROOT && !role.superuser {
                return Err(SqlError::permission_denied("permission denied to alter role")
                    .with_detail("The bootstrap user must have the SUPERUSER attribute."));
            }
            editor.save(role.clone());
            apply_memberships(editor, &role, options)
        }
        RoleChange::Members { revoke, members } => {
            let named = Membership::new(role.oid, membership::authorize(editor, &role)?);
            if *revoke {
                membership::revoke(editor, members, named, MembershipOptions::default(), DropBehavior::Restrict)
            } else {
                membership::grant(editor, members, named, MembershipOptions::default())
            }
        }
        RoleChange::Set { database, variable } => set(editor, role, database.as_ref(), variable),
    }
}

fn set(
    editor: &mut Editor<'_>,
    mut role: RoleDescriptor,
    database: Option<&Name>,
    variable: &SetVariable,
) -> SqlResult<()> {
    if role.superuser {
        editor.current_role().require_superuser("alter superusers")?;
    } else if role.oid != editor.cx.user {
        require_power_over(editor, &role, "permission denied")?;
    }
    if let Some(name) = database {
        return database::set_variable(editor, name, Some(role.oid), variable);
    }
    assign(editor, &mut role.settings, variable)?;
    editor.save(role);
    Ok(())
}

/// `ALTER ROLE ALL IN DATABASE … SET` is `ALTER DATABASE … SET`.
fn set_for_all(editor: &mut Editor<'_>, database: Option<&Name>, variable: &SetVariable) -> SqlResult<()> {
    let Some(name) = database else {
        return Err(SqlError::not_supported("ALTER ROLE ALL SET").with_hint("Use ALTER DATABASE … SET."));
    };
    editor
        .current_role()
        .require_owner(database::named(editor, name.as_str())?.owner, || format!("database {name}"))?;
    database::set_variable(editor, name, None, variable)
}

pub fn drop_roles(editor: &mut Editor<'_>, drop: &DropObjects) -> SqlResult<()> {
    require_create_role(editor, "permission denied to drop role")?;
    let mut dropped = Vec::new();
    for name in &drop.names {
        let name = &name.name.text;
        let Some(role) = editor.catalog.role(name).cloned() else {
            let message = format!("role \"{name}\" does not exist");
            if drop.if_exists {
                editor.notices().notice(sqlstate::SUCCESSFUL_COMPLETION, format!("{message}, skipping"));
                continue;
            }
            return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, message));
        };
        if role.oid == editor.cx.user {
            return Err(SqlError::new(sqlstate::OBJECT_IN_USE, "current user cannot be dropped"));
        }
        if role.name == session_user(editor)? {
            return Err(SqlError::new(sqlstate::OBJECT_IN_USE, "session user cannot be dropped"));
        }
        if role.superuser {
            editor.current_role().require_superuser("drop superusers")?;
        }
        require_power_over(editor, &role, "permission denied to drop role")?;
        owned::check_unused(editor, &role)?;
        forget_member_of(editor, role.oid);
        forget_settings_of(editor, role.oid);
        remove::descriptor(editor, (DescriptorKind::Role, role.oid));
        dropped.push(role);
    }
    // This check comes last, because the statement may also drop the member or the group.
    for role in &dropped {
        owned::check_no_granted_memberships(editor, role)?;
    }
    Ok(())
}

fn forget_member_of(editor: &mut Editor<'_>, group: Oid) {
    let is_in = |role: &&Role| role.member_of.iter().any(|membership| membership.role == group);
    let members = editor.catalog.roles().into_iter().filter(is_in).map(|role| RoleDescriptor::clone(role));
    for mut member in members.collect::<Vec<_>>() {
        member.member_of.retain(|membership| membership.role != group);
        editor.save(member);
    }
}

fn forget_settings_of(editor: &mut Editor<'_>, role: Oid) {
    let databases = editor.catalog.databases().into_iter().filter(|database| !database.settings_of(role).is_empty());
    for mut database in databases.map(|database| DatabaseDescriptor::clone(database)).collect::<Vec<_>>() {
        database.set_settings_of(role, Vec::new());
        editor.save(database);
    }
}

pub fn rename(editor: &mut Editor<'_>, name: &Name, to: &str) -> SqlResult<()> {
    let role = named(editor, name.as_str())?;
    if role.name == session_user(editor)? {
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "session user cannot be renamed"));
    }
    if role.oid == editor.cx.user {
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "current user cannot be renamed"));
    }
    check_name(&role.name).and_then(|()| check_name(to)).and_then(|()| check_free(editor, to))?;
    if role.superuser {
        editor.current_role().require_superuser("rename superusers")?;
    }
    require_power_over(editor, &role, "permission denied to rename role")?;
    let mut role = RoleDescriptor { name: to.to_owned(), ..Arc::unwrap_or_clone(role) };
    // The hash includes the name. The empty text matches no password, whereas a role without one may be trusted.
    if let Some(hash) = role.password.as_mut().filter(|stored| is_md5(stored)) {
        hash.clear();
        editor.notices().notice(sqlstate::SUCCESSFUL_COMPLETION, "MD5 password cleared because of role rename");
    }
    editor.save(role);
    Ok(())
}
