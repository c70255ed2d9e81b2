//! `pg_class`, `pg_namespace`, `pg_sequence`.

use catalog::virtual_relations::{self, VirtualRelation};
use catalog::{IndexDescriptor, Named, Persistence, RelationKind, SchemaDescriptor, Table, TableDescriptor};
use types::{Oid, Row, SqlType};

use crate::node_tree::NodeTree;
use crate::row::{Selection, row};
use crate::{VirtualContext, statistics};

/// The access method of tables.
const HEAP: Oid = Oid(2);

pub(super) fn rows(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let of_row_type = || selection.oid("reltype").and_then(|ty| SqlType::from(ty).user_id()).map(|id| id.object);
    if let Some(oid) = selection.oid("oid").or_else(of_row_type) {
        return one(cx, selection.relation, oid).into_iter().collect();
    }
    let schemas = selection.oid("relnamespace").map(|schema| vec![schema]);
    if let Some(name) = selection.text("relname") {
        let schemas = schemas.unwrap_or_else(|| cx.schemas().iter().map(|schema| schema.oid).collect());
        let oids = schemas.into_iter().filter_map(|schema| cx.catalog.name_in(schema, name)).map(Named::oid);
        return oids.filter_map(|oid| one(cx, selection.relation, oid)).collect();
    }
    let mut rows = Vec::new();
    let mut add = |table: &Table| {
        rows.push(relation(cx, selection.relation, table));
        rows.extend(table.named_indexes().map(|i| index(cx, selection.relation, table, i)));
    };
    match schemas {
        Some(schemas) => schemas.iter().flat_map(|schema| cx.relations_in(*schema)).for_each(&mut add),
        None => cx.all_relations().for_each(&mut add),
    }
    rows
}

fn one(cx: &VirtualContext<'_>, pg_class: &VirtualRelation, oid: Oid) -> Option<Row> {
    if let Some(table) = cx.catalog.table(oid) {
        let is_here = table.database == cx.database() || table.database == Oid(0);
        return (is_here && !cx.catalog.is_shadowed(table)).then(|| relation(cx, pg_class, table));
    }
    let (table, found) = cx.catalog.index(oid)?;
    (table.database == cx.database() && !cx.catalog.is_shadowed(table)).then(|| index(cx, pg_class, table, found))
}

/// `pg_class.relkind`.
pub(super) fn relkind(table: &TableDescriptor) -> char {
    match table.kind {
        RelationKind::Table { .. } | RelationKind::Hierarchy { .. } => 'r',
        RelationKind::View { .. } => 'v',
        RelationKind::MaterializedView { .. } => 'm',
        RelationKind::Partitioned(_) => 'p',
        RelationKind::Sequence(_) => 'S',
        RelationKind::Composite => 'c',
        RelationKind::Virtual => virtual_relations::by_oid(table.oid).map_or('r', |relation| relation.relkind),
    }
}

/// PostgreSQL implements foreign keys with triggers, and psql looks for them only if this is true.
pub(super) fn has_triggers(table: &TableDescriptor) -> bool {
    !table.triggers.is_empty() || !table.foreign_keys.is_empty() || !table.referenced_by.is_empty()
}

pub(super) fn is_populated(table: &TableDescriptor) -> bool {
    !matches!(table.kind, RelationKind::MaterializedView { populated: false, .. })
}

fn persistence(table: &TableDescriptor) -> char {
    match table.persistence {
        Persistence::Permanent => 'p',
        Persistence::Unlogged => 'u',
        Persistence::Temporary(_) => 't',
    }
}

fn has_partitions(table: &TableDescriptor) -> bool {
    table.partition_scheme().is_some_and(|scheme| !scheme.partitions.is_empty())
}

fn option_list(options: &[(String, String)]) -> Option<Vec<String>> {
    (!options.is_empty()).then(|| options.iter().map(|(name, value)| format!("{name}={value}")).collect())
}

fn relation(cx: &VirtualContext<'_>, pg_class: &VirtualRelation, table: &TableDescriptor) -> Row {
    let kind = relkind(table);
    let builtin = virtual_relations::by_oid(table.oid);
    let (pages, rows) = statistics::size(cx, table).unwrap_or(if kind == 'S' { (1, 1.0) } else { (0, -1.0) });
    let natts = table.columns.iter().filter(|column| !column.hidden).count() as i16;
    // An older release may have stored parameters for a partitioned table. They have no effect, and a dump with them would not load.
    let target = cx.catalog.colocation_target(table).map(|it| cx.catalog.qualified_name(it.schema, &it.name));
    let declared = target.map(|name| ("colocate_with".to_owned(), name));
    let options: Vec<_> = table.options.iter().cloned().chain(declared).collect();
    let options = if kind == 'p' { None } else { option_list(&options) };
    row! { pg_class;
        oid: table.oid,
        relname: &table.name,
        relnamespace: table.schema,
        reltype: table.row_type().unwrap_or_default(),
        reloftype: Oid(0),
        relowner: table.owner,
        relam: if matches!(kind, 'r' | 'm') { HEAP } else { Oid(0) },
        relfilenode: if matches!(kind, 'v' | 'p' | 'c') { Oid(0) } else { table.oid },
        reltablespace: if builtin.is_some_and(|relation| relation.is_shared) { Oid(1664) } else { Oid(0) },
        relpages: pages,
        reltuples: rows,
        relallvisible: 0,
        reltoastrelid: Oid(0),
        relhasindex: table.named_indexes().next().is_some(),
        relisshared: builtin.is_some_and(|relation| relation.is_shared),
        relpersistence: persistence(table),
        relkind: kind,
        relnatts: natts,
        relchecks: table.listed_checks().count() as i16,
        relhasrules: matches!(kind, 'v' | 'm'),
        relhastriggers: has_triggers(table),
        relhassubclass: has_partitions(table) || table.had_children,
        relrowsecurity: table.row_security,
        relforcerowsecurity: table.force_row_security,
        relispopulated: is_populated(table),
        relreplident: if matches!(kind, 'r' | 'm' | 'p') && builtin.is_none() { table.identity_letter() } else { 'n' },
        relispartition: table.partition_of.is_some(),
        relrewrite: Oid(0),
        relfrozenxid: Oid(0),
        relminmxid: Oid(0),
        reloptions: options,
        relpartbound: table.partition_of.map(|_| NodeTree::PartitionBound(table.oid)),
    }
}

fn index(cx: &VirtualContext<'_>, pg_class: &VirtualRelation, table: &TableDescriptor, index: &IndexDescriptor) -> Row {
    row! { pg_class;
        oid: index.oid,
        relname: &index.name,
        relnamespace: table.schema,
        reltype: Oid(0),
        reloftype: Oid(0),
        relowner: table.owner,
        relam: index.method.oid(),
        relfilenode: index.oid,
        reltablespace: Oid(0),
        relpages: 1,
        reltuples: statistics::size(cx, table).map_or(0.0, |(_, rows)| rows),
        relallvisible: 0,
        reltoastrelid: Oid(0),
        relhasindex: false,
        relisshared: false,
        relpersistence: persistence(table),
        relkind: if table.partition_scheme().is_some() { 'I' } else { 'i' },
        relnatts: (index.columns.len() + index.include.len()) as i16,
        relchecks: 0_i16,
        relhasrules: false,
        relhastriggers: false,
        relhassubclass: has_partitions(table),
        relrowsecurity: false,
        relforcerowsecurity: false,
        relispopulated: true,
        relreplident: 'n',
        relispartition: index.parent.is_some(),
        relrewrite: Oid(0),
        relfrozenxid: Oid(0),
        relminmxid: Oid(0),
        reloptions: option_list(&index.all_options()),
    }
}

pub(super) fn namespaces(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |schema: &SchemaDescriptor| {
        row! { selection.relation; oid: schema.oid, nspname: &schema.name, nspowner: schema.owner }
    };
    if let Some(oid) = selection.oid("oid") {
        let found = cx.catalog.schema_by_oid(oid);
        let here = found.filter(|schema| schema.database == cx.database() || schema.database == Oid(0));
        return here.map(|schema| make(schema)).into_iter().collect();
    }
    if let Some(name) = selection.text("nspname") {
        return cx.catalog.schema(cx.database(), name).map(|schema| make(schema)).into_iter().collect();
    }
    cx.schemas().into_iter().map(make).collect()
}

pub(super) fn sequences(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |table: &Table| match &table.kind {
        RelationKind::Sequence(sequence) => Some(row! { selection.relation;
            seqrelid: table.oid,
            seqtypid: sequence.ty.oid,
            seqstart: sequence.start,
            seqincrement: sequence.increment,
            seqmax: sequence.max,
            seqmin: sequence.min,
            seqcache: sequence.cache,
            seqcycle: sequence.cycle,
        }),
        _ => None,
    };
    match selection.oid("seqrelid") {
        Some(oid) => cx.catalog.table(oid).and_then(make).into_iter().collect(),
        None => cx.own_relations().into_iter().filter_map(make).collect(),
    }
}
