//! Checks the settings that name objects of the catalog.
//!
//! Only SET and `set_config` check them. As in PostgreSQL, a value that is stored for a role, a database or a routine may name
//! an object that does not exist yet, or only in another database.

use catalog::quote::split_name;
use catalog::{Catalog, SearchPath, Securable, TextSearchKind};
use sqlstate::{SqlError, SqlResult};

use crate::check::{TEXT_BYTES_MAX, invalid, split_identifiers};
use crate::definition;

pub(crate) const TEXT_SEARCH_CONFIG: &str = "default_text_search_config";

/// Fails if `text` is a value of such a setting and names an object that does not exist.
pub fn check_objects(catalog: &Catalog, path: impl FnOnce() -> SearchPath, name: &str, text: &str) -> SqlResult<()> {
    let Some(definition) = definition::find(name).map(|id| id.definition()) else { return Ok(()) };
    match definition.name {
        // The caller refuses such a value, which would take much memory as a list.
        _ if text.len() > TEXT_BYTES_MAX => Ok(()),
        TEXT_SEARCH_CONFIG => {
            let mut parts = split_name(text)?;
            let (name, schema) = (parts.pop().unwrap_or_default(), parts.pop());
            let found = catalog.resolve_text_search(&path(), TextSearchKind::Configuration, schema.as_deref(), &name);
            found.map(drop).ok_or_else(|| invalid(definition, text))
        }
        "temp_tablespaces" => {
            let names = split_identifiers(text)
                .ok_or_else(|| invalid(definition, text).with_detail("List syntax is invalid."))?;
            // The empty name stands for the tablespace of the database.
            match names.iter().find(|name| !name.is_empty() && Securable::tablespace(name).is_none()) {
                Some(name) => {
                    Err(SqlError::new(sqlstate::UNDEFINED_OBJECT, format!("tablespace \"{name}\" does not exist")))
                }
                None => Ok(()),
            }
        }
        _ => Ok(()),
    }
}
