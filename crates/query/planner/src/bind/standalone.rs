//! Expressions outside a statement: PL/pgSQL's simple expressions, and conversions of its values.

use catalog::{Catalog, Requirement, SearchPath};
use functions::Expr;
use sqlstate::{SqlError, SqlResult};
use syntax::ast;
use types::casts::CastContext;
use types::{CastMethod, Definitions, SqlType};

use super::coerce::{cast, input_of};
use super::scope::{Clause, Scope};
use super::{Binder, Environment};

/// An expression that can be evaluated without a plan.
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct BoundExpr {
    /// Refers to no columns. Variables are parameters, in the slots that [`super::Variables`] gave them.
    pub expr: Expr,
    /// The caller must check these before it evaluates the expression.
    pub privileges: Vec<Requirement>,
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
    let mut binder = Binder::new(environment);
    let expr = binder.run(|binder| {
        let (mut expr, level) = binder.in_level(Scope::default(), Clause::SelectList, |binder| {
            let expr = binder.expr(written)?;
            match ty {
                Some(ty) => binder.convert_for_variable(expr, ty, written.at),
                None => binder.settle(expr, written.at),
            }
        })?;
        binder.slots.settle_expr(&mut expr);
        Ok(level.pending.is_empty().then(|| binder.resolved(expr)))
    })?;
    Ok(expr.map(|expr| BoundExpr { expr, privileges: binder.findings.needs.requirements() }))
}

/// An expression that converts column 0 from `from` to `to` by PL/pgSQL's rules: with an assignment cast if there is
/// one, otherwise through the text form.
pub fn bind_conversion(from: SqlType, to: SqlType, environment: Environment<'_>) -> SqlResult<Expr> {
    let value = Expr::Column { index: 0, ty: environment.catalog.definitions(environment.path).erase_domain(from) };
    let convert = |binder: &mut Binder<'_>| binder.convert_for_variable(value, to, 0).map(|it| binder.resolved(it));
    let bound = Binder::new(environment).run(|binder| binder.in_level(Scope::default(), Clause::SelectList, convert));
    bound.map(|(expr, _)| expr).map_err(|error| error.at(None))
}

/// Binds the timestamp of AS OF SYSTEM TIME, and returns it with its type.
pub fn bind_alone(catalog: &Catalog, path: &SearchPath, text: &str) -> SqlResult<(Expr, SqlType)> {
    let written = syntax::parse_expression(text)?;
    let mut binder = Binder::new(Environment::new(catalog, path, text));
    let bound =
        binder.run(|binder| binder.in_level(Scope::default(), Clause::SystemTime, |binder| binder.expr(&written)));
    let (expr, _) = bound.map_err(|error| error.at(None))?;
    if !binder.params.is_empty() {
        return Err(SqlError::new(sqlstate::UNDEFINED_PARAMETER, "there is no parameter $1 in AS OF SYSTEM TIME"));
    }
    let ty = expr.ty();
    Ok((binder.resolved(expr), ty))
}

impl Binder<'_> {
    fn convert_for_variable(&mut self, expr: Expr, to: SqlType, at: ast::At) -> SqlResult<Expr> {
        let converted = self.try_coerce(expr, to, CastContext::Assignment, at)?;
        converted.or_else(|expr| {
            let base = self.erase_domain(to);
            let read = if self.has_domain_elements(to) {
                input_of(expr, base)
            } else {
                cast(expr, CastMethod::InOut, base, CastContext::Assignment)
            };
            self.coerce(read, to, CastContext::Assignment, at)
        })
    }
}
