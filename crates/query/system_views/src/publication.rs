//! `pg_publication` and the relations that list what each publication holds.

use catalog::{PublicationDescriptor, Published, PublishedAction, PublishedSchema, PublishedTable, TableDescriptor};
use types::{Datum, Row, SqlType};

use crate::row::{Int2Vector, ToDatum, array, row};
use crate::selection::Selection;
use crate::{NodeTree, VirtualContext};

pub(super) fn rows(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let all = cx.catalog.publications(cx.database()).into_iter();
    match selection.relation.table.name.as_str() {
        "pg_publication" => all.map(|it| publication(selection, it)).collect(),
        "pg_publication_rel" => {
            all.flat_map(|it| it.tables.iter().filter_map(|entry| listed_table(cx, selection, it, entry))).collect()
        }
        "pg_publication_namespace" => {
            all.flat_map(|it| it.schemas.iter().map(|entry| listed_schema(selection, it, entry))).collect()
        }
        _ => {
            let tables = all.flat_map(|it| cx.catalog.published_tables(it).into_iter().map(move |table| (it, table)));
            tables.map(|(it, table)| published_table(cx, selection, it, table)).collect()
        }
    }
}

fn publication(selection: &Selection<'_>, publication: &PublicationDescriptor) -> Row {
    let publishes = |action| publication.actions.contains(&action);
    row! { selection;
        oid: publication.oid,
        pubname: &publication.name,
        pubowner: publication.owner,
        puballtables: publication.all_tables,
        pubinsert: publishes(PublishedAction::Insert),
        pubupdate: publishes(PublishedAction::Update),
        pubdelete: publishes(PublishedAction::Delete),
        pubtruncate: publishes(PublishedAction::Truncate),
        pubviaroot: publication.via_root,
        pubgencols: 'n',
    }
}

/// `prattrs` and `prqual`.
pub fn listed_columns_and_filter(table: &TableDescriptor, entry: &PublishedTable) -> [Datum; 2] {
    let mut numbers: Vec<i16> = entry.columns.iter().map(|id| table.attnum_of(*id)).collect();
    numbers.sort_unstable();
    let columns = (!numbers.is_empty()).then_some(Int2Vector(numbers));
    [columns.to_datum(), entry.filter.as_ref().map(|_| NodeTree::RowFilter(entry.oid)).to_datum()]
}

fn listed_table(
    cx: &VirtualContext<'_>,
    selection: &Selection<'_>,
    publication: &PublicationDescriptor,
    entry: &PublishedTable,
) -> Option<Row> {
    let [columns, filter] = listed_columns_and_filter(cx.catalog.table(entry.table)?, entry);
    Some(row! { selection;
        oid: entry.oid,
        prpubid: publication.oid,
        prrelid: entry.table,
        prqual: filter,
        prattrs: columns,
    })
}

fn listed_schema(selection: &Selection<'_>, publication: &PublicationDescriptor, entry: &PublishedSchema) -> Row {
    row! { selection; oid: entry.oid, pnpubid: publication.oid, pnnspid: entry.schema }
}

fn published_table(
    cx: &VirtualContext<'_>,
    selection: &Selection<'_>,
    publication: &PublicationDescriptor,
    published: Published<'_>,
) -> Row {
    let entry = published.filter.and(publication.entry(published.table.oid));
    row! { selection;
        pubname: &publication.name,
        schemaname: cx.schema_name(published.table.schema),
        tablename: &published.table.name,
        attnames: array(SqlType::NAME, published.sent_columns().map(|column| Datum::text(column.name.as_str())).collect()),
        rowfilter: entry.and_then(|entry| Some(cx.deparser().expression(entry.filter.as_ref()?, cx.catalog.table(entry.table)?))),
    }
}
