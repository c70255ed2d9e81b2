//! Connects the PL/pgSQL interpreter to the statement runner.

use std::pin::pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use catalog::Catalog;
use env::{BoxFuture, FastPath};
use executor::plpgsql::{CallStack, OutputSlot, Parameters, RowShape, Rows, Runtime};
use executor::{Context, PlanRef};
use functions::Expr;
use gateway::Effect;
use planner::bind::{self, Environment, NamedRelation, Variables};
use planner::plan::Field;
use sqlstate::{Notice, SqlError, SqlResult};
use syntax::ast::{self, FetchDirection, Name};
use types::{Collation, Datum, Row, SqlType};

use super::cache::find;
use super::signature;
use crate::statement::{
    Execution, PinnedCursor, Prepared, SessionContext, StatementContext, Subtransaction, SuspendedQuery,
};

pub(super) struct StatementRuntime {
    cx: StatementContext,
    /// The transition tables of a trigger.
    relations: Vec<NamedRelation>,
    session: Arc<SessionState>,
}

/// The PL/pgSQL state of a session.
#[derive(Default)]
struct SessionState {
    call_stack: CallStack,
    unnamed_cursors: AtomicU64,
}

impl StatementRuntime {
    pub fn new(cx: StatementContext, relations: Vec<NamedRelation>) -> StatementRuntime {
        StatementRuntime { session: cx.session_cache(), cx, relations }
    }

    fn with_environment<T>(&self, source: &str, bind: impl FnOnce(Environment<'_>) -> T) -> T {
        let catalog = self.cx.catalog();
        bind(Environment::new(&catalog, &self.cx.search_path(&catalog), source))
    }

    fn unused_cursor_name(&self) -> Arc<str> {
        loop {
            let name = format!("<unnamed portal {}>", self.session.unnamed_cursors.fetch_add(1, Relaxed) + 1);
            if !self.cx.has_cursor(&name) {
                return name.into();
            }
        }
    }
}

impl Runtime for StatementRuntime {
    type Statement = Arc<Prepared>;
    type Rows = StatementRows;
    type SuspendedRows = SuspendedQuery;
    type PinnedCursor = PinnedCursor;
    type Subtransaction = Subtransaction;

    fn evaluator(&self) -> SqlResult<Context> {
        self.cx.evaluator()
    }

    fn catalog(&self) -> Arc<Catalog> {
        self.cx.catalog()
    }

    fn custom_setting(&self, name: &str) -> Option<Arc<str>> {
        self.cx.state().settings(|settings| settings.custom(name).cloned())
    }

    fn resolve_type(&self, name: &ast::TypeName) -> SqlResult<SqlType> {
        self.with_environment("", |environment| bind::bind_type(name, environment))
    }

    fn resolve_row_type(&self, table: &[Name]) -> SqlResult<SqlType> {
        self.with_environment("", |environment| signature::row_type(table, environment))
    }

    fn resolve_collation(&self, name: &[Name]) -> SqlResult<Collation> {
        self.with_environment("", |environment| bind::bind_collation(name, environment))
    }

    fn conversion(&self, from: SqlType, to: SqlType) -> SqlResult<Expr> {
        self.with_environment("", |environment| bind::bind_conversion(from, to, environment))
    }

    fn prepare(&self, source: Arc<str>, statement: ast::Statement, parameters: Parameters) -> Arc<Prepared> {
        let prepared = match parameters {
            Parameters::Variables(variables) => Prepared::new(source, statement, Vec::new()).with_variables(variables),
            Parameters::Numbered(types) => {
                Prepared::new(source, statement, Vec::new()).with_variables(Arc::new(Numbered(types)))
            }
        };
        Arc::new(prepared.with_relations(self.relations.clone()))
    }

    fn simple_expression(&self, statement: &Arc<Prepared>) -> SqlResult<Option<PlanRef<Expr>>> {
        simple_expression(&self.cx, statement)
    }

    fn expression(&self, statement: &Arc<Prepared>) -> SqlResult<Option<PlanRef<Expr>>> {
        Ok(PlanRef::within(self.cx.plan(statement)?, |planned| planned).try_map(|planned| planned.expression()))
    }

    fn declaration(&self, statement: &Arc<Prepared>) -> SqlResult<Option<SqlType>> {
        Ok(self.cx.plan(statement)?.declarations.first().copied().flatten())
    }

    fn output_slots(&self, source: &str, call: &ast::Call, variables: &dyn Variables) -> SqlResult<Vec<OutputSlot>> {
        let bound = self.with_environment(source, |environment| {
            bind::bind_procedure_call(call, environment.with_variables(variables))
        })?;
        let routine = find(&self.cx, bound.oid)?;
        let outputs =
            routine.parameters.iter().zip(&bound.args).enumerate().filter(|(_, (parameter, _))| parameter.is_output());
        let slot = |(index, (parameter, argument)): (usize, (&catalog::Parameter, &Expr))| {
            let whole = variable_slot(argument).map(|slot| OutputSlot { slot, field: None });
            whole.or_else(|| field_slot(&call.args[bound.positions[index]?], variables)).ok_or_else(|| {
                let name = parameter.name.as_ref().map_or((index + 1).to_string(), |name| format!("\"{name}\""));
                let message = format!(
                    "procedure parameter {name} is an output parameter but corresponding argument is not writable"
                );
                SqlError::new(sqlstate::SYNTAX_ERROR, message)
            })
        };
        outputs.map(slot).collect()
    }

    fn start<'a>(
        &'a self,
        statement: &'a Arc<Prepared>,
        params: &'a [Datum],
    ) -> BoxFuture<'a, SqlResult<StatementRows>> {
        Box::pin(async move {
            let started = pin!(self.cx.start(statement, params));
            let execution = self.cx.session().guard_nested(started).await?;
            Ok(StatementRows(execution, self.cx.session().clone()))
        })
    }

    fn may_commit(&self) -> bool {
        self.cx.may_commit()
    }

    fn is_free_of_effects(&self, rows: &StatementRows) -> bool {
        rows.0.planned().is_none_or(|it| !it.locks && !it.calls_volatile_routine && it.plan.is_repeatable())
    }

    fn suspend(&self, rows: StatementRows) -> SuspendedQuery {
        SuspendedQuery::new(&self.cx, rows.0)
    }

    fn resume(&self, suspended: SuspendedQuery) -> SqlResult<StatementRows> {
        suspended.resume().map(|execution| StatementRows(execution, self.cx.session().clone()))
    }

    fn pin_cursor(&self, name: &str) -> PinnedCursor {
        PinnedCursor::new(&self.cx, name)
    }

    fn open_cursor<'a>(
        &'a self,
        name: Option<Arc<str>>,
        statement: &'a Arc<Prepared>,
        params: &'a [Datum],
        scroll: Option<bool>,
    ) -> BoxFuture<'a, SqlResult<Arc<str>>> {
        Box::pin(async move {
            let name = name.unwrap_or_else(|| self.unused_cursor_name());
            if self.cx.has_cursor(&name) {
                return Err(SqlError::new(sqlstate::DUPLICATE_CURSOR, format!("cursor \"{name}\" already in use")));
            }
            self.cx.session().guard_nested(pin!(self.cx.open_cursor(&name, statement, params, scroll))).await?;
            Ok(name)
        })
    }

    fn fetch_cursor<'a>(
        &'a self,
        name: &'a str,
        direction: FetchDirection,
    ) -> BoxFuture<'a, SqlResult<(RowShape, Vec<Row>)>> {
        Box::pin(async move {
            let (fields, rows) = self.cx.session().guard_nested(pin!(self.cx.fetch_cursor(name, direction))).await?;
            let planned = self.cx.cursor_plan(name);
            let declarations = planned.as_ref().map_or(&[][..], |planned| &planned.declarations[..]);
            Ok((RowShape::new(columns(&fields).collect(), declarations)?, rows))
        })
    }

    fn move_cursor<'a>(&'a self, name: &'a str, direction: FetchDirection) -> BoxFuture<'a, SqlResult<u64>> {
        Box::pin(async move {
            let moved = pin!(self.cx.move_cursor(name, direction));
            self.cx.session().guard_nested(moved).await
        })
    }

    fn close_cursor(&self, name: &str) -> SqlResult<()> {
        self.cx.close_cursor(name)
    }

    fn begin_subtransaction(&self) -> BoxFuture<'_, SqlResult<Subtransaction>> {
        Box::pin(self.cx.begin_subtransaction())
    }

    fn roll_back_subtransaction(&self, subtransaction: Subtransaction) -> BoxFuture<'_, SqlResult<()>> {
        Box::pin(subtransaction.rollback())
    }

    /// A speculative transaction must stay able to run again, which [`Runtime::resume_after`] rules out.
    fn prepare_to_catch_cancellation(&self) -> SqlResult<()> {
        self.cx.session().forbid_speculation()
    }

    fn resume_after(&self, error: &SqlError) {
        // The deadline of a proxy session is not the client's timeout. It must return the statement to the gateway.
        if !self.cx.state().is_proxy() && self.cx.state().cancel.resume_after(error) {
            // A retry would never be cancelled.
            self.cx.state().note_effect(Effect::Irreversible);
        }
    }

    fn end_transaction(&self, commit: bool, chain: bool) -> BoxFuture<'_, SqlResult<()>> {
        if commit { Box::pin(self.cx.commit(chain)) } else { Box::pin(self.cx.rollback(chain)) }
    }

    fn notice(&self, notice: Notice) -> SqlResult<()> {
        self.cx.state().try_notice(notice)
    }

    fn call_stack(&self) -> &CallStack {
        &self.session.call_stack
    }
}

/// The expression of `SELECT expression`, if the synchronous evaluator can compute it.
pub(super) fn simple_expression(cx: &StatementContext, statement: &Prepared) -> SqlResult<Option<PlanRef<Expr>>> {
    if !cx.fast_paths().is_enabled(FastPath::SimpleExpression) {
        return Ok(None);
    }
    let planned = PlanRef::within(cx.plan(statement)?, |planned| planned);
    // Reading a row from text waits only if the check of a domain in it calls a routine.
    let may_wait = |expr: &Expr| {
        executor::may_wait(expr)
            && (executor::may_wait_without_checks(expr) || planned.plan.calls_routine(&cx.catalog()))
    };
    Ok(planned
        .try_map(|planned| planned.expression())
        .filter(|expr| !may_wait(expr) && cx.fast_paths().take(FastPath::SimpleExpression)))
}

/// The slot of the variable that an argument is, apart from implicit casts.
fn variable_slot(argument: &Expr) -> Option<usize> {
    match argument {
        Expr::Param { index, .. } => Some(*index),
        Expr::Cast { arg, explicit: false, .. } | Expr::CheckDomain { arg, .. } => variable_slot(arg),
        _ => None,
    }
}

/// The field that an argument such as `NEW.total` names.
fn field_slot(argument: &ast::Expr, variables: &dyn Variables) -> Option<OutputSlot> {
    let ast::ExprKind::Column(names) = &argument.kind else { return None };
    let parts: Vec<&str> = names.iter().map(Name::as_str).collect();
    // The binder has already reported a name that cannot be resolved.
    let (variable, used) = variables.named(&parts).ok()??;
    let [field] = &names[used..] else { return None };
    Some(OutputSlot { slot: variable.slot, field: Some(field.text.clone()) })
}

/// The parameters of `EXECUTE … USING`. Unlike a client's parameters, they keep the columns of a record.
struct Numbered(Vec<SqlType>);

impl Variables for Numbered {
    fn slots(&self) -> usize {
        self.0.len()
    }

    fn named(&self, _: &[&str]) -> SqlResult<Option<(bind::Variable, usize)>> {
        Ok(None)
    }

    fn numbered(&self, number: u32) -> SqlResult<Option<bind::Variable>> {
        let slot = number as usize - 1;
        Ok(self.0.get(slot).map(|&ty| bind::Variable { slot, ty }))
    }

    fn conflict(&self) -> bind::VariableConflict {
        bind::VariableConflict::UseColumn
    }
}

pub(super) struct StatementRows(Execution, Arc<SessionContext>);

impl Rows for StatementRows {
    fn columns(&self) -> Option<Vec<(Arc<str>, SqlType)>> {
        self.0.fields().map(|fields| columns(fields).collect())
    }

    fn declarations(&self) -> &[Option<SqlType>] {
        self.0.planned().map_or(&[][..], |planned| &planned.declarations[..])
    }

    fn origin(&self, column: usize) -> Option<(types::Oid, i16)> {
        self.0.fields()?.get(column)?.origin
    }

    fn expect_setting_changes(&mut self) {
        self.0.expect_setting_changes();
    }

    fn next(&mut self, rows_max: usize) -> BoxFuture<'_, SqlResult<Option<Vec<Row>>>> {
        Box::pin(async move {
            let rows = pin!(self.0.next(rows_max));
            self.1.guard_nested(rows).await
        })
    }

    fn count(&self) -> u64 {
        self.0.row_count()
    }
}

fn columns(fields: &[Field]) -> impl Iterator<Item = (Arc<str>, SqlType)> {
    fields.iter().map(|field| (Arc::from(&*field.name), field.ty))
}
