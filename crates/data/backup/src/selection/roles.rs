//! Replaces roles of a backup with other roles of the cluster.

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::{AclItem, Catalog, DatabaseDescriptor, Descriptor, FIRST_USER_OID};
use sqlstate::{SqlError, SqlResult};

/// Stands for each role of the backup that the cluster lacks, and that has no replacement of its own.
const ALL_MISSING: &str = "*";

/// The OID of the replacement of each role that has one. `names` is [`Scope::roles`](super::scope::Scope::roles).
pub(super) fn replacements(
    source: &Catalog,
    target: &Catalog,
    names: &BTreeMap<String, String>,
) -> SqlResult<BTreeMap<u32, u32>> {
    let missing = |name: &str, place: &str| {
        SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("role \"{name}\" does not exist{place}"))
    };
    let mut replacements = BTreeMap::new();
    for (old, new) in names {
        let new = target.role(new).ok_or_else(|| missing(new, ""))?.oid.0;
        if old == ALL_MISSING {
            let roles = source.roles().into_iter().filter(|role| role.oid.0 >= FIRST_USER_OID);
            for role in roles.filter(|role| target.role(&role.name).is_none()) {
                replacements.entry(role.oid.0).or_insert(new);
            }
            continue;
        }
        let role = source.role(old).ok_or_else(|| missing(old, " in the backup"))?;
        if role.oid.0 < FIRST_USER_OID {
            return Err(SqlError::not_supported(format!("replacing the built-in role \"{old}\"")));
        }
        replacements.insert(role.oid.0, new);
    }
    Ok(replacements)
}

/// Merges the entries of a descriptor that name the same roles since their replacement.
pub(super) fn merge_entries(descriptor: &mut Descriptor) {
    if let Some(owner) = descriptor.owner() {
        // This merges the items of its ACLs.
        descriptor.set_owner(owner);
    }
    if let Descriptor::Database(database) = descriptor {
        merge_database_entries(Arc::make_mut(database));
    }
}

/// If two roles had settings in the database, those of the first one remain.
fn merge_database_entries(database: &mut DatabaseDescriptor) {
    for (role, settings) in std::mem::take(&mut database.role_settings) {
        if database.role_settings.iter().all(|(known, _)| *known != role) {
            database.role_settings.push((role, settings));
        }
    }
    for entry in std::mem::take(&mut database.default_acls) {
        let key = (entry.role, entry.schema, entry.class);
        match database.default_acls.iter_mut().find(|known| (known.role, known.schema, known.class) == key) {
            Some(known) => known.items.extend(entry.items),
            None => database.default_acls.push(entry),
        }
    }
    database.default_acls.iter_mut().for_each(|entry| AclItem::merge(&mut entry.items));
    database.builtin_acls.iter_mut().filter_map(|(_, acl)| acl.items.as_mut()).for_each(AclItem::merge);
}
