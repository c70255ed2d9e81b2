//! Publications, replication slots and their consumers.

use catalog::{
    PublicationDescriptor, Published, PublishedAction, PublishedSchema, PublishedTable, SqlResult, TableDescriptor,
};
use changes::Lsn;
use changes::publish::{Holder, Slot};
use expr::{Datum, Oid, Row, SqlType};

use super::row::{Equal, Int2Vector, ToDatum, array, row};
use super::{NodeTree, VirtualContext};

pub(super) async fn rows(cx: &VirtualContext<'_>, equal: &Equal<'_>) -> SqlResult<Vec<Row>> {
    let all = cx.catalog.publications(cx.database()).into_iter();
    Ok(match equal.relation.table.name.as_str() {
        "pg_publication" => all.map(|it| publication(equal, it)).collect(),
        "pg_publication_rel" => {
            all.flat_map(|it| it.tables.iter().filter_map(|entry| listed_table(cx, equal, it, entry))).collect()
        }
        "pg_publication_namespace" => {
            all.flat_map(|it| it.schemas.iter().map(|entry| listed_schema(equal, it, entry))).collect()
        }
        "pg_publication_tables" => {
            let tables = all.flat_map(|it| cx.catalog.published_tables(it).into_iter().map(move |table| (it, table)));
            tables.map(|(it, table)| published_table(cx, equal, it, table)).collect()
        }
        _ => slots(cx, equal).await?,
    })
}

fn publication(equal: &Equal<'_>, publication: &PublicationDescriptor) -> Row {
    let publishes = |action| publication.actions.contains(&action);
    row! { equal.relation;
        oid: publication.oid,
        pubname: &publication.name,
        pubowner: publication.owner,
        puballtables: publication.all_tables,
        pubinsert: publishes(PublishedAction::Insert),
        pubupdate: publishes(PublishedAction::Update),
        pubdelete: publishes(PublishedAction::Delete),
        pubtruncate: publishes(PublishedAction::Truncate),
        pubviaroot: publication.via_root,
    }
}

/// `prattrs` and `prqual`.
pub(crate) fn listed_columns_and_filter(table: &TableDescriptor, entry: &PublishedTable) -> [Datum; 2] {
    let mut numbers: Vec<i16> = entry.columns.iter().map(|id| table.attnum_of(*id)).collect();
    numbers.sort_unstable();
    let columns = (!numbers.is_empty()).then_some(Int2Vector(numbers));
    [columns.to_datum(), entry.filter.as_ref().map(|_| NodeTree::RowFilter(entry.oid)).to_datum()]
}

fn listed_table(
    cx: &VirtualContext<'_>,
    equal: &Equal<'_>,
    publication: &PublicationDescriptor,
    entry: &PublishedTable,
) -> Option<Row> {
    let [columns, filter] = listed_columns_and_filter(cx.catalog.table(entry.table)?, entry);
    Some(row! { equal.relation;
        oid: entry.oid,
        prpubid: publication.oid,
        prrelid: entry.table,
        prqual: filter,
        prattrs: columns,
    })
}

fn listed_schema(equal: &Equal<'_>, publication: &PublicationDescriptor, entry: &PublishedSchema) -> Row {
    row! { equal.relation; oid: entry.oid, pnpubid: publication.oid, pnnspid: entry.schema }
}

fn published_table(
    cx: &VirtualContext<'_>,
    equal: &Equal<'_>,
    publication: &PublicationDescriptor,
    published: Published<'_>,
) -> Row {
    let entry = published.filter.and(publication.entry(published.table.oid));
    row! { equal.relation;
        pubname: &publication.name,
        schemaname: cx.schema_name(published.table.schema),
        tablename: &published.table.name,
        attnames: array(SqlType::NAME, published.sent_columns().map(|column| Datum::text(column.name.as_str())).collect()),
        rowfilter: entry.and_then(|entry| NodeTree::RowFilter(entry.oid).print(cx.deparser())),
    }
}

/// `pg_replication_slots` or `pg_stat_replication`.
async fn slots(cx: &VirtualContext<'_>, equal: &Equal<'_>) -> SqlResult<Vec<Row>> {
    let Some(service) = cx.views.jobs.get().map(|service| &service.changes) else { return Ok(Vec::new()) };
    let (slots, now) = changes::publish::list(service).await?;
    if equal.relation.table.name == "pg_stat_replication" {
        return Ok(slots.iter().filter_map(|slot| sender(cx, equal, slot, slot.holder_at(now)?)).collect());
    }
    let retention = (service.retention)().await?;
    let row = |slot: &Slot| {
        row! { equal.relation;
            slot_name: &slot.name,
            plugin: &slot.plugin,
            slot_type: "logical",
            datoid: Oid(slot.database),
            database: cx.name_of_database(Oid(slot.database)),
            temporary: slot.is_temporary,
            active: slot.holder_at(now).is_some(),
            active_pid: slot.holder_at(now).map(|holder| holder.session.cast_signed()),
            restart_lsn: (!slot.is_lost).then(|| slot.confirmed_lsn().to_datum()),
            confirmed_flush_lsn: slot.confirmed_lsn().to_datum(),
            wal_status: slot.status(now, retention),
            two_phase: false,
        }
    };
    Ok(slots.iter().map(row).collect())
}

/// `None` unless the session is streaming.
fn sender(cx: &VirtualContext<'_>, equal: &Equal<'_>, slot: &Slot, holder: &Holder) -> Option<Row> {
    Some(row! { equal.relation;
        pid: holder.session.cast_signed(),
        usesysid: Oid(holder.user),
        usename: cx.name_of_role(Oid(holder.user)),
        application_name: &holder.application,
        state: "streaming",
        sent_lsn: Lsn(holder.sent?).to_datum(),
        write_lsn: slot.confirmed_lsn().to_datum(),
        flush_lsn: slot.confirmed_lsn().to_datum(),
        replay_lsn: slot.confirmed_lsn().to_datum(),
        sync_priority: 0_i32,
        sync_state: "async",
    })
}
