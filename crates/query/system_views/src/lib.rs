//! The relations of `pg_catalog` and `information_schema`. Their rows are computed from the catalog snapshot and from
//! PostgreSQL 15's initial data. The views of the server's own state, and the schema `cairn`, come from the [`ViewHost`].
//!
//! Introspection queries join many of them, so each generates only the rows and columns of its [`Selection`].
//! A relation that is not implemented fails with 0A000, unless it could have no rows.

mod access;
mod address;
mod attribute;
mod candidates;
mod class;
mod collation;
mod constraint;
mod context;
mod database;
mod depend;
mod description;
mod extended_statistics;
mod fixed;
mod identity;
mod index;
mod information_schema;
mod node_tree;
mod operator;
mod partition;
mod pg_type;
mod plpgsql;
mod publication;
mod rewrite;
mod role;
mod routine;
pub mod row;
mod selection;
mod sequence;
mod statistics;
mod text_search;
mod trigger;
mod updatable;
mod view;
mod visibility;

use catalog::RelationKind;
use catalog::builtin::{CAIRN, INFORMATION_SCHEMA, PG_CATALOG};
use catalog::virtual_relations::{self, VirtualRelation};
use env::BoxFuture;
use planner::plan::view_request::ViewRequest;
use sqlstate::{SqlError, SqlResult};
use types::{Oid, Row};

use self::visibility::Viewer;

pub use access::{acl_array, acl_array_in};
pub use address::{Address, class as address_class};
pub use context::{ViewHost, VirtualContext};
pub use description::{description, shared_description};
pub use fixed::{language_oids, tablespace_oids};
pub use identity::Identity;
pub use node_tree::NodeTree;
pub use publication::listed_columns_and_filter;
pub use rewrite::view_of_rule;
pub use selection::Selection;
pub use updatable::{UPDATE_AND_DELETE, updatable_events};
pub use view::view_definition;

/// The rows of a virtual relation. They may include rows that the request excludes.
pub fn rows<'a>(
    cx: &'a VirtualContext<'a>,
    table: Oid,
    request: &'a ViewRequest,
) -> BoxFuture<'a, SqlResult<Vec<Row>>> {
    Box::pin(async move {
        if let Some(RelationKind::Sequence(descriptor)) = cx.catalog.table(table).map(|table| &table.kind) {
            return Ok(vec![sequence::row(cx, descriptor).await?]);
        }
        let relation = virtual_relations::by_oid(table)
            .ok_or_else(|| SqlError::new(sqlstate::INTERNAL_ERROR, format!("{table} is not a virtual relation")))?;
        let mut selection = Selection::new(relation, request, cx.path);
        if lists_only_own_database(relation) {
            // A lookup by OID would find these.
            selection.exclude_oids(|oid| cx.catalog.is_in_other_database(cx.database(), oid));
        }
        if selection.is_empty() {
            return Ok(Vec::new());
        }
        access::use_acl_inputs(&mut selection);
        let viewer = Viewer::of(cx, relation);
        if viewer.is_some() {
            selection.use_all_columns();
        }
        let mut rows = match access::rows(cx, &selection) {
            Some(rows) => rows,
            None => make(cx, &selection).await?,
        };
        access::fill_acls(cx, &selection, &mut rows);
        if let Some(viewer) = viewer {
            viewer.restrict(&mut rows);
        }
        rows.retain(|row| selection.holds(row));
        Ok(rows)
    })
}

/// True for a system catalog in which every OID is that of a built-in object, a shared one, or one of its own database.
fn lists_only_own_database(relation: &VirtualRelation) -> bool {
    let table = &relation.table;
    // The OID of a large object may equal that of any other object.
    let has_large_objects = table.name.starts_with("pg_largeobject") || table.name == "pg_description";
    relation.relkind == 'r' && table.schema == PG_CATALOG && !relation.is_shared && !has_large_objects
}

async fn make(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> SqlResult<Vec<Row>> {
    let table = &selection.relation.table;
    if table.schema == CAIRN {
        let rows = cx.host.server_rows(cx, selection).await?;
        return rows.ok_or_else(|| SqlError::not_supported(format!("relation \"cairn.{}\"", table.name)));
    }
    if table.schema == INFORMATION_SCHEMA {
        return information_schema::rows(cx, selection);
    }
    let rows = match table.name.as_str() {
        "pg_class" => class::rows(cx, selection),
        "pg_attribute" => attribute::rows(cx, selection),
        "pg_attrdef" => attribute::defaults(cx, selection),
        "pg_index" => index::rows(cx, selection),
        "pg_constraint" => constraint::rows(cx, selection),
        "pg_namespace" => class::namespaces(cx, selection),
        "pg_sequence" => class::sequences(cx, selection),
        "pg_type" => pg_type::rows(cx, selection),
        "pg_enum" => pg_type::enums(cx, selection),
        "pg_range" => pg_type::ranges(cx, selection),
        "pg_proc" => routine::rows(cx, selection),
        "pg_aggregate" => routine::aggregates(cx, selection),
        "pg_operator" => operator::operators(cx, selection),
        "pg_cast" => operator::casts(cx, selection),
        "pg_am" => [fixed::rows("pg_am", selection)?, operator::added_methods(cx, selection)].concat(),
        "pg_opclass" => operator::classes(cx, selection),
        "pg_opfamily" => operator::families(cx, selection),
        "pg_collation" => collation::rows(cx, selection),
        "pg_trigger" => trigger::rows(cx, selection),
        "pg_ts_config" => text_search::configurations(cx, selection),
        "pg_ts_config_map" => text_search::mappings(cx, selection),
        "pg_ts_dict" => text_search::dictionaries(cx, selection),
        "pg_ts_parser" => text_search::parsers(selection),
        "pg_ts_template" => text_search::templates(cx, selection),
        "pg_partitioned_table" => partition::partitioned_tables(cx, selection),
        "pg_inherits" => partition::inherits(cx, selection),
        "pg_matviews" => view::materialized_views(cx, selection)?,
        "pg_depend" => depend::rows(cx, selection),
        "pg_rewrite" => rewrite::rows(cx, selection),
        "pg_description" => description::rows(cx, selection),
        "pg_shdescription" => description::shared_rows(cx, selection),
        "pg_database" => database::rows(cx, selection),
        "pg_extension" => database::extensions(cx, selection),
        "pg_event_trigger" => trigger::event_triggers(cx, selection),
        "pg_authid" => role::authid(cx, selection),
        "pg_roles" => role::roles(cx, selection),
        "pg_user" => role::users(cx, selection),
        "pg_shadow" => role::shadow(cx, selection),
        "pg_group" => role::groups(cx, selection),
        "pg_auth_members" => role::members(cx, selection),
        "pg_db_role_setting" => role::settings(cx, selection),
        "pg_tables" => view::tables(cx, selection),
        "pg_views" => view::views(cx, selection)?,
        "pg_policies" => access::policy_texts(cx, selection)?,
        "pg_indexes" => view::indexes(cx, selection),
        "pg_sequences" => return view::sequences(cx, selection).await,
        "pg_statistic_ext" => extended_statistics::objects(cx, selection),
        "pg_stats_ext" => extended_statistics::groups(cx, selection),
        "pg_stats_ext_exprs" => extended_statistics::expressions(cx, selection),
        "pg_stats" => statistics::rows(cx, selection),
        "pg_publication" | "pg_publication_rel" | "pg_publication_namespace" | "pg_publication_tables" => {
            publication::rows(cx, selection)
        }
        name => return cx.host.server_rows(cx, selection).await?.map_or_else(|| fixed::rows(name, selection), Ok),
    };
    Ok(rows)
}
