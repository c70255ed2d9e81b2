//! Blocks with an EXCEPTION clause, and GET DIAGNOSTICS.

use sqlstate::{Retry, Severity, SqlError, SqlResult};
use syntax::plpgsql::ast::{Condition, DiagnosticsItem, Exceptions, Statement, Target};
use types::{Datum, SqlType};

use super::Runtime;
use super::call_stack::Position;
use super::flow::Flow;
use super::interpreter::{HandledError, Interpreter};
use super::raise::error_field;
use super::value::Value;

impl<'a, R: Runtime> Interpreter<'a, R> {
    /// Runs `body` in a subtransaction, and a handler if it fails.
    pub(super) async fn guarded(
        &mut self,
        body: &'a [Statement],
        exceptions: &'a Exceptions,
        line: u32,
    ) -> SqlResult<Flow> {
        self.position = Position::during(line, "during statement block entry");
        let mut conditions = exceptions.handlers.iter().flat_map(|handler| &handler.conditions);
        if conditions.any(|condition| matches(condition, sqlstate::QUERY_CANCELED)) {
            self.runtime.prepare_to_catch_cancellation()?;
        }
        let subtransaction = self.runtime.begin_subtransaction().await?;
        let error = match self.statements(body).await {
            Ok(flow) => return Ok(flow),
            Err(error) => error,
        };
        let catches = |conditions: &[Condition]| conditions.iter().any(|condition| catches(condition, &error));
        let Some(handler) = exceptions.handlers.iter().find(|handler| catches(&handler.conditions)) else {
            return Err(error);
        };
        self.runtime.resume_after(&error);
        self.invalidate();
        self.runtime.roll_back_subtransaction(subtransaction).await?;
        self.frame.follow(self.runtime.catalog());

        self.frame.set(exceptions.sqlstate, Value::text(error.state()));
        // Each level of a recursion may raise a huge message again, and pass no other checkpoint.
        let message = error.0.message.as_str();
        let message = interrupt::process(message.len(), &interrupt::never_cancelled, || Ok(Value::text(message)))?;
        self.frame.set(exceptions.sqlerrm, message);
        let outer = self.handled_error.replace(HandledError { error, position: self.position });
        let flow = self.statements(&handler.body).await;
        self.handled_error = outer;
        flow
    }

    pub(super) async fn get_diagnostics(
        &mut self,
        is_stacked: bool,
        items: &[(Target, DiagnosticsItem)],
    ) -> SqlResult<()> {
        if is_stacked && self.handled_error.is_none() {
            let message = "GET STACKED DIAGNOSTICS cannot be used outside an exception handler";
            return Err(SqlError::new(sqlstate::STACKED_DIAGNOSTICS_ACCESSED_WITHOUT_ACTIVE_HANDLER, message));
        }
        for (target, item) in items {
            let value = self.diagnostics_item(*item);
            self.assign_target(target, value).await?;
        }
        Ok(())
    }

    fn diagnostics_item(&self, item: DiagnosticsItem) -> Value {
        match (item, &self.handled_error) {
            (DiagnosticsItem::RowCount, _) => Value { datum: Datum::Int8(self.row_count as i64), ty: SqlType::INT8 },
            (DiagnosticsItem::RoutineOid, _) => Value { datum: Datum::Oid(self.program.routine.0), ty: SqlType::OID },
            (DiagnosticsItem::Context, _) => Value::text(self.context_at(self.position)),
            (DiagnosticsItem::ExceptionContext, Some(HandledError { error, position })) => {
                Value::text(error.clone().in_context(self.context_at(*position)).0.context.unwrap_or_default())
            }
            (DiagnosticsItem::Error(field), Some(handled)) => Value::text(error_field(&handled.error, field)),
            (_, None) => Value::NULL,
        }
    }

    /// The CONTEXT lines of this call and its callers.
    pub(super) fn context_at(&self, position: Position) -> String {
        self.runtime.call_stack().describe(position.describe(self.source()))
    }
}

fn catches(condition: &Condition, error: &SqlError) -> bool {
    // A restart must reach the enclosing statement that retries.
    error.0.retry == Retry::No && error.0.severity != Severity::Fatal && matches(condition, error.state())
}

fn matches(condition: &Condition, state: &str) -> bool {
    match condition {
        Condition::Others => ![sqlstate::QUERY_CANCELED, sqlstate::ASSERT_FAILURE].contains(&state),
        Condition::State(code) => state.starts_with(code.strip_suffix("000").unwrap_or(code)),
    }
}
