//! GRANT and REVOKE on objects and columns.

use std::collections::BTreeMap;

use catalog::{
    Acl, AclClass, AclItem, ColumnId, PUBLIC_ROLE, Privileges, Securable, ServerVersion, SystemColumn, TableDescriptor,
};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::{GrantObjects, Name, ObjectKind, ObjectName, PrivilegeChange, RoleName};
use types::Oid;

use super::acl::{self, AclEdit};
use super::{grant_target, large_object};
use crate::Editor;
use crate::editor::roles;
use crate::editor::roles::grantee_oid;
use crate::relation::columns;

/// A GRANT or REVOKE whose roles and privileges are resolved.
pub struct Change<'a> {
    written: &'a PrivilegeChange,
    grantees: Vec<Oid>,
    /// The privileges without a column list; `None` is ALL.
    on_object: Option<Privileges>,
    on_columns: Vec<(Privileges, &'a [Name])>,
    all_includes_maintain: bool,
}

impl<'a> Change<'a> {
    /// `class` is that of the objects as the statement names them. GRANT ON TABLE accepts sequences too.
    pub fn resolve(editor: &mut Editor<'_>, written: &'a PrivilegeChange, class: AclClass) -> SqlResult<Change<'a>> {
        let grantees = written.grantees.iter().map(|grantee| grantee_oid(editor, grantee)).collect::<SqlResult<_>>()?;
        let (mut on_object, mut on_columns) = (Privileges::NONE, Vec::new());
        let allowed = if class == AclClass::Table { class.valid() | AclClass::Sequence.all() } else { class.all() };
        for privilege in &written.privileges {
            let named =
                privilege.name.as_ref().map_or(Ok(AclClass::Column.all()), |name| privilege_named(name.as_str()))?;
            if privilege.columns.is_empty() {
                check_valid(named, allowed, class_name(class))?;
                on_object |= named;
            } else if class == AclClass::Table {
                check_valid(named, AclClass::Column.all(), "column")?;
                on_columns.push((named, &privilege.columns[..]));
            } else {
                return Err(SqlError::new(
                    sqlstate::INVALID_GRANT_OPERATION,
                    "column privileges are only valid for relations",
                ));
            }
        }
        let on_object = (!written.privileges.is_empty()).then_some(on_object);
        let all_includes_maintain = written.revoke || editor.path.version >= ServerVersion::V18;
        Ok(Change { written, grantees, on_object, on_columns, all_includes_maintain })
    }

    /// The privileges on a whole object of this class. Fails for one that the class does not have.
    pub fn on_object(&self, class: AclClass, kind: &str) -> SqlResult<Privileges> {
        let privileges = self.on_object.unwrap_or(if self.all_includes_maintain { class.valid() } else { class.all() });
        check_valid(privileges, class.valid(), kind).map(|()| privileges)
    }

    /// Grants or revokes `privileges` for each grantee.
    pub fn apply(&self, acl: &mut AclEdit<'_>, grantor: Oid, privileges: Privileges) -> SqlResult<()> {
        let PrivilegeChange { revoke, grant_option, behavior, .. } = *self.written;
        self.grantees.iter().try_for_each(|grantee| {
            let item = AclItem::new(*grantee, grantor, privileges);
            let with_option = AclItem { grantable: privileges, ..item };
            match (revoke, grant_option) {
                (false, false) => acl.grant(item),
                (false, true) => acl.grant(with_option),
                (true, false) => acl.revoke(with_option, behavior),
                (true, true) => acl.revoke(AclItem { privileges: Privileges::NONE, ..with_option }, behavior),
            }
        })
    }
}

fn privilege_named(name: &str) -> SqlResult<Privileges> {
    // RULE is obsolete, and is accepted for old dumps.
    let known = Privileges::named(name).or((name == "rule").then_some(Privileges::NONE));
    known.ok_or_else(|| SqlError::new(sqlstate::SYNTAX_ERROR, format!("unrecognized privilege type \"{name}\"")))
}

fn check_valid(privileges: Privileges, allowed: Privileges, kind: &str) -> SqlResult<()> {
    let Some((_, name, _)) = (privileges - allowed).each().next() else { return Ok(()) };
    Err(SqlError::new(sqlstate::INVALID_GRANT_OPERATION, format!("invalid privilege type {name} for {kind}")))
}

pub fn class_name(class: AclClass) -> &'static str {
    match class {
        AclClass::Table => "relation",
        AclClass::Column => "column",
        AclClass::Sequence => "sequence",
        AclClass::Database => "database",
        AclClass::Schema => "schema",
        AclClass::Routine => "function",
        AclClass::Type => "type",
        AclClass::Language => "language",
        AclClass::Tablespace => "tablespace",
        AclClass::LargeObject => "large object",
        AclClass::Parameter => "parameter",
    }
}

pub async fn run(
    editor: &mut Editor<'_>,
    written: &PrivilegeChange,
    objects: &GrantObjects,
    grantor: Option<&RoleName>,
) -> SqlResult<()> {
    if grantor.map(|grantor| roles::find(editor, grantor)).transpose()?.is_some_and(|it| it.oid != editor.cx.user) {
        return Err(SqlError::new(sqlstate::FEATURE_NOT_SUPPORTED, "grantor must be current user"));
    }
    if let GrantObjects::Named(ObjectKind::LargeObject, names) = objects {
        return Box::pin(change_large_objects(editor, written, names)).await;
    }
    let (class, objects) = grant_target::resolve(editor, objects)?;
    let change = Change::resolve(editor, written, class)?;
    for object in &objects {
        editor.cx.check_cancellation()?;
        let privileges = change_object(editor, &change, object)?;
        if let Securable::Relation(oid) = *object {
            change_columns(editor, &change, oid, privileges)?;
        }
    }
    Ok(())
}

/// Returns the privileges that the statement names for the whole object.
fn change_object(editor: &mut Editor<'_>, change: &Change<'_>, object: &Securable) -> SqlResult<Privileges> {
    let Some(protection) = editor.catalog.protection(editor.database(), object) else { return Ok(Privileges::NONE) };
    let (class, name) = (protection.class, editor.catalog.securable_name(editor.database(), object).1);
    let wanted = match change.on_object {
        Some(named) if class == AclClass::Sequence && !class.all().contains(named) => {
            let message = format!("sequence \"{name}\" only supports USAGE, SELECT, and UPDATE privileges");
            editor.notices().warning(sqlstate::INVALID_GRANT_OPERATION, message);
            named & class.all()
        }
        _ => change.on_object(class, "table")?,
    };
    if wanted.is_empty() {
        return Ok(wanted);
    }
    let (principal, items) = (editor.principal(), protection.items().into_owned());
    let (grantor, options) = acl::best_grantor(&principal, protection.owner, &items, wanted);
    if options.is_empty() && principal.privileges(object).is_empty() {
        return Err(principal.denied(object));
    }
    warn_of_shortfall(editor, change, change.on_object.map(|_| wanted), options, &format!("\"{name}\""));
    let mut edit = AclEdit { catalog: &editor.catalog, database: editor.database(), owner: protection.owner, items };
    change.apply(&mut edit, grantor, options)?;
    if !options.is_empty() {
        let closes =
            change.written.revoke && change.grantees.contains(&PUBLIC_ROLE) && edit.items != *protection.items();
        let changed = Acl { is_legacy: protection.is_legacy() && !closes, items: Some(edit.items) };
        acl::save(editor, object, changed);
    }
    Ok(wanted)
}

async fn change_large_objects(
    editor: &mut Editor<'_>,
    written: &PrivilegeChange,
    names: &[ObjectName],
) -> SqlResult<()> {
    let change = Change::resolve(editor, written, AclClass::LargeObject)?;
    let wanted = change.on_object(AclClass::LargeObject, "large object")?;
    for name in names {
        let mut object = large_object::lock(editor, name).await?;
        let (principal, owner, items) = (editor.principal(), object.metadata.owner, object.metadata.items());
        let (grantor, options) = acl::best_grantor(&principal, owner, &items, wanted);
        if options.is_empty() && principal.granted_by(&items).0.is_empty() {
            return Err(SqlError::permission_denied(format!("permission denied for large object {}", object.oid.0)));
        }
        warn_of_shortfall(editor, &change, change.on_object, options, &format!("\"large object {}\"", object.oid.0));
        let mut edit = AclEdit { catalog: &editor.catalog, database: editor.database(), owner, items };
        change.apply(&mut edit, grantor, options)?;
        object.metadata.acl = Acl::of(edit.items);
        object.save()?;
    }
    Ok(())
}

/// `named` is `None` for ALL, which means whatever the grantor can grant.
fn warn_of_shortfall(
    editor: &Editor<'_>,
    change: &Change<'_>,
    named: Option<Privileges>,
    options: Privileges,
    object: &str,
) {
    let amount = match named {
        _ if options.is_empty() => "no",
        Some(named) if named != options => "not all",
        _ => return,
    };
    let (state, verb) = match change.written.revoke {
        true => (sqlstate::PRIVILEGE_NOT_REVOKED, "could be revoked"),
        false => (sqlstate::PRIVILEGE_NOT_GRANTED, "were granted"),
    };
    editor.notices().warning(state, format!("{amount} privileges {verb} for {object}"));
}

/// Revoking `on_table` from a relation revokes it from all of its columns too.
fn change_columns(editor: &mut Editor<'_>, change: &Change<'_>, oid: Oid, on_table: Privileges) -> SqlResult<()> {
    let mut table = editor.edit_table(oid);
    let implied = if change.written.revoke { on_table & AclClass::Column.all() } else { Privileges::NONE };
    let mut wanted: BTreeMap<ColumnId, Privileges> = table.granted_columns().map(|(id, _)| (id, implied)).collect();
    for (privileges, names) in &change.on_columns {
        for name in *names {
            *wanted.entry(column_id(&table, name.as_str())?).or_default() |= *privileges;
        }
    }
    wanted.retain(|_, privileges| !privileges.is_empty());
    if wanted.is_empty() {
        return Ok(());
    }
    if table.acl_class() == AclClass::Sequence || Securable::Relation(oid).descriptor().is_none() {
        return Err(SqlError::not_supported("a privilege on a column of a sequence or a system catalog"));
    }
    for (column, privileges) in wanted {
        let items = change_column(editor, change, &table, column, privileges)?;
        table.set_column_acl(column, items);
    }
    editor.save(table);
    Ok(())
}

fn column_id(table: &TableDescriptor, name: &str) -> SqlResult<ColumnId> {
    match SystemColumn::named(name).filter(|_| table.has_system_columns()) {
        Some(system) => Ok(system.id()),
        None => columns::named(table, name).map(|column| column.id),
    }
}

/// Returns the column's new ACL. Grant options on the table count for its columns.
fn change_column(
    editor: &Editor<'_>,
    change: &Change<'_>,
    table: &TableDescriptor,
    column: ColumnId,
    wanted: Privileges,
) -> SqlResult<Vec<AclItem>> {
    let (principal, items) = (editor.principal(), table.column_acl(column).to_vec());
    let of_table = table.acl.items.as_deref().unwrap_or_default();
    let (grantor, options) = acl::best_grantor(&principal, table.owner, &[of_table, &items[..]].concat(), wanted);
    let object = format!("column \"{}\" of relation \"{}\"", table.column_name(column), table.name);
    if options.is_empty() && !principal.has_on_columns(table, &[column], AclClass::Column.all()) {
        return Err(SqlError::permission_denied(format!("permission denied for {object}")));
    }
    warn_of_shortfall(editor, change, Some(wanted).filter(|it| *it != AclClass::Column.all()), options, &object);
    let mut edit = AclEdit { catalog: &editor.catalog, database: editor.database(), owner: table.owner, items };
    change.apply(&mut edit, grantor, options)?;
    Ok(edit.items)
}
