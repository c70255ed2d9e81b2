//! `pg_tables`, `pg_views`, `pg_indexes`, `pg_sequences`.

use expr::Row;

use super::class::relkind;
use super::row::{Equal, row};
use super::{VirtualContext, index_definition, sequence, view_definition};
use catalog::SqlResult;
use catalog::{RelationKind, Table};

/// Relations of one kind, those of a schema or of a name if that is asked for.
fn relations<'a>(cx: &VirtualContext<'a>, equal: &Equal<'_>, kind: char, name: &str) -> Vec<&'a Table> {
    let schema = equal.text("schemaname").map(|name| cx.catalog.schema(cx.database(), name).map(|schema| schema.oid));
    let wanted = equal.text(name);
    let all: Vec<&Table> = match schema {
        Some(Some(schema)) => cx.catalog.relations_in(schema),
        Some(None) => Vec::new(),
        None => cx.all_relations().collect(),
    };
    let fits = |table: &&Table| relkind(table) == kind && wanted.is_none_or(|wanted| table.name == wanted);
    all.into_iter().filter(fits).collect()
}

pub(super) fn tables(cx: &VirtualContext<'_>, equal: &Equal<'_>) -> Vec<Row> {
    let make = |table: &Table| {
        row! { equal.relation;
            schemaname: cx.schema_name(table.schema),
            tablename: &table.name,
            tableowner: cx.role_name(table.owner),
            hasindexes: table.named_indexes().next().is_some(),
            hasrules: false,
            hastriggers: !table.foreign_keys.is_empty() || !table.referenced_by.is_empty(),
            rowsecurity: false,
        }
    };
    relations(cx, equal, 'r', "tablename").into_iter().map(make).collect()
}

pub(super) fn views(cx: &VirtualContext<'_>, equal: &Equal<'_>) -> Vec<Row> {
    let make = |table: &Table| {
        row! { equal.relation;
            schemaname: cx.schema_name(table.schema),
            viewname: &table.name,
            viewowner: cx.role_name(table.owner),
            definition: view_definition(cx.catalog, cx.path, table),
        }
    };
    relations(cx, equal, 'v', "viewname").into_iter().map(make).collect()
}

pub(super) fn indexes(cx: &VirtualContext<'_>, equal: &Equal<'_>) -> Vec<Row> {
    let of = |table: &Table| {
        let make = |index: &catalog::IndexDescriptor| {
            row! { equal.relation;
                schemaname: cx.schema_name(table.schema),
                tablename: &table.name,
                indexname: &index.name,
                indexdef: index_definition(cx.catalog, cx.path, table, index, None, false),
            }
        };
        table.named_indexes().map(make).collect::<Vec<_>>()
    };
    relations(cx, equal, 'r', "tablename").into_iter().flat_map(of).collect()
}

pub(super) async fn sequences(cx: &VirtualContext<'_>, equal: &Equal<'_>) -> SqlResult<Vec<Row>> {
    let mut rows = Vec::new();
    for table in relations(cx, equal, 'S', "sequencename") {
        let RelationKind::Sequence(descriptor) = &table.kind else { continue };
        let state = sequence::state(cx, descriptor).await?;
        rows.push(row! { equal.relation;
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
            last_value: state.is_called.then_some(state.last_value),
        });
    }
    Ok(rows)
}
