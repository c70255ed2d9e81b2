//! Expressions outside a statement: PL/pgSQL's simple expressions, and conversions of its values.

use catalog::SqlResult;
use expr::casts::CastContext;
use expr::{CastMethod, Expr, SqlType};
use syntax::ast;

use super::scope::{Clause, Scope};
use super::{Binder, Environment, bind_until_stable};

/// An expression that can be evaluated without a plan.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct BoundExpr {
    /// Refers to no columns. Variables are parameters, in the slots that [`super::Variables`] gave them.
    pub expr: Expr,
    /// The slots of the variables that it reads, in ascending order.
    pub variables: Vec<usize>,
}

/// Binds an expression, and converts it to `ty` as [`bind_conversion`] does.
///
/// Returns `None` if it contains a subquery, an aggregate, a window function or a set-returning function. The caller
/// must then run it as `SELECT expression`.
pub fn bind_expression(
    written: &ast::Expr,
    ty: Option<SqlType>,
    environment: Environment<'_>,
) -> SqlResult<Option<BoundExpr>> {
    let (binder, expr) = bind_until_stable(environment, |binder| {
        let (expr, level) = binder.in_level(Scope::default(), Clause::SelectList, |binder| {
            let expr = binder.expr(written)?;
            match ty {
                Some(ty) => binder.convert_for_variable(expr, ty, written.at),
                None => binder.settle(expr, written.at),
            }
        })?;
        Ok(level.pending.is_empty().then_some(expr))
    })?;
    Ok(expr.map(|expr| BoundExpr { expr, variables: binder.variables_read.into_iter().collect() }))
}

/// An expression that converts column 0 from `from` to `to` by PL/pgSQL's rules: with an assignment cast if there is
/// one, otherwise through the text form.
pub fn bind_conversion(from: SqlType, to: SqlType, environment: Environment<'_>) -> SqlResult<Expr> {
    let value = Expr::Column { index: 0, ty: from };
    let convert = |binder: &mut Binder<'_>| binder.convert_for_variable(value, to, 0);
    let bound = Binder::new(environment).in_level(Scope::default(), Clause::SelectList, convert);
    bound.map(|(expr, _)| expr).map_err(|error| error.at(None))
}

impl Binder<'_> {
    fn convert_for_variable(&mut self, expr: Expr, to: SqlType, at: ast::At) -> SqlResult<Expr> {
        let converted = self.try_coerce(expr, to, CastContext::Assignment, at)?;
        Ok(converted.unwrap_or_else(|expr| Expr::Cast {
            arg: Box::new(expr),
            method: CastMethod::InOut,
            ty: to,
            explicit: false,
        }))
    }
}
