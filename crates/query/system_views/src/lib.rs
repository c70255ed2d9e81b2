//! The relations of `pg_catalog` and `information_schema`. Their rows are computed from the catalog snapshot and from
//! PostgreSQL 15's initial data. The views of the server's own state, and the schema `cairn`, come from the [`ViewHost`].
//!
//! Introspection queries join many of them, so equality conditions on OIDs and names use the snapshot's indexes, and
//! constant rows are hashed once. A relation that is not implemented fails with 0A000, unless it could have no rows.

mod access;
mod address;
mod attribute;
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
mod lookup_lists;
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
mod sequence;
mod statistics;
mod text_search;
mod trigger;
mod updatable;
mod view;
mod visibility;

use catalog::builtin::{CAIRN, INFORMATION_SCHEMA, PG_CATALOG};
use catalog::virtual_relations;
use catalog::{ColumnId, RelationKind};
use env::BoxFuture;
use sqlstate::{SqlError, SqlResult};
use types::{Datum, Oid, Row};

use self::row::Selection;

pub use access::acl_array;
pub use address::{Address, class as address_class};
pub use context::{ViewHost, VirtualContext};
pub use description::{description, shared_description};
pub use fixed::{language_oids, tablespace_oids};
pub use identity::Identity;
pub use node_tree::NodeTree;
pub use publication::listed_columns_and_filter;
pub use rewrite::view_of_rule;
pub use updatable::{UPDATE_AND_DELETE, updatable_events};
pub use view::view_definition;

/// The rows of a virtual relation in which the given columns have the given values, which must be of the columns' types.
///
/// An array lists the values that a column may have. Rows with other values may be returned too.
pub fn rows<'a>(
    cx: &'a VirtualContext<'a>,
    table: Oid,
    selection: &'a [(ColumnId, Datum)],
) -> BoxFuture<'a, SqlResult<Vec<Row>>> {
    Box::pin(async move {
        if let Some(RelationKind::Sequence(descriptor)) = cx.catalog.table(table).map(|table| &table.kind) {
            // The scan's filter applies the equalities.
            return Ok(vec![sequence::row(cx, descriptor).await?]);
        }
        let relation = virtual_relations::by_oid(table)
            .ok_or_else(|| SqlError::new(sqlstate::INTERNAL_ERROR, format!("{table} is not a virtual relation")))?;
        if selection.iter().any(|(_, value)| value.is_null()) {
            return Ok(Vec::new());
        }
        let position = |id: &ColumnId| relation.table.columns.iter().position(|column| column.id == *id);
        let mut pairs: Vec<(usize, Datum)> =
            selection.iter().filter_map(|(id, datum)| Some((position(id)?, datum.clone()))).collect();
        let Some((position, values)) = lookup_lists::take_best(relation, &mut pairs) else {
            return matching(cx, &Selection { relation, pairs: &pairs }).await;
        };
        let mut rows = Vec::new();
        for value in values {
            pairs.insert(0, (position, value));
            rows.extend(matching(cx, &Selection { relation, pairs: &pairs }).await?);
            pairs.remove(0);
        }
        Ok(rows)
    })
}

/// True if a system catalog of this database is asked for an object of another one, which a lookup by OID would find.
fn asks_for_other_database(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> bool {
    let is_other = |oid: u32| cx.catalog.is_in_other_database(cx.database(), Oid(oid));
    let table = &selection.relation.table;
    // The OID of a large object may equal that of any other object.
    let has_large_objects = table.name.starts_with("pg_largeobject") || table.name == "pg_description";
    selection.relation.relkind == 'r'
        && table.schema == PG_CATALOG
        && !selection.relation.is_shared
        && !has_large_objects
        && selection.pairs.iter().any(|(_, value)| matches!(value, Datum::Oid(oid) if is_other(*oid)))
}

async fn matching(cx: &VirtualContext<'_>, selection: &Selection<'_>) -> SqlResult<Vec<Row>> {
    if asks_for_other_database(cx, selection) {
        return Ok(Vec::new());
    }
    let mut rows = match access::rows(cx, selection) {
        Some(rows) => rows,
        None => make(cx, selection).await?,
    };
    access::fill_acls(cx, selection.relation, &mut rows);
    visibility::restrict(cx, selection.relation, &mut rows);
    rows.retain(|row| selection.holds(row));
    Ok(rows)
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
