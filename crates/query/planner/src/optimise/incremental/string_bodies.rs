//! The objects that function bodies in strings may use. Such a body is bound only when it runs, so the catalog does not know them.

use catalog::{BodyText, Catalog, ObjectId, RelationKind, RoutineDescriptor, TextSearchKind};
use types::Oid;

/// The statement and the functions that run a query whose text is computed.
const DYNAMIC_SQL: [&str; 8] =
    ["execute", "ts_stat", "ts_rewrite", "crosstab", "crosstab2", "crosstab3", "crosstab4", "connectby"];

/// The bodies of functions that may call each other, and so may run under each other's search paths.
#[derive(Default)]
pub(super) struct StringBodies(BodyText);

impl StringBodies {
    pub fn add(&mut self, routine: &RoutineDescriptor) {
        self.0.add(routine);
    }

    /// Each object whose name occurs, or all if a body can compute names. `schemas` need no qualifier.
    /// Casts have no names, so those count that concern a type which `is_used`, or only built-in ones.
    pub fn objects(
        &self,
        catalog: &Catalog,
        database: Oid,
        schemas: &[Oid],
        is_used: impl Fn(ObjectId) -> bool,
    ) -> Vec<ObjectId> {
        if self.0.is_empty() {
            return Vec::new();
        }
        let is_dynamic = DYNAMIC_SQL.iter().any(|word| self.0.contains(word));
        let occurs = |schema: Oid, name: &str| {
            self.0.contains(name) && (schemas.contains(&schema) || self.0.contains(catalog.schema_name(schema)))
        };
        let is_named = |schema: Oid, name: &str| is_dynamic || occurs(schema, name);
        let routines = catalog.routines(database).into_iter().filter(|it| is_named(it.schema, &it.name));
        let mut named: Vec<ObjectId> = routines.map(|it| ObjectId::Routine(it.oid)).collect();
        let operators = catalog.operators(database).into_iter().filter(|it| is_named(it.schema, &it.name));
        named.extend(operators.map(|it| ObjectId::Operator(it.oid)));
        let types = catalog.user_types(database).into_iter().filter(|it| is_named(it.schema, &it.name));
        named.extend(types.map(|it| ObjectId::Type(it.oid)));
        let relations = catalog.relations(database).into_iter().filter(|it| is_mere_definition(&it.kind));
        named.extend(relations.filter(|it| is_named(it.schema, &it.name)).map(|it| ObjectId::Relation(it.oid)));
        // A table supplies types, as in `%TYPE`. Only a named one counts, or each new partition would be a change.
        let tables = catalog.relations(database).into_iter().filter(|it| it.is_table() || it.stores_rows());
        named.extend(tables.filter(|it| occurs(it.schema, &it.name)).map(|it| ObjectId::Relation(it.oid)));
        for kind in [TextSearchKind::Configuration, TextSearchKind::Dictionary] {
            let objects = catalog.text_search_objects(database, kind).into_iter();
            named.extend(objects.filter(|it| is_named(it.schema, &it.name)).map(|it| ObjectId::TextSearch(it.oid)));
        }
        for cast in catalog.casts(database) {
            let types = [cast.from, cast.to].into_iter().filter_map(ObjectId::of_type);
            let types: Vec<ObjectId> = types.filter(|ty| ty.extension().is_none()).collect();
            if types.is_empty() || types.into_iter().any(&is_used) {
                named.push(ObjectId::Cast(cast.oid));
            }
        }
        named
    }
}

/// True for a relation that has no rows of its own.
fn is_mere_definition(kind: &RelationKind) -> bool {
    matches!(kind, RelationKind::Composite | RelationKind::View { .. })
}
