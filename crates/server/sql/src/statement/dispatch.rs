//! The runner's calls into the layers that are built on it.

use std::sync::Arc;

use env::BoxFuture;
use executor::RoutineResult;
use executor::write::TriggerCall;
use planner::bind::CatalogColumn;
use sqlstate::SqlResult;
use types::{Datum, Oid, Row, SqlType};

use super::{Execution, Prepared, ResultWriter, StatementContext};

/// Commands and routines run statements, and statements run them. This trait keeps the imports in one direction.
pub trait Dispatch: Sync {
    fn run_command<'a>(
        &self,
        cx: &'a StatementContext,
        command: Command<'a>,
        client: Option<&'a mut ResultWriter<'_>>,
    ) -> BoxFuture<'a, SqlResult<Execution>>;

    /// Makes the changes that the plan of an UPDATE of a system catalog returns. The result is the number of rows.
    fn update_catalog<'a>(
        &self,
        cx: &'a StatementContext,
        columns: &'a [CatalogColumn],
        query: Execution,
    ) -> BoxFuture<'a, SqlResult<usize>>;

    /// Carries out the ON COMMIT actions of temporary tables.
    fn end_temporary_tables<'a>(&self, cx: &'a StatementContext) -> BoxFuture<'a, SqlResult<()>>;

    fn call<'a>(&self, cx: &'a StatementContext, call: RoutineCall<'a>) -> BoxFuture<'a, SqlResult<Datum>>;

    fn call_set<'a>(&self, cx: &'a StatementContext, call: RoutineCall<'a>) -> BoxFuture<'a, SqlResult<RoutineResult>>;

    fn call_trigger<'a>(
        &self,
        cx: &'a StatementContext,
        call: &'a TriggerCall<'a>,
    ) -> BoxFuture<'a, SqlResult<Option<Row>>>;
}

/// A statement that has no plan: DDL, EXPLAIN, or a utility statement.
#[derive(Clone, Copy)]
pub struct Command<'a> {
    pub prepared: &'a Arc<Prepared>,
    pub params: &'a [Datum],
}

pub struct RoutineCall<'a> {
    pub routine: Oid,
    pub args: Vec<Datum>,
    pub arg_types: &'a [SqlType],
    /// The type of the result, or of each result of a set-returning routine.
    pub ty: SqlType,
}
