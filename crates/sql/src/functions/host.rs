//! The session as the executor's host.

use std::sync::Arc;

use catalog::{Catalog, ColumnId, SqlResult};
use env::BoxFuture;
use executor::{Context, Host};
use expr::{Datum, EvalContext, EvalError, Expr, FunctionId, Oid, Row};

use super::Functions;
use crate::system_views::{self, VirtualContext};

impl Host for Functions {
    fn settings(&self) -> &expr::Settings {
        &self.active.eval
    }

    fn with_catalog(&self, catalog: Arc<Catalog>) -> Arc<dyn Host> {
        Arc::new(Functions::new(self.server.clone(), self.state.clone(), catalog).with_sharing(self.sharing))
    }

    fn is_waiting(&self, error: &EvalError) -> bool {
        Functions::is_waiting(self, error)
    }

    fn answer<'a>(&'a self, ctx: &'a Context) -> BoxFuture<'a, SqlResult<()>> {
        Box::pin(Functions::answer(self, ctx))
    }

    fn forget_answer(&self) {
        Functions::forget_answer(self);
    }

    fn call_set(&self, function: FunctionId, args: &[&Datum]) -> SqlResult<Vec<Row>> {
        Functions::call_set(self, function, args)
    }

    fn expect_evaluations(&self, exprs: &mut dyn Iterator<Item = &Expr>, times: usize, ctx: &EvalContext<'_>) {
        Functions::expect_evaluations(self, exprs, times, ctx);
    }

    fn virtual_rows<'a>(&'a self, table: Oid, equal: &'a [(ColumnId, Datum)]) -> BoxFuture<'a, SqlResult<Vec<Row>>> {
        Box::pin(async move {
            let cx = VirtualContext {
                catalog: &self.catalog,
                path: self.path(),
                user: self.state.role().oid,
                views: self.server.views(),
                sequences: Some(&*self.server),
                session: self.state.id,
            };
            system_views::rows(&cx, table, equal).await
        })
    }

    fn is_version_active(&self, version: u32) -> BoxFuture<'_, bool> {
        Box::pin(self.server.is_version_active(version))
    }

    fn is_replica(&self) -> bool {
        self.state.settings(|settings| settings.show("session_replication_role")).is_ok_and(|role| role == "replica")
    }
}
