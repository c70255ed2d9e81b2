//! The statistics of ANALYZE in `pg_stats` and `pg_class`.

use catalog::TableDescriptor;
use planner::statistics::ColumnStatistics;
use types::{Datum, Row, SqlType};

use crate::VirtualContext;
use crate::attribute::index_column_names;
use crate::row::{ToDatum, array, position_in_layout, row};
use crate::selection::Selection;

const PAGE_BYTES: f64 = 8192.0;

/// As in PostgreSQL, a number of values above this fraction of the rows is shown as a negative fraction.
const SCALING_FRACTION: f64 = 0.1;

/// `pg_stats`. The lists hold values of the table, so a role sees only the columns that it may read in all rows.
pub(super) fn rows(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> Vec<Row> {
    let principal = cx.catalog.principal(cx.database(), cx.user);
    let mut rows = Vec::new();
    for table in cx.own_relations_named(selection, "schemaname", "tablename") {
        let Some(statistics) = cx.host.statistics(table) else { continue };
        let mut add = |relation: &str, name: &str, known: &ColumnStatistics| {
            let names =
                row! { selection; schemaname: cx.schema_name(table.schema), tablename: relation, attname: name };
            rows.push(with_distribution(names, selection, known, statistics.rows));
        };
        for column in
            table.visible_columns().filter(|column| !column.is_virtual && principal.may_see_values(table, &[column.id]))
        {
            statistics.column(column).into_iter().for_each(|known| add(&table.name, &column.name, known));
        }
        for index in table.indexes.iter().filter(|index| !index.expressions.is_empty()) {
            for (part, name) in index.columns.iter().zip(index_column_names(table, index)) {
                let readable = index.expression(part).filter(|key| principal.may_see_values(table, &key.columns()));
                readable
                    .and_then(|key| statistics.expression(key))
                    .into_iter()
                    .for_each(|known| add(&index.name, &name, known));
            }
        }
    }
    rows
}

/// Fills in the columns that `pg_stats` and `pg_stats_ext_exprs` share.
pub(super) fn with_distribution(mut row: Row, selection: &Selection<'_>, known: &ColumnStatistics, rows: f64) -> Row {
    // An array cannot hold arrays.
    let list = |ty: SqlType, values: Vec<Datum>| {
        (!values.is_empty() && ty.element().is_none()).then(|| array(ty.base(), values))
    };
    let with_frequencies = |ty: SqlType, pairs: &[(Datum, f64)]| {
        let values = list(ty, pairs.iter().map(|(value, _)| value.clone()).collect());
        let frequencies = list(SqlType::FLOAT4, pairs.iter().map(|(_, it)| Datum::Float4(*it as f32)).collect());
        values.zip(frequencies).unwrap_or((Datum::Null, Datum::Null))
    };
    let distinct = if known.distinct > rows * SCALING_FRACTION { -known.distinct / rows } else { known.distinct };
    let common = with_frequencies(known.ty, &known.common);
    let elements = with_frequencies(known.ty.element().unwrap_or(SqlType::TEXT), &known.common_elements());
    let columns = [
        ("inherited", Datum::Bool(false)),
        ("null_frac", Datum::Float4(known.null_fraction as f32)),
        ("avg_width", Datum::Int4(known.width as i32)),
        ("n_distinct", Datum::Float4(distinct as f32)),
        ("most_common_vals", common.0),
        ("most_common_freqs", common.1),
        ("histogram_bounds", list(known.ty, known.histogram.clone()).to_datum()),
        ("correlation", known.correlation.map(|correlation| correlation as f32).to_datum()),
        ("most_common_elems", elements.0),
        ("most_common_elem_freqs", elements.1),
    ];
    for (name, value) in columns {
        row[position_in_layout(selection.relation, name).expect("every layout has the column")] = value;
    }
    row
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
