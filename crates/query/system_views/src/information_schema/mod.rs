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

use crate::VirtualContext;
use crate::selection::Selection;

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

pub(super) fn rows(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> SqlResult<Vec<Row>> {
    if let Some(rows) = roles::rows(cx, selection) {
        return Ok(rows);
    }
    let rows = match selection.relation.table.name.as_str() {
        "information_schema_catalog_name" => tables::catalog_name(cx, selection),
        "schemata" => tables::schemata(cx, selection),
        "tables" => tables::tables(cx, selection),
        "views" => tables::views(cx, selection)?,
        "sequences" => tables::sequences(cx, selection),
        "character_sets" => tables::character_sets(cx, selection),
        "collations" => tables::collations(cx, selection),
        "collation_character_set_applicability" => tables::collation_character_sets(cx, selection),
        "columns" => columns::columns(cx, selection),
        "column_udt_usage" => columns::column_types(cx, selection),
        "column_column_usage" => columns::generated_from(cx, selection),
        "domain_udt_usage" => user_types::domain_types(cx, selection),
        "data_type_privileges" => data_type_privileges::rows(cx, selection)?,
        "element_types" => element_types::rows(cx, selection),
        "table_constraints" => constraints::table_constraints(cx, selection),
        "key_column_usage" => constraints::key_columns(cx, selection),
        "constraint_column_usage" => constraints::used_columns(cx, selection),
        "constraint_table_usage" => constraints::used_tables(cx, selection),
        "referential_constraints" => constraints::references(cx, selection),
        "check_constraints" => constraints::checks(cx, selection),
        "routines" => routines::routines(cx, selection),
        "parameters" => routines::parameters(cx, selection),
        "triggers" => routines::triggers(cx, selection),
        "triggered_update_columns" => routines::triggered_columns(cx, selection),
        "domains" => user_types::domains(cx, selection),
        "domain_constraints" => user_types::domain_constraints(cx, selection),
        "column_domain_usage" => user_types::domain_columns(cx, selection),
        "user_defined_types" => user_types::user_defined_types(cx, selection),
        "attributes" => user_types::attributes(cx, selection),
        name if EMPTY.contains(&name) => Vec::new(),
        name => usage::rows(cx, selection)
            .ok_or_else(|| SqlError::not_supported(format!("relation \"information_schema.{name}\"")))?,
    };
    Ok(rows)
}
