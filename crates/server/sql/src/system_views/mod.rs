//! The relations of `pg_catalog`, `information_schema` and `cairn`. Their rows are computed from the catalog snapshot, from
//! PostgreSQL 15's initial data, and from the state of the node.
//!
//! Introspection queries join many of them, so equality conditions on OIDs and names use the snapshot's indexes, and
//! constant rows are hashed once. A relation that is not implemented fails with 0A000, unless it could have no rows.

mod access;
mod attribute;
mod cairn;
mod class;
mod collation;
mod constraint;
mod database;
mod depend;
mod description;
mod fixed;
mod index;
mod information_schema;
mod locks;
mod monitoring;
mod node_tree;
mod operator;
mod partition;
mod plpgsql;
mod progress;
pub(crate) mod replication;
mod rewrite;
mod role;
mod routine;
mod row;
mod sequence;
mod sessions;
mod stat;
mod statements;
mod statistics;
mod subscription;
mod text_search;
mod trigger;
mod types;
mod updatable;
mod usage;
mod view;
mod visibility;

use std::sync::Arc;

use catalog::builtin::{self, CAIRN, INFORMATION_SCHEMA};
use catalog::virtual_relations;
use catalog::{
    Catalog, ColumnId, DatabaseDescriptor, Deparser, RelationKind, RoutineDescriptor, SchemaDescriptor, SearchPath,
    SqlError, SqlResult, Table, TypeDescriptor,
};
use expr::{Datum, Oid, Row};

use self::row::Equal;
use crate::services::providers::{SequenceView, Views};

pub(crate) use access::acl_array;
pub(crate) use database::extension_files;
pub(crate) use depend::Address;
pub(crate) use description::{description, shared_description};
pub(crate) use fixed::{language_oids, tablespace_oids};
pub(crate) use node_tree::NodeTree;
pub(crate) use rewrite::view_of_rule;
pub(crate) use stat::all_settings;
pub(crate) use statements::pg_stat_statements;
pub(crate) use updatable::{UPDATE_AND_DELETE, updatable_events};
pub(crate) use view::view_definition;

/// The inputs from which the rows of virtual relations are computed.
#[derive(Clone, Copy)]
pub struct VirtualContext<'a> {
    pub catalog: &'a Catalog,
    pub path: &'a SearchPath,
    /// The current role.
    pub user: Oid,
    pub views: &'a Views,
    /// `None` without a running server.
    pub sequences: Option<&'a dyn SequenceView>,
    /// `Session::id`.
    pub session: u32,
}

impl<'a> VirtualContext<'a> {
    fn database(&self) -> Oid {
        self.path.database
    }

    fn database_descriptor(&self) -> Option<&'a DatabaseDescriptor> {
        self.catalog.database_by_oid(self.path.database).map(|database| &**database)
    }

    fn database_name(&self) -> &'a str {
        self.database_descriptor().map_or("", |database| &database.name)
    }

    fn schema_name(&self, oid: Oid) -> &'a str {
        self.catalog.schema_name(oid)
    }

    fn role_name(&self, oid: Oid) -> &'a str {
        self.catalog.role_by_oid(oid).map_or("", |role| &role.name)
    }

    /// `None` if the role has been dropped.
    fn name_of_role(&self, oid: Oid) -> Option<&'a str> {
        Some(&self.catalog.role_by_oid(oid)?.name)
    }

    fn name_of_database(&self, oid: Oid) -> Option<&'a str> {
        Some(&self.catalog.database_by_oid(oid)?.name)
    }

    /// The user relations of this database.
    fn own_relations(&self) -> Vec<&'a Table> {
        self.catalog.relations(self.database())
    }

    /// The listed system relations, and the user relations of this database.
    fn all_relations(&self) -> impl Iterator<Item = &'a Table> {
        let (system, path) = (virtual_relations::all().iter().map(|relation| &relation.table), self.path);
        system.filter(move |table| is_listed(path, table.schema)).chain(self.own_relations())
    }

    /// The user relations of this database, or only the one with `oid`.
    fn relations_with(&self, oid: Option<Oid>) -> Vec<&'a Table> {
        let Some(oid) = oid else { return self.own_relations() };
        self.catalog.table(oid).filter(|table| table.database == self.database()).into_iter().collect()
    }

    /// All relations, or only those in a schema or with a name.
    fn relations_named(&self, schema: Option<&str>, name: Option<&str>) -> Vec<&'a Table> {
        let named = |name| self.catalog.schema(self.database(), name).filter(|found| found.name == name);
        let schemas = match schema {
            Some(name) => named(name).map(|found| &**found).into_iter().collect(),
            None => self.schemas(),
        };
        let schemas = schemas.into_iter();
        match (schema, name) {
            (_, Some(name)) => {
                schemas.filter_map(|schema| self.catalog.table(self.catalog.name_in(schema.oid, name)?.oid())).collect()
            }
            (Some(_), None) => schemas.flat_map(|schema| self.catalog.relations_in(schema.oid)).collect(),
            (None, None) => self.all_relations().collect(),
        }
    }

    /// The enums, domains and ranges of this database, including those of `information_schema`.
    fn types(&self) -> Vec<&'a Arc<TypeDescriptor>> {
        let built_in = builtin::descriptors().iter().filter_map(|descriptor| self.catalog.user_type(descriptor.oid()));
        built_in.chain(self.catalog.user_types(self.database())).collect()
    }

    /// The routines of this database, including those of `information_schema`.
    fn routines(&self) -> Vec<&'a Arc<RoutineDescriptor>> {
        let built_in = builtin::descriptors().iter().filter_map(|descriptor| self.catalog.routine(descriptor.oid()));
        built_in.chain(self.catalog.routines(self.database())).collect()
    }

    /// True for a built-in schema and for one of this database.
    fn has_schema(&self, oid: Oid) -> bool {
        self.catalog
            .schema_by_oid(oid)
            .is_some_and(|schema| schema.database == self.database() || schema.database == Oid(0))
    }

    /// The schema of an extension that is created in this database.
    fn extension_schema(&self, extension: Option<&str>) -> Option<Oid> {
        self.catalog.extension(self.database(), extension?).map(|extension| extension.schema)
    }

    fn deparser(&self) -> Deparser<'a> {
        Deparser::new(self.catalog, self.path)
    }

    /// The listed schemas.
    fn schemas(&self) -> Vec<&'a SchemaDescriptor> {
        let all = self.catalog.schemas(self.database()).into_iter();
        all.filter(|schema| is_listed(self.path, schema.oid)).map(|schema| &**schema).collect()
    }
}

/// Tools take every schema but PostgreSQL's own for the user's: they would dump `cairn`, drop it, or mistake `cairn.jobs`
/// for their table `jobs`. It is therefore found by its name or OID, but listed only while it is on the search path.
fn is_listed(path: &SearchPath, schema: Oid) -> bool {
    schema != CAIRN || path.schemas.contains(&CAIRN)
}

/// The rows of a virtual relation in which the given columns have the given values, which must be of the columns' types.
pub async fn rows(cx: &VirtualContext<'_>, table: Oid, equal: &[(ColumnId, Datum)]) -> SqlResult<Vec<Row>> {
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
    let pairs: Vec<(usize, Datum)> =
        equal.iter().filter_map(|(id, datum)| Some((position(id)?, datum.clone()))).collect();
    let equal = Equal { relation, pairs: &pairs };
    let mut rows = match access::rows(cx, &equal) {
        Some(rows) => rows,
        None => make(cx, &equal).await?,
    };
    access::fill_acls(cx, relation, &mut rows);
    visibility::restrict(cx, relation, &mut rows);
    if !pairs.is_empty() {
        rows.retain(|row| equal.holds(row));
    }
    Ok(rows)
}

async fn make(cx: &VirtualContext<'_>, equal: &Equal<'_>) -> SqlResult<Vec<Row>> {
    let table = &equal.relation.table;
    if table.schema == CAIRN {
        return cairn::rows(cx, equal).await;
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
        "pg_type" => types::rows(cx, equal),
        "pg_enum" => types::enums(cx, equal),
        "pg_range" => types::ranges(cx, equal),
        "pg_proc" => routine::rows(cx, equal),
        "pg_aggregate" => routine::aggregates(cx, equal),
        "pg_operator" => operator::operators(cx, equal),
        "pg_cast" => operator::casts(cx, equal),
        "pg_opclass" => operator::classes(cx, equal),
        "pg_opfamily" => operator::families(cx, equal),
        "pg_collation" => collation::rows(cx, equal),
        "pg_trigger" => trigger::rows(cx, equal),
        "pg_ts_config" => text_search::configurations(equal),
        "pg_ts_config_map" => text_search::mappings(equal),
        "pg_ts_dict" => text_search::dictionaries(equal),
        "pg_ts_parser" => text_search::parsers(equal),
        "pg_ts_template" => text_search::templates(equal),
        "pg_partitioned_table" => partition::partitioned_tables(cx, equal),
        "pg_inherits" => partition::inherits(cx, equal),
        "pg_matviews" => view::materialized_views(cx, equal),
        "pg_depend" => depend::rows(cx, equal),
        "pg_rewrite" => rewrite::rows(cx, equal),
        "pg_description" => description::rows(cx, equal),
        "pg_shdescription" => description::shared_rows(cx, equal),
        "pg_database" => database::rows(cx, equal),
        "pg_extension" => database::extensions(cx, equal),
        "pg_available_extensions" => database::available_extensions(cx, equal),
        "pg_available_extension_versions" => database::extension_versions(cx, equal),
        "pg_authid" => role::authid(cx, equal),
        "pg_roles" => role::roles(cx, equal),
        "pg_user" => role::users(cx, equal),
        "pg_shadow" => role::shadow(cx, equal),
        "pg_group" => role::groups(cx, equal),
        "pg_auth_members" => role::members(cx, equal),
        "pg_db_role_setting" => role::settings(cx, equal),
        "pg_tables" => view::tables(cx, equal),
        "pg_views" => view::views(cx, equal),
        "pg_indexes" => view::indexes(cx, equal),
        "pg_sequences" => return view::sequences(cx, equal).await,
        "pg_stat_database" | "pg_stat_database_conflicts" => monitoring::databases(cx, equal).await,
        "pg_stat_archiver" | "pg_stat_bgwriter" | "pg_stat_wal" => monitoring::server(equal),
        "pg_stat_gssapi" => sessions::gssapi(cx, equal).await,
        "pg_stats" => statistics::rows(cx, equal),
        "pg_stat_activity" => return sessions::activity(cx, equal).await,
        "pg_stat_statements" => pg_stat_statements(cx.views, &cx.catalog.principal(cx.database(), cx.user), true).await,
        "pg_stat_statements_info" => statements::info(cx, equal).await,
        "pg_settings" => stat::all_settings(cx.views, cx.session),
        "pg_locks" => return locks::pg_locks(cx, equal).await,
        "pg_subscription" | "pg_subscription_rel" | "pg_stat_subscription" | "pg_stat_subscription_stats" => {
            return subscription::rows(cx, equal).await;
        }
        "pg_publication"
        | "pg_publication_rel"
        | "pg_publication_namespace"
        | "pg_publication_tables"
        | "pg_replication_slots"
        | "pg_stat_replication" => return replication::rows(cx, equal).await,
        "pg_stat_progress_copy" => progress::copy(cx, equal).await,
        "pg_stat_progress_create_index" => progress::create_index(cx, equal).await,
        "pg_prepared_statements" => stat::prepared(cx, equal),
        "pg_cursors" => stat::cursors(cx, equal),
        name => return usage::relations(cx, equal).await.map_or_else(|| fixed::rows(name, equal), Ok),
    };
    Ok(rows)
}
#[cfg(test)]
mod tests;
