//! What the executor needs from the layer above it.

use std::sync::Arc;

use catalog::{Catalog, ColumnId, SqlResult};
use env::BoxFuture;
use expr::{Datum, Environment, EvalContext, EvalError, Expr, FunctionId, Oid, Row};

use crate::Context;

/// The session and the node, as a running statement sees them.
pub trait Host: Environment + Send + Sync {
    fn settings(&self) -> &expr::Settings;

    /// The same host over another catalog snapshot.
    fn with_catalog(&self, catalog: Arc<Catalog>) -> Arc<dyn Host>;

    /// True if the evaluation stopped for a request that [`Host::answer`] must carry out.
    fn is_waiting(&self, error: &EvalError) -> bool;

    fn answer<'a>(&'a self, ctx: &'a Context) -> BoxFuture<'a, SqlResult<()>>;

    fn forget_answer(&self);

    /// The rows of a built-in set-returning function that needs the session.
    fn call_set(&self, function: FunctionId, args: &[&Datum]) -> SqlResult<Vec<Row>>;

    /// Announces that each of `exprs` is about to be evaluated `times` times, so that sequence values can be
    /// allocated in one request.
    fn expect_evaluations(&self, exprs: &mut dyn Iterator<Item = &Expr>, times: usize, ctx: &EvalContext<'_>);

    /// The rows of a system view. It may leave out rows that do not satisfy `equal`.
    fn virtual_rows<'a>(&'a self, table: Oid, equal: &'a [(ColumnId, Datum)]) -> BoxFuture<'a, SqlResult<Vec<Row>>>;

    /// True if every node supports this cluster version.
    fn is_version_active(&self, version: u32) -> BoxFuture<'_, bool>;

    /// True under `session_replication_role = replica`.
    fn is_replica(&self) -> bool;
}
