//! `WITH (…)` of an index.

use crate::ddl::Editor;
use crate::ddl::options::{self, Values, invalid};
use catalog::IndexDescriptor;
use catalog::SqlError;
use catalog::SqlResult;
use catalog::min_version::SHARDED_SINCE;
use syntax::ast::{Name, Setting, SettingValue};

const HASH_SHARDS: &str = "hash_shards";
const SHARDS_MIN: u32 = 2;
const SHARDS_MAX: u32 = 256;

/// In how many shards the index is to lie, if in several. Parameters that PostgreSQL has are accepted, without effect.
pub async fn shards(editor: &Editor<'_>, settings: &[Setting]) -> SqlResult<Option<u32>> {
    options::check_distinct(settings)?;
    let mut shards = None;
    for setting in settings {
        options::check_no_namespace(setting)?;
        let (name, value) = (setting.name.as_str(), options::value_of(setting));
        match name {
            HASH_SHARDS => shards = Some(count(&value)?),
            "fillfactor" => options::check_value(name, &value, Some(Values::Integer(10, 100)))?,
            _ => options::check_value(name, &value, (name == "deduplicate_items").then_some(Values::Boolean))?,
        }
    }
    if shards.is_some() && !editor.cx.host.works_at(SHARDED_SINCE).await {
        return Err(SqlError::not_supported(format!("{HASH_SHARDS} in a cluster with nodes of an older version"))
            .with_hint("Upgrade all nodes, and decommission those that are gone."));
    }
    Ok(shards)
}

fn count(text: &str) -> SqlResult<u32> {
    let Ok(count) = text.parse::<i64>() else {
        return Err(invalid(format!("invalid value for integer option \"{HASH_SHARDS}\": {text}")));
    };
    match u32::try_from(count) {
        Ok(count) if (SHARDS_MIN..=SHARDS_MAX).contains(&count) => Ok(count),
        _ => Err(invalid(format!("value {text} out of bounds for option \"{HASH_SHARDS}\""))
            .with_detail(format!("Valid values are between \"{SHARDS_MIN}\" and \"{SHARDS_MAX}\"."))),
    }
}

/// ALTER INDEX … SET and RESET. The number of shards is part of every key, and stays as it is.
pub fn check_alterable(settings: &[Setting]) -> SqlResult<()> {
    if settings.iter().any(|setting| setting.name.as_str() == HASH_SHARDS) {
        return Err(SqlError::not_supported("changing hash_shards of an index").with_hint("Create a new index."));
    }
    Ok(())
}

/// With what an index like this one is made.
pub fn of(index: &IndexDescriptor) -> Vec<Setting> {
    let setting = |shards: u32| {
        let value = Some(SettingValue::Number(shards.to_string()));
        Setting { namespace: None, name: Name::new(HASH_SHARDS, 0), value }
    };
    index.shards.map(setting).into_iter().collect()
}

/// 22023: a table does not have what is said of one of its indexes.
pub fn hint_for_table(error: SqlError, parameter: &str) -> SqlError {
    match parameter {
        HASH_SHARDS => error.with_hint("Say it of an index: PRIMARY KEY WITH (hash_shards = 8)."),
        _ => error,
    }
}
