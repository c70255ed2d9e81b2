//! Binds the query of an incremental materialized view.

use catalog::{Catalog, SearchPath, TableDescriptor};
use sqlstate::{SqlError, SqlResult};

use super::{Environment, bind_stored_query};
use crate::optimise::incremental::Circuit;

impl Circuit {
    /// Compiles the query of `view` for its owner. The view itself need not be in `catalog`.
    ///
    /// # Errors
    /// 0A000 with the reason if the query cannot be maintained, and 42501 if the owner may not run it.
    pub fn of(
        catalog: &Catalog,
        view: &TableDescriptor,
        cancellation: &dyn Fn() -> SqlResult<()>,
    ) -> SqlResult<Circuit> {
        let query = view.query().ok_or_else(|| SqlError::new(sqlstate::INTERNAL_ERROR, "a view has no query"))?;
        let mut path = SearchPath::empty(view.database);
        path.role = Some(view.owner);
        interrupt::scope(cancellation, || {
            let bound = bind_stored_query(query, Environment::new(catalog, &path, ""))?;
            catalog.authorize(&path, &bound.privileges)?;
            Circuit::of_plan(catalog, &path, bound.plan, bound.slots, cancellation)
        })
    }
}
