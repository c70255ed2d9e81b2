//! The rows of `pg_class` that stand for TOAST tables.
//!
//! Cairn has no such tables, but `pg_dump` and `psql` read a table's `toast.*` parameters from the row of its TOAST table. Only a
//! table with such parameters has that row.

use catalog::builtin::PG_TOAST;
use catalog::virtual_relations::VirtualRelation;
use catalog::{Table, TableDescriptor};
use types::{Oid, Row, SqlType, UserTypeKind, user_type};

use crate::VirtualContext;
use crate::class::{HEAP, persistence};
use crate::row::row;

/// The start of the stored names of these parameters.
pub(super) const PREFIX: &str = "toast.";

/// The OID is that of the table's multirange type, which no table has.
pub(super) fn oid_of(table: &TableDescriptor) -> Option<Oid> {
    let has_parameters = table.options.iter().any(|(name, _)| name.starts_with(PREFIX));
    has_parameters.then(|| user_type(UserTypeKind::Multirange, table.oid).oid)
}

/// The table whose TOAST table has this OID.
pub(super) fn owner<'a>(cx: &VirtualContext<'a>, oid: Oid) -> Option<&'a Table> {
    let object = SqlType::from(oid).user_id()?.object;
    cx.relations_with(Some(object)).pop().filter(|table| oid_of(table) == Some(oid))
}

/// The OID of the TOAST table with this name.
pub(super) fn named(cx: &VirtualContext<'_>, name: &str) -> Option<Oid> {
    let table = Oid(name.strip_prefix("pg_toast_")?.parse().ok()?);
    oid_of(cx.catalog.table(table)?)
}

pub(super) fn class_row(pg_class: &VirtualRelation, table: &TableDescriptor) -> Option<Row> {
    let (oid, name) = (oid_of(table)?, format!("pg_toast_{}", table.oid.0));
    let options =
        table.options.iter().filter_map(|(name, value)| Some(format!("{}={value}", name.strip_prefix(PREFIX)?)));
    let options: Vec<String> = options.collect();
    Some(row! { pg_class;
        oid: oid,
        relname: &name,
        relnamespace: PG_TOAST,
        reltype: Oid(0),
        reloftype: Oid(0),
        relowner: table.owner,
        relam: HEAP,
        relfilenode: oid,
        reltablespace: Oid(0),
        relpages: 0,
        reltuples: 0.0_f32,
        relallvisible: 0,
        reltoastrelid: Oid(0),
        relhasindex: false,
        relisshared: false,
        relpersistence: persistence(table),
        relkind: 't',
        relnatts: 0_i16,
        relchecks: 0_i16,
        relhasrules: false,
        relhastriggers: false,
        relhassubclass: false,
        relrowsecurity: false,
        relforcerowsecurity: false,
        relispopulated: true,
        relreplident: 'n',
        relispartition: false,
        relrewrite: Oid(0),
        relfrozenxid: Oid(0),
        relminmxid: Oid(0),
        reloptions: Some(options),
    })
}
