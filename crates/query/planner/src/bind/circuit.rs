//! Binds the query of an incremental materialized view.

use std::collections::BTreeSet;

use catalog::{Catalog, ObjectId, RelationKind, TableDescriptor, VIEW_SETTINGS};
use sqlstate::{SqlError, SqlResult};

use super::{Environment, bind_stored_query};
use crate::optimise::incremental::Circuit;

impl Circuit {
    /// Compiles the query of `view` for its owner. The view itself need not be in `catalog`.
    ///
    /// # Errors
    /// 0A000 with the reason if the query cannot be maintained, 42P17 if it reads the view, and 42501 if the owner may not run it.
    pub fn of(
        catalog: &Catalog,
        view: &TableDescriptor,
        cancellation: &dyn Fn() -> SqlResult<()>,
    ) -> SqlResult<Circuit> {
        let query = view.query().ok_or_else(|| SqlError::new(sqlstate::INTERNAL_ERROR, "a view has no query"))?;
        if reads_itself(catalog, view) {
            let message = format!("incremental materialized view \"{}\" reads itself", view.name);
            return Err(SqlError::new(sqlstate::INVALID_OBJECT_DEFINITION, message));
        }
        // The body of an inlined function must find the objects that it finds when the view's session calls it.
        let first = if catalog.has_trusted_search_path(view) { "public" } else { "pg_catalog" };
        let path = catalog.search_path_of(view.database, view.owner, &[first, catalog::SearchPath::NO_TEMPORARY]);
        interrupt::scope(cancellation, || {
            let bound = bind_stored_query(query, Environment::new(catalog, &path, ""))?;
            catalog.authorize(&path, &bound.privileges)?;
            let mut circuit = Circuit::of_plan(catalog, &path, bound.plan, bound.slots, cancellation)?;
            circuit.signature += view.option(VIEW_SETTINGS).unwrap_or_default();
            Ok(circuit)
        })
    }
}

/// CREATE OR REPLACE VIEW can close a cycle, in which each round would cause the next.
fn reads_itself<'a>(catalog: &'a Catalog, view: &'a TableDescriptor) -> bool {
    let (mut pending, mut seen) = (vec![view], BTreeSet::new());
    while let Some(reader) = pending.pop() {
        for object in reader.query().into_iter().flat_map(|query| &query.depends_on) {
            if let ObjectId::Relation(oid) = object
                && let Some(source) = catalog.table(*oid)
                && (source.is_maintained() || matches!(source.kind, RelationKind::View { .. }))
                && seen.insert(*oid)
            {
                pending.push(source);
            }
        }
    }
    seen.contains(&view.oid)
}
