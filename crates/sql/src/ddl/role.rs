//! CREATE, ALTER and DROP ROLE; membership; GRANT and REVOKE.
//!
//! Roles and memberships are stored. Privileges on objects are not: GRANT and REVOKE only check that the objects exist.

use std::sync::Arc;

use catalog::{
    DatabaseDescriptor, Descriptor, DescriptorId, DescriptorKind, Membership, RoleDescriptor, SqlError, SqlResult,
    StoredSettings, builtin,
};
use expr::{Datum, Oid, SqlType};
use syntax::ast::{
    AlterRole, CreateRole, DropObjects, Grant, GrantObjects, Name, ObjectKind, RoleChange, RoleName, RoleOption,
    SetVariable,
};

use crate::ddl::object::remove;
use crate::ddl::routine::signature;
use crate::ddl::{Editor, database};

/// A node of an earlier cluster version would admit a role without asking for its password.
const PASSWORDS_SINCE: u32 = 4;

type Role = Arc<RoleDescriptor>;

pub fn named(editor: &Editor<'_>, name: &str) -> SqlResult<Role> {
    let role = editor.catalog.role(name).cloned();
    role.ok_or_else(|| SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("role \"{name}\" does not exist")))
}

pub fn find(editor: &Editor<'_>, name: &RoleName) -> SqlResult<Role> {
    match name {
        RoleName::Named(name) => named(editor, &name.text),
        RoleName::CurrentUser | RoleName::SessionUser => {
            let role = editor.catalog.role_by_oid(editor.cx.user).cloned();
            role.ok_or_else(|| {
                SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("role with OID {} does not exist", editor.cx.user))
            })
        }
        RoleName::Public => Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, "role \"public\" does not exist")),
    }
}

pub async fn create(editor: &mut Editor<'_>, create: &CreateRole) -> SqlResult<()> {
    let name = &create.name.text;
    check_name(name)?;
    if editor.catalog.role(name).is_some() {
        return Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, format!("role \"{name}\" already exists")));
    }
    let mut role = RoleDescriptor {
        oid: editor.oid().await?,
        name: name.clone(),
        superuser: false,
        inherit: true,
        create_role: false,
        create_db: false,
        login: create.login,
        replication: false,
        bypass_rls: false,
        connection_limit: -1,
        password: None,
        valid_until: None,
        member_of: Vec::new(),
        settings: Vec::new(),
    };
    apply(editor, &mut role, &create.options).await?;
    editor.save(Descriptor::Role(Arc::new(role)));
    Ok(())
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

async fn apply(editor: &mut Editor<'_>, role: &mut RoleDescriptor, options: &[RoleOption]) -> SqlResult<()> {
    for option in options {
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
                let invalid = || SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, "invalid connection limit");
                role.connection_limit = limit.ok_or_else(invalid)?;
            }
            RoleOption::Password(password) => role.password = verifier(editor, password.as_deref()).await?,
            RoleOption::ValidUntil(until) => role.valid_until = Some(absolute_time(editor, until)?),
            RoleOption::InRole(groups) => {
                for group in groups {
                    let group = find(editor, group)?;
                    add_member(editor, role, &group, false)?;
                }
            }
            RoleOption::Role(members) => add_members(editor, role, members, false)?,
            RoleOption::Admin(members) => add_members(editor, role, members, true)?,
        }
    }
    Ok(())
}

async fn verifier(editor: &Editor<'_>, password: Option<&str>) -> SqlResult<Option<String>> {
    let Some(password) = password else { return Ok(None) };
    if password.is_empty() {
        editor.notice(sqlstate::SUCCESSFUL_COMPLETION, "empty string is not a valid password, clearing password");
        return Ok(None);
    }
    editor.require_version(PASSWORDS_SINCE, "a password").await?;
    editor.cx.host.password_verifier(password).map(Some)
}

/// A time as the session reads it, in a form that means the same in every session.
fn absolute_time(editor: &Editor<'_>, text: &str) -> SqlResult<String> {
    let session = editor.cx.host.executor_context(&editor.snapshot())?;
    editor.cx.host.to_text(&Datum::parse(text, SqlType::TIMESTAMPTZ, &session.eval())?, SqlType::TIMESTAMPTZ)
}

fn add_members(editor: &mut Editor<'_>, group: &RoleDescriptor, members: &[RoleName], admin: bool) -> SqlResult<()> {
    for member in members {
        let mut member = RoleDescriptor::clone(&*find(editor, member)?);
        add_member(editor, &mut member, group, admin)?;
        editor.save(Descriptor::Role(Arc::new(member)));
    }
    Ok(())
}

fn add_member(editor: &Editor<'_>, member: &mut RoleDescriptor, group: &RoleDescriptor, admin: bool) -> SqlResult<()> {
    let is_above = |of: &Membership| of.role == member.oid || editor.catalog.is_member(of.role, member.oid);
    if member.oid == group.oid || group.member_of.iter().any(is_above) {
        let message = format!("role \"{}\" is a member of role \"{}\"", group.name, member.name);
        return Err(SqlError::new(sqlstate::INVALID_GRANT_OPERATION, message));
    }
    match member.member_of.iter_mut().find(|membership| membership.role == group.oid) {
        Some(membership) => {
            if membership.admin >= admin {
                let message = format!("role \"{}\" is already a member of role \"{}\"", member.name, group.name);
                editor.notice(sqlstate::SUCCESSFUL_COMPLETION, message);
            }
            membership.admin |= admin;
        }
        None => member.member_of.push(Membership { role: group.oid, admin, grantor: editor.cx.user }),
    }
    Ok(())
}

pub async fn alter(editor: &mut Editor<'_>, alter: &AlterRole) -> SqlResult<()> {
    let is_all =
        matches!(&alter.name, RoleName::Named(name) if name.text == "all") && editor.catalog.role("all").is_none();
    let mut role = match &alter.change {
        RoleChange::Set { database: Some(name), variable } => {
            let role = if is_all { None } else { Some(find(editor, &alter.name)?.oid) };
            return database::set_variable(editor, name, role, variable).await;
        }
        RoleChange::Set { database: None, .. } if is_all => {
            return Err(SqlError::not_supported("ALTER ROLE ALL SET").with_hint("Use ALTER DATABASE … SET."));
        }
        _ => RoleDescriptor::clone(&*find(editor, &alter.name)?),
    };
    match &alter.change {
        RoleChange::Options(options) => apply(editor, &mut role, options).await?,
        RoleChange::Set { variable, .. } => assign(editor, &mut role.settings, variable)?,
    }
    editor.save(Descriptor::Role(Arc::new(role)));
    Ok(())
}

/// Applies a SET or RESET to the stored settings of a role or database.
pub fn assign(editor: &Editor<'_>, settings: &mut StoredSettings, variable: &SetVariable) -> SqlResult<()> {
    let position = settings.iter().position(|(name, _)| name.eq_ignore_ascii_case(&variable.name));
    let assignment =
        variable.value.as_ref().map(|values| editor.cx.host.stored_setting(&editor.catalog, &variable.name, values));
    match (assignment.transpose()?, position) {
        (Some(assignment), Some(position)) => settings[position] = assignment,
        (Some(assignment), None) => settings.push(assignment),
        (None, _) if variable.name == "all" => settings.clear(),
        (None, _) => settings.retain(|(name, _)| !name.eq_ignore_ascii_case(&variable.name)),
    }
    Ok(())
}

pub fn drop_roles(editor: &mut Editor<'_>, drop: &DropObjects) -> SqlResult<()> {
    for name in &drop.names {
        let name = &name.name.text;
        let Some(role) = editor.catalog.role(name).cloned() else {
            let message = format!("role \"{name}\" does not exist");
            if drop.if_exists {
                editor.notice(sqlstate::SUCCESSFUL_COMPLETION, format!("{message}, skipping"));
                continue;
            }
            return Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, message));
        };
        if role.oid == editor.cx.user {
            return Err(SqlError::new(sqlstate::OBJECT_IN_USE, "current user cannot be dropped"));
        }
        check_owns_nothing(editor, &role)?;
        forget_member_of(editor, role.oid);
        forget_settings_of(editor, role.oid);
        remove::descriptor(editor, (DescriptorKind::Role, role.oid));
    }
    Ok(())
}

fn check_owns_nothing(editor: &Editor<'_>, role: &RoleDescriptor) -> SqlResult<()> {
    if role.oid == builtin::ROOT {
        let message = format!("cannot drop role {} because it is required by the database system", role.name);
        return Err(SqlError::new(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, message));
    }
    let describe = |(kind, oid): DescriptorId| match editor.descriptor((kind, oid))? {
        Descriptor::Database(database) => Some(format!("owner of database {}", database.name)),
        // The session's temporary schema outlives its objects, and does not count.
        Descriptor::Schema(schema) => (!schema.is_temporary()).then(|| format!("owner of schema {}", schema.name)),
        _ => Some(format!("owner of {}", editor.describe(editor.catalog.object(oid)?))),
    };
    let lines: Vec<String> = editor.catalog.owned_by(role.oid).into_iter().filter_map(describe).collect();
    if lines.is_empty() {
        return Ok(());
    }
    Err(SqlError::new(
        sqlstate::DEPENDENT_OBJECTS_STILL_EXIST,
        format!("role \"{}\" cannot be dropped because some objects depend on it", role.name),
    )
    .with_detail(lines.join("\n")))
}

fn forget_member_of(editor: &mut Editor<'_>, group: Oid) {
    let is_in = |role: &&Role| role.member_of.iter().any(|membership| membership.role == group);
    for member in
        editor.catalog.roles().into_iter().filter(is_in).map(|role| RoleDescriptor::clone(role)).collect::<Vec<_>>()
    {
        let mut member = member;
        member.member_of.retain(|membership| membership.role != group);
        editor.save(Descriptor::Role(Arc::new(member)));
    }
}

fn forget_settings_of(editor: &mut Editor<'_>, role: Oid) {
    let databases = editor.catalog.databases().into_iter().filter(|database| !database.settings_of(role).is_empty());
    for mut database in databases.map(|database| DatabaseDescriptor::clone(database)).collect::<Vec<_>>() {
        database.set_settings_of(role, Vec::new());
        editor.save(Descriptor::Database(Arc::new(database)));
    }
}

/// Checks that the grantees and objects exist, and stores changes of membership.
pub fn grant(editor: &mut Editor<'_>, grant: &Grant) -> SqlResult<()> {
    for grantee in &grant.grantees {
        if !matches!(grantee, RoleName::Public) {
            find(editor, grantee)?;
        }
    }
    match &grant.objects {
        None => change_membership(editor, grant),
        Some(GrantObjects::Named(kind, names)) => {
            for name in names {
                match kind {
                    ObjectKind::Table | ObjectKind::Sequence | ObjectKind::View => {
                        editor.relation(name)?;
                    }
                    ObjectKind::Schema => {
                        editor.schema_named(&name.name.text)?;
                    }
                    ObjectKind::Database => {
                        database::named(editor, &name.name.text)?;
                    }
                    _ => {}
                }
            }
            Ok(())
        }
        Some(GrantObjects::AllInSchema(_, schemas)) => {
            for schema in schemas {
                editor.schema_named(&schema.text)?;
            }
            Ok(())
        }
        Some(GrantObjects::Routines(routines)) => {
            routines.iter().try_for_each(|it| signature::resolve(editor, it).map(drop))
        }
        Some(GrantObjects::Default(_)) => Ok(()),
    }
}

fn change_membership(editor: &mut Editor<'_>, grant: &Grant) -> SqlResult<()> {
    for (group, _) in &grant.privileges {
        let group = named(editor, group)?;
        for grantee in &grant.grantees {
            let mut member = RoleDescriptor::clone(&*find(editor, grantee)?);
            if grant.revoke {
                let before = member.member_of.len();
                if grant.grant_option {
                    member.member_of.iter_mut().filter(|m| m.role == group.oid).for_each(|m| m.admin = false);
                } else {
                    member.member_of.retain(|membership| membership.role != group.oid);
                }
                if member.member_of.len() == before && !grant.grant_option {
                    let message = format!("role \"{}\" is not a member of role \"{}\"", member.name, group.name);
                    editor.warning(sqlstate::WARNING, message);
                }
            } else {
                add_member(editor, &mut member, &group, grant.grant_option)?;
            }
            editor.save(Descriptor::Role(Arc::new(member)));
        }
    }
    Ok(())
}

pub fn rename(editor: &mut Editor<'_>, name: &Name, to: &str) -> SqlResult<()> {
    let role = named(editor, name.as_str())?;
    check_name(to)?;
    if editor.catalog.role(to).is_some() {
        return Err(SqlError::new(sqlstate::DUPLICATE_OBJECT, format!("role \"{to}\" already exists")));
    }
    if role.oid == editor.cx.user {
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "session user cannot be renamed"));
    }
    editor.save(RoleDescriptor { name: to.to_owned(), ..Arc::unwrap_or_clone(role) });
    Ok(())
}
