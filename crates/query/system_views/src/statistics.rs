//! The statistics of ANALYZE in `pg_stats` and `pg_class`.

use catalog::{ColumnDescriptor, TableDescriptor};
use planner::statistics::ColumnStatistics;
use types::{Datum, Row, SqlType};

use crate::VirtualContext;
use crate::row::{Equal, array, row};

const PAGE_BYTES: f64 = 8192.0;

/// As in PostgreSQL, a number of values above this fraction of the rows is shown as a negative fraction.
const SCALING_FRACTION: f64 = 0.1;

/// `pg_stats`. The lists hold values of the table, so a role sees only the columns that it may read in all rows.
pub(super) fn rows(cx: &VirtualContext<'_>, equal: &Equal<'_>) -> Vec<Row> {
    let principal = cx.catalog.principal(cx.database(), cx.user);
    let mut rows = Vec::new();
    for table in cx.own_relations() {
        let Some(statistics) = cx.host.statistics(table) else { continue };
        let readable = table.visible_columns().filter(|column| principal.may_see_values(table, &[column.id]));
        let known = readable.filter_map(|column| Some((column, statistics.column(column)?)));
        rows.extend(known.map(|(column, known)| column_row(cx, equal, table, column, known, statistics.rows)));
    }
    rows
}

fn column_row(
    cx: &VirtualContext<'_>,
    equal: &Equal<'_>,
    table: &TableDescriptor,
    column: &ColumnDescriptor,
    known: &ColumnStatistics,
    rows: f64,
) -> Row {
    // An array cannot hold arrays.
    let list = |ty: SqlType, values: Vec<Datum>| {
        (!values.is_empty() && column.ty.element().is_none()).then(|| array(ty.base(), values))
    };
    let distinct = if known.distinct > rows * SCALING_FRACTION { -known.distinct / rows } else { known.distinct };
    let frequencies = known.common.iter().map(|(_, fraction)| Datum::Float4(*fraction as f32)).collect();
    row! { equal.relation;
        schemaname: cx.schema_name(table.schema),
        tablename: &table.name,
        attname: &column.name,
        inherited: false,
        null_frac: known.null_fraction as f32,
        avg_width: known.width as i32,
        n_distinct: distinct as f32,
        most_common_vals: list(column.ty, known.common.iter().map(|(value, _)| value.clone()).collect()),
        most_common_freqs: list(SqlType::FLOAT4, frequencies),
        histogram_bounds: list(column.ty, known.histogram.clone()),
        correlation: known.correlation.map(|correlation| correlation as f32),
    }
}

/// `relpages` and `reltuples`, if the table has been analysed. A partitioned table has the rows of its partitions.
pub(super) fn size(cx: &VirtualContext<'_>, table: &TableDescriptor) -> Option<(i32, f32)> {
    let Some(scheme) = table.partition_scheme() else {
        let statistics = cx.host.statistics(table)?;
        return Some(((statistics.bytes / PAGE_BYTES).ceil() as i32, statistics.rows as f32));
    };
    let sizes = scheme.partitions.iter().filter_map(|partition| size(cx, cx.catalog.table(partition.table)?));
    sizes.map(|(_, rows)| rows).reduce(|a, b| a + b).map(|rows| (-1, rows))
}
