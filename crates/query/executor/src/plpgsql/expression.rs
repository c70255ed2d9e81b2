//! Evaluates expressions: directly if they are simple, and otherwise as a query.

use functions::in_place::Update;
use sqlstate::{SqlError, SqlResult};
use syntax::plpgsql::ast::FragmentId;
use types::{Datum, SqlType};

use super::call_stack::SqlText;
use super::integer::IntegerExpression;
use super::interpreter::{CheckedExpression, Interpreter, SimpleExpression};
use super::query::ReadyStatement;
use super::value::Value;
use super::{Rows, Runtime};

impl<R: Runtime> Interpreter<'_, R> {
    pub(super) async fn evaluate(&mut self, id: FragmentId) -> SqlResult<Value> {
        match self.evaluate_simple(id)? {
            Some(value) => Ok(value),
            None => {
                let statement = self.static_statement(id)?;
                Box::pin(self.evaluate_query(id, statement)).await
            }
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

    /// Evaluates an expression whose value will be converted to `target`. If that is a domain of scalars that the expression
    /// has already, so has the value, which is then not checked again. It may be a NULL of an outer join.
    pub(super) async fn evaluate_for(&mut self, id: FragmentId, target: SqlType) -> SqlResult<Value> {
        let value = self.evaluate(id).await?;
        let is_checked = target.element().unwrap_or(target).is_domain()
            && !value.ty.is_row()
            && self.declaration(id)?.is_some_and(|declared| declared.oid == target.oid);
        Ok(if is_checked { Value { ty: target, ..value } } else { value })
    }

    /// The domain of an expression that has just been evaluated, or a `record` with the domains of its fields.
    pub(super) fn declaration(&self, id: FragmentId) -> SqlResult<Option<SqlType>> {
        let prepared = self.program.prepared(id, |variable| self.frame.type_in_sql(variable), self.runtime)?;
        self.runtime.declaration(&prepared.statement)
    }

    /// Returns `None` if the expression is not simple.
    fn evaluate_simple(&mut self, id: FragmentId) -> SqlResult<Option<Value>> {
        let Some(ty) = self.simple_type(id)? else { return Ok(None) };
        Ok(Some(Value { datum: self.compute(id)?, ty }))
    }

    /// Returns `None` if the expression is not simple, or if its value would have to be converted to `wanted`.
    #[inline]
    pub(super) fn evaluate_simple_as(&mut self, id: FragmentId, wanted: SqlType) -> SqlResult<Option<Datum>> {
        match self.simple_type(id)? {
            Some(ty) if ty == wanted || ty.base() == wanted => self.compute(id).map(Some),
            _ => Ok(None),
        }
    }

    /// The type of the expression, if it is simple.
    #[inline]
    pub(super) fn simple_type(&mut self, id: FragmentId) -> SqlResult<Option<SqlType>> {
        if self.expressions[id].epoch != self.frame.epoch() {
            self.check_expression(id)?;
        }
        Ok(self.expressions[id].simple.as_ref().map(|simple| simple.ty))
    }

    #[cold]
    fn check_expression(&mut self, id: FragmentId) -> SqlResult<()> {
        let fragment = &self.program.function().fragments[id];
        let prepared = self.program.prepared(id, |variable| self.frame.type_in_sql(variable), self.runtime);
        let simple = prepared.and_then(|prepared| self.runtime.simple_expression(&prepared.statement));
        let simple = simple.map_err(|error| SqlText::of(fragment).attribute(error))?.map(|expr| {
            let integer = (self.iterations > 0).then(|| IntegerExpression::compile(&expr, &fragment.variables));
            let update = if self.iterations > 0 { Update::of(&expr) } else { None };
            SimpleExpression { ty: expr.ty(), integer: integer.flatten(), update, expr }
        });
        self.expressions[id] = CheckedExpression { epoch: self.frame.epoch(), simple };
        Ok(())
    }

    /// The value of an expression that was just found to be simple.
    #[inline]
    pub(super) fn compute(&mut self, id: FragmentId) -> SqlResult<Datum> {
        let simple = self.expressions[id].simple.as_ref().expect("the expression is simple");
        if let Some(datum) = simple.integer.as_ref().and_then(|integer| integer.evaluate(&self.frame)) {
            return Ok(datum);
        }
        let ctx = self.evaluator.context()?.eval();
        self.params.extend(self.frame.values(&self.program.function().fragments[id].variables));
        let datum = simple.expr.eval(&[], &ctx.with_params(&self.params));
        self.params.clear();
        datum
    }

    pub(super) async fn evaluate_query(&mut self, id: FragmentId, statement: ReadyStatement<R>) -> SqlResult<Value> {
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
