//! The inputs of the views: the catalog as one role sees it from one database, and the server.

use std::sync::Arc;

use catalog::builtin::CAIRN;
use catalog::virtual_relations::VirtualRelation;
use catalog::{
    Catalog, ColumnDescriptor, DatabaseDescriptor, Deparser, RoutineDescriptor, SchemaDescriptor, SearchPath,
    SequenceDescriptor, ServerVersion, Table, TableDescriptor, TypeDescriptor, builtin, virtual_relations,
};
use env::BoxFuture;
use planner::statistics::TableStatistics;
use sqlstate::SqlResult;
use types::{Oid, Row};

use crate::selection::Selection;

/// The inputs from which the rows of virtual relations are computed.
#[derive(Clone, Copy)]
pub struct VirtualContext<'a> {
    pub catalog: &'a Catalog,
    pub path: &'a SearchPath,
    /// The current role.
    pub user: Oid,
    pub host: &'a dyn ViewHost,
}

impl<'a> VirtualContext<'a> {
    pub fn database(&self) -> Oid {
        self.path.database
    }

    /// True if the session's `server_version` is 18. That decides which rows a view has, but not its layout.
    pub(crate) fn is_version_18(&self) -> bool {
        self.path.version >= ServerVersion::V18
    }

    /// The identity of a column. At version 18, a partition has that of its partitioned table.
    pub(crate) fn identity_of(&self, table: &TableDescriptor, column: &ColumnDescriptor) -> Option<catalog::Identity> {
        if column.identity.is_some() || !self.is_version_18() {
            return column.identity;
        }
        self.catalog.with_inherited_identity(table, column)?.identity
    }

    /// The descriptor with the columns that the session sees in a relation.
    pub(crate) fn layout(&self, table: &'a Table) -> &'a Table {
        builtin::layout_in(self.path.version, table)
    }

    /// Version 18 also counts a constraint that is NOT VALID or NO INHERIT.
    pub(crate) fn shows_not_null(&self, table: &TableDescriptor, column: &ColumnDescriptor) -> bool {
        column.not_null || self.is_version_18() && table.stored_not_null(column).is_some()
    }

    /// The system relations of the session's version.
    pub(crate) fn system_relations(&self) -> impl Iterator<Item = &'a Table> + use<'a> {
        let (version, all): (_, &'a [VirtualRelation]) = (self.path.version, virtual_relations::all());
        all.iter().filter(move |relation| relation.since <= version).map(|relation| &relation.table)
    }

    pub(crate) fn database_descriptor(&self) -> Option<&'a DatabaseDescriptor> {
        self.catalog.database_by_oid(self.path.database).map(|database| &**database)
    }

    pub(crate) fn database_name(&self) -> &'a str {
        self.database_descriptor().map_or("", |database| &database.name)
    }

    pub fn schema_name(&self, oid: Oid) -> &'a str {
        self.catalog.schema_name(oid)
    }

    pub fn role_name(&self, oid: Oid) -> &'a str {
        self.catalog.role_by_oid(oid).map_or("", |role| &role.name)
    }

    /// `None` if the role has been dropped.
    pub fn name_of_role(&self, oid: Oid) -> Option<&'a str> {
        Some(&self.catalog.role_by_oid(oid)?.name)
    }

    pub fn name_of_database(&self, oid: Oid) -> Option<&'a str> {
        Some(&self.catalog.database_by_oid(oid)?.name)
    }

    /// The user relations of this database.
    pub fn own_relations(&self) -> Vec<&'a Table> {
        self.unshadowed(self.catalog.relations(self.database()))
    }

    pub(crate) fn relations_in(&self, schema: Oid) -> Vec<&'a Table> {
        let mut relations = self.catalog.relations_in(schema);
        relations.retain(|table| builtin::exists_in(self.path.version, table.oid));
        self.unshadowed(relations)
    }

    /// Keeps one relation for each name: the one to which the name resolves.
    pub(crate) fn unshadowed(&self, mut relations: Vec<&'a Table>) -> Vec<&'a Table> {
        relations.retain(|table| !self.catalog.is_shadowed(table));
        relations
    }

    /// The listed system relations, and the user relations of this database.
    pub(crate) fn all_relations(&self) -> impl Iterator<Item = &'a Table> {
        let (system, cx) = (self.system_relations(), *self);
        system.filter(move |table| cx.is_listed(table.schema)).chain(self.own_relations())
    }

    /// The member of [`VirtualContext::own_relations`] with this OID.
    pub(crate) fn own_relation(&self, oid: Oid) -> Option<&'a Table> {
        self.catalog.table(oid).filter(|table| table.database == self.database() && !self.catalog.is_shadowed(table))
    }

    /// The enums, domains and ranges of this database, including those of `information_schema`.
    pub(crate) fn types(&self) -> Vec<&'a Arc<TypeDescriptor>> {
        self.built_in_types().chain(self.catalog.user_types(self.database())).collect()
    }

    pub(crate) fn built_in_types(&self) -> impl Iterator<Item = &'a Arc<TypeDescriptor>> {
        builtin::descriptors().iter().filter_map(|descriptor| self.catalog.user_type(descriptor.oid()))
    }

    /// The routines of this database, including those of `information_schema`.
    pub(crate) fn routines(&self) -> Vec<&'a Arc<RoutineDescriptor>> {
        self.built_in_routines().chain(self.catalog.routines(self.database())).collect()
    }

    pub(crate) fn built_in_routines(&self) -> impl Iterator<Item = &'a Arc<RoutineDescriptor>> {
        builtin::descriptors().iter().filter_map(|descriptor| self.catalog.routine(descriptor.oid()))
    }

    /// True for a built-in schema and for one of this database.
    pub(crate) fn has_schema(&self, oid: Oid) -> bool {
        self.catalog
            .schema_by_oid(oid)
            .is_some_and(|schema| schema.database == self.database() || schema.database == Oid(0))
    }

    /// The schema of an extension that is created in this database.
    pub(crate) fn extension_schema(&self, extension: Option<&str>) -> Option<Oid> {
        self.catalog.extension(self.database(), extension?).map(|extension| extension.schema)
    }

    pub(crate) fn deparser(&self) -> Deparser<'a> {
        Deparser::new(self.catalog, self.path)
    }

    /// The listed schemas.
    pub(crate) fn schemas(&self) -> Vec<&'a SchemaDescriptor> {
        let all = self.catalog.schemas(self.database()).into_iter();
        all.filter(|schema| self.is_listed(schema.oid)).map(|schema| &**schema).collect()
    }

    /// Tools take every schema but PostgreSQL's own for the user's: they would dump `cairn`, drop it, or mistake `cairn.jobs`
    /// for their table `jobs`. It is therefore found by its name or OID, but listed only while it is on the search path.
    pub(crate) fn is_listed(&self, schema: Oid) -> bool {
        schema != CAIRN || self.path.schemas.contains(&CAIRN)
    }
}

/// The server on which the views are read.
pub trait ViewHost: Send + Sync {
    /// The statistics of a table that has been analysed.
    fn statistics(&self, table: &TableDescriptor) -> Option<Arc<TableStatistics>>;

    /// The current `last_value` and `is_called` of a sequence.
    fn sequence_state<'a>(&'a self, sequence: &'a SequenceDescriptor) -> BoxFuture<'a, SqlResult<(i64, bool)>>;

    /// The rows of a view of the server's own state, such as `pg_locks`. `None` for any other relation.
    fn server_rows<'a>(
        &'a self,
        cx: &'a VirtualContext<'a>,
        selection: &'a Selection<'a>,
    ) -> BoxFuture<'a, SqlResult<Option<Vec<Row>>>>;
}
