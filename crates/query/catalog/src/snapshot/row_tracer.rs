//! Lets a snapshot ask the binder, which is in a crate above this one, how a stored query converts rows.

use std::fmt::Debug;
use std::sync::Arc;

use sqlstate::SqlResult;
use types::Oid;

use super::Catalog;
use crate::descriptor::{RoutineDescriptor, RowConversions, StoredQuery};

pub trait RowTracer: Debug + Send + Sync {
    /// See [`Catalog::row_conversions`].
    fn row_conversions(
        &self,
        catalog: &Catalog,
        database: Oid,
        query: &Arc<StoredQuery>,
        routine: Option<&RoutineDescriptor>,
    ) -> SqlResult<RowConversions>;
}

impl Catalog {
    pub fn set_row_tracer(&mut self, tracer: &'static dyn RowTracer) {
        self.row_tracer = Some(tracer);
    }

    /// The rows that a view, a policy or a statement of `routine` converts. Fails if the query no longer binds.
    pub fn row_conversions(
        &self,
        database: Oid,
        query: &StoredQuery,
        routine: Option<Oid>,
    ) -> SqlResult<RowConversions> {
        let Some(tracer) = self.row_tracer else { return Ok(RowConversions::default()) };
        let routine = routine.and_then(|oid| self.routine(oid)).map(|routine| &**routine);
        tracer.row_conversions(self, database, &Arc::new(query.clone()), routine).map_err(|error| error.at(None))
    }
}
