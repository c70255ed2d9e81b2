//! Storage parameters (`WITH (…)`), tablespaces, access methods and other clauses about physical storage.
//!
//! PostgreSQL's own parameters tune a heap that Cairn does not have. They are validated as PostgreSQL validates them, so
//! that a dump restores there, and have no effect.

pub mod colocation;
pub mod column;
pub mod definition;
pub mod index;
pub mod placement;
pub mod table;
pub mod ttl;
pub mod view;

use sqlstate::{SqlError, SqlResult};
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
        Some(Values::BooleanOrAuto) => return types::io::parse_bool(text).map(drop).ok_or_else(|| malformed("enum")),
        Some(Values::Boolean) => return types::io::parse_bool(text).map(drop).ok_or_else(|| malformed("boolean")),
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

pub fn invalid(message: String) -> SqlError {
    SqlError::invalid_parameter(message)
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
