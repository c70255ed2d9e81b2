//! Refuses values of settings that would change PostgreSQL's behaviour and that Cairn does not implement.
//!
//! Settings that are not named here either work, or cannot change a result: they tune PostgreSQL's planner, memory,
//! storage and logging, or concern features that Cairn lacks altogether.

use catalog::locale::Locale;
use sqlstate::{SqlError, SqlResult};

use crate::check::invalid;
use crate::definition::Definition;
use crate::value::Value;

pub fn check(definition: &Definition, value: &Value) -> SqlResult<()> {
    let text = value.setting();
    let is_supported = match definition.name {
        "allow_in_place_tablespaces"
        | "allow_system_table_mods"
        | "composite_type_mismatch"
        | "createrole_self_grant"
        | "default_with_oids"
        | "exit_on_error"
        | "extension_control_path"
        | "extension_destdir"
        | "icu_validation_level"
        | "ignore_checksum_failure"
        | "local_preload_libraries"
        | "pg_stat_statements.track_planning"
        | "post_auth_delay"
        | "scram_iterations"
        | "session_preload_libraries"
        | "standard_conforming_strings"
        | "timezone_abbreviations"
        | "transform_null_equals"
        | "xmloption"
        | "zero_damaged_pages" => text == definition.boot,
        "backslash_quote" => text != "off",
        "pg_stat_statements.track" => text != "all",
        "seed" => false,
        // Messages are English. The other categories fail where a result depends on them.
        "lc_messages" | "lc_monetary" | "lc_numeric" | "lc_time" => match Locale::parse(&text) {
            Some(Locale::Regional) if definition.name == "lc_messages" => text.starts_with("en_"),
            Some(_) => true,
            None => return Err(invalid(definition, &text)),
        },
        "default_table_access_method" if text != definition.boot => {
            return Err(
                invalid(definition, &text).with_detail(format!("Table access method \"{text}\" does not exist."))
            );
        }
        "default_tablespace" if !matches!(text.as_str(), "" | "pg_default") => {
            return Err(invalid(definition, &text).with_detail(format!("Tablespace \"{text}\" does not exist.")));
        }
        _ => true,
    };
    if is_supported { Ok(()) } else { Err(SqlError::not_supported(format!("{} = '{text}'", definition.name))) }
}
