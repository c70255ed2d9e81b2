//! `pg_stat_database`, and the statistics views whose events Cairn does not have. Their counters are 0, and the times
//! of their events are NULL.

use std::collections::BTreeMap;

use catalog::{ColumnDescriptor, DatabaseDescriptor};
use gateway::monitoring::gather;
use monitor::proto::request::Kind;
use monitor::proto::{Database, Nothing, Usage};
use system_views::Selection;
use system_views::row::ToDatum;
use types::{Datum, Oid, Row};

use crate::ViewContext;
use crate::usage::{Counts, zero};

/// A view with one row for the whole server. It counts from the start of the node.
pub(crate) fn server(selection: &Selection<'_>, started_at: Option<i64>) -> Vec<Row> {
    let value = |column: &ColumnDescriptor| match column.name.as_str() {
        "stats_reset" => started_at.map_or(Datum::Null, Datum::TimestampTz),
        _ => zero(column),
    };
    vec![selection.relation.table.columns.iter().map(value).collect()]
}

/// A view with one row for each database.
pub(crate) async fn databases(cx: &ViewContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let (reports, counts) = futures::join!(gather(cx.views, Kind::Databases(Nothing {})), Counts::of_cluster(cx));
    let mut of_nodes: BTreeMap<Oid, Vec<Database>> = BTreeMap::new();
    for database in reports.into_iter().flat_map(|report| report.databases) {
        of_nodes.entry(Oid(database.oid)).or_default().push(database);
    }
    let mut of_tables: BTreeMap<Oid, Usage> = BTreeMap::new();
    for (table, usage) in counts.0.iter().filter_map(|((table, _), usage)| Some((cx.catalog.table(*table)?, usage))) {
        of_tables.entry(table.database).or_default().add(usage);
    }
    let make = |database: &DatabaseDescriptor| {
        let nodes = of_nodes.get(&database.oid).map_or(&[][..], Vec::as_slice);
        let usage = of_tables.get(&database.oid).copied().unwrap_or_default();
        selection.relation.table.columns.iter().map(|column| database_column(database, nodes, usage, column)).collect()
    };
    cx.catalog.databases().into_iter().map(|database| make(database)).collect()
}

fn database_column(
    database: &DatabaseDescriptor,
    nodes: &[Database],
    usage: Usage,
    column: &ColumnDescriptor,
) -> Datum {
    let sum = |count: fn(&Database) -> u64| nodes.iter().map(count).sum::<u64>();
    match column.name.as_str() {
        "datid" => database.oid.to_datum(),
        "datname" => (&database.name).to_datum(),
        "numbackends" => Datum::Int4(sum(|node| node.open_sessions) as i32),
        "sessions" => sum(|node| node.sessions).to_datum(),
        "xact_commit" => sum(|node| node.commits).to_datum(),
        "xact_rollback" => sum(|node| node.rollbacks).to_datum(),
        "deadlocks" => sum(|node| node.deadlocks).to_datum(),
        "active_time" => Datum::Float8(sum(|node| node.active_micros) as f64 / 1000.0),
        "tup_returned" | "tup_fetched" => usage.rows_read.to_datum(),
        "tup_inserted" => usage.inserted.to_datum(),
        "tup_updated" => usage.updated.to_datum(),
        "tup_deleted" => usage.deleted.to_datum(),
        "stats_reset" => nodes.iter().filter_map(|node| node.reset_at).max().map(Datum::TimestampTz).to_datum(),
        _ => zero(column),
    }
}
