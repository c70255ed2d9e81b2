//! `information_schema`: the SQL standard's views of the catalog.
//!
//! These functions list every object. `visibility` then removes those on which the role has no privilege.

mod columns;
mod constraints;
mod data_type;
mod data_type_privileges;
mod element_types;
mod roles;
mod routine_list;
mod routines;
mod shared;
mod tables;
mod usage;
mod user_types;

use sqlstate::{SqlError, SqlResult};
use types::Row;

use super::row::Equal;
use crate::VirtualContext;

/// These list foreign data and transforms, which Cairn does not have.
const EMPTY: &[&str] = &[
    "_pg_foreign_data_wrappers",
    "_pg_foreign_servers",
    "_pg_foreign_table_columns",
    "_pg_foreign_tables",
    "_pg_user_mappings",
    "column_options",
    "foreign_data_wrapper_options",
    "foreign_data_wrappers",
    "foreign_server_options",
    "foreign_servers",
    "foreign_table_options",
    "foreign_tables",
    "transforms",
    "user_mapping_options",
    "user_mappings",
];

pub(super) fn rows(cx: &VirtualContext<'_>, equal: &Equal<'_>) -> SqlResult<Vec<Row>> {
    if let Some(rows) = roles::rows(cx, equal) {
        return Ok(rows);
    }
    let rows = match equal.relation.table.name.as_str() {
        "information_schema_catalog_name" => tables::catalog_name(cx, equal),
        "schemata" => tables::schemata(cx, equal),
        "tables" => tables::tables(cx, equal),
        "views" => tables::views(cx, equal)?,
        "sequences" => tables::sequences(cx, equal),
        "character_sets" => tables::character_sets(cx, equal),
        "collations" => tables::collations(cx, equal),
        "collation_character_set_applicability" => tables::collation_character_sets(cx, equal),
        "columns" => columns::columns(cx, equal),
        "column_udt_usage" => columns::column_types(cx, equal),
        "column_column_usage" => columns::generated_from(cx, equal),
        "domain_udt_usage" => user_types::domain_types(cx, equal),
        "data_type_privileges" => data_type_privileges::rows(cx, equal)?,
        "element_types" => element_types::rows(cx, equal),
        "table_constraints" => constraints::table_constraints(cx, equal),
        "key_column_usage" => constraints::key_columns(cx, equal),
        "constraint_column_usage" => constraints::used_columns(cx, equal),
        "constraint_table_usage" => constraints::used_tables(cx, equal),
        "referential_constraints" => constraints::references(cx, equal),
        "check_constraints" => constraints::checks(cx, equal),
        "routines" => routines::routines(cx, equal),
        "parameters" => routines::parameters(cx, equal),
        "triggers" => routines::triggers(cx, equal),
        "triggered_update_columns" => routines::triggered_columns(cx, equal),
        "domains" => user_types::domains(cx, equal),
        "domain_constraints" => user_types::domain_constraints(cx, equal),
        "column_domain_usage" => user_types::domain_columns(cx, equal),
        "user_defined_types" => user_types::user_defined_types(cx, equal),
        "attributes" => user_types::attributes(cx, equal),
        name if EMPTY.contains(&name) => Vec::new(),
        name => usage::rows(cx, equal)
            .ok_or_else(|| SqlError::not_supported(format!("relation \"information_schema.{name}\"")))?,
    };
    Ok(rows)
}
