//! Restoring one database. Nothing in it refers to an object outside, except to roles.

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::Descriptor;
use sqlstate::{SqlError, SqlResult};

use super::lookup::source_database;
use super::oids::{Renumbering, mentions};
use super::scope::DatabaseScope;
use super::stored_oids::StoredOids;
use super::{Restored, foreign_roles, namesakes};

pub(super) fn select(mut oids: Renumbering<'_>, scope: &DatabaseScope) -> SqlResult<Restored> {
    let database = source_database(oids.source, &scope.source)?.oid;
    if oids.target.database(&scope.target).is_some() {
        return Err(SqlError::new(
            sqlstate::DUPLICATE_DATABASE,
            format!("database \"{}\" already exists", scope.target),
        )
        .with_hint("Restore it under a new name, or drop it first."));
    }
    let mut members = Vec::new();
    for descriptor in oids.source.descriptors_of(database) {
        let is_elsewhere = oids.source.database_containing(descriptor).is_some_and(|it| it != database);
        if is_elsewhere || oids.source.is_temporary(descriptor) {
            continue;
        }
        let mut descriptor = descriptor.clone();
        if let Descriptor::Database(database) = &mut descriptor
            && oids.is_foreign
        {
            foreign_roles::add_role_settings(&oids, Arc::make_mut(database));
        }
        let mentioned = mentions(&descriptor);
        if !mentioned.contains(&database) {
            continue;
        }
        // An initial database or schema has an OID among the built-in ones.
        oids.renumber(descriptor.oid());
        for oid in mentioned {
            if oids.is_open(oid) && !oids.identify_role(oid) {
                oids.renumber(oid);
            }
        }
        members.push(descriptor);
    }
    oids.require_roles()?;
    if oids.is_foreign {
        foreign_roles::require_memberships(&oids, &members)?;
    }
    for member in &mut members {
        if let Descriptor::Database(database) = member {
            let database = Arc::make_mut(database);
            database.name.clone_from(&scope.target);
            // The default storage follows from the old OID.
            database.large_objects = Some(database.large_object_storage());
        }
    }
    let omissions = vec!["any change feeds and replication slots".to_owned()];
    let mut roles = namesakes::roles(oids.source, oids.target);
    let mut objects = if oids.is_same_cluster { BTreeMap::new() } else { roles.clone() };
    objects.extend(oids.objects());
    roles.extend(&oids.replacements);
    oids.retire_missing(&mut objects, namesakes::all_roles(oids.source));
    let stored_oids = StoredOids::find(&oids, &members, objects);
    Ok(Restored { omissions, roles, stored_oids, ..oids.finish(&members) })
}
