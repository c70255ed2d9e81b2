//! The parent, the privileges, the settings and the expiry time of a branch.

use catalog::{Acl, AclClass, AclItem, Catalog, DatabaseDescriptor, Privileges, StoredSettings};
use sqlstate::{SqlError, SqlResult};
use types::datetime::from_unix_ms;
use types::{Datum, Oid, SqlType};

use crate::Editor;

/// Fails with 42809 unless the database is a branch. The parent may have been dropped.
pub async fn parent_of(editor: &Editor<'_>, database: &DatabaseDescriptor) -> SqlResult<Oid> {
    let link = editor.cx.txn.link(database.large_object_storage()).await?;
    link.filter(|link| !link.is_detached).map(|link| Oid(link.parent)).ok_or_else(|| {
        SqlError::new(sqlstate::WRONG_OBJECT_TYPE, format!("database \"{}\" is not a branch", database.name))
            .with_hint("The view cairn.branches lists them.")
    })
}

/// Gives a branch the present settings of its parent. A creator who does not own the parent gets only those that it may set.
pub fn inherit_settings(editor: &Editor<'_>, parent: &DatabaseDescriptor, branch: &mut DatabaseDescriptor) {
    let creator = editor.principal();
    let may_inherit = |name: &str| {
        creator.has_privileges_of(parent.owner) || editor.cx.settings.check_may_set(&creator, name).is_ok()
    };
    let inherited = |settings: &StoredSettings| -> StoredSettings {
        settings.iter().filter(|(name, _)| may_inherit(name)).cloned().collect()
    };
    branch.settings = inherited(&parent.settings);
    for (role, settings) in &parent.role_settings {
        branch.set_settings_of(*role, inherited(settings));
    }
}

/// Gives a branch the privileges on its parent, because it has the parent's rows and settings. Its own owner becomes the grantor.
/// The parent's owner, which usually owns the tables, may still connect.
pub fn inherit_acl(parent: &DatabaseDescriptor, branch: &mut DatabaseDescriptor) {
    let Some(inherited) = &parent.acl.items else { return };
    if branch.owner == parent.owner {
        branch.acl = Acl::of(inherited.clone());
        return;
    }
    let mut items = vec![AclItem::new(branch.owner, branch.owner, AclClass::Database.all())];
    for item in inherited {
        let grantor = if item.grantor == parent.owner { branch.owner } else { item.grantor };
        items.push(match item.grantee == parent.owner {
            true => {
                AclItem::new(item.grantee, grantor, item.privileges & (Privileges::CONNECT | Privileges::TEMPORARY))
            }
            false => AclItem { grantor, ..*item },
        });
    }
    items.retain(|item| !item.privileges.is_empty());
    AclItem::merge(&mut items);
    branch.acl = Acl::of(items);
}

/// The privileges on a branch that gets its parent's present rows. Besides its owner, only the roles that both admit keep CONNECT.
pub fn acl_after_reset(catalog: &Catalog, parent: &DatabaseDescriptor, branch: &DatabaseDescriptor) -> Acl {
    let [of_parent, own] =
        [parent, branch].map(|it| it.acl.items.clone().unwrap_or_else(|| AclClass::Database.default_items(it.owner)));
    let admits = |items: &[AclItem], role: Oid| {
        catalog.principal(parent.oid, role).granted_by(items).0.contains(Privileges::CONNECT)
    };
    let may_stay = |role: Oid| role == branch.owner || admits(&of_parent, role);
    if own.iter().all(|item| !item.privileges.contains(Privileges::CONNECT) || may_stay(item.grantee)) {
        return branch.acl.clone();
    }
    let without_connect = |item: &AclItem| AclItem {
        privileges: item.privileges - Privileges::CONNECT,
        grantable: item.grantable - Privileges::CONNECT,
        ..*item
    };
    // One list may name a group or PUBLIC, and the other some of its members.
    let admitted = own.iter().chain(&of_parent).map(|it| it.grantee).filter(|it| admits(&own, *it) && may_stay(*it));
    let mut items: Vec<AclItem> = own.iter().map(without_connect).collect();
    items.extend(admitted.map(|role| AclItem::new(role, branch.owner, Privileges::CONNECT)));
    AclItem::merge(&mut items);
    items.retain(|item| !item.privileges.is_empty());
    Acl::of(items)
}

/// The value of the option EXPIRES: a point in time, or an interval from now.
pub fn expiry_time(editor: &Editor<'_>, text: &str) -> SqlResult<i64> {
    let (eval, now) = (editor.cx.executor.eval(), from_unix_ms(editor.cx.txn.timestamp().at.unix_ms()));
    // A bare number would count as seconds, and drop the branch sooner than its author may expect.
    let parse = |ty| Datum::parse(text, ty, &eval).ok().filter(|_| text.trim().parse::<f64>().is_err());
    let at = match parse(SqlType::TIMESTAMPTZ).or_else(|| parse(SqlType::INTERVAL)) {
        Some(Datum::TimestampTz(at)) => at,
        Some(Datum::Interval(interval)) => types::timestamptz_plus_interval(now, &interval, &eval.settings.time_zone)?,
        _ => {
            return Err(SqlError::invalid_parameter(format!("invalid value for option \"expires\": \"{text}\""))
                .with_hint("Give an interval such as '7 days', a time, or DEFAULT for no expiry."));
        }
    };
    if at <= now {
        return Err(SqlError::invalid_parameter("the expiry time of a branch must be in the future"));
    }
    Ok(at)
}

/// Fails if a new database has an expiry time without being a branch, because no view would list that time.
pub fn check_expiry(new: &DatabaseDescriptor) -> SqlResult<()> {
    if new.expires_at.is_some() && !new.large_object_storage().may_have_base() {
        let message = format!("database \"{}\" cannot expire, because it would not be a branch", new.name);
        return Err(SqlError::new(sqlstate::WRONG_OBJECT_TYPE, message));
    }
    Ok(())
}
