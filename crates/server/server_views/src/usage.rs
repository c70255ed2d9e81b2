//! `pg_stat_user_tables`, `pg_stat_user_indexes` and their relatives, with the scans and changed rows of all nodes.
//!
//! Blocks, vacuums and the counts of the current transaction are 0.

use std::collections::BTreeMap;

use catalog::{ColumnDescriptor, IndexDescriptor, RelationKind, Table, TableDescriptor};
use gateway::monitoring::gather;
use monitor::TableUsage;
use monitor::proto::request::Kind;
use monitor::proto::{ListUsage, Usage};
use system_views::Selection;
use system_views::row::ToDatum;
use types::{Datum, Oid, Row, SqlType};

use crate::ViewContext;

/// The most tables that a request names. A view of more asks for all.
const LISTED_TABLES_MAX: usize = 4096;

/// By table and index.
#[derive(Default)]
pub(crate) struct Counts(pub BTreeMap<(Oid, Oid), Usage>);

impl Counts {
    pub async fn of_cluster(cx: &ViewContext<'_>) -> Counts {
        Counts::gather(cx, ListUsage::default()).await
    }

    /// At least the counts of `tables`.
    async fn of_tables(cx: &ViewContext<'_>, tables: &[&Table]) -> Counts {
        match tables.len() {
            0 => Counts::default(),
            1..=LISTED_TABLES_MAX => {
                let mut tables: Vec<u32> = tables.iter().map(|table| table.oid.0).collect();
                tables.sort_unstable();
                Counts::gather(cx, ListUsage { tables }).await
            }
            _ => Counts::of_cluster(cx).await,
        }
    }

    async fn gather(cx: &ViewContext<'_>, list: ListUsage) -> Counts {
        let reports = gather(cx.views, Kind::Usage(list)).await;
        Counts(TableUsage::merge(reports.into_iter().flat_map(|report| report.usage)))
    }

    fn get(&self, table: &Table, index: Oid) -> Usage {
        self.0.get(&(table.oid, index)).copied().unwrap_or_default()
    }

    /// The columns about indexes are NULL for a table without any.
    fn of_table(&self, table: &Table, column: &str) -> Option<Datum> {
        let own = self.get(table, Oid(0));
        let of_indexes = |count: fn(Usage) -> u64| {
            table.named_indexes().map(|index| count(self.get(table, index.oid))).reduce(|a, b| a + b).to_datum()
        };
        Some(match column {
            "seq_scan" => own.scans.to_datum(),
            "seq_tup_read" => own.rows_read.to_datum(),
            "idx_scan" => of_indexes(|usage| usage.scans),
            "idx_tup_fetch" => of_indexes(|usage| usage.rows_read),
            "n_tup_ins" => own.inserted.to_datum(),
            "n_tup_upd" => own.updated.to_datum(),
            "n_tup_del" => own.deleted.to_datum(),
            _ => return None,
        })
    }

    fn of_index(&self, table: &Table, index: &IndexDescriptor, column: &str) -> Option<Datum> {
        Some(match column {
            "indexrelid" => index.oid.to_datum(),
            "indexrelname" => (&index.name).to_datum(),
            "idx_scan" => self.get(table, index.oid).scans.to_datum(),
            "idx_tup_read" | "idx_tup_fetch" => self.get(table, index.oid).rows_read.to_datum(),
            _ => return None,
        })
    }
}

/// `pg_stat[io|_xact]_{all,user,sys}_{tables,indexes,sequences}`; `None` for any other relation.
pub(crate) async fn relations(cx: &ViewContext<'_>, selection: &Selection<'_>) -> Option<Vec<Row>> {
    let view = &selection.relation.table;
    let (rest, kind) = view.name.strip_prefix("pg_stat")?.rsplit_once('_')?;
    let (variant, scope) = rest.rsplit_once('_')?;
    let tables = match scope {
        "all" | "user" => cx.identified_relations(selection, ["relid", "schemaname", "relname"]).into_iter(),
        "sys" => Vec::new().into_iter(),
        _ => return None,
    };
    let counts = if variant.is_empty() { Counts::of_tables(cx, tables.as_slice()).await } else { Counts::default() };
    let make = |table: &Table, index: Option<&IndexDescriptor>| {
        let value = |column: &ColumnDescriptor| match (column.name.as_str(), index) {
            ("relid", _) => Some(table.oid.to_datum()),
            ("schemaname", _) => Some(cx.schema_name(table.schema).to_datum()),
            ("relname", _) => Some((&table.name).to_datum()),
            (name, Some(index)) => counts.of_index(table, index, name),
            (name, None) => counts.of_table(table, name).or_else(|| analyzed(cx, table, name)),
        };
        let used_value = |(position, column)| match selection.uses(position) {
            true => value(column).unwrap_or_else(|| zero(column)),
            false => Datum::Null,
        };
        view.columns.iter().enumerate().map(used_value).collect()
    };
    Some(match kind {
        "tables" => {
            tables.filter(|table| table.stores_rows() || table.is_table()).map(|table| make(table, None)).collect()
        }
        "indexes" => {
            tables.flat_map(|table| table.named_indexes().map(move |index| make(table, Some(index)))).collect()
        }
        "sequences" => tables
            .filter(|table| matches!(table.kind, RelationKind::Sequence(_)))
            .map(|table| make(table, None))
            .collect(),
        _ => return None,
    })
}

/// A column of `pg_stat_user_tables` that ANALYZE fills; `None` for any other, and for a table without statistics.
fn analyzed(cx: &ViewContext<'_>, table: &TableDescriptor, column: &str) -> Option<Datum> {
    let (statistics, changes) = match cx.own_statistics.and_then(|own| own.find(table)) {
        Some(own) => (own.statistics.clone(), cx.views.statistics.entry_of(table)?.changes_since(Some(&own))),
        None => cx.views.statistics.get(table)?,
    };
    Some(match column {
        "n_live_tup" => Datum::Int8(statistics.rows as i64),
        "n_mod_since_analyze" => Datum::Int8(changes.cast_signed()),
        "last_analyze" => statistics.analyzed_at.map(Datum::TimestampTz).to_datum(),
        "last_autoanalyze" => statistics.auto_analyzed_at.map(Datum::TimestampTz).to_datum(),
        _ => return None,
    })
}

pub fn zero(column: &ColumnDescriptor) -> Datum {
    match column.ty {
        SqlType::INT8 => Datum::Int8(0),
        SqlType::FLOAT8 => Datum::Float8(0.0),
        SqlType::NUMERIC => Datum::Numeric(0_i64.into()),
        _ => Datum::Null,
    }
}
