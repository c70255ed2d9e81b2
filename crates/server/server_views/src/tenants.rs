//! `cairn.tenants`: the tenants of all databases that have run statements, or that the statistics know as large.

use std::collections::BTreeMap;
use std::sync::Arc;

use catalog::{Catalog, Table};
use gateway::monitoring::gather;
use monitor::proto::Nothing;
use monitor::proto::request::Kind;
use planner::statistics::{ColumnStatistics, TableStatistics};
use system_views::Selection;
use system_views::row::row;
use types::{Datum, EvalContext, Oid, Row};

use crate::ViewContext;

#[derive(Default)]
struct Work {
    statements: u64,
    micros: u64,
}

/// The statistics of a member whose home is a tenant.
struct Owner<'c> {
    table: &'c Table,
    statistics: Arc<TableStatistics>,
    /// The size of its rows, and of those in the members below it.
    bytes: f64,
}

pub(crate) async fn rows(cx: &ViewContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let mut databases: BTreeMap<Oid, BTreeMap<String, Work>> = BTreeMap::new();
    for tenant in gather(cx.views, Kind::Tenants(Nothing {})).await.into_iter().flat_map(|report| report.tenants) {
        let work = databases.entry(Oid(tenant.database)).or_default().entry(tenant.name).or_default();
        work.statements += tenant.statements;
        work.micros += tenant.micros;
    }
    let (mut rows, eval) = (Vec::new(), EvalContext::detached());
    for database in cx.catalog.databases() {
        let tables = cx.catalog.relations(database.oid);
        let Some(tenancy) = tables.iter().find_map(|table| table.tenancy.as_ref()) else { continue };
        let Some(key) = cx.catalog.table(tenancy.tenant_table).and_then(home_of) else { continue };
        let (owners, mut tenants) = (owners(cx, &tables), databases.remove(&database.oid).unwrap_or_default());
        for homes in owners.iter().filter_map(Owner::homes) {
            homes.common.iter().for_each(|(value, _)| _ = tenants.entry(value.describe(homes.ty, &eval)).or_default());
        }
        let all_micros = tenants.values().map(|work| work.micros).sum::<u64>().max(1);
        for (name, work) in tenants {
            let Ok(value) = Datum::parse(&name, key.ty, &eval) else { continue };
            let bytes = owners.iter().filter_map(|owner| Some(owner.bytes * owner.homes()?.fraction_of(&value)));
            rows.push(row! { selection.relation;
                database: &database.name,
                tenant: name,
                bucket: i64::from(types::buckets::of(&value, tenancy.buckets)),
                size_bytes: bytes.sum::<f64>() as i64,
                statements: work.statements as i64,
                total_exec_time: Datum::Float8(work.micros as f64 / 1000.0),
                load_share: Datum::Float8(work.micros as f64 / all_micros as f64),
            });
        }
    }
    rows
}

impl Owner<'_> {
    fn homes(&self) -> Option<&ColumnStatistics> {
        self.statistics.column(home_of(self.table)?)
    }
}

fn home_of(table: &Table) -> Option<&catalog::ColumnDescriptor> {
    table.column(table.tenancy.as_ref()?.home)
}

/// The rows of an indirect member are assumed to be spread over the tenants as those of its parent are.
fn owners<'c>(cx: &ViewContext<'c>, tables: &[&'c Table]) -> Vec<Owner<'c>> {
    let statistics_of = |table: &Table| cx.views.statistics.get(table).map(|(statistics, _)| statistics);
    let mut bytes: BTreeMap<Oid, (&Table, f64)> = BTreeMap::new();
    for &table in tables {
        let ancestors = std::iter::successors(Some(table), |table| parent_of(cx.catalog, table));
        let direct = ancestors.take(tables.len()).find(|it| it.tenancy.as_ref().is_some_and(|it| it.is_direct));
        if let Some((direct, statistics)) = direct.zip(statistics_of(table)) {
            bytes.entry(direct.oid).or_insert((direct, 0.0)).1 += statistics.bytes;
        }
    }
    let owner = |(table, bytes)| Some(Owner { table, statistics: statistics_of(table)?, bytes });
    bytes.into_values().filter_map(owner).collect()
}

fn parent_of<'c>(catalog: &'c Catalog, table: &Table) -> Option<&'c Table> {
    let home = table.tenancy.as_ref()?.home;
    catalog.table(table.foreign_keys.iter().find(|key| key.columns == [home])?.target)
}
