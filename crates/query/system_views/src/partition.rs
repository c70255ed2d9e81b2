//! `pg_partitioned_table` and `pg_inherits`.

use catalog::{IndexColumn, IndexMethod, PartitionStrategy, Table};
use types::{Oid, Row};

use crate::VirtualContext;
use crate::candidates::{in_oid_order, without_repeats};
use crate::index::Key;
use crate::node_tree::NodeTree;
use crate::row::{Int2Vector, OidVector, row};
use crate::selection::Selection;

pub(super) fn partitioned_tables(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |table: &Table| {
        let scheme = table.partition_scheme()?;
        let (strategy, method) = match scheme.strategy {
            PartitionStrategy::Range => ('r', IndexMethod::BTree),
            PartitionStrategy::List => ('l', IndexMethod::BTree),
            PartitionStrategy::Hash => ('h', IndexMethod::Hash),
        };
        let key = |part: &IndexColumn| Key { table, part: *part, expression: scheme.expression(part) };
        let attnum = |part: &IndexColumn| table.column(part.column).map_or(0, |column| column.attnum);
        Some(row! { selection;
            partrelid: table.oid,
            partstrat: strategy,
            partnatts: scheme.columns.len() as i16,
            partdefid: scheme.default_partition().unwrap_or_default(),
            partattrs: Int2Vector(scheme.columns.iter().map(attnum).collect()),
            partclass: OidVector(scheme.columns.iter().map(|part| key(part).operator_class(method)).collect()),
            partcollation: OidVector(scheme.columns.iter().map(|part| key(part).collation()).collect()),
            partexprs: (!scheme.expressions.is_empty()).then_some(NodeTree::PartitionKeys(table.oid)),
        })
    };
    cx.relations_by_oid(selection, "partrelid").into_iter().filter_map(make).collect()
}

/// Inheritance children, partitions, and their indexes that are attached to an index of the partitioned table.
pub(super) fn inherits(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let tables_of = |oids: &[Oid]| in_oid_order(oids.iter().filter_map(|oid| cx.class(*oid)).map(|class| class.table));
    let candidates = match (selection.oids("inhrelid"), selection.oids("inhparent")) {
        (Some(children), _) => tables_of(children),
        (None, Some(parents)) => {
            without_repeats(tables_of(parents).into_iter().flat_map(|parent| cx.catalog.child_tables(parent)))
        }
        (None, None) => cx.own_relations(),
    };
    let make = |(child, parent, number): (Oid, Oid, i32)| {
        row! { selection; inhrelid: child, inhparent: parent, inhseqno: number, inhdetachpending: false }
    };
    let links = candidates.into_iter().flat_map(|table| {
        let indexes = table.named_indexes().filter_map(|index| Some((index.oid, index.parent?, 1)));
        table.parents().zip(1..).map(move |(parent, number)| (table.oid, parent, number)).chain(indexes)
    });
    links.map(make).collect()
}
