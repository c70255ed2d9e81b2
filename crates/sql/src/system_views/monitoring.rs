//! The statistics views that monitoring and administration tools read, and whose events Cairn does not count. Their
//! counters are 0 and their times are NULL.

use catalog::{ColumnDescriptor, DatabaseDescriptor};
use expr::{Datum, Row, SqlType};

use super::row::{Equal, ToDatum, row};
use super::{VirtualContext, stat};

fn zero(column: &ColumnDescriptor) -> Datum {
    match column.ty {
        SqlType::INT8 => Datum::Int8(0),
        SqlType::FLOAT8 => Datum::Float8(0.0),
        SqlType::NUMERIC => Datum::Numeric(0_i64.into()),
        _ => Datum::Null,
    }
}

/// A view with one row for the whole server.
pub(super) fn server(equal: &Equal<'_>) -> Vec<Row> {
    vec![equal.relation.table.columns.iter().map(zero).collect()]
}

/// A view with one row for each database.
pub(super) fn databases(cx: &VirtualContext<'_>, equal: &Equal<'_>) -> Vec<Row> {
    let sessions = stat::activity_rows(cx);
    let make = |database: &DatabaseDescriptor| {
        let value = |column: &ColumnDescriptor| match column.name.as_str() {
            "datid" => database.oid.to_datum(),
            "datname" => (&database.name).to_datum(),
            "numbackends" => (sessions.iter().filter(|it| it.database == database.oid).count() as i32).to_datum(),
            _ => zero(column),
        };
        equal.relation.table.columns.iter().map(value).collect()
    };
    cx.catalog.databases().into_iter().map(|database| make(database)).collect()
}

/// No session uses GSSAPI.
pub(super) fn gssapi(cx: &VirtualContext<'_>, equal: &Equal<'_>) -> Vec<Row> {
    let make = |pid: u32| row! { equal.relation; pid: pid as i32, gss_authenticated: false, encrypted: false };
    stat::activity_rows(cx).into_iter().map(|activity| make(activity.session)).collect()
}
