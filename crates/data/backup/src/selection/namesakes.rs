//! Pairs the objects of a backup with those of the same names in the cluster, for the values that name them by OID.
//!
//! This applies to every `regrole`, and to all such values in a table that is restored by itself. If no object has the
//! name, a value from another cluster gets an unused OID, and prints as a number.

use std::collections::{BTreeMap, BTreeSet};

use catalog::builtin::ROOT;
use catalog::{Catalog, DescriptorKind, NameClass};
use types::Oid;

use super::dependencies::inputs;
use super::oids::defining_object;

/// The kind of an object, its namespace, its schema and name, and the types that tell overloads apart.
type Identity = (DescriptorKind, NameClass, String, String, Vec<String>);

/// The new OID of each role.
pub(super) fn roles(source: &Catalog, target: &Catalog) -> BTreeMap<u32, u32> {
    let namesakes = source.roles().into_iter().filter_map(|it| Some((it.oid.0, target.role(&it.name)?.oid.0)));
    namesakes.chain([(ROOT.0, ROOT.0)]).collect()
}

/// The new OID of each object of one database that has a namesake in another.
pub(super) fn objects(source: (&Catalog, Oid), target: (&Catalog, Oid)) -> BTreeMap<u32, u32> {
    let existing = by_identity(target.0, target.1);
    by_identity(source.0, source.1).into_iter().filter_map(|(it, old)| Some((old, *existing.get(&it)?))).collect()
}

/// The OIDs of all roles.
pub(super) fn all_roles(catalog: &Catalog) -> BTreeSet<u32> {
    catalog.roles().into_iter().map(|role| role.oid.0).collect()
}

/// The OIDs of all roles, and of the objects of a database that a value can name.
pub(super) fn all_objects(catalog: &Catalog, database: Oid) -> BTreeSet<u32> {
    by_identity(catalog, database).into_values().chain(all_roles(catalog)).collect()
}

/// The name of a type with its schema.
pub(super) fn type_name(catalog: &Catalog, database: Oid, ty: Oid) -> String {
    let qualified = |(schema, name): (Oid, String)| catalog.qualified_name(schema, &name);
    catalog.type_identity(database, ty).map(qualified).unwrap_or_default()
}

fn by_identity(catalog: &Catalog, database: Oid) -> BTreeMap<Identity, u32> {
    let mut objects = BTreeMap::new();
    for descriptor in catalog.descriptors() {
        let (kind, schema) = (descriptor.kind(), descriptor.schema());
        let has_reg_type = schema.is_some() || kind == DescriptorKind::Schema;
        if !has_reg_type || catalog.database_containing(descriptor) != Some(database) {
            continue;
        }
        let schema = schema.map_or("", |schema| catalog.schema_name(schema));
        let types: Vec<String> = inputs(descriptor).into_iter().map(|ty| type_name(catalog, database, ty)).collect();
        // The name of a constructor does not identify a type.
        for entry in descriptor.names().into_iter().filter(|entry| entry.class != NameClass::RangeConstructor) {
            let identity = (kind, entry.class, schema.to_owned(), entry.name, types.clone());
            objects.insert(identity, defining_object(entry.oid).0);
        }
    }
    objects
}
