//! The objects that every database has without stored descriptors: the schemas `pg_catalog`, `information_schema`,
//! `pg_toast` and `cairn`, and their relations.

pub mod acls;
mod information_schema;
pub mod roles;
pub mod virtual_relations;

use std::sync::{Arc, LazyLock};

use types::Oid;

use crate::descriptor::{CAIRN_SCHEMA, Descriptor, SchemaDescriptor, Table};
use crate::server_version::ServerVersion;

pub const PG_CATALOG: Oid = Oid(11);
pub const INFORMATION_SCHEMA: Oid = Oid(13_207);
pub const CAIRN: Oid = CAIRN_SCHEMA;

/// It is always empty, but tools refer to it by name in order to exclude it.
const PG_TOAST: Oid = Oid(99);

/// The bootstrap superuser, with PostgreSQL's OID.
pub const ROOT: Oid = Oid(10);

/// The OIDs and names of the languages in `pg_language`.
pub const LANGUAGES: [(Oid, &str); 4] = [(Oid(12), "internal"), (Oid(13), "c"), SQL, PLPGSQL];

/// The languages that any role may use.
pub(crate) const TRUSTED_LANGUAGES: [(Oid, &str); 2] = [SQL, PLPGSQL];

const SQL: (Oid, &str) = (Oid(14), "sql");
const PLPGSQL: (Oid, &str) = (Oid(13_563), "plpgsql");

pub fn schemas() -> &'static [Arc<SchemaDescriptor>] {
    static SCHEMAS: LazyLock<Vec<Arc<SchemaDescriptor>>> = LazyLock::new(|| {
        let names = [
            (PG_CATALOG, "pg_catalog"),
            (INFORMATION_SCHEMA, "information_schema"),
            (PG_TOAST, "pg_toast"),
            (CAIRN, "cairn"),
        ];
        let make = |(oid, name): (Oid, &str)| Arc::new(SchemaDescriptor::new(oid, Oid(0), name, ROOT));
        names.into_iter().map(make).collect()
    });
    &SCHEMAS
}

/// The types and routines of the built-in schemas that are defined like a user's.
pub fn descriptors() -> &'static [Descriptor] {
    static DESCRIPTORS: LazyLock<Vec<Descriptor>> =
        LazyLock::new(|| interrupt::uninterrupted(information_schema::descriptors));
    &DESCRIPTORS
}

pub fn is_builtin_schema(oid: Oid) -> bool {
    schemas().iter().any(|schema| schema.oid == oid)
}

pub fn relation(oid: Oid) -> Option<&'static Table> {
    virtual_relations::by_oid(oid).map(|relation| &relation.table)
}

/// False for a system relation of a later server version.
pub fn exists_in(version: ServerVersion, relation: Oid) -> bool {
    virtual_relations::by_oid(relation).is_none_or(|relation| relation.since <= version)
}

/// The descriptor with the columns that a relation has in a server version. Only that of a system relation can be another.
pub fn layout_in(version: ServerVersion, table: &Table) -> &Table {
    virtual_relations::by_oid(table.oid).map_or(table, |relation| &relation.layout_in(version).table)
}

/// The OID under which `pg_class` lists a relation, of which `oid` may be a later layout.
pub fn listed_oid(oid: Oid) -> Oid {
    virtual_relations::by_oid(oid).map_or(oid, |relation| relation.listed_oid)
}

/// The extension to which a built-in view of this name belongs.
pub fn extension_of_view(name: &str) -> Option<&'static str> {
    name.starts_with("pg_stat_statements").then_some("pg_stat_statements")
}

pub fn relation_named(schema: Oid, name: &str) -> Option<&'static Table> {
    virtual_relations::by_name(schema, name).map(|relation| &relation.table)
}

/// Sorted by name.
pub fn relations_in(schema: Oid) -> Vec<&'static Table> {
    let all = virtual_relations::all().iter().map(|relation| &relation.table);
    let mut tables: Vec<_> = all.filter(|table| table.schema == schema).collect();
    tables.sort_by(|a, b| a.name.cmp(&b.name));
    tables
}
