//! Evaluates expressions: directly if they are simple, and otherwise as a query.

use catalog::{SqlError, SqlResult};
use expr::{Datum, Expr, SqlType};
use syntax::plpgsql::ast::FragmentId;

use super::call_stack::SqlText;
use super::{Interpreter, Rows, Runtime, Value};
use crate::PlanRef;

/// What a call knows about an expression.
#[derive(Clone, Default)]
pub(super) struct CheckedExpression {
    /// The epoch of the frame in which `simple` is valid.
    epoch: u64,
    simple: Option<(PlanRef<Expr>, SqlType)>,
}

impl<R: Runtime> Interpreter<'_, R> {
    pub(super) async fn evaluate(&mut self, id: FragmentId) -> SqlResult<Value> {
        match self.evaluate_simple(id)? {
            Some(value) => Ok(value),
            None => Box::pin(self.evaluate_query(id)).await,
        }
    }

    pub(super) async fn evaluate_as(&mut self, id: FragmentId, ty: SqlType) -> SqlResult<Datum> {
        let value = self.evaluate(id).await?;
        self.evaluator.convert(value, ty).await
    }

    /// Whether a condition is true, as opposed to false or NULL.
    pub(super) async fn holds(&mut self, condition: FragmentId) -> SqlResult<bool> {
        Ok(matches!(self.evaluate_as(condition, SqlType::BOOL).await?, Datum::Bool(true)))
    }

    /// Fails with the message `if_null` for NULL.
    pub(super) async fn evaluate_integer(&mut self, id: FragmentId, if_null: &str) -> SqlResult<i32> {
        match self.evaluate_as(id, SqlType::INT4).await? {
            Datum::Int4(value) => Ok(value),
            _ => Err(SqlError::new(sqlstate::NULL_VALUE_NOT_ALLOWED, if_null)),
        }
    }

    pub(super) async fn evaluate_text(&mut self, id: FragmentId) -> SqlResult<Option<String>> {
        let value = self.evaluate(id).await?;
        self.evaluator.text(&value)
    }

    /// Returns `None` if the expression is not simple.
    fn evaluate_simple(&mut self, id: FragmentId) -> SqlResult<Option<Value>> {
        let fragment = &self.program.function().fragments[id];
        if self.expressions[id].epoch != self.frame.epoch() {
            let prepared = self.program.prepared(id, &self.frame, self.runtime);
            let simple = prepared.and_then(|prepared| self.runtime.simple_expression(&prepared.statement));
            let simple = simple.map_err(|error| SqlText::of(fragment).attribute(error))?;
            let simple = simple.map(|expr| (expr.clone(), expr.ty()));
            self.expressions[id] = CheckedExpression { epoch: self.frame.epoch(), simple };
        }
        let Some((expr, ty)) = &self.expressions[id].simple else { return Ok(None) };
        let ctx = self.evaluator.context()?.eval();
        self.params.extend(self.frame.values(&fragment.variables));
        let datum = expr.eval(&[], &ctx.with_params(&self.params));
        self.params.clear();
        Ok(Some(Value { datum: datum?, ty: *ty }))
    }

    async fn evaluate_query(&mut self, id: FragmentId) -> SqlResult<Value> {
        let statement = self.static_statement(id)?;
        let mut query = self.start(statement).await?;
        let in_query =
            |error: SqlError| error.in_context(format!("query: {}", self.program.function().fragments[id].text()));
        let ty = match query.rows.columns().as_deref().unwrap_or_default() {
            [(_, ty)] => *ty,
            columns => {
                return Err(in_query(SqlError::new(
                    sqlstate::SYNTAX_ERROR,
                    format!("query returned {} columns", columns.len()),
                )));
            }
        };
        let mut rows = self.fetch_up_to(&mut query, 2).await?;
        if rows.len() > 1 {
            return Err(in_query(SqlError::new(sqlstate::CARDINALITY_VIOLATION, "query returned more than one row")));
        }
        Ok(Value { datum: rows.pop().and_then(|mut row| row.pop()).unwrap_or_default(), ty })
    }
}
