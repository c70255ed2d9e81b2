//! Lookups by name and by OID.

use std::sync::Arc;

use keyspace::IndexId;
use types::{Collation, Oid, SqlType, UserTypeId, UserTypeKind};

use super::search_path::TEMPORARY_ALIAS;
use super::{BUILT_IN, Catalog, SearchPath};
use crate::builtin;
use crate::descriptor::*;
use crate::quote::quote_ident;

/// What a name in the namespace of relations stands for.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Named {
    Relation(Oid),
    Index { oid: Oid, table: Oid, index: IndexId },
}

impl Named {
    pub fn oid(self) -> Oid {
        match self {
            Named::Relation(oid) | Named::Index { oid, .. } => oid,
        }
    }
}

impl Catalog {
    // ---- databases and schemas ----

    pub fn database(&self, name: &str) -> Option<&Arc<DatabaseDescriptor>> {
        self.find_named(NameClass::Database, Oid(0), name)
    }

    pub fn database_by_oid(&self, oid: Oid) -> Option<&Arc<DatabaseDescriptor>> {
        self.find(oid)
    }

    /// Sorted by name.
    pub fn databases(&self) -> Vec<&Arc<DatabaseDescriptor>> {
        self.find_children(NameClass::Database, Oid(0))
    }

    /// Every database has `pg_catalog`, `information_schema` and `cairn`. `pg_temp` is the session's temporary schema.
    pub fn schema(&self, database: Oid, name: &str) -> Option<&Arc<SchemaDescriptor>> {
        if name == TEMPORARY_ALIAS {
            return self.find(self.temporary_schema()?);
        }
        let built_in = || builtin::schemas().iter().find(|schema| schema.name == name);
        self.find_named(NameClass::Schema, database, name).or_else(built_in)
    }

    pub fn schema_by_oid(&self, oid: Oid) -> Option<&Arc<SchemaDescriptor>> {
        builtin::schemas().iter().find(|schema| schema.oid == oid).or_else(|| self.find(oid))
    }

    /// Empty if the schema does not exist.
    pub fn schema_name(&self, oid: Oid) -> &str {
        self.schema_by_oid(oid).map_or("", |schema| &schema.name)
    }

    /// `schema.name`, quoted where necessary. The session's temporary schema is written as `pg_temp`.
    pub fn qualified_name(&self, schema: Oid, name: &str) -> String {
        let schema = if self.temporary_schema() == Some(schema) { TEMPORARY_ALIAS } else { self.schema_name(schema) };
        format!("{}.{}", quote_ident(schema), quote_ident(name))
    }

    /// The user schemas sorted by name, then the built-in ones.
    pub fn schemas(&self, database: Oid) -> Vec<&Arc<SchemaDescriptor>> {
        let mut schemas = self.find_children(NameClass::Schema, database);
        schemas.extend(builtin::schemas());
        schemas
    }

    /// The schemas to search for a name with the qualifier `schema`. Nothing is found in a schema without USAGE.
    pub(super) fn searched(&self, path: &SearchPath, schema: Option<&str>) -> Vec<Oid> {
        match schema {
            Some(name) => {
                let named = self.schema(path.database, name).map(|schema| schema.oid);
                named.filter(|_| self.check_schema_usage(path, schema).is_ok()).into_iter().collect()
            }
            None => path.schemas.clone(),
        }
    }

    // ---- relations ----

    pub fn table(&self, oid: Oid) -> Option<&Table> {
        self.find(oid).or_else(|| builtin::relation(oid))
    }

    /// A relation by its name. `schema` is the qualifier as written.
    pub fn resolve_relation(&self, path: &SearchPath, schema: Option<&str>, name: &str) -> Option<&Table> {
        match self.resolve_name(path, schema, name)? {
            Named::Relation(oid) => self.table(oid),
            Named::Index { .. } => None,
        }
    }

    /// A relation or index by its name.
    pub fn resolve_name(&self, path: &SearchPath, schema: Option<&str>, name: &str) -> Option<Named> {
        let found = self.searched(path, schema).into_iter().find_map(|schema| self.name_on(path, schema, name));
        found.filter(|found| self.is_found_by_old_name(path, found.oid()))
    }

    /// False if the object has moved since the snapshot, to a schema in which the path's role could not find it.
    pub(super) fn is_found_by_old_name(&self, path: &SearchPath, object: Oid) -> bool {
        self.later.moved.is_empty()
            || path.role.is_none_or(|role| self.principal(path.database, role).may_use_new_schema_of(object))
    }

    /// Like [`Catalog::name_in`], without the system relations of later server versions.
    fn name_on(&self, path: &SearchPath, schema: Oid, name: &str) -> Option<Named> {
        self.name_in(schema, name).filter(|found| builtin::exists_in(path.version, found.oid()))
    }

    pub fn name_in(&self, schema: Oid, name: &str) -> Option<Named> {
        if let Some(table) = builtin::relation_named(schema, name).or_else(|| self.extension_view(schema, name)) {
            return Some(Named::Relation(table.oid));
        }
        let oid = *self.named(NameClass::Relation, schema, name).last()?;
        if self.find::<TableDescriptor>(oid).is_some() {
            return Some(Named::Relation(oid));
        }
        self.index(oid).map(|(table, index)| Named::Index { oid, table: table.oid, index: index.id })
    }

    /// The views of an extension are in `pg_catalog`, and are also found in the schema in which it was created.
    fn extension_view(&self, schema: Oid, name: &str) -> Option<&'static Table> {
        let extension = builtin::extension_of_view(name)?;
        let created_in = self.extension(self.schema_by_oid(schema)?.database, extension)?.schema;
        builtin::relation_named(builtin::PG_CATALOG, name).filter(|_| created_in == schema)
    }

    /// True if the unqualified name finds the relation in this schema (`pg_table_is_visible`).
    pub fn is_visible(&self, path: &SearchPath, schema: Oid, name: &str) -> bool {
        path.schemas.iter().find(|schema| self.name_on(path, **schema, name).is_some()) == Some(&schema)
    }

    /// The quoted name of a relation or index, with its schema unless the search path finds it.
    pub fn relation_name(&self, path: &SearchPath, schema: Oid, name: &str) -> String {
        if self.is_visible(path, schema, name) { quote_ident(name) } else { self.qualified_name(schema, name) }
    }

    /// The relations of a schema, sorted by name.
    pub fn relations_in(&self, schema: Oid) -> Vec<&Table> {
        if builtin::is_builtin_schema(schema) {
            return builtin::relations_in(schema);
        }
        self.find_children(NameClass::Relation, schema)
    }

    /// The partitioned table of a partition, and the partition's bound.
    pub fn partition_bound(&self, partition: &TableDescriptor) -> Option<(&Table, &PartitionBound)> {
        let parent = self.table(partition.partition_of?)?;
        Some((parent, parent.partition_scheme()?.bound_of(partition.oid)?))
    }

    /// A table and its partitions at all levels. Parents come before their partitions. For a hierarchy, its members.
    pub fn partition_tree<'a>(&'a self, root: &'a Table) -> Vec<&'a Table> {
        if root.is_hierarchy() {
            return root.members().iter().filter_map(|oid| self.table(*oid)).collect();
        }
        let mut tables = vec![root];
        let mut next = 0;
        while let Some(table) = tables.get(next).copied() {
            let partitions = table.partition_scheme().into_iter().flat_map(|scheme| scheme.partitions.iter());
            tables.extend(partitions.filter_map(|partition| self.table(partition.table)));
            next += 1;
        }
        tables
    }

    // ---- parts of relations and domains ----

    /// An index, constraint, trigger or policy by its OID.
    fn part(&self, oid: Oid) -> Option<ObjectId> {
        // The caller goes on to read the descriptor of a part that exists, which records the lookup.
        self.objects
            .parts
            .get(&oid)
            .or_else(|| BUILT_IN.parts.get(&oid))
            .or_else(|| self.all_objects().parts.get(&oid))
            .copied()
    }

    /// The user object that has this OID in its system catalog.
    pub fn object(&self, oid: Oid) -> Option<ObjectId> {
        let exists = |object: &ObjectId| self.entry(object.descriptor()).is_some();
        let kinds = [
            ObjectId::Relation,
            ObjectId::Routine,
            ObjectId::Schema,
            ObjectId::Extension,
            ObjectId::Operator,
            ObjectId::Cast,
            ObjectId::Collation,
            ObjectId::EventTrigger,
            ObjectId::TextSearch,
            ObjectId::Statistics,
            ObjectId::Publication,
            ObjectId::Subscription,
        ];
        let mut candidates = ObjectId::of_type(oid).into_iter().chain(kinds.map(|kind| kind(oid)));
        candidates.find(exists).or_else(|| self.part(oid).filter(exists))
    }

    pub fn index_by_name(
        &self,
        path: &SearchPath,
        schema: Option<&str>,
        name: &str,
    ) -> Option<(&Table, &IndexDescriptor)> {
        match self.resolve_name(path, schema, name)? {
            Named::Index { oid, .. } => self.index(oid),
            Named::Relation(_) => None,
        }
    }

    pub fn index(&self, oid: Oid) -> Option<(&Table, &IndexDescriptor)> {
        let ObjectId::Index { table, .. } = self.part(oid)? else { return None };
        let table = self.table(table)?;
        Some((table, table.indexes.iter().find(|index| index.oid == oid)?))
    }

    /// The table that has this constraint.
    pub fn constraint(&self, oid: Oid) -> Option<&Table> {
        let ObjectId::Constraint { table, .. } = self.part(oid)? else { return None };
        self.table(table)
    }

    pub fn domain_constraint(&self, oid: Oid) -> Option<(&Arc<TypeDescriptor>, &CheckDescriptor)> {
        let ObjectId::DomainConstraint { domain, .. } = self.part(oid)? else { return None };
        let ty = self.user_type(domain)?;
        Some((ty, ty.domain()?.checks.iter().find(|check| check.oid == oid)?))
    }

    pub fn trigger(&self, oid: Oid) -> Option<(&Table, &TriggerDescriptor)> {
        let ObjectId::Trigger { table, .. } = self.part(oid)? else { return None };
        let table = self.table(table)?;
        Some((table, table.triggers.iter().find(|trigger| trigger.oid == oid)?))
    }

    pub fn policy(&self, oid: Oid) -> Option<(&Table, &PolicyDescriptor)> {
        let ObjectId::Policy { table, .. } = self.part(oid)? else { return None };
        let table = self.table(table)?;
        Some((table, table.policies.iter().find(|policy| policy.oid == oid)?))
    }

    // ---- types and collations ----

    /// An enum, domain or range by the OID of the type itself, not of its array.
    pub fn user_type(&self, oid: Oid) -> Option<&Arc<TypeDescriptor>> {
        self.find(oid)
    }

    /// The relation whose rows have this composite type.
    pub fn relation_of_type(&self, ty: Oid) -> Option<&Table> {
        let user = UserTypeId::of(ty).filter(|user| user.kind == UserTypeKind::Composite && !user.is_array)?;
        self.table(user.object)
    }

    /// The user type or row type with this name in a schema. Array types are not found by their names here.
    pub fn type_in(&self, schema: Oid, name: &str) -> Option<Oid> {
        let of_system_relation = || builtin::relation_named(schema, name)?.row_type();
        self.named(NameClass::Type, schema, name).last().copied().or_else(of_system_relation)
    }

    /// The domain with this OID, then the domain that it is based on, and so on.
    pub fn domain_chain(&self, ty: Oid) -> impl Iterator<Item = (&Arc<TypeDescriptor>, &DomainDefinition)> {
        let domain = |oid: Oid| {
            let ty = UserTypeId::of(oid).and_then(|_| self.user_type(oid))?;
            Some((ty, ty.domain()?))
        };
        std::iter::successors(domain(ty), move |(_, definition)| domain(definition.base.oid))
    }

    /// The type that the values of a domain have; any other type is returned as it is.
    pub fn base_type(&self, ty: SqlType) -> SqlType {
        self.domain_chain(ty.oid).last().map_or(ty, |(_, domain)| domain.base)
    }

    pub fn collation(&self, oid: Oid) -> Option<&Arc<CollationDescriptor>> {
        self.find(oid)
    }

    pub fn resolve_collation(
        &self,
        path: &SearchPath,
        schema: Option<&str>,
        name: &str,
    ) -> Option<&Arc<CollationDescriptor>> {
        self.searched(path, schema).into_iter().find_map(|schema| self.find_named(NameClass::Collation, schema, name))
    }

    /// Resolves a built-in collation too. A user's collation hides one that was added after PostgreSQL 15.
    pub fn collation_oid(&self, path: &SearchPath, schema: Option<&str>, name: &str) -> Option<Oid> {
        let built_in = Collation::by_name(name).filter(|_| schema.is_none_or(|schema| schema == "pg_catalog"));
        let user = self.resolve_collation(path, schema, name).filter(|_| built_in.is_none_or(Collation::is_addition));
        user.map(|found| found.oid).or_else(|| Some(built_in?.in_version(self.order_version(path.database)).oid()))
    }

    // ---- routines, operators and casts ----

    pub fn routine(&self, oid: Oid) -> Option<&Arc<RoutineDescriptor>> {
        self.find(oid)
    }

    /// The overloads of a name in one schema, sorted by OID.
    pub fn routines_in(&self, schema: Oid, name: &str) -> Vec<&Arc<RoutineDescriptor>> {
        self.overloads(NameClass::Routine, schema, name)
    }

    /// The user routines that a name can mean, in the order of the search path. Those that an earlier one with the same
    /// signature hides are left out.
    pub fn resolve_routines(
        &self,
        path: &SearchPath,
        schema: Option<&str>,
        name: &str,
    ) -> Vec<&Arc<RoutineDescriptor>> {
        let schemas = if schema.is_some() { self.searched(path, schema) } else { path.permanent().collect() };
        let mut found: Vec<&Arc<RoutineDescriptor>> = Vec::new();
        for routine in schemas.into_iter().flat_map(|schema| self.routines_in(schema, name)) {
            if found.iter().all(|earlier| earlier.signature() != routine.signature()) {
                found.push(routine);
            }
        }
        found
    }

    pub fn operator(&self, oid: Oid) -> Option<&Arc<OperatorDescriptor>> {
        self.find(oid)
    }

    /// The overloads of an operator in one schema, sorted by OID.
    pub fn operators_in(&self, schema: Oid, name: &str) -> Vec<&Arc<OperatorDescriptor>> {
        self.overloads(NameClass::Operator, schema, name)
    }

    fn overloads<T: DescriptorVariant>(&self, class: NameClass, schema: Oid, name: &str) -> Vec<&Arc<T>> {
        let mut oids = self.named(class, schema, name).to_vec();
        oids.sort_unstable();
        oids.into_iter().filter_map(|oid| self.find(oid)).collect()
    }

    pub fn cast(&self, database: Oid, from: Oid, to: Oid) -> Option<&Arc<CastDescriptor>> {
        self.casts(database).into_iter().find(|cast| (cast.from, cast.to) == (from, to))
    }

    pub fn cast_by_oid(&self, oid: Oid) -> Option<&Arc<CastDescriptor>> {
        self.find(oid)
    }

    pub fn casts(&self, database: Oid) -> Vec<&Arc<CastDescriptor>> {
        self.find_children(NameClass::Cast, database)
    }

    // ---- roles, comments, extensions and event triggers ----

    pub fn role(&self, name: &str) -> Option<&Arc<RoleDescriptor>> {
        let predefined = || builtin::roles::all().iter().find(|role| role.name == name);
        self.find_named(NameClass::Role, Oid(0), name).or_else(predefined)
    }

    pub fn role_by_oid(&self, oid: Oid) -> Option<&Arc<RoleDescriptor>> {
        self.find(oid).or_else(|| builtin::roles::by_oid(oid))
    }

    /// The stored roles sorted by name, then the predefined ones.
    pub fn roles(&self) -> Vec<&Arc<RoleDescriptor>> {
        let mut roles = self.find_children(NameClass::Role, Oid(0));
        roles.extend(builtin::roles::all());
        roles
    }

    /// `sub` is an attribute number, or 0 for the object itself.
    pub fn comment(&self, object: Oid, sub: i16) -> Option<&str> {
        self.comments_on(object)?.texts.iter().find(|(at, _)| *at == sub).map(|(_, text)| text.as_str())
    }

    pub fn comments_on(&self, object: Oid) -> Option<&Arc<CommentDescriptor>> {
        self.find(object)
    }

    /// Sorted by object.
    pub fn comments(&self) -> Vec<&Arc<CommentDescriptor>> {
        self.find_all().collect()
    }

    pub fn extension(&self, database: Oid, name: &str) -> Option<&Arc<ExtensionDescriptor>> {
        self.find_named(NameClass::Extension, database, name)
    }

    pub fn extension_by_oid(&self, oid: Oid) -> Option<&Arc<ExtensionDescriptor>> {
        self.find(oid)
    }

    /// Sorted by name.
    pub fn extensions(&self, database: Oid) -> Vec<&Arc<ExtensionDescriptor>> {
        self.find_children(NameClass::Extension, database)
    }

    /// The role that may alter and drop an extension.
    pub fn extension_owner(&self, extension: &ExtensionDescriptor) -> Oid {
        let of_database = || self.database_by_oid(extension.database).map(|database| database.owner);
        extension.owner.or_else(of_database).unwrap_or(builtin::ROOT)
    }

    /// The extension of which a user object is a member.
    pub fn extension_of(&self, dependent: ObjectId) -> Option<&Arc<ExtensionDescriptor>> {
        self.extensions(self.database_of(dependent)?).into_iter().find(|extension| {
            let referenced = ObjectId::Extension(extension.oid);
            self.objects.dependencies.contains(&Dependency { referenced, dependent, kind: DependencyKind::Internal })
        })
    }

    pub fn event_trigger(&self, database: Oid, name: &str) -> Option<&Arc<EventTriggerDescriptor>> {
        self.find_named(NameClass::EventTrigger, database, name)
    }

    pub fn event_trigger_by_oid(&self, oid: Oid) -> Option<&Arc<EventTriggerDescriptor>> {
        self.find(oid)
    }

    /// Sorted by name, which is the order in which they fire.
    pub fn event_triggers(&self, database: Oid) -> Vec<&Arc<EventTriggerDescriptor>> {
        self.find_children(NameClass::EventTrigger, database)
    }
}
