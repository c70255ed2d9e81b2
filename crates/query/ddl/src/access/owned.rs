//! What depends on a role: REASSIGN OWNED, DROP OWNED, and the checks of DROP ROLE.

use std::collections::BTreeMap;

use catalog::{
    Acl, AclItem, Catalog, Descriptor, DescriptorKind, Membership, ObjectId, RelationKind, RoleDescriptor, RoleUse,
    SequenceDescriptor, builtin,
};
use sqlstate::{Retry, SCHEMA_CHANGED, SqlError, SqlResult};
use syntax::ast::{DropBehavior, DropObjects, RoleName};
use types::Oid;

use super::acl::{self, AclEdit};
use super::defaults;
use super::grant::class_name;
use super::role_powers::follow_18;
use super::{large_object, ownership};
use crate::Editor;
use crate::editor::current_role::name_of_role;
use crate::editor::roles;
use crate::removal::cascade;

pub async fn reassign(editor: &mut Editor<'_>, roles: &[RoleName], to: &RoleName) -> SqlResult<()> {
    let roles = resolve(editor, roles, "reassign ownership of", "reassign")?;
    let new_owner = roles::find(editor, to)?.oid;
    if !editor.principal().has_privileges_of(new_owner) {
        return Err(SqlError::permission_denied("permission denied to reassign objects"));
    }
    // Code will run as the new owner, with attributes that no member inherits.
    editor.current_role().require_member(new_owner)?;
    for (_, used) in uses_here(editor, &roles) {
        editor.cx.check_cancellation()?;
        let RoleUse::Owner(id) = used else { continue };
        let Some(mut descriptor) = editor.descriptor(id) else { continue };
        if id.0 == DescriptorKind::Database {
            editor.current_role().require_create_db("change owner of database")?;
        }
        ownership::check_needs_no_superuser(editor, &descriptor, new_owner)?;
        descriptor.set_owner(new_owner);
        editor.save(descriptor);
    }
    for (oid, owner) in large_object::mentioning(editor, editor.database(), &roles).await? {
        if roles.contains(&owner) {
            let mut object = large_object::store(editor, editor.database())?.lock(oid).await?;
            object.metadata.set_owner(new_owner);
            object.save()?;
        }
    }
    editor.rely_on((DescriptorKind::Role, new_owner));
    editor.cx.replication.reassign_feeds(&editor.catalog, &roles, new_owner).await
}

/// Drops the roles' objects in the current database, and revokes their privileges there and on shared objects. Like
/// subscriptions, change feeds stay.
///
/// Privileges and policies change only as far as REVOKE and ALTER POLICY would let the current role change them.
pub async fn drop(editor: &mut Editor<'_>, roles: &[RoleName], behavior: DropBehavior) -> SqlResult<()> {
    let roles = resolve(editor, roles, "drop", "drop")?;
    let mut objects = Vec::new();
    for (role, used) in uses_here(editor, &roles) {
        editor.cx.check_cancellation()?;
        match used {
            // Dropping a subscription also drops its slot on the publisher, which DROP SUBSCRIPTION does.
            RoleUse::Owner((DescriptorKind::Database | DescriptorKind::Subscription, _)) => {}
            RoleUse::Owner((_, oid)) => {
                objects.extend(editor.catalog.object(oid).filter(|it| !is_part_of_table(editor, *it)))
            }
            RoleUse::Privileges(object) => {
                let Some(protection) = editor.catalog.protection(editor.database(), &object) else { continue };
                let items = without(editor, protection.owner, &protection.items(), role)?;
                if items.iter().any(|item| item.grantee == role) {
                    warn_of_remainder(editor, &editor.catalog.securable_name(editor.database(), &object).1);
                }
                if items[..] == protection.items()[..] {
                    continue;
                }
                let changed = Acl { items: Some(items), is_legacy: protection.is_legacy() };
                acl::save(editor, &object, changed);
            }
            RoleUse::ColumnPrivileges { table, column } => {
                let mut table = editor.edit_table(table);
                let items = without(editor, table.owner, table.column_acl(column), role)?;
                if items.iter().any(|item| item.grantee == role) {
                    warn_of_remainder(editor, &table.name);
                }
                if items[..] == *table.column_acl(column) {
                    continue;
                }
                table.set_column_acl(column, items);
                editor.save(table);
            }
            RoleUse::Policy { table, policy } => objects.extend(leave_policy(editor, table, policy, role)),
            RoleUse::DefaultOwner(entry) | RoleUse::DefaultPrivileges(entry) => {
                leave_default_acl(editor, entry.oid, role)
            }
        }
    }
    if follow_18(editor) {
        roles.iter().for_each(|role| revoke_granted_memberships(editor, *role));
    }
    Box::pin(leave_large_objects(editor, &roles)).await?;
    cascade::drop_all(editor, &objects, behavior)
}

/// Whether a membership depends on the admin option of `grantor`. Any other counts as granted by `root`.
fn is_granted_by(membership: &Membership, grantor: &RoleDescriptor) -> bool {
    membership.grantor == grantor.oid && grantor.member_of.iter().any(|it| it.role == membership.role && it.admin)
}

fn revoke_granted_memberships(editor: &mut Editor<'_>, grantor: Oid) {
    let Some(grantor) = editor.catalog.role_by_oid(grantor).map(|role| RoleDescriptor::clone(role)) else { return };
    let depends = |membership: &Membership| is_granted_by(membership, &grantor);
    let members = editor.catalog.roles().into_iter().filter(|role| role.member_of.iter().any(depends));
    for mut member in members.map(|role| RoleDescriptor::clone(role)).collect::<Vec<_>>() {
        member.member_of.retain(|membership| !depends(membership));
        editor.save(member);
    }
}

/// At version 18, fails with 2BP01 if a membership remains that a dropped role has granted.
pub fn check_no_granted_memberships(editor: &Editor<'_>, dropped: &RoleDescriptor) -> SqlResult<()> {
    if !follow_18(editor) {
        return Ok(());
    }
    let mut lines = Vec::new();
    for member in editor.catalog.roles() {
        for membership in member.member_of.iter().filter(|it| is_granted_by(it, dropped)) {
            let group = name_of_role(&editor.catalog, membership.role);
            lines.push(format!("privileges for membership of role {} in role {group}", member.name));
        }
    }
    if lines.is_empty() { Ok(()) } else { Err(has_dependents(dropped, &lines)) }
}

async fn leave_large_objects(editor: &Editor<'_>, roles: &[Oid]) -> SqlResult<()> {
    for (oid, _) in large_object::mentioning(editor, editor.database(), roles).await? {
        let mut object = large_object::store(editor, editor.database())?.lock(oid).await?;
        if roles.contains(&object.metadata.owner) {
            object.unlink().await?;
            continue;
        }
        for role in roles {
            object.metadata.acl = Acl::of(without(editor, object.metadata.owner, &object.metadata.items(), *role)?);
            if object.metadata.mentions(*role) {
                warn_of_remainder(editor, &format!("large object {}", oid.0));
            }
        }
        object.save()?;
    }
    Ok(())
}

fn resolve(editor: &Editor<'_>, names: &[RoleName], action: &str, verb: &str) -> SqlResult<Vec<Oid>> {
    let resolve_one = |name| {
        let role = roles::find(editor, name)?;
        if !editor.principal().has_privileges_of(role.oid) {
            return Err(SqlError::permission_denied(format!("permission denied to {verb} objects")));
        }
        if is_pinned(role.oid) {
            let message = format!(
                "cannot {action} objects owned by role {} because they are required by the database system",
                role.name
            );
            return Err(SqlError::new(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, message));
        }
        Ok(role.oid)
    };
    names.iter().map(resolve_one).collect()
}

fn is_pinned(role: Oid) -> bool {
    role == builtin::ROOT || builtin::roles::by_oid(role).is_some()
}

/// The uses of the roles in the current database and among the shared objects.
fn uses_here(editor: &Editor<'_>, roles: &[Oid]) -> Vec<(Oid, RoleUse)> {
    let uses = editor.catalog.role_uses().filter(|(role, ..)| roles.contains(role));
    uses.filter(|(_, database, _)| database.is_none_or(|it| it == editor.database()))
        .map(|(role, _, used)| (role, used))
        .collect()
}

/// A column's sequence has the owner of its table, and is dropped with it.
fn is_part_of_table(editor: &Editor<'_>, object: ObjectId) -> bool {
    let relation = editor.catalog.table(object.oid());
    relation.is_some_and(|it| matches!(it.kind, RelationKind::Sequence(SequenceDescriptor { owned_by: Some(_), .. })))
}

fn without(editor: &Editor<'_>, owner: Oid, items: &[AclItem], role: Oid) -> SqlResult<Vec<AclItem>> {
    let mut edit = AclEdit { catalog: &editor.catalog, database: editor.database(), owner, items: items.to_vec() };
    let principal = editor.principal();
    let may_revoke = |item: &AclItem| principal.has_privileges_of(owner) || principal.has_privileges_of(item.grantor);
    while let Some(item) = edit.items.iter().copied().find(|item| item.grantee == role && may_revoke(item)) {
        edit.revoke(item, DropBehavior::Cascade)?;
    }
    // The role may have granted a column's privilege by a grant option on the table.
    edit.items.retain(|item| item.grantor != role);
    Ok(edit.items)
}

fn warn_of_remainder(editor: &Editor<'_>, object: &str) {
    editor
        .notices()
        .warning(sqlstate::PRIVILEGE_NOT_REVOKED, format!("not all privileges could be revoked for \"{object}\""));
}

/// Removes a role from a policy. Returns the policy if it has no role left, and must be dropped.
fn leave_policy(editor: &mut Editor<'_>, table: Oid, oid: Oid, role: Oid) -> Option<ObjectId> {
    let mut table = editor.edit_table(table);
    if !editor.principal().has_privileges_of(table.owner) {
        let message = format!(
            "role \"{}\" could not be removed from a policy on \"{}\"",
            name_of_role(&editor.catalog, role),
            table.name
        );
        editor.notices().warning(sqlstate::PRIVILEGE_NOT_REVOKED, message);
        return None;
    }
    let roles = &mut table.policies.iter_mut().find(|policy| policy.oid == oid)?.roles;
    roles.retain(|known| *known != role);
    let unused = roles.is_empty().then_some(ObjectId::Policy { table: table.oid, policy: oid });
    editor.save(table);
    unused
}

fn leave_default_acl(editor: &mut Editor<'_>, oid: Oid, role: Oid) {
    defaults::edit_entries(editor, |entries| {
        entries.retain_mut(|entry| {
            entry.items.retain(|item| entry.oid != oid || item.grantee != role);
            entry.oid != oid || entry.role != role && entry.items != entry.initial_items()
        });
    });
}

/// Fails with 2BP01 if a role owns an object or is named in an ACL or a policy, in any database.
pub fn check_unused(editor: &Editor<'_>, role: &RoleDescriptor) -> SqlResult<()> {
    if is_pinned(role.oid) {
        let message = format!("cannot drop role {} because it is required by the database system", role.name);
        return Err(SqlError::new(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, message));
    }
    let (mut lines, mut elsewhere) = (Vec::new(), BTreeMap::<Oid, usize>::new());
    for (_, database, used) in editor.catalog.role_uses().filter(|(oid, ..)| *oid == role.oid) {
        match database.filter(|database| *database != editor.database()) {
            Some(database) => *elsewhere.entry(database).or_default() += 1,
            None => lines.push(describe(editor, &used)),
        }
    }
    for (database, count) in elsewhere {
        let name = editor.catalog.database_by_oid(database).map_or("", |database| &database.name);
        lines.push(format!("{count} {} in database {name}", if count == 1 { "object" } else { "objects" }));
    }
    if lines.is_empty() { Ok(()) } else { Err(has_dependents(role, &lines)) }
}

fn has_dependents(role: &RoleDescriptor, lines: &[String]) -> SqlError {
    let message = format!("role \"{}\" cannot be dropped because some objects depend on it", role.name);
    SqlError::new(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, message).with_detail(lines.join("\n"))
}

/// Waits for the transactions that rely on the roles which the statement has dropped. The statement runs again if one of
/// them has given such a role an object or a privilege.
pub(super) async fn check_no_new_uses(editor: &mut Editor<'_>, drop: &DropObjects) -> SqlResult<()> {
    editor.flush().await?;
    let (cx, cache) = (&editor.cx, editor.cx.used.cache());
    let now = cache.at(cache.client().oracle().fresh().await?, None).await?;
    let then = cache.at(cx.txn.timestamp(), None).await?;
    for name in &drop.names {
        let Some(role) = cx.catalog.role(name.name.as_str()) else { continue };
        let uses = |catalog: &Catalog| catalog.role_uses().filter(|(oid, ..)| *oid == role.oid).count();
        if uses(&now) > uses(&then) {
            return Err(SqlError::new(sqlstate::SERIALIZATION_FAILURE, SCHEMA_CHANGED)
                .with_detail(format!("A concurrent transaction made an object depend on role \"{}\".", role.name))
                .retryable(Retry::Statement));
        }
        let feeds = cx.replication.feeds_of(role.oid).await?;
        if !feeds.is_empty() {
            let lines: Vec<String> = feeds.iter().map(|job| format!("owner of change feed {job}")).collect();
            return Err(has_dependents(role, &lines).with_hint("Use REASSIGN OWNED in its database, or CANCEL JOB."));
        }
    }
    Box::pin(large_object::check_roles_unused(editor, drop)).await
}

fn describe(editor: &Editor<'_>, used: &RoleUse) -> String {
    let of_default = |entry: &catalog::DefaultAcl| {
        let schema =
            entry.schema.map(|schema| format!(" in schema {}", editor.catalog.schema_name(schema))).unwrap_or_default();
        format!(
            "default privileges on new {}s belonging to role {}{schema}",
            class_name(entry.class),
            name_of_role(&editor.catalog, entry.role)
        )
    };
    match used {
        RoleUse::Owner(id) => match editor.descriptor(*id) {
            Some(Descriptor::Database(database)) => format!("owner of database {}", database.name),
            _ => format!(
                "owner of {}",
                editor.catalog.object(id.1).map(|it| editor.lookup().describe(it)).unwrap_or_default()
            ),
        },
        RoleUse::Privileges(object) => match object.descriptor().and_then(|(_, oid)| editor.catalog.object(oid)) {
            Some(stored) => format!("privileges for {}", editor.lookup().describe(stored)),
            None => {
                let (kind, name) = editor.catalog.securable_name(editor.database(), object);
                format!("privileges for {kind} {name}")
            }
        },
        &RoleUse::ColumnPrivileges { table, column } => {
            format!("privileges for {}", editor.lookup().describe(ObjectId::Column { table, column }))
        }
        &RoleUse::Policy { table, policy } => {
            format!("target of {}", editor.lookup().describe(ObjectId::Policy { table, policy }))
        }
        RoleUse::DefaultOwner(entry) => format!("owner of {}", of_default(entry)),
        RoleUse::DefaultPrivileges(entry) => format!("privileges for {}", of_default(entry)),
    }
}
