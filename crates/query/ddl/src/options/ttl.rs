//! The storage parameters of row TTL: `ttl_column`, `ttl` and `ttl_job_interval`. A job of the crate `sql` deletes the rows.

use catalog::{ColumnDescriptor, TableDescriptor};
use jobs::parse_duration;
use sqlstate::{SqlError, SqlResult};
use types::SqlType;

use crate::Editor;

const DEFAULT_JOB_INTERVAL_MS: u64 = 3_600_000;
const SHORTEST_JOB_INTERVAL_MS: u64 = 1000;

/// A row expires when the time in `column` is more than `lifetime` ago.
pub struct RowTtl<'t> {
    pub column: &'t ColumnDescriptor,
    /// An interval, as it was written.
    pub lifetime: &'t str,
    pub job_interval_ms: u64,
}

/// Validates the value of a TTL parameter. Returns false for any other name.
pub fn check(name: &str, value: &str) -> SqlResult<bool> {
    match name {
        "ttl_job_interval" if parse_duration(value)? < SHORTEST_JOB_INTERVAL_MS => {
            Err(SqlError::invalid_parameter("ttl_job_interval must be at least one second"))
        }
        "ttl" => parse_duration(value).map(|_| true),
        _ => Ok(matches!(name, "ttl_column" | "ttl_job_interval")),
    }
}

/// Validates the TTL of each table that the statement has changed. The parameter holds the column's name, so this
/// also keeps that column from being dropped, renamed or given another type.
pub fn check_tables(editor: &Editor<'_>) -> SqlResult<()> {
    let tables = editor.catalog.relations_changed_since(editor.cx.catalog);
    tables.into_iter().try_for_each(|table| RowTtl::of(table).map(drop))
}

impl<'t> RowTtl<'t> {
    pub fn of(table: &'t TableDescriptor) -> SqlResult<Option<RowTtl<'t>>> {
        let option =
            |name: &str| table.options.iter().find(|(known, _)| known == name).map(|(_, value)| value.as_str());
        let (lifetime, job_interval) = (option("ttl"), option("ttl_job_interval"));
        let Some(name) = option("ttl_column") else {
            return lifetime
                .or(job_interval)
                .map_or(Ok(None), |_| Err(SqlError::invalid_parameter("row TTL requires ttl_column")));
        };
        if !table.is_table() || !table.stores_rows() || table.is_temporary() {
            return Err(SqlError::not_supported("row TTL on a relation that is not an ordinary, permanent table"));
        }
        let is_time = |column: &&ColumnDescriptor| {
            matches!(column.ty.base(), SqlType::TIMESTAMPTZ | SqlType::TIMESTAMP | SqlType::DATE)
        };
        let column = table.column_named(name).filter(is_time).ok_or_else(|| {
            SqlError::invalid_parameter(format!(
                "ttl_column \"{name}\" is not a timestamp or date column of \"{}\"",
                table.name
            ))
            .with_hint("To drop or change that column, first RESET (ttl_column, ttl, ttl_job_interval).")
        })?;
        let job_interval_ms = job_interval.map_or(Ok(DEFAULT_JOB_INTERVAL_MS), parse_duration)?;
        Ok(Some(RowTtl { column, lifetime: lifetime.unwrap_or("0"), job_interval_ms }))
    }
}
