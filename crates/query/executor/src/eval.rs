//! Evaluates expressions in a running statement.
//!
//! `functions` evaluates synchronously. An expression that may have to wait, because it calls a routine or a function such as
//! `nextval`, goes through the [`effectful`] walker instead. Either way each part is evaluated once, in order.

mod call_memo;
mod effectful;
mod serial;

use functions::{Domain, Expr, PostponedChecks};
use planner::plan::expression::{is_row_free, is_volatile};
use sqlstate::SqlResult;
use types::{Datum, EvalContext, FunctionId, Row};

pub use self::call_memo::CallMemo;
pub(crate) use self::call_memo::RoutineCall;
pub use self::effectful::{immediate_value, may_wait, may_wait_without_checks};
use super::Context;

impl Context {
    /// The context for synchronous evaluation.
    pub fn eval(&self) -> EvalContext<'_> {
        let shared = &*self.shared;
        EvalContext {
            params: &self.params,
            statement_time: shared.statement_time,
            transaction_time: shared.transaction_time,
            settings: shared.host.settings(),
            environment: shared.host.environment(),
        }
    }

    pub async fn value(&self, expr: &Expr, row: &[Datum]) -> SqlResult<Datum> {
        self.step().await?;
        if effectful::may_wait(expr) {
            effectful::value(self, expr, row).await
        } else {
            Ok(expr.eval(row, &self.eval())?)
        }
    }

    /// Runs `input`, and then the checks that it has postponed.
    pub(crate) async fn with_checks<T>(&self, input: impl FnOnce() -> SqlResult<T>) -> SqlResult<T> {
        let mut checks = PostponedChecks::default();
        let result = checks.collect(input)?;
        self.run_postponed(checks).await?;
        Ok(result)
    }

    /// A check may read a value that contains its own domain, so the depth is limited.
    pub async fn run_postponed(&self, checks: PostponedChecks) -> SqlResult<()> {
        for (domain, values) in checks.0 {
            Domain::check_nesting(self.check_depth)?;
            let inner = Context { shared: self.shared.clone(), params: Vec::new(), check_depth: self.check_depth + 1 };
            Box::pin(effectful::check_domain(&inner, &domain, &values)).await?;
        }
        Ok(())
    }

    /// See [`Expr::holds`].
    pub async fn holds(&self, condition: &Expr, row: &[Datum]) -> SqlResult<bool> {
        for term in condition.filter_terms() {
            if !matches!(self.value(term, row).await?, Datum::Bool(true)) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Whether the terms of a filter that have one value for all rows are true. If not, the rows need not be read, and
    /// the other terms must not be evaluated.
    pub(crate) async fn passes_one_time_conditions(&self, filter: &Expr) -> SqlResult<bool> {
        for term in filter.filter_terms() {
            if is_row_free(term) && !is_volatile(term) && !Box::pin(self.holds(term, &[])).await? {
                return Ok(false);
            }
        }
        Ok(true)
    }

    pub async fn compute<'e>(&self, exprs: impl IntoIterator<Item = &'e Expr>, row: &[Datum]) -> SqlResult<Row> {
        let exprs = exprs.into_iter();
        let mut out = Vec::with_capacity(exprs.size_hint().0);
        for expr in exprs {
            out.push(self.value(expr, row).await?);
        }
        Ok(out)
    }
}

/// Builds an array. Elements that are arrays give it one more dimension.
pub fn array_of(element: types::SqlType, elements: Vec<Datum>) -> SqlResult<Datum> {
    if let Some(inner) = element.nested_element() {
        return functions::nest_arrays(inner.base(), elements)?.within_limits();
    }
    let dimensions = if elements.is_empty() { Vec::new() } else { vec![(elements.len() as i32, 1)] };
    // The modifier of a record names its columns.
    let element = if element.base() == types::SqlType::RECORD { element } else { element.base() };
    Datum::Array(std::sync::Arc::new(types::ArrayValue { element, dimensions, elements })).within_limits()
}

/// True for the `<>` operator of any type. In a row comparison, one differing column decides it.
pub fn is_inequality(function: FunctionId) -> bool {
    types::operators::by_function(function).is_some_and(|operator| operator.name == "<>")
}
