//! The owners and comments of large objects, and their ties to roles and databases. They have no descriptors, so these
//! statements read and lock them in their storage.

use catalog::{DatabaseDescriptor, DescriptorKind, LargeObject};
use executor::large_objects::{LargeObjects, LockedObject, parse_key};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{DropObjects, ObjectName, RoleName};
use txn::ScanSpec;
use types::Oid;

use crate::Editor;
use crate::editor::{roles, storage};

/// PostgreSQL's limit on the dependent objects that an error lists.
const LISTED_MAX: usize = 100;

pub(super) fn store<'a>(editor: &Editor<'a>, database: Oid) -> SqlResult<LargeObjects<'a>> {
    LargeObjects::of(editor.cx.catalog, database, editor.cx.txn, editor.cx.txn.snapshot().with_own_writes())
}

pub(super) async fn lock<'a>(editor: &Editor<'a>, name: &ObjectName) -> SqlResult<LockedObject<'a>> {
    let text = name.name.as_str();
    let oid = text.parse::<u32>().or_else(|_| text.parse::<i32>().map(i32::cast_unsigned)).map_err(|_| {
        SqlError::new(sqlstate::INVALID_TEXT_REPRESENTATION, format!("invalid input syntax for type oid: \"{text}\""))
    })?;
    store(editor, editor.database())?.lock(Oid(oid)).await
}

fn require_owner(editor: &Editor<'_>, object: &LockedObject<'_>) -> SqlResult<()> {
    editor.current_role().require_owner(object.metadata.owner, || format!("large object {}", object.oid.0))
}

pub async fn set_owner(editor: &mut Editor<'_>, name: &ObjectName, owner: &RoleName) -> SqlResult<()> {
    let owner = roles::find(editor, owner)?.oid;
    let mut object = lock(editor, name).await?;
    if object.metadata.owner == owner {
        return Ok(());
    }
    require_owner(editor, &object)?;
    editor.current_role().require_member(owner)?;
    editor.rely_on((DescriptorKind::Role, owner));
    object.metadata.set_owner(owner);
    object.save()
}

pub async fn set_comment(editor: &mut Editor<'_>, name: &ObjectName, text: Option<&str>) -> SqlResult<()> {
    let object = lock(editor, name).await?;
    if editor.cx.settings.current_setting("lo_compat_privileges")? != "on" {
        require_owner(editor, &object)?;
    }
    let database = editor.catalog.database_by_oid(editor.database()).filter(|it| !it.has_large_object_comments);
    if let Some(database) = database.map(|database| DatabaseDescriptor::clone(database)) {
        editor.save(DatabaseDescriptor { has_large_object_comments: true, ..database });
    }
    object.set_comment(text.filter(|text| !text.is_empty()))
}

/// A scan of the latest metadata, which does not conflict with the writers of other objects.
fn latest_metadata(editor: &Editor<'_>, database: Oid) -> SqlResult<ScanSpec> {
    Ok(ScanSpec { untracked: true, ..store(editor, database)?.entries(LargeObject::METADATA, None) })
}

/// The objects that one of the roles owns or has in its ACL, each with its owner.
pub(super) async fn mentioning(editor: &Editor<'_>, database: Oid, roles: &[Oid]) -> SqlResult<Vec<(Oid, Oid)>> {
    let mut found = Vec::new();
    let mut scan = editor.cx.txn.reads().scan(latest_metadata(editor, database)?);
    while !scan.has_ended() {
        editor.cx.check_cancellation()?;
        for entry in scan.next_page().await? {
            let metadata = LargeObject::from_bytes(&entry.value)?;
            if roles.iter().any(|role| metadata.mentions(*role)) {
                found.push((parse_key(&entry.key)?.0, metadata.owner));
            }
        }
    }
    Ok(found)
}

/// Fails with 2BP01 if a large object names a dropped role. The roles are locked, so none gets a further one.
pub(super) async fn check_roles_unused(editor: &Editor<'_>, drop: &DropObjects) -> SqlResult<()> {
    for name in &drop.names {
        let Some(role) = editor.cx.catalog.role(name.name.as_str()) else { continue };
        let mut lines = Vec::new();
        for database in editor.cx.catalog.databases() {
            let objects = mentioning(editor, database.oid, &[role.oid]).await?;
            if database.oid == editor.database() {
                for (oid, owner) in objects.into_iter().take(LISTED_MAX) {
                    let tie = if owner == role.oid { "owner of" } else { "privileges for" };
                    lines.push(format!("{tie} large object {}", oid.0));
                }
            } else if !objects.is_empty() {
                let noun = if objects.len() == 1 { "object" } else { "objects" };
                lines.push(format!("{} {noun} in database {}", objects.len(), database.name));
            }
        }
        if !lines.is_empty() {
            let message = format!("role \"{}\" cannot be dropped because some objects depend on it", role.name);
            return Err(SqlError::new(sqlstate::DEPENDENT_OBJECTS_STILL_EXIST, message).with_detail(lines.join("\n")));
        }
    }
    Ok(())
}

/// Hands the large objects of dropped databases to garbage collection.
pub(super) async fn drop_with_databases(editor: &mut Editor<'_>, drop: &DropObjects) -> SqlResult<()> {
    for name in &drop.names {
        let Some(database) = editor.cx.catalog.database(name.name.as_str()).cloned() else { continue };
        let mut scan = editor.cx.txn.reads().scan(ScanSpec { rows_max: 1, ..latest_metadata(editor, database.oid)? });
        if database.large_object_storage().may_have_base() || !scan.next_page().await?.is_empty() {
            storage::drop_rows(editor, database.large_object_storage());
        }
    }
    Ok(())
}
