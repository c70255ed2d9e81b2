//! `WITH (…)` of an index.

use catalog::IndexMethod;
use sqlstate::{SqlError, SqlResult};
use syntax::ast::Setting;

use crate::options;
use crate::options::Values;

pub const HASH_SHARDS: &str = "hash_shards";
const SHARDS_MIN: i32 = 2;
const SHARDS_MAX: i32 = 256;

/// The number of shards, and PostgreSQL's own parameters. Those are validated and stored. Only those of vector indexes have an effect.
pub fn parse(method: IndexMethod, settings: &[Setting]) -> SqlResult<(Option<u32>, Vec<(String, String)>)> {
    options::check_distinct(settings)?;
    let (mut shards, mut stored) = (None, Vec::new());
    for setting in settings {
        options::check_no_namespace(setting)?;
        let (name, value) = (setting.name.as_str(), options::value_of(setting));
        options::check_value(name, &value, parameter(method, name))?;
        if name == HASH_SHARDS {
            let malformed = |_| options::invalid(format!("invalid value for integer option \"{name}\": {value}"));
            shards = Some(value.parse().map_err(malformed)?);
        } else {
            stored.push((name.to_owned(), value));
        }
    }
    Ok((shards, stored))
}

fn parameter(method: IndexMethod, name: &str) -> Option<Values> {
    use IndexMethod::{BTree, Brin, Gin, Gist, Hash, Hnsw, IvfFlat, SpGist};
    Some(match (method, name) {
        (BTree | Hash, HASH_SHARDS) => Values::Integer(SHARDS_MIN, SHARDS_MAX),
        (BTree | Hash | Gist | SpGist, "fillfactor") => Values::Integer(10, 100),
        (BTree, "deduplicate_items") | (Gin, "fastupdate") | (Brin, "autosummarize") => Values::Boolean,
        (Gin, "gin_pending_list_limit") => Values::Integer(64, i32::MAX),
        (Gist, "buffering") => Values::BooleanOrAuto,
        (Brin, "pages_per_range") => Values::Integer(1, 131_072),
        (Hnsw, "m") => Values::Integer(2, 100),
        (Hnsw, "ef_construction") => Values::Integer(4, 1000),
        (IvfFlat, "lists") => Values::Integer(1, 32_768),
        _ => return None,
    })
}

/// ALTER INDEX cannot change the number of shards, which is part of every key.
pub fn check_alterable(settings: &[Setting]) -> SqlResult<()> {
    if settings.iter().any(|setting| setting.name.as_str() == HASH_SHARDS) {
        return Err(SqlError::not_supported("changing hash_shards of an index").with_hint("Create a new index."));
    }
    Ok(())
}

/// Adds a hint to the error for an index parameter that was given for a table.
pub fn hint_for_table(error: SqlError, parameter: &str) -> SqlError {
    match parameter {
        HASH_SHARDS => error.with_hint("Set it on an index: PRIMARY KEY WITH (hash_shards = 8)."),
        _ => error,
    }
}
