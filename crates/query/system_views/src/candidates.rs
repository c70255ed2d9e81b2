//! Finds the objects from which a view's selected rows can come, through the indexes of the catalog snapshot.
//!
//! Unless stated otherwise, the objects are in the order in which the whole view lists them.

use std::collections::BTreeSet;
use std::sync::Arc;

use catalog::{
    IndexDescriptor, NameMatch, Named, NotNull, RoutineDescriptor, SchemaDescriptor, Table, TypeDescriptor, builtin,
    virtual_relations,
};
use types::Oid;

use crate::context::VirtualContext;
use crate::selection::{Allowed, Filter, Origin, Selection, sorted};

/// Up to so many combinations of a schema and a name are looked up one by one.
const PAIRS_MAX: usize = 4096;

/// A schema is searched for a name if its database has so many others. Otherwise the name probably selects fewer objects.
const OTHER_SCHEMAS_MIN: usize = 32;

/// A row of `pg_class`: a relation, or one of its indexes.
#[derive(Clone, Copy)]
pub(crate) struct Class<'a> {
    pub table: &'a Table,
    pub index: Option<&'a IndexDescriptor>,
}

impl<'a> Class<'a> {
    pub fn with_indexes(table: &'a Table) -> impl Iterator<Item = Class<'a>> {
        let indexes = table.named_indexes().map(Some);
        std::iter::once(None).chain(indexes).map(move |index| Class { table, index })
    }

    pub fn name(self) -> &'a str {
        self.index.map_or(&self.table.name, |index| &index.name)
    }

    /// A relation comes before its indexes.
    fn position_in_table(self) -> Option<usize> {
        self.index.and_then(|index| self.table.indexes.iter().position(|own| own.oid == index.oid))
    }

    /// The system relations come first, and then the user's by OID.
    fn position_in_view(self) -> (usize, Oid, Option<usize>) {
        let system = virtual_relations::by_oid(self.table.oid)
            .and_then(|found| virtual_relations::all().iter().position(|relation| std::ptr::eq(relation, found)));
        (system.unwrap_or(usize::MAX), self.table.oid, self.position_in_table())
    }
}

impl<'a> VirtualContext<'a> {
    // ---- schemas ----

    /// The schemas whose OID or name passes the filter.
    pub(crate) fn schemas_for(&self, filter: Option<&Filter>) -> Vec<&'a SchemaDescriptor> {
        let Some(filter) = filter else { return self.schemas() };
        let (catalog, database) = (self.catalog, self.database());
        let mut found: Vec<&'a Arc<SchemaDescriptor>> = match &filter.allowed {
            Allowed::Oids(oids) => {
                oids.iter().filter(|oid| self.has_schema(**oid)).filter_map(|oid| catalog.schema_by_oid(*oid)).collect()
            }
            Allowed::Texts(names) => {
                names.iter().filter_map(|name| catalog.schema(database, name).filter(|it| it.name == **name)).collect()
            }
            Allowed::Prefix(prefix) => {
                let built_in = builtin::schemas().iter().filter(|schema| schema.name.starts_with(prefix));
                catalog.schemas_by_name(database, NameMatch::Prefix(prefix)).into_iter().chain(built_in).collect()
            }
            Allowed::NotNull => return self.schemas(),
        };
        if filter.origin == Origin::Implied {
            found.retain(|schema| self.is_listed(schema.oid));
        }
        found.sort_by_key(|schema| schema_order(schema));
        found.into_iter().map(|schema| &**schema).collect()
    }

    /// The OIDs of the schemas that pass the filter, in ascending order.
    fn selected_schemas(&self, filter: &Filter) -> Vec<Oid> {
        sorted(self.schemas_for(Some(filter)).iter().map(|schema| schema.oid).collect())
    }

    fn are_few(&self, schemas: &[Oid]) -> bool {
        schemas.len() * OTHER_SCHEMAS_MIN <= self.catalog.schema_count(self.database())
    }

    // ---- relations and indexes by OID ----

    /// The relation or index with this OID, even if the whole view does not list it.
    pub(crate) fn class(&self, oid: Oid) -> Option<Class<'a>> {
        let of_index = || self.catalog.index(oid).map(|(table, index)| Class { table, index: Some(index) });
        let is_relation = builtin::listed_oid(oid) == oid && builtin::exists_in(self.path.version, oid);
        self.catalog.table(oid).filter(|_| is_relation).map(|table| Class { table, index: None }).or_else(of_index)
    }

    /// The user relations whose OID is selected in `column`.
    pub(crate) fn relations_by_oid(&self, selection: &Selection<'_>, column: &str) -> Vec<&'a Table> {
        let Some(oids) = selection.oids(column) else { return self.own_relations() };
        oids.iter().filter_map(|oid| self.own_relation(*oid)).collect()
    }

    // ---- relations and indexes by schema and name ----

    /// The relations and indexes whose schema and name pass the filters.
    pub(crate) fn classes(&self, schema: Option<&Filter>, name: Option<&Filter>) -> Vec<Class<'a>> {
        let schemas = schema.map(|filter| self.selected_schemas(filter));
        let mut found: Vec<Class<'a>> = match (&schemas, name) {
            (None, None) => return self.all_relations().flat_map(Class::with_indexes).collect(),
            (Some(schemas), None) => self.classes_in(schemas),
            (Some(schemas), Some(name))
                if let Some(names) = name.texts().filter(|names| schemas.len() * names.len() <= PAIRS_MAX) =>
            {
                schemas
                    .iter()
                    .flat_map(|schema| names.iter().filter_map(move |it| self.class_in(*schema, it)))
                    .collect()
            }
            (Some(schemas), Some(_)) if self.are_few(schemas) => self.classes_in(schemas),
            (_, Some(name)) => {
                let own = self.found_by_name(name, |it| self.catalog.relations_by_name(self.database(), it));
                let is_selected = |table: &&Table| match &schemas {
                    Some(schemas) => schemas.binary_search(&table.schema).is_ok(),
                    None => self.is_listed(table.schema),
                };
                let system = self.system_relations().filter(|table| name.admits_text(&table.name));
                system.chain(own).filter(is_selected).flat_map(Class::with_indexes).collect()
            }
        };
        found.retain(|class| name.is_none_or(|name| name.admits_text(class.name())));
        sort_as_in_view(&mut found);
        found
    }

    fn classes_in(&self, schemas: &[Oid]) -> Vec<Class<'a>> {
        schemas.iter().flat_map(|schema| self.relations_in(*schema)).flat_map(Class::with_indexes).collect()
    }

    /// The views of an extension are found in its schema too, but do not belong to it.
    fn class_in(&self, schema: Oid, name: &str) -> Option<Class<'a>> {
        let class = self.class(self.catalog.name_in(schema, name).map(Named::oid)?)?;
        (class.table.schema == schema && !self.catalog.is_shadowed(class.table)).then_some(class)
    }

    /// Like [`VirtualContext::classes`]. If the query lists names or schemas, the result is sorted by these.
    pub(crate) fn listed_classes(&self, schema: Option<&Filter>, name: Option<&Filter>) -> Vec<Class<'a>> {
        let mut found = self.classes(schema, name);
        let is_listed = |filter: &&Filter| filter.origin == Origin::Listed;
        if name.filter(is_listed).is_some() {
            found.sort_by_cached_key(|class| {
                (class.name(), self.catalog.schema_by_oid(class.table.schema).map(|schema| schema_order(schema)))
            });
        } else if let Some(schema) = schema.filter(is_listed) {
            let is_by_oid = schema.texts().is_none();
            found.sort_by_cached_key(|&Class { table, .. }| {
                (is_by_oid.then_some(table.schema), self.schema_name(table.schema), &table.name)
            });
        }
        found
    }

    /// The relations that are selected by the columns `schema` and `name`, sorted as by [`VirtualContext::listed_classes`].
    pub(crate) fn relations_named(&self, selection: &Selection<'_>, schema: &str, name: &str) -> Vec<&'a Table> {
        let classes = self.listed_classes(selection.filter(schema), selection.filter(name));
        classes.into_iter().filter(|class| class.index.is_none()).map(|class| class.table).collect()
    }

    /// The user relations that are selected by the columns `schema` and `name`, or that have such an index.
    pub(crate) fn own_relations_named(&self, selection: &Selection<'_>, schema: &str, name: &str) -> Vec<&'a Table> {
        self.owners(selection.filter(schema), selection.filter(name))
    }

    /// The user relations of a view that has their OID, schema and name in these columns.
    pub fn identified_relations(&self, selection: &Selection<'_>, [oid, schema, name]: [&str; 3]) -> Vec<&'a Table> {
        match selection.oids(oid) {
            Some(_) => self.relations_by_oid(selection, oid),
            None => self.own_relations_named(selection, schema, name),
        }
    }

    fn owners(&self, schema: Option<&Filter>, name: Option<&Filter>) -> Vec<&'a Table> {
        if schema.is_none() && name.is_none() {
            return self.own_relations();
        }
        let tables = self.classes(schema, name).into_iter().map(|class| class.table);
        in_oid_order(tables.filter(|table| table.database == self.database()))
    }

    /// At least the user relations that are in a selected schema and have a constraint with a selected name.
    pub(crate) fn constrained_relations(&self, schema: Option<&Filter>, name: Option<&Filter>) -> Vec<&'a Table> {
        let schemas = schema.map(|filter| self.selected_schemas(filter));
        let Some(name) = name.filter(|_| !schemas.as_ref().is_some_and(|schemas| self.are_few(schemas))) else {
            return self.owners(schema, None);
        };
        let mut found = self.found_by_name(name, |it| self.catalog.relations_by_constraint_name(self.database(), it));
        found.retain(|table| schemas.as_ref().is_none_or(|schemas| schemas.binary_search(&table.schema).is_ok()));
        found
    }

    /// Like [`VirtualContext::constrained_relations`], also for implied not-null constraints, whose names no index has.
    pub(crate) fn relations_with_not_null(&self, schema: Option<&Filter>, name: Option<&Filter>) -> Vec<&'a Table> {
        let is_stored = |names: &[Arc<str>]| !names.iter().any(|name| NotNull::may_be_generated(name));
        let Some(name) = name.filter(|name| name.texts().is_some_and(is_stored)) else {
            return self.owners(schema, None);
        };
        if schema.is_some_and(|filter| self.are_few(&self.selected_schemas(filter))) {
            return self.owners(schema, None);
        }
        // A descendant in any schema may inherit a stored name.
        let tables = self.constrained_relations(None, Some(name)).into_iter();
        let passes_on =
            |table: &Table| table.checks.iter().any(|check| check.not_null && name.admits_text(&check.name));
        let heirs =
            |table: &'a Table| if passes_on(table) { self.catalog.with_descendants(table) } else { vec![table] };
        in_oid_order(tables.flat_map(heirs))
    }

    /// A table, followed by those whose foreign keys reference it.
    pub(crate) fn with_referencing_tables(&self, table: &'a Table) -> impl Iterator<Item = &'a Table> {
        std::iter::once(table).chain(table.referenced_by.iter().filter_map(|oid| self.catalog.table(*oid)))
    }

    fn found_by_name(&self, name: &Filter, search: impl FnMut(NameMatch<'_>) -> Vec<&'a Table>) -> Vec<&'a Table> {
        self.unshadowed(in_oid_order(name.name_matches().into_iter().flat_map(search)))
    }

    // ---- types and routines ----

    /// At least the members of [`VirtualContext::types`] whose name, or that of their multirange, passes the filter.
    pub(crate) fn types_named(&self, name: Option<&Filter>) -> Vec<&'a Arc<TypeDescriptor>> {
        let Some(name) = name else { return self.types() };
        let search = |it| self.catalog.user_types_by_name(self.database(), it);
        let own = by_oid(name.name_matches().into_iter().flat_map(search), |ty| ty.oid);
        self.built_in_types().chain(own).collect()
    }

    /// At least the members of [`VirtualContext::routines`] whose name passes the filter.
    pub(crate) fn routines_named(&self, name: Option<&Filter>) -> Vec<&'a Arc<RoutineDescriptor>> {
        let Some(name) = name else { return self.routines() };
        let search = |it| self.catalog.routines_by_name(self.database(), it);
        let own = by_oid(name.name_matches().into_iter().flat_map(search), |routine| routine.oid);
        self.built_in_routines().chain(own).collect()
    }
}

/// The user's schemas come first, by name.
fn schema_order(schema: &SchemaDescriptor) -> (Option<usize>, &str) {
    (builtin::schemas().iter().position(|built_in| built_in.oid == schema.oid), &schema.name)
}

pub(crate) fn sort_as_in_view(classes: &mut [Class<'_>]) {
    classes.sort_by_cached_key(|class| class.position_in_view());
}

/// The different tables, sorted by OID.
pub(crate) fn in_oid_order<'a>(tables: impl Iterator<Item = &'a Table>) -> Vec<&'a Table> {
    by_oid(tables, |table| table.oid)
}

/// The different tables, in the order of their first occurrences.
pub(crate) fn without_repeats<'a>(tables: impl Iterator<Item = &'a Table>) -> Vec<&'a Table> {
    let mut seen = BTreeSet::new();
    tables.filter(|table| seen.insert(table.oid)).collect()
}

fn by_oid<T>(objects: impl Iterator<Item = T>, oid: impl Fn(&T) -> Oid) -> Vec<T> {
    let mut objects: Vec<T> = objects.collect();
    objects.sort_by_key(&oid);
    objects.dedup_by_key(|object| oid(object));
    objects
}
