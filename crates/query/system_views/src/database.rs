//! `pg_database` and `pg_extension`.

use std::sync::Arc;

use catalog::builtin::{PG_CATALOG, ROOT};
use catalog::{DatabaseDescriptor, DatabaseEvent, EventTriggerDescriptor, ExtensionDescriptor, ServerVersion};
use types::{Oid, Row};

use crate::VirtualContext;
use crate::plpgsql::EXTENSION as PLPGSQL;
use crate::row::row;
use crate::selection::Selection;

/// `UTF8`, the only server encoding.
pub(super) const UTF8: i32 = 6;
/// `pg_default`.
const TABLESPACE: Oid = Oid(1663);

pub(super) fn rows(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |database: &DatabaseDescriptor| {
        // The tools of PostgreSQL 15 do not know the provider `builtin`, whose locales the C library has too.
        let (builtin, as_libc) = match database.builtin_locale.as_deref() {
            locale if selection.relation.since >= ServerVersion::V18 => (locale, None),
            locale => (None, locale),
        };
        let icu = database.icu_locale.as_deref();
        let is_login = |trigger: &Arc<EventTriggerDescriptor>| trigger.event == DatabaseEvent::Login;
        row! { selection;
            oid: database.oid,
            datname: &database.name,
            datdba: database.owner,
            encoding: UTF8,
            datlocprovider: icu.map(|_| 'i').or(builtin.map(|_| 'b')).unwrap_or('c'),
            datistemplate: database.is_template,
            datallowconn: !database.refuses_connections,
            dathasloginevt: cx.catalog.event_triggers(database.oid).into_iter().any(is_login),
            datconnlimit: database.connection_limit.unwrap_or(-1),
            datfrozenxid: Oid(0),
            datminmxid: Oid(0),
            dattablespace: TABLESPACE,
            datcollate: as_libc.unwrap_or(database.collate()),
            datctype: as_libc.unwrap_or(database.ctype()),
            daticulocale: icu,
            datlocale: icu.or(builtin),
            datcollversion: cx.catalog.default_collation(database.oid).version(),
        }
    };
    match selection.texts("datname") {
        Some([name]) => cx.catalog.database(name).map(|database| make(database)).into_iter().collect(),
        _ => cx.catalog.databases().into_iter().map(|database| make(database)).collect(),
    }
}

/// The extension that exists without CREATE EXTENSION.
fn plpgsql(database: Oid) -> ExtensionDescriptor {
    ExtensionDescriptor {
        oid: PLPGSQL,
        database,
        name: "plpgsql".into(),
        schema: PG_CATALOG,
        version: "1.0".into(),
        has_fixed_schema: true,
        ..ExtensionDescriptor::default()
    }
}

pub(super) fn extensions(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |extension: &ExtensionDescriptor| {
        let (relations, conditions): (Vec<Oid>, Vec<String>) = extension.dumped.iter().cloned().unzip();
        row! { selection;
            oid: extension.oid,
            extname: &extension.name,
            extowner: extension.owner.unwrap_or(ROOT),
            extnamespace: extension.schema,
            extrelocatable: !extension.has_fixed_schema,
            extversion: &extension.version,
            extconfig: (!relations.is_empty()).then_some(relations),
            extcondition: (!conditions.is_empty()).then_some(conditions),
        }
    };
    let own = cx.catalog.extensions(cx.database());
    std::iter::once(make(&plpgsql(cx.database()))).chain(own.into_iter().map(|extension| make(extension))).collect()
}
