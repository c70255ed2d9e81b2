//! The databases that a backup has left out. Its catalog still has their descriptors.

use std::collections::BTreeSet;
use std::sync::Arc;

use catalog::{Catalog, DatabaseDescriptor, Descriptor, DescriptorKind, FIRST_USER_OID, public_schema};
use sqlstate::{SqlError, SqlResult};
use types::Oid;

use super::cluster::INITIAL_DATABASES;
use super::oids::{commentable, defining_object, mentions};
use super::scope::Scope;

#[derive(Default)]
pub(crate) struct Excluded {
    pub names: Vec<String>,
    /// A cluster needs its initial databases, so its restore creates these empty ones in their place.
    pub substitutes: Vec<Descriptor>,
}

/// Removes the databases with these OIDs from the catalog of a backup. Fails if the scope is in one.
pub(crate) fn remove_databases(source: &mut Catalog, oids: &[u32], scope: &Scope) -> SqlResult<Excluded> {
    let (mut excluded, mut removed) = (Excluded::default(), BTreeSet::new());
    for database in oids.iter().filter_map(|oid| source.database_by_oid(Oid(*oid))) {
        if scope.source_database() == Some(database.name.as_str()) {
            let message = format!("database \"{}\" was left out of the backup", database.name);
            return Err(SqlError::new(sqlstate::INVALID_CATALOG_NAME, message));
        }
        excluded.names.push(database.name.clone());
        if INITIAL_DATABASES.contains(&database.name.as_str()) {
            excluded.substitutes.extend(emptied(source, database));
        }
        let is_member = |it: &&Descriptor| source.database_containing(it).is_none_or(|oid| oid == database.oid);
        for member in source.descriptors_of(database.oid).filter(is_member) {
            removed.insert(member.id());
            let parts = mentions(member).into_iter().map(defining_object);
            let parts = parts.filter(|oid| oid.0 >= FIRST_USER_OID && source.role_by_oid(*oid).is_none());
            let commented = parts.chain([member.oid()]).flat_map(commentable);
            let commented = commented.filter(|oid| source.comments_on(*oid).is_some());
            removed.extend(commented.map(|oid| (DescriptorKind::Comment, oid)));
        }
    }
    removed.into_iter().for_each(|(kind, oid)| source.remove(kind, oid));
    Ok(excluded)
}

/// The database with nothing but a new schema `public`.
fn emptied(source: &Catalog, database: &DatabaseDescriptor) -> Vec<Descriptor> {
    let mut database = database.clone();
    (database.large_objects, database.default_acls) = (None, Vec::new());
    let public = source.schema(database.oid, "public").map(|schema| public_schema(schema.oid, &database));
    public.into_iter().flatten().chain([Descriptor::Database(Arc::new(database))]).collect()
}
