//! The storage parameters of row TTL: `ttl_column`, `ttl`, `ttl_time_zone` and `ttl_job_interval`. A job of the crate `background`
//! deletes the rows.
//!
//! A wrong guess would delete rows early. So the lifetime has no default, and a rule on a column without a time zone stores one.

use catalog::{ColumnDescriptor, ColumnId, TableDescriptor};
use jobs::parse_duration;
use keyspace::cluster_version::V10;
use sqlstate::{SqlError, SqlResult};
use types::{SqlType, TimeZone};

use crate::Editor;

const TIME_ZONE: &str = "ttl_time_zone";
const DEFAULT_JOB_INTERVAL_MS: u64 = 3_600_000;
const SHORTEST_JOB_INTERVAL_MS: u64 = 1000;
const HOW_TO_CHANGE: &str = "To drop or change that column, first RESET (ttl_column, ttl, ttl_job_interval).";
const HOW_TO_END: &str = "To end the expiry of rows, RESET (ttl_column, ttl, ttl_job_interval).";

/// A row expires when the time in `column` is more than `lifetime` ago.
pub struct RowTtl<'t> {
    pub column: &'t ColumnDescriptor,
    /// An interval, as it was written.
    pub lifetime: &'t str,
    /// The zone in which the job runs. `None` is the default zone of the table's owner.
    pub time_zone: Option<&'t str>,
    pub job_interval_ms: u64,
}

/// Validates the value of a TTL parameter. Returns false for any other name.
pub fn check(name: &str, value: &str) -> SqlResult<bool> {
    match name {
        "ttl_job_interval" if parse_duration(value)? < SHORTEST_JOB_INTERVAL_MS => {
            Err(SqlError::invalid_parameter("ttl_job_interval must be at least one second"))
        }
        "ttl" => parse_duration(value).map(|_| true),
        TIME_ZONE => TimeZone::from_setting(value).map(|_| true),
        _ => Ok(matches!(name, "ttl_column" | "ttl_job_interval")),
    }
}

/// Validates the TTL of each table that the statement has changed, and stores the time zones of new rules. The parameter holds the
/// column's name, so this also keeps that column from being dropped, renamed or given a type that holds no time.
pub fn complete_tables(editor: &mut Editor<'_>) -> SqlResult<()> {
    let before = editor.cx.catalog;
    let changed = editor.catalog.relations_changed_since(before).into_iter();
    let has_parameters = |table: &TableDescriptor| table.options.iter().any(|(name, _)| name.starts_with("ttl"));
    let tables: Vec<_> = changed.filter(|table| has_parameters(table)).cloned().collect();
    for original in tables {
        let earlier = before.table(original.oid).and_then(|table| RowTtl::of(table).ok().flatten());
        let mut table = TableDescriptor::clone(&original);
        if let Some((earlier, ttl)) = earlier.as_ref().zip(RowTtl::of(&table).ok().flatten())
            && earlier.column.name == ttl.column.name
            && earlier.column.id != ttl.column.id
        {
            return Err(would_expire_rows("replace", ttl.column));
        }
        record_time_zone(&mut table, earlier, &editor.cx.executor.eval().settings.time_zone)?;
        if RowTtl::of(&table)?.is_some_and(|ttl| ttl.time_zone.is_some()) && editor.cx.txn.cluster_version() < V10 {
            return Err(SqlError::needs_cluster_version("row TTL with a stored time zone", V10));
        }
        if table.options != original.options {
            editor.save_table(table);
        }
    }
    Ok(())
}

/// Allows a new type for the column of a rule only if each value still names the same instant.
pub fn check_conversion(
    table: &TableDescriptor,
    column: ColumnId,
    to: SqlType,
    has_using: bool,
    session: &TimeZone,
) -> SqlResult<()> {
    let Some(ttl) = RowTtl::of(table).ok().flatten().filter(|ttl| ttl.column.id == column) else { return Ok(()) };
    let converts_in_its_zone = ttl.time_zone.map_or(!ttl.has_local_times(), |zone| zone == session.name());
    let keeps_instants = match (ttl.column.ty.base(), to.base()) {
        (from, to) if from == to => return Ok(()),
        (SqlType::DATE, SqlType::TIMESTAMP) => true,
        (_, SqlType::TIMESTAMP | SqlType::TIMESTAMPTZ) => converts_in_its_zone,
        _ => false,
    };
    if keeps_instants && !has_using { Ok(()) } else { Err(would_expire_rows("convert", ttl.column)) }
}

fn would_expire_rows(action: &str, column: &ColumnDescriptor) -> SqlError {
    SqlError::invalid_parameter(format!(
        "cannot {action} ttl_column \"{}\", because rows could expire early",
        column.name
    ))
    .with_hint(HOW_TO_CHANGE)
}

/// Gives a new rule on local times the zone of the session. The zone stays until it is set again, or the rule has no more local times.
fn record_time_zone(table: &mut TableDescriptor, earlier: Option<RowTtl<'_>>, session: &TimeZone) -> SqlResult<()> {
    let is_zone_obsolete = match &earlier {
        None => false,
        Some(_) if table.option("ttl_column").is_none() => true,
        Some(earlier) => RowTtl::of(table)?.is_some_and(|ttl| {
            earlier.has_local_times() && !ttl.has_local_times() && ttl.time_zone == earlier.time_zone
        }),
    };
    if is_zone_obsolete {
        table.options.retain(|(name, _)| name != TIME_ZONE);
    }
    let Some(ttl) = RowTtl::of(table)?.filter(|ttl| ttl.has_local_times() && ttl.time_zone.is_none()) else {
        return Ok(());
    };
    match earlier {
        Some(RowTtl { time_zone: Some(_), .. }) => {
            let message = format!("row TTL on column \"{}\" requires {TIME_ZONE}", ttl.column.name);
            return Err(SqlError::invalid_parameter(message).with_hint(HOW_TO_END));
        }
        Some(earlier) if earlier.has_local_times() && earlier.column.id == ttl.column.id => {}
        _ => table.options.push((TIME_ZONE.to_owned(), session.name().to_owned())),
    }
    Ok(())
}

impl<'t> RowTtl<'t> {
    pub fn of(table: &'t TableDescriptor) -> SqlResult<Option<RowTtl<'t>>> {
        let [lifetime, time_zone, job_interval] = ["ttl", TIME_ZONE, "ttl_job_interval"].map(|name| table.option(name));
        let Some(name) = table.option("ttl_column") else {
            return match lifetime.or(time_zone).or(job_interval) {
                Some(_) => Err(SqlError::invalid_parameter("row TTL requires ttl_column").with_hint(HOW_TO_END)),
                None => Ok(None),
            };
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
            .with_hint(HOW_TO_CHANGE)
        })?;
        let lifetime = lifetime.ok_or_else(|| {
            SqlError::invalid_parameter("row TTL requires ttl")
                .with_detail("If ttl_column holds the time at which a row expires, the lifetime is ttl = '0'.")
                .with_hint(HOW_TO_END)
        })?;
        let job_interval_ms = job_interval.map_or(Ok(DEFAULT_JOB_INTERVAL_MS), parse_duration)?;
        Ok(Some(RowTtl { column, lifetime, time_zone, job_interval_ms }))
    }

    /// True if the column's values name an instant only together with a time zone.
    fn has_local_times(&self) -> bool {
        self.column.ty.base() != SqlType::TIMESTAMPTZ
    }
}
