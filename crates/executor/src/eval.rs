//! Where operators meet `expr`: computing values, and doing what a value has to wait for.
//!
//! Evaluation itself never waits. A function that would have to (`nextval`, `pg_sleep`) stops the evaluation and leaves a
//! request with the session. The request is carried out, and the expression is evaluated again with the results of all
//! earlier calls replayed ([`Replay`]).

mod replay;

use expr::{Datum, EvalContext, Expr, FunctionId, Row};

use self::replay::Replay;
use super::Context;
use catalog::SqlResult;

impl Context {
    /// What expressions are evaluated under.
    pub fn eval(&self) -> EvalContext<'_> {
        let shared = &*self.shared;
        EvalContext {
            params: &self.params,
            statement_time: shared.statement_time,
            transaction_time: shared.transaction_time,
            settings: shared.host.settings(),
            environment: &*shared.host,
        }
    }

    pub async fn value(&self, expr: &Expr, row: &[Datum]) -> SqlResult<Datum> {
        self.step().await?;
        let replay = Replay::new(&*self.shared.host);
        match expr.eval(row, &EvalContext { environment: &replay, ..self.eval() }) {
            Err(error) if self.shared.host.is_waiting(&error) => Box::pin(self.resume(expr, row, replay)).await,
            result => Ok(result?),
        }
    }

    /// Is it true, neither false nor NULL?
    pub async fn holds(&self, condition: &Expr, row: &[Datum]) -> SqlResult<bool> {
        self.step().await?;
        let replay = Replay::new(&*self.shared.host);
        match condition.eval_bool(row, &EvalContext { environment: &replay, ..self.eval() }) {
            Err(error) if self.shared.host.is_waiting(&error) => {
                Ok(matches!(Box::pin(self.resume(condition, row, replay)).await?, Datum::Bool(true)))
            }
            truth => Ok(truth? == Some(true)),
        }
    }

    /// Continues an evaluation that has stopped for a request, until it needs no further one.
    async fn resume(&self, expr: &Expr, row: &[Datum], replay: Replay<'_>) -> SqlResult<Datum> {
        let functions = &*self.shared.host;
        loop {
            functions.answer(self).await?;
            replay.rewind();
            let result = expr.eval(row, &EvalContext { environment: &replay, ..self.eval() });
            functions.forget_answer();
            match result {
                Err(error) if functions.is_waiting(&error) => {}
                result => return Ok(result?),
            }
        }
    }

    pub async fn compute<'e>(&self, exprs: impl IntoIterator<Item = &'e Expr>, row: &[Datum]) -> SqlResult<Row> {
        let exprs = exprs.into_iter();
        let mut out = Vec::with_capacity(exprs.size_hint().0);
        for expr in exprs {
            out.push(self.value(expr, row).await?);
        }
        Ok(out)
    }

    /// An operator of two arguments.
    pub async fn call(&self, function: FunctionId, left: Datum, right: Datum) -> SqlResult<Datum> {
        let (a, b) = (left.natural_type(), right.natural_type());
        let args = vec![Expr::Const { value: left, ty: a }, Expr::Const { value: right, ty: b }];
        self.value(&Expr::Call { function, args, ty: expr::SqlType::BOOL }, &[]).await
    }
}

/// Arrays become one of a dimension more.
pub fn array_of(element: expr::SqlType, elements: Vec<Datum>) -> SqlResult<Datum> {
    if let Some(inner) = element.element() {
        return Ok(expr::functions::nest_arrays(inner.base(), elements)?);
    }
    let dimensions = if elements.is_empty() { Vec::new() } else { vec![(elements.len() as i32, 1)] };
    // The modifier of a record names its columns.
    let element = if element.base() == expr::SqlType::RECORD { element } else { element.base() };
    Ok(Datum::Array(std::sync::Arc::new(expr::ArrayValue { element, dimensions, elements })))
}

/// `<>` of some type: in rows, one column decides.
pub fn is_inequality(function: FunctionId) -> bool {
    expr::operators::by_function(function).is_some_and(|operator| operator.name == "<>")
}
