//! The conversion of descriptors that older releases wrote.
//!
//! | written under | what it lacks | converted by |
//! | --- | --- | --- |
//! | cluster version 2 | bindings: defaults, checks and views are SQL text | `planner::bind::upgrade::version_2` |
//! | cluster version 7 | the [`Choices`](crate::Choices) of views, policies and SQL-standard bodies | `planner::bind::upgrade::version_7` |
//! | cluster version 9 | the lifetime of a row TTL, if it was zero | `row_ttl` |
//!
//! The decoder marks such a definition, and [`convert`] replaces it before a snapshot is shared, so no statement sees it. A node
//! stores the results when it starts (`catalog_store::store_conversions`), and a restore stores them with the other descriptors.
//!
//! The conversion does not emulate the faults of those releases. If a query may return other rows than it did there, it is marked
//! as [`Provenance::Changed`]. The log and `cairn status` name it until it is defined again. They also name an index whose
//! entries were computed by a function that has changed, until it is rebuilt.

mod indexes;
mod row_ttl;

use std::collections::BTreeSet;
use std::sync::Arc;

use self::indexes::stale_indexes;
use crate::deparse::Deparser;
use crate::descriptor::{DependencyKind, Descriptor, DescriptorId, ObjectId, Provenance, StoredQuery};
use crate::snapshot::{Catalog, Mark, RowTracer, SearchPath};

/// The binder, which is in a crate above this one.
pub trait Converter: RowTracer {
    /// Replaces the `outdated` descriptors in `catalog` by their current forms.
    fn convert(&self, catalog: &mut Catalog, outdated: BTreeSet<DescriptorId>);
}

/// Converts those of the `loaded` descriptors that need it, and returns their ids. `catalog` must contain all of them.
pub fn convert<'d>(
    catalog: &mut Catalog,
    converter: &dyn Converter,
    loaded: impl Iterator<Item = &'d Descriptor> + Clone,
) -> BTreeSet<DescriptorId> {
    let outdated: BTreeSet<DescriptorId> = loaded.clone().filter(|it| is_outdated(it)).map(Descriptor::id).collect();
    if !outdated.is_empty() {
        row_ttl::convert(catalog, &outdated);
        converter.convert(catalog, outdated.clone());
    }
    let converted = loaded.filter_map(|it| catalog.get(it.kind(), it.oid()));
    for object in with_dependents(catalog, converted.flat_map(|(_, it)| changed_parts(catalog, &it)).collect()) {
        tracing::warn!(
            object,
            "the upgrade may have changed the meaning of a definition; check it and define it again"
        );
    }
    outdated
}

/// True if the descriptor has a definition in the form of an older release.
pub fn is_outdated(descriptor: &Descriptor) -> bool {
    let is_pending = |query: &StoredQuery| matches!(query.provenance, Provenance::Version2 | Provenance::Version7);
    queries(descriptor).into_iter().any(|(_, query)| is_pending(query))
        || !unbound_expressions(descriptor).is_empty()
        || row_ttl::lacks_lifetime(descriptor)
}

/// Describes the objects whose meaning the conversion may have changed, and the views, indexes and others that use them.
pub fn changed_objects(catalog: &Catalog) -> Vec<String> {
    let candidates = catalog.marked(Mark::UncertainConversion).chain(catalog.marked(Mark::UntypedKeys));
    with_dependents(catalog, candidates.flat_map(|it| changed_parts(catalog, it)).collect())
}

impl Descriptor {
    pub(crate) fn has_uncertain_conversion(&self) -> bool {
        !uncertain_definitions(self).is_empty()
    }
}

/// The stored queries of a descriptor, each with the object that it defines.
pub fn queries(descriptor: &Descriptor) -> Vec<(ObjectId, &Arc<StoredQuery>)> {
    let mut queries = Vec::new();
    match descriptor {
        Descriptor::Relation(table) => {
            queries.extend(table.query().map(|query| (ObjectId::Relation(table.oid), query)));
            for policy in &table.policies {
                let object = ObjectId::Policy { table: table.oid, policy: policy.oid };
                queries.extend(policy.conditions().map(|query| (object, query)));
            }
        }
        Descriptor::Routine(routine) => {
            let statements = routine.standard_body.iter().flat_map(|body| &body.statements);
            queries.extend(statements.map(|query| (ObjectId::Routine(routine.oid), query)));
        }
        _ => {}
    }
    queries
}

/// The defaults and checks that exist only as text.
fn unbound_expressions(descriptor: &Descriptor) -> Vec<ObjectId> {
    let Descriptor::Relation(relation) = descriptor else { return Vec::new() };
    let table = relation.oid;
    let columns = relation.columns.iter().filter(|it| it.default.as_ref().is_some_and(|it| it.text().is_some()));
    let checks = relation.checks.iter().filter(|it| it.condition.text().is_some());
    let defaults = columns.map(|it| ObjectId::Default { table, column: it.id });
    defaults.chain(checks.map(|it| ObjectId::Constraint { table, constraint: it.oid })).collect()
}

/// The queries and expressions of a converted descriptor that have not certainly kept their meaning.
fn uncertain_definitions(descriptor: &Descriptor) -> Vec<ObjectId> {
    let changed = queries(descriptor).into_iter().filter(|(_, query)| query.provenance == Provenance::Changed);
    changed.map(|(object, _)| object).chain(unbound_expressions(descriptor)).collect()
}

/// Those definitions, and the indexes whose entries may not match their rows.
fn changed_parts(catalog: &Catalog, descriptor: &Descriptor) -> Vec<ObjectId> {
    let mut parts = uncertain_definitions(descriptor);
    if let Descriptor::Relation(table) = descriptor {
        parts.extend(stale_indexes(catalog, table));
    }
    parts
}

fn with_dependents(catalog: &Catalog, mut pending: Vec<ObjectId>) -> Vec<String> {
    let mut found = BTreeSet::new();
    while let Some(object) = pending.pop() {
        // A table's rows do not depend on its definitions.
        let computes = match object {
            ObjectId::Relation(oid) => catalog.table(oid).is_some_and(|table| table.query().is_some()),
            other => matches!(other, ObjectId::Routine(_) | ObjectId::Operator(_)),
        };
        if found.insert(object) && computes {
            let edges = catalog.dependents(object).into_iter().filter(|edge| edge.kind == DependencyKind::Normal);
            pending.extend(edges.map(|edge| edge.dependent));
        }
    }
    let describe = |object: ObjectId| {
        let database = catalog.database_by_oid(catalog.database_of(object)?)?;
        let name = Deparser::new(catalog, &SearchPath::empty(database.oid)).try_describe(object)?;
        Some(format!("{name} in database {}", database.name))
    };
    found.into_iter().filter_map(describe).collect()
}
