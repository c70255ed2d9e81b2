//! `pg_database`, `pg_extension`, `pg_available_extensions`.

use catalog::builtin::{PG_CATALOG, ROOT};
use catalog::{DatabaseDescriptor, ExtensionDescriptor};
use types::extensions::{self, Extension};
use types::{Datum, Oid, Row};

use crate::VirtualContext;
use crate::plpgsql::EXTENSION as PLPGSQL;
use crate::row::{Equal, row};

/// `UTF8`, the only server encoding.
pub(super) const UTF8: i32 = 6;
/// `pg_default`.
const TABLESPACE: Oid = Oid(1663);
/// The extension that every database has.
const PLPGSQL_EXTENSION: Extension =
    Extension { name: "plpgsql", version: "1.0", comment: "PL/pgSQL procedural language" };

pub(super) fn rows(cx: &VirtualContext<'_>, equal: &Equal<'_>) -> Vec<Row> {
    let make = |database: &DatabaseDescriptor| {
        row! { equal.relation;
            oid: database.oid,
            datname: &database.name,
            datdba: database.owner,
            encoding: UTF8,
            datlocprovider: 'c',
            datistemplate: database.is_template,
            datallowconn: !database.refuses_connections,
            datconnlimit: database.connection_limit.unwrap_or(-1),
            datfrozenxid: Oid(0),
            datminmxid: Oid(0),
            dattablespace: TABLESPACE,
            datcollate: database.collate(),
            datctype: database.ctype(),
        }
    };
    match equal.text("datname") {
        Some(name) => cx.catalog.database(name).map(|database| make(database)).into_iter().collect(),
        None => cx.catalog.databases().into_iter().map(|database| make(database)).collect(),
    }
}

/// The extension that exists without CREATE EXTENSION.
fn plpgsql(database: Oid) -> ExtensionDescriptor {
    ExtensionDescriptor { oid: PLPGSQL, database, name: "plpgsql".into(), schema: PG_CATALOG, version: "1.0".into() }
}

pub(super) fn extensions(cx: &VirtualContext<'_>, equal: &Equal<'_>) -> Vec<Row> {
    let make = |extension: &ExtensionDescriptor| {
        row! { equal.relation;
            oid: extension.oid,
            extname: &extension.name,
            extowner: ROOT,
            extnamespace: extension.schema,
            extrelocatable: extension.oid != PLPGSQL,
            extversion: &extension.version,
        }
    };
    let own = cx.catalog.extensions(cx.database());
    std::iter::once(make(&plpgsql(cx.database()))).chain(own.into_iter().map(|extension| make(extension))).collect()
}

pub(super) fn available_extensions(cx: &VirtualContext<'_>, equal: &Equal<'_>) -> Vec<Row> {
    let make = |(extension, is_installed): (&Extension, bool)| {
        row! { equal.relation;
            name: extension.name,
            default_version: extension.version,
            installed_version: is_installed.then_some(extension.version),
            comment: extension.comment,
        }
    };
    available(cx).map(make).collect()
}

pub(super) fn extension_versions(cx: &VirtualContext<'_>, equal: &Equal<'_>) -> Vec<Row> {
    let make = |(extension, is_installed): (&Extension, bool)| {
        let is_plpgsql = extension.name == PLPGSQL_EXTENSION.name;
        row! { equal.relation;
            name: extension.name,
            version: extension.version,
            installed: is_installed,
            superuser: true,
            trusted: true,
            relocatable: !is_plpgsql,
            schema: is_plpgsql.then_some("pg_catalog"),
            comment: extension.comment,
        }
    };
    available(cx).map(make).collect()
}

/// The rows of the function `pg_available_extensions()`.
pub fn extension_files() -> Vec<Row> {
    let all = [&PLPGSQL_EXTENSION].into_iter().chain(extensions::ALL.iter());
    all.map(|extension| [extension.name, extension.version, extension.comment].map(Datum::text).into()).collect()
}

/// Each extension, and whether it is created in this database.
fn available(cx: &VirtualContext<'_>) -> impl Iterator<Item = (&'static Extension, bool)> {
    let others =
        extensions::ALL.iter().map(|extension| (extension, cx.extension_schema(Some(extension.name)).is_some()));
    [(&PLPGSQL_EXTENSION, true)].into_iter().chain(others)
}
