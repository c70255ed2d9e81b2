//! `cairn.colocation_groups` and `cairn.tenant_members`: the indexes of the current database that are stored together.

use system_views::Selection;
use system_views::row::row;
use types::Row;

use crate::ViewContext;

pub(crate) fn rows(cx: &ViewContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let mut rows = Vec::new();
    for group in cx.catalog.colocation_groups(cx.path.database) {
        let (first, _) = group.members[0];
        for (table, index) in &group.members {
            let column = index.buckets.map(|buckets| buckets.column).or(index.columns.first().map(|part| part.column));
            let column = column.and_then(|id| table.column(id));
            rows.push(row! { selection.relation;
                group_id: first.oid,
                table_id: table.oid,
                table_name: &table.name,
                index_name: (!index.is_home_storage()).then_some(&index.name),
                column_name: column.map(|column| &column.name),
            });
        }
    }
    rows
}

pub(crate) fn tenant_members(cx: &ViewContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let mut rows = Vec::new();
    for table in cx.catalog.relations(cx.path.database) {
        let Some(tenancy) = &table.tenancy else { continue };
        let name = |id| table.column(id).map(|column| &column.name);
        for index in table.named_indexes() {
            rows.push(row! { selection.relation;
                table_id: table.oid,
                table_name: &table.name,
                tenant_table_id: tenancy.tenant_table,
                home_column: name(tenancy.home),
                is_direct: tenancy.is_direct,
                index_name: &index.name,
                bucket_column: index.buckets.and_then(|buckets| name(buckets.column)),
                has_directory: index.has_directory(),
            });
        }
    }
    rows
}
