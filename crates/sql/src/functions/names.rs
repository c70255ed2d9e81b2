//! Converts between object names and OIDs, for the reg* types.

use expr::{Environment, EvalError, EvalResult, Oid, SqlType};

use super::Functions;

pub fn oid_of(session: &Functions, kind: SqlType, name: &str) -> EvalResult<Option<u32>> {
    let Some(parts) = crate::settings::split_qualified(name) else {
        return Err(EvalError::new(sqlstate::INVALID_NAME, format!("invalid name syntax: \"{name}\"")));
    };
    let (schema, last) = match &parts[..] {
        [name] => (None, name.as_str()),
        [schema, name] => (Some(schema.as_str()), name.as_str()),
        [database, schema, name] if **database == *session.state.database.name => {
            (Some(schema.as_str()), name.as_str())
        }
        _ => return Ok(None),
    };
    Ok(match kind {
        SqlType::REGCLASS => match session.catalog.resolve_name(session.path(), schema, last) {
            Some(catalog::Named::Relation(oid)) => Some(oid.0),
            Some(catalog::Named::Index { oid, .. }) => Some(oid.0),
            None => None,
        },
        SqlType::REGNAMESPACE => session.catalog.schema(session.state.database.oid, last).map(|schema| schema.oid.0),
        SqlType::REGROLE => session.catalog.role(last).map(|role| role.oid.0),
        _ => None,
    })
}

pub fn name_of(session: &Functions, kind: SqlType, oid: u32) -> Option<String> {
    let oid = Oid(oid);
    let quote = |name: &str| session.quote_identifier(name);
    match kind {
        SqlType::REGCLASS => {
            let (schema, name) = match session.catalog.table(oid) {
                Some(table) => (table.schema, table.name.as_str()),
                None => {
                    let (table, index) = session.catalog.index(oid)?;
                    (table.schema, index.name.as_str())
                }
            };
            if session.catalog.is_visible(session.path(), schema, name) {
                return Some(quote(name));
            }
            let schema = session.catalog.schema_by_oid(schema)?;
            Some(format!("{}.{}", quote(&schema.name), quote(name)))
        }
        SqlType::REGNAMESPACE => session.catalog.schema_by_oid(oid).map(|schema| quote(&schema.name)),
        SqlType::REGROLE => session.catalog.role_by_oid(oid).map(|role| quote(&role.name)),
        _ => None,
    }
}
