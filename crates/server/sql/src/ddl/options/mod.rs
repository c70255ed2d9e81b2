//! Storage parameters (`WITH (…)`), tablespaces, access methods and other clauses about physical storage.
//!
//! PostgreSQL's own parameters tune a heap that Cairn does not have. They are validated as PostgreSQL validates them, so
//! that a dump restores there, and have no effect.

pub mod column;
pub mod definition;
pub mod index;
mod placement;
pub mod ttl;

use catalog::{SqlError, SqlResult};
use syntax::ast::{Name, Setting, SettingValue};

/// The values that a parameter takes.
#[derive(Clone, Copy)]
pub enum Values {
    Boolean,
    BooleanOrAuto,
    /// Both bounds are inclusive.
    Integer(i32, i32),
    Real(f64, f64),
}

/// The parameters of a table that exist in the `toast` namespace too.
fn vacuum_parameter(name: &str) -> Option<Values> {
    Some(match name {
        "autovacuum_enabled" | "vacuum_truncate" => Values::Boolean,
        "vacuum_index_cleanup" => Values::BooleanOrAuto,
        "autovacuum_vacuum_threshold" => Values::Integer(0, i32::MAX),
        "autovacuum_vacuum_insert_threshold" | "log_autovacuum_min_duration" => Values::Integer(-1, i32::MAX),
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
pub fn of_table(settings: &[Setting]) -> SqlResult<Vec<(String, String)>> {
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
            if boolean(&value) != Some(false) {
                return Err(SqlError::new(
                    sqlstate::FEATURE_NOT_SUPPORTED,
                    "tables declared WITH OIDS are not supported",
                ));
            }
            continue;
        }
        if !placement::check(name, &value)? && !ttl::check(name, &value)? {
            let checked = check_value(name, &value, table_parameter(name));
            checked.map_err(|error| index::hint_for_table(error, name))?;
        }
        options.push((name.to_owned(), value));
    }
    Ok(options)
}

/// The options of a view as its descriptor stores them.
pub fn of_view(settings: &[Setting]) -> SqlResult<Vec<(String, String)>> {
    check_distinct(settings)?;
    let mut options = Vec::new();
    for setting in settings {
        check_no_namespace(setting)?;
        let (name, value) = (setting.name.as_str(), value_of(setting));
        if name == "check_option" {
            if !["local", "cascaded"].iter().any(|known| known.eq_ignore_ascii_case(&value)) {
                return Err(invalid(format!("invalid value for enum option \"{name}\": {value}"))
                    .with_detail("Valid values are \"local\" and \"cascaded\"."));
            }
            options.push((name.to_owned(), value));
            continue;
        }
        let values = matches!(name, "security_barrier" | "security_invoker").then_some(Values::Boolean);
        check_value(name, &value, values)?;
        options.push((name.to_owned(), value));
    }
    Ok(options)
}

/// `pg_default` is the only tablespace for user relations.
pub fn check_tablespace(name: Option<&Name>) -> SqlResult<()> {
    match name.map(Name::as_str) {
        None | Some("pg_default") => Ok(()),
        Some("pg_global") => Err(invalid("only shared relations can be placed in pg_global tablespace".to_owned())),
        Some(name) => Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("tablespace \"{name}\" does not exist"))),
    }
}

pub fn check_table_access_method(name: Option<&Name>) -> SqlResult<()> {
    match name.map(Name::as_str) {
        None | Some("heap") => Ok(()),
        Some(name @ ("btree" | "hash" | "gin" | "gist" | "brin" | "spgist")) => Err(SqlError::new(
            sqlstate::OBJECT_NOT_IN_PREREQUISITE_STATE,
            format!("access method \"{name}\" is not of type TABLE"),
        )),
        Some(name) => {
            Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("access method \"{name}\" does not exist")))
        }
    }
}

/// A parameter without a value is a boolean that is true.
pub fn value_of(setting: &Setting) -> String {
    setting.value.as_ref().map_or_else(|| "true".to_owned(), SettingValue::to_text)
}

pub fn check_no_namespace(setting: &Setting) -> SqlResult<()> {
    match &setting.namespace {
        Some(namespace) => Err(invalid(format!("unrecognized parameter namespace \"{namespace}\""))),
        None => Ok(()),
    }
}

pub fn check_distinct(settings: &[Setting]) -> SqlResult<()> {
    let mut seen = std::collections::BTreeSet::new();
    for setting in settings {
        if !seen.insert((setting.namespace.as_ref().map(Name::as_str), setting.name.as_str())) {
            return Err(invalid(format!("parameter \"{}\" specified more than once", setting.name)));
        }
    }
    Ok(())
}

/// 22023 for a value that the parameter does not take, or if there is no such parameter (`values` is `None`).
pub fn check_value(name: &str, text: &str, values: Option<Values>) -> SqlResult<()> {
    let malformed = |kind: &str| invalid(format!("invalid value for {kind} option \"{name}\": {text}"));
    let number = text.trim().parse::<f64>().ok().filter(|number| number.is_finite());
    let (number, min, max) = match values {
        None => return Err(invalid(format!("unrecognized parameter \"{name}\""))),
        Some(Values::BooleanOrAuto) if text.eq_ignore_ascii_case("auto") => return Ok(()),
        Some(Values::BooleanOrAuto) => return boolean(text).map(drop).ok_or_else(|| malformed("enum")),
        Some(Values::Boolean) => return boolean(text).map(drop).ok_or_else(|| malformed("boolean")),
        Some(Values::Integer(min, max)) => {
            (number.ok_or_else(|| malformed("integer"))?.round_ties_even(), f64::from(min), f64::from(max))
        }
        Some(Values::Real(min, max)) => (number.ok_or_else(|| malformed("floating point"))?, min, max),
    };
    if (min..=max).contains(&number) {
        return Ok(());
    }
    Err(invalid(format!("value {text} out of bounds for option \"{name}\""))
        .with_detail(format!("Valid values are between \"{min}\" and \"{max}\".")))
}

pub fn boolean(text: &str) -> Option<bool> {
    match expr::Datum::parse(text, expr::SqlType::BOOL, &expr::EvalContext::detached()) {
        Ok(expr::Datum::Bool(value)) => Some(value),
        _ => None,
    }
}

pub fn invalid(message: String) -> SqlError {
    SqlError::new(sqlstate::INVALID_PARAMETER_VALUE, message)
}

/// SET (…): each given parameter replaces a stored one of its name.
pub fn merge(stored: &mut Vec<(String, String)>, given: Vec<(String, String)>) {
    stored.retain(|(name, _)| given.iter().all(|(other, _)| other != name));
    stored.extend(given);
}

/// RESET (…).
pub fn reset(stored: &mut Vec<(String, String)>, settings: &[Setting]) -> SqlResult<()> {
    if settings.iter().any(|setting| setting.value.is_some()) {
        return Err(SqlError::new(sqlstate::SYNTAX_ERROR, "RESET must not include values for parameters"));
    }
    stored.retain(|(name, _)| !settings.iter().any(|it| it.namespace.is_none() && it.name.text == *name));
    Ok(())
}
