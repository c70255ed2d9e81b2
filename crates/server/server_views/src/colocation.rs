//! `cairn.colocation_groups`: the members of the current database's groups.

use system_views::Selection;
use system_views::row::row;
use types::Row;

use crate::ViewContext;

pub(crate) fn rows(cx: &ViewContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let mut rows = Vec::new();
    for group in cx.catalog.colocation_groups(cx.path.database) {
        let (first, _) = group.members[0];
        for (table, index) in &group.members {
            let column = index.columns.first().and_then(|part| table.column(part.column));
            rows.push(row! { selection.relation;
                group_id: first.oid,
                table_id: table.oid,
                table_name: &table.name,
                index_name: &index.name,
                column_name: column.map(|column| &column.name),
            });
        }
    }
    rows
}
