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

use self::row::Equal;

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
    equal: &'a [(ColumnId, Datum)],
) -> BoxFuture<'a, SqlResult<Vec<Row>>> {
    Box::pin(async move {
        if let Some(RelationKind::Sequence(descriptor)) = cx.catalog.table(table).map(|table| &table.kind) {
            // The scan's filter applies the equalities.
            return Ok(vec![sequence::row(cx, descriptor).await?]);
        }
        let relation = virtual_relations::by_oid(table)
            .ok_or_else(|| SqlError::new(sqlstate::INTERNAL_ERROR, format!("{table} is not a virtual relation")))?;
        if equal.iter().any(|(_, value)| value.is_null()) {
            return Ok(Vec::new());
        }
        let position = |id: &ColumnId| relation.table.columns.iter().position(|column| column.id == *id);
        let mut pairs: Vec<(usize, Datum)> =
            equal.iter().filter_map(|(id, datum)| Some((position(id)?, datum.clone()))).collect();
        let Some((position, values)) = lookup_lists::take_best(relation, &mut pairs) else {
            return matching(cx, &Equal { relation, pairs: &pairs }).await;
        };
        let mut rows = Vec::new();
        for value in values {
            pairs.insert(0, (position, value));
            rows.extend(matching(cx, &Equal { relation, pairs: &pairs }).await?);
            pairs.remove(0);
        }
        Ok(rows)
    })
}

/// True if a system catalog of this database is asked for an object of another one, which a lookup by OID would find.
fn asks_for_other_database(cx: &VirtualContext<'_>, equal: &Equal<'_>) -> bool {
    let is_other = |oid: u32| cx.catalog.is_in_other_database(cx.database(), Oid(oid));
    let table = &equal.relation.table;
    // The OID of a large object may equal that of any other object.
    let has_large_objects = table.name.starts_with("pg_largeobject") || table.name == "pg_description";
    equal.relation.relkind == 'r'
        && table.schema == PG_CATALOG
        && !equal.relation.is_shared
        && !has_large_objects
        && equal.pairs.iter().any(|(_, value)| matches!(value, Datum::Oid(oid) if is_other(*oid)))
}

async fn matching(cx: &VirtualContext<'_>, equal: &Equal<'_>) -> SqlResult<Vec<Row>> {
    if asks_for_other_database(cx, equal) {
        return Ok(Vec::new());
    }
    let mut rows = match access::rows(cx, equal) {
        Some(rows) => rows,
        None => make(cx, equal).await?,
    };
    access::fill_acls(cx, equal.relation, &mut rows);
    visibility::restrict(cx, equal.relation, &mut rows);
    rows.retain(|row| equal.holds(row));
    Ok(rows)
}

async fn make(cx: &VirtualContext<'_>, equal: &Equal<'_>) -> SqlResult<Vec<Row>> {
    let table = &equal.relation.table;
    if table.schema == CAIRN {
        let rows = cx.host.server_rows(cx, equal).await?;
        return rows.ok_or_else(|| SqlError::not_supported(format!("relation \"cairn.{}\"", table.name)));
    }
    if table.schema == INFORMATION_SCHEMA {
        return information_schema::rows(cx, equal);
    }
    let rows = match table.name.as_str() {
        "pg_class" => class::rows(cx, equal),
        "pg_attribute" => attribute::rows(cx, equal),
        "pg_attrdef" => attribute::defaults(cx, equal),
        "pg_index" => index::rows(cx, equal),
        "pg_constraint" => constraint::rows(cx, equal),
        "pg_namespace" => class::namespaces(cx, equal),
        "pg_sequence" => class::sequences(cx, equal),
        "pg_type" => pg_type::rows(cx, equal),
        "pg_enum" => pg_type::enums(cx, equal),
        "pg_range" => pg_type::ranges(cx, equal),
        "pg_proc" => routine::rows(cx, equal),
        "pg_aggregate" => routine::aggregates(cx, equal),
        "pg_operator" => operator::operators(cx, equal),
        "pg_cast" => operator::casts(cx, equal),
        "pg_am" => [fixed::rows("pg_am", equal)?, operator::added_methods(cx, equal)].concat(),
        "pg_opclass" => operator::classes(cx, equal),
        "pg_opfamily" => operator::families(cx, equal),
        "pg_collation" => collation::rows(cx, equal),
        "pg_trigger" => trigger::rows(cx, equal),
        "pg_ts_config" => text_search::configurations(cx, equal),
        "pg_ts_config_map" => text_search::mappings(cx, equal),
        "pg_ts_dict" => text_search::dictionaries(cx, equal),
        "pg_ts_parser" => text_search::parsers(equal),
        "pg_ts_template" => text_search::templates(cx, equal),
        "pg_partitioned_table" => partition::partitioned_tables(cx, equal),
        "pg_inherits" => partition::inherits(cx, equal),
        "pg_matviews" => view::materialized_views(cx, equal)?,
        "pg_depend" => depend::rows(cx, equal),
        "pg_rewrite" => rewrite::rows(cx, equal),
        "pg_description" => description::rows(cx, equal),
        "pg_shdescription" => description::shared_rows(cx, equal),
        "pg_database" => database::rows(cx, equal),
        "pg_extension" => database::extensions(cx, equal),
        "pg_event_trigger" => trigger::event_triggers(cx, equal),
        "pg_authid" => role::authid(cx, equal),
        "pg_roles" => role::roles(cx, equal),
        "pg_user" => role::users(cx, equal),
        "pg_shadow" => role::shadow(cx, equal),
        "pg_group" => role::groups(cx, equal),
        "pg_auth_members" => role::members(cx, equal),
        "pg_db_role_setting" => role::settings(cx, equal),
        "pg_tables" => view::tables(cx, equal),
        "pg_views" => view::views(cx, equal)?,
        "pg_policies" => access::policy_texts(cx, equal)?,
        "pg_indexes" => view::indexes(cx, equal),
        "pg_sequences" => return view::sequences(cx, equal).await,
        "pg_statistic_ext" => extended_statistics::objects(cx, equal),
        "pg_stats_ext" => extended_statistics::groups(cx, equal),
        "pg_stats_ext_exprs" => extended_statistics::expressions(cx, equal),
        "pg_stats" => statistics::rows(cx, equal),
        "pg_publication" | "pg_publication_rel" | "pg_publication_namespace" | "pg_publication_tables" => {
            publication::rows(cx, equal)
        }
        name => return cx.host.server_rows(cx, equal).await?.map_or_else(|| fixed::rows(name, equal), Ok),
    };
    Ok(rows)
}
