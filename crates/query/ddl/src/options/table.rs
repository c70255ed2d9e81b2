//! The storage parameters of a table.

use catalog::{Persistence, RelationKind, VIEW_SETTINGS};
use sqlstate::{SqlError, SqlResult};
use syntax::ast::Setting;

use crate::options::{
    Values, check_distinct, check_no_namespace, check_value, colocation, index, invalid, placement, ttl, value_of,
};

/// The parameters of a table that exist in the `toast` namespace too.
fn vacuum_parameter(name: &str) -> Option<Values> {
    Some(match name {
        "autovacuum_enabled" | "vacuum_truncate" => Values::Boolean,
        "vacuum_index_cleanup" => Values::BooleanOrAuto,
        "autovacuum_vacuum_threshold" => Values::Integer(0, i32::MAX),
        "vacuum_max_eager_freeze_failure_rate" => Values::Real(0.0, 1.0),
        "autovacuum_vacuum_max_threshold" | "autovacuum_vacuum_insert_threshold" | "log_autovacuum_min_duration" => {
            Values::Integer(-1, i32::MAX)
        }
        "autovacuum_vacuum_cost_limit" => Values::Integer(1, 10_000),
        "autovacuum_freeze_min_age" | "autovacuum_multixact_freeze_min_age" => Values::Integer(0, 1_000_000_000),
        "autovacuum_freeze_max_age" => Values::Integer(100_000, 2_000_000_000),
        "autovacuum_multixact_freeze_max_age" => Values::Integer(10_000, 2_000_000_000),
        "autovacuum_freeze_table_age" | "autovacuum_multixact_freeze_table_age" => Values::Integer(0, 2_000_000_000),
        "autovacuum_vacuum_cost_delay" | "autovacuum_vacuum_scale_factor" | "autovacuum_vacuum_insert_scale_factor" => {
            Values::Real(0.0, 100.0)
        }
        _ => return None,
    })
}

fn table_parameter(name: &str) -> Option<Values> {
    Some(match name {
        "fillfactor" => Values::Integer(10, 100),
        "toast_tuple_target" => Values::Integer(128, 8160),
        "parallel_workers" => Values::Integer(0, 1024),
        "user_catalog_table" => Values::Boolean,
        "autovacuum_analyze_threshold" => Values::Integer(0, i32::MAX),
        "autovacuum_analyze_scale_factor" => Values::Real(0.0, 100.0),
        _ => return vacuum_parameter(name),
    })
}

/// The parameters of a table as its descriptor stores them. They include Cairn's placement and TTL parameters.
/// A partitioned table stores no rows, and has no parameters. [`colocation::declare`] stores `colocate_with`.
pub fn of_table(
    kind: &RelationKind,
    persistence: Persistence,
    settings: &[Setting],
) -> SqlResult<Vec<(String, String)>> {
    check_distinct(settings)?;
    let mut options = Vec::new();
    for setting in settings {
        let (name, value) = (setting.name.as_str(), value_of(setting));
        if setting.namespace.as_ref().is_some_and(|namespace| namespace.as_str() == "toast") {
            check_value(name, &value, vacuum_parameter(name))?;
            continue;
        }
        check_no_namespace(setting)?;
        if name == "oids" {
            if types::io::parse_bool(&value) != Some(false) {
                return Err(SqlError::new(
                    sqlstate::FEATURE_NOT_SUPPORTED,
                    "tables declared WITH OIDS are not supported",
                ));
            }
            continue;
        }
        if matches!(kind, RelationKind::Partitioned(_)) {
            return Err(invalid(format!("unrecognized parameter \"{name}\""))
                .with_hint("Specify storage parameters for the table's leaf partitions instead."));
        }
        if name == colocation::PARAMETER {
            continue;
        }
        if name == "refresh" {
            check_refresh(&value)?;
        } else if name == VIEW_SETTINGS && matches!(kind, RelationKind::MaterializedView { .. }) {
            // The whole view is needed to validate it.
        } else if !placement::check(name, &value, persistence)? && !ttl::check(name, &value)? {
            let checked = check_value(name, &value, table_parameter(name));
            checked.map_err(|error| index::hint_for_table(error, name))?;
        }
        options.push((name.to_owned(), value));
    }
    Ok(options)
}

fn check_refresh(value: &str) -> SqlResult<()> {
    if value.eq_ignore_ascii_case("incremental") || value.eq_ignore_ascii_case("manual") {
        return Ok(());
    }
    Err(SqlError::invalid_parameter(format!("invalid value for enum option \"refresh\": {value}"))
        .with_detail("Valid values are \"incremental\" and \"manual\"."))
}
