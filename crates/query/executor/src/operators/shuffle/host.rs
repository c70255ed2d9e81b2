//! The host of a shuffle task, whose expressions need no session.

use std::sync::Arc;

use catalog::{Catalog, ColumnId};
use env::BoxFuture;
use functions::{Expr, Routine};
use sqlstate::{SqlError, SqlResult};
use types::{Datum, Environment, EvalContext, FunctionId, Oid, PushedDown, Row, Settings, SqlType};

use crate::write::TriggerCall;
use crate::{Context, Host, RoutineResult, SpillSpace};

#[derive(Clone)]
pub(super) struct TaskHost {
    pub settings: Settings,
    pub spill_space: Option<SpillSpace>,
}

fn no_session() -> SqlError {
    SqlError::new(sqlstate::INTERNAL_ERROR, "the task of a shuffle has no session")
}

fn refuse<'a, T: Send + 'a>() -> BoxFuture<'a, SqlResult<T>> {
    Box::pin(std::future::ready(Err(no_session())))
}

impl Host for TaskHost {
    fn environment(&self) -> &dyn Environment {
        &PushedDown
    }

    fn settings(&self) -> &Settings {
        &self.settings
    }

    fn with_catalog(&self, _: Arc<Catalog>) -> Arc<dyn Host> {
        Arc::new(self.clone())
    }

    fn call_blocking<'a>(
        &'a self,
        _: &'a Context,
        _: FunctionId,
        _: &'a [Datum],
    ) -> Option<BoxFuture<'a, SqlResult<Datum>>> {
        None
    }

    fn call_routine<'a>(
        &'a self,
        _: &'a Context,
        _: &'a Routine,
        _: Vec<Datum>,
        _: &'a [SqlType],
        _: SqlType,
    ) -> BoxFuture<'a, SqlResult<Datum>> {
        refuse()
    }

    fn call_routine_set<'a>(
        &'a self,
        _: &'a Context,
        _: &'a Routine,
        _: Vec<Datum>,
        _: &'a [SqlType],
        _: SqlType,
    ) -> BoxFuture<'a, SqlResult<RoutineResult>> {
        refuse()
    }

    fn call_trigger<'a>(&'a self, _: &'a Context, _: &'a TriggerCall<'a>) -> BoxFuture<'a, SqlResult<Option<Row>>> {
        refuse()
    }

    fn call_set(&self, _: FunctionId, _: &[&Datum]) -> SqlResult<Vec<Row>> {
        Err(no_session())
    }

    fn expect_evaluations(&self, _: &mut dyn Iterator<Item = &Expr>, _: usize, _: &EvalContext<'_>) {}

    fn virtual_rows<'a>(&'a self, _: Oid, _: &'a [(ColumnId, Datum)]) -> BoxFuture<'a, SqlResult<Vec<Row>>> {
        refuse()
    }

    fn spill_space(&self) -> Option<SpillSpace> {
        self.spill_space.clone()
    }

    fn is_version_active(&self, version: u32) -> BoxFuture<'_, bool> {
        Box::pin(std::future::ready(version <= keyspace::cluster_version::FLOOR))
    }

    fn is_replica(&self) -> bool {
        false
    }
}
