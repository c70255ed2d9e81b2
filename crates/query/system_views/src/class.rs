//! `pg_class`, `pg_namespace`, `pg_sequence`.

use std::cell::LazyCell;

use catalog::{IndexDescriptor, Persistence, RelationKind, SchemaDescriptor, Table, TableDescriptor};
use catalog::{builtin, virtual_relations};
use types::{Oid, Row, SqlType};

use crate::candidates::{Class, sort_as_in_view};
use crate::node_tree::NodeTree;
use crate::row::row;
use crate::selection::{Selection, sorted};
use crate::{VirtualContext, statistics};

/// The access method of tables.
const HEAP: Oid = Oid(2);

pub(super) fn rows(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let (schema, name) = (selection.filter("relnamespace"), selection.filter("relname"));
    let of_row_types = || {
        let relation = |ty: &Oid| SqlType::from(*ty).user_id().map(|id| builtin::listed_oid(id.object));
        Some(sorted(selection.valid_oids("reltype")?.iter().filter_map(relation).collect()))
    };
    let classes = match selection.oids("oid").map(<[Oid]>::to_vec).or_else(of_row_types) {
        Some(oids) => {
            let mut classes: Vec<Class<'_>> = oids.into_iter().filter_map(|oid| cx.class(oid)).collect();
            classes.retain(|class| !cx.catalog.is_shadowed(class.table));
            sort_as_in_view(&mut classes);
            classes
        }
        None => cx.listed_classes(schema, name),
    };
    let is_selected = |class: &Class<'_>| {
        let kind = if class.index.is_some() { index_kind(class.table) } else { relkind(class.table) };
        selection.admits_letter("relkind", kind)
            && selection.admits_oid("relnamespace", class.table.schema)
            && selection.admits_text("relname", class.name())
    };
    let make = |class: Class<'_>| match class.index {
        Some(found) => index(cx, selection, class.table, found),
        None => relation(cx, selection, class.table),
    };
    classes.into_iter().filter(is_selected).map(make).collect()
}

fn index_kind(table: &TableDescriptor) -> char {
    if table.partition_scheme().is_some() { 'I' } else { 'i' }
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

/// An older release may have stored parameters for a partitioned table. They have no effect, and a dump with them would not load.
fn relation_options(cx: &VirtualContext<'_>, table: &TableDescriptor) -> Option<Vec<String>> {
    let target = cx.catalog.colocation_target(table).map(|it| cx.catalog.qualified_name(it.schema, &it.name));
    let declared = target.map(|name| ("colocate_with".to_owned(), name));
    let options: Vec<_> = table.options.iter().cloned().chain(declared).collect();
    if relkind(table) == 'p' { None } else { option_list(&options) }
}

fn relation(cx: &VirtualContext<'_>, selection: &Selection<'_>, table: &Table) -> Row {
    let (kind, layout) = (relkind(table), builtin::layout_in(cx.path.version, table));
    let builtin = virtual_relations::by_oid(table.oid);
    let size = LazyCell::new(|| statistics::size(cx, table).unwrap_or(if kind == 'S' { (1, 1.0) } else { (0, -1.0) }));
    row! { selection;
        oid: table.oid,
        relname: &table.name,
        relnamespace: table.schema,
        reltype: layout.row_type().unwrap_or_default(),
        reloftype: Oid(0),
        relowner: table.owner,
        relam: if matches!(kind, 'r' | 'm') { HEAP } else { Oid(0) },
        relfilenode: if matches!(kind, 'v' | 'p' | 'c') { Oid(0) } else { table.oid },
        reltablespace: if builtin.is_some_and(|relation| relation.is_shared) { Oid(1664) } else { Oid(0) },
        relpages: size.0,
        reltuples: size.1,
        relallvisible: 0,
        relallfrozen: 0,
        reltoastrelid: Oid(0),
        relhasindex: table.named_indexes().next().is_some(),
        relisshared: builtin.is_some_and(|relation| relation.is_shared),
        relpersistence: persistence(table),
        relkind: kind,
        relnatts: layout.columns.iter().filter(|column| !column.hidden).count() as i16,
        relchecks: table.listed_checks().filter(|check| !(check.not_null && cx.is_version_18())).count() as i16,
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
        reloptions: relation_options(cx, table),
        relpartbound: table.partition_of.map(|_| NodeTree::PartitionBound(table.oid)),
    }
}

fn index(cx: &VirtualContext<'_>, selection: &Selection<'_>, table: &TableDescriptor, index: &IndexDescriptor) -> Row {
    row! { selection;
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
        relallfrozen: 0,
        reltoastrelid: Oid(0),
        relhasindex: false,
        relisshared: false,
        relpersistence: persistence(table),
        relkind: index_kind(table),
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
        row! { selection; oid: schema.oid, nspname: &schema.name, nspowner: schema.owner }
    };
    cx.schemas_for(selection.filter("oid").or(selection.filter("nspname"))).into_iter().map(make).collect()
}

pub(super) fn sequences(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |table: &Table| match &table.kind {
        RelationKind::Sequence(sequence) => Some(row! { selection;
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
    cx.relations_by_oid(selection, "seqrelid").into_iter().filter_map(make).collect()
}
