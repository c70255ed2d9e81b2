//! Storage parameters that control where the replicas of a table are placed: `replicas`, `constraints`, `leader_preference` and
//! `locality`.
//!
//! They are stored as written, and read by `TableDescriptor::placement_rules`.

use catalog::Persistence;
use keyspace::Constraints;
use sqlstate::{SqlError, SqlResult};

/// The longest list of constraints. Placement evaluates it for every node, and quotes it for every range that violates it.
const CONSTRAINTS_BYTES_MAX: usize = 1024;

/// Validates a placement parameter. Returns false for any other name.
pub fn check(name: &str, value: &str, persistence: Persistence) -> SqlResult<bool> {
    match name {
        "replicas" => check_replicas(value)?,
        "constraints" | "leader_preference" => check_constraints(name, value)?,
        "locality" => check_locality(value)?,
        _ => return Ok(false),
    }
    // Placement follows the shared catalog, which has no temporary tables.
    if matches!(persistence, Persistence::Temporary(_)) {
        return Err(SqlError::not_supported(format!("parameter \"{name}\" on a temporary table")));
    }
    Ok(true)
}

fn check_replicas(value: &str) -> SqlResult<()> {
    let Ok(replicas) = value.parse::<i64>() else {
        return Err(SqlError::invalid_parameter(format!("invalid value for integer option \"replicas\": {value}")));
    };
    if [1, 3, 5, 7].contains(&replicas) {
        return Ok(());
    }
    Err(SqlError::invalid_parameter(format!("value {value} out of bounds for option \"replicas\""))
        .with_detail("Valid values are 1, 3, 5 and 7."))
}

fn check_locality(value: &str) -> SqlResult<()> {
    if value.eq_ignore_ascii_case("global") || value.eq_ignore_ascii_case("regional") {
        return Ok(());
    }
    Err(SqlError::invalid_parameter(format!("invalid value for enum option \"locality\": {value}"))
        .with_detail("Valid values are \"global\" and \"regional\"."))
}

fn check_constraints(name: &str, value: &str) -> SqlResult<()> {
    if value.len() > CONSTRAINTS_BYTES_MAX {
        let message = format!("value for option \"{name}\" is longer than {CONSTRAINTS_BYTES_MAX} bytes");
        return Err(SqlError::invalid_parameter(message));
    }
    let refused = |why: String| {
        SqlError::invalid_parameter(format!("invalid value for option \"{name}\": {value}"))
            .with_detail(format!("{why}."))
            .with_hint("Name what nodes must have and must not have, as in 'region=eu,-zone=b'.")
    };
    value.parse::<Constraints>().map(drop).map_err(refused)
}
