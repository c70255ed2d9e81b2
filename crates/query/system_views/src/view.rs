//! `pg_tables`, `pg_views`, `pg_matviews`, `pg_indexes` and `pg_sequences`.

use catalog::{Deparser, IndexDescriptor, RelationKind, Table, TableDescriptor};
use sqlstate::SqlResult;
use types::Row;

use crate::VirtualContext;
use crate::class::{has_triggers, is_populated, relkind};
use crate::row::row;
use crate::selection::Selection;

/// The relations of some `relkind`s that match the conditions on `schemaname` and on the column `name`.
fn relations<'a>(cx: &VirtualContext<'a>, selection: &Selection<'_>, kinds: &str, name: &str) -> Vec<&'a Table> {
    cx.relations_named(selection, "schemaname", name)
        .into_iter()
        .filter(|table| kinds.contains(relkind(table)))
        .collect()
}

/// `pg_get_viewdef`; `None` for a relation without a query.
pub fn view_definition(deparser: Deparser<'_>, view: &TableDescriptor) -> SqlResult<Option<String>> {
    let columns: Vec<&str> = view.visible_columns().map(|column| column.name.as_str()).collect();
    view.query().map(|query| deparser.query(query, &columns).map(|text| text + ";")).transpose()
}

pub(super) fn tables(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |table: &Table| {
        row! { selection;
            schemaname: cx.schema_name(table.schema),
            tablename: &table.name,
            tableowner: cx.role_name(table.owner),
            hasindexes: table.named_indexes().next().is_some(),
            hasrules: false,
            hastriggers: has_triggers(table),
            rowsecurity: table.row_security,
        }
    };
    relations(cx, selection, "rp", "tablename").into_iter().map(make).collect()
}

pub(super) fn views(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> SqlResult<Vec<Row>> {
    let make = |table: &Table| -> SqlResult<Row> {
        Ok(row! { selection;
            schemaname: cx.schema_name(table.schema),
            viewname: &table.name,
            viewowner: cx.role_name(table.owner),
            definition: view_definition(cx.deparser(), table)?,
        })
    };
    relations(cx, selection, "v", "viewname").into_iter().map(make).collect()
}

pub(super) fn materialized_views(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> SqlResult<Vec<Row>> {
    let make = |table: &Table| -> SqlResult<Row> {
        Ok(row! { selection;
            schemaname: cx.schema_name(table.schema),
            matviewname: &table.name,
            matviewowner: cx.role_name(table.owner),
            hasindexes: table.named_indexes().next().is_some(),
            ispopulated: is_populated(table),
            definition: view_definition(cx.deparser(), table)?,
        })
    };
    relations(cx, selection, "m", "matviewname").into_iter().map(make).collect()
}

pub(super) fn indexes(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let make = |table: &Table, index: &IndexDescriptor| {
        row! { selection;
            schemaname: cx.schema_name(table.schema),
            tablename: &table.name,
            indexname: &index.name,
            indexdef: cx.deparser().index_definition(table, index),
        }
    };
    let tables = match (selection.filter("tablename"), selection.filter("indexname")) {
        (None, Some(_)) => cx.own_relations_named(selection, "schemaname", "indexname"),
        _ => cx.relations_named(selection, "schemaname", "tablename"),
    };
    let tables = tables.into_iter().filter(|table| "rpm".contains(relkind(table)));
    tables.flat_map(|table| table.named_indexes().map(move |index| make(table, index))).collect()
}

pub(super) async fn sequences(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> SqlResult<Vec<Row>> {
    let mut rows = Vec::new();
    for table in relations(cx, selection, "S", "sequencename") {
        let RelationKind::Sequence(descriptor) = &table.kind else { continue };
        let (last_value, is_called) = cx.host.sequence_state(descriptor).await?;
        rows.push(row! { selection;
            schemaname: cx.schema_name(table.schema),
            sequencename: &table.name,
            sequenceowner: cx.role_name(table.owner),
            data_type: descriptor.ty.oid,
            start_value: descriptor.start,
            min_value: descriptor.min,
            max_value: descriptor.max,
            increment_by: descriptor.increment,
            cycle: descriptor.cycle,
            cache_size: descriptor.cache,
            last_value: is_called.then_some(last_value),
        });
    }
    Ok(rows)
}
